//! Property **LeaderCompleteness**: a leader's log holds every entry committed in an earlier round.
//!
//! Source: Raft, fig. 3, "if a log entry is committed in a given term, then that entry will be present in the
//! logs of the leaders for all higher-numbered terms" (TLA+ `LeaderCompleteness`).
//!
//! The checker is given every commit, and each new leader's log as it was at the time of its election. A
//! commit may be reported late: a deposed leader can learn of it, from earlier acknowledgements, after its
//! successor was elected. The committed entry must be in the successor's log, too. So the logs of the latest
//! [`LEADERS_KEPT`] leaders are kept and checked again at every commit.
//!
//! The property also holds for Zab (PrimaryIntegrity: a primary has delivered what earlier epochs delivered
//! before it broadcasts) and for Multi-Paxos, where a leader with a quorum of promises has every chosen value
//! (Lamport 2001, §3). In Multi-Paxos a later leader proposes the value again under its own ballot, so only
//! contents must agree: use [`LeaderCompleteness::ignoring_ballots`].
//!
//! Caveat: for a commit, pass the round that the committing node was in when it learned of the commit. The
//! entry may have been committed in an earlier round than that. This makes the check weaker, but never wrong.

use crate::Violation;
use crate::log::{Ballot, Entry, Log};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;

const PROPERTY: &str = "LeaderCompleteness";

/// The number of elections whose logs are kept, to check commits that are learned late.
pub const LEADERS_KEPT: usize = 16;

/// The checker of LeaderCompleteness. It keeps the commits with their rounds, and the elected leaders with
/// their logs.
#[derive(Clone, Debug, Default)]
pub struct LeaderCompleteness {
    /// For each index, the earliest round in which it was seen committed, and the entry.
    committed: BTreeMap<u64, (Ballot, Entry)>,
    leaders: VecDeque<(Ballot, Log)>,
    ignore_ballots: bool,
}

impl LeaderCompleteness {
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a checker that compares only the contents of entries and ignores their ballots, as Paxos
    /// requires.
    pub fn ignoring_ballots() -> Self {
        Self { ignore_ballots: true, ..Self::default() }
    }

    /// Records that a node in round `round` saw `entry` committed.
    pub fn observe_commit(&mut self, round: impl Into<Ballot>, entry: Entry) -> Result<(), Violation> {
        let round = round.into();
        let known = self.committed.entry(entry.index).or_insert((round, entry));
        known.0 = known.0.min(round);
        let round = known.0;
        for (led, log) in self.leaders.iter().filter(|(led, _)| *led > round) {
            self.holds(log, *led, round, &entry)?;
        }
        Ok(())
    }

    /// Records that a node became the leader of `round`. `log` is its log at that moment, and names the node.
    pub fn observe_leader(&mut self, round: impl Into<Ballot>, log: Log) -> Result<(), Violation> {
        let round = round.into();
        for (committed, entry) in self.committed.values().filter(|(committed, _)| *committed < round) {
            self.holds(&log, round, *committed, entry)?;
        }
        if self.leaders.len() == LEADERS_KEPT {
            self.leaders.pop_front();
        }
        self.leaders.push_back((round, log));
        Ok(())
    }

    /// Forgets commits below `index`, to bound memory in long runs.
    pub fn forget_below(&mut self, index: u64) {
        self.committed = self.committed.split_off(&index);
    }

    fn holds(&self, log: &Log, led: Ballot, committed: Ballot, entry: &Entry) -> Result<(), Violation> {
        if entry.index <= log.snapshot_index {
            return Ok(());
        }
        let held = log.get(entry.index);
        let same = |held: &Entry| held == entry || self.ignore_ballots && held.digest == entry.digest;
        if held.is_some_and(same) {
            return Ok(());
        }
        let held = held.map_or_else(|| "nothing".into(), |held| format!("{held}"));
        let detail = format!(
            "node {}, leader of round {led}, holds {held} at index {}; round {committed} committed {entry}",
            log.node, entry.index
        );
        Err(Violation::new(PROPERTY, detail))
    }
}
