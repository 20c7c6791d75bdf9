//! The properties that the search checks, and the history that they need: which nodes have led, and what was
//! committed.
//!
//! The history is kept in *history variables*, as in the TLA+ specification of Ongaro's dissertation: they
//! are part of the state of the world, but no node sees them. Two worlds with equal nodes but different
//! histories count as different states.
//!
//! | property | checked |
//! |---|---|
//! | ElectionSafety | when a node becomes the leader: no other node has led this round |
//! | LeaderCompleteness | when a node becomes the leader, and at every commit: leaders of later rounds have the entry |
//! | StateMachineSafety | at every commit: no other entry was ever committed at this index |
//! | Durable commit | at every commit: the entry is on the disks of a quorum |
//! | LogMatching | in every state: logs that share an entry are equal up to it |
//! | OneValuePerBallot | for sparse logs instead of LogMatching: nodes that accepted a slot under the same ballot accepted the same value |
//!
//! In a sparse log (Paxos), an entry can be accepted again under a later ballot. So entries of such logs are
//! identified by index and content alone. Also, several nodes may lead in the same round, each with its own
//! ballot. For these logs, "round" in this file therefore means the [rank](crate::node::rank) of a ballot, a
//! number that combines its round and its node's id. So ElectionSafety holds trivially for them.

use std::collections::BTreeSet;

pub(crate) type EntryNumber = u32;

/// The part of a node's state that the property checks examine.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub id: u64,
    /// The log in memory, from index 1, as the interned numbers of its entries.
    pub log: Vec<EntryNumber>,
    /// For a Paxos log, the accepted entries. Each is a tuple of its index, its ballot as a number, and the
    /// entry.
    pub accepted: Vec<(u64, u64, EntryNumber)>,
    /// The log on disk.
    pub disk: Vec<EntryNumber>,
    /// The [rank](crate::node::rank) of the node's ballot, or `None` if the node is not a leader. For dense
    /// logs, the rank is the round.
    pub leads: Option<u64>,
    /// Whether the node acts as a leader. It may do so before its vote for itself is durable.
    pub acts_as_leader: bool,
    /// The [rank](crate::node::rank) of the node's current ballot, which for dense logs is the round.
    pub round: u64,
    /// The round of the node's current ballot. Unlike `round`, it is never combined with a node id, even for
    /// sparse logs.
    pub round_number: u64,
    /// The voters as a bit set. During a joint membership there is a second set, for the outgoing voters.
    pub quorums: Vec<u32>,
    /// The number of writes that are not durable.
    pub pending: usize,
    /// A human-readable description.
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    leaders: Vec<(u64, u64)>,
    /// The committed log. Each entry is paired with the round in which a node first committed it.
    committed: Vec<(EntryNumber, u64)>,
    pub violation: Option<String>,
}

impl History {
    /// Creates a history with the given past leaders, each a pair of a round and a node id.
    pub fn after(leaders: impl Iterator<Item = (u64, u64)>) -> Self {
        let leaders: BTreeSet<(u64, u64)> = leaders.collect();
        History { leaders: leaders.into_iter().collect(), ..History::default() }
    }

