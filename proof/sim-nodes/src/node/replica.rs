//! A replica of one group. It carries out the requests of its orderer.
//!
//! The server does this work concurrently on several threads. Here it is split into separate events, so that
//! an fsync takes simulated time, and so does applying entries.

use std::any::Any;
use std::collections::VecDeque;

use quorate_group::orderer::{Input, Output};
use quorate_group::{Orderer, applied_id, membership};
use quorate_kv::{GroupKind, MemoryStorage, Meta, State, Storage};
use quorate_protocol::{
    Consensus, Effect, Entry, Event, Index, LogId, NodeId, Outbox, Recovered, Role, Seq, Status, WriteOp,
};
use quorate_wire::PeerRequest;

use super::bucket::BucketService;
use super::config::{config, limits};
use super::ids::{node_id, place_of};
use super::images::Outgoing;
use super::journal::Journal;
use super::keyspace::KeyspaceService;
use super::ledger::LedgerService;
use super::service::{Cx, Service, Work};
use super::shard::ShardService;
use crate::base::event::NodeEvent;
use crate::base::network::PacketState;
use crate::base::notice::Notice;
use crate::cores::{AnyCore, AnyMessage};
use crate::plant;
use crate::story::event::TraceEvent;

/// The states of the replicas are compared whenever this many entries have been applied.
const COMPARE_EVERY: u64 = 32;

pub struct Replica {
    pub orderer: Orderer<AnyCore>,
    pub service: Box<dyn Service>,
    pub role: Role,
    pub leader: Option<NodeId>,
    /// True if the replica has begun a leadership transfer since it last became the leader.
    has_transferred: bool,
    outbox: Outbox<AnyMessage>,
    /// Committed entries that are not applied yet, and the role changes that came after them, in order.
    backlog: VecDeque<Work>,
    is_apply_scheduled: bool,
    since_checkpoint: u64,
    is_checkpointing: bool,
    images: Outgoing,
    /// The snapshot that came with the message being processed.
    pub staged: Option<MemoryStorage>,
}

pub(super) fn service_of(kind: GroupKind, cx: &Cx<'_>) -> Box<dyn Service> {
    match kind {
        _ if cx.env.swarm.is_atomic() => Box::new(LedgerService::new(cx)),
        // The browser build runs no buckets or shards, and is smaller without their code.
        GroupKind::Bucket if cfg!(not(target_arch = "wasm32")) => Box::new(BucketService::default()),
        GroupKind::Shard if cfg!(not(target_arch = "wasm32")) => Box::new(ShardService::new(cx)),
        _ => Box::new(KeyspaceService::new(cx)),
    }
}

impl Replica {
    /// Starts a replica from the group's checkpoint and the data recovered from the log. If `leads_first` is
    /// true, the replica tries to become the first leader of a new group.
    pub fn start(
        mut service: Box<dyn Service>,
        found: Recovered,
        leads_first: bool,
        cx: &mut Cx<'_>,
    ) -> Self {
        let checkpoint = cx.process.durable.checkpoints.entry(cx.group).or_default().clone();
        let meta = checkpoint.meta();
        let found = Recovered { applied: applied_id(&meta), membership: membership(&meta), ..found };
        let journal = Journal::new(cx.process.next_number(), &found);
        cx.process.journals.insert(cx.group, journal);
        cx.env.checks.restarted(cx.id(), &found);
        let found = plant::recovered(cx.env.plant, found);
        let core =
            AnyCore::recover(config(cx.process.id(), cx.group, cx.env), found, cx.env.random.host.fork());
        service.work(Work::Restore(checkpoint), cx);
        Replica {
            orderer: Orderer::new(core, limits(cx.group, leads_first, cx.env)),
            service,
            role: Role::Follower,
            leader: None,
            has_transferred: false,
            outbox: Outbox::default(),
            backlog: VecDeque::new(),
            is_apply_scheduled: false,
            since_checkpoint: 0,
            is_checkpointing: false,
            images: Outgoing::default(),
            staged: None,
        }
    }

    pub fn status(&self) -> Status {
        self.orderer.core().status()
    }

