//! The cluster as it will be once all moves have ended, with the size and the load of each replica. Planned
//! moves are entered at once, so that no two count on the same room, or correct the same imbalance.
//!
//! Members and groups are named by their indexes here.

mod cost;
mod search;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind, Placement, is_system_group};
use quorate_ring::{Placement as _, Ring, Zone};

use super::caches::sharded_cache;
use super::disks::{self, Disk, side};
use super::{Leaders, Situation};
use crate::cluster::loads::{Load, Loads};
use crate::cluster::space::{Room, Space, arrivals};
use crate::{FIRST_GROUP, GroupId};
pub use search::{Improvement, Limits};

const KINDS: usize = GroupKind::ALL.len();

/// Indexes of a member's two loads: that of all its replicas, and that of the replicas that lead.
const TOTAL: usize = 0;
const LEADING: usize = 1;

struct Node {
    id: u64,
    zone: Zone,
    /// True if it may hold replicas, is up and has been measured. Only such members take part in balancing.
    is_active: bool,
    disks: [usize; 2],
    /// For each kind, the sum of its replicas' weights.
    weights: [f64; KINDS],
    /// Its memory for caches, relative to the mean.
    memory: f64,
    free_memory_bytes: u64,
    loads: [f64; 2],
}

struct Group<'a> {
    entry: &'a DirectoryEntry,
    kind: GroupKind,
    replicas: Vec<usize>,
    bytes: u64,
    /// The room that a new replica needs.
    needed_bytes: u64,
    /// 1, except that a cache weighs its memory relative to the mean, and a system group nothing.
    weight: f64,
    /// The sharded cache of which it is a shard.
    cache: Option<GroupId>,
    load: Load,
    /// It is known only for a busy group.
    leader: Option<usize>,
    /// True if balancing moves neither its replicas nor its leader.
    is_fixed: bool,
    is_changed: bool,
}

/// The means of the active members. No step changes them.
#[derive(Default)]
struct Means {
    weights: [f64; KINDS],
    fill: f64,
    replica_bytes: f64,
    loads: [f64; 2],
}

/// A change of one group.
#[derive(Clone, Copy)]
struct Step {
    group: usize,
    /// The member that loses a replica.
    from: Option<usize>,
    /// The member that gains one.
    to: Option<usize>,
    /// The new leader.
    leader: Option<usize>,
}

pub struct Model<'a> {
    situation: Situation<'a>,
    space: &'a Space,
    /// Ascending by id, as are the groups.
    nodes: Vec<Node>,
    groups: Vec<Group<'a>>,
    disks: Vec<Disk>,
    /// The number of each sharded cache's replicas on each member.
    shards: BTreeMap<(GroupId, usize), f64>,
    means: Means,
}

impl<'a> Model<'a> {
    /// Returns `None` unless members have reported their usage.
    pub fn new(situation: Situation<'a>, ring: &Ring) -> Option<Self> {
        let space = situation.space.filter(|space| !space.usage.is_empty())?;
        let directory = situation.directory;
        let mut members = ring.nodes().to_vec();
        members.sort_unstable_by_key(|node| node.id);
        let (disks, own_disks) = disks::find(space, members.iter().map(|node| node.id.0));
        let memory = &directory.caches().memory;
        let given = |id| if memory.is_empty() { u64::MAX } else { memory.get(&id).copied().unwrap_or(0) };
        let mean_memory = mean(members.iter().map(|node| given(node.id.0) as f64)).max(1.0);
        let nodes = Vec::from_iter(members.iter().zip(own_disks).map(|(node, disks)| Node {
            id: node.id.0,
            zone: node.zone,
            is_active: node.weight > 0
                && (situation.is_up)(node.id.0)
                && space.usage.contains_key(&node.id.0),
            disks,
            weights: [0.0; KINDS],
            memory: given(node.id.0).max(1) as f64 / mean_memory,
            free_memory_bytes: given(node.id.0).saturating_sub(directory.cache_memory_taken(node.id.0)),
            loads: [0.0; 2],
        }));
        let groups = groups(situation, space);
        let mut model = Model {
            situation,
            space,
            nodes,
            groups,
            disks,
            shards: BTreeMap::new(),
            means: Means::default(),
        };
        let earlier = BTreeMap::from_iter(space.directory.iter().map(|(_, entry)| (entry.id, entry)));
        for group in 0..model.groups.len() {
            let entry = model.groups[group].entry;
            for member in &entry.replicas {
                model.enter(Step { group, from: None, to: model.node(*member), leader: None });
            }
            for member in arrivals(earlier.get(&entry.id).copied(), entry) {
                model.node(member).inspect(|node| model.claim_room(group, *node));
            }
        }
        model.means = model.means();
        Some(model)
    }

