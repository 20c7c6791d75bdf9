//! One database: its records, their total size, and an index of their times of expiry.

use alloc::collections::BTreeSet;

use crate::hashing::Seed;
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
    pub len: usize,
    pub memory: usize,
    pub data_bytes: usize,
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
}

impl Share {
    fn of(record: &Record) -> Self {
        let expires_ms = record.expires_ms();
        let memory = record.memory() + SLOT_BYTES + expires_ms.map_or(0, |_| DEADLINE_BYTES);
        Share { len: 1, memory, data_bytes: record.data_bytes(), expires_ms }
    }
}

impl Database {
    pub fn new(seed: Seed) -> Self {
        Database {
            slots: Slots::new(seed),
            deadlines: BTreeSet::new(),
            len: 0,
            memory: 0,
            data_bytes: 0,
            rewrite: Progress::DONE,
        }
    }

    /// Inserts `record`, and returns the previous record with the same key, if any.
    pub fn insert(&mut self, hash: u64, mut record: Record) -> Option<Record> {
        let new = Share::of(&record);
        let old = if let Some(slot) = self.slots.get_mut(hash, record.key()) {
            record.set_clock(record.clock().max(slot.clock()));
            Some(core::mem::replace(slot, record))
        } else {
            self.slots.add(hash, record);
            None
        };
        self.account(hash, old.as_ref().map(Share::of).unwrap_or_default(), new);
        old
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Record> {
        let record = self.slots.remove(hash, key)?;
        self.account(hash, Share::of(&record), Share::default());
        Some(record)
    }

    /// Changes a record if it exists, and returns by how much its memory has fallen.
    pub fn update(&mut self, hash: u64, key: &[u8], change: impl FnOnce(&mut Record)) -> Option<usize> {
        let record = self.slots.get_mut(hash, key)?;
        let old = Share::of(record);
        change(record);
        let new = Share::of(record);
        let freed = old.memory.saturating_sub(new.memory);
        self.account(hash, old, new);
        Some(freed)
    }

    fn account(&mut self, hash: u64, old: Share, new: Share) {
        self.len = self.len - old.len + new.len;
        self.memory = self.memory - old.memory + new.memory;
        self.data_bytes = self.data_bytes - old.data_bytes + new.data_bytes;
        if old.expires_ms != new.expires_ms {
            if let Some(ms) = old.expires_ms {
                self.deadlines.remove(&(ms, hash));
            }
            self.deadlines.extend(new.expires_ms.map(|ms| (ms, hash)));
        }
    }
}

impl Slots {
    pub fn with_deadline(&mut self, (ms, hash): Deadline) -> Option<&mut Record> {
        self.find(hash, &|record| record.expires_ms() == Some(ms))
    }
}