    pub fn store(&self) -> &State<MemoryStorage> {
        self.service.store()
    }

    pub fn meta(&self) -> &Meta {
        self.store().meta()
    }

    /// Returns the replica's `Service` (its state machine and client handling), if it has the type `S`.
    pub fn service<S: Service>(&self) -> Option<&S> {
        (&*self.service as &dyn Any).downcast_ref()
    }

    pub fn service_mut<S: Service>(&mut self) -> Option<&mut S> {
        (&mut *self.service as &mut dyn Any).downcast_mut()
    }

    /// Compares this replica's state with that of the group's other replicas at the same applied index.
    pub fn compare_state(&mut self, cx: &mut Cx<'_>) {
        let store = self.service.saved();
        let digest = store.digest() ^ quorate_checker::digest(&store.meta().transactions);
        cx.env.checks.state_hash(cx.id(), store.meta().applied_index, digest);
    }

    pub fn handle(&mut self, event: NodeEvent, cx: &mut Cx<'_>) {
        match event {
            NodeEvent::Tick => {
                if self.orderer.needs_ticks() || self.service.is_active() {
                    self.step(Event::Tick.into(), cx);
                }
                self.service.work(Work::Tick, cx);
            }
            NodeEvent::Apply => self.apply(cx),
            NodeEvent::Checkpointed(storage) => self.checkpointed(*storage, cx),
            NodeEvent::MakeImage { to } => {
                self.compare_state(cx);
                self.images.make(to, self.service.saved(), cx);
                let (id, membership) = (applied_id(self.meta()), membership(self.meta()));
                self.step(Event::SnapshotReady { to: node_id(to), id, membership }.into(), cx);
            }
            NodeEvent::SendChunk { to, stream } => self.images.send_chunk(to, stream, cx),
            NodeEvent::SnapshotSent { to, ok } => {
                self.step(Event::SnapshotSent { to: node_id(to), ok }.into(), cx)
            }
            NodeEvent::LinkReset { .. } if plant::ignores_reset(cx.env.plant, self.orderer.is_resting()) => {}
            NodeEvent::LinkReset { peer } => self.step(Event::LinkReset(node_id(peer)).into(), cx),
            event => self.service.work(Work::Event(event), cx),
        }
    }

    pub fn step(&mut self, input: Input<AnyMessage>, cx: &mut Cx<'_>) {
        let mut outputs = Vec::new();
        self.orderer.step(Input::MachineActive(self.service.is_active()), &mut outputs);
        self.orderer.step(input, &mut outputs);
        self.carry_out(&mut outputs, cx);
        let is_replicating = |peer| {
            cx.process.ask(|it| it.is_replicating(peer, cx.group)).unwrap_or(cx.process.is_connected(peer))
        };
        let before = self.orderer.reconcile(is_replicating, &mut outputs);
        if let Some(before) = before.filter(|_| !outputs.is_empty()) {
            cx.env.checks.reconciled(&before, &self.status().membership, self.has_transferred);
            self.carry_out(&mut outputs, cx);
        }
    }

    fn carry_out(&mut self, outputs: &mut Vec<Output<AnyMessage>>, cx: &mut Cx<'_>) {
        let mut has_written = false;
        for output in outputs.drain(..) {
            has_written |= matches!(output, Output::Core(Effect::Write { .. }));
            match output {
                _ if cx.process.failed => {}
                Output::Core(effect) => self.on_effect(effect, cx),
                Output::Apply(entries) => self.committed(entries, cx),
                Output::ReadsConfirmed { ids, index } => {
                    self.service.work(Work::ReadsConfirmed(ids, index), cx)
                }
                Output::Rest { to, round, last } => {
                    cx.env.stats.rests += 1;
                    let rest = PeerRequest::Rest { leader: cx.process.id().0, round, last: last.0 };
                    cx.process.notify(to, cx.group, rest, cx.env);
                }
            }
        }
        cx.env.checks.core_invariants(cx.process.id().0, self.orderer.core());
        if has_written {
            cx.process.journal(cx.group).stepped(self.status());
            cx.process.write(cx.env);
        }
    }

