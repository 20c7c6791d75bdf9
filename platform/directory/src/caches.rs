//! The directory's additional settings for caches, and the memory that each member sets aside for caches.
//!
//! A cache's `quota_bytes` is its memory limit. The full amount is charged to every member that has a
//! replica, since any replica may become the leader.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::{Directory, Error, GroupKind, GroupSettings};

/// The settings of a cache that members need even if they have no replica of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSettings {
    /// How many replicas keep the data in memory. 0 means all.
    pub copies: u32,
    /// True if only the leader has the data, so that a change of the leader empties the cache.
    pub is_volatile: bool,
    /// False until the cache's creator has set its durability and its password.
    pub is_complete: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caches {
    /// The settings by group id.
    pub settings: BTreeMap<u32, CacheSettings>,
    /// The memory, in bytes, that each member sets aside for all its caches. Empty until a client first asks
    /// to create a cache.
    pub memory: BTreeMap<u64, u64>,
}

impl Caches {
    pub fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.memory.is_empty()
    }
}

impl Directory {
    pub fn caches(&self) -> &Caches {
        &self.caches
    }

    /// Sets the caches' settings and the members' memory for caches, when a stored directory is loaded.
    pub fn set_caches(&mut self, caches: Caches) {
        self.caches = caches;
    }

    /// Returns the settings of the cache with this id, or the defaults if there is no such cache.
    pub fn cache_settings(&self, id: u32) -> CacheSettings {
        self.caches.settings.get(&id).copied().unwrap_or_default()
    }

    /// Returns the sum of the memory quotas of all caches that have a replica on `member`.
    pub fn cache_memory_taken(&self, member: u64) -> u64 {
        let held = self.of_kind(GroupKind::Cache).filter(|(_, cache)| cache.is_held_by(member));
        held.fold(0, |sum, (_, cache)| sum.saturating_add(cache.settings.quota_bytes))
    }

    pub(crate) fn create_cache(
        &mut self,
        name: &str,
        settings: &GroupSettings,
        cache: CacheSettings,
        write_quorum: u32,
        founders: Vec<u64>,
    ) -> Result<(), Error> {
        self.create(GroupKind::Cache, name, settings, write_quorum, founders.clone())?;
        self.caches.settings.insert(self.last_id, cache);
        self.check_cache_memory(&founders)
    }

    pub(crate) fn set_cache(
        &mut self,
        id: u32,
        settings: &GroupSettings,
        cache: CacheSettings,
    ) -> Result<(), Error> {
        let found =
            self.live(GroupKind::Cache).find(|(_, entry)| entry.id == id && self.shard_map(id).is_none());
        let name = GroupKind::Cache.name(found.ok_or(Error::NotFound)?.0);
        self.check_port(&name, settings.port)?;
        let entry = self.keyspaces.get_mut(&name).ok_or(Error::NotFound)?;
        let grows = settings.quota_bytes > entry.settings.quota_bytes;
        let replicas = entry.replicas.clone();
        entry.settings = *settings;
        self.caches.settings.insert(id, cache);
        // Check the members' memory only if the cache grows. A member may have been restarted with less
        // memory than its caches need, and that must not block changes of other settings.
        if grows { self.check_cache_memory(&replicas) } else { Ok(()) }
    }

    pub(crate) fn set_cache_memory(&mut self, member: u64, bytes: u64, voters: &[u64]) -> Result<(), Error> {
        if !voters.contains(&member) {
            return Err(Error::MemberNotFound);
        }
        self.caches.memory.insert(member, bytes);
        Ok(())
    }

    pub(crate) fn forget_removed_caches(&mut self) {
        self.forget_removed_shards();
        let ids: BTreeSet<u32> = self.of_kind(GroupKind::Cache).map(|(_, cache)| cache.id).collect();
        self.caches.settings.retain(|id, _| ids.contains(id));
    }

    pub(crate) fn check_cache_memory(&self, members: &[u64]) -> Result<(), Error> {
        let is_overdrawn = |member: &u64| {
            self.caches.memory.get(member).is_some_and(|given| self.cache_memory_taken(*member) > *given)
        };
        if members.iter().any(is_overdrawn) { Err(Error::NoCacheMemory) } else { Ok(()) }
    }
}
