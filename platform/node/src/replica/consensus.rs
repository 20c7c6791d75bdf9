//! Runs a replica's [`Orderer`], and carries out its outputs.
//!
//! Whichever thread has an input for the orderer also runs the orderer (see
//! [`combiner`](crate::node::combiner)). That is a peer's receiver thread for a message, the log thread for a
//! completed write, and a client's thread for a proposal. Each run of the orderer takes all inputs that have
//! arrived, and merges the proposals into one batch and the reads into another. A run does not wait for a
//! disk or a socket, except to install a snapshot or to rebuild the replica after a loss of quorum. In both
//! cases the replica has nothing else to do.
//!
//! While the core waits for a log write, or for heartbeats that confirm reads, clients' threads queue their
//! requests without running the orderer. When the wait ends, one run takes all queued requests together. So
//! requests are batched all the way from the client's connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_budget::Charge;
use quorate_group::Orderer;
use quorate_group::orderer::{Input, Output};
use quorate_protocol::{Consensus, Effect, Event, Index, LogId, NodeId, Random, Role, Seq};
use quorate_storage::Image;
use quorate_wire::PeerRequest;

use super::handles::{AnyMachine, ApplyInput};
use super::ticks::Ticks;
use super::{Replica, snapshots};
use crate::entropy;
use crate::node::combiner::Work;
use crate::node::log_input::LogInput;
use crate::node::peers::registry::GroupMessage;

/// If a group's log entries exceed this size, they are not rewritten to free old segments of the shared log,
/// because all groups would wait for the rewrite. The group drops retained entries instead.
const MAX_REWRITTEN_BYTES: usize = 64 << 20;

/// A consensus core that any thread can run.
pub trait Core: Consensus<Message: Send + 'static> + Send + 'static {}

impl<C: Consensus<Message: Send + 'static> + Send + 'static> Core for C {}

/// Whether the core is waiting for a log write, or for the confirmation of reads. When the wait ends, the
/// core runs and also processes all inputs queued until then.
#[derive(Debug, Default)]
pub struct InProgress {
    pub write: AtomicBool,
    pub read: AtomicBool,
}

pub enum ConsensusInput<M> {
    Orderer(Input<M>),
    /// A peer's message, with the snapshot that preceded it on the connection.
    WithImage(Input<M>, Box<Image>),
    /// The replica's timer has fired: give the core any ticks that are due.
    Clock,
    /// A peer has stopped answering pings.
    Silent(NodeId),
    /// The log thread asks for all entries of this group, in order to rewrite them and reuse old segments.
    RewriteLog,
    /// Rebuild the group with this replica as its only voter: see [`Orderer::rebuild`]. Ignored unless
    /// `Orderer::needs_rebuild` is true.
    Rebuild(Index),
    AbandonForwards(NodeId),
    Priority(u8),
    WithdrawPriority,
    PrepareStop,
    Stop,
}

impl<M> From<Event<M>> for ConsensusInput<M> {
    fn from(event: Event<M>) -> Self {
        ConsensusInput::Orderer(event.into())
    }
}

/// The orderer, and the handles needed to carry out its outputs.
pub struct Driver<C: Core> {
    replica: Arc<Replica>,
    orderer: Orderer<C>,
    machine: Arc<dyn AnyMachine>,
    in_progress: Arc<InProgress>,
    /// The snapshot that came with the message that the orderer is processing.
    staged: Option<Image>,
    /// A buffer for the orderer's outputs, reused to avoid allocations.
    outputs: Vec<Output<C::Message>>,
    ticks: Ticks,
    /// The log index of a requested rebuild, which makes this replica the only voter. The rebuild is
    /// postponed until no log write is in progress and the machine is idle.
    rebuild: Option<Index>,
    /// The extra entries that the last compaction has retained for lagging followers.
    extra_log: Charge,
}

impl<C: Core> Work for Driver<C> {
    type Input = ConsensusInput<C::Message>;

    fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool {
        self.tick(inputs.iter().any(|input| matches!(input, ConsensusInput::Clock)));
        let (mut proposals, mut own, mut reads) = (Vec::new(), (0, Vec::new()), Vec::new());
        for input in inputs.drain(..) {
            match input {
                ConsensusInput::Orderer(Input::Core(Event::Propose(more))) if proposals.is_empty() => {
                    proposals = more
                }
                ConsensusInput::Orderer(Input::Core(Event::Propose(more))) => proposals.extend(more),
                ConsensusInput::Orderer(Input::Core(Event::Read(id))) => reads.push(id),
                ConsensusInput::Orderer(Input::LeaderCommands { round, commands }) if round == own.0 => {
                    own.1.extend(commands)
                }
                ConsensusInput::Orderer(Input::LeaderCommands { round, commands }) => own = (round, commands),
                // Submit earlier proposals first. A leader accepts no proposals during a transfer, and it
                // answers a follower's acknowledgement with its next batch, which should include them.
                ConsensusInput::Orderer(input @ Input::Core(Event::Transfer(_) | Event::Receive { .. }))
                    if !proposals.is_empty() =>
                {
                    self.step(Event::Propose(std::mem::take(&mut proposals)).into());
                    self.take(input);
                }
                ConsensusInput::Orderer(input) => self.take(input),
                ConsensusInput::WithImage(input, image) => self.take_with_image(input, *image),
                ConsensusInput::Silent(peer) => self.on_silent_peer(peer),
                ConsensusInput::Clock => {}
                ConsensusInput::RewriteLog => self.rewrite_log(),
                ConsensusInput::Rebuild(index) => self.rebuild = Some(index),
                ConsensusInput::AbandonForwards(successor) => self.orderer.abandon_forwards(successor),
                ConsensusInput::Priority(priority) => self.orderer.set_priority(priority),
                ConsensusInput::WithdrawPriority => self.orderer.withdraw_priority(),
                ConsensusInput::PrepareStop => self.orderer.prepare_stop(),
                ConsensusInput::Stop => return false,
            }
        }
        if let Some(index) = self.take_due_rebuild()
            && !self.replica.has_failed()
            && self.orderer.needs_rebuild(index)
            && !self.rebuild(index)
        {
            return false;
        }
        if !proposals.is_empty() {
            self.step(Event::Propose(proposals).into());
        }
        // The leader's own commands are not merged with the clients' proposals, because only the latter may
        // be forwarded to another leader.
        if !own.1.is_empty() {
            self.step(Input::LeaderCommands { round: own.0, commands: own.1 });
        }
        if !reads.is_empty() {
            self.step(Input::Reads(reads));
        }
        self.reconcile();
        self.replica.set_orderer_needs_ticks(self.orderer.needs_ticks());
        self.in_progress.write.store(self.orderer.is_writing(), Ordering::SeqCst);
        self.in_progress.read.store(self.orderer.is_reading(), Ordering::SeqCst);
        !self.replica.node.stop_signal.has_failed()
    }
}

impl<C: Core> Driver<C> {
    pub fn new(
        replica: Arc<Replica>,
        orderer: Orderer<C>,
        machine: Arc<dyn AnyMachine>,
        in_progress: Arc<InProgress>,
    ) -> Self {
        let ticks =
            Ticks::begin(replica.node.config.read_lease_drift_percent.is_some(), replica.ticks_per_batch());
        Driver {
            extra_log: replica.node.accounts.extra_log.charge(0),
            replica,
            orderer,
            machine,
            in_progress,
            staged: None,
            outputs: Vec::new(),
            ticks,
            rebuild: None,
        }
    }

    fn tick(&mut self, woken: bool) {
        let ticks = self.ticks.due(woken);
        if ticks == 0 {
            return;
        }
        let is_active = self.replica.machine_needs_ticks.load(Ordering::Relaxed);
        self.step(Input::MachineActive(is_active));
        (0..ticks).for_each(|_| self.step(Event::Tick.into()));
        if is_active {
            self.machine.submit(ApplyInput::Ticks(ticks));
        }
    }

    /// Passes the orderer an input that is not merged into a batch.
    fn take(&mut self, input: Input<C::Message>) {
        match input {
            Input::Core(Event::Receive { from, .. }) => self.replica.view.set_heard(from, true),
            Input::Core(Event::LinkReset(peer)) => self.replica.view.set_heard(peer, false),
            Input::Core(Event::SnapshotSent { to, ok: false }) => self.replica.abandon_catch_up(to),
            _ => {}
        }
        match input {
            Input::Core(Event::Compact(saved)) => self.compact(saved),
            Input::Core(Event::SnapshotReady { to, id, .. }) => self.offer_image(to, id.index, input),
            _ => self.step(input),
        }
    }

