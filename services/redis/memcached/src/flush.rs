//! `flush_all` begins a new *generation*. Items of earlier ones count as absent, until a sweep deletes them.
//!
//! So it takes constant time, spares the keys of Redis's clients, and also covers items that are on their way
//! to another shard. Generations are taken from the clock, so that a flush covers imported items, too.

use alloc::vec::Vec;

use quorate_data::database::Database;
use quorate_table::{Edit, SYSTEM, Table, Value};

use crate::item::{Item, KEY_PREFIX};
use crate::words::deadline_ms;

/// The key in the hidden database that has the last flush, as three big-endian numbers. All shards share it.
pub const FLUSH_KEY: &[u8] = b"memcached-flush";

/// One step of a sweep visits about this many keys.
pub const SWEEP_KEYS: usize = 500;

#[derive(Clone, Copy, Debug, Default)]
pub struct Flush {
    /// The generation until `due_ms`.
    before: u64,
    after: u64,
    due_ms: u64,
}

impl Flush {
    pub fn read(table: &Table) -> Option<Flush> {
        let Value::String(text) = table.get(SYSTEM, FLUSH_KEY)?.value else { return None };
        let [before, after, due_ms] =
            text.as_slice()?.as_chunks::<8>().0.first_chunk::<3>()?.map(u64::from_be_bytes);
        Some(Flush { before, after, due_ms })
    }

    pub fn generation(&self, db: &Database) -> u64 {
        if self.due_ms <= db.conditions.time.expiry_ms { self.after } else { self.before }
    }

    /// Stores the next flush. As in Memcached, it replaces one that is not due yet.
    pub fn schedule(&mut self, db: &mut Database, exptime: i64) {
        *self = Flush {
            before: self.generation(db),
            after: self.after.saturating_add(1).max(db.conditions.time.now_us),
            due_ms: deadline_ms(exptime, db.now_ms()).unwrap_or(0),
        };
        let fields = [self.before, self.after, self.due_ms].map(u64::to_be_bytes);
        db.write_in(SYSTEM, FLUSH_KEY, Edit::Put { value: fields.as_flattened(), expires_ms: None });
    }
}

/// A leader's progress in deleting flushed items.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The generations in which the last complete pass and the current pass began.
    completed: u64,
    begun: u64,
    cursor: u64,
}

impl Sweep {
    /// Returns the Unix time from which there is work to do.
    pub fn due_ms(&self, flush: &Flush) -> Option<u64> {
        if self.completed < flush.before {
            Some(0)
        } else {
            (self.completed < flush.after).then_some(flush.due_ms)
        }
    }

    pub fn step(&mut self, db: &mut Database, generation: u64) {
        if self.completed >= generation {
            return;
        }
        if self.cursor == 0 {
            self.begun = generation;
        }
        let mut flushed = Vec::new();
        self.cursor = db.table.scan(0, self.cursor, SWEEP_KEYS, &mut |entry| {
            if entry.key.starts_with(KEY_PREFIX)
                && Item::decode(entry).is_some_and(|it| it.generation < generation)
            {
                flushed.push(entry.key.to_vec());
            }
        });
        flushed.iter().for_each(|key| db.write_in(0, key, Edit::Delete));
        if self.cursor == 0 {
            self.completed = self.begun;
        }
    }
}
