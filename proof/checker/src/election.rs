//! Property **ElectionSafety**: at most one leader per round.
//!
//! Source: Raft, fig. 3, "at most one leader can be elected in a given term" (TLA+ `ElectionSafety`); Zab, at
//! most one established leader per epoch. A Paxos ballot consists of a round number and a node id, so several
//! nodes may lead ballots with the same round number. For Paxos, the property therefore is: at most one
//! leader per ballot.
//!
//! The check allows a node to be reported as the leader of the same round again, even after a restart. A
//! leader must not resume a term after a restart, but that rule is asserted in the core, not here.

use crate::Violation;
use crate::log::Ballot;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "ElectionSafety";

/// Checks that no round has more than one leader.
#[derive(Clone, Debug, Default)]
pub struct Elections {
    leaders: BTreeMap<Ballot, u64>,
}

impl Elections {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `node` leads `round`.
    pub fn observe(&mut self, round: impl Into<Ballot>, node: u64) -> Result<(), Violation> {
        let round = round.into();
        let first = *self.leaders.entry(round).or_insert(node);
        if first == node {
            return Ok(());
        }
        Err(Violation::new(PROPERTY, format!("round {round} is led by node {first} and by node {node}")))
    }

    /// Returns the number of rounds with a leader.
    pub fn rounds(&self) -> usize {
        self.leaders.len()
    }
}
