//! Before-images: savepoints, rollback and commit.
//!
//! The positions to which the table may have to return divide its history into *intervals*. A key needs one
//! before-image for each interval in which it changes.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use super::write::Key;
use crate::database::Database;
use crate::record::Record;
use crate::{Db, Table};

const CHANGE_SLOTS: usize = 4096;
/// The room for before-images that an idle table keeps.
const IDLE_IMAGES: usize = 1024;
/// A value smaller than this is freed at once.
const GARBAGE_BYTES: usize = 256 << 10;
const GARBAGE_IMAGES: usize = 1024;

pub(super) enum Image {
    Record { db: Db, hash: u64, record: Record },
    Absent { db: Db, hash: u64, key: Box<[u8]> },
    Database(Db, Box<Database>),
    Swap(Db, Db),
}

struct Undo {
    /// The position after the mutation.
    position: u64,
    memory: usize,
    image: Image,
}

/// A state to roll back to. It is valid until the log is taken, a later position is committed, the rewrite
/// takes a step, or the table is rolled back beyond it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Savepoint {
    position: u64,
    log_len: usize,
}

/// Values that take long to free. The host drops them on another thread.
#[derive(Default)]
pub struct Garbage(Vec<Image>);

impl Garbage {
    pub(super) fn add(&mut self, image: Image, memory: usize) {
        if memory >= GARBAGE_BYTES && self.0.len() < GARBAGE_IMAGES {
            self.0.push(image);
        }
    }

    pub(super) fn add_record(&mut self, db: Db, hash: u64, record: Record) {
        let memory = record.memory();
        self.add(Image::Record { db, hash, record }, memory);
    }
}

impl fmt::Debug for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Garbage").field(&self.0.len()).finish()
    }
}

#[derive(Default)]
pub(super) struct History {
    pub position: u64,
    committed: u64,
    undos: VecDeque<Undo>,
    memory: usize,
    /// The number of the current interval, the span since the last position to which the table may roll back.
    /// Unlike positions, these numbers are never reused.
    interval: u64,
    interval_start: u64,
    /// The position of the last change among the keys that hash to each slot.
    changes: Vec<u64>,
    /// The position of the last flush or swap.
    all_changed_at: u64,
}

fn change_slot(db: Db, hash: u64) -> usize {
    (hash as usize ^ usize::from(db)) % CHANGE_SLOTS
}

impl History {
    pub fn new() -> Self {
        History { interval: 1, ..History::default() }
    }

    pub fn begin_interval(&mut self) {
        self.interval += 1;
        self.interval_start = self.position;
    }

    pub fn mark(&mut self, key: Key<'_>) {
        self.changes.resize(CHANGE_SLOTS, 0);
        self.changes[change_slot(key.db, key.hash)] = self.position;
    }

    pub fn changed_at(&self, db: Db, hash: u64) -> u64 {
        if self.undos.is_empty() {
            return 0;
        }
        let position = self.changes.get(change_slot(db, hash)).copied().unwrap_or(0);
        position.max(self.all_changed_at).min(self.position)
    }

    /// Returns whether the last before-image is of this key and this interval.
    pub fn ends_with(&self, key: Key<'_>) -> bool {
        match self.undos.back().filter(|undo| undo.position > self.interval_start).map(|undo| &undo.image) {
            Some(Image::Record { db, hash, record }) => {
                (*db, *hash) == (key.db, key.hash) && record.key() == key.name
            }
            Some(Image::Absent { db, hash, key: name }) => {
                (*db, *hash) == (key.db, key.hash) && **name == *key.name
            }
            _ => false,
        }
    }

    /// Returns whether the caller must take a before-image, and notes in a large record that it has one.
    pub fn needs_image(&self, key: Key<'_>, record: &mut Record) -> bool {
        let saved = match record {
            Record::Packed(_) => false,
            Record::Large(large) => core::mem::replace(&mut large.saved_in, self.interval) == self.interval,
        };
        !saved && !self.ends_with(key)
    }

    pub fn push(&mut self, image: Image, memory: usize) {
        if let Image::Database(..) | Image::Swap(..) = image {
            self.all_changed_at = self.position;
        }
        let memory = memory + size_of::<Undo>();
        self.memory += memory;
        self.undos.push_back(Undo { position: self.position, memory, image });
    }

    /// Charges the last before-image for `bytes` of tree nodes that have left the table, but that it may
    /// still hold.
    pub fn charge(&mut self, bytes: usize) {
        if let Some(Undo { memory, image: Image::Record { record, .. }, .. }) = self.undos.back_mut() {
            let bytes = bytes.min(record.memory().saturating_sub(*memory));
            *memory += bytes;
            self.memory += bytes;
        }
    }
}

impl Table {
    /// Returns the number of writes, flushes and swaps that were not rolled back.
    pub fn position(&self) -> u64 {
        self.history.position
    }

    /// Estimates the memory that only before-images hold.
    pub fn undo_memory(&self) -> usize {
        self.history.memory
    }

    /// Marks the current state for `roll_back`. Savepoints can be nested, and need not be released.
    pub fn savepoint(&mut self) -> Savepoint {
        self.history.begin_interval();
        Savepoint { position: self.position(), log_len: self.log.len() }
    }

    /// Restores the contents, the position and the log.
    pub fn roll_back(&mut self, savepoint: Savepoint) {
        while let Some(undo) = self.history.undos.pop_back_if(|undo| undo.position > savepoint.position) {
            self.history.memory -= undo.memory;
            self.restore(undo.image);
        }
        self.history.position = savepoint.position;
        self.history.begin_interval();
        self.log.truncate(savepoint.log_len);
    }

    fn restore(&mut self, image: Image) {
        let (db, hash, newer) = match image {
            Image::Record { db, hash, record } => (db, hash, self.db_mut(db).insert(hash, record)),
            Image::Absent { db, hash, key } => (db, hash, self.db_mut(db).remove(hash, &key)),
            Image::Database(db, database) => return *self.db_mut(db) = *database,
            Image::Swap(a, b) => return self.databases.swap(a.into(), b.into()),
        };
        if let Some(record) = newer {
            self.garbage.add_record(db, hash, record);
        }
    }

    /// Drops the before-images up to `position`. It must be the current position, or one at which `take_log`
    /// was called.
    pub fn commit(&mut self, position: u64) {
        let history = &mut self.history;
        history.committed = history.committed.max(position.min(history.position));
        while let Some(undo) = history.undos.pop_front_if(|undo| undo.position <= position) {
            history.memory -= undo.memory;
            self.garbage.add(undo.image, undo.memory);
        }
        if history.undos.is_empty() {
            history.undos.shrink_to(IDLE_IMAGES);
            history.begin_interval();
        }
    }

    /// Returns to the committed position, clears the log, and abandons a rewrite.
    pub fn roll_back_uncommitted(&mut self) {
        self.roll_back(Savepoint { position: self.history.committed, log_len: 0 });
        self.history.changes = Vec::new();
        self.history.all_changed_at = 0;
        self.abandon_rewrite();
    }

    /// Takes the values to free. Both leaders and followers produce them, and no memory figure counts them.
    pub fn take_garbage(&mut self) -> Option<Garbage> {
        (!self.garbage.0.is_empty()).then(|| core::mem::take(&mut self.garbage))
    }
}
