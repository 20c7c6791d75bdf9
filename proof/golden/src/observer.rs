//! The observer sees every replica, disk and message, and checks the properties of the whole group.
//!
//! In dense logs (Raft, Zab) two entries are equal only if their ballots are equal too, and each round has at
//! most one leader. Sparse logs (Multi-Paxos) rewrite an entry's ballot in place, so their entries are
//! compared only by kind and content. There, each ballot (round and node) has at most one leader, and
//! [`Slots`] checks the properties of Paxos for each slot.
//!
//! Two properties look true but are not, and so are not checked:
//!
//! * "No voter's log is more up to date than that of the candidate it elected." The logs may have changed
//!   since the vote, by truncation.
//! * "A committed entry is never truncated anywhere." A minority that has not heard of the new term may still
//!   obey an old leader, whose entries then overwrite the committed entry on those nodes.

use std::collections::BTreeMap;

use quorate_protocol::{Ballot, Entry, Index, LogId, Membership, NodeId, ReadId};

use crate::disk::{LogView, same_value};
use crate::slots::Slots;

#[derive(Clone, Debug)]
pub struct Committed {
    pub entry: Entry,
    /// When the entry was committed. In a dense log, this is the round of the first node that reported the
    /// commit. In a sparse log (Paxos), it is the ballot at which the entry was chosen.
    pub at: Ballot,
}

#[derive(Debug, Default)]
pub struct Observer {
    sparse: bool,
    /// The leader of each round. In sparse logs (Paxos), the leader of each ballot.
    pub leaders: BTreeMap<Ballot, NodeId>,
    /// The committed log, from index 1.
    pub committed: Vec<Committed>,
    /// Every entry ever written to a dense log, with the id of its predecessor.
    written: BTreeMap<LogId, (LogId, Entry)>,
    /// The entries written to sparse logs (those of Paxos, which may have holes).
    slots: Slots,
    /// Maps a voter and a round to the candidate to which that voter sent its vote.
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// The commit index at the time each read was requested, by node, incarnation and read.
    floors: BTreeMap<(NodeId, u64, ReadId), Index>,
}

impl Observer {
    pub fn new(sparse: bool) -> Self {
        Observer { sparse, ..Observer::default() }
    }

    /// Returns the group's commit index.
    pub fn commit(&self) -> Index {
        Index(self.committed.len() as u64)
    }

    /// Returns the part of a ballot that identifies one leader's period: the whole ballot for sparse logs
    /// (Paxos), and only its round for dense logs.
    pub(crate) fn rank(&self, ballot: Ballot) -> Ballot {
        if self.sparse { ballot } else { Ballot { round: ballot.round, node: NodeId(0) } }
    }

    fn same(&self, a: &Entry, b: &Entry) -> bool {
        if self.sparse { same_value(a, b) } else { a == b }
    }

    /// Records that a node leads in `round`. Fails if that round already has another leader, or if `log`
    /// lacks an entry that was committed under an earlier leader.
    pub fn leads(&mut self, node: NodeId, round: u64, log: &LogView) -> Result<(), String> {
        let rank = self.rank(Ballot { round, node });
        let first = *self.leaders.entry(rank).or_insert(node);
        if first != node {
            return Err(format!("ElectionSafety: {first} and {node} both lead in round {round}"));
        }
        match self.committed.iter().find(|c| c.at < rank && !log.covers(&c.entry)) {
            Some(c) => Err(format!(
                "LeaderCompleteness: {node} leads in round {round} without {}, committed in round {}",
                c.entry.id, c.at.round
            )),
            None => Ok(()),
        }
    }

    /// Records that entries are written after `before`, replacing what followed it.
    pub fn writes(&mut self, mut before: LogId, entries: &[Entry]) -> Result<(), String> {
        for entry in entries {
            let known = self.written.entry(entry.id).or_insert_with(|| (before, entry.clone()));
            if known.0 != before {
                return Err(format!("LogMatching: {} follows {} and {before}", entry.id, known.0));
            }
            if known.1 != *entry {
                return Err(format!("LogMatching: {} has two values", entry.id));
            }
            before = entry.id;
        }
        Ok(())
    }

    /// Records that a node that has promised `promised` writes entries into its slots.
    pub fn puts(&mut self, node: NodeId, promised: Ballot, entries: &[Entry]) -> Result<(), String> {
        entries.iter().try_for_each(|entry| self.slots.writes(node, promised, entry))
    }

    /// Records that these entries have reached the node's disk.
    pub fn durable(&mut self, node: NodeId, entries: &[Entry]) {
        entries.iter().for_each(|entry| self.slots.durable(node, entry));
    }

