//! Caches that consist of several groups, and the Memcached ports of caches.
//!
//! Each shard is an entry of the kind `Cache`. The first has the cache's name, id and ports. The *further*
//! shards are named `NAME.2`, `NAME.3` and so on, which no client can choose. Their names and settings are
//! derived from the first's after every change, so a cache is changed, trashed and removed as one unit.
//!
//! A shard's quota is its share of the cache's memory. No share shrinks during a resharding, since a shard
//! needs its memory until its keys have left.

mod layout;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{
    CacheSettings, Directory, DirectoryEntry, Error, GroupKind, GroupSettings, MAX_CACHE_SHARDS,
    MigrationStep, ShardMap, founders, original_name,
};

/// Both maps are keyed by the id of the cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sharding {
    pub maps: BTreeMap<u32, ShardMap>,
    /// Includes plain caches. A cache in the trash gets its port back unless another group has taken it.
    pub memcached_ports: BTreeMap<u32, u16>,
}

impl Sharding {
    pub fn is_empty(&self) -> bool {
        self.maps.is_empty() && self.memcached_ports.is_empty()
    }
}

/// The settings of a cache that require level 7.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheOptions {
    /// 0 for a plain cache. A sharded cache never becomes plain again.
    pub shards: u32,
    pub is_proxy: bool,
    /// 0 for none.
    pub memcached_port: u16,
}

/// All that the directory records about a cache, apart from its placement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSpec {
    /// The quota is the memory of the whole cache.
    pub settings: GroupSettings,
    pub cache: CacheSettings,
    pub options: CacheOptions,
}

impl CacheSpec {
    pub fn group_count(&self) -> usize {
        self.options.shards.max(1) as usize
    }

    /// Returns the settings with the memory of one shard.
    pub fn of_one_shard(&self) -> GroupSettings {
        GroupSettings { quota_bytes: self.settings.quota_bytes / self.group_count() as u64, ..self.settings }
    }
}

/// A change that was planned for another state of the cache is refused with [`Error::NotFound`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardingChange {
    /// Creates a cache with all its groups. `placed` has the replicas of each.
    Create {
        name: String,
        spec: CacheSpec,
        write_quorum: u32,
        placed: Vec<Vec<u64>>,
    },
    /// Replaces the settings. `placed` has the replicas of each shard that is added, without slots.
    Set {
        cache: u32,
        spec: CacheSpec,
        write_quorum: u32,
        placed: Vec<Vec<u64>>,
    },
    Migrate {
        cache: u32,
        step: MigrationStep,
    },
    /// Replaces a shard that has no replica left by an empty one with the same slots.
    ///
    /// The first shard must be replaced last. The oldest other shard then becomes the first, since it has the
    /// users and settings, and the cache takes its id.
    ResetLost {
        shard: u32,
        write_quorum: u32,
        replicas: Vec<u64>,
    },
}

fn require(is_current: bool) -> Result<(), Error> {
    if is_current { Ok(()) } else { Err(Error::NotFound) }
}

fn is_lost(shard: &DirectoryEntry) -> bool {
    shard.replicas.is_empty() && shard.leaving.is_empty()
}

impl Directory {
    pub fn sharding(&self) -> &Sharding {
        &self.sharding
    }

    /// Sets the maps and ports, when a stored directory is loaded.
    pub fn set_sharding(&mut self, sharding: Sharding) {
        self.sharding = sharding;
    }

    /// Returns `None` unless `cache` is the id of a sharded cache, and so of its first shard.
    pub fn shard_map(&self, cache: u32) -> Option<&ShardMap> {
        self.sharding.maps.get(&cache)
    }

    /// Returns the id of the cache to which a shard belongs, which is the lowest among its shards. Any other
    /// id is returned unchanged.
    pub fn cache_of(&self, group: u32) -> u32 {
        let found = self.sharding.maps.range(..group).rfind(|(_, map)| map.shards.contains(&group));
        found.map_or(group, |(cache, _)| *cache)
    }

    pub fn is_further_shard(&self, group: u32) -> bool {
        self.cache_of(group) != group
    }

    /// Returns the shards of a cache in their order, or the only group of a plain cache.
    pub fn cache_groups(&self, cache: u32) -> Vec<(&str, &DirectoryEntry)> {
        let alone = [cache];
        let ids = self.shard_map(cache).map_or(&alone[..], |map| &map.shards[..]);
        let mut groups = Vec::from_iter(self.of_kind(GroupKind::Cache).filter(|it| ids.contains(&it.1.id)));
        groups.sort_by_cached_key(|(_, entry)| ids.iter().position(|id| *id == entry.id));
        groups
    }

    /// Returns `None` for a cache in the trash, too.
    pub fn memcached_port(&self, cache: u32) -> Option<u16> {
        self.sharding.memcached_ports.get(&cache).copied().filter(|_| !self.is_trashed(cache))
    }

