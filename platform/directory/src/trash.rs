//! The trash: deleted groups that can still be restored.
//!
//! A group in the trash remains an entry of the directory, so it keeps its replicas, and is repaired and
//! moved like any other. It is renamed to `NAME~ID`, which no client can choose, and loses its port. So its
//! name and its port are free at once.
//!
//! Deleting it for good takes two steps, since a service may have to do something irreversible before the
//! entry is removed. [`TrashChange::Expire`] ends the right to restore it; only then may the service begin.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{Directory, DirectoryEntry, Error, GroupKind};

/// When something was moved to the trash, and for how long. Times are milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    pub deleted_ms: u64,
    /// The end of the retention; 0 once the item has expired.
    pub expires_ms: u64,
    /// The id of the application with which the item was deleted. If it was deleted alone, this is 0, or from
    /// level 8 on its [owner](Deletion::owner) with the highest bit set.
    pub application: u64,
}

/// The ids of applications have 53 bits.
const ALONE: u64 = 1 << 63;

impl Deletion {
    /// Returns the deletion of one item that belongs to this application, or with 0 to none.
    #[must_use]
    pub fn with_owner(self, application: u64) -> Deletion {
        Deletion { application: application | ALONE, ..self }
    }

    /// Returns the id of the application that owned the item, or 0 if none did. Returns `None` if that was
    /// not recorded.
    pub fn owner(&self) -> Option<u64> {
        (self.application != 0).then_some(self.application & !ALONE)
    }

    /// Returns false if the item was deleted together with its application.
    pub fn is_alone(&self) -> bool {
        self.application == 0 || self.application & ALONE != 0
    }

    /// Returns true if the item can no longer be restored.
    pub fn is_expired(&self) -> bool {
        self.expires_ms == 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trashed {
    pub deletion: Deletion,
    /// The port that the group had.
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrashChange {
    /// Sets the retention of future deletions, in milliseconds. 0 turns the trash off.
    Retention(u64),
    Delete {
        id: u32,
        deletion: Deletion,
    },
    /// Gives a group its name back, and this port. If another group has the name, that one is moved to the
    /// trash with `replaced`; without `replaced`, the change is refused.
    Restore {
        id: u32,
        port: u16,
        replaced: Option<Deletion>,
    },
    /// Ends the retention. It is refused if the group has been restored since the deletion at `deleted_ms`.
    Expire {
        id: u32,
        deleted_ms: u64,
    },
}

/// Returns the name that an item of the trash had. Any other name is returned unchanged.
pub fn original_name(name: &str) -> &str {
    name.split_once('~').map_or(name, |(original, _)| original)
}

impl Directory {
    /// Returns the groups in the trash, by id. A sharded cache is represented by its first shard.
    pub fn trash(&self) -> &BTreeMap<u32, Trashed> {
        &self.trash
    }

    /// Sets the content of the trash, when a stored directory is loaded.
    pub fn set_trash(&mut self, trash: BTreeMap<u32, Trashed>) {
        self.trash = trash;
    }

    pub fn is_trashed(&self, id: u32) -> bool {
        !self.trash.is_empty() && self.trash.contains_key(&self.cache_of(id))
    }

    /// Like [`of_kind`](Self::of_kind), but only what users address by name: without the entries in the
    /// trash, and without the further shards of caches.
    pub fn live(&self, kind: GroupKind) -> impl Iterator<Item = (&str, &DirectoryEntry)> {
        self.of_kind(kind).filter(|(_, entry)| !self.is_trashed(entry.id) && !self.is_further_shard(entry.id))
    }

    /// Returns the groups that were deleted with an application.
    pub fn trashed_with(&self, application: u64) -> Vec<(u32, Trashed)> {
        let all = self.trash.iter().map(|(id, trashed)| (*id, *trashed));
        all.filter(|(_, trashed)| trashed.deletion.application == application).collect()
    }

    pub(crate) fn change_trash(&mut self, change: &TrashChange) -> Result<(), Error> {
        match *change {
            TrashChange::Retention(ms) => self.administration.trash_retention_ms = ms,
            TrashChange::Delete { id, deletion } => self.move_to_trash(id, deletion)?,
            TrashChange::Restore { id, port, replaced } => self.restore(id, port, replaced)?,
            TrashChange::Expire { id, deleted_ms } => {
                let trashed = self.trash.get_mut(&id).filter(|it| it.deletion.deleted_ms == deleted_ms);
                trashed.ok_or(Error::NotFound)?.deletion.expires_ms = 0;
            }
        }
        Ok(())
    }

    fn move_to_trash(&mut self, id: u32, deletion: Deletion) -> Result<(), Error> {
        if self.is_trashed(id) || self.is_further_shard(id) {
            return Err(Error::NotFound);
        }
        let (name, mut entry) = self.take(id)?;
        self.lineage.record_deletion(&name, id);
        self.trash.insert(id, Trashed { deletion, port: core::mem::take(&mut entry.settings.port) });
        self.keyspaces.insert(format!("{name}~{id}"), entry);
        self.reconcile_shards(id);
        Ok(())
    }

    fn restore(&mut self, id: u32, port: u16, replaced: Option<Deletion>) -> Result<(), Error> {
        self.trash.remove(&id).filter(|it| !it.deletion.is_expired()).ok_or(Error::NotFound)?;
        let (name, mut entry) = self.take(id)?;
        let name = original_name(&name);
        if let Some(successor) = self.get(name) {
            self.move_to_trash(successor.id, replaced.ok_or(Error::Exists)?)?;
        }
        let memcached = self.sharding.memcached_ports.remove(&id);
        self.check_port(name, port)?;
        if let Some(free) = memcached.filter(|it| *it != port && self.check_port(name, *it).is_ok()) {
            self.sharding.memcached_ports.insert(id, free);
        }
        entry.settings.port = port;
        self.keyspaces.insert(name.into(), entry);
        self.reconcile_shards(id);
        Ok(())
    }

    pub(crate) fn take(&mut self, id: u32) -> Result<(String, DirectoryEntry), Error> {
        self.keyspaces.extract_if(.., |_, entry| entry.id == id).next().ok_or(Error::NotFound)
    }

    pub(crate) fn forget_removed_trash(&mut self) {
        if !self.trash.is_empty() {
            let ids: BTreeSet<u32> = self.iter().map(|(_, entry)| entry.id).collect();
            self.trash.retain(|id, _| ids.contains(id));
        }
    }
}
