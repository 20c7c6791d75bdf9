//! The process on a node: carries out what the replica asks for, with a simulated disk and network.
//!
//! It is the counterpart of the server's threads in one value: the real [`Replica`], the real [`Wal`] over a disk in
//! memory, the real [`State`], lessor and watch hub. What the server does on several threads at once is split into
//! events: an fsync takes a while, and so does applying entries.
//!
//! After an error of the log the process may neither do nor send anything more: [`Host::failed`] is set, and the node
//! ends the process.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_group::{Input, Lessor, Limits, Output, Replica};
use quorate_kv::{Hub, HubOptions, MemoryStorage, Range, State, Storage, StreamId, WatchCreate};
use quorate_protocol::codec::Reader;
use quorate_protocol::{
    Config, Consensus, Entry, Index, Membership, NodeId, Outbox, ReadId, Recovered, Role,
};
use quorate_wal::{MemoryDisk, Wal};
use quorate_wire::{FrameDecoder, Packet, encode_message};

use super::Durable;
use super::disk_faults::DiskFaults;
use super::ids::{GROUP, applied_id, node_id, place_of};
use super::image_transfer::{Incoming, Outgoing};
use super::journal::Journal;
use super::site::{SITES, SiteReplica};
use crate::base::env::Env;
use crate::base::event::{Connection, NodeEvent, Saved, Waiter};
use crate::base::network::PacketState;
use crate::faults::Fault;
use crate::plant::{self, Plant};
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

/// See the [module](self).
pub struct Host<C: Consensus> {
    pub place: usize,
    pub life: u64,
    pub durable: Durable,
    pub replica: Replica<C>,
    pub wal: Wal<MemoryDisk>,
    pub outbox: Outbox<C::Message>,
    pub journal: Journal,
    /// The log has failed.
    pub failed: bool,
    /// After a silent disk fault, the frames that must become durable before the process may crash.
    pub unconfirmed_frames: u8,
    pub state: State<MemoryStorage>,
    pub lessor: Lessor,
    /// The site of atomic commit, if the world has sites.
    pub site: Option<Box<SiteReplica>>,
    pub hub: Hub,
    pub connections: BTreeMap<StreamId, Connection>,
    pub ticks: u64,
    tick_ms: u64,
    pub role: Role,
    pub leader: Option<NodeId>,
    /// Committed entries that are not applied yet.
    pub backlog: VecDeque<Entry>,
    pub apply_scheduled: bool,
    pub since_checkpoint: u64,
    pub checkpointing: bool,
    pub reads: BTreeMap<ReadId, (Waiter, Range)>,
    /// Reads that wait until the state machine has applied an index.
    pub ready: Vec<(Index, Vec<ReadId>)>,
    pub writes: BTreeMap<u64, Waiter>,
    /// For planted bugs: proposals without a reply.
    pub unanswered: BTreeMap<u64, Bytes>,
    /// For planted bugs: the watches that were created.
    pub watches: BTreeMap<StreamId, WatchCreate>,
    pub requests: u64,
    /// Images for peers.
    pub images: BTreeMap<usize, Outgoing>,
    /// Images from peers, as far as they have arrived.
    pub incoming: BTreeMap<usize, Incoming>,
    pub streams: u64,
    /// The image that came with the message being processed.
    pub staged: Option<Saved>,
    pub inputs: VecDeque<Input<C::Message>>,
}

