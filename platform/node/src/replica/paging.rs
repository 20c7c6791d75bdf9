//! Decides when a group's index moves from memory into its state file.

use quorate_kv::levels;

use super::Replica;

/// An index of this size moves into the file. That is about a million keys.
const MAX_MEMORY_INDEX_BYTES: u64 = 128 << 20;

/// An index of this size moves into the file if the member's memory for indexes is nearly used up. A
/// smaller one would save less than the cache of the open file takes.
const MIN_PAGED_INDEX_BYTES: u64 = 2 << 20;

impl Replica {
    pub(super) fn is_index_too_large(&self) -> bool {
        let limit = if self.index.is_nearly_full() { MIN_PAGED_INDEX_BYTES } else { MAX_MEMORY_INDEX_BYTES };
        self.index.bytes() >= limit && self.node.level.get() >= levels::PAGED_INDEXES
    }
}
