//! Maglev hashing.
//!
//! Source: Eisenbud and others, "Maglev: A Fast and Reliable Software Network Load Balancer" (NSDI 2016),
//! §3.4 and its pseudocode 1.
//!
//! Each node has its own order of preference for the entries of a table (a permutation given by an offset and
//! a step size, the *skip*). The nodes take turns, each taking the free entry that it prefers most, until the
//! table is full. A lookup reads one entry. The nodes' shares of the table differ by at most one entry. The
//! price is that when a node leaves, some entries also move between the other nodes (the paper's §5.3). That
//! never happens with rendezvous hashing or a hash ring.
//!
//! # Weights
//!
//! The paper's pseudocode has no weights. Here each node earns `weight / heaviest` credits in each pass over
//! the nodes, where `heaviest` is the greatest weight. A node takes a turn whenever it has a whole credit to
//! spend. So the heaviest node takes a turn in every pass. Each node's share is proportional to its weight,
//! to within about one entry.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::hash::{mix, xxh64};
use crate::placement::{Key, Node, Placement, Refused};

/// The size of the lookup table in the Maglev paper's experiments.
const ENTRIES: u32 = 65_537;

/// Marks an entry of the lookup table that no node has taken yet.
const FREE: u32 = u32::MAX;

/// The seeds of the two hashes (offset and skip) that define a node's order of preference for the entries.
const SEEDS: [u64; 2] = [0, 1];

/// A Maglev placement: the nodes, and the lookup table that maps hashes to them.
#[derive(Clone, Debug)]
pub struct Maglev {
    size: u32,
    nodes: Vec<Node>,
    /// For each entry of the lookup table, an index into `nodes`; empty if all weights are 0.
    table: Vec<u32>,
}

impl Maglev {
    /// Creates a placement with a table of 65,537 entries.
    pub fn of(nodes: &[Node]) -> Result<Self, Refused> {
        Self::sized(ENTRIES, nodes)
    }

    /// Creates a placement with a table of this size, which must be an odd prime. The paper recommends a
    /// hundred times the number of nodes.
    pub fn sized(size: u32, nodes: &[Node]) -> Result<Self, Refused> {
        let divides = |n: &u64| u64::from(size).is_multiple_of(*n);
        if size < 3 || (2..).take_while(|n| n * n <= u64::from(size)).any(|n| divides(&n)) {
            return Err(Refused::NotPrime(size));
        }
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable_by_key(|node| node.id);
        if let Some(pair) = nodes.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(Refused::Known(pair[0].id));
        }
        if nodes.len() >= size as usize {
            return Err(Refused::Full);
        }
        let mut maglev = Maglev { size, nodes, table: Vec::new() };
        maglev.rebuild();
        Ok(maglev)
    }

    /// Returns the table: for each entry, the index of a node in [`Placement::nodes`].
    pub fn table(&self) -> &[u32] {
        &self.table
    }

    fn rebuild(&mut self) {
        let permutation = |node: &Node| {
            let [offset, skip] = SEEDS.map(|seed| xxh64(&node.id.0.to_le_bytes(), seed));
            let size = u64::from(self.size);
            ((offset % size) as u32, (skip % (size - 1) + 1) as u32, node.weight)
        };
        self.table = fill(self.size, &self.nodes.iter().map(permutation).collect::<Vec<_>>());
    }
}

/// Builds a Maglev table of `size` entries; `size` must be a prime. Each element of `nodes` is (offset, skip,
/// weight), where offset and skip define the node's order of preference for the entries. Each entry of the
/// table is an index into `nodes`. The table is empty if all weights are 0.
pub fn fill(size: u32, nodes: &[(u32, u32, u32)]) -> Vec<u32> {
    let heaviest = nodes.iter().map(|(_, _, weight)| *weight).max().unwrap_or(0);
    if heaviest == 0 {
        return Vec::new();
    }
    let mut table = alloc::vec![FREE; size as usize];
    let mut next: Vec<(u32, u64)> = nodes.iter().map(|(offset, _, _)| (*offset, 0)).collect();
    let mut left = size;
    loop {
        for (number, (_, skip, weight)) in nodes.iter().enumerate() {
            let (place, gathered) = &mut next[number];
            *gathered += u64::from(*weight);
            if *gathered < u64::from(heaviest) {
                continue;
            }
            *gathered -= u64::from(heaviest);
            while table[*place as usize] != FREE {
                *place = ((u64::from(*place) + u64::from(*skip)) % u64::from(size)) as u32;
            }
            table[*place as usize] = number as u32;
            left -= 1;
            if left == 0 {
                return table;
            }
        }
    }
}

impl Placement for Maglev {
    const NAME: &'static str = "maglev";
    const WEIGHTED: bool = true;

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    fn add(&mut self, node: Node) -> Result<(), Refused> {
        let Err(at) = self.nodes.binary_search_by_key(&node.id, |node| node.id) else {
            return Err(Refused::Known(node.id));
        };
        if self.nodes.len() + 1 >= self.size as usize {
            return Err(Refused::Full);
        }
        self.nodes.insert(at, node);
        self.rebuild();
        Ok(())
    }

    fn remove(&mut self, id: NodeId) -> bool {
        let Ok(at) = self.nodes.binary_search_by_key(&id, |node| node.id) else { return false };
        self.nodes.remove(at);
        self.rebuild();
        true
    }

    fn owner(&self, key: Key) -> Option<NodeId> {
        // Map the hash to an entry by multiplication instead of a remainder: each entry covers an equal,
        // contiguous range of hashes.
        let at = (u128::from(key.0) * self.table.len() as u128) >> 64;
        self.table.get(at as usize).map(|number| self.nodes[*number as usize].id)
    }

    /// Returns the key's owner, then the nodes found by rehashing the key repeatedly. The number of rehashes
    /// is limited; the nodes that are still missing then follow in the order of their ids.
    fn walk(&self, key: Key) -> impl Iterator<Item = Node> {
        let mut seen = alloc::vec![false; self.nodes.len()];
        let mut tries = 32 * self.nodes.len();
        let mut key = key;
        let mut rest = 0;
        core::iter::from_fn(move || {
            while tries > 0 {
                tries -= 1;
                let at = (u128::from(key.0) * self.table.len() as u128) >> 64;
                key = Key(mix(key.0));
                let number = *self.table.get(at as usize)? as usize;
                if !core::mem::replace(&mut seen[number], true) {
                    return Some(self.nodes[number]);
                }
            }
            while rest < seen.len() {
                let number = rest;
                rest += 1;
                if !seen[number] && self.nodes[number].weight > 0 {
                    return Some(self.nodes[number]);
                }
            }
            None
        })
    }
}