    /// Records that a node in `round` reports these entries as committed. Returns those that were not yet
    /// known to be committed.
    pub fn commits(&mut self, node: NodeId, round: u64, entries: &[Entry]) -> Result<Vec<Entry>, String> {
        let mut news = Vec::new();
        for entry in entries {
            let at = entry.id.index.0 as usize - 1;
            match self.committed.get(at) {
                Some(known) if !self.same(&known.entry, entry) => {
                    return Err(format!(
                        "StateMachineSafety: the committed index {} changes value: {} was committed, {node} commits {}",
                        entry.id.index, known.entry.id, entry.id
                    ));
                }
                Some(_) => {}
                None if at == self.committed.len() => {
                    let at = self.rank(Ballot { round, node });
                    self.committed.push(Committed { entry: entry.clone(), at });
                    news.push(entry.clone());
                }
                None => return Err(format!("{node} commits {} before what precedes it", entry.id)),
            }
        }
        Ok(news)
    }

    /// Checks two properties of a newly committed entry. It must be on the disks of a quorum of `membership`,
    /// the committing node's membership. It must also be in the log of every current leader of a later round.
    /// `held` returns true if a node's disk has the entry, and is used only for dense logs.
    pub fn holds<'a>(
        &mut self,
        entry: &Entry,
        membership: &Membership,
        held: impl Fn(NodeId) -> bool,
        leaders: impl Iterator<Item = (NodeId, Ballot, &'a LogView)>,
    ) -> Result<(), String> {
        let at = entry.id.index.0 as usize - 1;
        if self.sparse {
            self.committed[at].at = self.slots.chosen(entry, membership)?;
        } else if !membership.has_write_quorum(held) {
            return Err(format!("Durable commit: {} is committed, and no quorum's disks hold it", entry.id));
        }
        let at = self.committed[at].at;
        for (node, leads, log) in leaders {
            if self.rank(leads) > at && !log.covers(entry) {
                return Err(format!(
                    "LeaderCompleteness: {} is committed in round {}, {node} leads in {} without it",
                    entry.id, at.round, leads.round
                ));
            }
        }
        Ok(())
    }

    /// Records that `voter` sends a vote. Fails if it has voted for another node in the same round.
    pub fn votes(&mut self, voter: NodeId, vote: Ballot) -> Result<(), String> {
        let first = *self.votes.entry((voter, vote.round)).or_insert(vote.node);
        match first == vote.node {
            true => Ok(()),
            false => Err(format!("{voter} votes for {first} and for {} in round {}", vote.node, vote.round)),
        }
    }

    pub fn asked(&mut self, node: NodeId, life: u64, read: ReadId) {
        self.floors.insert((node, life, read), self.commit());
    }

    /// Records that a read has failed.
    pub fn failed(&mut self, node: NodeId, life: u64, read: ReadId) -> Result<(), String> {
        match self.floors.remove(&(node, life, read)) {
            Some(_) => Ok(()),
            None => Err(format!("{node} fails the read {}, which is answered or unasked", read.0)),
        }
    }

