//! The table and its reads.

pub(crate) mod eviction;
pub(crate) mod export;
mod inverses;
mod replay;
pub(crate) mod rewrite;
mod shard;
pub(crate) mod undo;
mod write;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use quorate_protocol::Random;

use crate::database::Database;
use crate::hashing::Seed;
use crate::record::Record;
use crate::{BatchWriter, Db, Entry, Garbage, SYSTEM, SlotSet};

/// All databases of a cache. It knows no time: an expired key is visible until it is deleted.
///
/// Methods that take a database panic if it is above [`SYSTEM`].
pub struct Table {
    seed: Seed,
    /// These are boxed, because each script moves the table twice.
    databases: Box<[Database; SYSTEM as usize + 1]>,
    clock: eviction::Clock,
    history: undo::History,
    garbage: Garbage,
    log: BatchWriter,
    volatile: bool,
    /// The large value that the rewrite is copying.
    snapshot: Option<rewrite::Snapshot>,
    loading: bool,
    has_system_changed: bool,
    /// While a large value is half loaded: the mutations since its first piece, held back until it is
    /// complete.
    held: Option<BatchWriter>,
    planted_uncopied_renames: bool,
    pinned: SlotSet,
    export: Option<Box<export::Export>>,
    export_bug: Option<export::ExportBug>,
}

/// What a command needs to know of a key before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    pub exists: bool,
    pub expires_ms: Option<u64>,
    /// The earliest time at which a field of a hash expires.
    pub field_expires_ms: Option<u64>,
    /// The number of fields that were read to find that time.
    pub scanned_fields: usize,
    /// The key's state is committed once this position is. It may be higher than necessary, but never above
    /// [`Table::position`].
    pub changed_at: u64,
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table")
            .field("position", &self.position())
            .field("memory", &self.memory())
            .finish_non_exhaustive()
    }
}

impl Table {
    /// Returns a complete, empty table. Cursors are valid in all tables that have the same seed.
    pub fn new(seed: [u64; 2]) -> Self {
        Table {
            seed: Seed(seed),
            databases: Box::new(core::array::from_fn(|_| Database::new(Seed(seed)))),
            clock: eviction::Clock::default(),
            history: undo::History::default(),
            garbage: Garbage::default(),
            log: BatchWriter::default(),
            volatile: false,
            snapshot: None,
            loading: false,
            has_system_changed: true,
            held: None,
            planted_uncopied_renames: false,
            pinned: SlotSet::default(),
            export: None,
            export_bug: None,
        }
    }

    pub fn seed(&self) -> [u64; 2] {
        self.seed.0
    }

    fn db(&self, db: Db) -> &Database {
        &self.databases[usize::from(db)]
    }

    fn db_mut(&mut self, db: Db) -> &mut Database {
        &mut self.databases[usize::from(db)]
    }