    /// Reports a violation. Only the first is kept.
    pub fn violate(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn leads(&mut self, node: &View, round: u64, name: impl Fn(EntryNumber) -> String) {
        match self.leaders.iter().find(|(known, _)| *known == round) {
            Some(&(_, first)) if first != node.id => {
                self.violate(format!("ElectionSafety: {first} and {} both lead round {round}", node.id));
            }
            Some(_) => {}
            None => {
                self.leaders.push((round, node.id));
                self.leaders.sort_unstable();
            }
        }
        let missing = self.committed.iter().find(|(entry, by)| *by < round && !node.log.contains(entry));
        if let Some(&(entry, by)) = missing {
            self.violate(format!(
                "LeaderCompleteness: {} leads round {round} without {}, committed in round {by}",
                node.id,
                name(entry)
            ));
        }
    }

    /// Records that `nodes[by]` commits `entry` at `index`, and checks the properties of a commit.
    pub fn commits(
        &mut self,
        by: usize,
        index: u64,
        entry: EntryNumber,
        nodes: &[&View],
        name: impl Fn(EntryNumber) -> String,
    ) {
        let (id, round) = (nodes[by].id, nodes[by].round);
        let at = index as usize - 1;
        if let Some(&(known, _)) = self.committed.get(at) {
            if known != entry {
                self.violate(format!(
                    "StateMachineSafety: at index {index} {} was committed, and {id} commits {}",
                    name(known),
                    name(entry)
                ));
            }
            return;
        }
        if at > self.committed.len() {
            return self.violate(format!("{id} commits {} before the preceding entries", name(entry)));
        }
        self.committed.push((entry, round));
        let holding = nodes.iter().filter(|node| node.disk.contains(&entry)).map(|node| 1u32 << node.id);
        let holding: u32 = holding.sum();
        let majority = |voters: &u32| (voters & holding).count_ones() * 2 > voters.count_ones();
        if !nodes[by].quorums.iter().all(majority) {
            self.violate(format!(
                "Durable commit: {id} commits {} with {} disks holding it",
                name(entry),
                holding.count_ones()
            ));
        }
        let without =
            |node: &&&View| node.leads.is_some_and(|leads| leads > round) && !node.log.contains(&entry);
        if let Some(node) = nodes.iter().find(without) {
            self.violate(format!(
                "LeaderCompleteness: {id} commits {} in round {round}, {} leads round {} without it",
                name(entry),
                node.id,
                node.leads.unwrap_or(0)
            ));
        }
    }
}

/// Checks Raft's LogMatching property: if the two logs share an entry, they must be equal up to that entry.
/// Two entries count as shared if their `EntryNumber`s are equal, or if `same_name` says that they have the
/// same id despite different values.
pub(crate) fn logs_match(
    a: &[EntryNumber],
    b: &[EntryNumber],
    same_name: impl Fn(EntryNumber, EntryNumber) -> bool,
) -> bool {
    let shared = a.iter().zip(b).rposition(|(&a, &b)| a == b || same_name(a, b));
    shared.is_none_or(|last| a[..=last] == b[..=last])
}

/// Returns true if two nodes never accepted different values in one slot under one ballot.
pub(crate) fn ballots_agree(a: &View, b: &View) -> bool {
    let contradicts = |(index, ballot, entry): &(u64, u64, EntryNumber)| {
        let same = |other: &&(u64, u64, EntryNumber)| (other.0, other.1) == (*index, *ballot);
        b.accepted.iter().find(same).is_some_and(|other| other.2 != *entry)
    };
    !a.accepted.iter().any(contradicts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(id: u64, round: u64, leads: bool, log: &[u32]) -> View {
        View {
            id,
            log: log.to_vec(),
            accepted: Vec::new(),
            disk: log.to_vec(),
            leads: leads.then_some(round),
            acts_as_leader: leads,
            round,
            round_number: round,
            quorums: vec![0b1110],
            pending: 0,
            text: String::new(),
        }
    }

    fn name(entry: u32) -> String {
        format!("e{entry}")
    }

    #[track_caller]
    fn wrong(history: &History, property: &str) {
        assert!(
            history.violation.as_ref().is_some_and(|what| what.starts_with(property)),
            "{:?}",
            history.violation
        );
    }

    #[test]
    fn a_round_has_one_leader() {
        let mut history = History::default();
        history.leads(&view(1, 2, true, &[]), 2, name);
        history.leads(&view(1, 2, true, &[]), 2, name);
        assert_eq!(history.violation, None);
        history.leads(&view(2, 2, true, &[]), 2, name);
        wrong(&history, "ElectionSafety");
    }

    #[test]
    fn leaders_have_all_committed_entries() {
        let nodes = [view(1, 1, true, &[7]), view(2, 1, false, &[7]), view(3, 1, false, &[])];
        let all: Vec<&View> = nodes.iter().collect();
        let mut history = History::default();
        history.commits(0, 1, 7, &all, name);
        assert_eq!(history.violation, None);
        let mut complete = history.clone();
        complete.leads(&view(2, 2, true, &[7]), 2, name);
        assert_eq!(complete.violation, None);
        history.leads(&view(3, 2, true, &[]), 2, name);
        wrong(&history, "LeaderCompleteness");
        // It is also a violation if an old leader commits an entry that an existing later leader lacks.
        let nodes = [view(1, 1, true, &[7]), view(2, 1, false, &[7]), view(3, 2, true, &[])];
        let mut history = History::default();
        history.commits(0, 1, 7, &nodes.iter().collect::<Vec<_>>(), name);
        wrong(&history, "LeaderCompleteness");
    }

    #[test]
    fn committed_entries_never_change_and_are_durable_at_a_quorum() {
        let nodes = [view(1, 1, true, &[7]), view(2, 1, false, &[7]), view(3, 1, false, &[])];
        let all: Vec<&View> = nodes.iter().collect();
        let mut history = History::default();
        history.commits(0, 1, 7, &all, name);
        history.commits(1, 1, 7, &all, name);
        assert_eq!(history.violation, None);
        let mut other = history.clone();
        other.commits(1, 1, 8, &all, name);
        wrong(&other, "StateMachineSafety");
        history.commits(0, 2, 9, &all, name);
        wrong(&history, "Durable commit");
        let mut early = History::default();
        early.commits(0, 2, 7, &all, name);
        wrong(&early, "1 commits e7 before");
    }

    #[test]
    fn a_ballot_has_one_value_per_slot() {
        let with =
            |accepted: &[(u64, u64, u32)]| View { accepted: accepted.to_vec(), ..view(1, 1, false, &[]) };
        let a = with(&[(1, 17, 5), (2, 17, 6)]);
        assert!(ballots_agree(&a, &with(&[(1, 17, 5), (2, 33, 7)])));
        assert!(!ballots_agree(&a, &with(&[(2, 17, 7)])));
    }

    #[test]
    fn logs_that_share_an_entry_are_equal_up_to_it() {
        let never = |_, _| false;
        assert!(logs_match(&[1, 2], &[1, 3], never) && logs_match(&[1], &[2, 3], never));
        assert!(!logs_match(&[1, 2], &[3, 2], never));
        assert!(!logs_match(&[1, 2], &[1, 3], |a, b| (a, b) == (2, 3)), "one name, two values");
    }
}
