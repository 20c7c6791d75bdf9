//! The process on a simulated node: its replicas, and the routing of events and packets to them.
//!
//! The simulator uses the product's own code for all decisions (`quorate-group`, `quorate-keyspace`), for the
//! log, and for the frames between peers. The modules in this folder stand in for the server's threads, files
//! and sockets.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_group::cluster::voters::Selector;
use quorate_group::orderer::Input;
use quorate_group::{FIRST_GROUP, GroupId, Target, membership};
use quorate_keyspace::request::encode_request_by;
use quorate_kv::{Command, GroupKind, Principal};
use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::{Event, Index, Levels, NodeId, Role};
use quorate_wire::{FrameDecoder, Packet, PeerRequest};

use super::directory::Follower;
use super::disk_faults::DiskFaults;
use super::durable::{Durable, Opened};
use super::ids::{FILES, NOTICES, SITES, node_id};
use super::images::{self, Incoming};
use super::ledger::LedgerService;
use super::process::{Mail, Process};
use super::replica::{Replica, service_of};
use super::service::{Cx, NewService, Work};
use super::transactions::PendingTxns;
use crate::base::env::Env;
use crate::base::event::{NodeEvent, Request, Waiter};
use crate::base::network::PacketState;
use crate::base::notice::Notice;
use crate::cores::AnyMessage;
use crate::plant::Plant;
use crate::story::trace::log;

/// The interval, in ticks, at which a leader checks which cluster levels the other nodes support.
const LEVEL_TICKS: u64 = 20;

/// The process on a simulated node, with its replicas. See the [module](self).
pub struct Host {
    pub process: Process,
    pub replicas: BTreeMap<GroupId, Replica>,
    pub(super) directory: Follower,
    pub(super) transactions: PendingTxns,
    incoming: Incoming,
    pub(super) selector: Selector,
}

impl Host {
    pub fn start(
        place: usize,
        life: u64,
        durable: Durable,
        (wal, mut groups): Opened,
        faults: DiskFaults,
        first_service: Option<NewService>,
        env: &mut Env,
    ) -> Self {
        let mut process = Process::new(place, life, durable, wal, faults, env);
        let (_, found) = groups.remove(&FIRST_GROUP).expect("every node has the first group");
        let cx = &mut Cx { group: FIRST_GROUP, process: &mut process, env };
        let service = first_service.map_or_else(|| service_of(GroupKind::Keyspace, cx), |new| new());
        let first = Replica::start(service, found, false, cx);
        env.lives.insert(place, life);
        Host {
            directory: Follower::new(groups, &mut process, env),
            process,
            replicas: [(FIRST_GROUP, first)].into(),
            transactions: PendingTxns::new(),
            incoming: Incoming::default(),
            selector: Selector::default(),
        }
    }

    /// Ends the process. All connections are lost.
    pub fn end(mut self, env: &mut Env) -> Durable {
        env.lives.remove(&self.process.place);
        self.each(env, |replica, cx| replica.service.work(Work::End, cx));
        self.transactions.values().for_each(|pending| env.disconnect(pending.waiter));
        self.process.end()
    }

    /// Returns the replica of the first group.
    pub fn first(&self) -> &Replica {
        &self.replicas[&FIRST_GROUP]
    }

    /// Returns true if every replica on this node is running, and none is still recovering entries that it
    /// has lost to damage.
    pub fn has_all_entries(&self) -> bool {
        !self.directory.has_stopped_replicas()
            && self.replicas.values().all(|replica| !replica.status().repairing)
    }

    /// Calls `act` with the replica of `group`, if this node has such a replica.
    pub fn with(&mut self, group: GroupId, env: &mut Env, act: impl FnOnce(&mut Replica, &mut Cx<'_>)) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            act(replica, &mut Cx { group, process: &mut self.process, env });
        }
    }

