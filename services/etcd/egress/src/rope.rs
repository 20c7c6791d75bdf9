//! A sequence of bytes that consists of shared pieces.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// A sequence of bytes that is stored as a list of shared pieces. With only one piece, it allocates nothing.
#[derive(Debug, Default)]
pub struct Rope {
    /// The first piece. It is empty only if the whole rope is empty.
    first: Bytes,
    rest: VecDeque<Bytes>,
    remaining: usize,
}

impl Rope {
    /// Returns `base` with pieces inserted at the given positions, which must ascend.
    pub(crate) fn spliced(base: Bytes, insertions: Vec<(usize, Bytes)>) -> Rope {
        let mut rope = Rope { rest: VecDeque::with_capacity(2 * insertions.len()), ..Rope::default() };
        let mut done = 0;
        for (at, piece) in insertions {
            rope.push(base.slice(done..at));
            rope.push(piece);
            done = at;
        }
        rope.push(base.slice(done..));
        rope
    }

    pub fn push(&mut self, piece: Bytes) {
        self.remaining += piece.len();
        if self.first.is_empty() {
            self.first = piece;
        } else if !piece.is_empty() {
            self.rest.push_back(piece);
        }
    }
}

impl From<Bytes> for Rope {
    #[inline]
    fn from(first: Bytes) -> Rope {
        Rope { remaining: first.len(), first, rest: VecDeque::new() }
    }
}

impl From<Rope> for Bytes {
    fn from(mut rope: Rope) -> Bytes {
        rope.copy_to_bytes(rope.remaining)
    }
}

impl Buf for Rope {
    #[inline]
    fn remaining(&self) -> usize {
        self.remaining
    }

    #[inline]
    fn chunk(&self) -> &[u8] {
        &self.first
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining -= count;
        while count >= self.first.len()
            && let Some(next) = self.rest.pop_front()
        {
            count -= std::mem::replace(&mut self.first, next).len();
        }
        self.first.advance(count);
    }
}
