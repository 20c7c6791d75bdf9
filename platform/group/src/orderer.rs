//! A consensus core, wrapped in the logic that every host needs.
//!
//! While no leader is known, proposals are queued instead of dropped. Reads are batched, and retried when a
//! leadership ends. The orderer outputs committed entries ready to be applied, and a bounded part of the log
//! is retained for followers that were away for a moment. A leader moves the group's membership towards the
//! desired one (the *target*). It also quiesces an idle group, so that the group exchanges no heartbeats.
//!
//! # Invariants
//!
//! 1. Entries come out in order, each once per start of the replica. After a start, they resume with the
//!    first entry that the state machine has not yet applied.
//! 2. A read is confirmed with a log index. If a write was acknowledged before the read was requested, that
//!    index is at least the write's index.
//! 3. Waiting proposals and reads are bounded in number and in time.
//! 4. A core with read leases gets exactly as many ticks as the host gives, whatever the [`Limits`] say.
//!    Before a restart, the replica may have promised a leader not to campaign for some time. Extra ticks
//!    could make it break that promise. Omitted ticks would prolong a leader's lease.

mod compaction;
mod contract;
mod observer;
mod quiescence;
mod reads;
mod rebuild;
mod reconciler;
mod retention;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::{Consensus, DropReason, Effect, Event, Index, NodeId, ReadId, Role, Seq, Status};

pub use contract::{Input, Limits, Output, WAKE_INDEX};
pub use quiescence::Resting;
use quiescence::{Quiescence, may_follow, may_rest};
use reads::Reads;
use reconciler::{Action, Reconciler};
pub(crate) use retention::ENTRY_BYTES;
use retention::Retention;

/// The id of the read that confirms that this replica still leads. The `Reconciler`, which changes the
/// membership, issues this read.
const OWN_READ: ReadId = ReadId(0);

type Outputs<C> = Vec<Output<<C as Consensus>::Message>>;

/// The source of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// A client's proposal, which any leader may order.
    Client,
    /// The leader's own command, which is dropped when this leadership ends: see [`Input::LeaderCommands`].
    Leader,
}

#[derive(Debug)]
struct Waiting {
    data: Bytes,
    source: Source,
    /// The tick at which the proposal fails if it is still waiting for a leader.
    deadline: u64,
}

/// Orders the commands of a replica. See the [module](self).
#[derive(Debug)]
pub struct Orderer<C: Consensus> {
    core: C,
    limits: Limits,
    /// The number of ticks that the core has received.
    now: u64,
    role: Role,
    round: u64,
    leader: Option<NodeId>,
    /// Proposals that wait until a leader is known.
    proposals: VecDeque<Waiting>,
    reads: Reads,
    retention: Retention,
    is_any_replica_away: bool,
    may_retain_extra: bool,
    /// The entries up to this index have been handed to the host to be applied.
    applied: Index,
    checkpointed: Index,
    written: Seq,
    durable: Seq,
    reconciler: Reconciler,
    reconcile_at: u64,
    quiescence: Quiescence,
    /// The tick at which the last message arrived.
    heard_at: u64,
    is_machine_active: bool,
    is_suspended: bool,
    is_priority_withdrawn: bool,
    is_stopping: bool,
    /// The round and the target of the last leadership transfer that was requested while stopping.
    last_transfer: Option<(u64, NodeId)>,
    /// A buffer for the consensus core's effects, reused to avoid allocations.
    effects: Vec<Effect<C::Message>>,
}

impl<C: Consensus> Orderer<C> {
    pub fn new(core: C, mut limits: Limits) -> Self {
        if core.config().lease_drift_percent.is_some() {
            (limits.single_voter_ticks, limits.first_leader_ticks, limits.resting) = (0, 0, None);
        }
        // A move waits for active followers, and the leader's quorum check marks all of them as inactive. If
        // both had the same period, every reconciliation could fall right after a quorum check.
        limits.reconcile_ticks = limits.reconcile_ticks.min(core.config().election_ticks.div_ceil(2).into());
        Orderer {
            applied: core.status().commit,
            core,
            limits,
            now: 0,
            role: Role::Follower,
            round: 0,
            leader: None,
            proposals: VecDeque::new(),
            reads: Reads::default(),
            retention: Retention::new(limits.retain_entries, limits.retain_bytes, limits.retain_extra_bytes),
            is_any_replica_away: false,
            may_retain_extra: true,
            checkpointed: Index(0),
            written: Seq(0),
            durable: Seq(0),
            reconciler: Reconciler::default(),
            reconcile_at: 0,
            quiescence: Quiescence::new(limits.resting),
            heard_at: 0,
            is_machine_active: false,
            is_suspended: false,
            is_priority_withdrawn: false,
            is_stopping: false,
            last_transfer: None,
            effects: Vec::new(),
        }
    }