    fn compact(&mut self, saved: Index) {
        self.extra_log.resize(0);
        // Judged by older progress, no follower would ever have caught up with a busy group.
        self.replica.view.set_progress(&self.orderer.core().status());
        let floor = self.replica.catch_up_floor();
        self.orderer.set_may_retain_extra(self.extra_log.account().room() > 0);
        self.orderer.set_any_replica_away(self.replica.is_any_replica_away());
        self.step(Event::Compact(floor.map_or(saved, |floor| floor.min(saved))).into());
        // What is kept for the receiver of a snapshot has a charge of its own.
        if floor.is_none() {
            self.extra_log.resize(self.orderer.extra_retained_bytes());
        }
    }

    /// Tells the core that a snapshot is ready for a peer, and drops the snapshot unless the core sends it.
    /// This looks at the core's outputs, not at its role, because under Zab a candidate sends snapshots to
    /// its followers before it is the leader.
    fn offer_image(&mut self, to: NodeId, covered: Index, ready: Input<C::Message>) {
        self.orderer.step(ready, &mut self.outputs);
        let sends_it = |output: &Output<C::Message>| match output {
            Output::Core(Effect::Send { message, .. }) => C::carries_snapshot(message).is_some(),
            _ => false,
        };
        if self.outputs.iter().any(sends_it) {
            self.replica.begin_catch_up(to, covered);
        } else {
            self.replica.abandon_catch_up(to);
            self.replica.node.peers.drop_staged_image(self.replica.id, to);
        }
        self.carry_out();
    }

    /// Wakes a quiescent group if the peer that has stopped answering pings is its leader.
    fn on_silent_peer(&mut self, peer: NodeId) {
        if self.orderer.rests_under(peer) {
            tracing::info!(group = self.replica.name(), "the leader of a resting group does not answer");
            self.take(Event::LinkReset(peer).into());
        }
    }

    fn take_with_image(&mut self, input: Input<C::Message>, image: Image) {
        self.staged = Some(image);
        if !self.replica.has_failed() {
            self.step(input);
        }
        // If the received snapshot is still in `staged`, the core did not install it, because the replica
        // already has everything in it. Discard the snapshot.
        if let Some(Err(error)) = self.staged.take().map(Image::discard) {
            tracing::warn!("a snapshot that is not needed stays: {error}");
        }
    }

    fn reconcile(&mut self) {
        let is_replicating = |peer| self.replica.node.peers.detector().is_replicating(peer, self.replica.id);
        if let Some(status) = self.orderer.reconcile(is_replicating, &mut self.outputs) {
            self.replica.update_status(&status, C::CAPS, self.orderer.settled());
            self.carry_out();
        }
    }

    fn rewrite_log(&mut self) {
        let entries = self.orderer.core().entries(Index(0), Index(u64::MAX));
        let bytes = entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        let entries = (bytes <= MAX_REWRITTEN_BYTES).then_some(entries);
        if entries.is_none() {
            self.step(Input::Shed);
        }
        self.replica.node.log.send(LogInput::Rewrite { group: self.replica.id, entries });
    }

    fn take_due_rebuild(&mut self) -> Option<Index> {
        // Postpone the rebuild while the machine is running. A rebuild waits for the machine, so it would
        // deadlock if this thread had called the orderer from inside the machine.
        self.rebuild.take_if(|_| !self.orderer.is_writing() && !self.machine.is_running())
    }

    /// Makes this replica the only voter, and waits until its state is durable. Returns false if the replica
    /// or the member has stopped meanwhile.
    fn rebuild(&mut self, index: Index) -> bool {
        let replica = &self.replica;
        let before = self.orderer.core().status();
        let entries = self.orderer.rebuild(index, Random::new(entropy()));
        let (done, saved) = crossbeam_channel::bounded(1);
        set_role(replica, Role::Follower, before.promised.round, None);
        replica.committed.store(index.0, Ordering::SeqCst);
        self.machine.submit(ApplyInput::Role { role: Role::Follower, round: before.promised.round });
        self.machine.submit(ApplyInput::Entries(entries));
        self.machine.submit(ApplyInput::Checkpoint(done));
        if saved.recv().is_err() {
            return false;
        }
        replica.node.log.send(LogInput::Restart { group: replica.id, id: self.orderer.core().status().base });
        let last = before.last.index.0;
        tracing::warn!(group = replica.name(), last, "the group is rebuilt from this member's replica");
        true
    }

    fn step(&mut self, input: Input<C::Message>) {
        self.orderer.step(input, &mut self.outputs);
        self.carry_out();
    }

