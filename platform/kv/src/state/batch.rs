//! Writes for a state machine that uses the store as a plain map: it has no watchers, and needs no history.

use alloc::vec::Vec;

use bytes::Bytes;

use super::State;
use crate::record::{KeyValue, Record, Revision};
use crate::storage::Storage;
use crate::versions::Head;

/// [`State::write_batch`] compacts the history when it has this many revisions.
const MAX_REVISIONS: i64 = 1_000;

impl<S: Storage> State<S> {
    /// Writes keys as one revision, where `None` deletes a key. It has the effect of a transaction with these
    /// puts and deletions, but builds no events and no outcomes.
    ///
    /// Then it compacts the whole history, if `must_compact` is true or the history has become long. A value
    /// that is compacted before the next checkpoint never reaches the state's file.
    pub fn write_batch(
        &mut self,
        writes: impl IntoIterator<Item = (Vec<u8>, Option<Bytes>)>,
        must_compact: bool,
    ) {
        let mut revision = Revision { main: self.meta.revision + 1, sub: 0 };
        for (key, value) in writes {
            let record = match value {
                Some(value) => Record::Put(self.index_put(key.into(), value, revision)),
                None if self.head(&key).is_some() => self.index_deletion(key.into(), revision),
                None => continue,
            };
            self.discard_load();
            self.storage.insert(revision, record);
            self.meta.revision = revision.main;
            revision.sub += 1;
        }
        if must_compact || self.meta.revision - self.meta.compact_revision >= MAX_REVISIONS {
            // This fails only if there is nothing to compact.
            self.is_meta_changed |= self.compact(self.meta.revision).is_ok();
        }
    }

    fn index_put(&mut self, key: Bytes, value: Bytes, revision: Revision) -> KeyValue {
        let next = |before| Head::after(before, revision, 0);
        let before = self.index.append(&mut self.storage, &key, revision, |before| Some(next(before)));
        self.move_lease(&key, before.map_or(0, |head| head.lease), 0);
        next(before).with(key, value)
    }
}
