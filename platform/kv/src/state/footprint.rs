//! Estimates the memory of a state. The sizes include the allocator's overhead (`docs/operate/sizing.md`).

use super::State;
use crate::index::Index;
use crate::storage::Storage;

const ENTRY_BYTES: u64 = 100;
const OLDER_VERSION_BYTES: u64 = 35;
const LEASE_BYTES: u64 = 200;

impl<S: Storage> State<S> {
    /// Returns the memory of the index and the leases, if the storage has about this many records.
    pub fn index_bytes(&self, records: u64) -> u64 {
        let lease_bytes = self.leases.len() as u64 * LEASE_BYTES;
        let index = match (&self.loading, &self.index) {
            (Some(loading), _) => &loading.index,
            (None, Index::Memory(index)) => index,
            (None, Index::Paged(index)) => return index.memory_bytes() as u64 + lease_bytes,
        };
        let keys = index.len() as u64;
        let (key_bytes, _) = index.key_bytes();
        keys * ENTRY_BYTES
            + key_bytes as u64
            + records.saturating_sub(keys) * OLDER_VERSION_BYTES
            + lease_bytes
    }

    /// Returns the part of that which the entries of deleted keys take.
    pub fn deleted_index_bytes(&self) -> u64 {
        let Some(index) = self.index.in_memory() else { return 0 };
        let (all, live) = index.key_bytes();
        (index.len() as u64 - self.key_count()) * ENTRY_BYTES + (all - live) as u64
    }
}
