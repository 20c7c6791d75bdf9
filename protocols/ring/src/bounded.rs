//! Assigns a known set of keys to the nodes of a ring, with a bound on each node's load.
//!
//! Source: Mirrokni, Thorup and Zadimoghaddam, "Consistent Hashing with Bounded Loads" (SODA 2018).
//!
//! No node has more than `factor` times its fair share of the keys, rounded up: ⌈factor · m · w / Σw⌉ of m
//! keys for a node of weight w. A key goes to the first node with space on its *walk*: the nodes in ring
//! order, starting at the key's hash.
//!
//! # Independent of history
//!
//! In the paper, the placement depends on the order in which keys arrive, so that equal sets may be placed
//! differently. Here each node ranks the keys in a fixed order, and a full node keeps the keys that come
//! first. A displaced key continues on its walk, and may displace another. This is Gale and Shapley's
//! algorithm for stable matching (deferred acceptance), whose result does not depend on the order of arrival.
//! So the placement is a function of the nodes and keys: any member can compute it, and an auditor can check
//! it.
//!
//! # Invariants
//!
//! 1. No node exceeds its capacity.
//! 2. No key could be nearer the start of its walk: every earlier node on the walk is full, and ranks all of
//!    its own keys before this key.
//!
//! # Caveats
//!
//! Each change computes the placement again: O(keys · log keys), some milliseconds for ten thousand keys.
//! That is fast enough for placing groups. For the connections of a load balancer, use
//! [`Ring::first_with_room`].

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::hash::mix;
use crate::placement::{Key, Node, Placement, Refused};
use crate::ring::Ring;

/// The maximum load of a node, as a percentage of its fair share; at least 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Factor(u32);

impl Factor {
    /// Creates a factor from a percentage of the fair share. A value below 100 is treated as 100. At 100,
    /// every node holds its fair share, except for rounding.
    pub fn percent(percent: u32) -> Self {
        Factor(percent.max(100))
    }

    /// Returns how many of `keys` keys a node of this `weight` may hold. `total` is the sum of all weights.
    pub fn capacity(self, keys: usize, weight: u32, total: u64) -> usize {
        let share = self.0 as u128 * keys as u128 * u128::from(weight);
        share.div_ceil(100 * u128::from(total.max(1))) as usize
    }
}

/// A key that moves. `from` is `None` for a new key, and `to` is `None` for a removed one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub key: Key,
    pub from: Option<NodeId>,
    pub to: Option<NodeId>,
}

/// Assigns keys to nodes by consistent hashing with bounded loads: no node gets more keys than `factor`
/// allows.
#[derive(Clone, Debug)]
pub struct Bounded {
    ring: Ring,
    factor: Factor,
    owners: BTreeMap<Key, Option<NodeId>>,
}