    /// Checks that a read is answered only once, and that `index` covers everything that was committed when
    /// the read was requested.
    pub fn answered(&mut self, node: NodeId, life: u64, read: ReadId, index: Index) -> Result<(), String> {
        let Some(floor) = self.floors.remove(&(node, life, read)) else {
            return Err(format!("{node} answers the read {} twice or unasked", read.0));
        };
        match index >= floor {
            true => Ok(()),
            false => Err(format!(
                "Linearizable reads: {node} reads at {index} what was asked after {floor} was committed"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::EntryKind;
    use std::slice::from_ref;

    fn entry(index: u64, round: u64, data: &'static str) -> Entry {
        let id = LogId { ballot: Ballot { round, node: NodeId(round) }, index: Index(index) };
        Entry { id, kind: EntryKind::Command, data: data.into() }
    }

    fn log(entries: &[Entry]) -> LogView {
        LogView { entries: entries.to_vec(), ..LogView::default() }
    }

    fn broken<T: std::fmt::Debug>(checked: Result<T, String>, property: &str) {
        let what = checked.expect_err("the property is broken");
        assert!(what.contains(property), "{what}");
    }

    #[test]
    fn one_leader_to_a_round_and_one_vote_to_a_voter() {
        let mut observer = Observer::default();
        assert_eq!(observer.leads(NodeId(1), 3, &log(&[])), Ok(()));
        assert_eq!(observer.leads(NodeId(1), 3, &log(&[])), Ok(()));
        broken(observer.leads(NodeId(2), 3, &log(&[])), "ElectionSafety");
        let vote = |node| Ballot { round: 3, node: NodeId(node) };
        assert_eq!(observer.votes(NodeId(2), vote(1)), Ok(()));
        assert_eq!(observer.votes(NodeId(2), vote(1)), Ok(()), "the same vote may be repeated");
        broken(observer.votes(NodeId(2), vote(3)), "votes for 1 and for 3");
    }

    #[test]
    fn an_entry_has_one_value_and_one_predecessor() {
        let mut observer = Observer::default();
        let [a, b, c] = [entry(1, 1, "a"), entry(1, 2, "b"), entry(2, 2, "c")];
        assert_eq!(observer.writes(LogId::default(), from_ref(&a)), Ok(()));
        assert_eq!(observer.writes(a.id, from_ref(&c)), Ok(()));
        broken(observer.writes(LogId::default(), &[b, c]), "LogMatching");
        broken(observer.writes(LogId::default(), &[entry(1, 1, "z")]), "two values");
    }

    #[test]
    fn what_is_committed_stays_and_later_leaders_have_it() {
        let mut observer = Observer::default();
        let a = entry(1, 1, "a");
        assert_eq!(observer.commits(NodeId(1), 1, from_ref(&a)).map(|news| news.len()), Ok(1));
        assert_eq!(observer.commits(NodeId(2), 1, from_ref(&a)).map(|news| news.len()), Ok(0));
        broken(observer.commits(NodeId(2), 2, &[entry(1, 2, "b")]), "StateMachineSafety");
        broken(observer.commits(NodeId(2), 2, &[entry(3, 2, "b")]), "before what precedes it");
        broken(observer.leads(NodeId(2), 2, &log(&[])), "LeaderCompleteness");
        assert_eq!(observer.leads(NodeId(3), 3, &log(&[a])), Ok(()));
    }

    #[test]
    fn a_commit_needs_a_quorum_of_disks() {
        let (mut observer, a) = (Observer::default(), entry(1, 1, "a"));
        observer.commits(NodeId(1), 1, from_ref(&a)).expect("the first entry");
        let three = Membership::new((1..=3).map(NodeId), []);
        assert_eq!(observer.holds(&a, &three, |node| node.0 < 3, std::iter::empty()), Ok(()));
        broken(observer.holds(&a, &three, |node| node.0 < 2, std::iter::empty()), "Durable commit");
        let empty = LogView::default();
        let later = [(NodeId(3), Ballot { round: 2, node: NodeId(3) }, &empty)];
        broken(observer.holds(&a, &three, |_| true, later.into_iter()), "LeaderCompleteness");
    }

    /// Covers two leaders in a round, the same value under different ballots, and a chosen value that
    /// a later leader lacks.
    #[test]
    fn sparse_logs_are_compared_by_value_and_their_leaders_by_ballot() {
        let mut observer = Observer::new(true);
        let sparse = |entries: &[Entry]| LogView { sparse: true, ..log(entries) };
        assert_eq!(observer.leads(NodeId(1), 1, &sparse(&[])), Ok(()));
        assert_eq!(observer.leads(NodeId(2), 1, &sparse(&[])), Ok(()));
        let (a, again) = (entry(1, 1, "a"), entry(1, 4, "a"));
        for node in [NodeId(1), NodeId(2)] {
            assert_eq!(observer.puts(node, Ballot::default(), from_ref(&a)), Ok(()));
            observer.durable(node, from_ref(&a));
        }
        assert_eq!(observer.commits(NodeId(1), 3, from_ref(&again)).map(|news| news.len()), Ok(1));
        let three = Membership::new((1..=3).map(NodeId), []);
        assert_eq!(observer.holds(&again, &three, |_| false, std::iter::empty()), Ok(()));
        assert_eq!(observer.committed[0].at, a.id.ballot, "chosen at the lowest ballot a quorum had it at");
        assert_eq!(observer.commits(NodeId(2), 1, from_ref(&a)).map(|news| news.len()), Ok(0));
        broken(observer.commits(NodeId(2), 1, &[entry(1, 1, "b")]), "StateMachineSafety");
        assert_eq!(observer.leads(NodeId(3), 5, &sparse(&[again])), Ok(()));
        broken(observer.leads(NodeId(3), 6, &sparse(&[])), "LeaderCompleteness");
    }

    #[test]
    fn a_read_sees_what_was_committed_when_it_was_asked() {
        let mut observer = Observer::default();
        observer.asked(NodeId(1), 1, ReadId(1));
        observer.commits(NodeId(1), 1, &[entry(1, 1, "a")]).expect("the first entry");
        assert_eq!(observer.answered(NodeId(1), 1, ReadId(1), Index(0)), Ok(()), "asked before");
        broken(observer.answered(NodeId(1), 1, ReadId(1), Index(1)), "twice");
        observer.asked(NodeId(1), 1, ReadId(2));
        broken(observer.answered(NodeId(1), 1, ReadId(2), Index(0)), "Linearizable reads");
    }
}
