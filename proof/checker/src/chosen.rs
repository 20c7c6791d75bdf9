//! Property **ChosenStays**: once a value is chosen in a slot, no node accepts a different value there under
//! a later ballot.
//!
//! Source: Lamport, "Paxos Made Simple" (2001), §2.2, P2a: "if a proposal with value v is chosen, then every
//! higher-numbered proposal accepted by any acceptor has value v". For Raft and Zab the property follows from
//! LeaderCompleteness; for Paxos it is the purpose of phase 1. This checker looks at what acceptors write,
//! not at what leaders believe.
//!
//! The checker is given every entry that any node writes to its log, and every commit, in any order. Each
//! commit comes with the ballot that the committing node had promised when it learned of the commit. The
//! value may have been chosen under an earlier ballot than that. This makes the check weaker, but never
//! wrong.

use crate::Violation;
use crate::log::{Ballot, Entry};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

const PROPERTY: &str = "ChosenStays";

/// Everything that any node has accepted or committed in one slot.
#[derive(Clone, Debug, Default)]
struct Slot {
    /// The lowest ballot by which a value is known to have been chosen, and the digest of that value.
    chosen: Option<(Ballot, u64)>,
    /// Each accepted value, with the first node that accepted it.
    accepted: Vec<(u64, Entry)>,
}

/// Checks that once a value is chosen in a slot, no node accepts another one there under a later ballot.
#[derive(Clone, Debug, Default)]
pub struct ChosenStays {
    slots: BTreeMap<u64, Slot>,
}

impl ChosenStays {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `node` wrote this entry to its log.
    pub fn observe_accept(&mut self, node: u64, entry: &Entry) -> Result<(), Violation> {
        let slot = self.slots.entry(entry.index).or_default();
        if !slot.accepted.iter().any(|(_, known)| known == entry) {
            slot.accepted.push((node, *entry));
        }
        agrees(slot, node, entry)
    }

    /// Records that a node has learned that `entry` is chosen. `ballot` is the ballot that the node had
    /// promised at that time.
    pub fn observe_commit(&mut self, ballot: impl Into<Ballot>, entry: &Entry) -> Result<(), Violation> {
        let ballot = ballot.into();
        let slot = self.slots.entry(entry.index).or_default();
        let earliest = slot.chosen.map_or(ballot, |(known, _)| known.min(ballot));
        slot.chosen = Some((earliest, entry.digest));
        slot.accepted.iter().try_for_each(|(node, entry)| agrees(slot, *node, entry))
    }

    /// Forgets indices below `index`, to bound memory in long runs.
    pub fn forget_below(&mut self, index: u64) {
        self.slots = self.slots.split_off(&index);
    }
}

fn agrees(slot: &Slot, node: u64, entry: &Entry) -> Result<(), Violation> {
    let Some((ballot, digest)) = slot.chosen else { return Ok(()) };
    let under = Ballot { round: entry.round, node: if ballot.node == 0 { 0 } else { entry.node } };
    if under <= ballot || entry.digest == digest {
        return Ok(());
    }
    let detail = format!("node {node} accepted {entry}; by ballot {ballot}, digest {digest:016x} was chosen");
    Err(Violation::new(PROPERTY, detail))
}
