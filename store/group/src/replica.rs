//! The replica.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;

use quorate_protocol::{
    Consensus, DropReason, Effect, Entry, Event, Index, LogId, Membership, NodeId, ReadId, Role, Seq, Status,
    Violation, WriteOp,
};

use crate::reads::Reads;
use crate::retention::Retention;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Ticks after which a proposal or read that finds no leader fails.
    pub request_ticks: u64,
    /// Ticks between two attempts at a read.
    pub retry_ticks: u64,
    /// A single voter waits for no other leader when it starts: with its first tick it gets up to this many more, until
    /// it campaigns. Must exceed the election timeout; 0 to wait like others.
    pub single_voter_ticks: u32,
    /// This replica should lead a new group first: with its first tick it gets up to this many more, until it campaigns, and
    /// so again after ever longer pauses, until it has known a leader. Must exceed the election timeout; 0 to wait like others.
    pub first_leader_ticks: u32,
    /// Proposals waiting for a leader.
    pub max_proposals: usize,
    pub max_reads: usize,
    /// Applied entries retained for followers.
    pub retain_entries: usize,
    pub retain_bytes: usize,
}

impl Default for Limits {
    /// For ticks of 10 ms: 7 s for a request, as etcd's default; half a heartbeat between attempts.
    fn default() -> Self {
        Limits {
            request_ticks: 700,
            retry_ticks: 5,
            single_voter_ticks: 0,
            first_leader_ticks: 0,
            max_proposals: 5_000,
            max_reads: 100_000,
            retain_entries: 5_000,
            retain_bytes: 16 << 20,
        }
    }
}

#[derive(Debug)]
pub enum Input<M> {
    Tick,
    /// A peer's message has arrived, with its image staged if it carries one.
    Receive {
        from: NodeId,
        message: M,
    },
    /// The connection to a peer was lost.
    LinkReset(NodeId),
    /// Every write up to this one is on disk.
    Durable(Seq),
    /// Replicate these commands, in this order.
    Propose(Vec<Bytes>),
    /// Answered by [`Output::ReadReady`] or [`Output::ReadFailed`].
    Read(Vec<ReadId>),
    /// An image of the state machine is ready to be sent.
    SnapshotReady {
        to: NodeId,
        id: LogId,
        /// The membership recorded in it.
        membership: Membership,
    },
    /// An image has been delivered, or could not be.
    SnapshotSent {
        to: NodeId,
        ok: bool,
    },
    /// The state machine's durable checkpoint covers the log up to here.
    Checkpointed(Index),
    /// Request this membership. A leader's replica repeats the request until the membership is in force or another node
    /// leads; a later request replaces an earlier one. Other replicas ignore it, and so does a leader's if the state
    /// that asks for it has not caught up with the log ([`Replica::is_state_current`]): it may be obsolete.
    Change {
        target: Membership,
        /// The requesting state has applied everything up to here.
        at: Index,
    },
    /// Transfer the leadership to this voter.
    Transfer(NodeId),
}

/// Why a proposal was refused; refused proposals were not replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No leader was known for as long as a request may wait.
    NoLeader,
    /// Too much is waiting or not yet committed.
    Overloaded,
}

/// To be carried out by the host, in order.
#[derive(Debug)]
pub enum Output<M> {
    /// Make these durable, then report [`Input::Durable`].
    Write {
        /// Number of the write.
        seq: Seq,
        ops: Vec<WriteOp>,
    },
    /// Send once the write `after` is durable.
    Send {
        to: NodeId,
        message: M,
        /// The write to wait for; 0 for none.
        after: Seq,
    },
    /// Apply these, in order.
    Apply(Vec<Entry>),
    /// These reads may be served once the state machine has applied up to `index`.
    ReadReady { ids: Vec<ReadId>, index: Index },
    /// These reads could not be confirmed in time.
    ReadFailed(Vec<ReadId>),
    /// These proposals were not replicated.
    Refused { proposals: Vec<Bytes>, refusal: Refusal },
    /// A peer needs an image of the state machine.
    SendSnapshot(NodeId),
    /// Replace the state machine by the staged image, durably, before what follows.
    InstallSnapshot(LogId),
    /// This replica's role or its leader changed.
    Role {
        role: Role,
        round: u64,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
}

/// A consensus core with the proposals and reads that wait for it.
#[derive(Debug)]
pub struct Replica<C: Consensus> {
    core: C,
    limits: Limits,
    now: u64,
    leader: Option<NodeId>,
    /// Proposals that found no leader, each with the tick at which it fails.
    proposals: VecDeque<(Bytes, u64)>,
    reads: Reads,
    retention: Retention,
    /// Entries up to here have been returned to be applied.
    applied: Index,
    checkpointed: Index,
    role: Role,
    /// While it leads: the round, and the last index of the log when it began to lead.
    leading_since: Option<(u64, Index)>,
    /// The requested membership, until it is in force.
    desired: Option<Membership>,
    effects: Vec<Effect<C::Message>>,
}

impl<C: Consensus> Replica<C> {
    pub fn new(core: C, limits: Limits) -> Self {
        let applied = core.status().commit;
        Replica {
            core,
            limits,
            now: 0,
            leader: None,
            proposals: VecDeque::new(),
            reads: Reads::default(),
            retention: Retention::new(limits.retain_entries, limits.retain_bytes),
            applied,
            checkpointed: Index(0),
            role: Role::Follower,
            leading_since: None,
            desired: None,
            effects: Vec::new(),
        }
    }

    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// The core, for checkers.
    pub fn core(&self) -> &C {
        &self.core
    }