impl<C: Consensus> Host<C> {
    /// Starts a process with what is durable and what was recovered from the log.
    pub fn start(
        place: usize,
        life: u64,
        durable: Durable,
        wal: Wal<MemoryDisk>,
        found: Recovered,
        disk_faults: DiskFaults,
        env: &mut Env,
    ) -> Self {
        let id = node_id(place);
        let found = with_state(found, &durable.checkpoint);
        let journal = Journal::new(disk_faults, &found);
        env.checks.restarted(id.0, &found);
        let found = plant::recovered(env.plant, found);
        let config = config(id, env);
        let core = C::recover(config, found, env.random.host.fork());
        let state = State::restore(durable.checkpoint.clone());
        let hub_options =
            HubOptions { batch_revisions: 7, batch_bytes: 400, fragment_bytes: 120, ..HubOptions::default() };
        Host {
            place,
            life,
            site: SiteReplica::restore(place, &durable.site, env),
            durable,
            replica: Replica::new(core, limits(env)),
            wal,
            outbox: Outbox::default(),
            journal,
            failed: false,
            unconfirmed_frames: 0,
            hub: Hub::new(state.revision(), hub_options),
            state,
            lessor: Lessor::new(),
            connections: BTreeMap::new(),
            ticks: 0,
            tick_ms: env.swarm.tick_us / 1000,
            role: Role::Follower,
            leader: None,
            backlog: VecDeque::new(),
            apply_scheduled: false,
            since_checkpoint: 0,
            checkpointing: false,
            reads: BTreeMap::new(),
            ready: Vec::new(),
            writes: BTreeMap::new(),
            unanswered: BTreeMap::new(),
            watches: BTreeMap::new(),
            requests: 0,
            images: BTreeMap::new(),
            incoming: BTreeMap::new(),
            // Unique across lives: chunks sent in one life may arrive in the next.
            streams: life << 32,
            staged: None,
            inputs: VecDeque::new(),
        }
    }

    pub fn id(&self) -> NodeId {
        node_id(self.place)
    }

    /// Ends the process. All connections are lost.
    pub fn end(self, env: &mut Env) -> Durable {
        for waiter in self.writes.values().chain(self.reads.values().map(|(waiter, _)| waiter)) {
            env.disconnect(*waiter);
        }
        for waiter in self.site.iter().flat_map(|site| site.waiters()) {
            env.disconnect(waiter);
        }
        for (stream, connection) in &self.connections {
            env.disconnect_watcher(connection.watcher, *stream);
        }
        let log = self.journal.crashed(self.durable.log);
        Durable { log, ..self.durable }
    }

    pub fn handle(&mut self, event: NodeEvent, env: &mut Env) {
        if self.failed {
            return;
        }
        match event {
            NodeEvent::Start => {}
            NodeEvent::Tick => self.tick(env),
            NodeEvent::Packet { from, bytes, state } => self.receive_packet(from, &bytes, state, env),
            NodeEvent::Synced => self.synced(env),
            NodeEvent::Apply => self.apply(env),
            NodeEvent::Checkpointed(saved) => self.checkpointed(*saved, env),
            NodeEvent::MakeImage { to } => self.make_image(to, env),
            NodeEvent::SendChunk { to, stream } => self.send_chunk(to, stream, env),
            NodeEvent::SnapshotSent { to, ok } => {
                self.step(Input::SnapshotSent { to: node_id(to), ok }, env);
            }
            // Nothing depends on the connections between groups.
            NodeEvent::LinkReset { peer } if env.group_of(peer) != env.group_of(self.place) => {}
            NodeEvent::LinkReset { peer } => self.step(Input::LinkReset(node_id(peer)), env),
            NodeEvent::Request { client, number, request } => {
                self.handle_request(Waiter { client, number }, request, env);
            }
            NodeEvent::Watch { watcher, stream, create } => self.watch(watcher, stream, create, env),
            NodeEvent::Consumed { stream } => self.hub.delivered(stream, 1),
            NodeEvent::RequestProgress { stream } => {
                self.hub.progress(stream);
                self.send_watch_messages(env);
            }
            NodeEvent::Unwatch { stream } => {
                self.hub.close(stream);
                self.connections.remove(&stream);
            }
        }
    }

    fn tick(&mut self, env: &mut Env) {
        self.ticks += 1;
        self.step(Input::Tick, env);
        self.revoke_expired_leases(env);
        self.state.compact_step(8);
        self.hub.catch_up(&self.state, 20);
        if self.ticks.is_multiple_of(40) {
            self.hub.tick_progress();
        }
        self.send_watch_messages(env);
        self.tick_site(env);
        self.maintain_log(env);
        self.raise_level(env);
    }

