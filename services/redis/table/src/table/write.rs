//! Applying mutations. Leaders and followers run the same code, and differ in what they keep.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::undo::{Image, PATH_BYTES};
use crate::database::Database;
use crate::record::{Record, UNCOPIED};
use crate::{Db, Edit, Mutation, SYSTEM, SlotSet, Table, allocation, value};

/// The estimated size of a leaf and its parent, which each further edit of a large value may copy.
const LEAF_COPY_BYTES: usize = 1536;
const EXPIRING_HASH_TREES: usize = 3;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    /// Keeps before-images.
    Leader,
    Follower,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Key<'a> {
    pub db: Db,
    pub hash: u64,
    pub name: &'a [u8],
}

impl Table {
    /// Applies an edit, logs it, and keeps the before-image.
    pub fn write(&mut self, db: Db, key: &[u8], edit: Edit<'_>) {
        self.history.position += 1;
        if self.apply(db, key, edit, Role::Leader).is_none() {
            return;
        }
        if self.logged().contains(&db) {
            self.log.push_edit(db, key, edit);
        }
        if let Some(export) = self.export.as_mut().filter(|_| db == 0) {
            export.on_edit(key, edit, self.seed);
        }
    }

    /// Deletes all keys of a database, in constant time.
    pub fn flush(&mut self, db: Db) {
        self.history.position += 1;
        self.clear(db, Role::Leader);
        if db == 0 {
            self.end_export();
            self.pinned = SlotSet::default();
        }
        if self.logged().contains(&db) {
            self.log.push(Mutation::Flush(db));
        }
    }

    /// Exchanges two databases, unless one is [`SYSTEM`].
    pub fn swap(&mut self, a: Db, b: Db) {
        self.history.position += 1;
        if a == SYSTEM || b == SYSTEM {
            return;
        }
        self.databases.swap(a.into(), b.into());
        self.history.push(Image::Swap(a, b), 0);
        if !self.volatile {
            self.log.push(Mutation::Swap(a, b));
        }
    }

    /// While a table is volatile, only [`SYSTEM`] is logged and rewritten. Followers never learn what the
    /// other databases held meanwhile, so flush those before turning this on, and after turning it off.
    pub fn set_volatile(&mut self, volatile: bool) {
        self.volatile = volatile;
    }

    pub(super) fn logged(&self) -> RangeInclusive<Db> {
        if self.volatile { SYSTEM..=SYSTEM } else { 0..=SYSTEM }
    }

    pub fn log_len(&self) -> usize {
        self.log.len()
    }

    /// Returns the mutations since the last call as a batch. The current position can be committed later.
    pub fn take_log(&mut self) -> Vec<u8> {
        self.history.begin_interval();
        self.log.take()
    }

    pub(super) fn clear(&mut self, db: Db, role: Role) {
        let mut empty = Database::new(self.seed);
        empty.census.cursor = self.db(db).census.cursor;
        let old = core::mem::replace(self.db_mut(db), empty);
        let memory = old.memory + old.census.memory() + size_of::<Database>();
        let image = Image::Database(db, Box::new(old));
        match role {
            Role::Leader => self.history.push(image, memory),
            Role::Follower => self.discard(image, memory),
        }
    }

    /// Returns `None` if the edit finds no key to change. Such an edit must not be logged: a loading table
    /// would mistake the absent source of a rename for a key that is not copied yet.
    pub(super) fn apply(&mut self, db: Db, name: &[u8], edit: Edit<'_>, role: Role) -> Option<()> {
        let key = self.key(db, name);
        match edit {
            Edit::Put { value, expires_ms } => {
                self.insert(key, Record::string(name, value, expires_ms), role)
            }
            Edit::Create(kind) => self.insert(key, Record::empty(name, kind), role),
            Edit::Delete => self.delete(key, role)?,
            Edit::Duplicate { db, key: target } => self.duplicate(key, self.key(db, target), role)?,
            Edit::Rename { db: target_db, key: target } => {
                self.duplicate(key, self.key(target_db, target), role)?;
                let old = self.db_mut(db).remove(key.hash, name)?;
                // The target shares the value for now, but its later edits are not charged to this image.
                let memory = old.memory();
                self.retire(key, Some(old), memory, role);
            }
            _ => self.update(key, edit, role)?,
        }
        Some(())
    }

