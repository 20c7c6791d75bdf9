//! Loading a snapshot into a key-value store that has never been written.
//!
//! Until a load is finished, its records are kept in the `Storage` but indexed separately, so reads do not
//! see them. Any other write to the store aborts the load and discards its records.
//!
//! An unfinished load needs no flag in the storage. A store that was never written is at its first
//! revision and has no records. So if such a store does have records, they belong to an unfinished load.

use alloc::vec::Vec;

use super::State;
use crate::Error;
use crate::auth::Auth;
use crate::checksum::Checksum;
use crate::index::{Index, MemoryIndex};
use crate::load::{Load, Loaded};
use crate::maintenance::Alarm;
use crate::outcome::Outcome;
use crate::record::{Record, Revision};
use crate::state::compact::Compaction;
use crate::storage::Storage;
use crate::tree::Only;
use crate::versions::Version;

/// The revision of an empty store, unless it succeeds a deleted one.
const EMPTY: i64 = 1;

/// The progress of an unfinished load of a snapshot.
#[derive(Clone, Debug)]
pub struct Loading {
    pub index: MemoryIndex,
    last: Revision,
    checksum: Checksum,
}

impl Default for Loading {
    fn default() -> Self {
        Loading { index: MemoryIndex::new(), last: Revision::default(), checksum: Checksum::default() }
    }
}

impl Loading {
    /// Adds the next key-value record of the snapshot that is being loaded.
    pub fn add(&mut self, revision: Revision, record: &Record) {
        self.index.upsert(record.key(), |versions| versions.add(revision, record));
        self.last = revision;
        self.checksum.add(revision, record);
    }
}

impl<S: Storage> State<S> {
    pub(super) fn is_unwritten(&self) -> bool {
        !self.meta.has_revisions()
            && (self.meta.compact_revision < 0 || self.meta.first_revision > EMPTY)
            && self.leases.is_empty()
            && (*self.meta.auth == Auth::default() || self.is_initialized() && self.meta.auth.has_only_root())
    }

    pub(super) fn load(&mut self, load: &Load) -> Result<Outcome, Error> {
        if !self.is_unwritten() {
            return Err(Error::NotEmpty);
        }
        match load {
            Load::Records { after, records } => self.load_records(*after, records)?,
            Load::Finish(loaded) => self.finish_load(loaded)?,
        }
        Ok(Outcome::Load)
    }

    fn is_initialized(&self) -> bool {
        self.meta.directory.as_ref().is_some_and(|directory| directory.administration().is_initialized)
    }

    /// Returns the users that this store has after loading a snapshot with the users `loaded`. A cluster of
    /// `quorate init` keeps its own `root`.
    pub fn auth_after_load(&self, loaded: &Auth) -> Auth {
        let mut auth = self.meta.auth.after_load(loaded, self.is_initialized());
        if self.has_separate_acls() {
            auth.convert_to_acls();
        }
        auth
    }

    fn load_records(&mut self, after: Revision, records: &[(Revision, Record)]) -> Result<(), Error> {
        let begins = after == Revision::default();
        let last = self.loading.as_ref().map_or(Revision::default(), |loading| loading.last);
        let follows = |(before, next): (&Revision, &Revision)| before < next;
        let revisions = || records.iter().map(|(revision, _)| revision);
        let is_sound = revisions()
            .all(|revision| revision.main > EMPTY && u32::try_from(revision.sub).is_ok())
            && core::iter::once(&after).chain(revisions()).zip(revisions()).all(follows);
        if !is_sound || !(begins || after == last) {
            return Err(Error::LoadInterrupted);
        }
        if begins {
            self.discard_load();
        }
        for (revision, record) in records {
            self.loading.get_or_insert_default().add(*revision, record);
            self.storage.insert(*revision, record.clone());
        }
        Ok(())
    }

    fn finish_load(&mut self, loaded: &Loaded) -> Result<(), Error> {
        let Loaded { checksum, revision, compact_revision, finished_compaction, .. } = *loaded;
        let (last, found) = match &self.loading {
            Some(loading) => (loading.last.main, loading.checksum),
            None => (EMPTY, Checksum::default()),
        };
        let is_sound = found.finish() == checksum
            && revision >= last
            && compact_revision <= revision
            && finished_compaction <= compact_revision
            && (self.meta.first_revision == EMPTY || compact_revision > self.meta.first_revision)
            && loaded.leases.iter().all(|(id, _)| *id != 0);
        if !is_sound {
            return Err(Error::LoadInterrupted);
        }
        self.index = Index::Memory(self.loading.take().unwrap_or_default().index);
        loaded.leases.iter().for_each(|(id, ttl)| self.storage.put_lease(*id, *ttl));
        self.rebuild_leases(loaded.leases.clone());
        self.meta.revision = revision;
        self.meta.compact_revision = compact_revision;
        self.meta.finished_compaction = self.meta.finished_compaction.max(finished_compaction);
        self.removed_through = compact_revision;
        self.meta.auth = self.auth_after_load(&loaded.auth).into();
        self.compaction = Compaction::pending(&self.meta);
        self.maintain(|maintenance| maintenance.alarms.remove(&Alarm::LOADING));
        Ok(())
    }

    /// Discards the records of an unfinished load of a snapshot. Call it before every change of an empty
    /// store.
    pub(super) fn discard_load(&mut self) {
        let Some(loading) = self.loading.take() else { return };
        let mut revisions = Vec::new();
        loading.index.ascend(&[], Only::Any, &mut |_, versions| {
            revisions.extend(versions.since(0).map(Version::revision));
            true
        });
        self.storage.remove(&revisions);
    }
}