    pub fn each(&mut self, env: &mut Env, mut act: impl FnMut(&mut Replica, &mut Cx<'_>)) {
        for (&group, replica) in &mut self.replicas {
            act(replica, &mut Cx { group, process: &mut self.process, env });
        }
    }

    pub fn step(&mut self, group: GroupId, input: Input<AnyMessage>, env: &mut Env) {
        self.with(group, env, |replica, cx| replica.step(input, cx));
    }

    /// Proposes a command with the node's own permissions. No client waits for the result.
    pub fn propose(&mut self, group: GroupId, command: &Command, env: &mut Env) {
        let principal = if group == FIRST_GROUP { Principal::Anonymous } else { Principal::Node };
        let data = encode_request_by(self.level(), &principal, 0, self.process.next_number(), command);
        self.step(group, Event::Propose(vec![data.expect("the cluster has its level")]).into(), env);
    }

    fn level(&self) -> u32 {
        self.first().meta().level.max(Levels::OWN.min)
    }

    pub fn handle(&mut self, event: NodeEvent, env: &mut Env) {
        match event {
            _ if self.process.failed => return,
            NodeEvent::Tick => self.tick(env),
            NodeEvent::Packet { from, bytes, state } => self.receive_packet(from, &bytes, state, env),
            NodeEvent::Synced if self.process.is_disk_stalled => {
                self.process.schedule(env.swarm.tick_us, FIRST_GROUP, NodeEvent::Synced, env)
            }
            NodeEvent::Synced => {
                self.process.synced(env);
                self.follow_directory(env);
                self.process.write(env);
            }
            // Only atomic commit uses the connections between sites, and it does not react to their loss.
            NodeEvent::LinkReset { peer } if env.group_of(peer) != env.group_of(self.process.place) => {}
            NodeEvent::LinkReset { peer } => {
                self.each(env, |replica, cx| replica.handle(NodeEvent::LinkReset { peer }, cx))
            }
            NodeEvent::Request { client, number, request: Request::Transact(begin) } => {
                self.transact(Waiter { client, number }, *begin, env);
            }
            NodeEvent::InGroup { group, replica, event } => match self.process.journals.get(&group) {
                Some(journal) if replica.is_none_or(|number| number == journal.replica) => {
                    self.with(group, env, |replica, cx| replica.handle(*event, cx));
                }
                _ => env.refuse_connection(*event),
            },
            event => self.with(FIRST_GROUP, env, |replica, cx| replica.handle(event, cx)),
        }
        self.deliver_mail(env);
    }

    fn tick(&mut self, env: &mut Env) {
        self.process.ticks += 1;
        self.each(env, |replica, cx| replica.handle(NodeEvent::Tick, cx));
        self.deliver_mail(env);
        self.process.maintain_log(env);
        if env.swarm.has_directory() {
            self.tick_directory(env);
            if env.swarm.has_detector() {
                self.tick_detector(env);
            }
            self.repeat_transactions(env);
        }
        self.raise_level(env);
        self.select_voters(env);
    }

    /// Proposes to raise the cluster's level if this node leads; see
    /// [`Releases`](crate::base::releases::Releases). Does nothing in a run that has neither keyspaces nor
    /// mixed releases, where the level does not matter.
    fn raise_level(&mut self, env: &mut Env) {
        let interval = if env.swarm.keyspaces > 0 { env.swarm.heartbeat_ticks.into() } else { LEVEL_TICKS };
        if (env.swarm.mixed || env.swarm.keyspaces > 0)
            && env.plant != Some(Plant::MoveWithoutGeneration)
            && self.first().role == Role::Leader
            && self.process.ticks.is_multiple_of(interval)
            && let Some(next) = env.releases.raise(self.level(), env.plant != Some(Plant::LevelNotAsked))
        {
            self.propose(FIRST_GROUP, &Command::Level(next), env);
        }
    }

    pub fn deliver_mail(&mut self, env: &mut Env) {
        while let Some((group, mail)) = self.process.mail.pop_front().filter(|_| !self.process.failed) {
            match mail {
                Mail::Durable(seq) => self.with(group, env, |replica, cx| replica.durable(seq, cx)),
                Mail::Propose(proposals) => self.step(group, Event::Propose(proposals).into(), env),
                Mail::ProposeAsNode(command) => self.propose(group, &command, env),
                Mail::Read(id) => self.step(group, Event::Read(id).into(), env),
                Mail::LeaderCommands { round, commands } => {
                    self.step(group, Input::LeaderCommands { round, commands }, env)
                }
                Mail::NeedsTarget if group == FIRST_GROUP => {
                    let meta = self.first().meta();
                    let (target, at) = (Target::of_members(&meta.members), Index(meta.applied_index));
                    self.step(group, Input::Target { target, at }, env);
                    self.follow_voters(env);
                }
                Mail::NeedsTarget => self.request_target(group),
                Mail::ClusterChanged => self.directory.has_changed |= group == FIRST_GROUP,
                Mail::ReadDone { is_confirmed } => self.directory_read(is_confirmed, env),
                Mail::Txn(outgoing) => self.send_txn(outgoing, env),
            }
        }
    }
}

/// The handling of packets from other nodes.
impl Host {
    /// Returns false if `from` was removed from the cluster and belongs to no group on this node any more.
    fn accepts_from(&self, from: NodeId) -> bool {
        let is_member = |replica: &Replica| {
            replica.status().membership.contains(from) || membership(replica.meta()).contains(from)
        };
        !self.first().meta().members.is_removed(from.0) || self.replicas.values().any(is_member)
    }

