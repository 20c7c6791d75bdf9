//! Places the replicas of many groups on the nodes of a cluster, and chooses the groups' leaders.
//!
//! This is consistent hashing with bounded loads (see [`Bounded`](crate::Bounded)), but each key gets several
//! nodes. Starting at a group's key, the ring is searched for nodes with spare capacity. The first such nodes
//! get the group's replicas, in different zones if there are enough zones. An existing replica holds data, so
//! it moves only for a reason. So the placement depends on history, and few replicas move.
//!
//! | pass | what it does |
//! |---|---|
//! | complete | replaces the replicas on nodes that have left the ring or have weight 0, and adds or drops replicas until each group has its number |
//! | spread | moves a replica to a zone that has at least two replicas fewer of its group |
//! | relieve | moves replicas off the nodes that have more than their share of the cluster, or of their zone |
//!
//! No pass makes a group's spread over the zones worse. The sum of the squares of a group's replicas per zone
//! is convex, so a spread that no single move improves is the best one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_protocol::NodeId;

use crate::bounded::{Factor, place};
use crate::hash::mix;
use crate::placement::{Key, Node, Placement, Zone};
use crate::ring::Ring;

/// A group of replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub key: Key,
    /// How many replicas the group should have. It gets fewer if there are not enough nodes.
    pub wanted: usize,
    pub replicas: Vec<NodeId>,
}

/// How evenly the nodes are loaded, as far as zones allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evenness {
    /// No node has more than this factor times its share.
    Bounded(Factor),
    /// Each node has its share, rounded up or down.
    Equal,
}

/// How well a node suits a new replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suitability {
    /// The node is chosen for a missing replica, whatever its zone and its load.
    Preferred,
    Normal,
    /// The node gets only a missing replica, and only if no other node gives as good a spread.
    LastResort,
}

/// What the caller of [`place_replicas`] knows beyond the ring. `group` is an index into its groups.
pub trait Constraints {
    /// Returns `None` if `node` cannot take a replica of the group.
    fn suitability(&self, _group: usize, _node: NodeId) -> Option<Suitability> {
        Some(Suitability::Normal)
    }

    /// A group with too many replicas drops those of the lowest value.
    fn value(&self, _group: usize, _node: NodeId) -> u8 {
        0
    }

    /// Returns true if the group's replica on `node` may move for a better spread or for more even loads.
    fn can_move(&self, _group: usize, _node: NodeId) -> bool {
        true
    }

    /// Among nodes that are equally suitable and give the same spread, the lowest cost decides before loads.
    fn cost(&self, _group: usize, _node: NodeId) -> i64 {
        0
    }

    /// Returns false if no replica is to move only for more even loads.
    fn can_relieve(&self) -> bool {
        true
    }

    /// Called for each new replica, before the next one is chosen.
    fn on_placed(&mut self, _group: usize, _node: NodeId) {}
}

struct Unconstrained;

impl Constraints for Unconstrained {}

/// Moves as few replicas as possible, so that every group has its `wanted` number of replicas and the best
/// spread over the zones, no replica is on a node of weight 0, and no node has more than `factor` times its
/// share. If all weights are 0, nothing changes.
pub fn rebalance(ring: &Ring, factor: Factor, groups: &mut [Group]) {
    place_replicas(ring, Evenness::Bounded(factor), groups, &mut Unconstrained);
}

/// Runs [`rebalance`] so that each node has its share of the replicas, rounded up or down, as far as zones
/// allow. An upper bound alone would not achieve that: a joining node would get only the excess replicas of
/// the nodes above the bound. With few groups, that is much less than its share.
pub fn equalize(ring: &Ring, groups: &mut [Group]) {
    place_replicas(ring, Evenness::Equal, groups, &mut Unconstrained);
}

