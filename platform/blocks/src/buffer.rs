//! Memory for blocks, aligned as direct I/O needs it. Large buffers are reused: the page faults for a newly
//! allocated megabyte cost more than reading a megabyte into it.

use std::sync::{Mutex, PoisonError};

use crate::format::MAX_BLOCK_BYTES;

/// The alignment of addresses, offsets and lengths in direct I/O.
pub(crate) const ALIGN_BYTES: usize = 4 << 10;

/// Disk reads and writes smaller than this go through the page cache.
pub const MIN_DIRECT_BYTES: usize = 256 << 10;

const POOLED_BYTES: usize = MAX_BLOCK_BYTES + ALIGN_BYTES;

const MAX_POOLED: usize = 32;

static POOL: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

pub(crate) struct Buffer {
    memory: Vec<u8>,
    start: usize,
    length: usize,
}

impl Buffer {
    /// Returns a buffer that may still hold the bytes of another block, so the caller must fill all of it.
    pub fn new(length: usize) -> Buffer {
        if !(MIN_DIRECT_BYTES..=MAX_BLOCK_BYTES).contains(&length) {
            return Buffer { memory: vec![0; length], start: 0, length };
        }
        let pooled = POOL.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let memory = pooled.unwrap_or_else(|| vec![0; POOLED_BYTES]);
        let address = memory.as_ptr().addr();
        Buffer { start: address.next_multiple_of(ALIGN_BYTES) - address, memory, length }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory[self.start..][..self.length]
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..][..self.length]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.memory.len() == POOLED_BYTES {
            let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
            if pool.len() < MAX_POOLED {
                pool.push(std::mem::take(&mut self.memory));
            }
        }
    }
}
