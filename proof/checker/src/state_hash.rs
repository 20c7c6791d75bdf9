//! Property **StateHash**: nodes that applied the same index have the same state.
//!
//! Source: Raft, fig. 3, State Machine Safety, extended from commands to states. Equal commands in equal
//! order must lead to equal state, so the state machine must be deterministic and snapshots must restore
//! exactly the state they captured. This check detects what [`crate::committed`] cannot: an `apply` that
//! depends on a clock, a random number or the iteration order of a hash map.

use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "StateHash";

/// Checks that all nodes have the same state hash after applying the log up to the same index.
#[derive(Clone, Debug, Default)]
pub struct StateHash {
    hashes: BTreeMap<u64, (u64, u64)>,
}

impl StateHash {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that the state of `node` has this `hash` after applying up to `index`.
    pub fn observe(&mut self, node: u64, index: u64, hash: u64) -> Result<(), Violation> {
        let (by, first) = *self.hashes.entry(index).or_insert((node, hash));
        if first == hash {
            return Ok(());
        }
        let detail =
            format!("at index {index} node {by} has state {first:016x}, node {node} has {hash:016x}");
        Err(Violation::new(PROPERTY, detail))
    }

    /// Forgets indices below `index`, to bound memory in long runs.
    pub fn forget_below(&mut self, index: u64) {
        self.hashes = self.hashes.split_off(&index);
    }
}
