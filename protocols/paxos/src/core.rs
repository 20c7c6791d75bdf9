//! The replica, and the helpers that all its parts share.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::marker::PhantomData;

use quorate_protocol::lease::VoterLease;
use quorate_protocol::{
    Ballot, Caps, Config, Consensus, Effect, Effects, Entry, Event, Index, LogId, Memberships, Node, NodeId,
    Random, Recovered, Role, Seq, Status, Violation, WriteOp,
};

use crate::message::{Body, Message};
use crate::preparing::Preparing;
use crate::replication::Leader;
use crate::rules::{Paper, Rules};
use crate::slots::{Slots, same_value};

/// The node's current role. Whatever its role, a node is also an acceptor and a learner.
#[derive(Clone, Debug, Hash)]
pub(crate) enum RoleState {
    Follower,
    /// In the PreVote phase: the node asks whether the voters would promise `ballot`, before it starts that
    /// ballot.
    PreCandidate {
        ballot: Ballot,
        granted: BTreeSet<NodeId>,
        /// Voters that have already compacted slots that this node needs. The value is the voter's last
        /// compacted slot.
        compacted: BTreeMap<NodeId, Index>,
    },
    /// A candidate in phase 1.
    Preparing(Box<Preparing>),
    Leader(Box<Leader>),
}

/// One Multi-Paxos replica. See the crate's documentation for its invariants.
#[derive(Clone, Debug)]
pub struct Paxos<R: Rules = Paper> {
    pub(crate) node: Node,
    pub(crate) state: RoleState,
    pub(crate) promised: Ballot,
    /// The greatest round seen in any message.
    pub(crate) seen: u64,
    pub(crate) slots: Slots,
    pub(crate) members: Memberships,
    /// Every slot up to this index is chosen, or was accepted under the promised ballot.
    pub(crate) matched: Index,
    /// The greatest ballot and the greatest index of the entries that the disk has lost; zero if none are
    /// lost. The field is cleared once every slot up to this index is chosen, or is accepted again under at
    /// least this ballot.
    pub(crate) lost: LogId,
    rules: PhantomData<R>,
}

/// The list that collects the effects while a step runs.
pub(crate) type Out<'a> = &'a mut Effects<Message>;

impl<R: Rules> Consensus for Paxos<R> {
    type Message = Message;
    const NAME: &'static str = "paxos";
    const CAPS: Caps = Caps { sparse_log: true };

    fn recover(config: Config, durable: Recovered, random: Random) -> Self {
        let applied = durable.applied;
        assert!(applied.index >= durable.base.index, "the state machine is behind the start of the log");
        let mut slots = Slots::new(durable.base, durable.entries);
        let unreliable = unreliable_prefix(&slots, applied);
        unreliable.into_iter().for_each(|id| slots.purge(id));
        let recovery = unreliable.into_iter().map(|id| WriteOp::Purge { id }).collect();
        let accepted = slots.range(slots.base().index, slots.last().index).map(|entry| entry.id.ballot).max();
        let promised = durable.promised.max(accepted.unwrap_or_default()).max(durable.held.ballot);
        let mut members = Memberships::new(config.membership(durable.membership));
        slots.range(applied.index.next(), slots.last().index).for_each(|entry| _ = members.put(entry));
        let lease = VoterLease::new(&config, R::honors_lease_after_restart());
        let round = promised.round;
        let mut node = Node::new(config, random, round, applied.index, recovery, R::first_read_token, lease);
        node.restart_timer(R::timeout);
        let mut paxos = Paxos {
            node,
            state: RoleState::Follower,
            promised,
            seen: round,
            slots,
            members,
            matched: applied.index,
            lost: durable.held,
            rules: PhantomData,
        };
        paxos.on_entries_restored();
        paxos.advance_matched();
        paxos
    }