    pub fn get(&self, db: Db, key: &[u8]) -> Option<Entry<'_>> {
        self.db(db).slots.get(self.seed.hash(key), key).map(Record::entry)
    }

    /// Brings up to [`PREFETCHED_KEYS`](crate::PREFETCHED_KEYS) keys into the processor's cache.
    pub fn prefetch(&self, db: Db, keys: &[&[u8]]) {
        self.db(db).slots.prefetch(keys);
    }

    /// Looks a key up. If `touches`, that counts as a use for eviction.
    pub fn access(&mut self, db: Db, key: &[u8], touches: bool) -> Access {
        let hash = self.seed.hash(key);
        let changed_at = self.history.changed_at(db, hash);
        let Some(record) = self.databases[usize::from(db)].slots.get_mut(hash, key) else {
            return Access {
                exists: false,
                expires_ms: None,
                field_expires_ms: None,
                scanned_fields: 0,
                changed_at,
            };
        };
        if touches {
            self.clock.touch(record);
        }
        Access {
            exists: true,
            expires_ms: record.expires_ms(),
            field_expires_ms: record.field_expires_ms(),
            scanned_fields: record.expiring_hash().map_or(0, crate::Hash::expiry_scan_len),
            changed_at,
        }
    }

    pub fn len(&self, db: Db) -> usize {
        self.db(db).len
    }

    /// Returns the number of keys that have a time of expiry.
    pub fn expiring(&self, db: Db) -> usize {
        self.db(db).deadlines.len() + self.db(db).parked.len()
    }

    /// Returns the average time of expiry of the keys that have one, or 0.
    pub fn mean_expiry_ms(&self, db: Db) -> u64 {
        (self.db(db).expiry_sum_ms / self.expiring(db).max(1) as u128) as u64
    }

    /// Returns the memory of a database's keys and values, without its indexes.
    pub fn record_memory(&self, db: Db) -> usize {
        self.db(db).record_memory()
    }

    /// Returns the number of hashes in which a field has a time of expiry.
    pub fn expiring_hashes(&self, db: Db) -> usize {
        self.db(db).field_deadlines.len() + self.db(db).parked_fields.len()
    }

    /// Estimates the memory of all keys, with slots and the allocator's overhead, but without before-images.
    pub fn memory(&self) -> usize {
        self.databases.iter().map(|database| database.memory).sum()
    }

    /// Estimates the size of a full rewrite.
    pub fn data_bytes(&self) -> u64 {
        self.logged().map(|db| self.db(db).data_bytes as u64).sum()
    }

    /// Returns all keys, in no particular order.
    pub fn iter(&self, db: Db) -> impl Iterator<Item = Entry<'_>> {
        self.db(db).slots.iter().map(Record::entry)
    }

    /// Visits about `count` keys, and returns the next cursor, which is below 2^53. A scan begins and ends
    /// with 0. It visits every key that exists throughout, and none twice.
    pub fn scan<'a>(&'a self, db: Db, cursor: u64, count: usize, visit: &mut dyn FnMut(Entry<'a>)) -> u64 {
        self.db(db).slots.scan(cursor, count, &mut |record| visit(record.entry()))
    }

    pub fn random_key(&self, db: Db, random: u64) -> Option<Entry<'_>> {
        self.db(db).slots.random(&mut Random::new(random)).map(Record::entry)
    }

    /// Returns the earliest time of expiry of a key or a field.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        let indexes = self.databases.iter().flat_map(|it| [&it.deadlines, &it.field_deadlines]);
        indexes.filter_map(|deadlines| deadlines.first()).map(|(ms, _)| *ms).min()
    }

    /// Returns the key of the hash whose field expires first, if that is before `now_ms`.
    pub fn hash_with_expired_field(&mut self, now_ms: u64) -> Option<(Db, Vec<u8>)> {
        for _ in 0..shard::STEP_KEYS {
            let (db, key) = self.first_expired_field(now_ms)?;
            if !self.park_if_pinned(db, &key) {
                return Some((db, key));
            }
        }
        None
    }

    fn first_expired_field(&mut self, now_ms: u64) -> Option<(Db, Vec<u8>)> {
        let firsts = (0..=SYSTEM).filter_map(|db| Some((*self.db(db).field_deadlines.first()?, db)));
        let ((ms, hash), db) = firsts.min().filter(|((ms, _), _)| *ms < now_ms)?;
        let record = self.db_mut(db).slots.find(hash, &|record| record.field_expires_ms() == Some(ms))?;
        Some((db, record.key().to_vec()))
    }

    /// Returns at most `max` keys that expire before `now_ms`, for the caller to delete.
    pub fn expired(&mut self, now_ms: u64, max: usize) -> Vec<(Db, Vec<u8>)> {
        let mut keys = Vec::new();
        for (db, Database { deadlines, slots, .. }) in (0..).zip(&mut *self.databases) {
            for deadline in deadlines.range(..(now_ms, 0)).take(max - keys.len()) {
                keys.extend(slots.with_deadline(*deadline).map(|record| (db, record.key().to_vec())));
            }
        }
        keys.retain(|(db, key)| !self.park_if_pinned(*db, key));
        keys
    }

    /// Returns a hash of all contents that depends neither on the seed nor on the representation.
    pub fn digest(&self) -> u64 {
        let mut sum = 0u64;
        for db in 0..=SYSTEM {
            for Entry { key, value, expires_ms } in self.iter(db) {
                let rest = Seed([value.digest(), expires_ms.unwrap_or(0)]).hash(&[db, value.kind() as u8]);
                sum = sum.wrapping_add(Seed([rest, expires_ms.is_some().into()]).hash(key));
            }
        }
        sum
    }
}