    pub fn core(&self) -> &C {
        &self.core
    }

    /// Changes the election priority, unless it has been withdrawn.
    pub fn set_priority(&mut self, priority: u8) {
        if !self.is_priority_withdrawn {
            self.core.set_priority(priority);
        }
    }

    /// Makes leaders stop preferring this replica for leadership. See [`Consensus::withdraw_priority`].
    pub fn withdraw_priority(&mut self) {
        self.is_priority_withdrawn = true;
        self.core.withdraw_priority();
    }

    /// From now on, a leadership transfer that times out begins again at once. In any gap, the leader would
    /// accept proposals, which are lost if the transfer's target is already campaigning.
    pub fn prepare_stop(&mut self) {
        self.is_stopping = true;
    }

    /// See [`Consensus::abandon_forwards`].
    pub fn abandon_forwards(&mut self, successor: NodeId) {
        self.core.abandon_forwards(successor);
    }

    /// Returns the sequence number of the last write that is known to be durable.
    pub fn durable(&self) -> Seq {
        self.durable
    }

    pub fn is_leader_of(&self, round: u64) -> bool {
        self.reconciler.round() == Some(round)
    }

    pub fn is_writing(&self) -> bool {
        self.written > self.durable
    }

    /// Returns true if a batch of reads is waiting for the core's confirmation.
    pub fn is_reading(&self) -> bool {
        self.reads.in_flight()
    }

    pub fn is_resting(&self) -> bool {
        self.quiescence.is_resting()
    }

    /// Returns true if the orderer needs ticks. If it does not, the host may omit ticks until it delivers
    /// some other input.
    pub fn needs_ticks(&self) -> bool {
        !self.quiescence.is_silent()
    }

    /// Returns the [version](crate::Target::version) of the target membership, if this replica leads and the
    /// group has reached that membership.
    pub fn settled(&self) -> Option<u64> {
        self.reconciler.settled()
    }

    pub fn step(&mut self, input: Input<C::Message>, out: &mut Outputs<C>) {
        match input {
            Input::Suspend(is_suspended) => {
                self.is_suspended = is_suspended;
                self.quiescence.wake();
            }
            Input::Retain(bytes) => {
                let max_bytes = bytes.min(self.limits.retain_bytes);
                self.retention
                    .set_max_bytes(max_bytes, self.limits.retain_extra_bytes.min(bytes - max_bytes));
                self.on_event(Event::Compact(self.checkpointed), out);
            }
            Input::Shed => {
                self.retention.shed();
                self.on_event(Event::Compact(self.checkpointed), out);
            }
            Input::Core(Event::Receive { .. }) if self.is_suspended => {}
            Input::Core(event) => self.on_event(event, out),
            Input::Reads(ids) => self.read(ids, out),
            Input::LeaderCommands { round, commands } if self.is_leader_of(round) => {
                self.propose(commands, Source::Leader, out)
            }
            Input::Target { target, at } => {
                self.reconciler.set_target(target, at);
                self.reconcile_at = self.now;
            }
            Input::Rest { last: WAKE_INDEX, .. } => self.quiescence.wake(),
            Input::Rest { leader, round, last } if round == self.round => {
                match !self.is_busy() && may_follow(&self.core.status(), leader, last) {
                    true => self.quiescence.rest(),
                    false => self.quiescence.wake(),
                }
            }
            Input::MachineActive(is_active) if is_active != self.is_machine_active => {
                self.is_machine_active = is_active;
                self.quiescence.wake();
            }
            Input::LeaderCommands { .. } | Input::Rest { .. } | Input::MachineActive(_) => {}
        }
        self.start_reads(out);
    }