    /// Steps the replica, and then with everything that results from it at once.
    pub fn step(&mut self, input: Input<C::Message>, env: &mut Env) {
        self.inputs.push_back(input);
        self.process_inputs(env);
    }

    /// Steps the replica with all queued inputs.
    pub fn process_inputs(&mut self, env: &mut Env) {
        let mut outputs = Vec::new();
        while let Some(input) = self.inputs.pop_front() {
            self.replica.step(input, &mut outputs);
            for output in outputs.drain(..) {
                if !self.failed {
                    self.carry_out(output, env);
                }
            }
            env.checks.core_invariants(self.id().0, self.replica.core());
            self.journal.stepped(self.replica.status());
            self.write(env);
            if self.failed {
                self.inputs.clear();
            }
        }
    }

    fn carry_out(&mut self, output: Output<C::Message>, env: &mut Env) {
        match output {
            Output::Write { seq, ops } => {
                env.checks.written(self.id().0, self.replica.status().promised, seq, &ops);
                self.append(seq, &ops, env);
            }
            Output::Send { to, message, after } => {
                if let Some((to, message)) = self.outbox.put(to, message, after) {
                    self.send(to, &message, env);
                }
            }
            Output::Apply(entries) => self.committed(entries, env),
            Output::ReadReady { ids, index } => {
                self.ready.push((index, ids));
                self.serve_ready(env);
            }
            Output::ReadFailed(ids) => {
                for (waiter, _) in ids.into_iter().filter_map(|id| self.reads.remove(&id)) {
                    env.refuse(waiter);
                }
            }
            Output::Refused { proposals, .. } => self.refused(&proposals, env),
            Output::SendSnapshot(to) => self.schedule_image(place_of(to), env),
            Output::InstallSnapshot(id) => self.install(id, env),
            Output::Role { role, round, leader } => self.role_changed(role, round, leader, env),
        }
    }

    fn role_changed(&mut self, role: Role, round: u64, leader: Option<NodeId>, env: &mut Env) {
        let (node, leader_id) = (self.id().0, leader.map(|leader| leader.0));
        record!(env, TraceEvent::Role { node, role, round, leader: leader_id });
        let elected = role == Role::Leader && self.role != Role::Leader;
        let other_leader = leader.is_some() && leader != self.leader;
        self.role = role;
        self.leader = leader;
        if elected {
            env.checks.elected(self.id().0, self.replica.core());
            let grace_ms = env.swarm.election_us() / 1000;
            let from_ms = plant::lease_start(env.plant, self.now_ms());
            self.lessor.lead(self.state.leases(), from_ms, grace_ms);
            env.leader_elected(self.place, self.life);
        } else if role != Role::Leader {
            self.lessor.stop();
        }
        if other_leader && env.plant == Some(Plant::RetriedProposal) {
            self.propose_again();
        }
        self.update_driver(env);
    }

    /// The time of the node's own clock.
    pub fn now_ms(&self) -> u64 {
        self.ticks * self.tick_ms
    }

    /// Returns true if the log holds all entries that it is known to have held.
    pub fn has_all_entries(&self) -> bool {
        !self.replica.status().repairing
    }
}

/// Messages to and from other nodes.
impl<C: Consensus> Host<C> {
    pub fn send(&mut self, to: NodeId, message: &C::Message, env: &mut Env) {
        let to = place_of(to);
        let altered = plant::altered_message(env.plant, message, || self.replica.status().commit);
        let encoded = encode_message(GROUP, altered.as_ref().unwrap_or(message));
        let frame = match encoded {
            Ok(segments) => Bytes::from(segments.concat()),
            Err(error) => return env.checks.fail("Wire", format!("node {}: {error}", self.id())),
        };
        match C::carries_snapshot(message) {
            Some(id) => self.send_image(to, id, frame, env),
            None => env.transmit(self.place, to, frame, PacketState::Intact),
        }
    }

    /// Returns false for nodes that were removed, once the membership without them is in force.
    fn accepts_from(&self, from: usize) -> bool {
        let from = node_id(from);
        let applied = || Membership::from_bytes(self.state.membership().clone()).unwrap_or_default();
        !self.state.members().is_removed(from.0)
            || self.replica.status().membership.contains(from)
            || applied().contains(from)
    }