    fn step(&mut self, event: Event<Message>, out: &mut Effects<Message>) {
        self.node.write_recovery(out);
        // Propose a pending membership change before the event is handled, not after it. Otherwise a step
        // could commit entries under one membership and end with another one in force.
        self.advance_change(out);
        match event {
            Event::Tick => self.tick(out),
            Event::Receive { from, message } => self.receive(from, message, out),
            Event::LinkReset(peer) => self.link_reset(peer, out),
            Event::Durable(seq) => self.on_durable(seq, out),
            Event::Propose(proposals) => self.propose(proposals, out),
            Event::Read(id) => self.read(id, out),
            Event::SnapshotReady { to, id, membership } => self.snapshot_ready(to, id, membership, out),
            Event::SnapshotSent { to, ok } => self.snapshot_sent(to, ok),
            Event::Compact(upto) => self.compact(upto, out),
            Event::Change(target) => self.change(&target, out),
            Event::Transfer(to) => self.transfer(to, out),
        }
        let is_transferring = self.is_transferring();
        self.node.announce(self.role(), self.promised.round, is_transferring, out);
    }

    fn entries(&self, from: Index, upto: Index) -> Vec<Entry> {
        self.slots.range(from, upto).cloned().collect()
    }

    fn carries_snapshot(message: &Message) -> Option<LogId> {
        match message.body {
            Body::Snapshot { id, .. } => Some(id),
            _ => None,
        }
    }

    fn config(&self) -> &Config {
        &self.node.config
    }

    fn abandon_forwards(&mut self, successor: NodeId) {
        self.node.abandon_forwards(successor);
    }

    fn set_priority(&mut self, priority: u8) {
        self.node.config.priority = priority;
    }

    fn status(&self) -> Status {
        let last = self.slots.last();
        Status {
            id: self.node.id(),
            role: self.role(),
            promised: self.promised,
            leader: self.node.leader,
            base: self.slots.base(),
            last,
            commit: self.node.commit,
            membership: self.members.current().clone(),
            // Callers recognise a damaged log by a difference between `held` and `last`. In Paxos the lost
            // slots may all lie before `last`, so report at least the slot after `last` while entries are
            // lost.
            held: match self.has_lost_entries() {
                true => LogId { index: self.lost.index.max(last.index.next()), ..self.lost },
                false => last,
            },
            repairing: self.has_lost_entries(),
            peers: match &self.state {
                RoleState::Leader(leader) => leader.status(),
                _ => Vec::new(),
            },
            timer: (self.node.elapsed, self.node.timeout),
        }
    }

    fn broken(&self) -> Option<Violation> {
        self.node.violation
    }

    fn check(&self) -> Result<(), Violation> {
        let (commit, last) = (self.node.commit, self.slots.last().index);
        let mut accepted = self.slots.range(commit.next(), last);
        Violation::check_all([
            (self.slots.is_sound(), "the slots are where they belong"),
            (self.slots.base().index <= commit, "what is purged is chosen"),
            (commit <= self.slots.dense(), "what is chosen is held without a hole"),
            (commit <= self.matched, "what is chosen is matched"),
            (self.matched <= self.slots.dense(), "what is matched is held without a hole"),
            (accepted.all(|entry| entry.id.ballot <= self.promised), "what is accepted was promised"),
            (self.node.durable <= self.node.seq, "only writes asked for are durable"),
            (self.members.since() <= last, "the membership is one a slot brought"),
            (
                self.has_complete_log() || matches!(self.state, RoleState::Follower),
                "a replica that lacks entries it accepted does not campaign",
            ),
        ])?;
        if let RoleState::Leader(leader) = &self.state {
            let mut own = self.slots.range(commit.next(), last);
            Violation::check_all([
                (self.promised.node == self.node.id(), "a leader leads under a ballot of its own"),
                (self.slots.dense() == last, "a leader's slots have no holes"),
                (
                    own.all(|entry| entry.id.ballot == self.promised),
                    "what a leader proposes is under its ballot",
                ),
            ])?;
            leader.check(last)?;
        }
        self.broken().map_or(Ok(()), Err)
    }
}