    /// Handles a packet. A decoding error closes the connection, as in production. `state` tells whether the
    /// packet is intact, and so whether an error is expected.
    fn receive_packet(&mut self, from: usize, bytes: &Bytes, state: PacketState, env: &mut Env) {
        if !self.accepts_from(node_id(from)) {
            return;
        }
        self.process.detect(|detector| detector.on_received(node_id(from)));
        let own = self.process.id();
        match (self.receive_frames(from, bytes, env), state) {
            (Ok(()), PacketState::Intact) => {}
            (Ok(()), _) => env.checks.fail("Wire", format!("node {own}: an invalid frame was accepted")),
            (Err(error), PacketState::Intact) => env.checks.fail("Wire", format!("node {own}: {error}")),
            (Err(error), _) => {
                log!(env, "node {own} closes the connection from {}: {error}", from + 1);
                env.reset_both(self.process.place, from);
            }
        }
    }

    fn receive_frames(
        &mut self,
        from: usize,
        bytes: &Bytes,
        env: &mut Env,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let (mut frames, mut image) = (FrameDecoder::default(), None);
        frames.feed(bytes);
        while let Some(frame) = frames.next_frame()? {
            match Packet::decode(frame)? {
                Packet::SnapshotChunk(chunk) => image = self.incoming.receive(from, chunk),
                Packet::Message { group: SITES, body } => {
                    let message = Reader::whole(body)?;
                    self.with(FIRST_GROUP, env, |replica, cx| {
                        replica
                            .service_mut::<LedgerService>()
                            .expect("only sites send these")
                            .receive(from, message, cx);
                    });
                }
                Packet::Message { group: FILES, body } => {
                    env.notify(self.process.place, || Notice::Message { from, body })
                }
                Packet::Message { group: NOTICES, body } => {
                    self.receive_notice(from, Reader::whole(body)?, env)?
                }
                Packet::Ping { token } => self.process.send_packet(from, &Packet::Pong { token }, env),
                Packet::Pong { .. } => self.process.detect(|detector| detector.on_pong(node_id(from))),
                Packet::Message { group, body } => {
                    self.receive(group, from, Reader::whole(body)?, image.take(), env)
                }
                other => return Err(format!("an unexpected packet: {other:?}").into()),
            }
        }
        Ok(())
    }

    fn receive_notice(
        &mut self,
        from: usize,
        (group, notice): (GroupId, PeerRequest),
        env: &mut Env,
    ) -> Result<(), Malformed> {
        match notice {
            PeerRequest::Rest { leader, round, last } => {
                self.step(group, Input::Rest { leader: NodeId(leader), round, last: Index(last) }, env);
            }
            PeerRequest::Commit { message, to_leader } => {
                self.receive_txn(group, Reader::whole(message)?, to_leader, env)
            }
            PeerRequest::Condition { condition } => {
                let condition = Reader::whole(condition)?;
                self.process.detect(|detector| detector.on_condition(node_id(from), condition));
            }
            _ => return Err(Malformed("an unexpected request")),
        }
        Ok(())
    }

    /// Passes a consensus message to the replica of `group`. A message that announces a snapshot is dropped
    /// if a chunk of that snapshot is missing.
    fn receive(
        &mut self,
        group: GroupId,
        from: usize,
        message: AnyMessage,
        image: Option<Vec<Bytes>>,
        env: &mut Env,
    ) {
        if self.process.is_withdrawn(group) {
            return;
        }
        self.with(group, env, |replica, cx| {
            if let Some(id) = message.carries_snapshot() {
                let Some(chunks) = image else {
                    return log!(
                        cx.env,
                        "node {} misses a chunk of the image from node {}",
                        cx.process.id(),
                        from + 1
                    );
                };
                replica.staged = images::decode(&chunks, id, replica.store(), cx);
                if replica.staged.is_none() {
                    return;
                }
            }
            replica.step(Event::Receive { from: node_id(from), message }.into(), cx);
            replica.staged = None;
        });
    }
}
