//! The consensus core at work: steps the replica and carries out its outputs.
//!
//! The thread that has an input runs it (see [`combiner`](crate::node::combiner)): a peer's receiver its message, the log
//! thread its completion, a client its proposal. A run takes everything that has arrived, merges the proposals into one batch
//! and the reads into another, and never waits for a disk or a socket. The one exception is the installation of a snapshot,
//! during which the replica has nothing else to do.
//!
//! While a write is in progress, or a round of reads, clients only queue their requests: its completion takes all of them
//! together. So requests are batched all the way from the client's connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use quorate_group::{Input, Output, Refusal, Replica};
use quorate_protocol::codec::Reader;
use quorate_protocol::{Consensus, Index, LogId, NodeId, ReadId, Role, Seq};
use quorate_storage::Image;
use quorate_wire::decode_record;

use super::apply::Applier;
use super::inputs::{ApplyInput, ConsensusInput};
use super::quiescence::Quiescence;
use super::reconciler::MembershipReconciler;
use super::ticks::{TICK, TICKS_OF_KEYSPACE, Ticks};
use super::{Group, ProposalError, snapshots};
use crate::node::combiner::{Combiner, Work};
use crate::node::log_input::LogInput;
use crate::node::peers::registry::GroupMessage;

/// Committed entries that are applied by the thread that runs the core, at most; more are left to the apply thread.
const MAX_APPLIED_INLINE: usize = 64;

/// Size of a log above which it is not written again for the sake of old segments: all groups would wait for that.
const MAX_REWRITTEN_BYTES: usize = 64 << 20;

/// A consensus core that threads can share the work on.
pub trait Core: Consensus<Message: Send + 'static> + Send + 'static {}

impl<C: Consensus<Message: Send + 'static> + Send + 'static> Core for C {}

/// What the core is waiting for. Its completion will process what has been queued until then.
#[derive(Debug, Default)]
pub struct InProgress {
    pub write: AtomicBool,
    pub read: AtomicBool,
}

/// The replica, and what its outputs need.
pub struct Driver<C: Core> {
    group: Arc<Group>,
    replica: Replica<C>,
    apply: Arc<Combiner<Applier>>,
    in_progress: Arc<InProgress>,
    /// The last write sent to the log.
    written: Seq,
    /// The last write known to be durable.
    durable: Seq,
    /// The image that came with the message being stepped.
    staged: Option<Image>,
    /// Kept for its capacity.
    outputs: Vec<Output<C::Message>>,
    ticks: Ticks,
    reconciler: MembershipReconciler,
    quiescence: Quiescence,
}

/// The core's own thread: keeps time, and takes over what other threads leave to it. `has_clock`: somebody else keeps time.
pub fn run<C: Core>(core: &Combiner<Driver<C>>, has_clock: bool) {
    let mut next = Instant::now() + TICK;
    while core.run_until((!has_clock).then_some(next)) {
        let now = Instant::now();
        if next <= now && !has_clock {
            core.submit(ConsensusInput::Clock);
            next = (next + TICK).max(now);
        }
    }
}

/// Keep time for all keyspaces that do not rest, until the node ends. Threads of their own would be woken too often.
pub fn run_clock(cluster: &Group) {
    let mut turn = 0;
    while !cluster.is_stopping() {
        std::thread::sleep(TICK);
        turn = (turn + 1) % TICKS_OF_KEYSPACE;
        let is_due = |group: &Group| {
            !group.is_quiescent.load(Ordering::SeqCst)
                && (group.id % TICKS_OF_KEYSPACE == turn || group.leadership.leader().is_none())
        };
        cluster.keyspaces.those(is_due).iter().for_each(|group| group.consensus().tick());
    }
}

impl<C: Core> Work for Driver<C> {
    type Input = ConsensusInput<C::Message>;

    fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool {
        let woken = inputs.iter().any(|input| matches!(input, ConsensusInput::Clock));
        let ticks = self.ticks.due(woken);
        for _ in 0..ticks {
            self.step(Input::Tick);
        }
        if ticks > 0 && self.group.transactions.is_active() {
            self.apply.submit(ApplyInput::Ticks(ticks));
        }
        let (mut proposals, mut commands, mut reads) = (Vec::new(), Vec::new(), Vec::new());
        for input in inputs.drain(..) {
            match input {
                ConsensusInput::Clock => {}
                ConsensusInput::Propose(data) => proposals.push(data),
                ConsensusInput::LeaderCommand { round, data } => commands.push((round, data)),
                ConsensusInput::Read(id) => reads.push(id),
                ConsensusInput::MembersApplied(index) => self.reconciler.members_applied(index),
                ConsensusInput::Stop => return false,
                input => self.take(input),
            }
        }
        // Stepped last: an input above may have ended this node's leadership, and the leader's commands with it.
        let leadership = &self.group.leadership;
        commands.retain(|(round, _)| leadership.is_leader_of(*round));
        proposals.extend(commands.into_iter().map(|(_, data)| data));
        if !proposals.is_empty() || !reads.is_empty() {
            self.quiescence.wake(&self.group);
        }
        if !proposals.is_empty() {
            self.step(Input::Propose(proposals));
        }
        if !reads.is_empty() {
            self.step(Input::Read(reads));
        }
        if self.reconciler.is_due() {
            self.reconcile_members();
        }
        self.in_progress.write.store(self.written > self.durable, Ordering::SeqCst);
        self.in_progress.read.store(self.replica.is_reading(), Ordering::SeqCst);
        !self.group.node.stop_signal.has_failed()
    }
}

