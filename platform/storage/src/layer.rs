//! Records, leases and pages in memory: a store's changes that are not in the checkpoint file yet, or the
//! whole content of a small file.

use std::collections::{BTreeMap, BTreeSet};

use quorate_kv::{LeaseId, Record, Revision, StoredPage};

use crate::{layout, pages};

#[derive(Debug, Default)]
pub(crate) struct Layer {
    /// The added records, in ascending order of revision. Removing one of them leaves `None` in its place.
    /// The last element is never `None`.
    added: Vec<(Revision, Option<Record>)>,
    /// The revisions removed from older layers and the file. A record in `added` may reuse one of them.
    pub(crate) removed: BTreeSet<Revision>,
    /// Leases added (`Some`) and removed (`None`), with their granted TTL in seconds.
    pub(crate) leases: BTreeMap<LeaseId, Option<i64>>,
    /// The size of the key-value records added to this layer.
    pub(crate) bytes: u64,
    /// The pages of the index that were written (`Some`) and removed (`None`).
    pub(crate) pages: BTreeMap<u64, Option<StoredPage>>,
    page_bytes: u64,
}

impl Layer {
    /// Returns the size of the added records and of the written pages.
    pub(crate) fn all_bytes(&self) -> u64 {
        self.bytes + self.page_bytes
    }

    pub(crate) fn set_page(&mut self, id: u64, page: Option<StoredPage>) {
        self.page_bytes += page.as_ref().map_or(0, pages::bytes_of);
        self.page_bytes -= self.pages.insert(id, page).flatten().as_ref().map_or(0, pages::bytes_of);
    }

    pub(crate) fn insert(&mut self, revision: Revision, record: Record) {
        self.bytes += layout::record_bytes(&record);
        if self.last() < Some(revision) {
            return self.added.push((revision, Some(record)));
        }
        // The state machine inserts in ascending order, but other users of the library may not.
        match self.added.binary_search_by_key(&revision, |(revision, _)| *revision) {
            Ok(at) => self.bytes -= self.added[at].1.replace(record).as_ref().map_or(0, layout::record_bytes),
            Err(at) => self.added.insert(at, (revision, Some(record))),
        }
    }

    /// Removes a record. If `below` is true, an older layer or the file may have the record too.
    pub(crate) fn remove(&mut self, revision: Revision, below: bool) {
        if below {
            self.removed.insert(revision);
        }
        if let Some(record) = self.position(revision).and_then(|at| self.added[at].1.take()) {
            self.bytes -= layout::record_bytes(&record);
            while self.added.pop_if(|(_, record)| record.is_none()).is_some() {}
        }
    }

    /// Looks up a record. Returns `Some(None)` if this layer marks it as removed, and `None` if the caller
    /// must look in older layers or the file.
    pub(crate) fn get(&self, revision: Revision) -> Option<Option<&Record>> {
        let added = self.position(revision).and_then(|at| self.added[at].1.as_ref());
        (added.is_some() || self.removed.contains(&revision)).then_some(added)
    }

    pub(crate) fn last(&self) -> Option<Revision> {
        self.added.last().map(|(revision, _)| *revision)
    }

    /// Returns the added records from `from` on, ascending.
    pub(crate) fn range(&self, from: Revision) -> impl Iterator<Item = (Revision, &Record)> {
        let first = self.added.partition_point(|(revision, _)| *revision < from);
        self.added[first..].iter().filter_map(|(revision, record)| Some((*revision, record.as_ref()?)))
    }

    fn position(&self, revision: Revision) -> Option<usize> {
        let (first, _) = self.added.first().filter(|(first, _)| *first <= revision)?;
        // Most transactions write one record, so a record's position is usually the difference between its
        // main revision and that of the first record.
        let guess = revision.main.abs_diff(first.main) as usize;
        match self.added.get(guess) {
            Some((found, _)) if *found == revision => Some(guess),
            _ => self.added.binary_search_by_key(&revision, |(revision, _)| *revision).ok(),
        }
    }
}
