//! One database: its records, their total size, and an index of their times of expiry.

use alloc::collections::BTreeSet;

use crate::census::{Census, Usage};
use crate::hash_slots::key_slot;
use crate::hashing::{CURSOR_END, Seed};
use crate::record::Record;
use crate::slots::Slots;
use crate::table::rewrite::Progress;

/// The average memory of a slot and of a deadline at the usual load factor. Counting averages ensures that
/// every deletion lowers the total.
const SLOT_BYTES: usize = 32;
const DEADLINE_BYTES: usize = 32;

/// A time of expiry, and the hash of its key. Two keys that agree in all 128 bits would share one, and one of
/// them would be deleted only when a command names it.
pub(crate) type Deadline = (u64, u64);

pub(crate) struct Database {
    pub slots: Slots,
    pub deadlines: BTreeSet<Deadline>,
    /// For each hash with expiring fields, the earliest of their times.
    pub field_deadlines: BTreeSet<Deadline>,
    /// The deadlines of pinned keys that were taken out of the two indexes above.
    pub parked: BTreeSet<Deadline>,
    pub parked_fields: BTreeSet<Deadline>,
    pub census: Census,
    pub len: usize,
    pub memory: usize,
    pub data_bytes: usize,
    pub expiry_sum_ms: u128,
    /// How far the rewrite has copied this database. Kept here so that it follows the keys through swaps,
    /// flushes and their rollback.
    pub rewrite: Progress,
}

/// What one record contributes to a database's totals. `Share::default()` stands for no record.
#[derive(Default)]
struct Share {
    len: usize,
    memory: usize,
    data_bytes: usize,
    expires_ms: Option<u64>,
    field_expires_ms: Option<u64>,
}

impl Share {
    fn usage(&self) -> Usage {
        Usage { keys: self.len, bytes: self.memory }
    }

    fn of(record: &Record) -> Self {
        let expires_ms = record.expires_ms();
        let field_expires_ms = record.field_expires_ms();
        let deadlines = usize::from(expires_ms.is_some()) + usize::from(field_expires_ms.is_some());
        let memory = record.memory() + SLOT_BYTES + deadlines * DEADLINE_BYTES;
        Share { len: 1, memory, data_bytes: record.data_bytes(), expires_ms, field_expires_ms }
    }
}

impl Database {
    pub fn new(seed: Seed) -> Self {
        Database {
            slots: Slots::new(seed),
            deadlines: BTreeSet::new(),
            field_deadlines: BTreeSet::new(),
            parked: BTreeSet::new(),
            parked_fields: BTreeSet::new(),
            census: Census::default(),
            len: 0,
            memory: 0,
            data_bytes: 0,
            expiry_sum_ms: 0,
            rewrite: Progress::DONE,
        }
    }

    pub fn record_memory(&self) -> usize {
        self.memory
            - self.len * SLOT_BYTES
            - (self.deadlines.len() + self.field_deadlines.len()) * DEADLINE_BYTES
    }

    /// Inserts `record`, and returns the previous record with the same key, if any.
    pub fn insert(&mut self, hash: u64, mut record: Record) -> Option<Record> {
        let new = Share::of(&record);
        let counted = self.census.slot_of(hash, record.key());
        let old = if let Some(slot) = self.slots.get_mut(hash, record.key()) {
            record.set_clock(record.clock().max(slot.clock()));
            Some(core::mem::replace(slot, record))
        } else {
            self.slots.add(hash, record);
            None
        };
        self.account(hash, counted, old.as_ref().map(Share::of).unwrap_or_default(), new);
        old
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Record> {
        let record = self.slots.remove(hash, key)?;
        self.account(hash, self.census.slot_of(hash, key), Share::of(&record), Share::default());
        Some(record)
    }

    /// Changes a record if it exists, and returns by how much its memory has fallen.
    pub fn update(&mut self, hash: u64, key: &[u8], change: impl FnOnce(&mut Record)) -> Option<usize> {
        let record = self.slots.get_mut(hash, key)?;
        let old = Share::of(record);
        change(record);
        let new = Share::of(record);
        let freed = old.memory.saturating_sub(new.memory);
        self.account(hash, self.census.slot_of(hash, key), old, new);
        Some(freed)
    }

    /// Adds about this many keys to the census.
    pub fn advance_census(&mut self, mut keys: usize) {
        let seed = self.slots.seed;
        while keys > 0 {
            let from = core::mem::replace(&mut self.census.cursor, CURSOR_END);
            let Some(segment) = self.slots.segment_mut(from) else { return };
            segment.prefetch();
            for record in segment.records.iter().filter(|record| seed.cursor(record.key()) >= from) {
                self.census.replace(key_slot(record.key()), Usage::default(), Share::of(record).usage());
            }
            self.census.cursor = segment.end();
            keys = keys.saturating_sub(segment.records.len());
        }
    }

    pub fn park(&mut self, hash: u64, key: &[u8]) {
        let share = self.slots.get(hash, key).map(Share::of).unwrap_or_default();
        self.parked.extend(share.expires_ms.and_then(|ms| self.deadlines.take(&(ms, hash))));
        self.parked_fields
            .extend(share.field_expires_ms.and_then(|ms| self.field_deadlines.take(&(ms, hash))));
    }

    /// `counted` is the key's hash slot, if the census includes the key.
    fn account(&mut self, hash: u64, counted: Option<u16>, old: Share, new: Share) {
        if let Some(slot) = counted {
            self.census.replace(slot, old.usage(), new.usage());
        }
        self.len = self.len - old.len + new.len;
        self.memory = self.memory - old.memory + new.memory;
        self.data_bytes = self.data_bytes - old.data_bytes + new.data_bytes;
        self.expiry_sum_ms += u128::from(new.expires_ms.unwrap_or(0));
        self.expiry_sum_ms -= u128::from(old.expires_ms.unwrap_or(0));
        reschedule([&mut self.deadlines, &mut self.parked], hash, old.expires_ms, new.expires_ms);
        let fields = [&mut self.field_deadlines, &mut self.parked_fields];
        reschedule(fields, hash, old.field_expires_ms, new.field_expires_ms);
    }
}

#[inline]
fn reschedule(
    [deadlines, parked]: [&mut BTreeSet<Deadline>; 2],
    hash: u64,
    old_ms: Option<u64>,
    new_ms: Option<u64>,
) {
    if old_ms != new_ms {
        if let Some(ms) = old_ms
            && !deadlines.remove(&(ms, hash))
        {
            parked.remove(&(ms, hash));
        }
        deadlines.extend(new_ms.map(|ms| (ms, hash)));
    }
}

impl Slots {
    pub fn with_deadline(&mut self, (ms, hash): Deadline) -> Option<&mut Record> {
        self.find(hash, &|record| record.expires_ms() == Some(ms))
    }
}
