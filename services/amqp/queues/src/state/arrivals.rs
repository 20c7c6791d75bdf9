//! When the messages that have a TTL have arrived.
//!
//! A publish carries no time, because only the leader's clock counts. The next
//! [`Entry::Arrivals`](crate::Entry::Arrivals) or [`Entry::Expire`](crate::Entry::Expire) gives one time to
//! all messages up to an id. That takes one record, and rewrites no reference. The record stays as long as a
//! reference needs it.
//!
//! There can be a record for each millisecond. So they are stored in pages, since a key for each would double
//! the memory of a message. Below [level 8](crate::QUEUE_SAFEGUARDS), each gets a key of its own.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem::take;
use core::ops::Bound;

use quorate_protocol::codec::Writer;

use super::keys;
use super::lists::Reference;
use super::pages::{Pages, page_of};
use super::records::Writes;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Arrival {
    time: u64,
    /// The references with a TTL above 0 that have this time.
    users: u32,
    is_paged: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Arrivals {
    /// By the last id that each covers.
    times: Pages<Arrival>,
    /// These count the references that have a TTL above 0: by their deadline, or, until they have a time, by
    /// their message's id and their TTL.
    deadlines: Counts<u64>,
    untimed: Counts<(u64, u64)>,
    changed_keys: BTreeSet<u64>,
    changed_pages: BTreeSet<u64>,
}

type Counts<K> = BTreeMap<K, u32>;

impl Arrivals {
    /// Returns `None` if the reference has no TTL, or no time yet. A TTL of 0 needs none.
    pub fn deadline(&self, reference: &Reference) -> Option<u64> {
        match reference.ttl_ms? {
            0 => Some(0),
            ttl => self.times.first_from(reference.message.0).map(|(_, it)| it.time.saturating_add(ttl)),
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
        let Some(&(key, arrival)) = self.times.first_from(reference.message.0) else {
            decrement(&mut self.untimed, (reference.message.0, ttl));
            return;
        };
        decrement(&mut self.deadlines, arrival.time.saturating_add(ttl));
        if arrival.users > 1 {
            self.times.insert(key, Arrival { users: arrival.users - 1, ..arrival });
        } else {
            self.times.take(key..=key);
            self.note_change(key, arrival.is_paged);
        }
    }

    /// Gives a time to the messages up to `last_id` that have none.
    pub fn set_time(&mut self, last_id: u64, time: u64, is_paged: bool) {
        while let Some(first) = self.untimed.first_entry().filter(|first| first.key().0 <= last_id) {
            let ((message, ttl), references) = first.remove_entry();
            if self.times.first_from(message).is_none() {
                self.load(last_id, time, is_paged);
                self.note_change(last_id, is_paged);
            }
            self.count(message, ttl, references);
        }
    }

    /// All times must be loaded before the first reference is added.
    pub fn load(&mut self, last_id: u64, time: u64, is_paged: bool) {
        self.times.insert(last_id, Arrival { time, users: 0, is_paged });
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        for key in take(&mut self.changed_keys) {
            let found = self.times.first_from(key).filter(|(first, _)| *first == key);
            writes.push((keys::of(keys::ARRIVAL, &[key]), found.map(|(_, it)| Writer::whole(&it.time))));
        }
        for number in take(&mut self.changed_pages) {
            let paged = self.times.page(number).filter(|(_, it)| it.is_paged);
            let page = Vec::from_iter(paged.map(|(key, it)| (*key, it.time)));
            let value = (!page.is_empty()).then(|| Writer::whole(&page));
            writes.push((keys::of(keys::ARRIVAL_PAGE, &[number]), value));
        }
    }

    fn note_change(&mut self, key: u64, is_paged: bool) {
        if is_paged {
            self.changed_pages.insert(page_of(key));
        } else {
            self.changed_keys.insert(key);
        }
    }

    fn count(&mut self, message: u64, ttl: u64, references: u32) {
        match self.times.first_from(message) {
            None => *self.untimed.entry((message, ttl)).or_default() += references,
            Some(&(key, arrival)) => {
                self.times.insert(key, Arrival { users: arrival.users + references, ..arrival });
                *self.deadlines.entry(arrival.time.saturating_add(ttl)).or_default() += references;
            }
        }
    }
}

fn decrement<K: Copy + Ord>(counts: &mut Counts<K>, key: K) {
    let count = counts.get_mut(&key).expect("the reference has been added");
    *count -= 1;
    if *count == 0 {
        counts.remove(&key);
    }
}