    /// The requested membership, while this replica leads and it is not in force yet.
    pub fn desired(&self) -> Option<&Membership> {
        self.desired.as_ref()
    }

    /// Returns true if a state that has applied everything up to `at` may request a membership: this replica leads, and
    /// the state has applied everything that the log held when it began to lead. A state that lags behind the log could
    /// restore former members, which may have been switched off. An applied entry of the leader's own ballot proves
    /// nothing: Multi-Paxos proposes old entries anew under it.
    pub fn is_state_current(&self, at: Index) -> bool {
        self.leading_since.is_some_and(|(_, last)| at >= last)
    }

    /// Returns true if a group of reads is in flight.
    pub fn is_reading(&self) -> bool {
        self.reads.in_flight()
    }

    /// A violation of the protocol, after which the replica must end.
    pub fn broken(&self) -> Option<Violation> {
        self.core.broken()
    }

    pub fn check(&self) -> Result<(), Violation> {
        self.core.check()
    }

    pub fn step(&mut self, input: Input<C::Message>, out: &mut Vec<Output<C::Message>>) {
        match input {
            Input::Tick => self.tick(out),
            Input::Receive { from, message } => self.step_core(Event::Receive { from, message }, out),
            Input::LinkReset(peer) => self.step_core(Event::LinkReset(peer), out),
            Input::Durable(seq) => self.step_core(Event::Durable(seq), out),
            Input::Propose(proposals) => self.propose(proposals, out),
            Input::Read(ids) => self.read(ids, out),
            Input::SnapshotReady { to, id, membership } => {
                self.step_core(Event::SnapshotReady { to, id, membership }, out);
            }
            Input::SnapshotSent { to, ok } => self.step_core(Event::SnapshotSent { to, ok }, out),
            Input::Checkpointed(index) => {
                self.checkpointed = self.checkpointed.max(index);
                let upto = self.checkpointed.min(self.retention.floor());
                self.step_core(Event::Compact(upto), out);
            }
            Input::Change { target, at } if self.is_state_current(at) => {
                self.desired = Some(target);
                self.change(out);
            }
            Input::Change { .. } => {}
            Input::Transfer(to) => self.step_core(Event::Transfer(to), out),
        }
        self.start_reads(out);
    }

    fn tick(&mut self, out: &mut Vec<Output<C::Message>>) {
        self.now += 1;
        let due = self.proposals.iter().take_while(|(_, deadline)| *deadline <= self.now).count();
        if due > 0 {
            let proposals = self.proposals.drain(..due).map(|(data, _)| data).collect();
            out.push(Output::Refused { proposals, refusal: Refusal::NoLeader });
        }
        let expired = self.reads.expired(self.now);
        if !expired.is_empty() {
            out.push(Output::ReadFailed(expired));
        }
        self.step_core(Event::Tick, out);
        if self.now == 1 {
            self.campaign_if_only_voter(out);
        }
        self.campaign_first(out);
        if self.desired.is_some() && self.now.is_multiple_of(self.limits.retry_ticks.max(1)) {
            self.change(out);
        }
    }

    /// See [`Limits::single_voter_ticks`].
    fn campaign_if_only_voter(&mut self, out: &mut Vec<Output<C::Message>>) {
        let Status { id, membership, .. } = self.core.status();
        let alone = membership.voters().nodes() == [id] && membership.outgoing().nodes().is_empty();
        for _ in 0..self.limits.single_voter_ticks {
            if !alone || self.role != Role::Follower {
                return;
            }
            self.step_core(Event::Tick, out);
        }
    }

    /// See [`Limits::first_leader_ticks`]. A campaign needs several round trips and writes, and one more would end it: so each
    /// pause is twice as long as the one before.
    fn campaign_first(&mut self, out: &mut Vec<Output<C::Message>>) {
        if self.leader.is_some() {
            self.limits.first_leader_ticks = 0;
        }
        let before = out.len();
        let has_begun = |out: &[Output<C::Message>]| {
            out[before..].iter().any(|output| matches!(output, Output::Send { .. } | Output::Role { .. }))
        };
        for _ in 0..self.limits.first_leader_ticks {
            if !self.now.is_power_of_two() || has_begun(out) {
                return;
            }
            self.step_core(Event::Tick, out);
        }
    }

