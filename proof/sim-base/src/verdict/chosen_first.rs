//! Property **ChosenFirst**: an entry is committed only after it was chosen.
//!
//! For every slot, the check runs a learner of single-decree Paxos ([`quorate_synod::Learner`]), which sees
//! only what nodes have accepted *durably*. When an entry is first committed by any node, this learner must
//! already have learned its value. That is, a quorum of voters must hold the value, all under one ballot. The
//! leader need not be among these voters, since its own disk may be the slowest. Source: Lamport 2001, §2.3,
//! and Raft §5.3: "a log entry is committed once … replicated on a majority". The same is true for Zab.
//!
//! The learner is fed only the acceptances of the committed value, because another value can be on the disks
//! of a quorum without having been chosen. That happens in two ways:
//!
//! * The membership was different when the other value was accepted.
//! * In a dense log (Raft, Zab), a later leader replicated an old entry, which kept its original ballot
//!   (Raft, figure 8).
//!
//! In a dense log, an acceptance counts only if it also has the ballot of the committed entry. A separate
//! property, ChosenStays, says that a chosen value is never replaced.
//!
//! Quorums are defined by the current membership of the committing node. An acceptance still counts if the
//! accepting node's disk fails later.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::{Ballot, Entry, Membership, NodeId, Recovered, Seq, WriteOp};
use quorate_synod::{Learner, Message, Proposal};

/// An accepted entry: index, ballot, digest of the content.
type Accepted = (u64, Ballot, u64);

/// Checks that a group commits an entry only after a quorum has durably accepted it; see the [module](self).
#[derive(Default)]
pub struct ChosenFirst {
    /// The writes of each node that may not be durable yet.
    under_way: BTreeMap<u64, VecDeque<(Seq, Vec<Accepted>)>>,
    /// For each slot that is not committed yet, the acceptances that are durable.
    slots: BTreeMap<u64, Vec<(NodeId, Proposal<u64>)>>,
    /// The last slot that has been committed and checked.
    committed: u64,
}

impl ChosenFirst {
    pub fn written(&mut self, node: u64, seq: Seq, ops: &[WriteOp], digest: impl Fn(&Entry) -> u64) {
        let mut accepted = Vec::new();
        for op in ops {
            if let WriteOp::Append(entries) | WriteOp::Put(entries) = op {
                accepted.extend(entries.iter().map(|entry| accepted_of(entry, &digest)));
            }
        }
        if !accepted.is_empty() {
            self.under_way.entry(node).or_default().push_back((seq, accepted));
        }
    }

    /// Records that all writes of a node up to `upto` are durable.
    pub fn durable(&mut self, node: u64, upto: Seq) {
        let waiting = self.under_way.entry(node).or_default();
        let mut accepted = Vec::new();
        while let Some((_, written)) = waiting.pop_front_if(|(seq, _)| *seq <= upto) {
            accepted.extend(written);
        }
        self.accept(node, accepted);
    }

    /// Records that a node has restarted and recovered the state `found`, which may contain writes that
    /// reached the disk although their completion was never reported.
    pub fn restarted(&mut self, node: u64, found: &Recovered, digest: impl Fn(&Entry) -> u64) {
        self.under_way.remove(&node);
        self.accept(node, found.entries.iter().map(|entry| accepted_of(entry, &digest)).collect());
    }

    fn accept(&mut self, node: u64, accepted: Vec<Accepted>) {
        for (index, ballot, value) in accepted {
            if index > self.committed {
                let proposal = Proposal { ballot, value };
                self.slots.entry(index).or_default().push((NodeId(node), proposal));
            }
        }
    }

    /// Checks that the value with this digest was chosen before a node commits it at `index`. `ballot` is the
    /// entry's ballot in a dense log, and `None` in a sparse one. The quorum is taken from `membership`.
    pub fn committed(
        &mut self,
        index: u64,
        ballot: Option<Ballot>,
        digest: u64,
        membership: &Membership,
    ) -> Result<(), String> {
        if index <= self.committed {
            return Ok(());
        }
        let accepted = self.slots.remove(&index).unwrap_or_default();
        self.slots = self.slots.split_off(&index);
        self.committed = index;
        let mut learner = Learner::new();
        let counts = |proposal: &Proposal<u64>| {
            proposal.value == digest && ballot.is_none_or(|ballot| proposal.ballot == ballot)
        };
        for (node, proposal) in accepted.iter().filter(|(_, proposal)| counts(proposal)) {
            learner.receive(*node, &Message::Accepted(proposal.clone()), membership);
        }
        if learner.chosen().is_some() {
            return Ok(());
        }
        let describe = |(node, proposal): &(NodeId, Proposal<u64>)| {
            format!("node {node}: digest {:016x} under {}", proposal.value, proposal.ballot)
        };
        let durable: Vec<String> = accepted.iter().map(describe).collect();
        let durable = if durable.is_empty() { "nothing".into() } else { durable.join(", ") };
        let voters = membership.voters().nodes();
        Err(format!(
            "slot {index} is committed with digest {digest:016x}, which was not chosen by {voters:?}; durable: {durable}"
        ))
    }
}