impl Bounded {
    /// Creates a placement on this ring, without any keys yet.
    pub fn new(ring: Ring, factor: Factor) -> Self {
        Bounded { ring, factor, owners: BTreeMap::new() }
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Returns the node that holds a key; `None` if the key has not been inserted, or there are no nodes.
    pub fn owner(&self, key: Key) -> Option<NodeId> {
        self.owners.get(&key).copied().flatten()
    }

    /// Returns every key and the node that holds it.
    pub fn owners(&self) -> impl Iterator<Item = (Key, Option<NodeId>)> {
        self.owners.iter().map(|(key, owner)| (*key, *owner))
    }

    /// Returns how many keys a node may hold at present.
    pub fn capacity(&self, node: NodeId) -> usize {
        let total = self.ring.nodes().iter().map(|node| u64::from(node.weight)).sum();
        let weight = self.ring.node(node).map_or(0, |node| node.weight);
        self.factor.capacity(self.owners.len(), weight, total)
    }

    pub fn load(&self, node: NodeId) -> usize {
        self.owners.values().filter(|owner| **owner == Some(node)).count()
    }

    /// Adds keys, and returns every change of a key's node, including the first placement of a new key. Keys
    /// that are already present are ignored.
    pub fn insert(&mut self, keys: impl IntoIterator<Item = Key>) -> Vec<Move> {
        let mut next = self.owners.clone();
        keys.into_iter().for_each(|key| {
            next.entry(key).or_default();
        });
        self.settle(next.into_keys())
    }

    /// Removes `keys`, and returns the resulting moves, including those of other keys that change nodes.
    pub fn forget(&mut self, keys: impl IntoIterator<Item = Key>) -> Vec<Move> {
        let gone: BTreeSet<Key> = keys.into_iter().collect();
        let left: Vec<Key> = self.owners.keys().copied().filter(|key| !gone.contains(key)).collect();
        self.settle(left.into_iter())
    }

    /// Adds a node, and returns the keys that change nodes.
    pub fn add(&mut self, node: Node) -> Result<Vec<Move>, Refused> {
        self.ring.add(node)?;
        Ok(self.settle(self.owners.clone().into_keys()))
    }

    /// Removes a node, and returns the keys that change nodes.
    pub fn remove(&mut self, node: NodeId) -> Vec<Move> {
        self.ring.remove(node);
        self.settle(self.owners.clone().into_keys())
    }

    /// Recomputes the placement for exactly these keys, and returns the moves from the previous placement.
    fn settle(&mut self, keys: impl Iterator<Item = Key>) -> Vec<Move> {
        let keys: Vec<Key> = keys.collect();
        let placed = place(&self.ring, self.factor, &keys, |_, _| true);
        let next: BTreeMap<Key, Option<NodeId>> =
            keys.iter().map(|key| (*key, placed.get(key).copied())).collect();
        let before = core::mem::replace(&mut self.owners, next);
        let mut moves = Vec::new();
        for key in before.keys().chain(self.owners.keys().filter(|key| !before.contains_key(key))) {
            let (from, to) = (before.get(key).copied().flatten(), self.owner(*key));
            if from != to {
                moves.push(Move { key: *key, from, to });
            }
        }
        moves.sort_unstable();
        moves
    }
}

/// A node with its keys.
struct Holder {
    capacity: usize,
    /// The node's keys, each with its rank at this node. The key with the largest rank number is displaced
    /// first.
    held: BTreeSet<(u64, Key)>,
}

/// Returns the owner of each key, by deferred acceptance. Each key tries the nodes in ring order, skipping
/// those for which `may_hold` is false. A full node keeps the keys that come first in its own ranking, and
/// the displaced key moves on. A key that no node keeps is not in the result.
pub(crate) fn place(
    ring: &Ring,
    factor: Factor,
    keys: &[Key],
    may_hold: impl Fn(Key, NodeId) -> bool,
) -> BTreeMap<Key, NodeId> {
    let total = ring.nodes().iter().map(|node| u64::from(node.weight)).sum();
    let holder = |node: &Node| {
        let capacity = factor.capacity(keys.len(), node.weight, total);
        (node.id, Holder { capacity, held: BTreeSet::new() })
    };
    let mut holders: BTreeMap<NodeId, Holder> = ring.nodes().iter().map(holder).collect();
    // For each key that was displaced, the number of nodes that have rejected it so far.
    let mut refused: BTreeMap<Key, usize> = BTreeMap::new();
    for key in keys {
        let mut asking = Some(*key);
        while let Some(key) = asking.take() {
            let met = refused.get(&key).copied().unwrap_or(0);
            // The capacities add up to at least the number of keys. So the walk along the ring finds a node,
            // unless the ring is empty or `may_hold` excludes nodes.
            let Some(node) = ring.walk(key).filter(|node| may_hold(key, node.id)).nth(met) else { break };
            let Some(holder) = holders.get_mut(&node.id) else { break };
            // Each node ranks the keys differently. With a common ranking, every full node would displace
            // the same keys.
            holder.held.insert((mix(key.0 ^ mix(node.id.0)), key));
            if holder.held.len() > holder.capacity
                && let Some((_, last)) = holder.held.pop_last()
            {
                *refused.entry(last).or_default() += 1;
                asking = Some(last);
            }
        }
    }
    let owned = |(id, holder): (NodeId, Holder)| holder.held.into_iter().map(move |(_, key)| (key, id));
    holders.into_iter().flat_map(owned).collect()
}