    /// Enters the busy groups' loads. They count for the intended leaders, which may not have taken over yet.
    pub fn add_loads(&mut self, loads: &Loads) {
        let Situation { members, directory, is_up, .. } = self.situation;
        let mut leaders = None;
        for (id, load, reported) in loads.busy() {
            let (replicas, leader) = match self.group(id) {
                Some(at) => {
                    let leaders = leaders.get_or_insert_with(|| Leaders::new(members, directory, is_up));
                    let chosen = directory.balancing().leaders.get(&id).copied().filter(|it| is_up(*it));
                    let intended = chosen.or(leaders.intended.get(&id).map(|it| it.0));
                    let leader = if self.groups[at].is_fixed { Some(reported) } else { intended };
                    let leader = leader.and_then(|it| self.node(it));
                    let group = &mut self.groups[at];
                    group.load = load;
                    group.leader = leader.filter(|it| group.replicas.contains(it));
                    (group.replicas.clone(), group.leader)
                }
                None if id == FIRST_GROUP => (Vec::from_iter(0..self.nodes.len()), self.node(reported)),
                None => continue,
            };
            replicas.into_iter().for_each(|node| self.nodes[node].loads[TOTAL] += load.follower);
            if let Some(node) = leader {
                self.nodes[node].loads[TOTAL] += load.leader - load.follower;
                self.nodes[node].loads[LEADING] += load.leader;
            }
        }
        self.means = self.means();
    }

    fn means(&self) -> Means {
        let active = || self.nodes.iter().filter(|node| node.is_active);
        let disks = BTreeSet::from_iter(active().flat_map(|node| node.disks));
        let disks = || disks.iter().map(|at| &self.disks[*at]).filter(|disk| disk.is_known());
        let capacity_bytes = mean(disks().map(|disk| disk.capacity_bytes)).max(1.0);
        Means {
            weights: core::array::from_fn(|kind| mean(active().map(|node| node.weights[kind]))),
            fill: 100.0 * mean(disks().map(|disk| disk.planned_bytes)) / capacity_bytes,
            replica_bytes: mean(self.groups.iter().map(|group| group.bytes as f64)).max(1.0),
            loads: [TOTAL, LEADING].map(|which| mean(active().map(|node| node.loads[which]))),
        }
    }

    fn node(&self, member: u64) -> Option<usize> {
        self.nodes.binary_search_by_key(&member, |node| node.id).ok()
    }

    fn group(&self, id: GroupId) -> Option<usize> {
        self.groups.binary_search_by_key(&id, |group| group.entry.id).ok()
    }

    fn disk(&self, kind: GroupKind, node: usize) -> usize {
        self.nodes[node].disks[side(kind)]
    }

    /// Returns the room that a new replica of this entry needs.
    pub fn needed_bytes(&self, id: GroupId) -> u64 {
        self.group(id).map_or(0, |at| self.groups[at].needed_bytes)
    }

    /// Returns a member's room after the moves of all kinds, to all members that share its disk.
    pub fn room(&self, kind: GroupKind, member: u64) -> Option<Room> {
        let mut room = self.space.room(kind, member)?;
        room.take(self.disks[self.disk(kind, self.node(member)?)].arriving_bytes);
        Some(room)
    }

    /// Enters a planned replica.
    pub fn add(&mut self, id: GroupId, member: u64) {
        let Some((group, node)) = self.group(id).zip(self.node(member)) else { return };
        if !self.groups[group].replicas.contains(&node) {
            self.take(Step { group, from: None, to: Some(node), leader: None });
        }
    }

    /// Enters a planned move.
    pub fn place(&mut self, placement: &Placement) {
        let Some(group) = self.group(placement.id) else { return };
        placement.replicas.iter().for_each(|member| self.add(placement.id, *member));
        for node in self.groups[group].replicas.clone() {
            if !placement.replicas.contains(&self.nodes[node].id) {
                self.take(Step { group, from: Some(node), to: None, leader: None });
            }
        }
    }

