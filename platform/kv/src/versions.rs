//! The index entry of a key: the revisions of its versions, and the fields of the newest one.
//!
//! Nearly every key of a compacted store has exactly one version. The newest version is therefore stored
//! inline and the older ones in one allocation: an entry takes 56 bytes, and each older version 12. The
//! entry has all fields of the newest record except the value, so neither a put nor a listing of keys has to
//! read a record from the storage.
//!
//! Source: `docs/etcd/reference.md`, Revisions. A *generation* of a key runs from the put that created it to
//! its tombstone; the fields `create` and `version` belong to the newest generation and are meaningless if
//! the newest version is a tombstone.
//!
//! Invariant: the versions in `older`, followed by `last`, are in strictly ascending order of revision.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use crate::index::Found;
use crate::record::{KeyValue, LeaseId, Record, Revision};
use crate::tree::{Weigh, Weight};

/// The argument of [`Versions::at`] that stands for the newest revision.
pub const LATEST: i64 = i64::MAX;

/// One version of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub struct Version {
    /// The main revision, negated for a deletion.
    signed_main: i64,
    /// The sub revision. 32 bits suffice: more than 2^32 changes in a transaction would not fit into memory.
    sub: u32,
}

impl Version {
    pub fn new(revision: Revision, tombstone: bool) -> Self {
        let sub = u32::try_from(revision.sub).expect("a transaction's changes fit in 32 bits");
        Version { signed_main: if tombstone { -revision.main } else { revision.main }, sub }
    }

    #[inline]
    fn main(self) -> i64 {
        self.signed_main.abs()
    }

    /// Returns true if this version is a deletion.
    #[inline]
    pub fn is_tombstone(self) -> bool {
        self.signed_main < 0
    }

    #[inline]
    pub fn revision(self) -> Revision {
        Revision { main: self.main(), sub: i64::from(self.sub) }
    }
}

/// All versions of a key. The default is a key that never existed.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    /// The newest version. A `main` of 0 means that there is none; real revisions of writes start at 2.
    last: Version,
    create: i64,
    version: i64,
    lease: LeaseId,
    /// The first `older_len` elements are the versions before `last`; the rest is spare capacity. A `Vec`
    /// would make this struct larger.
    older: Box<[Version]>,
    older_len: u32,
}

/// The newest record of a live key, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub revision: Revision,
    /// The revision that created the key.
    pub create: i64,
    pub version: i64,
    pub lease: LeaseId,
}

impl Head {
    /// Returns the fields of a record, or `None` if it is a deletion.
    pub fn of(revision: Revision, record: &Record) -> Option<Head> {
        let Record::Put(kv) = record else { return None };
        Some(Head { revision, create: kv.create_revision, version: kv.version, lease: kv.lease })
    }

    /// Returns the head of a key that is put at `revision`.
    pub fn after(before: Option<Head>, revision: Revision, lease: LeaseId) -> Head {
        let (create, version) = before.map_or((revision.main, 1), |head| (head.create, head.version + 1));
        Head { revision, create, version, lease }
    }

    pub fn with(self, key: Bytes, value: Bytes) -> KeyValue {
        let Head { revision, create, version, lease } = self;
        KeyValue { key, create_revision: create, mod_revision: revision.main, version, value, lease }
    }
}

impl Versions {
    /// Returns the newest record, if the key is live.
    #[inline]
    pub fn head(&self) -> Option<Head> {
        let Versions { create, version, lease, .. } = *self;
        self.is_live().then(|| Head { revision: self.last.revision(), create, version, lease })
    }

    /// Returns true if the key exists at the newest revision.
    #[inline]
    pub fn is_live(&self) -> bool {
        self.last.signed_main > 0
    }

    /// Returns the newest version at or before main revision `main`.
    pub fn at(&self, main: i64) -> Option<Version> {
        if self.last.main() <= main {
            return (self.last.main() > 0).then_some(self.last);
        }
        let older = self.older();
        let after = older.partition_point(|version| version.main() <= main);
        after.checked_sub(1).map(|at| older[at])
    }

    /// Like [`Versions::at`], with the fields of the record if it is the newest.
    #[inline]
    pub fn find(&self, main: i64) -> Option<Found> {
        self.at(main).map(|version| Found { version, head: self.head().filter(|_| version == self.last) })
    }

    /// Returns true if the key existed at main revision `main`.
    pub fn was_live(&self, main: i64) -> bool {
        self.at(main).is_some_and(|version| !version.is_tombstone())
    }

    /// Returns the versions from main revision `from` on, ascending.
    pub fn since(&self, from: i64) -> impl Iterator<Item = Version> {
        let older = self.older();
        let first = older.partition_point(|version| version.main() < from);
        older[first..].iter().copied().chain((self.last.main() >= from.max(1)).then_some(self.last))
    }

