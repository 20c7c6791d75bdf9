//! Property **Integrity**: every committed entry was proposed by a leader, and is committed with the ballot
//! under which that leader proposed it.
//!
//! Source: Junqueira and others, "Zab" (DSN 2011), §III: "if some process delivers (v, z), then some process
//! has broadcast (v, z)". The property holds for Raft as well. It is not checked for Paxos, where a later
//! leader proposes an old value again under its own ballot.
//!
//! The checker is given every commit (Zab's *delivery*), and the entries that each leader writes under its
//! own ballot (Zab's *broadcasts*).

use crate::Violation;
use crate::log::Entry;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "Integrity";

#[derive(Clone, Debug, Default)]
pub struct Integrity {
    /// The proposed entries, by index and by the round and node of their ballot.
    proposed: BTreeMap<(u64, u64, u64), Entry>,
}

impl Integrity {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that the leader of the entry's ballot proposed the entry.
    pub fn observe_proposal(&mut self, entry: &Entry) {
        self.proposed.insert((entry.index, entry.round, entry.node), *entry);
    }

    /// Records that `node` learned that this entry is committed.
    pub fn observe_commit(&mut self, node: u64, entry: &Entry) -> Result<(), Violation> {
        match self.proposed.get(&(entry.index, entry.round, entry.node)) {
            Some(proposed) if proposed.digest == entry.digest => Ok(()),
            proposed => {
                let known = proposed.map_or_else(|| "nothing".into(), |proposed| format!("{proposed}"));
                let detail = format!("node {node} delivers {entry}; its leader proposed {known} there");
                Err(Violation::new(PROPERTY, detail))
            }
        }
    }

    /// Forgets indices below `index`, to bound memory in long runs.
    pub fn forget_below(&mut self, index: u64) {
        self.proposed = self.proposed.split_off(&(index, 0, 0));
    }
}
