//! Decides which large reads go through the page cache: those that are repeated.
//!
//! A backup or a consumer with a backlog reads each block once. If these blocks entered the cache, they would
//! evict the state files from it.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_volumes::BlockId;

/// With full blocks, the table covers about 16 GiB of reads.
const SLOTS: usize = 16 << 10;

/// A direct-mapped table of the fingerprints of recent reads. A collision only makes one read slower.
pub struct RecentReads {
    hasher: RandomState,
    fingerprints: Box<[AtomicU32]>,
}

impl Default for RecentReads {
    fn default() -> Self {
        RecentReads { hasher: RandomState::new(), fingerprints: (0..SLOTS).map(|_| 0.into()).collect() }
    }
}

impl RecentReads {
    /// Records a read. Returns true if there has recently been one of the same block and offset.
    pub fn record(&self, block: BlockId, offset: u32) -> bool {
        let hash = self.hasher.hash_one((block.to_key(), offset));
        let fingerprint = (hash >> 32) as u32 | 1;
        self.fingerprints[hash as usize % SLOTS].swap(fingerprint, Ordering::Relaxed) == fingerprint
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_repeated_until_a_scan_has_displaced_it() {
        let recent = RecentReads::default();
        let read = |index| recent.record(BlockId { index, ..BlockId::first_of(1) }, 0);
        assert_eq!([read(0), read(0), read(0), read(1)], [false, true, true, false]);
        assert!(!recent.record(BlockId::first_of(1), 1 << 18));
        let repeated = (2..40 * SLOTS as u32).filter(|index| read(*index)).count();
        assert!(repeated < 10 && !read(0), "{repeated}");
    }
}