fn accepted_of(entry: &Entry, digest: impl Fn(&Entry) -> u64) -> Accepted {
    (entry.id.index.0, entry.id.ballot, digest(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_protocol::{EntryKind, Index, LogId};

    fn put(index: u64, round: u64, value: u8) -> WriteOp {
        let id = LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) };
        WriteOp::Put(vec![Entry { id, kind: EntryKind::Command, data: Bytes::from(vec![value]) }])
    }

    fn digest(entry: &Entry) -> u64 {
        u64::from(entry.data[0])
    }

    /// Commits value 7 in slot 1 after these writes, of which the first `durable` are durable.
    fn commit(writes: &[(u64, WriteOp)], durable: usize, membership: &Membership) -> Result<(), String> {
        let mut observer = ChosenFirst::default();
        for (at, (node, op)) in writes.iter().enumerate() {
            observer.written(*node, Seq(1), std::slice::from_ref(op), digest);
            if at < durable {
                observer.durable(*node, Seq(1));
            }
        }
        observer.committed(1, None, 7, membership)
    }

    #[test]
    fn a_committed_value_is_durable_at_a_quorum_under_one_ballot() {
        let three = Membership::new([NodeId(1), NodeId(2), NodeId(3)], []);
        let both = [(1, put(1, 4, 7)), (2, put(1, 4, 7))];
        assert_eq!(commit(&both, 2, &three), Ok(()));
        assert!(commit(&both, 1, &three).is_err(), "the second write is not durable");
        let mixed = [(1, put(1, 4, 7)), (2, put(1, 5, 7))];
        assert!(commit(&mixed, 2, &three).is_err(), "acceptances under two ballots do not add up");
        let other = [(1, put(1, 4, 8)), (2, put(1, 4, 8)), (3, put(1, 3, 7))];
        let error = commit(&other, 3, &three).expect_err("another value");
        assert!(error.contains("not chosen by [NodeId(1)") && error.contains("0008 under 4@1"), "{error}");
        assert!(commit(&[], 0, &three).expect_err("none").contains("durable: nothing"));
        let five = Membership::new((1..=5).map(NodeId), []);
        assert!(commit(&both, 2, &five).is_err());
        assert_eq!(commit(&both, 2, &five.with_write_quorum(2)), Ok(()));
    }

    #[test]
    fn a_dense_log_may_replace_an_uncommitted_value_of_a_quorum() {
        let three = Membership::new([NodeId(1), NodeId(2), NodeId(3)], []);
        let under = |round| Some(Ballot { round, node: NodeId(1) });
        for (ballot, right) in [(None, true), (under(5), true), (under(4), false), (under(6), false)] {
            let mut observer = ChosenFirst::default();
            for (seq, node, round, value) in [(1, 1, 4, 8), (1, 2, 4, 8), (2, 2, 5, 7), (1, 3, 5, 7)] {
                observer.written(node, Seq(seq), &[put(1, round, value)], digest);
                observer.durable(node, Seq(seq));
            }
            assert_eq!(observer.committed(1, ballot, 7, &three).is_ok(), right, "{ballot:?}");
        }
    }

    #[test]
    fn writes_recovered_after_a_restart_count_and_lost_ones_still_do() {
        let three = Membership::new([NodeId(1), NodeId(2), NodeId(3)], []);
        let WriteOp::Put(entries) = put(1, 4, 7) else { unreachable!("it puts") };
        let mut observer = ChosenFirst::default();
        observer.written(1, Seq(1), &[put(1, 4, 7)], digest);
        observer.written(2, Seq(1), &[put(1, 4, 7)], digest);
        observer.durable(2, Seq(1));
        // Node 1's write had reached the disk, but the power failed before that was reported.
        observer.restarted(1, &Recovered { entries, ..Recovered::default() }, digest);
        observer.restarted(2, &Recovered::default(), digest);
        assert_eq!(observer.committed(1, None, 7, &three), Ok(()));
        assert_eq!(observer.committed(1, None, 9, &three), Ok(()), "only the first commit is checked");
    }
}
