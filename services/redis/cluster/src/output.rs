//! The bytes that wait to be written to a client.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::{Buf, Bytes};

/// Smaller replies are copied together, so that a pipeline needs few system calls.
const SMALL_BYTES: usize = 2 << 10;

#[derive(Default)]
pub struct Output {
    pub chunks: VecDeque<Bytes>,
    /// Small replies that follow the chunks.
    staged: Vec<u8>,
    pub bytes: usize,
    /// The part of the first chunk that has been written. It stays allocated until the rest has been.
    pub written_bytes: usize,
}

impl Output {
    /// Appends bytes, which appear among the chunks by the next [`flush`](Self::flush).
    pub fn write(&mut self, bytes: Bytes) {
        self.bytes += bytes.len();
        if bytes.is_empty() || bytes.len() < SMALL_BYTES && !self.chunks.is_empty() {
            self.staged.extend_from_slice(&bytes);
        } else {
            self.flush();
            self.chunks.push_back(bytes);
        }
    }

    pub fn flush(&mut self) {
        if !self.staged.is_empty() {
            self.chunks.push_back(core::mem::take(&mut self.staged).into());
        }
    }

    pub fn on_written(&mut self, mut count: usize) {
        self.bytes -= count;
        while let Some(first) = self.chunks.pop_front_if(|first| first.len() <= count) {
            count -= first.len();
            self.written_bytes = 0;
        }
        if let Some(first) = self.chunks.front_mut() {
            first.advance(count);
            self.written_bytes += count;
        }
    }
}