/// Like [`rebalance`] or [`equalize`], within `constraints`. Missing replicas are placed first, in the order
/// of `groups`. A group ends with too few replicas if no node can take one.
pub fn place_replicas(
    ring: &Ring,
    evenness: Evenness,
    groups: &mut [Group],
    constraints: &mut dyn Constraints,
) {
    let nodes: Vec<Node> = ring.nodes().iter().copied().filter(|node| node.weight > 0).collect();
    if nodes.is_empty() {
        return;
    }
    let loads = nodes.iter().map(|node| (node.id, 0)).collect();
    let mut balance = Balance { ring, evenness, constraints, loads, capacities: BTreeMap::new() };
    for group in &mut *groups {
        group.replicas.retain(|node| balance.loads.contains_key(node));
        group.replicas.sort_unstable();
        group.replicas.iter().for_each(|node| *balance.loads.entry(*node).or_default() += 1);
    }
    let replicas = groups.iter().map(|group| group.wanted.min(nodes.len())).sum();
    balance.share(&nodes, replicas, Bound::Upper);
    for (at, group) in groups.iter_mut().enumerate() {
        balance.complete(at, group);
    }
    for (at, group) in groups.iter_mut().enumerate() {
        while balance.spread(at, group) {}
    }
    if !balance.constraints.can_relieve() {
        return;
    }
    // The spread can force a zone to hold more or less than its share of the cluster. Then all its nodes are
    // on the same side of the cluster's bound, so the zone needs a bound of its own.
    let mut zones: BTreeMap<Zone, Vec<Node>> = BTreeMap::new();
    nodes.iter().for_each(|node| zones.entry(node.zone).or_default().push(*node));
    balance.level(&nodes, groups);
    zones.values().filter(|zone| zone.len() > 1).for_each(|zone| balance.level(zone, groups));
}

#[derive(Clone, Copy)]
enum Bound {
    Upper,
    /// A node's share, rounded down.
    Lower,
}

struct Balance<'a> {
    ring: &'a Ring,
    evenness: Evenness,
    constraints: &'a mut dyn Constraints,
    /// The number of replicas on each node that may have any.
    loads: BTreeMap<NodeId, i64>,
    /// The nodes that take part in the current pass, and how many replicas each may have.
    capacities: BTreeMap<NodeId, i64>,
}

