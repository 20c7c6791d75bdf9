//! Keeps a client from timing out while it waits for a piece.
//!
//! A ring fetches many pieces at once, so behind a slow link the next piece can take a minute. Clients give
//! up after 10 or 15 s of silence, so a waiting client is sent single bytes. Before the first piece, these
//! bytes come from the probe's answer, or from a short request for the start of the client's range. Later
//! they come from the end of the previous piece, which was held back.

use bytes::Bytes;

pub const HELD_BYTES: usize = 512;

#[derive(Default)]
pub struct Trickle {
    /// The bytes that the body is expected to continue with.
    expected: Bytes,
    /// How many bytes of `expected` have been sent to the client in advance.
    advanced: usize,
    held: Bytes,
    /// The bytes sent in advance have turned out to differ from the real body, so nothing more is sent.
    pub is_contradicted: bool,
}

impl Trickle {
    /// Creates a `Trickle` that may send `first_bytes`, the expected start of the body, in advance. They must
    /// not be the whole body, whose end may be sent only after the digest has been checked.
    pub fn expecting(first_bytes: Bytes) -> Trickle {
        Trickle { expected: first_bytes, ..Trickle::default() }
    }

    pub fn next_byte(&mut self) -> Option<Bytes> {
        if !self.held.is_empty() {
            return Some(self.held.split_to(1));
        }
        (self.advanced < self.expected.len()).then(|| {
            self.advanced += 1;
            self.expected.slice(self.advanced - 1..self.advanced)
        })
    }

    /// Takes the body's next bytes, and returns what is to be sent now.
    pub fn pass(&mut self, mut bytes: Bytes, holds_end: bool) -> [Bytes; 2] {
        self.expected.truncate(self.advanced);
        let overlap = self.advanced.min(bytes.len());
        self.advanced -= overlap;
        self.is_contradicted |= self.expected.split_to(overlap) != bytes.split_to(overlap);
        if self.is_contradicted {
            return Default::default();
        }
        let end = bytes.split_off(bytes.len().saturating_sub(if holds_end { HELD_BYTES } else { 0 }));
        [std::mem::replace(&mut self.held, end), bytes]
    }
}
