//! The keyed hash of keys and members, and the cursors that scans derive from it.

use siphasher::sip::SipHasher13;

/// The width of a scan cursor. JavaScript and Lua keep cursors in doubles, which hold 53 bits exactly.
pub(crate) const CURSOR_BITS: u32 = 53;
pub(crate) const CURSOR_END: u64 = 1 << CURSOR_BITS;

/// The cursors of scans over keys are multiples of this, which leaves a router room to name the shard.
pub const KEY_CURSOR_STEP: u64 = 1 << 21;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed(pub [u64; 2]);

impl Seed {
    pub fn hash(self, bytes: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.0[0], self.0[1]).hash(bytes)
    }

    pub fn cursor(self, bytes: &[u8]) -> u64 {
        cursor_of(self.hash(bytes))
    }
}

pub(crate) fn cursor_of(hash: u64) -> u64 {
    hash >> (u64::BITS - CURSOR_BITS)
}
