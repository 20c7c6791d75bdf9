//! Redis's HyperLogLog: a string that estimates how many different elements were added to it.
//!
//! The header has `HYLL`, the encoding, three unused bytes and the cached count in little-endian order.
//! 16,384 registers follow. The dense encoding packs them in 6 bits each, and the sparse one stores runs.

mod estimate;
mod sparse;

use alloc::vec;
use alloc::vec::Vec;

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const REGISTER_BITS: usize = 6;
const REGISTER_MASK: u16 = (1 << REGISTER_BITS) - 1;

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const COUNT_AT: usize = 8;
const HEADER_BYTES: usize = 16;
/// This bit of the header's last byte says that the cached count is out of date.
const STALE: u8 = 0x80;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * REGISTER_BITS / 8;

#[derive(Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The string is not a HyperLogLog at all.
    Header,
    /// The run lengths of the sparse encoding do not add up to the number of registers.
    Runs,
}

pub struct HyperLogLog(Vec<u8>);

impl Default for HyperLogLog {
    fn default() -> Self {
        let mut log = HyperLogLog([MAGIC, &[SPARSE]].concat());
        log.0.resize(HEADER_BYTES, 0);
        sparse::push_run(&mut log.0, 0, REGISTERS);
        log.forget_count();
        log
    }
}

impl HyperLogLog {
    /// Checks the header and the length. The runs of a sparse encoding are checked only when they are used.
    pub fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        match (bytes.strip_prefix(MAGIC), bytes.len()) {
            (Some([SPARSE, ..]), len) if len > HEADER_BYTES + 2 * REGISTERS => Err(Invalid::Runs),
            (Some([SPARSE, ..]), HEADER_BYTES..) | (Some([DENSE, ..]), DENSE_BYTES) => Ok(Self(bytes.into())),
            _ => Err(Invalid::Header),
        }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn is_dense(&self) -> bool {
        self.0[ENCODING_AT] == DENSE
    }

    /// Adds `element`. Returns true if that changed a register.
    pub fn add(&mut self, element: &[u8]) -> Result<bool, Invalid> {
        let hash = murmur_hash_64a(element);
        let zeros = (hash >> INDEX_BITS).trailing_zeros().min(u64::BITS - INDEX_BITS);
        self.raise(hash as usize % REGISTERS, zeros as u8 + 1)
    }

    pub fn merge(&mut self, union: &Union) -> Result<(), Invalid> {
        if union.has_dense && !self.is_dense() {
            self.make_dense()?;
        }
        for (index, value) in union.registers.iter().enumerate().filter(|(_, value)| **value > 0) {
            self.raise(index, *value)?;
        }
        self.forget_count();
        Ok(())
    }

    pub fn cached_count(&self) -> Option<i64> {
        Some(i64::from_le_bytes(*self.0[COUNT_AT..].first_chunk()?)).filter(|count| *count >= 0)
    }

    /// Estimates the count, and caches it in the header.
    pub fn recount(&mut self) -> Result<i64, Invalid> {
        let count = Union::default().with(self)?.count();
        self.0[COUNT_AT..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
        Ok(count)
    }

    fn forget_count(&mut self) {
        self.0[HEADER_BYTES - 1] |= STALE;
    }

    fn raise(&mut self, index: usize, value: u8) -> Result<bool, Invalid> {
        if self.is_dense() {
            if self.dense_register(index) >= value {
                return Ok(false);
            }
            self.set_dense_register(index, value);
        } else {
            match sparse::raise(&mut self.0, index, value)? {
                sparse::Outcome::Unchanged => return Ok(false),
                sparse::Outcome::Raised => {}
                sparse::Outcome::DoesNotFit => {
                    self.make_dense()?;
                    self.set_dense_register(index, value);
                }
            }
        }
        self.forget_count();
        Ok(true)
    }

    fn make_dense(&mut self) -> Result<(), Invalid> {
        let registers = Union::default().with(self)?.registers;
        self.0.resize(DENSE_BYTES, 0);
        self.0[ENCODING_AT] = DENSE;
        for (index, value) in registers.into_iter().enumerate() {
            self.set_dense_register(index, value);
        }
        Ok(())
    }

    /// Returns the offset of two bytes that contain a register, their value, and the register's lowest bit.
    fn dense_word(&self, index: usize) -> (usize, u16, usize) {
        let bit = HEADER_BYTES * 8 + index * REGISTER_BITS;
        let at = (bit / 8).min(DENSE_BYTES - 2);
        (at, u16::from_le_bytes([self.0[at], self.0[at + 1]]), bit - at * 8)
    }

    fn dense_register(&self, index: usize) -> u8 {
        let (_, word, shift) = self.dense_word(index);
        ((word >> shift) & REGISTER_MASK) as u8
    }

    fn set_dense_register(&mut self, index: usize, value: u8) {
        let (at, word, shift) = self.dense_word(index);
        let word = (word & !(REGISTER_MASK << shift)) | (u16::from(value) << shift);
        self.0[at..at + 2].copy_from_slice(&word.to_le_bytes());
    }
}

/// The maximum of each register over several HyperLogLogs.
pub struct Union {
    registers: Vec<u8>,
    has_dense: bool,
}

impl Default for Union {
    fn default() -> Self {
        Union { registers: vec![0; REGISTERS], has_dense: false }
    }
}

impl Union {
    pub fn with(mut self, log: &HyperLogLog) -> Result<Self, Invalid> {
        if log.is_dense() {
            self.has_dense = true;
            for (index, register) in self.registers.iter_mut().enumerate() {
                *register = log.dense_register(index).max(*register);
            }
        } else {
            sparse::merge_into(&log.0, &mut self.registers)?;
        }
        Ok(self)
    }

    pub fn used_registers(&self) -> usize {
        self.registers.iter().filter(|value| **value > 0).count()
    }

    pub fn count(&self) -> i64 {
        estimate::count(&self.registers)
    }
}

fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xadc8_3b19;
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |word: u64| word ^ (word >> 47);
    let (words, tail) = bytes.as_chunks();
    let mut hash = SEED ^ multiply(bytes.len() as u64);
    for word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        hash = multiply(hash ^ tail.iter().rfold(0, |word, byte| (word << 8) | u64::from(*byte)));
    }
    fold(multiply(fold(hash)))
}
