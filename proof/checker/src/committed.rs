//! Property **CommittedStable**: once any node has committed an index, that index has the same entry on every
//! node for ever.
//!
//! Source: Raft, fig. 3, State Machine Safety (TLA+ `StateMachineSafety`; Paxos: at most one value is chosen
//! per slot). The checker keeps one global log of committed entries. It is given every commit of every node,
//! including those repeated after a restart.
//!
//! Caveat: Multi-Paxos rewrites an entry's ballot in place when a later leader proposes the same value again.
//! So for Multi-Paxos only the entries' contents must agree: use [`Committed::ignoring_ballots`].

use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "CommittedStable";

#[derive(Clone, Copy, Debug)]
struct First {
    by: u64,
    id: (u64, u64),
    digest: u64,
}

/// Checks that all nodes commit the same entry at each index.
#[derive(Clone, Debug, Default)]
pub struct Committed {
    entries: BTreeMap<u64, First>,
    ignore_ballots: bool,
}

impl Committed {
    /// Creates a checker that compares both ballots and contents (Raft, Zab).
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a checker that compares only contents (Paxos).
    pub fn ignoring_ballots() -> Self {
        Self { ignore_ballots: true, ..Self::default() }
    }

    /// Records that `node` committed an entry at `index`. `id` is the entry's ballot (round, node), and
    /// `digest` the digest of its contents.
    pub fn observe(&mut self, node: u64, index: u64, id: (u64, u64), digest: u64) -> Result<(), Violation> {
        let first = *self.entries.entry(index).or_insert(First { by: node, id, digest });
        if first.digest == digest && (self.ignore_ballots || first.id == id) {
            return Ok(());
        }
        let detail = format!(
            "index {index}: node {} committed ballot {:?} digest {:016x}, node {node} ballot {id:?} digest {digest:016x}",
            first.by, first.id, first.digest
        );
        Err(Violation::new(PROPERTY, detail))
    }

    /// Returns the highest index that any node has committed, or 0.
    pub fn last_index(&self) -> u64 {
        self.entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Forgets indices below `index`, to bound memory in long runs; they are no longer checked.
    pub fn forget_below(&mut self, index: u64) {
        self.entries = self.entries.split_off(&index);
    }
}
