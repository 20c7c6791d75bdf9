//! Property **PromiseKept**: the ballot that a node has promised never decreases. In Raft and Zab, a node
//! also promises each round to only one node.
//!
//! Source: Lamport, "Paxos Made Simple" (2001), §2.2, P1a, for the acceptor's promise; Raft, fig. 2, for
//! currentTerm, which increases, and votedFor, one per term; Junqueira and others, "Zab" (DSN 2011), §V, for
//! acceptedEpoch and currentEpoch. currentEpoch never exceeds acceptedEpoch, because a node adopts a leader's
//! history only after it has made a promise to that leader.
//!
//! The checker is given each node's writes, and the node's durable state at every start. Writes that were not
//! durable before a crash may be lost, and do not count as promises.

use crate::Violation;
use crate::log::Ballot;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "PromiseKept";

/// A node's promise, and the leader whose history it adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promise {
    /// The promised ballot. Its `node` is the node to which the promise was made, or 0 if no promise has been
    /// made to any node in this round.
    pub promised: Ballot,
    /// Zab's currentEpoch. In other protocols, the round of this ballot is 0.
    pub joined: Ballot,
}

/// Checks that no node goes back on the ballot that it has promised.
#[derive(Clone, Debug, Default)]
pub struct PromiseKept {
    last: BTreeMap<u64, Promise>,
    whole_ballots: bool,
}

impl PromiseKept {
    /// Creates a checker for protocols that promise a round to one node (Raft, Zab).
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a checker for protocols in which a node may promise the same round to several nodes, in
    /// ascending order of their ids (Paxos).
    pub fn of_whole_ballots() -> Self {
        Self { whole_ballots: true, ..Self::default() }
    }

    /// Records that `node` starts with this durable state.
    pub fn restarted(&mut self, node: u64, found: Promise) {
        self.last.insert(node, found);
    }

    /// Records that `node` writes this promise.
    pub fn observe(&mut self, node: u64, now: Promise) -> Result<(), Violation> {
        let Some(before) = self.last.insert(node, now) else { return Ok(()) };
        let fail = |what: &str| {
            let (was, is) = (before.promised, now.promised);
            Err(Violation::new(PROPERTY, format!("node {node} {what}: it had promised {was}, now {is}")))
        };
        if now.promised < before.promised {
            return fail("goes back on its word");
        }
        let again = now.promised.round == before.promised.round && now.promised.node != before.promised.node;
        if again && before.promised.node != 0 && !self.whole_ballots {
            return fail("promises a round twice");
        }
        if now.joined < before.joined || now.joined > now.promised {
            let (was, is) = (before.joined, now.joined);
            let detail =
                format!("node {node}, having promised {}, goes from epoch {was} to {is}", now.promised);
            return Err(Violation::new(PROPERTY, detail));
        }
        Ok(())
    }
}
