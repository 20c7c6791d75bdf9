//! The table of a shard: its keys by hash slot, and those that it must leave alone.
//!
//! Keys that are being imported, and frozen ones, are *pinned*: another shard decides about them, so they
//! neither expire nor are evicted here. A pinned key's deadline is *parked* outside the index once it gets in
//! the way, and returns when nothing is pinned any more.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::Reader;

use crate::database::Database;
use crate::hashing::CURSOR_END;
use crate::{Db, Eviction, OWNERSHIP_KEY, Ownership, SYSTEM, SlotSet, Table, Usage, Value};

/// The most keys that one step of background work looks at.
pub(super) const STEP_KEYS: usize = 4_096;
const VICTIM_TRIES: u64 = 256;

impl Table {
    /// Returns `None` unless the table is a shard's. A record that cannot be decoded counts as absent.
    pub fn ownership(&self) -> Option<Ownership> {
        let Value::String(text) = self.get(SYSTEM, OWNERSHIP_KEY)?.value else { return None };
        Reader::whole(Bytes::copy_from_slice(&text.bytes())).ok()
    }

    /// Counts some more keys by slot. Returns true once all are counted, which they then remain.
    pub fn advance_census(&mut self) -> bool {
        self.db_mut(0).advance_census(STEP_KEYS);
        self.has_census()
    }

    /// Counts all keys that are not counted yet, if the table is a shard's.
    pub fn complete_census(&mut self) {
        if self.get(SYSTEM, OWNERSHIP_KEY).is_some() {
            self.db_mut(0).advance_census(usize::MAX);
        }
    }

    pub fn has_census(&self) -> bool {
        self.db(0).census.cursor == CURSOR_END
    }

    /// Returns the number and the memory of the counted keys in some slots.
    pub fn usage(&self, slots: &SlotSet) -> Usage {
        self.db(0).census.usage(slots)
    }

    /// Returns the slots that have counted keys.
    pub fn occupied_slots(&self) -> SlotSet {
        self.db(0).census.occupied()
    }

    /// Returns the keys of `slots` among the next few hundred, and moves the cursor past them. The cursor
    /// begins at 0, and returns to 0 after the last key.
    pub fn next_keys_in(&mut self, slots: &SlotSet, cursor: &mut u64) -> Vec<Vec<u8>> {
        let seed = self.seed;
        let from = core::mem::take(cursor);
        let Some(segment) = self.db_mut(0).slots.segment_mut(from) else { return Vec::new() };
        segment.prefetch();
        *cursor = segment.end() % CURSOR_END;
        let keys = segment.records.iter().map(|record| record.key());
        keys.filter(|key| slots.has_key(key) && seed.cursor(key) >= from).map(<[u8]>::to_vec).collect()
    }

    /// Returns the pinned slots. A flush unpins them, even if it is rolled back.
    pub fn pinned(&self) -> &SlotSet {
        &self.pinned
    }

    pub fn pin(&mut self, slots: SlotSet) {
        self.pinned = slots;
    }

    pub fn can_unpark(&self) -> bool {
        self.pinned.is_empty() && !(self.db(0).parked.is_empty() && self.db(0).parked_fields.is_empty())
    }

    /// Returns some parked deadlines to the index, unless keys are pinned.
    pub fn unpark(&mut self) {
        if self.can_unpark() {
            let Database { deadlines, parked, field_deadlines, parked_fields, .. } = self.db_mut(0);
            for (index, parked) in [(deadlines, parked), (field_deadlines, parked_fields)] {
                index.extend(core::iter::from_fn(|| parked.pop_first()).take(STEP_KEYS));
            }
        }
    }

    /// Parks the deadlines of a key if it is pinned, and returns whether it is.
    pub(super) fn park_if_pinned(&mut self, db: Db, key: &[u8]) -> bool {
        let is_pinned = db == 0 && self.pinned.has_key(key);
        if is_pinned {
            let hash = self.seed.hash(key);
            self.db_mut(0).park(hash, key);
        }
        is_pinned
    }

    /// Returns a key for the caller to delete, or `None` if the policy allows none.
    pub fn victim(&mut self, policy: Eviction, random: u64) -> Option<(Db, Vec<u8>)> {
        for attempt in 0..VICTIM_TRIES {
            let (db, key) = self.candidate(policy, random.wrapping_add(attempt))?;
            if !self.park_if_pinned(db, &key) {
                return Some((db, key));
            }
        }
        None
    }
}