impl Balance<'_> {
    /// Begins a pass in which `nodes` share this number of replicas.
    fn share(&mut self, nodes: &[Node], replicas: usize, bound: Bound) {
        let total = nodes.iter().map(|node| u64::from(node.weight)).sum();
        let capacity = |weight| match (bound, self.evenness) {
            (Bound::Upper, Evenness::Bounded(factor)) => factor.capacity(replicas, weight, total),
            (Bound::Upper, Evenness::Equal) => Factor::percent(100).capacity(replicas, weight, total),
            (Bound::Lower, _) => (replicas as u64 * u64::from(weight) / total) as usize,
        };
        self.capacities = nodes.iter().map(|node| (node.id, capacity(node.weight) as i64)).collect();
    }

    /// Returns how many more replicas a node of this pass may have; negative if it has too many.
    fn room(&self, node: NodeId) -> i64 {
        self.capacities[&node] - self.loads[&node]
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.capacities.keys().copied()
    }

    fn add(&mut self, at: usize, group: &mut Group, node: NodeId) {
        group.replicas.push(node);
        group.replicas.sort_unstable();
        *self.loads.entry(node).or_default() += 1;
        self.constraints.on_placed(at, node);
    }

    fn remove(&mut self, group: &mut Group, node: NodeId) {
        group.replicas.retain(|other| *other != node);
        *self.loads.entry(node).or_default() -= 1;
    }

    /// Returns how many of the group's replicas are in the zone of `node`, not counting the one on `except`.
    fn neighbours(&self, node: NodeId, group: &Group, except: Option<NodeId>) -> usize {
        let zone = |node: NodeId| self.ring.node(node).map(|node| node.zone);
        let own = zone(node);
        group.replicas.iter().filter(|other| Some(**other) != except && zone(**other) == own).count()
    }

    /// Chooses the node for a missing replica, or for the one that leaves `from`. Prefers the nodes whose
    /// zone has the fewest replicas of this group. Among those it prefers a node with room, or else the least
    /// overloaded one. Ties go to the first node on the ring after the group's key.
    fn choose(
        &self,
        at: usize,
        group: &Group,
        from: Option<NodeId>,
        candidates: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let rank = |node: NodeId| {
            let suitability = self.constraints.suitability(at, node)?;
            let room =
                if self.evenness == Evenness::Equal { self.room(node) } else { self.room(node).min(1) };
            let neighbours = self.neighbours(node, group, from);
            let cost = self.constraints.cost(at, node);
            let rank = (suitability != Suitability::Preferred, neighbours, suitability, cost, Reverse(room));
            (from.is_none() || suitability != Suitability::LastResort).then_some((rank, node))
        };
        let mut ranked: Vec<_> =
            candidates.filter(|node| !group.replicas.contains(node)).filter_map(rank).collect();
        let (best, _) = *ranked.iter().min()?;
        ranked.retain(|(rank, _)| *rank == best);
        self.ring.walk(group.key).map(|node| node.id).find(|node| ranked.iter().any(|(_, it)| it == node))
    }

    /// Returns a sort key that puts a group's replicas in crowded zones first, and then those on full nodes.
    fn crowding(&self, node: NodeId, group: &Group) -> (Reverse<usize>, i64) {
        (Reverse(self.neighbours(node, group, None)), self.room(node))
    }

    fn complete(&mut self, at: usize, group: &mut Group) {
        let wanted = group.wanted.min(self.loads.len());
        while group.replicas.len() > wanted {
            let rank = |node: &NodeId| (self.constraints.value(at, *node), self.crowding(*node, group));
            let Some(surplus) = group.replicas.iter().copied().min_by_key(rank) else { return };
            self.remove(group, surplus);
        }
        while group.replicas.len() < wanted {
            let Some(node) = self.choose(at, group, None, self.nodes()) else { return };
            self.add(at, group, node);
        }
    }

    /// Moves one replica to a zone that has fewer of this group. Returns false if there is no such move.
    fn spread(&mut self, at: usize, group: &mut Group) -> bool {
        if group.replicas.len() == self.loads.len() {
            return false;
        }
        let mut sources = group.replicas.clone();
        sources
            .retain(|node| self.neighbours(*node, group, None) > 1 && self.constraints.can_move(at, *node));
        sources.sort_by_cached_key(|node| self.crowding(*node, group));
        let found = sources.into_iter().find_map(|from| {
            let before = self.neighbours(from, group, Some(from));
            let better = self.nodes().filter(|to| self.neighbours(*to, group, Some(from)) < before);
            Some((from, self.choose(at, group, Some(from), better)?))
        });
        let Some((from, to)) = found else { return false };
        self.remove(group, from);
        self.add(at, group, to);
        true
    }

    /// Evens out the loads among `nodes`.
    fn level(&mut self, nodes: &[Node], groups: &mut [Group]) {
        let replicas = nodes.iter().map(|node| self.loads[&node.id] as usize).sum();
        self.share(nodes, replicas, Bound::Upper);
        self.relieve(groups);
        if self.evenness == Evenness::Equal {
            self.share(nodes, replicas, Bound::Lower);
            self.relieve(groups);
        }
    }

    /// Moves replicas off nodes that have too many. A replica is not moved if that would leave its group less
    /// evenly spread over the zones.
    fn relieve(&mut self, groups: &mut [Group]) {
        let full: Vec<NodeId> = self.nodes().filter(|node| self.room(*node) < 0).collect();
        let mut with_room: Vec<NodeId> = self.nodes().filter(|node| self.room(*node) > 0).collect();
        for from in full {
            let is_movable =
                |at: &usize| groups[*at].replicas.contains(&from) && self.constraints.can_move(*at, from);
            let mut held: Vec<usize> = (0..groups.len()).filter(is_movable).collect();
            held.sort_unstable_by_key(|at| mix(groups[*at].key.0 ^ mix(from.0)));
            for at in held {
                if self.room(from) >= 0 || with_room.is_empty() {
                    break;
                }
                let group = &mut groups[at];
                let before = self.neighbours(from, group, Some(from));
                let as_good =
                    with_room.iter().copied().filter(|to| self.neighbours(*to, group, Some(from)) <= before);
                let Some(to) = self.choose(at, group, Some(from), as_good) else { continue };
                self.remove(group, from);
                self.add(at, group, to);
                with_room.retain(|node| self.room(*node) > 0);
            }
        }
    }
}

/// Chooses the replica that leads each group, so that no node leads more than `factor` times its share, where
/// that is possible. Groups without replicas on the ring are not in the result. The result depends only on
/// the arguments, not on which nodes led before.
pub fn leaders(ring: &Ring, factor: Factor, groups: &[Group]) -> BTreeMap<Key, NodeId> {
    let replicas: BTreeMap<Key, BTreeSet<NodeId>> =
        groups.iter().map(|group| (group.key, group.replicas.iter().copied().collect())).collect();
    let keys: Vec<Key> = replicas.keys().copied().collect();
    let may_lead =
        |key: Key, node: NodeId| replicas.get(&key).is_some_and(|replicas| replicas.contains(&node));
    let mut leaders = place(ring, factor, &keys, may_lead);
    let mut loads: BTreeMap<NodeId, usize> = BTreeMap::new();
    leaders.values().for_each(|node| *loads.entry(*node).or_default() += 1);
    for key in keys {
        if leaders.contains_key(&key) {
            continue;
        }
        // All nodes of this group already lead as many groups as they may, so take the least loaded one.
        let candidates = ring.walk(key).map(|node| node.id).filter(|node| may_lead(key, *node));
        if let Some(node) = candidates.min_by_key(|node| loads.get(node).copied().unwrap_or(0)) {
            *loads.entry(node).or_default() += 1;
            leaders.insert(key, node);
        }
    }
    leaders
}