    /// Returns the settings of the whole cache whose first or only group is `entry`.
    pub fn cache_spec(&self, entry: &DirectoryEntry) -> CacheSpec {
        let map = self.shard_map(entry.id);
        let quota_bytes = map.map_or(entry.settings.quota_bytes, |map| map.memory_bytes);
        CacheSpec {
            settings: GroupSettings { quota_bytes, ..entry.settings },
            cache: self.cache_settings(entry.id),
            options: CacheOptions {
                shards: map.map_or(0, |map| map.wanted),
                is_proxy: map.is_some_and(|map| map.is_proxy),
                memcached_port: self.memcached_port(entry.id).unwrap_or(0),
            },
        }
    }

    /// Returns all ports of groups, each with the full name of its group.
    pub fn ports(&self) -> impl Iterator<Item = (&str, u16)> {
        let all = self.iter().flat_map(move |(name, entry)| {
            [(name, entry.settings.port), (name, self.memcached_port(entry.id).unwrap_or(0))]
        });
        all.filter(|(_, port)| *port != 0)
    }

    pub(crate) fn is_memcached_port(&self, port: u16) -> bool {
        self.sharding.memcached_ports.iter().any(|(cache, own)| *own == port && !self.is_trashed(*cache))
    }

    pub(crate) fn change_sharding(&mut self, change: &ShardingChange, voters: &[u64]) -> Result<(), Error> {
        let before = Vec::from_iter(voters.iter().map(|member| (*member, self.cache_memory_taken(*member))));
        let place = |placed: &[Vec<u64>]| Vec::from_iter(placed.iter().map(|it| founders(it, voters)));
        match change {
            ShardingChange::Create { name, spec, write_quorum, placed } => {
                self.create_with_options(name, spec, *write_quorum, &place(placed))?;
            }
            ShardingChange::Set { cache, spec, write_quorum, placed } => {
                self.set_with_options(*cache, spec, *write_quorum, &place(placed))?;
            }
            ShardingChange::Migrate { cache, step } => {
                let map = self.sharding.maps.get_mut(cache).ok_or(Error::NotFound)?;
                let shards = map.shards.clone();
                require(map.step(step))?;
                self.keyspaces.retain(|_, entry| !shards[map.shards.len()..].contains(&entry.id));
                self.reconcile_shards(*cache);
            }
            ShardingChange::ResetLost { shard, write_quorum, replicas } => {
                self.reset_lost_shard(*shard, *write_quorum, founders(replicas, voters))?;
            }
        }
        self.forget_removed_caches();
        // A member that is overdrawn already must not block a change that takes nothing more from it.
        let charged = before.into_iter().filter(|(member, taken)| self.cache_memory_taken(*member) > *taken);
        self.check_cache_memory(&Vec::from_iter(charged.map(|(member, _)| member)))
    }

    fn create_with_options(
        &mut self,
        name: &str,
        spec: &CacheSpec,
        write_quorum: u32,
        placed: &[Vec<u64>],
    ) -> Result<(), Error> {
        require(placed.len() == spec.group_count() && spec.options.shards <= MAX_CACHE_SHARDS)?;
        self.create(GroupKind::Cache, name, &spec.of_one_shard(), write_quorum, placed[0].clone())?;
        let cache = self.last_id;
        if spec.options.shards > 0 {
            let mut shards = alloc::vec![cache];
            for replicas in &placed[1..] {
                shards.push(self.add_shard(write_quorum, replicas.clone())?);
            }
            self.sharding.maps.insert(cache, ShardMap::new(shards, 0, false));
        }
        self.set_with_options(cache, spec, write_quorum, &[])
    }

    fn set_with_options(
        &mut self,
        cache: u32,
        spec: &CacheSpec,
        write_quorum: u32,
        placed: &[Vec<u64>],
    ) -> Result<(), Error> {
        let CacheOptions { shards, is_proxy, memcached_port } = spec.options;
        let found = self.live(GroupKind::Cache).find(|(_, entry)| entry.id == cache);
        let name = GroupKind::Cache.name(found.ok_or(Error::NotFound)?.0);
        if shards > 0 {
            self.sharding.maps.entry(cache).or_insert_with(|| ShardMap::new(alloc::vec![cache], 0, false));
        }
        let existing = self.shard_map(cache).map_or(0, |map| map.shards.len());
        require((shards == 0) == (existing == 0) && shards <= MAX_CACHE_SHARDS)?;
        require(placed.len() == (shards as usize).saturating_sub(existing))?;

        self.sharding.memcached_ports.remove(&cache);
        if memcached_port != 0 {
            self.check_port(&name, memcached_port)?;
            self.sharding.memcached_ports.insert(cache, memcached_port);
        }
        self.check_port(&name, spec.settings.port)?;

        let entry = self.keyspaces.get_mut(&name).ok_or(Error::NotFound)?;
        let quota_bytes = if shards == 0 { spec.settings.quota_bytes } else { entry.settings.quota_bytes };
        entry.settings = GroupSettings { quota_bytes, ..spec.settings };
        self.caches.settings.insert(cache, spec.cache);
        let added: Result<Vec<u32>, Error> =
            placed.iter().map(|it| self.add_shard(write_quorum, it.clone())).collect();
        if let Some(map) = self.sharding.maps.get_mut(&cache) {
            map.shards.extend(added?);
            map.is_resharding |= map.wanted != shards;
            map.wanted = shards;
            map.is_proxy = is_proxy;
            map.memory_bytes = spec.settings.quota_bytes;
        }
        self.reconcile_shards(cache);
        Ok(())
    }

