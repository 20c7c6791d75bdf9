//! When the messages that have a TTL have arrived.
//!
//! A publish carries no time, because only the leader's clock counts. The next
//! [`Entry::Arrivals`](crate::Entry::Arrivals) or [`Entry::Expire`](crate::Entry::Expire) gives one time to
//! all messages up to an id. That takes one record, and rewrites no reference. The record stays as long as a
//! reference needs it.

use alloc::collections::BTreeMap;
use core::ops::Bound;

use super::keys;
use super::lists::Reference;
use super::records::{Records, Writes};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Arrivals {
    /// By the last id that each covers.
    times: Records<u64, u64>,
    /// These count the references that have a TTL above 0: by their key in `times` and by their deadline, or,
    /// until they have a time, by their message's id and their TTL.
    users: Counts<u64>,
    deadlines: Counts<u64>,
    untimed: Counts<(u64, u64)>,
}

type Counts<K> = BTreeMap<K, u32>;

impl Arrivals {
    /// Returns `None` if the reference has no TTL, or no time yet. A TTL of 0 needs none.
    pub fn deadline(&self, reference: &Reference) -> Option<u64> {
        match reference.ttl_ms? {
            0 => Some(0),
            ttl => self.times.first_from(reference.message.0).map(|(_, time)| time.saturating_add(ttl)),
        }
    }

    pub fn has_untimed(&self) -> bool {
        !self.untimed.is_empty()
    }

    /// Considers the messages after `last_id`.
    pub fn shortest_untimed_ttl(&self, last_id: u64) -> Option<u64> {
        self.untimed.range((last_id.saturating_add(1), 0)..).map(|((_, ttl), _)| *ttl).min()
    }

    /// Returns true if a reference has expired at one of these times, but not at the other.
    pub fn has_deadline_between(&self, one: u64, other: u64) -> bool {
        let range = (Bound::Excluded(one.min(other)), Bound::Included(one.max(other)));
        self.deadlines.range(range).next().is_some()
    }

    pub fn add(&mut self, reference: &Reference) {
        if let Some(ttl @ 1..) = reference.ttl_ms {
            self.count(reference.message.0, ttl, 1);
        }
    }

    pub fn remove(&mut self, reference: &Reference) {
        let Some(ttl @ 1..) = reference.ttl_ms else { return };
        let Some((key, time)) = self.times.first_from(reference.message.0) else {
            decrement(&mut self.untimed, (reference.message.0, ttl));
            return;
        };
        decrement(&mut self.deadlines, time.saturating_add(ttl));
        if decrement(&mut self.users, key) == 0 {
            self.times.remove(key);
        }
    }

    /// Gives a time to the messages up to `last_id` that have none.
    pub fn set_time(&mut self, last_id: u64, time: u64) {
        while let Some(first) = self.untimed.first_entry().filter(|first| first.key().0 <= last_id) {
            let ((message, ttl), references) = first.remove_entry();
            self.times.insert(last_id, time);
            self.count(message, ttl, references);
        }
    }

    /// All times must be loaded before the first reference is added.
    pub fn load(&mut self, last_id: u64, time: u64) {
        self.times.insert(last_id, time);
    }

    pub fn mark_stored(&mut self) {
        self.times.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.times.flush(keys::ARRIVAL, writes);
    }

    fn count(&mut self, message: u64, ttl: u64, references: u32) {
        match self.times.first_from(message) {
            None => *self.untimed.entry((message, ttl)).or_default() += references,
            Some((key, time)) => {
                *self.users.entry(key).or_default() += references;
                *self.deadlines.entry(time.saturating_add(ttl)).or_default() += references;
            }
        }
    }
}

/// Returns what is left.
fn decrement<K: Copy + Ord>(counts: &mut Counts<K>, key: K) -> u32 {
    let count = counts.get_mut(&key).expect("the reference has been added");
    *count -= 1;
    let left = *count;
    if left == 0 {
        counts.remove(&key);
    }
    left
}
