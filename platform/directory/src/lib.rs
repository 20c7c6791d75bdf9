//! The directory of a cluster: all its groups and volumes, and the members that hold their replicas.
//!
//! The directory is a part of the first group's state, so that every member knows the same entries. Each
//! entry has a [kind](GroupKind). The directory itself starts nothing: members read it, and start and stop
//! their replicas accordingly.
//!
//! # How a replica moves
//!
//! [`DirectoryChange::Place`] says where the replicas ought to be. Members that gain a replica are `joining`,
//! and members that lose one are `leaving`. The group's leader changes its membership accordingly, and then
//! reports that with [`DirectoryChange::Settle`]. Until then a leaving member keeps its replica, which may
//! still be needed. That member cannot tell by itself when the move is over, because a member that is removed
//! from a consensus group may never learn of its removal. The state of a move is replicated, so a new leader
//! continues an unfinished move.
//!
//! The leader's report can arrive very late: meanwhile the replicas may have moved away, and may be moving
//! back to the same members. If the report named only the members, it would settle the wrong move. So from
//! cluster level 5 on, a report names the move by its *generation*, which counts the moves of the directory
//! entry: see [`DirectoryChange::SettleMoves`].
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod access;
mod administration;
mod balancing;
mod caches;
mod change;
mod code;
mod debug;
mod entry;
mod erasure;
mod error;
mod kind;
mod layout;
pub mod levels;
mod lineage;
mod members;
mod outdated;
mod pins;
mod recalls;
mod recovery;
mod shard_map;
mod sharding;
mod trash;
pub mod trust;
mod volumes;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use core::ops::Bound;

pub use administration::Administration;
pub use balancing::{Balancing, BalancingChange};
pub use caches::{CacheSettings, Caches};
pub use change::DirectoryChange;
pub use code::{Code, Misfit};
pub use entry::{DirectoryEntry, GroupSettings, Move, NodeSettings, Placement};
pub use erasure::{CodedVolume, Erasure, ErasureChange, Position};
pub use error::Error;
pub use kind::{GroupKind, is_system_group};
pub use lineage::{BLIND_REVISION_STEP, Lineage, LineageChange, revision_after_loss, revision_by_clock};
pub use recovery::{Rebuild, Recovery};
pub use shard_map::{MAX_CACHE_SHARDS, MigrationStep, SLOT_COUNT, ShardMap, SlotMigration, SlotRange};
pub use sharding::{CacheOptions, CacheSpec, Sharding, ShardingChange};
pub use trash::{Deletion, TrashChange, Trashed, original_name};

/// The name of the keyspace that is always there: the first group's store.
pub const DEFAULT_KEYSPACE: &str = "default";

/// The maximum number of keyspaces besides the default one.
pub const MAX_KEYSPACES: usize = 10_000;

/// The maximum length of a keyspace's name. It equals the maximum length of a DNS label.
const MAX_NAME_BYTES: usize = 63;

/// The id of the first group.
const FIRST_GROUP: u32 = 1;

#[derive(Clone, PartialEq, Eq)]
pub struct Directory {
    last_id: u32,
    keyspaces: BTreeMap<String, DirectoryEntry>,
    /// The full name of each volume, by id.
    volumes: BTreeMap<u32, String>,
    /// Placement settings by member id. Members without settings are absent.
    nodes: BTreeMap<u64, NodeSettings>,
    store_id: Option<u64>,
    /// The cluster's default number of replicas, if it has been set.
    replicas: Option<u32>,
    has_automatic_replicas: bool,
    lineage: Lineage,
    has_closed_keyspaces: bool,
    has_open_keyspaces: bool,
    recovery: Recovery,
    caches: Caches,
    sharding: Sharding,
    pins: BTreeSet<u32>,
    outdated: BTreeMap<u64, u64>,
    balancing: Balancing,
    administration: Administration,
    trash: BTreeMap<u32, Trashed>,
    trust: trust::Trust,
    erasure: Erasure,
    /// The ids of each coded volume's source and of that volume.
    coded: BTreeSet<(u32, u32)>,
}

