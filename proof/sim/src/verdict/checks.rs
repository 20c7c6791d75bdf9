//! The observers of a run of replicas: they see what no node can see, and check the properties.
//!
//! Each property is implemented in a file of its own in `quorate-checker`; here they receive their events. During the
//! run: ElectionSafety, LeaderCompleteness, CommittedStable, StateHash, PromiseKept, OneValuePerBallot, ChosenStays,
//! ChosenFirst, LeaseNotEarly and the invariants of every core; for protocols with dense logs also LogMatching,
//! Integrity, LocalPrimaryOrder and GlobalPrimaryOrder. At the end: EventHistory, Linearizability, RevisionOrder,
//! Acknowledged, Replay and the six guarantees of a watch. These compare what clients saw with the history of the
//! store: the changes that the first node to apply each entry made. StateHash and CommittedStable ensure that all
//! others made the same.
//!
//! Where the ballot of an entry can be replaced in place (`Caps::sparse_log`), entries are compared without their
//! ballots, and a leader is elected for a whole ballot instead of a round.

use std::collections::BTreeMap;

use quorate_checker::chosen::ChosenStays;
use quorate_checker::committed::Committed;
use quorate_checker::election::Elections;
use quorate_checker::events::{self, Change, Event};
use quorate_checker::global_primary_order::GlobalPrimaryOrder;
use quorate_checker::history::{Call, Completion, Operation};
use quorate_checker::integrity::Integrity;
use quorate_checker::leader_completeness::LeaderCompleteness;
use quorate_checker::local_primary_order::LocalPrimaryOrder;
use quorate_checker::log::{Ballot as LogBallot, Entry as LogEntry, Log};
use quorate_checker::one_value_per_ballot::OneValuePerBallot;
use quorate_checker::promise::{Promise, PromiseKept};
use quorate_checker::state_hash::StateHash;
use quorate_checker::watch::{self, Stream};
use quorate_checker::{Violation, acknowledged, digest, linearizable, log_matching, replay, revision_order};
use quorate_kv::{Command, LeaseId, Record};
use quorate_protocol::{Ballot, Caps, Consensus, Entry, EntryKind, Membership, Recovered, Seq, WriteOp};

use super::chosen_first::ChosenFirst;
use crate::settings::swarm::FASTEST_PERMILLE;

/// See the [module](self).
pub struct Checks {
    sparse: bool,
    groups: Vec<Group>,
    /// The group of each node.
    group_of: Vec<usize>,
    promises: PromiseKept,
    last_timestamp: u64,
    /// The resolution of a node's clock: a tick. `None` if clocks may jump, since then leases may end early.
    clock_us: Option<u64>,
    /// The earliest time at which each lease may end.
    leases: BTreeMap<LeaseId, u64>,
    /// The history of keys that only clients change.
    pub operations: Vec<Operation>,
    /// The history of keys that are deleted with a lease.
    pub leased: Vec<Operation>,
    /// The first violation: the property and the evidence.
    pub failure: Option<(String, String)>,
}

/// The observers of the replicas of one log.
struct Group {
    elections: Elections,
    committed: Committed,
    completeness: LeaderCompleteness,
    values: OneValuePerBallot,
    chosen: ChosenStays,
    orders: Orders,
    hashes: StateHash,
    chosen_first: ChosenFirst,
    events: Vec<Event>,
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
            events: Vec::new(),
            // The initial state.
            applied: 1,
        }
    }
}

/// The properties of proposals that only dense logs have.
#[derive(Default)]
struct Orders {
    integrity: Integrity,
    local: LocalPrimaryOrder,
    global: GlobalPrimaryOrder,
}

/// An entry as the checker sees it.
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

/// A change as the checker sees it.
pub fn recorded_event(event: &quorate_kv::Event) -> Event {
    let change = match &event.record {
        Record::Put(kv) => Change::Put {
            value: kv.value.clone(),
            create_revision: kv.create_revision as u64,
            version: kv.version as u64,
        },
        Record::Tombstone { .. } => Change::Delete,
    };
    Event { revision: event.revision.main as u64, key: event.record.key().clone(), change }
}

