//! A [`Storage`] in memory, for tests and the simulator.
//!
//! To take a checkpoint, clone the storage.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::record::{LeaseId, Record, Revision};
use crate::storage::{Meta, PageStore, PageVersion, Size, Storage, StoredPage};

/// Pages are this small so that a few keys make them split and merge.
const PAGE_BYTES: usize = 120;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryStorage {
    records: BTreeMap<Revision, Record>,
    leases: BTreeMap<LeaseId, i64>,
    pages: BTreeMap<u64, StoredPage>,
    meta: Meta,
    bytes: u64,
}

impl MemoryStorage {
    pub fn new() -> Self {
        MemoryStorage::default()
    }
}

/// Returns the size of a record: its key and value, plus 17 bytes for the encoded revision under which etcd
/// stores a record.
fn weight(record: &Record) -> u64 {
    let value = match record {
        Record::Put(kv) => kv.value.len(),
        Record::Tombstone { .. } => 0,
    };
    (record.key().len() + value + 17) as u64
}

impl Storage for MemoryStorage {
    fn get(&self, revision: Revision) -> Option<Record> {
        self.records.get(&revision).cloned()
    }

    fn insert(&mut self, revision: Revision, record: Record) {
        let last = self.records.last_key_value().map(|(last, _)| *last);
        assert!(
            last < Some(revision),
            "records are inserted in ascending order: {revision:?} after {last:?}"
        );
        self.bytes += weight(&record);
        self.records.insert(revision, record);
    }

    fn remove(&mut self, revisions: &[Revision]) {
        for revision in revisions {
            if let Some(record) = self.records.remove(revision) {
                self.bytes -= weight(&record);
            }
        }
    }

    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        for (revision, record) in self.records.range(from..) {
            if !visit(*revision, record.clone()) {
                return;
            }
        }
    }

    fn put_lease(&mut self, id: LeaseId, ttl: i64) {
        self.leases.insert(id, ttl);
    }

    fn remove_lease(&mut self, id: LeaseId) {
        self.leases.remove(&id);
    }

    fn leases(&self) -> Vec<(LeaseId, i64)> {
        self.leases.iter().map(|(id, ttl)| (*id, *ttl)).collect()
    }

    fn meta(&self) -> Meta {
        self.meta.clone()
    }

    fn set_meta(&mut self, meta: &Meta) {
        self.meta.clone_from(meta);
    }

    fn set_applied(&mut self, meta: &Meta) {
        self.meta.applied_index = meta.applied_index;
        self.meta.applied_ballot = meta.applied_ballot;
        self.meta.revision = meta.revision;
    }

    fn size(&self) -> Size {
        Size { total: self.bytes, in_use: self.bytes }
    }

    fn pages(&self) -> Option<&dyn PageStore> {
        Some(self)
    }

    fn pages_mut(&mut self) -> Option<&mut dyn PageStore> {
        Some(self)
    }
}

impl PageStore for MemoryStorage {
    fn page_bytes(&self) -> usize {
        PAGE_BYTES
    }

    fn page(&self, page: PageVersion) -> Bytes {
        let stored = self.pages.get(&page.id).filter(|stored| stored.version == page.version);
        stored.unwrap_or_else(|| panic!("the storage lacks {page:?}")).content.clone()
    }

    fn put_page(&mut self, id: u64, page: StoredPage) {
        self.pages.insert(id, page);
    }

    fn remove_page(&mut self, id: u64) {
        self.pages.remove(&id);
    }

    fn scan_summaries(&self, visit: &mut dyn FnMut(PageVersion, Bytes)) {
        for (id, page) in &self.pages {
            visit(PageVersion { id: *id, version: page.version }, page.summary.clone());
        }
    }
}
