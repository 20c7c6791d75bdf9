//! Definitions shared by all placement methods: keys, nodes, zones, and preference lists.
//!
//! # Preference lists
//!
//! "The list of nodes that is responsible for storing a particular key is called the preference list"
//! (Dynamo, §4.6). Each method defines a *walk* for a key: a sequence that has every node once, beginning
//! with the key's *owner*, the node on which the method places the key. A preference list takes nodes in the
//! order of the walk. But if the list already has a node from the same zone, a node is put off until every
//! other zone has had its turn. So copies share a zone only if there are fewer zones than copies, and the
//! first node in the list is always the owner.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::hash::xxh64;

/// The hash of a key. All placement methods take it as their input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub u64);

impl Key {
    /// Returns the hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Key(xxh64(bytes, 0))
    }
}

/// A failure domain: nodes that may fail together, such as a rack, a building or a region. The configuration
/// assigns the numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone(pub u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// The node's share relative to the others. With weight 0 it owns no keys and is in no preference list.
    pub weight: u32,
    pub zone: Zone,
}

impl Node {
    /// Returns a node of weight 1 in zone 0.
    pub fn new(id: u64) -> Self {
        Node { id: NodeId(id), weight: 1, zone: Zone(0) }
    }

    pub fn weighing(self, weight: u32) -> Self {
        Node { weight, ..self }
    }

    pub fn at(self, zone: u32) -> Self {
        Node { zone: Zone(zone), ..self }
    }
}

/// Why a set of nodes was refused. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The node exists already: remove it first.
    Known(NodeId),
    /// The node's weight is not 1, and this placement method supports no other: use the ring, rendezvous or
    /// Maglev.
    Weight(NodeId),
    /// There are more nodes, or more weight, than the lookup table has space for: use a larger table, or
    /// smaller weights.
    Full,
    /// The size of Maglev's lookup table must be a prime above 2.
    NotPrime(u32),
}

impl core::fmt::Display for Refused {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Refused::Known(node) => write!(f, "node {} is in already; remove it first", node.0),
            Refused::Weight(node) => {
                write!(f, "node {} has a weight other than 1, which this method cannot honour", node.0)
            }
            Refused::Full => write!(f, "the table is too small for these nodes; use a larger one"),
            Refused::NotPrime(size) => {
                write!(f, "a table of {size} entries will not do; use a prime above 2")
            }
        }
    }
}

impl core::error::Error for Refused {}

/// A method of placing keys on nodes.
pub trait Placement {
    /// The method's name, as printed in reports of measurements.
    const NAME: &'static str;

    /// True if the method supports weights other than 1.
    const WEIGHTED: bool;

    /// Returns all nodes, including those of weight 0.
    fn nodes(&self) -> &[Node];

    fn add(&mut self, node: Node) -> Result<(), Refused>;

    /// Removes a node. Returns false if it was not there.
    fn remove(&mut self, id: NodeId) -> bool;

    /// Returns the node responsible for a key; `None` if there are no nodes.
    fn owner(&self, key: Key) -> Option<NodeId>;

    /// Returns all nodes of non-zero weight, each once, in this key's order of preference; the owner first.
    fn walk(&self, key: Key) -> impl Iterator<Item = Node>;

    /// Returns the first `count` nodes for a key, spread over zones, or all nodes if there are not that many.
    fn preference(&self, key: Key, count: usize) -> Vec<NodeId> {
        let zones: BTreeSet<Zone> =
            self.nodes().iter().filter(|node| node.weight > 0).map(|node| node.zone).collect();
        spread(self.walk(key), zones.len(), count)
    }
}

/// Takes `count` nodes from `walk`, in passes that each take one node per zone. `zones` is the number of
/// zones in the walk.
fn spread(walk: impl Iterator<Item = Node>, zones: usize, count: usize) -> Vec<NodeId> {
    let mut chosen = Vec::with_capacity(count.min(64));
    let mut seen = BTreeSet::new();
    let mut passed = Vec::new();
    if count == 0 {
        return chosen;
    }
    let first_round = count.min(zones);
    for node in walk {
        if chosen.len() < first_round && seen.insert(node.zone) {
            chosen.push(node.id);
        } else {
            passed.push(node);
        }
        if chosen.len() == count {
            return chosen;
        }
    }
    // Take the skipped nodes in further rounds of one node per zone: the n-th skipped node of a zone belongs
    // to round n.
    let mut turns: BTreeMap<Zone, u32> = BTreeMap::new();
    let mut rounds: Vec<(u32, NodeId)> = passed
        .into_iter()
        .map(|node| {
            let turn = turns.entry(node.zone).or_default();
            *turn += 1;
            (*turn, node.id)
        })
        .collect();
    rounds.sort_by_key(|(turn, _)| *turn);
    chosen.extend(rounds.into_iter().map(|(_, id)| id).take(count - chosen.len()));
    chosen
}