fn promise(promised: Ballot, joined: Ballot) -> Promise {
    let of = |ballot: Ballot| LogBallot { round: ballot.round, node: ballot.node.0 };
    Promise { promised: of(promised), joined: of(joined) }
}

/// The log of a core as the checker sees it.
fn log_of<C: Consensus>(node: u64, core: &C) -> Log {
    let status = core.status();
    let entries = core.entries(status.base.index.next(), status.last.index);
    Log { node, snapshot_index: status.base.index.0, entries: entries.iter().map(recorded_entry).collect() }
}

impl Checks {
    pub fn new(caps: Caps, groups: usize, clock_us: Option<u64>) -> Self {
        let sparse = caps.sparse_log;
        Checks {
            sparse,
            groups: (0..groups).map(|_| Group::new(sparse)).collect(),
            group_of: Vec::new(),
            promises: if sparse { PromiseKept::of_whole_ballots() } else { PromiseKept::new() },
            last_timestamp: 0,
            clock_us,
            leases: BTreeMap::new(),
            operations: Vec::new(),
            leased: Vec::new(),
            failure: None,
        }
    }

    /// Registers the next node as a member of this group.
    pub fn add_node(&mut self, group: usize) {
        self.group_of.push(group);
    }

    pub fn group_of(&self, place: usize) -> usize {
        self.group_of[place]
    }

