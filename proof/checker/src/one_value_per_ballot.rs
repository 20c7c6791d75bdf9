//! Property **OneValuePerBallot**: nodes that accept a value in the same slot under the same ballot accept
//! the same value.
//!
//! Source: Lamport, "Paxos Made Simple" (2001), §2.2: a proposal is a number and a value, and "different
//! proposals have different numbers"; so all acceptors of number n accept the same value. For Raft and Zab,
//! this is the part of LogMatching which says that an index and a ballot identify one entry. LogMatching as a
//! whole does not hold for Paxos.
//!
//! The check sees every entry that any node writes to its log. It catches, for example, a proposer that
//! reuses a ballot for another value after a restart.

use crate::Violation;
use crate::log::Entry;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "OneValuePerBallot";

/// Checks that all nodes that write to the same slot under the same ballot write the same value.
#[derive(Clone, Debug, Default)]
pub struct OneValuePerBallot {
    /// Maps (index, the ballot's round, the ballot's node) to the digest of the entry and the first node that
    /// wrote it.
    values: BTreeMap<(u64, u64, u64), (u64, u64)>,
}

impl OneValuePerBallot {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `node` wrote this entry to its log.
    pub fn observe(&mut self, node: u64, entry: &Entry) -> Result<(), Violation> {
        let key = (entry.index, entry.round, entry.node);
        let (digest, by) = *self.values.entry(key).or_insert((entry.digest, node));
        if digest == entry.digest {
            return Ok(());
        }
        let detail = format!("node {node} wrote {entry}, where node {by} wrote digest {digest:016x}");
        Err(Violation::new(PROPERTY, detail))
    }

    /// Forgets indices below `index`, to bound memory in long runs.
    pub fn forget_below(&mut self, index: u64) {
        self.values = self.values.split_off(&(index, 0, 0));
    }
}