impl<C: Core> Driver<C> {
    pub fn new(
        group: Arc<Group>,
        replica: Replica<C>,
        apply: Arc<Combiner<Applier>>,
        in_progress: Arc<InProgress>,
    ) -> Self {
        Driver {
            quiescence: Quiescence::new(&group),
            ticks: Ticks::begin(
                group.node.config.read_lease_drift_percent.is_some(),
                group.cluster().is_some(),
            ),
            group,
            replica,
            apply,
            in_progress,
            written: Seq(0),
            durable: Seq(0),
            staged: None,
            outputs: Vec::new(),
            reconciler: MembershipReconciler::new(),
        }
    }

    /// Step an input that is not batched.
    fn take(&mut self, input: ConsensusInput<C::Message>) {
        match input {
            ConsensusInput::Message(from, message) => {
                self.quiescence.received(&self.group);
                self.step(Input::Receive { from, message });
            }
            ConsensusInput::Snapshot(from, message, image) => {
                self.staged = Some(image);
                self.step(Input::Receive { from, message });
                // The core had no use for it: it has what the image contains.
                if let Some(Err(error)) = self.staged.take().map(Image::discard) {
                    tracing::warn!("a snapshot that is not needed stays: {error}");
                }
            }
            ConsensusInput::LinkReset(peer) => {
                self.quiescence.wake(&self.group);
                self.step(Input::LinkReset(peer));
            }
            ConsensusInput::Durable(seq) => {
                self.durable = seq;
                self.step(Input::Durable(seq));
            }
            ConsensusInput::SnapshotReady(to, id, membership) => {
                self.step(Input::SnapshotReady { to, id, membership });
                if !self.group.leadership.is_leader() {
                    self.group.node.peers.drop_staged_images(self.group.id);
                }
            }
            ConsensusInput::SnapshotSent(to, ok) => self.step(Input::SnapshotSent { to, ok }),
            ConsensusInput::Checkpointed(index) => {
                if !self.group.node.peers.is_sending_image(self.group.id) {
                    self.step(Input::Checkpointed(index));
                }
            }
            ConsensusInput::Transfer(to) => {
                self.quiescence.wake(&self.group);
                self.step(Input::Transfer(to));
            }
            ConsensusInput::Rest { leader, round, last } => {
                if self.group.leadership.round() == round {
                    let (status, is_busy) = (self.replica.status(), self.is_busy());
                    self.quiescence.follow(&self.group, &status, is_busy, leader, last);
                }
            }
            ConsensusInput::RewriteLog => {
                let entries = self.replica.core().entries(Index(0), Index(u64::MAX));
                let bytes = entries.iter().map(|entry| entry.data.len()).sum::<usize>();
                let entries = (bytes <= MAX_REWRITTEN_BYTES).then_some(entries);
                self.group.node.log.send(LogInput::Rewrite { group: self.group.id, entries });
            }
            _ => unreachable!("batched inputs are taken by `work`"),
        }
    }

    fn step(&mut self, input: Input<C::Message>) {
        let mut outputs = std::mem::take(&mut self.outputs);
        self.replica.step(input, &mut outputs);
        for output in outputs.drain(..) {
            self.execute(output);
        }
        self.outputs = outputs;
        if let Some(violation) = self.replica.broken() {
            let reason = format!("an invariant of the consensus core is broken: {}", violation.0);
            self.group.node.stop_signal.fail(reason);
        }
    }

    /// A write, a read or a change of the members is under way.
    fn is_busy(&self) -> bool {
        self.written > self.durable
            || self.replica.is_reading()
            || self.replica.desired().is_some()
            || self.group.transactions.is_active()
    }

