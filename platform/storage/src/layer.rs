//! A store's changes that are not in the checkpoint file yet.

use std::collections::BTreeMap;

use quorate_kv::{LeaseId, Meta, Record, Revision};

use crate::layout;

/// Changes since a checkpoint, by key; the last change of a key wins.
#[derive(Debug, Default)]
pub(crate) struct Layer {
    /// Records added (`Some`) and removed (`None`).
    pub(crate) records: BTreeMap<Revision, Option<Record>>,
    /// Leases added (`Some`) and removed (`None`), with their granted TTL in seconds.
    pub(crate) leases: BTreeMap<LeaseId, Option<i64>>,
    /// The state's metadata for the checkpoint that saves this layer. It is set when the layer is frozen
    /// (stops taking changes).
    pub(crate) meta: Meta,
    /// The size of the key-value records added to this layer.
    pub(crate) bytes: u64,
}

impl Layer {
    pub(crate) fn insert(&mut self, revision: Revision, record: Record) {
        self.bytes += layout::record_bytes(&record);
        if let Some(Some(before)) = self.records.insert(revision, Some(record)) {
            self.bytes -= layout::record_bytes(&before);
        }
    }

    /// Removes a record. If `below` is true, an older layer or the file may have the record too, so the
    /// removal is stored as `None`, which hides that copy.
    pub(crate) fn remove(&mut self, revision: Revision, below: bool) {
        let before = match below {
            true => self.records.insert(revision, None),
            false => self.records.remove(&revision),
        };
        if let Some(Some(before)) = before {
            self.bytes -= layout::record_bytes(&before);
        }
    }
}
