//! Before-images: savepoints, rollback and commit.
//!
//! The positions to which the table may have to return divide its history into *intervals*. A key needs one
//! before-image for each interval in which it changes. Small edits of a large collection keep their
//! [`Inverses`] instead, until one of them needs a before-image.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use hashbrown::HashTable;

use super::inverses::Inverses;
use super::write::Key;
use crate::database::Database;
use crate::record::Record;
use crate::{Db, Edit, Table, Value, value};

const CHANGE_SLOTS: usize = 4096;
const SHARING_SLOTS: usize = 32;
/// The room for before-images that an idle table keeps.
const IDLE_IMAGES: usize = 1024;
/// A value smaller than this is freed at once.
const GARBAGE_BYTES: usize = 256 << 10;
/// Once an interval's inverses are charged this much, its further edits keep before-images. A key's image
/// never exceeds its value, but its inverses come on top of that.
const MAX_INVERSE_BYTES: usize = 4 << 20;
/// The estimated size of the tree nodes that the first edit of a large value copies.
pub(super) const PATH_BYTES: usize = 4096;

pub(super) enum Image {
    Record { db: Db, hash: u64, record: Record },
    Absent { db: Db, hash: u64, key: Box<[u8]> },
    Inverses { db: Db, hash: u64, inverses: Inverses },
    Database(Db, Box<Database>),
    Swap(Db, Db),
}

impl Image {
    fn key(&self) -> Option<Key<'_>> {
        match self {
            Image::Record { db, hash, record } => Some(Key { db: *db, hash: *hash, name: record.key() }),
            Image::Absent { db, hash, key } => Some(Key { db: *db, hash: *hash, name: key }),
            Image::Inverses { db, hash, inverses } => {
                Some(Key { db: *db, hash: *hash, name: inverses.key() })
            }
            Image::Database(..) | Image::Swap(..) => None,
        }
    }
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
    export: [usize; 2],
}

/// Values that take long to free. The host drops them on another thread.
#[derive(Default)]
pub struct Garbage {
    images: Vec<Image>,
    memory: usize,
    /// All that the table held when the first value was added.
    max_memory: usize,
}

impl fmt::Debug for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Garbage").field(&self.images.len()).finish()
    }
}

#[derive(Default)]
pub(super) struct History {
    pub position: u64,
    committed: u64,
    undos: VecDeque<Undo>,
    memory: usize,
    /// Finds each key's last undo in the current interval. The interval's undos are the last `interval_len`
    /// ones, and are numbered from 0.
    interval: HashTable<usize>,
    interval_len: usize,
    interval_inverse_bytes: usize,
    /// Among the keys that hash to each slot, the position of the last before-image that shares tree nodes.
    shared_at: [u64; SHARING_SLOTS],
    /// The position of the last change among the keys that hash to each slot.
    changes: Vec<u64>,
    /// The position of the last flush or swap.
    all_changed_at: u64,
}

fn change_slot(db: Db, hash: u64) -> usize {
    (hash as usize ^ usize::from(db)) % CHANGE_SLOTS
}