    fn key<'a>(&self, db: Db, name: &'a [u8]) -> Key<'a> {
        Key { db, hash: self.seed.hash(name), name }
    }

    fn insert(&mut self, key: Key<'_>, mut record: Record, role: Role) {
        record.set_clock(record.clock().max(self.clock.initial()));
        let old = self.db_mut(key.db).insert(key.hash, record);
        let memory = old.as_ref().map_or(allocation(key.name.len()), Record::memory);
        self.retire(key, old, memory, role);
    }

    fn delete(&mut self, key: Key<'_>, role: Role) -> Option<()> {
        let old = self.db_mut(key.db).remove(key.hash, key.name)?;
        let memory = old.memory();
        self.retire(key, Some(old), memory, role);
        Some(())
    }

    fn duplicate(&mut self, source: Key<'_>, target: Key<'_>, role: Role) -> Option<()> {
        if (source.db, source.name) == (target.db, target.name)
            || (source.db == SYSTEM) != (target.db == SYSTEM)
        {
            return None;
        }
        let Some(old) = self.db(source.db).slots.get(source.hash, source.name) else {
            if self.loading {
                self.delete(target, role);
            }
            return None;
        };
        let mut record = old.relabelled(target.name, old.expires_ms());
        let uncopied =
            self.logged().contains(&source.db) && self.db(source.db).rewrite.lacks(source.hash, old);
        record.set(UNCOPIED, uncopied);
        if uncopied && !self.planted_uncopied_renames {
            self.db_mut(target.db).rewrite.revisit(target.hash);
        }
        self.insert(target, record, role);
        Some(())
    }

    fn update(&mut self, key: Key<'_>, edit: Edit<'_>, role: Role) -> Option<()> {
        let mut old = None;
        let mut overwritten = 0;
        let mut copied = copied_bytes(edit);
        let saved = self.history.find(key);
        let freed = self.databases[usize::from(key.db)].update(key.hash, key.name, |record| {
            let keep = match role {
                Role::Leader => saved.is_none() && !self.history.keep_inverse(key, record, edit, copied),
                Role::Follower => removes_many(edit),
            };
            old = keep.then(|| record.clone());
            if record.has_expiry_trees() {
                copied *= EXPIRING_HASH_TREES;
            }
            let before = record.memory();
            value::apply(record, edit, self.seed);
            overwritten = written_bytes(edit).saturating_sub(record.memory().saturating_sub(before));
        })?;
        if let Some(old) = old {
            let memory = (unshared_memory(&old) + copied + freed + overwritten).min(old.memory());
            self.retire(key, Some(old), memory, role);
        } else if role == Role::Leader {
            self.history.mark(key);
            saved.inspect(|index| self.history.charge(*index, freed + overwritten, copied));
        }
        Some(())
    }

    /// Keeps a key's `old` record as its before-image if one is needed, and otherwise disposes of it.
    fn retire(&mut self, key: Key<'_>, old: Option<Record>, memory: usize, role: Role) {
        let Key { db, hash, name } = key;
        let image = old.map(|record| Image::Record { db, hash, record });
        if role == Role::Leader {
            self.history.mark(key);
            let Some(index) = self.history.find(key) else {
                let image = image.unwrap_or_else(|| Image::Absent { db, hash, key: name.into() });
                return self.history.push(image, memory);
            };
            self.history.charge(index, memory, 0);
        }
        if let Some(image) = image {
            self.discard(image, memory);
        }
    }
}

fn unshared_memory(record: &Record) -> usize {
    if record.is_packed() { record.memory() } else { record.memory().min(PATH_BYTES) }
}

/// Estimates how much of a large value an edit copies because a before-image shares it.
fn copied_bytes(edit: Edit<'_>) -> usize {
    match edit {
        Edit::SetRange { .. } => value::text::CHUNK + LEAF_COPY_BYTES,
        Edit::SetScore { .. } | Edit::RemoveScore(_) => 2 * LEAF_COPY_BYTES,
        // The members of a range lie scattered in the tree of scores.
        Edit::RemoveRanks { count, .. } => count.min(1 << 20) * LEAF_COPY_BYTES,
        Edit::Expire(_) | Edit::AppendEntry { .. } => 0,
        _ => LEAF_COPY_BYTES,
    }
}

/// Returns the number of new bytes with which an edit may overwrite existing data.
fn written_bytes(edit: Edit<'_>) -> usize {
    match edit {
        Edit::SetRange { bytes, .. }
        | Edit::SetField { value: bytes, .. }
        | Edit::ExpireField { field: bytes, .. }
        | Edit::SetElement { element: bytes, .. } => bytes.len(),
        _ => 0,
    }
}

/// Returns whether an edit may free so many tree nodes that a follower should drop them on another thread.
fn removes_many(edit: Edit<'_>) -> bool {
    matches!(edit, Edit::RemoveElements { count: 4096.., .. } | Edit::TrimEntries(4096..))
}