    fn on_effect(&mut self, effect: Effect<AnyMessage>, cx: &mut Cx<'_>) {
        match effect {
            Effect::Write { seq, ops } => {
                cx.env.checks.written(cx.id(), self.status().promised, seq, &ops);
                cx.process.append(cx.group, seq, &ops, cx.env);
            }
            Effect::Send { to, message, after } => {
                if let Some((to, message)) = self.outbox.put(to, message, after) {
                    self.send(to, &message, cx);
                }
            }
            Effect::ReadFailed(id) => self.service.work(Work::ReadFailed(id), cx),
            Effect::Dropped { proposals, .. } => self.service.work(Work::Dropped(proposals), cx),
            Effect::SendSnapshot(to) => {
                let delay = cx.env.random.host.between(100, 15_000);
                cx.process.schedule(delay, cx.group, NodeEvent::MakeImage { to: place_of(to) }, cx.env);
            }
            Effect::InstallSnapshot(id) => self.install(id, cx),
            Effect::Role { role, round, leader } => self.role_changed(role, round, leader, cx),
            Effect::Commit(_) | Effect::ReadReady { .. } => unreachable!("the orderer takes these"),
        }
    }

    fn send(&mut self, to: NodeId, message: &AnyMessage, cx: &mut Cx<'_>) {
        let altered = plant::altered_message(cx.env.plant, message, || self.status().commit);
        let frame = super::process::frame(cx.group, altered.as_ref().unwrap_or(message));
        match message.carries_snapshot() {
            Some(id) => self.images.send(place_of(to), id, frame, cx),
            None if cx.process.is_withdrawn(cx.group) => {}
            None if self.role == Role::Leader && cx.process.ask(|it| it.hears_nobody()) == Some(true) => {}
            None => cx.env.transmit(cx.process.place, place_of(to), frame, PacketState::Intact),
        }
    }

    /// Sends the messages that waited for the write `seq`, and tells the orderer that the write is durable.
    pub fn durable(&mut self, seq: Seq, cx: &mut Cx<'_>) {
        let (place, life) = (cx.process.place, cx.process.life);
        for (to, message) in self.outbox.durable(seq) {
            self.send(to, &message, cx);
            cx.env.sent_after_sync(place, life);
        }
        if cx.process.journal(cx.group).promise.take_if(|promise| *promise <= seq).is_some() {
            cx.env.promise_durable(place, life);
        }
        self.step(Event::Durable(seq).into(), cx);
    }

    fn role_changed(&mut self, role: Role, round: u64, leader: Option<NodeId>, cx: &mut Cx<'_>) {
        cx.record(|node| TraceEvent::Role { node, role, round, leader: leader.map(|leader| leader.0) });
        if role == Role::Leader && self.role != Role::Leader {
            cx.env.checks.elected(cx.id(), self.orderer.core());
            cx.env.leader_elected(cx.process.place, cx.process.life);
        }
        self.has_transferred = role == Role::Leader && (self.has_transferred || leader.is_none());
        (self.role, self.leader) = (role, leader);
        cx.env.notify(cx.process.place, || Notice::Role { group: cx.group, is_leader: role == Role::Leader });
        match self.backlog.is_empty() {
            true => self.service.work(Work::Role { role, round, leader }, cx),
            false => self.backlog.push_back(Work::Role { role, round, leader }),
        }
    }