    /// On a leader, takes the next step towards the target membership, or quiesces the group if it is idle.
    /// Returns the core's status from before that step, for the host to publish. Returns `None` if it is too
    /// early for the next check. Call this after each batch of inputs.
    pub fn reconcile(
        &mut self,
        is_connected: impl Fn(NodeId) -> bool,
        out: &mut Outputs<C>,
    ) -> Option<Status> {
        if self.now < self.reconcile_at {
            return None;
        }
        let status = self.core.status();
        let action = self.reconciler.reconcile(&status, self.now, self.limits.transfer_ticks);
        self.reconcile_at = self.now + if action.is_some() { 1 } else { self.limits.reconcile_ticks };
        match action {
            Some(Action::Change(next)) => self.step(Event::Change(next).into(), out),
            Some(Action::Transfer(to)) => self.step(Event::Transfer(to).into(), out),
            Some(Action::Confirm) => self.step(Event::Read(OWN_READ).into(), out),
            None if self.quiescence.is_idle() && self.reconciler.is_done() && !self.is_busy() => {
                if let Some(followers) = may_rest(&status, is_connected) {
                    let (round, last) = (self.round, status.commit);
                    out.extend(followers.into_iter().map(|to| Output::Rest { to, round, last }));
                    self.quiescence.rest();
                }
            }
            // Only heartbeats can show that the followers which a move needs are active.
            None if self.is_resting() && self.role == Role::Leader && !self.reconciler.is_done() => {
                self.quiescence.wake();
            }
            None => {}
        }
        Some(status)
    }

    /// Returns true if the group is quiescent and `leader` leads it. The host must then wake the group if
    /// that leader stops answering, because a quiescent group has no election timer.
    pub fn rests_under(&self, leader: NodeId) -> bool {
        self.is_resting() && self.core.status().leader == Some(leader)
    }

    fn is_busy(&self) -> bool {
        self.is_writing() || self.reads.len() > 0 || !self.proposals.is_empty() || self.is_machine_active
    }

    fn on_event(&mut self, event: Event<C::Message>, out: &mut Outputs<C>) {
        if matches!(event, Event::Receive { .. }) {
            self.heard_at = self.now;
        }
        match event {
            Event::Tick => return self.tick(out),
            Event::Propose(proposals) => return self.propose(proposals, Source::Client, out),
            Event::Read(id) => return self.read([id], out),
            Event::Compact(index) => {
                self.checkpointed = self.checkpointed.max(index);
                let floor = self.retention_floor();
                return self.step_core(Event::Compact(self.checkpointed.min(floor)), out);
            }
            Event::Durable(seq) => self.durable = seq,
            Event::Receive { .. } if self.quiescence.is_silent() => self.quiescence.wake(),
            Event::LinkReset(_) | Event::Change(_) => self.quiescence.wake(),
            Event::Transfer(to) => {
                self.last_transfer = self.is_stopping.then_some((self.round, to));
                self.quiescence.wake();
            }
            Event::Receive { .. } | Event::SnapshotReady { .. } | Event::SnapshotSent { .. } => {}
        }
        self.step_core(event, out);
    }

    fn tick(&mut self, out: &mut Outputs<C>) {
        self.quiescence.tick();
        if self.is_resting() {
            return;
        }
        self.now += 1;
        let due = self.proposals.iter().take_while(|waiting| waiting.deadline <= self.now).count();
        if due > 0 {
            let proposals = self.proposals.drain(..due).map(|waiting| waiting.data).collect();
            out.push(Output::Core(Effect::Dropped { proposals, reason: DropReason::NoLeader }));
        }
        self.reads.expired(self.now).into_iter().for_each(|id| self.fail_read(id, out));
        self.step_core(Event::Tick, out);
        if self.now == 1 {
            self.campaign_if_only_voter(out);
        }
        self.campaign_first(out);
        self.wake_voters(out);
    }

    /// Campaigns at once if this replica is the only voter. See [`Limits::single_voter_ticks`].
    fn campaign_if_only_voter(&mut self, out: &mut Outputs<C>) {
        let Status { id, membership, .. } = self.core.status();
        let alone = membership.voters().nodes() == [id] && membership.outgoing().nodes().is_empty();
        for _ in 0..self.limits.single_voter_ticks {
            if !alone || self.role != Role::Follower {
                return;
            }
            self.step_core(Event::Tick, out);
        }
    }

    /// Campaigns early if this replica is meant to be the first leader of a new group. See
    /// [`Limits::first_leader_ticks`]. The campaign is repeated until a leader is known, and the pause
    /// between attempts doubles each time. An attempt needs several round trips and writes, and starting the
    /// next one too early would abort it.
    fn campaign_first(&mut self, out: &mut Outputs<C>) {
        if self.leader.is_some() {
            self.limits.first_leader_ticks = 0;
        }
        let before = out.len();
        let has_begun = |out: &[Output<C::Message>]| {
            out[before..]
                .iter()
                .any(|output| matches!(output, Output::Core(Effect::Send { .. } | Effect::Role { .. })))
        };
        for _ in 0..self.limits.first_leader_ticks {
            if !self.now.is_power_of_two() || has_begun(out) {
                return;
            }
            self.step_core(Event::Tick, out);
        }
    }