    fn execute(&mut self, output: Output<C::Message>) {
        // A leader that is awake sends heartbeats without anything to do.
        if !matches!(output, Output::Send { .. }) || self.group.is_quiescent.load(Ordering::Relaxed) {
            self.quiescence.wake(&self.group);
        }
        match output {
            Output::Write { seq, ops } => {
                self.written = seq;
                self.group.node.log.send(LogInput::Write { group: self.group.id, seq, ops });
            }
            Output::Send { to, message, after } => self.send(to, &message, after),
            Output::Apply(entries) => {
                if let Some(last) = entries.last() {
                    self.group.committed.store(last.id.index.0, Ordering::SeqCst);
                }
                match entries.len() <= MAX_APPLIED_INLINE {
                    true => self.apply.submit(ApplyInput::Entries(entries)),
                    false => self.apply.defer(ApplyInput::Entries(entries)),
                }
            }
            Output::ReadReady { ids, index } => self.reads_ready(ids, index),
            Output::ReadFailed(ids) => {
                self.group.reads.complete(ids.into_iter().map(|id| (id.0, false)));
            }
            Output::Refused { proposals, refusal } => self.refused(proposals, refusal),
            Output::SendSnapshot(to) => snapshots::prepare(&self.group, to),
            Output::InstallSnapshot(id) => self.install(id),
            Output::Role { role, round, leader } => self.set_role(role, round, leader),
        }
    }

    fn send(&self, to: NodeId, message: &C::Message, after: Seq) {
        let (node, group) = (&self.group.node, self.group.id);
        match GroupMessage::encode(group, message, C::carries_snapshot(message).is_some()) {
            Ok(message) if after <= self.durable => node.peers.send_message(group, to, message),
            Ok(message) => node.log.send(LogInput::Send { group, to, message, after }),
            Err(error) => tracing::error!(to = to.0, "a message cannot be sent: {error}"),
        }
    }

    fn set_role(&mut self, role: Role, round: u64, leader: Option<NodeId>) {
        let (group, node) = (&self.group, &self.group.node);
        let leader_id = leader.map(|node| node.0);
        tracing::info!(group = group.id, ?role, term = round, leader = ?leader_id, "role or leader changed");
        group.leadership.set(role, round, leader, node.now_ms());
        if role != Role::Leader {
            node.peers.drop_staged_images(group.id);
        }
        if leader.is_some() {
            node.metrics.leader_changes.inc();
        }
        self.reconciler.check_now();
        self.apply.submit(ApplyInput::Role(role));
    }

    /// Publish the core's status, and if this node leads, bring the membership in line with the members table.
    fn reconcile_members(&mut self) {
        let status = self.replica.status();
        self.group.update_status(&status);
        if status.role != Role::Leader {
            return self.reconciler.reset();
        }
        if !self.replica.is_state_current(self.reconciler.applied()) {
            return;
        }
        let view = &self.group.view;
        let desired = view.next_membership(&status);
        let target = || view.transfer_target(status.id);
        if let Some(input) = self.reconciler.reconcile(&status, desired, self.replica.desired(), target) {
            self.step(input);
            self.reconciler.recheck_soon();
        }
        let is_busy = self.is_busy() || !self.group.view.is_final(&status.membership);
        self.quiescence.begin(&self.group, &status, is_busy);
    }

    fn reads_ready(&mut self, ids: Vec<ReadId>, index: Index) {
        match self.group.applied.load(Ordering::SeqCst) >= index.0 {
            true => self.group.reads.complete(ids.into_iter().map(|id| (id.0, true))),
            false => self.apply.submit(ApplyInput::Reads(ids, index)),
        }
    }

    fn refused(&mut self, proposals: Vec<Bytes>, refusal: Refusal) {
        let error = match refusal {
            Refusal::NoLeader => ProposalError::NoLeader,
            Refusal::Overloaded => ProposalError::Overloaded,
        };
        for record in proposals.iter().filter_map(decode_record) {
            if let Ok(record) = Reader::whole(record) {
                self.apply.submit(ApplyInput::RecordLost(record));
            }
        }
        let own = proposals.iter().filter_map(|data| quorate_wire::peek_origin(data).ok());
        let own = own.filter(|(origin, _)| *origin == self.group.member());
        self.group.proposals.complete(own.map(|(_, request)| (request, Err(error))));
    }

    /// The image must be in place, durably, before the log is reset.
    fn install(&mut self, id: LogId) {
        let Some(image) = self.staged.take() else {
            let reason = format!("no image is staged for the snapshot at {id}");
            return self.group.node.stop_signal.fail(reason);
        };
        let (done, installed) = crossbeam_channel::bounded(1);
        self.apply.submit(ApplyInput::Install(image, done));
        // An error means that the installation has failed and the node stops.
        let _ = installed.recv();
        self.group.committed.store(id.index.0, Ordering::SeqCst);
    }
}