    /// Queues committed entries. A later event applies them, which simulates the time that applying takes.
    fn committed(&mut self, entries: Vec<Entry>, cx: &mut Cx<'_>) {
        let status = self.status();
        for entry in &entries {
            cx.env.checks.committed(cx.id(), status.promised, &status.membership, entry);
        }
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            cx.record(|node| TraceEvent::Commit { node, first: first.id.index.0, last: last.id.index.0 });
        }
        self.backlog.extend(entries.into_iter().map(Work::Apply));
        if !std::mem::replace(&mut self.is_apply_scheduled, true) {
            let delay = cx.env.random.host.below(cx.env.swarm.timing.apply_us + 1);
            cx.process.schedule(delay, cx.group, NodeEvent::Apply, cx.env);
        }
    }

    fn apply(&mut self, cx: &mut Cx<'_>) {
        self.is_apply_scheduled = false;
        while let Some(work) = self.backlog.pop_front() {
            let is_entry = matches!(work, Work::Apply(_));
            self.service.work(work, cx);
            self.since_checkpoint += u64::from(is_entry);
            if is_entry && self.meta().applied_index.is_multiple_of(COMPARE_EVERY) {
                self.compare_state(cx);
            }
        }
        self.service.work(Work::Applied, cx);
        if !self.is_checkpointing && self.since_checkpoint >= cx.env.swarm.checkpoint_every {
            (self.since_checkpoint, self.is_checkpointing) = (0, true);
            let storage = self.service.saved().storage().clone();
            plant::begin_checkpoint(cx.env.plant, cx.checkpoint(), &storage);
            write_checkpoint(storage, cx);
        }
    }

    /// Handles a checkpoint that has become durable, which allows the log to be compacted.
    fn checkpointed(&mut self, storage: MemoryStorage, cx: &mut Cx<'_>) {
        self.is_checkpointing = false;
        let index = storage.meta().applied_index;
        // Discard the checkpoint if a newer snapshot was installed while it was being written.
        if index >= cx.checkpoint().meta().applied_index {
            *cx.checkpoint() = storage;
            self.step(Event::Compact(Index(index)).into(), cx);
        }
    }

    /// Rebuilds a group that has lost its majority: makes this replica its only voter. Must not be called
    /// while a frame of the log is being synced.
    pub fn rebuild(&mut self, index: Index, cx: &mut Cx<'_>) {
        self.apply(cx);
        let entries = self.orderer.rebuild(index, cx.env.random.host.fork());
        let Status { promised, base, membership, .. } = self.status();
        let found = Recovered { promised, base, applied: base, membership, ..Recovered::default() };
        cx.env.checks.rebuilt(cx.id(), &found);
        cx.process.end_group(cx.group);
        cx.process.durable.logs.remove(&cx.group);
        let journal = Journal::new(cx.process.next_number(), &found);
        cx.process.journals.insert(cx.group, journal);
        (self.outbox, self.is_checkpointing) = (Outbox::default(), false);
        self.role_changed(Role::Follower, promised.round, None, cx);
        for work in entries.into_iter().map(Work::Apply).chain([Work::Applied]) {
            self.service.work(work, cx);
        }
        *cx.checkpoint() = self.service.saved().storage().clone();
        let group = cx.group;
        let reset = [WriteOp::Reset { id: base }];
        cx.process.commit(|wal| wal.append(group, &reset).and_then(|()| wal.commit()), cx.env);
    }

    /// Replaces the state with the staged snapshot, durably.
    fn install(&mut self, id: LogId, cx: &mut Cx<'_>) {
        cx.record(|node| TraceEvent::InstallImage { node, at: id.to_string() });
        let Some(storage) = self.staged.take() else {
            return cx
                .env
                .checks
                .fail("SnapshotImage", format!("node {} has no image for {id}", cx.process.id()));
        };
        cx.env.stats.snapshots += 1;
        match plant::persists_image(cx.env.plant) {
            true => cx.checkpoint().clone_from(&storage),
            false => write_checkpoint(storage.clone(), cx),
        }
        let roles = self.backlog.drain(..).filter(|work| !matches!(work, Work::Apply(_)));
        roles.chain([Work::Restore(storage)]).for_each(|work| self.service.work(work, cx));
        self.since_checkpoint = 0;
        self.compare_state(cx);
        cx.env.notify(cx.process.place, || Notice::Snapshot(cx.group));
        cx.env.image_installed(cx.process.place, cx.process.life);
    }
}

fn write_checkpoint(storage: MemoryStorage, cx: &mut Cx<'_>) {
    let delay = 3 * cx.env.fsync_us(cx.process.place);
    cx.process.schedule(delay, cx.group, NodeEvent::Checkpointed(Box::new(storage)), cx.env);
}