    fn reset_lost_shard(&mut self, lost: u32, write_quorum: u32, replicas: Vec<u64>) -> Result<(), Error> {
        let is_first = self.shard_map(lost).is_some();
        let cache = if is_first { self.promote_oldest_shard(lost)? } else { self.cache_of(lost) };
        let (_, entry) = self.take(lost)?;
        require(cache != lost && is_lost(&entry))?;
        let new = self.add_shard(write_quorum, replicas)?;
        self.keyspaces.values_mut().filter(|it| it.id == new).for_each(|it| it.settings = entry.settings);
        self.sharding.maps.get_mut(&cache).ok_or(Error::NotFound)?.replace(lost, new);
        self.reconcile_shards(cache);
        Ok(())
    }

    /// Lets the first shard and the oldest other one change places, and returns the cache's new id. Both keep
    /// their slots.
    fn promote_oldest_shard(&mut self, cache: u32) -> Result<u32, Error> {
        require(!self.is_trashed(cache))?;
        let mut map = self.sharding.maps.remove(&cache).ok_or(Error::NotFound)?;
        let index = (1..map.shards.len()).min_by_key(|index| map.shards[*index]).ok_or(Error::NotFound)?;
        map.shards.swap(0, index);
        let id = map.shards[0];
        let (first_name, first) = self.take(cache)?;
        let (further_name, mut successor) = self.take(id)?;
        require(!is_lost(&successor))?;
        successor.settings.port = first.settings.port;
        self.keyspaces.insert(first_name, successor);
        self.keyspaces.insert(further_name, first);
        self.sharding.maps.insert(id, map);
        if let Some(port) = self.sharding.memcached_ports.remove(&cache) {
            self.sharding.memcached_ports.insert(id, port);
        }
        Ok(id)
    }

    /// Adds an entry under a provisional name, and returns its id. `reconcile_shards` completes it.
    fn add_shard(&mut self, write_quorum: u32, founders: Vec<u64>) -> Result<u32, Error> {
        let name = GroupKind::Cache.name(&format!("~{}", self.last_id));
        self.insert(name, &GroupSettings::default(), write_quorum, founders)?;
        Ok(self.last_id)
    }

    /// Derives the entries of all shards from the first one and the map. It must leave other caches alone: a
    /// restore calls it while the restored entry is outside the directory.
    pub(crate) fn reconcile_shards(&mut self, cache: u32) {
        let Some(map) = self.sharding.maps.get(&cache) else { return };
        let Some((first, entry)) = self.keyspaces.iter().find(|(_, entry)| entry.id == cache) else { return };
        let base = String::from(original_name(first));
        let is_trashed = self.trash.contains_key(&cache);
        let settings = entry.settings;
        let cache_settings = self.caches.settings.get(&cache).copied().unwrap_or_default();
        let entries = Vec::from_iter(self.keyspaces.extract_if(.., |_, it| map.shards.contains(&it.id)));
        let is_resharding = map.is_resharding();
        for (name, mut entry) in entries {
            let Some(index) = map.shards.iter().position(|id| *id == entry.id) else { continue };
            let share = if index < map.wanted as usize { map.share_bytes() } else { 0 };
            let quota_bytes = if is_resharding { share.max(entry.settings.quota_bytes) } else { share };
            let (name, port) = match index {
                0 => (name, settings.port),
                _ if is_trashed => (format!("{base}.{}~{}", index + 1, entry.id), 0),
                _ => (format!("{base}.{}", index + 1), 0),
            };
            entry.settings = GroupSettings { port, quota_bytes, ..settings };
            self.caches.settings.insert(entry.id, cache_settings);
            self.keyspaces.insert(name, entry);
        }
    }

    /// Removes what remains of caches whose first or only group has been removed.
    pub(crate) fn forget_removed_shards(&mut self) {
        let ids: BTreeSet<u32> = self.of_kind(GroupKind::Cache).map(|(_, cache)| cache.id).collect();
        self.sharding.memcached_ports.retain(|cache, _| ids.contains(cache));
        for (_, map) in self.sharding.maps.extract_if(.., |cache, _| !ids.contains(cache)) {
            self.keyspaces.retain(|_, entry| !map.shards.contains(&entry.id));
        }
    }
}

#[cfg(test)]
mod tests;
