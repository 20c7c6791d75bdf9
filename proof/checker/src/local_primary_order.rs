//! Property **LocalPrimaryOrder**: the proposals of one leader are delivered in the order in which it made
//! them, and without gaps.
//!
//! Source: Junqueira and others, "Zab" (DSN 2011), §III: "if a primary broadcasts (v, z) before it broadcasts
//! (v', z'), then a process that delivers (v', z') must also deliver (v, z) before (v', z')". Raft has this
//! property, too. Multi-Paxos does not: if a leader fails with two proposals in flight, a later leader may
//! find only the second (§II of that paper). This is the main difference between Zab and Paxos.
//!
//! The checker must be given every commit, and the entries that each leader writes under its own ballot, in
//! the order of writing.

use crate::Violation;
use crate::log::{Ballot, Entry};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

const PROPERTY: &str = "LocalPrimaryOrder";

/// Checks that each leader's proposals are delivered (committed) in the order it made them, without gaps.
#[derive(Clone, Debug, Default)]
pub struct LocalPrimaryOrder {
    proposed: BTreeMap<Ballot, Vec<Entry>>,
    delivered: BTreeMap<u64, Entry>,
}

impl LocalPrimaryOrder {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that the leader of the entry's ballot proposed the entry.
    pub fn observe_proposal(&mut self, entry: &Entry) {
        let ballot = Ballot { round: entry.round, node: entry.node };
        self.proposed.entry(ballot).or_default().push(*entry);
    }

    /// Records that `node` learned that this entry is committed. The commits of all earlier entries must have
    /// been recorded first.
    pub fn observe_commit(&mut self, node: u64, entry: &Entry) -> Result<(), Violation> {
        if self.delivered.insert(entry.index, *entry).is_some() {
            return Ok(());
        }
        let ballot = Ballot { round: entry.round, node: entry.node };
        let Some(proposed) = self.proposed.get(&ballot) else { return Ok(()) };
        let at = proposed.iter().rposition(|known| known == entry);
        let Some(before) = at.and_then(|at| at.checked_sub(1)).map(|at| proposed[at]) else { return Ok(()) };
        if before.index < entry.index && self.delivered.get(&before.index) == Some(&before) {
            return Ok(());
        }
        let detail = format!(
            "node {node} delivers {entry}, and not before it what its leader proposed before, {before}"
        );
        Err(Violation::new(PROPERTY, detail))
    }
}
