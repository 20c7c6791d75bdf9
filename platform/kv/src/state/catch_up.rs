//! Brings a state up to date from the records that it has missed, in place of a snapshot of the whole state.
//!
//! Records never change, and newer ones have higher revisions. So the records after a replica's revision are
//! all that it lacks, unless a compaction has removed some of them: a deletion that is missing would leave
//! its key alive for ever.

use alloc::vec::Vec;

use quorate_directory::Rebuild;

use super::State;
use super::compact::Compaction;
use crate::record::{LeaseId, Record, Revision};
use crate::storage::{Meta, Storage};
use crate::versions::Head;

/// How far a replica's state has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub applied_index: u64,
    pub revision: i64,
}

impl Position {
    pub fn of(meta: &Meta) -> Position {
        Position { applied_index: meta.applied_index, revision: meta.revision }
    }

    /// Returns true if a state at this position has been written to, and is an earlier form of a state at
    /// `later`. A recovery begins another history, in which the same revisions can have other records.
    fn precedes(self, later: Position, first_revision: i64) -> bool {
        self.revision > first_revision
            && self.revision <= later.revision
            && self.applied_index <= later.applied_index
            && Rebuild::count_before(self.applied_index) == Rebuild::count_before(later.applied_index)
    }
}

impl<S: Storage> State<S> {
    /// Returns true if a replica at `position` can catch up with the records after its revision. `saved` is
    /// the position of the checkpoint of this state from which they would be sent.
    pub fn has_all_records_after(&self, position: Position, saved: Position) -> bool {
        position.precedes(saved, self.meta.first_revision) && self.removed_through <= position.revision
    }

    /// Returns true if this state can catch up with one at `target`, given that one's records after main
    /// revision `base`.
    pub fn can_catch_up(&self, base: i64, target: Position) -> bool {
        base <= self.meta.revision && Position::of(&self.meta).precedes(target, self.meta.first_revision)
    }

    /// Adds missed records, which must ascend and must end with the last one of a main revision. Those that
    /// this state has already are skipped.
    ///
    /// The state can be read between two calls. But it is ahead of its applied index, so no checkpoint may
    /// become durable, and no command may be applied, before [`State::finish_catch_up`].
    pub fn catch_up(&mut self, records: impl IntoIterator<Item = (Revision, Record)>) {
        let own = self.meta.revision;
        for (revision, record) in records.into_iter().filter(|(revision, _)| revision.main > own) {
            let head = Head::of(revision, &record);
            self.index.append(&mut self.storage, record.key(), revision, |_| head);
            self.storage.insert(revision, record);
            self.meta.revision = revision.main;
        }
        self.storage.set_applied(&self.meta);
    }

    /// Takes over the metadata and the leases of the state whose records were added.
    pub fn finish_catch_up(&mut self, meta: Meta, leases: Vec<(LeaseId, i64)>) {
        // Each replica removes its compacted records itself.
        self.meta = Meta { finished_compaction: self.meta.finished_compaction, ..meta };
        self.storage.set_meta(&self.meta);
        self.leases.keys().for_each(|id| self.storage.remove_lease(*id));
        leases.iter().for_each(|(id, ttl)| self.storage.put_lease(*id, *ttl));
        self.rebuild_leases(leases);
        self.compaction = self.compaction.take().or_else(|| Compaction::pending(&self.meta));
    }
}
