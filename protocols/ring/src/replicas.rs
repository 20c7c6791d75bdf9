//! Places the replicas of many groups on the nodes of a cluster, and chooses the groups' leaders.
//!
//! This is consistent hashing with bounded loads (see [`Bounded`](crate::Bounded)), but each key gets several
//! nodes. Starting at a group's key, the ring is searched for nodes with spare capacity. The first such nodes
//! get the group's replicas, in different zones if there are enough zones. An existing replica holds data, so
//! it moves only if its node has left the ring, has weight 0, or is overloaded. So the placement depends on
//! history, and few replicas move.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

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

/// Moves as few replicas as possible, so that every group has its `wanted` number of replicas, no replica is
/// on a node of weight 0, and no node has more than `factor` times its share. If all weights are 0, nothing
/// changes.
pub fn rebalance(ring: &Ring, factor: Factor, groups: &mut [Group]) {
    bound(ring, groups, &|replicas, weight, total| factor.capacity(replicas, weight, total));
}

/// Runs [`rebalance`] so that each node has its share of the replicas, rounded up or down, as far as zones
/// allow. An upper bound alone would not achieve that: a joining node would get only the excess replicas of
/// the nodes above the bound. With few groups, that is much less than its share.
pub fn equalize(ring: &Ring, groups: &mut [Group]) {
    rebalance(ring, Factor::percent(100), groups);
    // A second pass, with shares rounded down, moves replicas from nodes above that share to nodes below it.
    bound(ring, groups, &|replicas, weight, total| (replicas as u64 * u64::from(weight) / total) as usize);
}

/// Moves replicas to keep the nodes within their capacities. `capacity` computes a node's capacity from the
/// total number of replicas, the node's weight, and the sum of all weights.
fn bound(ring: &Ring, groups: &mut [Group], capacity: &dyn Fn(usize, u32, u64) -> usize) {
    let nodes: BTreeMap<NodeId, Node> =
        ring.nodes().iter().filter(|node| node.weight > 0).map(|node| (node.id, *node)).collect();
    if nodes.is_empty() {
        return;
    }
    let replicas = groups.iter().map(|group| group.wanted.min(nodes.len())).sum();
    let total = nodes.values().map(|node| u64::from(node.weight)).sum();
    let room = |node: &Node| capacity(replicas, node.weight, total) as i64;
    let mut balance =
        Balance { ring, room: nodes.values().map(|node| (node.id, room(node))).collect(), nodes };
    for group in &mut *groups {
        group.replicas.retain(|node| balance.nodes.contains_key(node));
        group.replicas.iter().for_each(|node| balance.take(*node));
    }
    for group in &mut *groups {
        balance.complete(group);
    }
    balance.relieve(groups);
}

struct Balance<'a> {
    ring: &'a Ring,
    nodes: BTreeMap<NodeId, Node>,
    /// How many more replicas each node may have; negative where it has too many.
    room: BTreeMap<NodeId, i64>,
}

impl Balance<'_> {
    fn take(&mut self, node: NodeId) {
        *self.room.entry(node).or_default() -= 1;
    }

    fn leave(&mut self, node: NodeId) {
        *self.room.entry(node).or_default() += 1;
    }

    fn room(&self, node: NodeId) -> i64 {
        self.room.get(&node).copied().unwrap_or(0)
    }

    /// Returns how many of these replicas are in the zone of `node`.
    fn neighbours(&self, node: NodeId, replicas: &[NodeId]) -> usize {
        let zone = |node: &NodeId| self.nodes.get(node).map(|node| node.zone);
        let own: Option<Zone> = zone(&node);
        replicas.iter().filter(|other| zone(other) == own).count()
    }

    /// Chooses the node for a group's next replica. Prefers the nodes whose zone has the fewest replicas of
    /// this group. Among those it prefers a node with room, or else the least overloaded one. Ties go to the
    /// first node on the ring after the group's key.
    fn choose(&self, key: Key, replicas: &[NodeId]) -> Option<NodeId> {
        let others = self.ring.walk(key).map(|node| node.id).filter(|node| !replicas.contains(node));
        others.min_by_key(|node| {
            (self.neighbours(*node, replicas), self.room(*node) <= 0, -self.room(*node).min(0))
        })
    }

    fn complete(&mut self, group: &mut Group) {
        let wanted = group.wanted.min(self.nodes.len());
        while group.replicas.len() > wanted {
            let Some(fullest) = group.replicas.iter().copied().min_by_key(|node| self.room(*node)) else {
                return;
            };
            group.replicas.retain(|node| *node != fullest);
            self.leave(fullest);
        }
        while group.replicas.len() < wanted {
            let Some(node) = self.choose(group.key, &group.replicas) else { return };
            group.replicas.push(node);
            self.take(node);
        }
        group.replicas.sort_unstable();
    }

    /// Moves replicas off nodes that have too many. A replica is not moved if that would leave its group less
    /// evenly spread over the zones.
    fn relieve(&mut self, groups: &mut [Group]) {
        let full: Vec<NodeId> =
            self.room.iter().filter(|(_, room)| **room < 0).map(|(node, _)| *node).collect();
        for node in full {
            let mut held: Vec<&mut Group> =
                groups.iter_mut().filter(|group| group.replicas.contains(&node)).collect();
            held.sort_unstable_by_key(|group| mix(group.key.0 ^ mix(node.0)));
            for group in held {
                if self.room(node) >= 0 {
                    break;
                }
                let others: Vec<NodeId> =
                    group.replicas.iter().copied().filter(|other| *other != node).collect();
                let neighbours = self.neighbours(node, &others);
                let may_take = |to: &NodeId| {
                    *to != node
                        && !others.contains(to)
                        && self.room(*to) > 0
                        && self.neighbours(*to, &others) <= neighbours
                };
                let Some(to) = self.ring.walk(group.key).map(|node| node.id).find(may_take) else { continue };
                group.replicas = others;
                group.replicas.push(to);
                group.replicas.sort_unstable();
                self.leave(node);
                self.take(to);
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