    fn carry_out(&mut self) {
        let mut outputs = std::mem::take(&mut self.outputs);
        outputs.drain(..).for_each(|output| self.execute(output));
        self.outputs = outputs;
        if let Some(violation) = self.orderer.core().broken() {
            self.replica
                .node
                .stop_signal
                .fail(format!("an invariant of the consensus core is broken: {}", violation.0));
        }
    }

    fn execute(&mut self, output: Output<C::Message>) {
        let replica = &self.replica;
        match output {
            // After a snapshot that could not be installed, the next write would reset the log.
            Output::Core(Effect::Write { .. }) if replica.node.stop_signal.has_failed() => {}
            Output::Core(Effect::Write { seq, ops }) => {
                replica.node.log.send(LogInput::Write { group: replica.id, seq, ops })
            }
            Output::Core(Effect::Send { to, message, after }) => self.send(to, &message, after),
            Output::Core(Effect::ReadFailed(id)) => replica.reads.complete([(id.0, false)]),
            Output::Core(Effect::Dropped { proposals, reason }) => {
                self.machine.submit(ApplyInput::Dropped(proposals, reason))
            }
            Output::Core(Effect::SendSnapshot(to)) => snapshots::prepare(replica, &self.machine, to),
            Output::Core(Effect::InstallSnapshot(id)) => self.install(id),
            Output::Core(Effect::Role { role, round, leader }) => {
                set_role(replica, role, round, leader);
                self.machine.submit(ApplyInput::Role { role, round });
            }
            Output::Core(Effect::Commit(_) | Effect::ReadReady { .. }) => {
                unreachable!("the orderer takes these")
            }
            Output::Apply(entries) => {
                entries.last().inspect(|last| replica.committed.store(last.id.index.0, Ordering::SeqCst));
                self.machine.submit(ApplyInput::Entries(entries));
            }
            // The read index has already been applied, so complete the reads here. The state machine would do
            // the same, but only after its current work.
            Output::ReadsConfirmed { ids, index } if replica.applied.load(Ordering::SeqCst) >= index.0 => {
                replica.reads.complete(ids.into_iter().map(|id| (id.0, true)));
            }
            Output::ReadsConfirmed { ids, index } => {
                self.machine.submit(ApplyInput::ReadsConfirmed(ids, index))
            }
            Output::Rest { to, round, last } => {
                replica.node.peers.notify(
                    replica.id,
                    to,
                    &PeerRequest::Rest { leader: replica.member(), round, last: last.0 },
                );
            }
        }
    }

    fn send(&self, to: NodeId, message: &C::Message, after: Seq) {
        let (node, group) = (&self.replica.node, self.replica.id);
        let carries_snapshot = C::carries_snapshot(message).is_some();
        // A staged snapshot is still sent, since the core waits for the outcome of that.
        if self.replica.is_muted() && !carries_snapshot {
            return;
        }
        match GroupMessage::encode(group, message, carries_snapshot) {
            Ok(message) if after <= self.orderer.durable() => node.peers.send_message(group, to, message),
            Ok(message) => node.log.send(LogInput::Send { group, to, message, after }),
            Err(error) => tracing::error!(to = node.peers.name_of(to), "a message cannot be sent: {error}"),
        }
    }

    /// Installs the snapshot that a peer has sent, and waits until that is done, because the snapshot must be
    /// durable before the log is reset.
    fn install(&mut self, id: LogId) {
        let Some(image) = self.staged.take() else {
            return self
                .replica
                .node
                .stop_signal
                .fail(format!("no image is staged for the snapshot at {id}"));
        };
        let (done, installed) = crossbeam_channel::bounded(1);
        self.machine.submit(ApplyInput::Install(Box::new(image), done));
        // After an error the log must not be reset, so the member stops, if it is not stopping already.
        if installed.recv().is_err() && self.replica.has_failed() {
            self.replica
                .node
                .stop_signal
                .fail(format!("a failed replica cannot install the snapshot at {id}"));
        }
        self.replica.committed.store(id.index.0, Ordering::SeqCst);
    }
}

fn set_role(replica: &Replica, role: Role, round: u64, leader: Option<NodeId>) {
    let node = &replica.node;
    let leader_name = leader.map(|leader| node.peers.name_of(leader));
    tracing::info!(
        group = replica.name(),
        ?role,
        term = round,
        leader = leader_name,
        "role or leader changed"
    );
    replica.leadership.set(role, round, leader, node.now_ms());
    if role != Role::Leader {
        node.peers.drop_staged_images(replica.id);
    }
    if leader.is_some() {
        node.metrics.leader_changes.inc();
    }
}
