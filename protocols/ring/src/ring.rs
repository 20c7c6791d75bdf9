//! The ring: consistent hashing with virtual nodes.
//!
//! Source: Karger and others (STOC 1997), §4; virtual nodes as in Stoica and others (SIGCOMM 2001), §6.1, and
//! Dynamo (SOSP 2007), §6.2.
//!
//! Each node has *tokens*, which are points on a circle of 2^64 positions. Their number is the node's weight
//! times `virtual_nodes`. A key belongs to the node of the first token at or after its hash. A node that
//! joins takes its keys from the nodes after its tokens, and no other key moves; when a node leaves, its keys
//! go back to the nodes after its tokens.
//!
//! # Balance
//!
//! With V tokens per node, a node's share of the keys varies by about 1/√V of the mean: among a hundred
//! nodes, the fullest has five times the mean share at V = 1, and 1.2 times at V = 100. The module `bounded`
//! handles the remaining imbalance.
//!
//! # Lookup
//!
//! Tokens are sorted, and evenly spread, since they are hashes. So a table with as many entries as tokens can
//! map the uppermost bits of a hash to the place where the search should start. A lookup then takes one or
//! two comparisons, where a binary search of 100,000 tokens takes seventeen, each a likely cache miss.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::hash::xxh64;
use crate::placement::{Key, Node, Placement, Refused};

/// Returns the position of a node's n-th token (point on the ring): the XXH64 hash, with seed 0, of the
/// node's id and `n`, both little-endian.
pub fn token(node: NodeId, n: u32) -> u64 {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&node.0.to_le_bytes());
    bytes[8..].copy_from_slice(&n.to_le_bytes());
    xxh64(&bytes, 0)
}

/// A ring of nodes.
///
/// Invariants: `tokens` is sorted by position, then node; `starts[b]` is the first token whose uppermost bits
/// are `b` or more.
#[derive(Clone, Debug)]
pub struct Ring {
    virtual_nodes: u32,
    nodes: Vec<Node>,
    tokens: Vec<(u64, NodeId)>,
    starts: Vec<u32>,
    shift: u32,
}

impl Ring {
    /// Creates an empty ring on which a node of weight 1 gets `virtual_nodes` tokens (points on the ring). 0
    /// is treated as 1.
    pub fn new(virtual_nodes: u32) -> Self {
        let virtual_nodes = virtual_nodes.max(1);
        let mut ring =
            Ring { virtual_nodes, nodes: Vec::new(), tokens: Vec::new(), starts: Vec::new(), shift: 0 };
        ring.index();
        ring
    }

    pub fn of(virtual_nodes: u32, nodes: &[Node]) -> Result<Self, Refused> {
        let mut ring = Ring::new(virtual_nodes);
        for node in nodes {
            ring.enter(*node)?;
        }
        ring.tokens.sort_unstable();
        ring.index();
        Ok(ring)
    }

    /// Returns the tokens (points on the ring) in order, with their nodes.
    pub fn tokens(&self) -> &[(u64, NodeId)] {
        &self.tokens
    }

    pub fn node(&self, id: NodeId) -> Option<Node> {
        self.nodes.binary_search_by_key(&id, |node| node.id).ok().map(|at| self.nodes[at])
    }

    /// Returns the first node at or after the key's position for which `room` is true. A caller that knows
    /// the nodes' current loads can use this to skip nodes that are full.
    pub fn first_with_room(&self, key: Key, room: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.walk(key).map(|node| node.id).find(|id| room(*id))
    }

    /// Adds a node's tokens (its points on the ring), unsorted.
    fn enter(&mut self, node: Node) -> Result<(), Refused> {
        let Err(at) = self.nodes.binary_search_by_key(&node.id, |node| node.id) else {
            return Err(Refused::Known(node.id));
        };
        let count = node.weight.checked_mul(self.virtual_nodes).ok_or(Refused::Full)?;
        let total = u32::try_from(self.tokens.len()).ok().and_then(|tokens| tokens.checked_add(count));
        total.filter(|total| *total < 1 << 31).ok_or(Refused::Full)?;
        self.nodes.insert(at, node);
        self.tokens.extend((0..count).map(|n| (token(node.id, n), node.id)));
        Ok(())
    }

    /// Rebuilds `starts`, which maps the uppermost bits of a position to the first token that a lookup
    /// examines.
    fn index(&mut self) {
        let bits = self.tokens.len().next_power_of_two().trailing_zeros().max(1);
        self.shift = 64 - bits;
        self.starts.clear();
        for (at, (token, _)) in self.tokens.iter().enumerate() {
            let bucket = (token >> self.shift) as usize;
            while self.starts.len() <= bucket {
                self.starts.push(at as u32);
            }
        }
        self.starts.resize(1 << bits, self.tokens.len() as u32);
    }

    /// Returns the index of the first token (point on the ring) at or after `place`; the number of tokens if
    /// there is none.
    fn seek(&self, place: u64) -> usize {
        let mut at = self.starts[(place >> self.shift) as usize] as usize;
        while self.tokens.get(at).is_some_and(|(token, _)| *token < place) {
            at += 1;
        }
        at
    }
}

impl Placement for Ring {
    const NAME: &'static str = "ring";
    const WEIGHTED: bool = true;

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    fn add(&mut self, node: Node) -> Result<(), Refused> {
        self.enter(node)?;
        // The old tokens are already sorted. Sort the new ones at the end, so that the stable sort below only
        // has to merge two sorted runs.
        let old = self.tokens.len() - (node.weight * self.virtual_nodes) as usize;
        self.tokens[old..].sort_unstable();
        self.tokens.sort();
        self.index();
        Ok(())
    }

    fn remove(&mut self, id: NodeId) -> bool {
        let Ok(at) = self.nodes.binary_search_by_key(&id, |node| node.id) else { return false };
        self.nodes.remove(at);
        self.tokens.retain(|(_, node)| *node != id);
        self.index();
        true
    }

    fn owner(&self, key: Key) -> Option<NodeId> {
        let at = self.seek(key.0);
        self.tokens.get(at).or(self.tokens.first()).map(|(_, node)| *node)
    }

    fn walk(&self, key: Key) -> impl Iterator<Item = Node> {
        let (before, from) = self.tokens.split_at(self.seek(key.0));
        let mut seen = alloc::vec![false; self.nodes.len()];
        let mut left = self.nodes.iter().filter(|node| node.weight > 0).count();
        let mut tokens = from.iter().chain(before);
        core::iter::from_fn(move || {
            while left > 0 {
                let (_, id) = tokens.next()?;
                let at = self.nodes.binary_search_by_key(id, |node| node.id).ok()?;
                if !core::mem::replace(&mut seen[at], true) {
                    left -= 1;
                    return Some(self.nodes[at]);
                }
            }
            None
        })
    }
}
