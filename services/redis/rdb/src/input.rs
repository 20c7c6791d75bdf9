//! Reads numbers and strings, from a file or from memory.

use alloc::string::ToString;
use alloc::vec::Vec;

use quorate_table::MAX_STRING;

use crate::error::{Error, Result, check};

/// The number of bytes that decoding may still produce.
pub struct Budget(pub usize);

impl Budget {
    pub fn spend(&mut self, bytes: usize) -> Result {
        self.0 = self.0.checked_sub(bytes).ok_or(Error::TooLarge)?;
        Ok(())
    }
}

/// A string as it is stored.
pub enum Stored<'a> {
    Plain(&'a [u8]),
    Integer(i64),
    Compressed { bytes: &'a [u8], len: u64 },
}

pub trait Input {
    fn take(&mut self, len: u64) -> Result<&[u8]>;

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N as u64)?.try_into().or(Err(Error::Truncated))
    }

    fn byte(&mut self) -> Result<u8> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a little-endian integer of one to eight bytes.
    fn unsigned(&mut self, width: u64) -> Result<u64> {
        Ok(self.take(width)?.iter().rfold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn signed(&mut self, width: u64) -> Result<i64> {
        let unused = 64 - 8 * width;
        Ok((self.unsigned(width)? << unused) as i64 >> unused)
    }

    /// Reads an integer of variable width.
    fn number(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Result<u64> {
        match first {
            0..0x40 => Ok(first.into()),
            0x40..0x80 => Ok(u16::from_be_bytes([first & 0x3f, self.byte()?]).into()),
            0x80 => Ok(u32::from_be_bytes(self.array()?).into()),
            0x81 => self.array().map(u64::from_be_bytes),
            _ => Err(Error::Malformed("length")),
        }
    }

    fn stored(&mut self) -> Result<Stored<'_>> {
        match self.byte()? {
            first @ 0xc0..=0xc2 => self.signed(1 << (first & 3)).map(Stored::Integer),
            0xc3 => {
                let stored_len = self.number()?;
                Ok(Stored::Compressed { len: self.number()?, bytes: self.take(stored_len)? })
            }
            first => {
                let len = self.number_from(first)?;
                self.take(len).map(Stored::Plain)
            }
        }
    }

    /// Reads a string. If it is compressed, its expanded size is charged to `budget`.
    fn string(&mut self, budget: &mut Budget) -> Result<Vec<u8>> {
        match self.stored()? {
            Stored::Plain(bytes) => Ok(bytes.into()),
            Stored::Integer(value) => Ok(value.to_string().into()),
            Stored::Compressed { bytes, len } => {
                check(len <= MAX_STRING as u64, "length")?;
                budget.spend(len as usize)?;
                decompress(bytes, len as usize)
            }
        }
    }

    /// Reads a score that was stored before Redis 4.
    fn score_text(&mut self) -> Result<&[u8]> {
        match self.byte()? {
            253 => Ok(b"nan"),
            254 => Ok(b"inf"),
            255 => Ok(b"-inf"),
            len => self.take(len.into()),
        }
    }
}

impl Input for &[u8] {
    fn take(&mut self, len: u64) -> Result<&[u8]> {
        split(self, len)
    }
}

pub fn split<'a>(input: &mut &'a [u8], len: u64) -> Result<&'a [u8]> {
    usize::try_from(len).ok().and_then(|len| input.split_off(..len)).ok_or(Error::Truncated)
}

/// Expands LZF, which is a sequence of literals and of references to earlier output.
fn decompress(mut input: &[u8], len: usize) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    while out.len() < len {
        let control = input.byte()?;
        let count = match usize::from(control >> 5) {
            0 => {
                out.extend_from_slice(input.take(u64::from(control) + 1)?);
                continue;
            }
            7 => 9 + usize::from(input.byte()?),
            short => 2 + short,
        };
        let distance = usize::from(u16::from_be_bytes([control & 0x1f, input.byte()?])) + 1;
        let start = out.len().checked_sub(distance).ok_or(Error::Malformed("compressed string"))?;
        let end = out.len() + count;
        // A reference may overlap its own output.
        while out.len() < end {
            out.extend_from_within(start..out.len().min(start + end - out.len()));
        }
    }
    check(out.len() == len && input.is_empty(), "compressed string")?;
    Ok(out)
}