impl Default for Directory {
    fn default() -> Self {
        Directory {
            last_id: FIRST_GROUP,
            keyspaces: BTreeMap::new(),
            volumes: BTreeMap::new(),
            nodes: BTreeMap::new(),
            store_id: None,
            replicas: None,
            has_automatic_replicas: false,
            lineage: Lineage::default(),
            has_closed_keyspaces: false,
            has_open_keyspaces: false,
            recovery: Recovery::default(),
            caches: Caches::default(),
            sharding: Sharding::default(),
            pins: BTreeSet::new(),
            outdated: BTreeMap::new(),
            balancing: Balancing::default(),
            administration: Administration::default(),
            trash: BTreeMap::new(),
            trust: trust::Trust::default(),
            erasure: Erasure::default(),
            coded: BTreeSet::new(),
        }
    }
}

impl Directory {
    /// Builds a directory from its stored form. Returns `None` unless every id is unique, greater than the
    /// first group's id, and at most `last_id`.
    pub fn from_parts(
        last_id: u32,
        keyspaces: BTreeMap<String, DirectoryEntry>,
        nodes: BTreeMap<u64, NodeSettings>,
    ) -> Option<Self> {
        let mut ids: Vec<u32> = keyspaces.values().map(|keyspace| keyspace.id).collect();
        ids.sort_unstable();
        let is_sound = ids.first().is_none_or(|&first| first > FIRST_GROUP)
            && ids.last().is_none_or(|&last| last <= last_id)
            && ids.is_sorted_by(|a, b| a < b);
        let volumes = volumes::index(&keyspaces);
        is_sound.then_some(Directory { last_id, keyspaces, volumes, nodes, ..Directory::default() })
    }

    /// Returns the greatest id that was ever given to a group or volume.
    pub fn last_id(&self) -> u32 {
        self.last_id
    }

    /// Returns the id of this cluster's object store. No two clusters share this id, even if they were
    /// founded or restored with the same flags.
    pub fn store_id(&self) -> Option<u64> {
        self.store_id
    }

    /// Sets the object store's id, unless it has one already.
    pub fn identify_store(&mut self, id: u64) {
        self.store_id.get_or_insert(id);
    }

    /// Returns the default number of replicas, for groups and volumes that do not set their own.
    pub fn default_replicas(&self) -> u32 {
        self.replicas.unwrap_or(entry::DEFAULT_REPLICAS)
    }

    /// Returns the cluster's default number of replicas, if it has been set.
    pub fn chosen_replicas(&self) -> Option<u32> {
        self.replicas
    }

    /// Sets the cluster's default number of replicas; 0 restores the built-in default.
    pub fn set_default_replicas(&mut self, replicas: u32) {
        self.replicas = (replicas > 0).then_some(replicas);
        self.has_automatic_replicas = false;
    }

    /// Returns the number of replicas that a group or volume should have, or `None` if it should have a
    /// replica on every full member of the cluster. `name` does not include the kind's prefix.
    pub fn wanted_replicas(&self, name: &str, settings: &GroupSettings) -> Option<usize> {
        (!is_system_group(name)).then(|| self.replicas_for(settings))
    }

    /// Returns the number of replicas that these settings ask for.
    pub fn replicas_for(&self, settings: &GroupSettings) -> usize {
        (if settings.replicas == 0 { self.default_replicas() } else { settings.replicas }) as usize
    }

    /// Returns a member's zone, if it has one.
    pub fn zone_of(&self, member: u64) -> Option<&str> {
        self.nodes.get(&member).map(|node| node.zone.as_str()).filter(|zone| !zone.is_empty())
    }

    pub fn is_drained(&self, member: u64) -> bool {
        self.nodes.get(&member).is_some_and(|node| node.is_drained)
    }

    /// Returns the entries of one kind, each with its name. The names are returned without the kind's prefix.
    pub fn of_kind(&self, kind: GroupKind) -> impl Iterator<Item = (&str, &DirectoryEntry)> {
        let from = self.keyspaces.range::<str, _>((Bound::Included(kind.prefix()), Bound::Unbounded));
        from.map_while(move |(name, group)| Some((name, name.strip_prefix(kind.prefix())?, group)))
            .filter_map(move |(name, own, group)| (GroupKind::of(name) == kind).then_some((own, group)))
    }

