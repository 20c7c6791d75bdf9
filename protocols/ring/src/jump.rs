//! Jump consistent hash.
//!
//! Source: Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014), figure 1.
//!
//! Buckets are numbered from 0. When their number grows from n to n + 1, a key moves to the new bucket with
//! probability 1/(n + 1), so all buckets keep equal shares. The algorithm directly computes the buckets to
//! which a key moves (*jumps*) as n grows, and stops at the actual number of buckets. It needs no table, and
//! its balance is perfect. But only the last bucket can be removed without moving the keys of other buckets.
//!
//! # Nodes that leave
//!
//! In this implementation, each node has one bucket. When a node leaves, the last node takes over its bucket
//! number. So the keys of both nodes move: two shares instead of one. The numbering depends on the order in
//! which nodes join and leave, so every member must apply these changes in the same order.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::hash::mix;
use crate::placement::{Key, Node, Placement, Refused};

/// Returns the hash bucket of a key among `0..buckets`; 0 if there are none.
pub fn jump(key: Key, buckets: u32) -> u32 {
    let mut state = key.0;
    let (mut bucket, mut next) = (0, 0u64);
    while next < u64::from(buckets) {
        bucket = next;
        // Use the random generator and the constants of the jump hash paper, so that the results match all
        // other implementations.
        state = state.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        next = ((bucket + 1) as f64 * ((1u64 << 31) as f64 / ((state >> 33) + 1) as f64)) as u64;
    }
    bucket as u32
}

#[derive(Clone, Debug, Default)]
pub struct Jump {
    nodes: Vec<Node>,
}

impl Jump {
    /// Creates a placement whose nodes are numbered in this order.
    pub fn of(nodes: &[Node]) -> Result<Self, Refused> {
        let mut all = Jump::default();
        nodes.iter().try_for_each(|node| all.add(*node))?;
        Ok(all)
    }
}

impl Placement for Jump {
    const NAME: &'static str = "jump";
    const WEIGHTED: bool = false;

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    fn add(&mut self, node: Node) -> Result<(), Refused> {
        if self.nodes.iter().any(|known| known.id == node.id) {
            return Err(Refused::Known(node.id));
        }
        if node.weight != 1 {
            return Err(Refused::Weight(node.id));
        }
        if self.nodes.len() >= 1 << 31 {
            return Err(Refused::Full);
        }
        self.nodes.push(node);
        Ok(())
    }

    fn remove(&mut self, id: NodeId) -> bool {
        let Some(at) = self.nodes.iter().position(|node| node.id == id) else { return false };
        self.nodes.swap_remove(at);
        true
    }

    fn owner(&self, key: Key) -> Option<NodeId> {
        self.nodes.get(jump(key, self.nodes.len() as u32) as usize).map(|node| node.id)
    }

    /// Picks the nodes one by one. For each pick, rehashes the key and applies [`jump`] to the remaining
    /// nodes.
    fn walk(&self, key: Key) -> impl Iterator<Item = Node> {
        let mut left: Vec<Node> = self.nodes.clone();
        let mut key = key;
        core::iter::from_fn(move || {
            if left.is_empty() {
                return None;
            }
            let at = jump(key, left.len() as u32) as usize;
            key = Key(mix(key.0));
            Some(left.swap_remove(at))
        })
    }
}
