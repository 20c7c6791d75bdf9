//! Chooses the members that hold the replicas of each group, and the member that leads it.
//!
//! New and missing replicas are placed by consistent hashing with bounded loads (`quorate-ring`). From level
//! 7 on, a model with sizes and loads then balances the cluster. Below that level, the ring evens out the
//! counts. Each kind is counted separately, so a member with many idle keyspaces can still be given volumes.

mod caches;
mod disks;
mod leaders;
mod model;
mod planner;
mod situation;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, Member, Members, Placement, is_system_group};
use quorate_protocol::NodeId;
use quorate_ring::{
    self as ring, Constraints, Evenness, Factor, Key, Node, Placement as _, Ring, Suitability,
};

pub(crate) use caches::stranded_caches;
pub use caches::{choose_for_cache, choose_for_cache_among, choose_for_cache_shards};
pub(super) use leaders::Leaders;
pub(super) use model::Limits;
pub(super) use planner::Planner;
pub use situation::Obstacle;
pub(super) use situation::{Situation, Withdrawals};

/// The number of points that each member has on the consistent-hashing ring.
const RING_POINTS: u32 = 64;

/// The most replicas, and the most leaderships, that a member may have, as a percentage of its fair share.
const MAX_LOAD_PERCENT: u32 = 110;

/// The replicas of dead members are replaced only while at least this many members are alive.
const MIN_ALIVE: usize = 3;

/// How well a member suits a new group, from best to worst. A member that is low on space can still vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    Fit,
    LowOnSpace,
    Down,
}

impl Fitness {
    const ALL: [Fitness; 3] = [Fitness::Fit, Fitness::LowOnSpace, Fitness::Down];
}

fn key(id: u32) -> Key {
    Key::of(&id.to_le_bytes())
}

fn factor() -> Factor {
    Factor::percent(MAX_LOAD_PERCENT)
}

fn evenness(kind: GroupKind) -> Evenness {
    if kind.is_spread_equally() { Evenness::Equal } else { Evenness::Bounded(factor()) }
}

/// Converts the directory entries of one kind, except its system groups, into input for the ring.
fn groups_of(directory: &Directory, kind: GroupKind) -> Vec<ring::Group> {
    let group = |(_, entry): (&str, &DirectoryEntry)| ring::Group {
        key: key(entry.id),
        wanted: directory.replicas_for(&entry.settings),
        replicas: entry.replicas.iter().map(|id| NodeId(*id)).collect(),
    };
    directory.of_kind(kind).filter(|(name, _)| !is_system_group(name)).map(group).collect()
}

/// Returns the consistent-hashing ring of the cluster's voting members that may hold replicas.
fn ring_of(members: &Members, directory: &Directory, is_dead: impl Fn(u64) -> bool) -> Ring {
    // A member without a zone is a zone of its own. If all such members shared one, the first member to be
    // given a zone would get a replica of every group.
    let mut zones = BTreeMap::new();
    let mut zone = |member: u64| {
        let next = zones.len() as u32;
        *zones.entry(directory.zone_of(member).ok_or(member)).or_insert(next)
    };
    // A member that has just been added gets no replicas until it has started.
    let with_replicas: BTreeSet<u64> =
        directory.iter().flat_map(|(_, keyspace)| keyspace.replicas.iter().copied()).collect();
    let is_ready = |member: &Member| {
        !directory.is_drained(member.id) && (member.is_started() || with_replicas.contains(&member.id))
    };
    let voters = || members.iter().filter(|member| !member.is_learner);
    let alive = voters().filter(|member| is_ready(member) && !is_dead(member.id)).count();
    let nodes = voters().map(|member| {
        let may_have_replicas = is_ready(member) && (alive < MIN_ALIVE || !is_dead(member.id));
        Node::new(member.id).at(zone(member.id)).weighing(u32::from(may_have_replicas))
    });
    Ring::of(RING_POINTS, &nodes.collect::<Vec<_>>()).expect("the members are distinct")
}

/// Returns the members on which a new keyspace starts. The result is empty if no member is ready; all voting
/// members of the cluster should then hold the keyspace.
pub fn choose(members: &Members, directory: &Directory, wanted: usize) -> Vec<u64> {
    choose_for(members, directory, GroupKind::Keyspace, wanted)
}

/// Like [`choose`], but for a new group or volume of any kind. Only [`choose_for_cache`] considers memory.
pub fn choose_for(members: &Members, directory: &Directory, kind: GroupKind, wanted: usize) -> Vec<u64> {
    choose_among(members, directory, kind, wanted, &|_| Fitness::Fit)
}