    fn propose(&mut self, proposals: Vec<Bytes>, source: Source, out: &mut Outputs<C>) {
        self.quiescence.wake();
        match self.leader {
            Some(_) => self.step_core(Event::Propose(proposals), out),
            None => self.queue(proposals, source, out),
        }
    }

    /// Queues proposals until a leader is known.
    fn queue(&mut self, mut proposals: Vec<Bytes>, source: Source, out: &mut Outputs<C>) {
        let room = self.limits.max_proposals.saturating_sub(self.proposals.len());
        if proposals.len() > room {
            let proposals = proposals.split_off(room);
            out.push(Output::Core(Effect::Dropped { proposals, reason: DropReason::Overloaded }));
        }
        let deadline = self.now + self.limits.request_ticks;
        self.proposals.extend(proposals.into_iter().map(|data| Waiting { data, source, deadline }));
    }

    fn read(&mut self, ids: impl IntoIterator<Item = ReadId>, out: &mut Outputs<C>) {
        self.quiescence.wake();
        for id in ids {
            match self.reads.len() < self.limits.max_reads {
                true => self.reads.push(id, self.now + self.limits.request_ticks),
                false => self.fail_read(id, out),
            }
        }
    }

    fn fail_read(&mut self, id: ReadId, out: &mut Outputs<C>) {
        match id {
            OWN_READ => self.reconciler.confirmed(false),
            id => out.push(Output::Core(Effect::ReadFailed(id))),
        }
    }

    fn confirm_reads(&mut self, group: ReadId, index: Index, out: &mut Outputs<C>) {
        let mut ids = self.reads.answered(group);
        if let Some(at) = ids.iter().position(|id| *id == OWN_READ) {
            ids.remove(at);
            self.reconciler.confirmed(true);
            self.reconcile_at = self.now;
        }
        if !ids.is_empty() {
            out.push(Output::ReadsConfirmed { ids, index });
        }
    }

    /// Starts the next batch of reads, if none is in flight.
    fn start_reads(&mut self, out: &mut Outputs<C>) {
        while self.leader.is_some()
            && let Some(group) = self.reads.next_group(self.now)
        {
            self.step_core(Event::Read(group), out);
        }
    }

    /// Passes `event` to the consensus core, and translates the resulting effects into outputs in `out`.
    fn step_core(&mut self, event: Event<C::Message>, out: &mut Outputs<C>) {
        let mut effects = core::mem::take(&mut self.effects);
        self.core.step(event, &mut effects);
        let mut found_leader = false;
        for effect in effects.drain(..) {
            found_leader |= self.translate(effect, out);
        }
        self.effects = effects;
        if found_leader && let Some((_, to)) = self.last_transfer.filter(|it| self.is_leader_of(it.0)) {
            self.step_core(Event::Transfer(to), out);
            found_leader = self.leader.is_some();
        }
        if found_leader && !self.proposals.is_empty() {
            let waited = self.proposals.drain(..).map(|waiting| waiting.data).collect();
            self.step_core(Event::Propose(waited), out);
        }
    }

    /// Translates one effect of the core. Returns true if the effect announces a leader, even if that is the
    /// previous leader, re-elected in a later round.
    fn translate(&mut self, effect: Effect<C::Message>, out: &mut Outputs<C>) -> bool {
        let found_leader = matches!(effect, Effect::Role { leader: Some(_), .. });
        // Sends do not count as activity while the group is awake: an idle leader still sends heartbeats.
        if !matches!(effect, Effect::Send { .. }) || self.is_resting() {
            self.quiescence.wake();
        }
        match effect {
            Effect::Write { seq, .. } => self.written = seq,
            Effect::InstallSnapshot(id) => self.applied = id.index,
            Effect::Role { role, round, leader } => {
                if role != Role::Leader || round != self.round {
                    self.proposals.retain(|waiting| waiting.source == Source::Client);
                }
                (self.role, self.round, self.leader, self.reconcile_at) = (role, round, leader, self.now);
                self.reconciler
                    .set_round((role == Role::Leader).then_some(round), || self.core.status().last.index);
            }
            _ => {}
        }
        match effect {
            Effect::Commit(upto) => self.apply(upto, out),
            Effect::ReadReady { id, index } => self.confirm_reads(id, index, out),
            Effect::ReadFailed(id) => self.reads.failed(id, self.now + self.limits.retry_ticks),
            Effect::Dropped { proposals, reason: DropReason::NoLeader } => {
                self.queue(proposals, Source::Client, out)
            }
            effect => out.push(Output::Core(effect)),
        }
        found_leader
    }

    fn apply(&mut self, upto: Index, out: &mut Outputs<C>) {
        // If a snapshot was installed in the same step, it may already cover these committed entries.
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
