//! What tells a cluster and its keyspaces from their predecessors.
//!
//! **A cluster has a random identity.** The id that etcd's API reports follows from the flags, so a cluster
//! that is founded anew has that of the lost one. Backups are judged by the identity instead.
//!
//! **No revision that a client may have seen is used again.** Nobody knows the last revision of lost data,
//! and the same backup can be restored twice. So the new revision comes from the clock, which advances faster
//! than a keyspace does, and all earlier revisions count as compacted.
//!
//! | a keyspace | its revision is set by | from the time of | if that is behind its revision |
//! |---|---|---|---|
//! | is loaded from a snapshot | the member that loads it | a majority | refused without a bump |
//! | is the default keyspace of `snapshot restore` | a command, before any client is served | a majority | refused without a bump |
//! | is created under a name that may have been in use | [`LineageChange::NextRevision`] | a majority | [`revision_after_loss`] |
//! | returns from the trash after a successor | a command, before it has its name back | a majority | the same |
//! | is reopened after a move | a command, before its alarm is cleared | a majority | the same |
//! | is rebuilt from one replica | that replica, before the others copy it | a majority | the same |
//! | is on a member with `--force-new-cluster` | that member, before it starts | that member | the same |
//!
//! A fixed step is enough only where the state moves on with it. A snapshot stays as it is, so its second
//! restore would take the same step.
//!
//! A cluster that may have forgotten a deleted keyspace takes every name for one that was in use.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::{Directory, Error, FIRST_GROUP, GroupKind, GroupSettings, MAX_KEYSPACES, founders};

/// 2026-01-01 in microseconds since the Unix epoch. Counted from there, revisions stay below 2^53, which
/// JSON's readers keep exactly, for more than 280 years.
const EPOCH_US: u64 = 1_767_225_600_000_000;

/// The highest revision that a clock can cause.
const MAX_CLOCK_REVISION: u64 = 1 << 60;

/// How far a revision rises if the clock is unknown or behind it.
pub const BLIND_REVISION_STEP: i64 = 1_000_000_000;

/// Returns the revision that belongs to a time, or `None` if it is behind `last` or the clock was never set.
pub fn revision_by_clock(last: i64, wall_us: u64) -> Option<i64> {
    let revision = wall_us.saturating_sub(EPOCH_US).min(MAX_CLOCK_REVISION) as i64;
    (revision > last.max(BLIND_REVISION_STEP)).then_some(revision)
}