impl<R: Rules> Paxos<R> {
    fn role(&self) -> Role {
        match self.state {
            RoleState::Follower | RoleState::PreCandidate { .. } => Role::Follower,
            RoleState::Preparing(_) => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Clears `lost` once this node again has all entries that its disk had lost. Must be called whenever a
    /// slot was accepted or chosen.
    pub(crate) fn on_entries_restored(&mut self) {
        let restored = |index| self.slots.ballot(index).is_some_and(|ballot| ballot >= self.lost.ballot);
        let mut at = self.node.commit;
        while at < self.lost.index && restored(at.next()) {
            at = at.next();
        }
        if at >= self.lost.index {
            self.lost = LogId::default();
        }
    }

    /// Returns true if the disk has lost accepted entries, and they have not been restored yet.
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.lost != LogId::default()
    }

    /// Returns false if the disk has lost entries. In that case the node promises no ballot, not even its
    /// own.
    pub(crate) fn has_complete_log(&self) -> bool {
        !self.has_lost_entries() || !R::counts_lost_entries()
    }

    /// Sends a message under the promised ballot.
    pub(crate) fn send(&self, to: NodeId, body: Body, after: Seq, out: Out) {
        out.push(Effect::Send { to, message: Message { ballot: self.promised, body }, after });
    }

    /// Promises `ballot`, which is greater than any promised before, and becomes a follower of `leader`, if
    /// known.
    pub(crate) fn enter(&mut self, ballot: Ballot, leader: Option<NodeId>, out: Out) {
        self.promised = ballot;
        self.seen = self.seen.max(ballot.round);
        self.matched = self.node.commit;
        self.node.write_meta(ballot, Ballot::default(), out);
        self.follow(leader, out);
    }

    /// Stores the entries in their slots, and requests the write to disk. Returns false if a slot would get a
    /// second value under the same ballot.
    pub(crate) fn put(&mut self, entries: Vec<Entry>, out: Out) -> bool {
        for entry in &entries {
            let old = self.slots.get(entry.id.index).filter(|old| old.id.ballot == entry.id.ballot);
            if old.is_some_and(|old| !same_value(old, entry)) {
                self.node.violate("a slot has two values under one ballot");
                return false;
            }
            self.slots.put(entry.clone());
            if self.members.put(entry) {
                self.add_peers();
            }
        }
        if !entries.is_empty() {
            self.node.write(vec![WriteOp::Put(entries)], out);
        }
        self.advance_matched();
        if self.has_lost_entries() {
            self.on_entries_restored();
        }
        true
    }

    /// Advances `matched` over the consecutive slots that are chosen, or accepted under the promised ballot.
    pub(crate) fn advance_matched(&mut self) {
        self.matched = self.matched.max(self.node.commit);
        while self.slots.ballot(self.matched.next()) == Some(self.promised) {
            self.matched = self.matched.next();
        }
    }

    pub(crate) fn commit_to(&mut self, index: Index, out: Out) {
        if index > self.node.commit {
            self.node.commit_to(index, out);
            self.advance_matched();
            if self.has_lost_entries() {
                self.on_entries_restored();
            }
        }
    }

    fn compact(&mut self, upto: Index, out: Out) {
        let upto = upto.min(self.node.commit);
        if let Some(id) = self.slots.get(upto).map(|entry| entry.id) {
            self.slots.purge(id);
            self.members.purge(upto);
            self.node.write(vec![WriteOp::Purge { id }], out);
        }
    }
}

/// Returns the slot up to which the log must be purged before the replica starts, if any.
///
/// The state machine may have been checkpointed before the slots that it applied were durable. After a crash
/// those slots may be empty, or hold older accepted values that were not chosen. A slot is reliable if its
/// ballot is at least that of the last applied entry, because the leader of such a ballot knew the chosen
/// value and proposed no other. Of the applied slots, the highest unreliable one is purged, together with all
/// slots before it.
fn unreliable_prefix(slots: &Slots, applied: LogId) -> Option<LogId> {
    let mut at = applied.index;
    while at > slots.base().index && slots.ballot(at).is_some_and(|ballot| ballot >= applied.ballot) {
        at = at.prev();
    }
    // The last purged slot becomes the base of the log. Give it the ballot of the last applied entry, because
    // all applied slots were chosen under that ballot or a lesser one.
    (at > slots.base().index).then_some(LogId { index: at, ..applied })
}

/// Hashes the state that determines a replica's future behaviour, except its random generator, so that an
/// exhaustive search recognises a state that it has already visited.
impl<R: Rules> core::hash::Hash for Paxos<R> {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.node, &self.state, self.promised, self.seen, &self.slots, &self.members).hash(state);
        (self.matched, self.lost).hash(state);
        if let RoleState::Leader(leader) = &self.state {
            leader.hash_writing(&self.node, state);
        }
    }
}
