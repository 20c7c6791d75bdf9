//! The observers of the replicas in a run. They see all nodes at once, and check the properties of consensus.
//!
//! Each property is implemented in a file of its own in `quorate-checker`; this module passes the run's
//! events to these checkers. The following are checked during the run: ElectionSafety, LeaderCompleteness,
//! CommittedStable, StateHash, PromiseKept, OneValuePerBallot, ChosenStays, ChosenFirst, and the invariants
//! of every core; for protocols with dense logs also LogMatching, Integrity, LocalPrimaryOrder and
//! GlobalPrimaryOrder. The observers of the data are in [`super::store`]. This module also checks:
//!
//! | property | |
//! |---|---|
//! | TransferBeforeRemoval | if another voter responds, a leader tries to transfer its leadership before removing itself |
//! | ReplicaKept | no node removes a replica that votes in its group |
//!
//! In Paxos (`Caps::sparse_log`), a slot's value can be accepted again under a later ballot. So there,
//! entries are compared without their ballots. Also, there must be at most one leader per ballot (a round
//! number plus a node), instead of one per round number.

use std::collections::BTreeMap;

use quorate_checker::chosen::ChosenStays;
use quorate_checker::committed::Committed;
use quorate_checker::election::Elections;
use quorate_checker::global_primary_order::GlobalPrimaryOrder;
use quorate_checker::integrity::Integrity;
use quorate_checker::leader_completeness::LeaderCompleteness;
use quorate_checker::local_primary_order::LocalPrimaryOrder;
use quorate_checker::log::{Ballot as LogBallot, Entry as LogEntry, Log};
use quorate_checker::one_value_per_ballot::OneValuePerBallot;
use quorate_checker::promise::{Promise, PromiseKept};
use quorate_checker::state_hash::StateHash;
use quorate_checker::{Violation, digest, log_matching};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_protocol::{
    Ballot, Caps, Consensus, Entry, EntryKind, Membership, NodeId, Recovered, Seq, Status, WriteOp,
};

use super::chosen_first::ChosenFirst;
use super::store::{History, Transaction};

#[derive(Clone, Copy, Debug)]
pub struct ReplicaId {
    /// Identifies the replicated log. All replicas of a group have the same number.
    log: usize,
    node: u64,
}

/// The checkers that observe all replicas of a run. See the [module](self).
pub struct Checks {
    sparse: bool,
    groups: BTreeMap<usize, Group>,
    /// The site of each node, by node index. It is 0 unless the run tests atomic commit.
    group_of: Vec<usize>,
    last_timestamp: u64,
    /// The number of log indexes that were skipped when groups were rebuilt; see `Checks::rebuilt`.
    skipped: u64,
    /// The resolution of a node's clock (one tick), for the check that no lease ends early. `None` turns that
    /// check off, in runs where clocks may jump.
    pub(super) clock_us: Option<u64>,
    pub(super) stores: BTreeMap<GroupId, History>,
    /// The transactions across keyspaces.
    pub transactions: Vec<Transaction>,
    /// The first violation: the property and the evidence.
    pub failure: Option<(String, String)>,
}

/// The property checkers of one group, which observe all its replicas.
struct Group {
    elections: Elections,
    committed: Committed,
    completeness: LeaderCompleteness,
    values: OneValuePerBallot,
    chosen: ChosenStays,
    orders: Orders,
    hashes: StateHash,
    chosen_first: ChosenFirst,
    promises: PromiseKept,
    /// The last committed membership, with its index.
    membership: (u64, Membership),
    applied: u64,
}

impl Group {
    fn new(sparse: bool) -> Self {
        Group {
            elections: Elections::default(),
            committed: if sparse { Committed::ignoring_ballots() } else { Committed::new() },
            completeness: match sparse {
                true => LeaderCompleteness::ignoring_ballots(),
                false => LeaderCompleteness::new(),
            },
            values: OneValuePerBallot::default(),
            chosen: ChosenStays::default(),
            orders: Orders::default(),
            hashes: StateHash::default(),
            chosen_first: ChosenFirst::default(),
            promises: if sparse { PromiseKept::of_whole_ballots() } else { PromiseKept::new() },
            membership: Default::default(),
            // The initial state of a group already has the applied index 1.
            applied: 1,
        }
    }
}

/// The checkers of the properties that hold only for dense logs (Raft, Zab).
#[derive(Default)]
struct Orders {
    integrity: Integrity,
    local: LocalPrimaryOrder,
    global: GlobalPrimaryOrder,
}

/// Converts a log entry to the checker's type, which has a digest in place of the entry's content.
fn recorded_entry(entry: &Entry) -> LogEntry {
    let kind = match entry.kind {
        EntryKind::Noop => 0,
        EntryKind::Command => 1,
        EntryKind::Config => 2,
    };
    let ballot = entry.id.ballot;
    LogEntry {
        index: entry.id.index.0,
        round: ballot.round,
        node: ballot.node.0,
        digest: digest(&entry.data) ^ kind,
    }
}