/// Like [`choose_for`], but takes a less fit member only if there are too few fitter ones.
pub fn choose_among(
    members: &Members,
    directory: &Directory,
    kind: GroupKind,
    wanted: usize,
    fitness: &dyn Fn(u64) -> Fitness,
) -> Vec<u64> {
    choose_all_among(members, directory, kind, wanted, 1, fitness).pop().unwrap_or_default()
}

/// Like [`choose`], but for `count` new groups or volumes of one kind. Each gets the cluster's default number
/// of replicas.
pub fn choose_all(members: &Members, directory: &Directory, kind: GroupKind, count: usize) -> Vec<Vec<u64>> {
    choose_all_among(members, directory, kind, directory.default_replicas() as usize, count, &|_| {
        Fitness::Fit
    })
}

/// Leaves the existing groups where they are. They come before the index `first`.
struct OnlyNew<'a> {
    fitness: &'a BTreeMap<NodeId, Fitness>,
    worst: Fitness,
    first: usize,
}

impl Constraints for OnlyNew<'_> {
    fn suitability(&self, _: usize, node: NodeId) -> Option<Suitability> {
        match *self.fitness.get(&node)? {
            Fitness::Fit => Some(Suitability::Preferred),
            fitness => (fitness <= self.worst).then_some(Suitability::LastResort),
        }
    }

    fn can_move(&self, group: usize, _: NodeId) -> bool {
        group >= self.first && self.worst == Fitness::Fit
    }
}

/// Like [`choose_among`], for `count` new groups or volumes.
pub fn choose_all_among(
    members: &Members,
    directory: &Directory,
    kind: GroupKind,
    wanted: usize,
    count: usize,
    fitness: &dyn Fn(u64) -> Fitness,
) -> Vec<Vec<u64>> {
    let mut groups = groups_of(directory, kind);
    let (old, ids) = (groups.len(), (1..).map(|at| directory.last_id().wrapping_add(at)).take(count));
    groups.extend(ids.map(|id| ring::Group { key: key(id), wanted, replicas: Vec::new() }));
    let ring = ring_of(members, directory, |_| false);
    // Each member is judged once, since the answers may change meanwhile.
    let fitness = &BTreeMap::from_iter(ring.nodes().iter().map(|node| (node.id, fitness(node.id.0))));
    for worst in BTreeSet::from_iter(fitness.values().copied()) {
        ring::place_replicas(
            &ring,
            Evenness::Equal,
            &mut groups,
            &mut OnlyNew { fitness, worst, first: old },
        );
    }
    groups[old..].iter().map(|group| group.replicas.iter().map(|node| node.0).collect()).collect()
}

/// Returns the next replica moves for the directory entries of a kind, the most urgent first. Assumes that
/// all disks have room, and that every member is up unless it is dead.
pub fn plan(
    members: &Members,
    directory: &Directory,
    kind: GroupKind,
    is_dead: impl Fn(u64) -> bool,
) -> Vec<Placement> {
    let situation = Situation {
        members,
        directory,
        is_up: &|id| !is_dead(id),
        is_dead: &is_dead,
        space: None,
        withdrawals: &Withdrawals::default(),
    };
    Planner::new(situation).plan(kind)
}

/// Returns the member that should lead each group below cluster level 7, chosen among the members that are
/// reachable and have all of the group's data. Earlier releases compute the same. If members disagreed, they
/// would pass leaderships back and forth.
pub fn leaders(
    members: &Members,
    directory: &Directory,
    is_up: impl Fn(u64) -> bool,
) -> BTreeMap<u32, NodeId> {
    let nodes: Vec<Node> = members.full_members().filter(|id| is_up(*id)).map(Node::new).collect();
    let ring = Ring::of(RING_POINTS, &nodes).expect("the members are distinct");
    let replicas = |keyspace: &DirectoryEntry| keyspace.serving().map(NodeId).collect();
    let groups: Vec<ring::Group> = directory
        .iter()
        .filter(|(name, _)| GroupKind::of(name).has_consensus())
        .map(|(_, keyspace)| ring::Group {
            key: key(keyspace.id),
            wanted: keyspace.settings.wanted_replicas(),
            replicas: replicas(keyspace),
        })
        .collect();
    let leaders = ring::leaders(&ring, factor(), &groups);
    let leader =
        |(_, keyspace): (&str, &DirectoryEntry)| Some((keyspace.id, *leaders.get(&key(keyspace.id))?));
    directory.iter().filter_map(leader).collect()
}