    /// Requests the desired membership, unless it is in force. Only a leader's core acts on it.
    fn change(&mut self, out: &mut Vec<Output<C::Message>>) {
        let Some(target) = self.desired.take() else { return };
        if self.role == Role::Leader && self.core.status().membership != target {
            self.step_core(Event::Change(target.clone()), out);
            self.desired = Some(target);
        }
    }

    fn propose(&mut self, proposals: Vec<Bytes>, out: &mut Vec<Output<C::Message>>) {
        match self.leader {
            Some(_) => self.step_core(Event::Propose(proposals), out),
            None => self.queue(proposals, out),
        }
    }

    /// Queues proposals until a leader is known.
    fn queue(&mut self, mut proposals: Vec<Bytes>, out: &mut Vec<Output<C::Message>>) {
        let room = self.limits.max_proposals.saturating_sub(self.proposals.len());
        if proposals.len() > room {
            let proposals = proposals.split_off(room);
            out.push(Output::Refused { proposals, refusal: Refusal::Overloaded });
        }
        let deadline = self.now + self.limits.request_ticks;
        self.proposals.extend(proposals.into_iter().map(|data| (data, deadline)));
    }

    fn read(&mut self, ids: Vec<ReadId>, out: &mut Vec<Output<C::Message>>) {
        let deadline = self.now + self.limits.request_ticks;
        let mut refused = Vec::new();
        for id in ids {
            match self.reads.len() < self.limits.max_reads {
                true => self.reads.push(id, deadline),
                false => refused.push(id),
            }
        }
        if !refused.is_empty() {
            out.push(Output::ReadFailed(refused));
        }
    }

    /// Reads the next group, if none is in flight.
    fn start_reads(&mut self, out: &mut Vec<Output<C::Message>>) {
        while self.leader.is_some()
            && let Some(group) = self.reads.next_group(self.now)
        {
            self.step_core(Event::Read(group), out);
        }
    }

    /// Steps the core and translates its effects.
    fn step_core(&mut self, event: Event<C::Message>, out: &mut Vec<Output<C::Message>>) {
        let mut effects = core::mem::take(&mut self.effects);
        self.core.step(event, &mut effects);
        let mut found_leader = false;
        for effect in effects.drain(..) {
            found_leader |= self.translate(effect, out);
        }
        self.effects = effects;
        if found_leader && !self.proposals.is_empty() {
            let waited = self.proposals.drain(..).map(|(data, _)| data).collect();
            self.step_core(Event::Propose(waited), out);
        }
    }

    /// Returns true if a leader has just become known, which may be the same one in a later round.
    fn translate(&mut self, effect: Effect<C::Message>, out: &mut Vec<Output<C::Message>>) -> bool {
        match effect {
            Effect::Write { seq, ops } => out.push(Output::Write { seq, ops }),
            Effect::Send { to, message, after } => out.push(Output::Send { to, message, after }),
            Effect::Commit(upto) => self.apply(upto, out),
            Effect::ReadReady { id, index } => {
                let ids = self.reads.answered(id);
                if !ids.is_empty() {
                    out.push(Output::ReadReady { ids, index });
                }
            }
            Effect::ReadFailed(id) => self.reads.failed(id, self.now + self.limits.retry_ticks),
            Effect::Dropped { proposals, reason: DropReason::NoLeader } => self.queue(proposals, out),
            Effect::Dropped { proposals, reason: DropReason::Overloaded } => {
                out.push(Output::Refused { proposals, refusal: Refusal::Overloaded });
            }
            Effect::SendSnapshot(to) => out.push(Output::SendSnapshot(to)),
            Effect::InstallSnapshot(id) => {
                self.applied = id.index;
                out.push(Output::InstallSnapshot(id));
            }
            Effect::Role { role, round, leader } => {
                self.leader = leader;
                self.role = role;
                self.on_role(role == Role::Leader, round);
                out.push(Output::Role { role, round, leader });
                return leader.is_some();
            }
        }
        false
    }

    /// Records when this leadership began, and drops requests from before it.
    fn on_role(&mut self, leads: bool, round: u64) {
        let known = self.leading_since.filter(|(since, _)| leads && *since == round);
        if known.is_none() {
            self.leading_since = leads.then(|| (round, self.core.status().last.index));
            self.desired = None;
        }
    }

    fn apply(&mut self, upto: Index, out: &mut Vec<Output<C::Message>>) {
        // An install in the same step may have covered what was committed before it.
        if upto <= self.applied {
            return;
        }
        let entries = self.core.entries(self.applied.next(), upto);
        assert_eq!(entries.len() as u64, upto - self.applied, "committed entries are in the log");
        self.applied = upto;
        entries.iter().for_each(|entry| self.retention.applied(entry));
        out.push(Output::Apply(entries));
    }
}