    fn claim_room(&mut self, group: usize, node: usize) {
        let disk = self.disk(self.groups[group].kind, node);
        let arriving_bytes = &mut self.disks[disk].arriving_bytes;
        *arriving_bytes = arriving_bytes.saturating_add(self.groups[group].needed_bytes);
    }

    fn take(&mut self, step: Step) {
        self.enter(step);
        self.groups[step.group].is_changed = true;
        let Some(to) = step.to else { return };
        self.claim_room(step.group, to);
        let group = &self.groups[step.group];
        if group.kind.is_in_memory() {
            let free_bytes = &mut self.nodes[to].free_memory_bytes;
            *free_bytes = free_bytes.saturating_sub(group.entry.settings.quota_bytes);
        }
    }

    fn enter(&mut self, step: Step) {
        for node in self.affected(step) {
            for which in [TOTAL, LEADING] {
                self.nodes[node].loads[which] += self.added_load(step, node, which);
            }
        }
        let group = &mut self.groups[step.group];
        for (at, sign) in step.ends() {
            let node = &mut self.nodes[at];
            node.weights[group.kind as usize] += sign * group.weight;
            self.disks[node.disks[side(group.kind)]].planned_bytes += sign * group.bytes as f64;
            if let Some(cache) = group.cache {
                *self.shards.entry((cache, at)).or_default() += sign;
            }
        }
        group.replicas.retain(|node| Some(*node) != step.from);
        group.replicas.extend(step.to);
        group.leader = step.leader.or(group.leader);
    }

    /// Returns each member whose loads a step may change, once.
    fn affected(&self, step: Step) -> impl Iterator<Item = usize> + use<> {
        let nodes = [step.from, step.to, step.leader, step.leader.and(self.groups[step.group].leader)];
        (0..nodes.len()).filter_map(move |at| nodes[at].filter(|_| !nodes[..at].contains(&nodes[at])))
    }

    fn added_load(&self, step: Step, node: usize, which: usize) -> f64 {
        let Group { load, leader, .. } = self.groups[step.group];
        let is = |other: Option<usize>| f64::from(u8::from(other == Some(node)));
        let leaderships = is(step.leader) - is(step.leader.and(leader));
        match which {
            LEADING => leaderships * load.leader,
            _ => leaderships * (load.leader - load.follower) + (is(step.to) - is(step.from)) * load.follower,
        }
    }
}

impl Step {
    /// Returns the member that loses a replica with -1, and the one that gains it with 1.
    fn ends(self) -> impl Iterator<Item = (usize, f64)> {
        self.from.map(|node| (node, -1.0)).into_iter().chain(self.to.map(|node| (node, 1.0)))
    }
}

/// Returns the directory's entries, without their replicas and loads.
fn groups<'a>(situation: Situation<'a>, space: &Space) -> Vec<Group<'a>> {
    let directory = situation.directory;
    let sizes = space.sizes();
    let quota = |entry: &DirectoryEntry| entry.settings.quota_bytes.max(1) as f64;
    let mean_quota = mean(directory.of_kind(GroupKind::Cache).map(|(_, cache)| quota(cache)));
    let mut groups = Vec::new();
    for kind in GroupKind::ALL {
        let least_bytes = if kind.has_consensus() { space.replica_bytes(kind) } else { 0 };
        for (name, entry) in directory.of_kind(kind) {
            let bytes = sizes.get(&entry.id).copied().unwrap_or(0);
            let weight = if kind.is_in_memory() { quota(entry) / mean_quota } else { 1.0 };
            groups.push(Group {
                entry,
                kind,
                replicas: Vec::new(),
                bytes,
                needed_bytes: bytes.max(least_bytes),
                weight: if is_system_group(name) { 0.0 } else { weight },
                cache: if kind.is_in_memory() { sharded_cache(directory, entry) } else { None },
                load: Load::default(),
                leader: None,
                is_fixed: is_system_group(name) || directory.cache_settings(entry.id).is_volatile,
                is_changed: false,
            });
        }
    }
    groups.sort_unstable_by_key(|group| group.entry.id);
    groups
}

/// Returns 0 if there are no values.
fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0_u32), |(sum, count), value| (sum + value, count + 1));
    sum / f64::from(count.max(1))
}
