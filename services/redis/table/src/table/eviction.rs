//! Choosing keys to evict.
//!
//! A clock with two bits for each key stands for LRU and LFU. Its hand passes over the keys of all databases,
//! lowers their counters, and stops at the first zero. A use fills the counter under LRU, and adds one under
//! LFU. For the volatile policies the hand passes over the deadlines, so keys without expiry cost nothing.

use alloc::vec::Vec;
use core::ops::Bound;

use quorate_protocol::Random;

use crate::database::{Database, Deadline};
use crate::record::Record;
use crate::{DATABASES, Db, Table};

const FULL: u8 = 3;
/// After examining this many keys, the eviction clock settles for the one with the lowest use counter.
const MAX_STEPS: usize = 64;
const RANDOM_TRIES: usize = 8;

/// A policy of eviction. The volatile ones choose only keys that have a time of expiry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Eviction {
    #[default]
    None,
    AllKeysLru,
    AllKeysLfu,
    AllKeysRandom,
    VolatileLru,
    VolatileLfu,
    VolatileRandom,
    VolatileTtl,
}

#[derive(Default)]
pub(super) struct Clock {
    /// Whether the last victim was chosen by LFU.
    counts_uses: bool,
    db: Db,
    segment: usize,
    bucket: usize,
    deadline: Option<Deadline>,
}

impl Clock {
    pub fn initial(&self) -> u8 {
        if self.counts_uses { 1 } else { 2 }
    }

    pub fn touch(&self, record: &mut Record) {
        if record.clock() < FULL {
            record.set_clock(if self.counts_uses { record.clock() + 1 } else { FULL });
        }
    }

    fn next_key<'a>(&mut self, database: &'a mut Database) -> Option<&'a mut Record> {
        for segment in database.slots.segments.get_mut(self.segment..)? {
            let records = &mut segment.records;
            if let Some(at) =
                (self.bucket..records.num_buckets()).find(|at| records.get_bucket(*at).is_some())
            {
                self.bucket = at + 1;
                return records.get_bucket_mut(at);
            }
            self.segment += 1;
            self.bucket = 0;
        }
        None
    }

    fn next_expiring<'a>(&mut self, database: &'a mut Database) -> Option<&'a mut Record> {
        let after = self.deadline.map_or(Bound::Unbounded, Bound::Excluded);
        self.deadline = database.deadlines.range((after, Bound::Unbounded)).next().copied();
        database.slots.with_deadline(self.deadline?)
    }
}

impl Table {
    /// Returns the key that the policy would evict, even if it is pinned.
    pub(super) fn candidate(&mut self, policy: Eviction, random: u64) -> Option<(Db, Vec<u8>)> {
        self.clock.counts_uses = matches!(policy, Eviction::AllKeysLfu | Eviction::VolatileLfu);
        let random = &mut Random::new(random);
        match policy {
            Eviction::None => None,
            Eviction::AllKeysLru | Eviction::AllKeysLfu => self.turn_clock(false),
            Eviction::VolatileLru | Eviction::VolatileLfu => self.turn_clock(true),
            Eviction::AllKeysRandom => {
                let db = self.random_db(Table::len, random)?;
                Some((db, self.db(db).slots.random(random)?.key().to_vec()))
            }
            Eviction::VolatileRandom => self.random_expiring(random),
            Eviction::VolatileTtl => {
                let (deadline, db) =
                    (0..DATABASES).filter_map(|db| Some((*self.db(db).deadlines.first()?, db))).min()?;
                Some((db, self.db_mut(db).slots.with_deadline(deadline)?.key().to_vec()))
            }
        }
    }

    fn turn_clock(&mut self, only_expiring: bool) -> Option<(Db, Vec<u8>)> {
        let clock = &mut self.clock;
        let mut victim = None;
        let mut lowest = u8::MAX;
        for _ in 0..MAX_STEPS + usize::from(DATABASES) {
            let database = &mut self.databases[usize::from(clock.db)];
            let next = if only_expiring { clock.next_expiring(database) } else { clock.next_key(database) };
            let Some(record) = next else {
                *clock = Clock {
                    counts_uses: clock.counts_uses,
                    db: (clock.db + 1) % DATABASES,
                    ..Clock::default()
                };
                continue;
            };
            if record.clock() < lowest {
                lowest = record.clock();
                victim = Some((clock.db, record.key().to_vec()));
            }
            let Some(lower) = record.clock().checked_sub(1) else { break };
            record.set_clock(lower);
        }
        victim
    }

    fn random_db(&self, weight: fn(&Table, Db) -> usize, random: &mut Random) -> Option<Db> {
        let total: usize = (0..DATABASES).map(|db| weight(self, db)).sum();
        let chosen = random.next_u64().checked_rem(total as u64)?;
        let mut sum = 0;
        (0..DATABASES).find(|db| {
            sum += weight(self, *db) as u64;
            chosen < sum
        })
    }

    /// Picks a random key that has a time of expiry. If few keys have one, sampling may find none. Then the
    /// first key that expires after a random time is taken.
    fn random_expiring(&mut self, random: &mut Random) -> Option<(Db, Vec<u8>)> {
        let db = self.random_db(Table::expiring, random)?;
        let Database { slots, deadlines, .. } = self.db_mut(db);
        let sampled = (0..RANDOM_TRIES)
            .filter_map(|_| slots.random(random))
            .find(|record| record.expires_ms().is_some());
        if let Some(record) = sampled {
            return Some((db, record.key().to_vec()));
        }
        let first = deadlines.first()?;
        let ms = first.0 + random.below((deadlines.last()?.0 - first.0).saturating_add(1));
        let deadline = deadlines.range((ms, random.next_u64())..).next().unwrap_or(first);
        Some((db, slots.with_deadline(*deadline)?.key().to_vec()))
    }
}