    /// Adds a put as the newest version of the key.
    pub fn put(&mut self, revision: Revision, create: i64, version: i64, lease: LeaseId) {
        self.push(Version::new(revision, false));
        (self.create, self.version, self.lease) = (create, version, lease);
    }

    /// Adds the version that a stored record describes: a put or a tombstone.
    pub fn add(&mut self, revision: Revision, record: &Record) {
        match record {
            Record::Put(kv) => self.put(revision, kv.create_revision, kv.version, kv.lease),
            Record::Tombstone { .. } => self.delete(revision),
        }
    }

    pub fn delete(&mut self, revision: Revision) {
        self.push(Version::new(revision, true));
    }

    /// Returns the revisions of up to `most` versions that a compaction at `compact` removes, oldest first.
    ///
    /// A compaction keeps the version that was current at revision `compact`, and removes all older ones. It
    /// removes that version, too, if it is a tombstone from before `compact` (`docs/etcd/reference.md`,
    /// Compaction).
    pub fn garbage(&self, compact: i64, most: usize) -> Vec<Revision> {
        let Some(newest) = self.at(compact) else { return Vec::new() };
        let end = match newest.is_tombstone() && newest.main() < compact {
            true => newest.revision(),
            false => Revision { sub: newest.revision().sub - 1, ..newest.revision() },
        };
        self.since(0).map(Version::revision).take_while(|revision| *revision <= end).take(most).collect()
    }

    /// Removes the `count` oldest versions. Returns true if none is left.
    pub fn forget(&mut self, count: usize) -> bool {
        let older = self.older().len();
        if count > older {
            *self = Versions::default();
            return true;
        }
        let left = older - count;
        if left * 2 < self.older.len() {
            self.older = self.older[count..older].into();
        } else {
            self.older.copy_within(count..older, 0);
        }
        self.older_len = left as u32;
        false
    }

    pub fn is_same(&self, other: &Versions) -> bool {
        self.head() == other.head() && self.since(0).eq(other.since(0))
    }

    fn older(&self) -> &[Version] {
        &self.older[..self.older_len as usize]
    }

    fn push(&mut self, version: Version) {
        debug_assert!(self.last.revision() < version.revision(), "versions ascend");
        if self.last.main() > 0 {
            let len = self.older_len as usize;
            if len == self.older.len() {
                let mut older = mem::take(&mut self.older).into_vec();
                older.reserve_exact(len + 2);
                older.resize(2 * len + 2, Version::default());
                self.older = older.into();
            }
            self.older[len] = self.last;
            self.older_len = self.older_len.checked_add(1).expect("a key has fewer than 2^32 versions");
        }
        self.last = version;
    }
}

impl Weigh for Versions {
    #[inline]
    fn weight(&self) -> Weight {
        let stale = self.older_len > 0 || self.last.is_tombstone();
        let settled = if self.is_live() { self.create } else { self.last.main() };
        Weight { live: u32::from(self.is_live()), stale: u32::from(stale), settled }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(main: i64, sub: i64) -> Revision {
        Revision { main, sub }
    }

    #[test]
    fn one_version_is_small() {
        assert_eq!((size_of::<Versions>(), size_of::<Version>()), (56, 12));
    }

    #[test]
    fn a_tombstone_at_the_compaction_stays_until_the_next() {
        let mut versions = Versions::default();
        versions.put(revision(2, 0), 2, 1, 0);
        versions.put(revision(4, 1), 2, 2, 0);
        versions.delete(revision(6, 0));
        assert_eq!(versions.garbage(1, 9), []);
        assert_eq!(versions.garbage(3, 9), []);
        assert_eq!(versions.garbage(4, 9), [revision(2, 0)]);
        assert_eq!(versions.garbage(6, 9), [revision(2, 0), revision(4, 1)]);
        assert_eq!(versions.garbage(7, 9), [revision(2, 0), revision(4, 1), revision(6, 0)]);
        assert_eq!(versions.garbage(7, 1), [revision(2, 0)]);
        assert!(!versions.forget(2));
        assert_eq!(versions.garbage(6, 9), []);
        assert_eq!(versions.weight(), Weight { live: 0, stale: 1, settled: 6 });
        assert!(versions.forget(1));
    }

    #[test]
    fn changes_of_one_revision_supersede_each_other() {
        let mut versions = Versions::default();
        versions.put(revision(2, 0), 2, 1, 0);
        versions.delete(revision(2, 3));
        versions.put(revision(2, 4), 2, 1, 7);
        assert_eq!(versions.garbage(2, 9), [revision(2, 0), revision(2, 3)]);
        assert_eq!(versions.at(2).map(Version::revision), Some(revision(2, 4)));
        assert_eq!(versions.head().map(|head| head.lease), Some(7));
    }
}