fn promise(promised: Ballot, joined: Ballot) -> Promise {
    let of = |ballot: Ballot| LogBallot { round: ballot.round, node: ballot.node.0 };
    Promise { promised: of(promised), joined: of(joined) }
}

/// Converts the log of a core for the checker.
fn log_of<C: Consensus>(node: u64, core: &C) -> Log {
    let status = core.status();
    let entries = core.entries(status.base.index.next(), status.last.index);
    Log { node, snapshot_index: status.base.index.0, entries: entries.iter().map(recorded_entry).collect() }
}

impl Checks {
    pub fn new(caps: Caps, clock_us: Option<u64>) -> Self {
        let sparse = caps.sparse_log;
        Checks {
            sparse,
            groups: BTreeMap::new(),
            group_of: Vec::new(),
            last_timestamp: 0,
            skipped: 0,
            clock_us,
            stores: BTreeMap::new(),
            transactions: Vec::new(),
            failure: None,
        }
    }

    /// Registers a new node, which gets the next index, as a member of the site numbered `group`.
    pub fn add_node(&mut self, group: usize) {
        self.group_of.push(group);
    }

    pub fn group_of(&self, place: usize) -> usize {
        self.group_of[place]
    }

    /// Returns the id of a node's replica of a group. For the first group, the id's `log` is the number of
    /// the node's site; for a keyspace, it is the group id. These numbers cannot collide, because worlds with
    /// several sites have no keyspaces.
    pub fn replica(&self, place: usize, group: GroupId) -> ReplicaId {
        let log = if group == FIRST_GROUP { self.group_of(place) } else { group as usize };
        ReplicaId { log, node: place as u64 + 1 }
    }

    fn group(&mut self, log: usize) -> &mut Group {
        self.groups.entry(log).or_insert_with(|| Group::new(self.sparse))
    }

    /// Reports a violation. Only the first is kept: the others may be its consequences.
    pub fn fail(&mut self, property: &str, detail: impl Into<String>) {
        if self.failure.is_none() {
            self.failure = Some((property.into(), detail.into()));
        }
    }