    fn group(&mut self, node: u64) -> &mut Group {
        &mut self.groups[self.group_of[node as usize - 1]]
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

    /// A unique timestamp for the history of requests.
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

    /// The ballot for which a leader is elected. Where a round has only one leader, the node does not count.
    fn leader_ballot(&self, ballot: Ballot) -> LogBallot {
        LogBallot { round: ballot.round, node: if self.sparse { ballot.node.0 } else { 0 } }
    }

    pub fn elected<C: Consensus>(&mut self, node: u64, core: &C) {
        let ballot = self.leader_ballot(core.status().promised);
        let verdict = self.group(node).elections.observe(ballot, node);
        self.check(verdict);
        let verdict = self.group(node).completeness.observe_leader(ballot, log_of(node, core));
        self.check(verdict);
    }

    /// A node that has promised `ballot` learns that an entry is committed; `membership` is the one in force there.
    pub fn committed(&mut self, node: u64, ballot: Ballot, membership: &Membership, entry: &Entry) {
        let under = (!self.sparse).then_some(entry.id.ballot);
        let (entry, ballot) = (recorded_entry(entry), self.leader_ballot(ballot));
        let chosen_first = &mut self.group(node).chosen_first;
        if let Err(detail) = chosen_first.committed(entry.index, under, entry.digest, membership) {
            self.fail("ChosenFirst", format!("node {node}: {detail}"));
        }
        let id = (entry.round, entry.node);
        let group = self.group(node);
        let verdict = group
            .committed
            .observe(node, entry.index, id, entry.digest)
            .and_then(|()| group.completeness.observe_commit(ballot, entry))
            .and_then(|()| group.chosen.observe_commit(ballot, &entry));
        self.check(verdict);
        if !self.sparse {
            let Orders { integrity, local, global } = &mut self.group(node).orders;
            let verdict = integrity
                .observe_commit(node, &entry)
                .and_then(|()| local.observe_commit(node, &entry))
                .and_then(|()| global.observe(node, &entry));
            self.check(verdict);
        }
    }

    /// A node has restarted and recovered this.
    pub fn restarted(&mut self, node: u64, found: &Recovered) {
        self.promises.restarted(node, promise(found.promised, found.joined));
        self.group(node).chosen_first.restarted(node, found, |entry| recorded_entry(entry).digest);
    }

    /// All writes of a node up to this one are durable.
    pub fn durable(&mut self, node: u64, upto: Seq) {
        self.group(node).chosen_first.durable(node, upto);
    }

    /// A node that has promised `ballot` writes to its log.
    pub fn written(&mut self, node: u64, ballot: Ballot, seq: Seq, ops: &[WriteOp]) {
        self.group(node).chosen_first.written(node, seq, ops, |entry| recorded_entry(entry).digest);
        for op in ops {
            let entries = match op {
                WriteOp::Meta { promised, joined } => {
                    let verdict = self.promises.observe(node, promise(*promised, *joined));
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
                let group = self.group(node);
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

    /// A node has applied an entry, with these changes. Returns true if it is the first node to do so.
    pub fn applied(&mut self, node: u64, index: u64, events: &[quorate_kv::Event]) -> bool {
        let group = self.group(node);
        let next = group.applied + 1;
        if index < next {
            return false;
        }
        group.applied = index;
        group.events.extend(events.iter().map(recorded_event));
        if index != next {
            self.fail(
                "AppliedInOrder",
                format!("node {node} applied index {index}, but no node has applied {next}"),
            );
        }
        true
    }

    /// A command has been applied for the first time. A lease must not be revoked before it expires on the fastest
    /// clock.
    pub fn lease_command(&mut self, now: u64, command: &Command) {
        let Some(clock_us) = self.clock_us else { return };
        match command {
            Command::LeaseGrant { id, ttl } => {
                let ttl_us = (*ttl).max(0) as u64 * 1000 * FASTEST_PERMILLE;
                self.leases.insert(*id, now + ttl_us.saturating_sub(clock_us));
            }
            Command::LeaseRevoke { id } => {
                let due = self.leases.remove(id);
                if let Some(due) = due.filter(|due| *due > now) {
                    let detail = format!("lease {id} was revoked {} us before it expired", due - now);
                    self.fail("LeaseNotEarly", detail);
                }
            }
            _ => {}
        }
    }

    /// The digest of a node's state at an applied index.
    pub fn state_hash(&mut self, node: u64, index: u64, hash: u64) {
        let verdict = self.group(node).hashes.observe(node, index, hash);
        self.check(verdict);
    }

    /// Compares the logs of the nodes of a group that are up.
    pub fn compare_logs<'a, C: Consensus + 'a>(&mut self, cores: impl Iterator<Item = (u64, &'a C)>) {
        if !self.sparse {
            let logs: Vec<Log> = cores.map(|(node, core)| log_of(node, core)).collect();
            self.check(log_matching::check(&logs));
        }
    }

    /// A client sends a request. Returns the indexes of its operations in the history.
    pub fn invoke(&mut self, client: u64, calls: Vec<Call>) -> Vec<usize> {
        let invoked = self.next_timestamp();
        let first = self.operations.len();
        self.operations.extend(calls.into_iter().map(|call| Operation {
            client,
            invoked,
            answered: u64::MAX,
            call,
            outcome: Completion::Ambiguous,
        }));
        (first..self.operations.len()).collect()
    }

    /// The number of rounds with a leader, and of committed entries.
    pub fn counts(&self) -> (u64, u64) {
        let rounds = self.groups.iter().map(|group| group.elections.rounds() as u64).sum();
        (rounds, self.groups.iter().map(|group| group.applied).sum())
    }

    /// The history of the store, which only the first group has.
    fn events(&self) -> &[Event] {
        &self.groups[0].events
    }

    /// The newest revision of the store.
    pub fn revision(&self) -> u64 {
        self.events().last().map_or(1, |event| event.revision)
    }

    /// Checks the histories at the end of a run.
    pub fn check_history(&mut self, streams: &[Stream]) {
        // A read without a reply has no effect.
        let unanswered_read = |operation: &Operation| {
            matches!(operation.call, Call::Get { .. }) && operation.outcome == Completion::Ambiguous
        };
        self.operations.retain(|operation| !unanswered_read(operation));
        let all: Vec<Operation> = self.operations.iter().chain(&self.leased).cloned().collect();
        let verdict = events::check(self.events())
            .and_then(|()| revision_order::check(&self.operations))
            .and_then(|()| acknowledged::check(&all, self.events()))
            .and_then(|()| replay::check(&self.operations, self.events()))
            .and_then(|()| linearizable::check(&self.operations));
        self.check(verdict);
        for stream in streams {
            self.check(watch::check(stream, self.events()));
        }
    }
}
