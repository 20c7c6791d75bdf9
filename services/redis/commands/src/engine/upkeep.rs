//! Deletes keys and fields that have expired, and evicts keys when the memory is full.

use quorate_table::Eviction;

use super::Engine;
use crate::contract::Conditions;
use crate::error::{Error, OUT_OF_MEMORY, Result};
use crate::settings::Durability;

/// The most keys that one round of expiry or eviction deletes. `BUSY_PAUSE_MS` follows a round that has left
/// work undone, `IDLE_PAUSE_MS` any other.
const ROUND_KEYS: usize = 1_000;
const IDLE_PAUSE_MS: u64 = 50;
const BUSY_PAUSE_MS: u64 = 2;

/// The cluster's time may jump, so a distant time of expiry is looked at again after this long.
const MAX_SLEEP_MS: u64 = 10_000;

impl Engine {
    pub(crate) fn memory_limit(&self) -> u64 {
        self.shard_role.memory_limit(self.db.conditions.memory_limit, self.settings.max_memory)
    }

    /// Returns true if items that `flush_all` has invalidated may be left.
    pub(crate) fn is_sweep_due(&self) -> bool {
        self.memcached.sweep_ms().is_some_and(|ms| ms <= self.db.conditions.time.expiry_ms)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.db.table.memory() as u64 > self.memory_limit()
    }

    fn must_shrink(&self) -> bool {
        self.is_full() && !self.fits_as_restored()
    }

    /// Checks that data may be added, and evicts keys for that if the policy allows it.
    pub(crate) fn make_room(&mut self) -> Result {
        if self.db.conditions.is_disk_full && self.settings.durability != Durability::None {
            return Err(Error::limit(
                "MISCONF the disks of this cache are nearly full, so it takes no more data",
            ));
        }
        while self.is_full() {
            self.db.spend(8)?;
            if self.db.is_importing || !self.free_one() {
                return Err(OUT_OF_MEMORY);
            }
        }
        Ok(())
    }

    /// Deletes a key or some fields that have expired, or stray keys, or else evicts a key.
    fn free_one(&mut self) -> bool {
        if let Some((db, key)) = self.db.table.expired(self.db.conditions.time.expiry_ms, 1).pop() {
            self.db.expire(db, &key);
            return true;
        }
        if self.db.expire_some_fields() || self.sweep() {
            return true;
        }
        let victim = self.db.table.victim(self.settings.eviction, self.db.random());
        victim.map(|(db, key)| self.db.evict(db, &key)).is_some() || self.abandon_import()
    }

    /// Does the background work: serves blocked clients, fires their timeouts, and expires and evicts keys.
    pub fn tick(&mut self, conditions: Conditions) {
        let position = self.db.table.position();
        self.db.begin_call(conditions);
        self.serve_committed();
        self.fire_timeouts();
        self.notify_idle_clients(conditions.monotonic_ms);
        self.publish_sentinel_events(conditions.monotonic_ms);
        if conditions.monotonic_ms >= self.upkeep_ms && !conditions.is_throttled && !self.db.is_importing {
            self.delete_keys(conditions);
        }
        self.serve_ready_keys();
        self.tick_shard(conditions);
        self.end_call(position);
    }

    fn delete_keys(&mut self, conditions: Conditions) {
        for (db, key) in self.db.table.expired(conditions.time.expiry_ms, ROUND_KEYS) {
            self.db.expire(db, &key);
            // With many patterns, the events of a whole round would exceed the call's budget.
            if self.db.has_worked_long() {
                break;
            }
        }
        while self.db.expire_some_fields() && !self.db.has_worked_long() {}
        self.memcached.sweep(&mut self.db);
        let is_evicting = (0..ROUND_KEYS)
            .all(|at| self.must_shrink() && (at > 0 && self.db.has_worked_long() || self.free_one()));
        let has_expired = self.db.is_expired(self.db.table.next_expiry_ms());
        self.statistics.unfinished_expiries += u64::from(has_expired);
        let is_behind = is_evicting || has_expired || self.is_sweep_due();
        self.upkeep_ms = conditions.monotonic_ms + if is_behind { BUSY_PAUSE_MS } else { IDLE_PAUSE_MS };
        self.carry_out_effects();
    }

    /// Returns the monotonic time at which [`tick`](Self::tick) has work to do.
    pub fn wake_ms(&self, conditions: Conditions) -> Option<u64> {
        if self.db.waits.has_ready_key() && !conditions.is_throttled {
            return Some(conditions.monotonic_ms);
        }
        let latest_ms = conditions.monotonic_ms + MAX_SLEEP_MS;
        let alarm_ms = self.db.waits.first_alarm().map(|(alarm_ms, _)| alarm_ms.min(latest_ms));
        alarm_ms
            .into_iter()
            .chain(self.deletion_ms(conditions))
            .chain(self.sentinel_poll_ms())
            .chain(self.next_idle_check_ms())
            .chain(self.shard_wake_ms(conditions))
            .min()
    }

    fn deletion_ms(&self, conditions: Conditions) -> Option<u64> {
        let delay_ms = match self.settings.eviction {
            _ if conditions.is_throttled || self.db.is_importing => return None,
            eviction if eviction != Eviction::None && self.must_shrink() => 0,
            _ => {
                let due_ms =
                    self.db.table.next_expiry_ms().into_iter().chain(self.memcached.sweep_ms()).min()?;
                due_ms.saturating_sub(conditions.time.expiry_ms).min(MAX_SLEEP_MS) + 1
            }
        };
        Some(self.upkeep_ms.max(conditions.monotonic_ms + delay_ms))
    }
}