    pub fn check(&mut self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.fail(violation.property, violation.detail);
        }
    }

    /// Returns the next value of a logical clock, which orders the requests and replies in the history.
    pub fn next_timestamp(&mut self) -> u64 {
        self.last_timestamp += 1;
        self.last_timestamp
    }

    /// Checks the invariants of a core, after every step.
    pub fn core_invariants<C: Consensus>(&mut self, node: u64, core: &C) {
        let verdict = core.check().and(core.broken().map_or(Ok(()), Err));
        if let Err(violation) = verdict {
            self.fail("CoreInvariant", format!("node {node}: {}", violation.0));
        }
    }

    /// Returns the ballot that identifies one period of leadership. In a dense log a round has only one
    /// leader, so the ballot's node is set to 0.
    fn leader_ballot(&self, ballot: Ballot) -> LogBallot {
        LogBallot { round: ballot.round, node: if self.sparse { ballot.node.0 } else { 0 } }
    }

    pub fn elected<C: Consensus>(&mut self, ReplicaId { log, node }: ReplicaId, core: &C) {
        let ballot = self.leader_ballot(core.status().promised);
        let verdict = self.group(log).elections.observe(ballot, node);
        self.check(verdict);
        let verdict = self.group(log).completeness.observe_leader(ballot, log_of(node, core));
        self.check(verdict);
    }

    /// Records that a node learns that `entry` is committed. `ballot` is the node's current promise, and
    /// `membership` its current membership.
    pub fn committed(
        &mut self,
        ReplicaId { log, node }: ReplicaId,
        ballot: Ballot,
        membership: &Membership,
        entry: &Entry,
    ) {
        if let Some(committed) =
            entry.membership().filter(|_| entry.id.index.0 > self.group(log).membership.0)
        {
            self.group(log).membership = (entry.id.index.0, committed);
        }
        let under = (!self.sparse).then_some(entry.id.ballot);
        let (entry, ballot) = (recorded_entry(entry), self.leader_ballot(ballot));
        let chosen_first = &mut self.group(log).chosen_first;
        if let Err(detail) = chosen_first.committed(entry.index, under, entry.digest, membership) {
            self.fail("ChosenFirst", format!("node {node}: {detail}"));
        }
        let id = (entry.round, entry.node);
        let group = self.group(log);
        let verdict = group
            .committed
            .observe(node, entry.index, id, entry.digest)
            .and_then(|()| group.completeness.observe_commit(ballot, entry))
            .and_then(|()| group.chosen.observe_commit(ballot, &entry));
        self.check(verdict);
        if !self.sparse {
            let Orders { integrity, local, global } = &mut self.group(log).orders;
            let verdict = integrity
                .observe_commit(node, &entry)
                .and_then(|()| local.observe_commit(node, &entry))
                .and_then(|()| global.observe(node, &entry));
            self.check(verdict);
        }
    }

    /// Records that a node has restarted and recovered this state.
    pub fn restarted(&mut self, ReplicaId { log, node }: ReplicaId, found: &Recovered) {
        self.group(log).promises.restarted(node, promise(found.promised, found.joined));
        self.group(log).chosen_first.restarted(node, found, |entry| recorded_entry(entry).digest);
    }

    /// Records that a group has been rebuilt from one replica after losing its majority. Its log continues
    /// after `found.base`. The new log is not compared with the earlier one, since a rebuild may lose
    /// committed entries.
    pub fn rebuilt(&mut self, id: ReplicaId, found: &Recovered) {
        self.skipped += found.base.index.0 - self.group(id.log).applied.min(found.base.index.0);
        self.groups.insert(id.log, Group { applied: found.base.index.0, ..Group::new(self.sparse) });
        self.restarted(id, found);
    }

    /// Records that all writes of a node up to `upto` are durable.
    pub fn durable(&mut self, ReplicaId { log, node }: ReplicaId, upto: Seq) {
        self.group(log).chosen_first.durable(node, upto);
    }

    /// Records a write to a node's log. `ballot` is the ballot that the node has promised.
    pub fn written(&mut self, ReplicaId { log, node }: ReplicaId, ballot: Ballot, seq: Seq, ops: &[WriteOp]) {
        self.group(log).chosen_first.written(node, seq, ops, |entry| recorded_entry(entry).digest);
        for op in ops {
            let entries = match op {
                WriteOp::Meta { promised, joined } => {
                    let verdict = self.group(log).promises.observe(node, promise(*promised, *joined));
                    self.check(verdict);
                    continue;
                }
                WriteOp::Append(entries) | WriteOp::Put(entries) => entries,
                WriteOp::Truncate(_) | WriteOp::Reset { .. } | WriteOp::Purge { .. } => continue,
            };
            for entry in entries {
                let own = entry.id.ballot.node.0 == node && entry.id.ballot.round == ballot.round;
                let entry = recorded_entry(entry);
                let own = own && !self.sparse;
                let group = self.group(log);
                if own {
                    group.orders.integrity.observe_proposal(&entry);
                    group.orders.local.observe_proposal(&entry);
                }
                let verdict = group
                    .values
                    .observe(node, &entry)
                    .and_then(|()| group.chosen.observe_accept(node, &entry));
                self.check(verdict);
            }
        }
    }

    /// Records that a node has applied an entry. Returns true if it is the first node to do so.
    pub fn applied(&mut self, ReplicaId { log, node }: ReplicaId, index: u64) -> bool {
        let group = self.group(log);
        let next = group.applied + 1;
        if index < next {
            return false;
        }
        group.applied = index;
        if index != next {
            self.fail(
                "AppliedInOrder",
                format!("node {node} applied index {index}, but no node has applied {next}"),
            );
        }
        true
    }

    /// Checks TransferBeforeRemoval after a leader has taken a step towards the desired membership. `before`
    /// is the leader's status before the step, and `now` is its membership afterwards.
    pub fn reconciled(&mut self, before: &Status, now: &Membership, has_transferred: bool) {
        let votes = |node| [&before.membership, now].map(|membership| membership.voters().contains(node));
        let successor = before.peers.iter().find(|peer| peer.active && votes(peer.node) == [true, true]);
        if let Some(successor) = successor.filter(|_| votes(before.id) == [true, false] && !has_transferred) {
            let detail = format!(
                "node {} removes itself as the leader, although node {} could take over",
                before.id, successor.node
            );
            self.fail("TransferBeforeRemoval", detail);
        }
    }

    pub fn replica_removed(&mut self, ReplicaId { log, node }: ReplicaId) {
        let (_, membership) = &self.group(log).membership;
        if membership.is_voter(NodeId(node)) {
            let detail =
                format!("node {node} removes its replica of group {log}, which has committed {membership:?}");
            self.fail("ReplicaKept", detail);
        }
    }

    /// Records the digest of a node's state at an applied index, and compares it with that of other replicas.
    pub fn state_hash(&mut self, ReplicaId { log, node }: ReplicaId, index: u64, hash: u64) {
        let verdict = self.group(log).hashes.observe(node, index, hash);
        self.check(verdict);
    }

    /// Checks the log matching property on a group's running nodes. Does nothing for Paxos, which lacks it.
    pub fn compare_logs<'a, C: Consensus + 'a>(&mut self, cores: impl Iterator<Item = (u64, &'a C)>) {
        if !self.sparse {
            let logs: Vec<Log> = cores.map(|(node, core)| log_of(node, core)).collect();
            self.check(log_matching::check(&logs));
        }
    }

    /// Returns the number of rounds that had a leader, and the number of committed entries.
    pub fn counts(&self) -> (u64, u64) {
        let rounds = self.groups.values().map(|group| group.elections.rounds() as u64).sum();
        (rounds, self.groups.values().map(|group| group.applied).sum::<u64>() - self.skipped)
    }
}