impl History {
    pub fn begin_interval(&mut self) {
        self.interval.clear();
        self.interval_len = 0;
        self.interval_inverse_bytes = 0;
        if self.interval.capacity() > IDLE_IMAGES {
            self.interval = HashTable::new();
        }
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

    fn last_undo(&self, key: Key<'_>) -> Option<usize> {
        let first = self.undos.len() - self.interval_len;
        self.interval
            .find(key.hash, |at| self.undos[first + at].image.key() == Some(key))
            .map(|at| first + at)
    }

    /// Returns the index of the key's before-image in the current interval.
    pub fn find(&self, key: Key<'_>) -> Option<usize> {
        self.last_undo(key).filter(|index| !matches!(self.undos[*index].image, Image::Inverses { .. }))
    }

    /// Keeps the inverse of an edit that is about to be applied, and returns false if that is not possible.
    /// The key must have no before-image in this interval. The edit copies about `copied` bytes if an earlier
    /// one shares its nodes.
    pub fn keep_inverse(&mut self, key: Key<'_>, record: &Record, edit: Edit<'_>, copied: usize) -> bool {
        if !Inverses::suit(record) || self.interval_inverse_bytes >= MAX_INVERSE_BYTES {
            return false;
        }
        let index = self.last_undo(key).unwrap_or_else(|| {
            let inverses = Inverses::new(key.name);
            let memory = inverses.memory();
            self.interval_inverse_bytes += memory + size_of::<Undo>();
            self.push(Image::Inverses { db: key.db, hash: key.hash, inverses }, memory);
            self.undos.len() - 1
        });
        let Undo { memory, image: Image::Inverses { inverses, .. }, .. } = &mut self.undos[index] else {
            return false;
        };
        let before = inverses.memory();
        let is_kept = inverses.add(record, edit);
        let mut bytes = inverses.memory() - before;
        if is_kept && self.shared_at[key.hash as usize % SHARING_SLOTS] > self.committed {
            bytes += (PATH_BYTES + copied).min(record.memory().saturating_sub(*memory));
        }
        *memory += bytes;
        self.memory += bytes;
        self.interval_inverse_bytes += bytes;
        is_kept
    }

    pub fn push(&mut self, image: Image, memory: usize) {
        if let Image::Record { hash, record: Record::Large(_), .. } = image {
            self.shared_at[hash as usize % SHARING_SLOTS] = self.position;
        }
        if let Some(key) = image.key() {
            let first = self.undos.len() - self.interval_len;
            let key_of = |at: &usize| self.undos[first + at].image.key();
            let hash_of = |at: &usize| key_of(at).map_or(0, |key| key.hash);
            self.interval.entry(key.hash, |at| key_of(at) == Some(key), hash_of).insert(self.interval_len);
            self.interval_len += 1;
        } else {
            // After a flush or a swap, the same names stand for other keys.
            self.all_changed_at = self.position;
            self.begin_interval();
        }
        let memory = memory + size_of::<Undo>();
        self.memory += memory;
        self.undos.push_back(Undo { position: self.position, memory, image });
    }

    /// Charges a before-image for tree nodes that it may no longer share with the table, because an edit has
    /// `removed` or `copied` so many bytes.
    pub fn charge(&mut self, index: usize, removed: usize, copied: usize) {
        if let Undo { memory, image: Image::Record { record, .. }, .. } = &mut self.undos[index] {
            let copied = match record.entry().value {
                // Large elements are never copied, so a short list has little to copy.
                Value::List(list) if *memory / PATH_BYTES >= list.len() => 0,
                _ => copied,
            };
            let bytes = (removed + copied).min(record.memory().saturating_sub(*memory));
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
        let export = self.export.as_ref().map_or([0; 2], |export| export.mark());
        Savepoint { position: self.position(), log_len: self.log.len(), export }
    }

    /// Restores the contents, the position and the log. The items of a large value may lie in other nodes
    /// than before, so its memory may differ slightly.
    pub fn roll_back(&mut self, savepoint: Savepoint) {
        while let Some(undo) = self.history.undos.pop_back_if(|undo| undo.position > savepoint.position) {
            self.history.memory -= undo.memory;
            self.restore(undo.image);
        }
        self.history.position = savepoint.position;
        self.history.begin_interval();
        self.history.undos.shrink_to(IDLE_IMAGES.max(2 * self.history.undos.len()));
        self.log.truncate(savepoint.log_len);
        self.export.iter_mut().for_each(|export| export.roll_back(savepoint.export));
    }

    fn restore(&mut self, image: Image) {
        let (db, hash, newer) = match image {
            Image::Record { db, hash, record } => (db, hash, self.db_mut(db).insert(hash, record)),
            Image::Absent { db, hash, key } => (db, hash, self.db_mut(db).remove(hash, &key)),
            Image::Inverses { db, hash, inverses } => {
                let seed = self.seed;
                let undo =
                    |record: &mut Record| inverses.edits().for_each(|edit| value::apply(record, edit, seed));
                self.db_mut(db).update(hash, inverses.key(), undo);
                return;
            }
            Image::Database(db, database) => return *self.db_mut(db) = *database,
            Image::Swap(a, b) => return self.databases.swap(a.into(), b.into()),
        };
        if let Some(record) = newer {
            self.discard_record(db, hash, record);
        }
    }

    /// Drops the before-images up to `position`. It must be the current position, or one at which `take_log`
    /// was called.
    pub fn commit(&mut self, position: u64) {
        self.history.committed = self.history.committed.max(position.min(self.position()));
        while let Some(undo) = self.history.undos.pop_front_if(|undo| undo.position <= position) {
            self.history.memory -= undo.memory;
            self.discard(undo.image, undo.memory);
        }
        if self.history.undos.is_empty() {
            self.history.undos.shrink_to(IDLE_IMAGES);
            self.history.begin_interval();
        }
    }

    /// Returns to the committed position, clears the log, and abandons a rewrite and an export.
    pub fn roll_back_uncommitted(&mut self) {
        self.roll_back(Savepoint { position: self.history.committed, log_len: 0, export: [0; 2] });
        self.end_export();
        self.history.changes = Vec::new();
        self.history.all_changed_at = 0;
        self.abandon_rewrite();
    }

    /// Frees a value, or keeps it as garbage if it is large. The garbage never outgrows what the table held,
    /// however often a batch replaces a value.
    pub(super) fn discard(&mut self, image: Image, memory: usize) {
        if memory < GARBAGE_BYTES {
            return;
        }
        if self.garbage.images.is_empty() {
            self.garbage.max_memory = memory + self.memory() + self.undo_memory();
        }
        if self.garbage.memory + memory <= self.garbage.max_memory {
            self.garbage.memory += memory;
            self.garbage.images.push(image);
        }
    }

    pub(super) fn discard_record(&mut self, db: Db, hash: u64, record: Record) {
        let memory = record.memory();
        self.discard(Image::Record { db, hash, record }, memory);
    }

    /// Estimates the memory besides the keys: before-images, the log, garbage, and an export.
    pub fn overhead(&self) -> usize {
        self.undo_memory() + self.log.len() + self.garbage.memory + self.export_backlog().unwrap_or(0)
    }

    /// Takes the values to free. Both leaders and followers produce them.
    pub fn take_garbage(&mut self) -> Option<Garbage> {
        (!self.garbage.images.is_empty()).then(|| core::mem::take(&mut self.garbage))
    }
}