    /// Decodes a packet. An error closes the connection, as in production; `state` tells whether there may be one.
    fn receive_packet(&mut self, from: usize, bytes: &Bytes, state: PacketState, env: &mut Env) {
        if !self.accepts_from(from) {
            return;
        }
        let mut frames = FrameDecoder::default();
        frames.feed(bytes);
        let error = loop {
            let packet = match frames.next_frame() {
                Ok(None) if state == PacketState::Intact => return,
                Ok(None) => {
                    let detail = format!("node {}: an invalid frame was accepted", self.id());
                    return env.checks.fail("Wire", detail);
                }
                Ok(Some(frame)) => Packet::decode(frame).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            let received = match packet {
                Ok(Packet::SnapshotChunk(chunk)) => {
                    self.receive_chunk(from, &chunk, env);
                    Ok(())
                }
                Ok(Packet::Message { group: SITES, body }) => self.receive_for_site(from, body, env),
                Ok(Packet::Message { body, .. }) => self.receive(from, body, env),
                Ok(other) => Err(format!("an unexpected packet: {other:?}")),
                Err(error) => Err(error),
            };
            if let Err(error) = received {
                break error;
            }
        };
        if state == PacketState::Intact {
            return env.checks.fail("Wire", format!("node {}: {error}", self.id()));
        }
        log!(env, "node {} closes the connection from {}: {error}", self.id(), from + 1);
        env.reset_both(self.place, from);
    }

    fn receive(&mut self, from: usize, body: Bytes, env: &mut Env) -> Result<(), String> {
        let message: C::Message = Reader::whole(body).map_err(|malformed| malformed.to_string())?;
        if let Some(id) = C::carries_snapshot(&message)
            && !self.stage(from, id, env)
        {
            // The image is incomplete, so the message is dropped.
            return Ok(());
        }
        self.step(Input::Receive { from: node_id(from), message }, env);
        self.staged = None;
        Ok(())
    }
}

/// Adds what the state machine has recovered.
fn with_state(found: Recovered, state: &MemoryStorage) -> Recovered {
    let meta = state.meta();
    let membership = Membership::from_bytes(meta.membership.clone()).unwrap_or_default();
    Recovered { applied: applied_id(state), membership, ..found }
}

/// The configuration of a node. With the fault class `mixed` it differs between nodes and between lives.
fn config(id: NodeId, env: &mut Env) -> Config {
    let mut config = Config {
        election_ticks: env.swarm.election_ticks,
        heartbeat_ticks: env.swarm.heartbeat_ticks,
        max_message_bytes: env.swarm.max_message_bytes,
        max_inflight: env.swarm.max_inflight,
        max_uncommitted_bytes: env.swarm.limits.uncommitted_bytes,
        priority: if env.swarm.priorities { (id.0 % 3) as u8 } else { 0 },
        lease_drift_percent: env.swarm.lease_drift,
        // The membership comes from the state or from the leader.
        ..Config::new(id, Vec::new())
    };
    if env.swarm.mixed && env.random.host.percent(50) {
        env.stats.count(Fault::Mixed);
        config.max_message_bytes = env.random.host.between(32, 1024) as usize;
        config.max_inflight = env.random.host.between(1, 64) as usize;
        if env.swarm.lease_drift.is_none() {
            config.election_ticks += env.random.host.below(u64::from(config.election_ticks / 2) + 1) as u32;
        }
    }
    config
}

fn limits(env: &Env) -> Limits {
    let swarm = &env.swarm;
    Limits {
        request_ticks: (u64::from(swarm.election_ticks) * swarm.limits.patience_tenths / 10).max(1),
        retry_ticks: u64::from(swarm.heartbeat_ticks / 2).max(1),
        single_voter_ticks: 4 * swarm.election_ticks,
        max_proposals: swarm.limits.proposals,
        max_reads: swarm.limits.reads,
        retain_entries: swarm.retain_entries,
        retain_bytes: 1 << 20,
        first_leader_ticks: 0,
    }
}
