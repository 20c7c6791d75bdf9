//! Decides which large reads go through the page cache: those that are repeated within a *window* of bytes.
//!
//! A backup or a consumer with a backlog reads more than the cache can hold before it reads a block again.
//! If these blocks entered the cache, they would only evict the state files from it.

use std::hash::{BuildHasher, RandomState};

use quorate_volumes::BlockId;

/// The table has a slot for this many bytes of the window. That is four for each full block.
const BYTES_PER_SLOT: u64 = 256 << 10;
const MAX_SLOTS: u64 = 64 << 10;

#[derive(Clone, Copy, Default)]
struct Slot {
    hash: u64,
    /// The value of `total_bytes` before the read.
    position: u64,
}

/// A direct-mapped table of recent reads. A collision only makes a read bypass the cache.
pub struct RecentReads {
    hasher: RandomState,
    /// Empty until the first read.
    slots: Vec<Slot>,
    window_bytes: u64,
    total_bytes: u64,
}

impl RecentReads {
    pub fn new(window_bytes: u64) -> Self {
        RecentReads { hasher: RandomState::new(), slots: Vec::new(), window_bytes, total_bytes: 0 }
    }

    /// Records a read. Returns true if the window has an earlier one of the same block and offset.
    pub fn is_repeated(&mut self, block: BlockId, offset: u32, length: u32) -> bool {
        let count = (self.window_bytes / BYTES_PER_SLOT).clamp(1, MAX_SLOTS) as usize;
        self.slots.resize(count, Slot::default());
        let hash = self.hasher.hash_one((block.to_key(), offset));
        let slot = &mut self.slots[hash as usize % count];
        let earlier = std::mem::replace(slot, Slot { hash, position: self.total_bytes });
        let distance = self.total_bytes - earlier.position;
        self.total_bytes += u64::from(length);
        earlier.hash == hash && distance <= self.window_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_scan_that_fits_into_the_window_is_admitted() {
        let admitted_in_each_pass = |blocks: u32| {
            let mut recent = RecentReads::new(1_000 << 20);
            let block = |index| BlockId { index, ..BlockId::first_of(1) };
            [(); 2]
                .map(|()| (0..blocks).filter(|index| recent.is_repeated(block(*index), 0, 1 << 20)).count())
        };
        assert!(matches!(admitted_in_each_pass(1_000), [0, 600..=1_000]));
        assert_eq!(admitted_in_each_pass(1_001), [0, 0]);
    }
}