    /// Returns the keyspace with this name. Returns `None` if there is no such entry, or if it is not a
    /// keyspace, or is in the trash.
    pub fn keyspace(&self, name: &str) -> Option<&DirectoryEntry> {
        self.get(name).filter(|it| GroupKind::of(name) == GroupKind::Keyspace && !self.is_trashed(it.id))
    }

    /// Returns the entries of all kinds, ordered by their full names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &DirectoryEntry)> {
        self.keyspaces.iter().map(|(name, keyspace)| (name.as_str(), keyspace))
    }

    pub fn get(&self, name: &str) -> Option<&DirectoryEntry> {
        self.keyspaces.get(name)
    }

    /// Returns the placement settings by member id. Members without settings are absent.
    pub fn nodes(&self) -> &BTreeMap<u64, NodeSettings> {
        &self.nodes
    }

    pub fn len(&self) -> usize {
        self.keyspaces.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keyspaces.is_empty()
    }

    /// Returns the generation (the counter of moves) of every entry, in the order of their names.
    pub fn generations_mut(&mut self) -> impl Iterator<Item = &mut u64> {
        self.keyspaces.values_mut().map(|keyspace| &mut keyspace.generation)
    }

    /// Applies a change to the directory. `voters` are the cluster's current voters. After an error, a part
    /// of the change may have been made.
    pub fn change(&mut self, change: &DirectoryChange, voters: &[u64]) -> Result<(), Error> {
        match change {
            DirectoryChange::Create { name, settings, write_quorum, replicas } => {
                self.create(GroupKind::Keyspace, name, settings, *write_quorum, founders(replicas, voters))?;
            }
            DirectoryChange::CreateAll { kind, write_quorum, groups } => {
                self.create_all(*kind, *write_quorum, groups, voters)?
            }
            DirectoryChange::Remove { id } => self.remove(*id)?,
            DirectoryChange::Sharding(change) => self.change_sharding(change, voters)?,
            DirectoryChange::Lineage(change) => self.change_lineage(change, voters)?,
            DirectoryChange::AutomaticReplicas(replicas) => self.raise_replicas(*replicas),
            DirectoryChange::IdentifyStore { id } => self.identify_store(*id),
            DirectoryChange::DefaultReplicas(replicas) => self.set_default_replicas(*replicas),
            DirectoryChange::CloseKeyspaces(is_closed) => self.close_keyspaces(*is_closed),
            DirectoryChange::CreateGroup { kind, name, settings, write_quorum, replicas } => {
                self.create(*kind, name, settings, *write_quorum, founders(replicas, voters))?;
            }
            DirectoryChange::SetReplicas { id, replicas } => self.settings_mut(*id)?.replicas = *replicas,
            &DirectoryChange::SetGroup { id, replicas, quota_bytes } => {
                self.set_group(id, replicas, quota_bytes)?
            }
            DirectoryChange::CreateCache { name, settings, cache, write_quorum, replicas } => {
                self.create_cache(name, settings, *cache, *write_quorum, founders(replicas, voters))?;
            }
            DirectoryChange::SetCache { id, settings, cache } => self.set_cache(*id, settings, *cache)?,
            DirectoryChange::CacheMemory { member, bytes } => {
                self.set_cache_memory(*member, *bytes, voters)?
            }
            DirectoryChange::Recover(recovery) => self.recover(recovery),
            DirectoryChange::Set { name, .. } | DirectoryChange::Delete { name }
                if self.get(name).is_some() && self.keyspace(name).is_none() =>
            {
                return Err(Error::NotFound);
            }
            DirectoryChange::Set { name, settings } => {
                self.check_port(name, settings.port)?;
                self.keyspaces.get_mut(name).ok_or(Error::NotFound)?.settings = *settings;
            }
            DirectoryChange::Delete { name } => self.remove_named(name)?,
            DirectoryChange::Place(placed) => self.place(placed, voters)?,
            DirectoryChange::Settle(placed) => self.settle(placed),
            DirectoryChange::SettleMoves(moves) => self.settle_moves(moves),
            DirectoryChange::Node { member, settings } => self.set_node(*member, settings, voters)?,
            DirectoryChange::Zone { member, zone } => self.set_zone(*member, zone),
            DirectoryChange::Outdated { members, index } => self.mark_outdated(members, *index),
            DirectoryChange::UpToDate { member, index } => self.mark_up_to_date(*member, *index),
            DirectoryChange::Pin(placed) => self.pin(placed, voters)?,
            DirectoryChange::Unpin(moves) => self.unpin(moves),
            DirectoryChange::Balancing(change) => self.change_balancing(change, voters)?,
            DirectoryChange::Sources { during, voters } => self.set_sources(*during, voters),
            DirectoryChange::Trash(change) => self.change_trash(change)?,
            DirectoryChange::Trust(change) => self.trust.change(change),
            DirectoryChange::Erasure(change) => self.change_erasure(change, voters)?,
            DirectoryChange::Initialized => self.administration.is_initialized = true,
            DirectoryChange::BackedUp { begun_ms } => self.administration.last_backup_ms = *begun_ms,
        }
        self.reconcile();
        Ok(())
    }

    /// Brings what depends on the entries in line with them.
    fn reconcile(&mut self) {
        self.forget_removed_pins();
        self.forget_removed_trash();
        self.assign_positions();
    }

    fn set_group(&mut self, id: u32, replicas: u32, quota_bytes: u64) -> Result<(), Error> {
        let settings = self.settings_mut(id)?;
        *settings = GroupSettings { replicas, quota_bytes, ..*settings };
        Ok(())
    }

    fn settings_mut(&mut self, id: u32) -> Result<&mut GroupSettings, Error> {
        Ok(&mut self.keyspaces.values_mut().find(|entry| entry.id == id).ok_or(Error::NotFound)?.settings)
    }

    fn remove_named(&mut self, name: &str) -> Result<(), Error> {
        self.remove_entry(self.get(name).ok_or(Error::NotFound)?.id);
        Ok(())
    }

    fn remove(&mut self, id: u32) -> Result<(), Error> {
        if self.is_further_shard(id) || self.coded_volume(id).is_some() {
            return Err(Error::NotFound);
        }
        self.volumes.remove(&id);
        self.remove_entry(id);
        self.forget_removed_caches();
        Ok(())
    }

    fn place(&mut self, placed: &[Placement], voters: &[u64]) -> Result<(), Error> {
        let is_voter = |placed: &Placement| placed.replicas.iter().all(|id| voters.contains(id));
        if !placed.iter().all(|placed| !placed.replicas.is_empty() && is_voter(placed)) {
            return Err(Error::MemberNotFound);
        }
        let unpinned = Vec::from_iter(placed.iter().filter(|placed| !self.is_pinned(placed.id)).cloned());
        self.for_each(&unpinned, |keyspace, replicas| keyspace.place(replicas.clone()));
        Ok(())
    }

    fn settle(&mut self, placed: &[Placement]) {
        self.for_each(placed, |entry, replicas| {
            if entry.generation == 0 && entry.replicas == *replicas {
                entry.settle();
            }
        });
    }

    fn settle_moves(&mut self, moves: &[Move]) {
        let moves: BTreeMap<u32, u64> = moves.iter().map(|done| (done.id, done.generation)).collect();
        for keyspace in self.keyspaces.values_mut() {
            if moves.get(&keyspace.id) == Some(&keyspace.generation) {
                keyspace.settle();
            }
        }
    }

    fn set_node(&mut self, member: u64, settings: &NodeSettings, voters: &[u64]) -> Result<(), Error> {
        if !voters.contains(&member) {
            return Err(Error::MemberNotFound);
        }
        let is_last = voters.iter().all(|id| *id == member || self.is_drained(*id));
        if settings.is_drained && is_last && !self.keyspaces.is_empty() {
            return Err(Error::LastReplica);
        }
        match *settings == NodeSettings::default() {
            true => self.nodes.remove(&member),
            false => self.nodes.insert(member, settings.clone()),
        };
        Ok(())
    }

    fn set_zone(&mut self, member: u64, zone: &str) {
        self.nodes.entry(member).or_default().zone = zone.into();
        self.nodes.retain(|_, settings| *settings != NodeSettings::default());
    }

    fn create(
        &mut self,
        kind: GroupKind,
        name: &str,
        settings: &GroupSettings,
        write_quorum: u32,
        founders: Vec<u64>,
    ) -> Result<(), Error> {
        if kind.has_keyspace_name() {
            validate_name(name)?;
        }
        self.insert(kind.name(name), settings, write_quorum, founders)
    }

    fn create_all(
        &mut self,
        kind: GroupKind,
        write_quorum: u32,
        groups: &[(String, Vec<u64>)],
        voters: &[u64],
    ) -> Result<(), Error> {
        groups.iter().try_for_each(|(name, replicas)| {
            self.create(kind, name, &GroupSettings::default(), write_quorum, founders(replicas, voters))
        })
    }

    fn insert(
        &mut self,
        name: String,
        settings: &GroupSettings,
        write_quorum: u32,
        founders: Vec<u64>,
    ) -> Result<(), Error> {
        if name == DEFAULT_KEYSPACE || self.keyspaces.contains_key(&name) {
            return Err(Error::Exists);
        }
        self.lineage.check_creation(&name)?;
        self.check_port(&name, settings.port)?;
        if self.limited_len() >= MAX_KEYSPACES {
            return Err(Error::TooManyEntries);
        }
        self.insert_unlimited(name, settings, write_quorum, founders)
    }

    fn insert_unlimited(
        &mut self,
        name: String,
        settings: &GroupSettings,
        write_quorum: u32,
        founders: Vec<u64>,
    ) -> Result<(), Error> {
        self.last_id = self.last_id.checked_add(1).ok_or(Error::TooManyEntries)?;
        let write_quorum = write_quorum.min(u32::try_from(founders.len()).unwrap_or(u32::MAX));
        let mut replicas = founders.clone();
        replicas.sort_unstable();
        let keyspace = DirectoryEntry {
            id: self.last_id,
            founders,
            write_quorum,
            settings: *settings,
            replicas,
            ..DirectoryEntry::default()
        };
        self.volumes.extend((GroupKind::of(&name) == GroupKind::Volume).then(|| (keyspace.id, name.clone())));
        self.lineage.record_creation(&name, keyspace.id);
        self.keyspaces.insert(name, keyspace);
        Ok(())
    }

    fn for_each(&mut self, placed: &[Placement], mut change: impl FnMut(&mut DirectoryEntry, &Vec<u64>)) {
        let placed: BTreeMap<u32, &Vec<u64>> =
            placed.iter().map(|placed| (placed.id, &placed.replicas)).collect();
        for keyspace in self.keyspaces.values_mut() {
            if let Some(replicas) = placed.get(&keyspace.id) {
                change(keyspace, replicas);
            }
        }
    }

    fn check_port(&self, own: &str, port: u16) -> Result<(), Error> {
        let is_taken = |(name, other): (&String, &DirectoryEntry)| name != own && other.settings.port == port;
        match port != 0 && (self.keyspaces.iter().any(is_taken) || self.is_memcached_port(port)) {
            true => Err(Error::PortTaken),
            false => Ok(()),
        }
    }
}

/// Returns the members of `wanted` that are voting members of the cluster. If `wanted` contains no voter,
/// returns all voters.
fn founders(wanted: &[u64], voters: &[u64]) -> Vec<u64> {
    let chosen: Vec<u64> = voters.iter().copied().filter(|id| wanted.contains(id)).collect();
    if chosen.is_empty() { voters.to_vec() } else { chosen }
}

/// Checks that a name is a valid DNS label: lower-case letters, digits, and inner hyphens.
fn validate_name(name: &str) -> Result<(), Error> {
    let is_label = (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-');
    match is_label {
        true => Ok(()),
        false => Err(Error::BadName),
    }
}

#[cfg(test)]
mod tests;
