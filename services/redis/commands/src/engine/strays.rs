//! A shard's background work: it gives up migrations that cannot succeed, and deletes *stray* keys.
//!
//! A key is stray if its slot is neither served, nor frozen, nor being imported. It was given away, or is
//! left from an import that has failed.

use quorate_table::{Edit, Ownership, SlotSet};

use super::Engine;
use crate::contract::Conditions;
use crate::sharding::{Migration, Side};

/// A migration ends if it gets no step for this long.
const TIMEOUT_MS: u64 = 10_000;
const PAUSE_MS: u64 = 2;

/// An export's backlog may take a quarter of the shard's memory, or this much if that is more.
const MIN_BACKLOG_BYTES: u64 = 16 << 20;

/// The work of searching a few hundred keys, and that of deleting one.
const SEARCH_WORK: usize = 400;
const DELETION_WORK: usize = 8;

impl Engine {
    pub(crate) fn read_ownership(&mut self) {
        let stored = self.db.table.ownership();
        // A shard deletes nothing until it has been told which slots are its own.
        self.sharding.sweep_cursor = stored.as_ref().map(|_| self.sharding.sweep_cursor.unwrap_or(0));
        self.db.shard = stored.or_else(|| self.shard_role.is_further.then(Ownership::default));
        self.db.may_have_hidden_keys = true;
        // The slots of an import are pinned once, so that a flush can be noticed.
        if !self.is_migration_target() {
            self.db.table.pin(self.db.shard.as_ref().map(|shard| shard.frozen.clone()).unwrap_or_default());
        }
    }

    fn is_migration_target(&self) -> bool {
        matches!(self.sharding.migration, Some(Migration { side: Side::Target(_), .. }))
    }

    pub(crate) fn abandon_migration(&mut self, why: &'static str) {
        if self.sharding.migration.take().is_some() {
            self.sharding.abandoned = Some(why);
            self.db.table.end_export();
            self.read_ownership();
        }
    }

    /// Gives up an import for the sake of its memory. Returns false if there is none.
    pub(super) fn abandon_import(&mut self) -> bool {
        let is_target = self.is_migration_target();
        if is_target {
            self.abandon_migration("its memory is full; raise the cache's --memory, or delete keys");
        }
        is_target
    }

    pub(crate) fn check_migration(&mut self) {
        let Some(migration) = &self.sharding.migration else { return };
        let Conditions { monotonic_ms, memory_limit, .. } = self.db.conditions;
        let why = match (&migration.side, self.db.table.export_backlog()) {
            (Side::Source(_), None) => "it was flushed",
            (Side::Target(_), _) if self.db.table.pinned().is_empty() => "it was flushed",
            (_, Some(bytes)) if bytes as u64 > MIN_BACKLOG_BYTES.max(memory_limit / 4) => {
                "clients write faster than the slots can be copied"
            }
            _ if monotonic_ms >= migration.active_ms + TIMEOUT_MS => "the migration has timed out",
            _ => return,
        };
        self.abandon_migration(why);
    }

    /// Returns the slots that may have stray keys, if there are such keys.
    pub(crate) fn stray_slots(&self) -> Option<SlotSet> {
        let shard = self.db.shard.as_ref().filter(|_| self.sharding.sweep_cursor.is_some())?;
        let slots =
            SlotSet::all().difference(&shard.served.union(&shard.frozen).union(self.db.table.pinned()));
        (self.db.table.usage(&slots).keys > 0).then_some(slots)
    }

    /// Deletes the stray keys among the next few hundred. Returns false if none was left.
    pub(super) fn sweep(&mut self) -> bool {
        let Some((slots, cursor)) = self.stray_slots().zip(self.sharding.sweep_cursor.as_mut()) else {
            return false;
        };
        let keys = self.db.table.next_keys_in(&slots, cursor);
        keys.iter().for_each(|key| self.db.table.write(0, key, Edit::Delete));
        _ = self.db.spend(SEARCH_WORK + keys.len() * DELETION_WORK);
        true
    }

    pub(super) fn tick_shard(&mut self, conditions: Conditions) {
        self.check_migration();
        if self.cleanup_ms(conditions).is_none_or(|due_ms| conditions.monotonic_ms < due_ms) {
            return;
        }
        self.sharding.upkeep_ms = conditions.monotonic_ms + PAUSE_MS;
        self.db.table.unpark();
        let earlier_work = self.db.take_work();
        while self.db.table.advance_census() && !self.db.has_worked_long() {
            if !self.sweep() {
                self.sharding.sweep_cursor = None;
                self.db.may_have_hidden_keys = !self.db.table.pinned().is_empty();
                break;
            }
        }
        _ = self.db.spend(earlier_work);
    }

    fn cleanup_ms(&self, conditions: Conditions) -> Option<u64> {
        let has_work = self.sharding.sweep_cursor.is_some() || self.db.table.can_unpark();
        (has_work && !conditions.is_throttled).then(|| self.sharding.upkeep_ms.max(conditions.monotonic_ms))
    }

    pub(super) fn shard_wake_ms(&self, conditions: Conditions) -> Option<u64> {
        let timeout_ms = self.sharding.migration.as_ref().map(|migration| migration.active_ms + TIMEOUT_MS);
        self.cleanup_ms(conditions).or(timeout_ms)
    }
}