/// Returns the revision at which a keyspace continues if clients may have seen later ones than `last`.
pub fn revision_after_loss(last: i64, wall_us: u64) -> i64 {
    revision_by_clock(last, wall_us).unwrap_or(last.saturating_add(BLIND_REVISION_STEP))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The cluster's identity; 0 until the cluster has reached level 8.
    pub cluster: u64,
    /// The revision of the snapshot from which the cluster was founded, if it must not continue there. Each
    /// founder is restored at another time, so they agree on the new revision through the log.
    pub restored_revision: i64,
    /// The keyspace that was last deleted under each name, by the hash of the name. The oldest are forgotten
    /// beyond [`MAX_KEYSPACES`].
    deleted: BTreeMap<u64, Predecessor>,
    /// True if `deleted` may lack a name: one that did not fit, or that was deleted below level 8.
    has_forgotten: bool,
    /// The revisions at which keyspaces were founded, by id, unless that was 1.
    first_revisions: BTreeMap<u32, i64>,
    /// The ids of the keyspaces that were [created for a load](LineageChange::CreateForLoad).
    created_for_load: BTreeSet<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Predecessor {
    /// 0 if the keyspace is forgotten.
    id: u32,
    /// 0 until it has been set after the deletion.
    next_revision: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineageChange {
    /// Gives the cluster this identity, unless it has one. A cluster that gets it and whose trash is off also
    /// gets this retention.
    Identify { cluster: u64, trash_retention_ms: u64 },
    /// Sets the revision at which the next keyspace of this name is founded. It is ignored unless
    /// `predecessor` is still the [last deleted one](Lineage::last_deleted).
    NextRevision { name: String, revision: i64, predecessor: u32 },
    /// Like [`DirectoryChange::Create`](crate::DirectoryChange::Create), for a keyspace that is to continue a
    /// snapshot. Its replicas are founded closed, so that no client ever finds it empty.
    CreateForLoad { name: String, settings: GroupSettings, write_quorum: u32, replicas: Vec<u64> },
}

layout!(struct Lineage {
    cluster, restored_revision, deleted, has_forgotten, first_revisions, created_for_load
});
layout!(struct Predecessor { id, next_revision });
layout!(enum LineageChange "lineage: unknown change" {
    1 => Identify { cluster, trash_retention_ms },
    2 => NextRevision { name, revision, predecessor },
    3 => CreateForLoad { name, settings, write_quorum, replicas },
});

/// FNV-1a. The results are stored, so this function never changes.
fn hash(name: &str) -> u64 {
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

impl Lineage {
    /// Returns the lineage of a cluster that is founded from a snapshot at this revision.
    pub fn restored_at(revision: i64) -> Self {
        Lineage { restored_revision: revision, ..Lineage::default() }
    }

    /// Returns false only if this directory has never had a deleted keyspace of this name.
    pub fn has_predecessor(&self, name: &str) -> bool {
        self.has_forgotten || self.deleted.contains_key(&hash(name))
    }

    /// Returns the id of the keyspace that was last deleted under this name, or 0 if none is known.
    pub fn last_deleted(&self, name: &str) -> u32 {
        self.deleted.get(&hash(name)).map_or(0, |predecessor| predecessor.id)
    }

    /// Refuses a creation that was prepared before a keyspace of its name was deleted. That one existed
    /// during the call.
    pub(crate) fn check_creation(&self, name: &str) -> Result<(), Error> {
        let is_outdated = self.deleted.get(&hash(name)).is_some_and(|it| it.next_revision == 0);
        if is_outdated && self.cluster != 0 { Err(Error::Exists) } else { Ok(()) }
    }

    /// Returns the revision at which a group is founded, unless that is 1.
    pub fn first_revision(&self, id: u32) -> Option<i64> {
        self.first_revisions.get(&id).copied()
    }

    pub fn is_created_for_load(&self, id: u32) -> bool {
        self.created_for_load.contains(&id)
    }

    pub(crate) fn record_deletion(&mut self, name: &str, id: u32) {
        self.record(name, Predecessor { id, next_revision: 0 });
    }

    /// Below level 8 nothing is recorded, because members of earlier releases must have the same state.
    fn record(&mut self, name: &str, predecessor: Predecessor) {
        if self.cluster == 0
            || GroupKind::of(name) != GroupKind::Keyspace
            || crate::original_name(name) != name
        {
            return;
        }
        // A name with a recent `next_revision` stays, because its keyspace is about to be created.
        if self.deleted.len() >= MAX_KEYSPACES
            && !self.deleted.contains_key(&hash(name))
            && let Some((&oldest, _)) = self.deleted.iter().min_by_key(|(_, it)| (it.next_revision, it.id))
        {
            self.deleted.remove(&oldest);
            self.has_forgotten = true;
        }
        self.deleted.insert(hash(name), predecessor);
    }

    pub(crate) fn record_creation(&mut self, name: &str, id: u32) {
        if let Some(predecessor) = self.deleted.get(&hash(name)).filter(|it| it.next_revision > 1) {
            self.first_revisions.insert(id, predecessor.next_revision);
        }
    }
}

impl Directory {
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Sets the lineage, when a stored directory is loaded or a snapshot is restored.
    pub fn set_lineage(&mut self, lineage: Lineage) {
        self.lineage = lineage;
    }

    /// Returns true if another keyspace may have had the name of the keyspace `id` since that was deleted.
    pub fn has_successor(&self, name: &str, id: u32) -> bool {
        let last = self.lineage.deleted.get(&hash(name));
        self.keyspace(name).is_some() || last.is_none_or(|last| last.id != id)
    }

    /// Returns true if a keyspace is in the trash, or if a group of any kind is gone.
    fn has_deletions(&self) -> bool {
        let kept = self
            .iter()
            .filter(|(name, entry)| GroupKind::of(name) != GroupKind::Keyspace || !self.is_trashed(entry.id));
        kept.count() < self.last_id.saturating_sub(FIRST_GROUP) as usize
    }

    pub(crate) fn change_lineage(&mut self, change: &LineageChange, voters: &[u64]) -> Result<(), Error> {
        match *change {
            LineageChange::Identify { cluster, trash_retention_ms } if self.lineage.cluster == 0 => {
                self.lineage.cluster = cluster;
                self.lineage.has_forgotten = self.has_deletions();
                if self.administration.trash_retention_ms == 0 {
                    self.administration.trash_retention_ms = trash_retention_ms;
                }
            }
            LineageChange::Identify { .. } => {}
            LineageChange::NextRevision { ref name, revision, predecessor: id } => {
                if id == self.lineage.last_deleted(name) {
                    self.lineage.record(name, Predecessor { id, next_revision: revision });
                }
            }
            LineageChange::CreateForLoad { ref name, ref settings, write_quorum, ref replicas } => {
                self.create(GroupKind::Keyspace, name, settings, write_quorum, founders(replicas, voters))?;
                self.lineage.created_for_load.insert(self.last_id);
            }
        }
        Ok(())
    }

    /// Removes an entry for good.
    pub(crate) fn remove_entry(&mut self, id: u32) {
        if let Ok((name, _)) = self.take(id) {
            self.lineage.record_deletion(&name, id);
            self.lineage.first_revisions.remove(&id);
            self.lineage.created_for_load.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Deletion, DirectoryChange, TrashChange};

    fn apply(directory: &mut Directory, change: DirectoryChange) {
        assert_eq!(directory.change(&change, &[7]), Ok(()));
    }

    fn next_revision(directory: &Directory, revision: i64) -> DirectoryChange {
        let predecessor = directory.lineage().last_deleted("a");
        DirectoryChange::Lineage(LineageChange::NextRevision { name: "a".into(), revision, predecessor })
    }

    fn creation() -> DirectoryChange {
        let settings = GroupSettings::default();
        DirectoryChange::Create { name: "a".into(), settings, write_quorum: 0, replicas: Vec::new() }
    }

    fn create(directory: &mut Directory, revision: i64) -> u32 {
        apply(directory, next_revision(directory, revision));
        apply(directory, creation());
        directory.last_id()
    }

    fn identify(directory: &mut Directory, cluster: u64) {
        apply(
            directory,
            DirectoryChange::Lineage(LineageChange::Identify { cluster, trash_retention_ms: 9 }),
        );
    }

    #[test]
    fn a_revision_rises_whatever_the_clock_says() {
        let now_us = EPOCH_US + (1 << 45);
        let first = revision_after_loss(12, now_us);
        assert!(revision_after_loss(12, now_us + 1_000_000) > first + 500_000);
        for wall_us in [0, EPOCH_US + 20, now_us, u64::MAX] {
            assert!(revision_after_loss(12, wall_us) >= BLIND_REVISION_STEP);
            assert!(revision_after_loss(first, wall_us) >= first + BLIND_REVISION_STEP);
        }
    }

    #[test]
    fn the_identity_and_the_trash_are_set_once() {
        let directory = &mut Directory::default();
        identify(directory, 5);
        assert_eq!(directory.administration().trash_retention_ms, 9);
        apply(directory, DirectoryChange::Trash(TrashChange::Retention(0)));
        identify(directory, 6);
        assert_eq!((directory.lineage().cluster, directory.administration().trash_retention_ms), (5, 0));
    }

    #[test]
    fn deletions_are_recorded_only_with_an_identity() {
        let directory = &mut Directory::default();
        let id = create(directory, 50);
        apply(directory, DirectoryChange::Remove { id });
        let first = create(directory, 60);
        assert_eq!(*directory.lineage(), Lineage::default());

        identify(directory, 5);
        apply(
            directory,
            DirectoryChange::Trash(TrashChange::Delete { id: first, deletion: Deletion::default() }),
        );
        assert!(!directory.has_successor("a", first));
        let second = create(directory, 70);
        assert_eq!(directory.lineage().first_revision(second), Some(70));
        apply(directory, DirectoryChange::Delete { name: "a".into() });
        assert!(directory.has_successor("a", first));
        assert_eq!(directory.lineage().first_revision(second), None);
    }

    #[test]
    fn every_name_has_a_predecessor_after_a_deletion_below_level_8() {
        let to_trash = |id| DirectoryChange::Trash(TrashChange::Delete { id, deletion: Deletion::default() });
        let mut before = Directory::default();
        let id = create(&mut before, 1);
        for deletion in [None, Some(to_trash(id)), Some(DirectoryChange::Remove { id })] {
            let directory = &mut before.clone();
            let is_deleted = deletion.map(|change| apply(directory, change)).is_some();
            identify(directory, 5);
            assert_eq!(directory.lineage().has_predecessor("b"), is_deleted);
            if is_deleted {
                assert!(directory.has_successor("a", id));
                let next = create(directory, 70);
                assert_eq!(directory.lineage().first_revision(next), Some(70));
            }
        }
    }

    #[test]
    fn a_name_that_did_not_fit_still_has_a_predecessor() {
        let directory = &mut Directory::default();
        identify(directory, 5);
        directory.lineage.record_deletion("a", 2);
        for id in (3..).take(MAX_KEYSPACES) {
            assert!(!directory.lineage().has_predecessor("new"));
            directory.lineage.record_deletion(&alloc::format!("k{id}"), id);
        }
        assert!(directory.lineage().has_predecessor("a"));
        apply(directory, next_revision(directory, 70));
        directory.lineage.record_deletion("b", 20_000);
        directory.lineage.record_creation("a", 20_001);
        assert_eq!(directory.lineage().first_revision(20_001), Some(70));
        assert_eq!(directory.lineage.deleted.len(), MAX_KEYSPACES);
    }

    #[test]
    fn a_creation_that_stalls_during_the_life_of_a_namesake_is_refused() {
        let directory = &mut Directory::default();
        identify(directory, 5);
        let stalled = next_revision(directory, 50);
        let id = create(directory, 60);
        apply(directory, DirectoryChange::Remove { id });
        assert_eq!(directory.change(&creation(), &[7]), Err(Error::Exists));
        apply(directory, stalled);
        assert_eq!(directory.change(&creation(), &[7]), Err(Error::Exists));
        let id = create(directory, 70);
        assert_eq!(directory.lineage().first_revision(id), Some(70));
    }
}
