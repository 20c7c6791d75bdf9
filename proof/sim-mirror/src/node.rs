//! A machine: its process, its clocks and its datagrams.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv6Addr, SocketAddr};

use bytes::Bytes;
use quorate_mirror::{
    Config, Effect, Event, Id, MAX_MESSAGE_BYTES, Message, Mirror, Peer, Piece, RequestId, TransferId,
};
use quorate_protocol::codec::{Reader, Writer};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::base::event::NodeEvent;
use quorate_sim_base::base::network::PacketState;
use quorate_sim_base::base::{SimNode, Stall};
use quorate_sim_base::faults::Fault;
use quorate_sim_base::story::event::TraceEvent;
use quorate_sim_base::story::label::Label;
use quorate_sim_base::story::trace::{log, record};

use crate::disk::{Content, Disk};
use crate::origin::Grant;
use crate::request::Request;
use crate::rules::Planted;

/// Returns the address of the node with this index. IPv6 makes the messages as long as they can be.
pub fn address(place: usize) -> SocketAddr {
    SocketAddr::new(Ipv6Addr::LOCALHOST.into(), place as u16 + 1)
}

pub fn place_of(address: SocketAddr) -> usize {
    usize::from(address.port()) - 1
}

/// Labels a datagram for traces.
pub fn label(bytes: &Bytes) -> Option<Label> {
    let message: Message = Reader::whole(bytes.clone()).ok()?;
    let background = matches!(message, Message::Ring(_));
    Some(Label { text: format!("{message:?}"), background, ..Label::of_debug(&message) })
}

#[derive(Clone, Copy)]
pub enum Source {
    Origin(RequestId, Grant),
    Peer(usize),
}

#[derive(Clone, Copy)]
pub enum Stage {
    Connecting,
    /// The piece is arriving. If a peer sends it, `life` is that peer's incarnation.
    Receiving {
        content: Content,
        life: u64,
    },
    Reset,
    /// The piece has arrived in a temporary file, which the node has yet to keep or discard.
    Finished(Content),
}

#[derive(Clone, Copy)]
pub struct Transfer {
    pub source: Source,
    pub stage: Stage,
    pub piece: Piece,
    pub bytes: u32,
    pub received: u32,
    pub reported_at: u64,
}

/// The sender's end of a transfer.
#[derive(Clone, Copy)]
pub struct Upload {
    pub to: usize,
    pub life: u64,
    pub transfer: TransferId,
    pub piece: Piece,
}

/// Everything that a crash destroys.
#[derive(Default)]
pub struct Process {
    /// `None` while the node is down.
    pub mirror: Option<Mirror<Planted>>,
    /// The effects that the host has yet to carry out.
    pub effects: VecDeque<Effect>,
    pub requests: BTreeMap<RequestId, Request>,
    pub transfers: BTreeMap<TransferId, Transfer>,
    pub uploads: Vec<Upload>,
}

#[derive(Default)]
pub struct Node {
    pub place: usize,
    pub process: Process,
    pub disk: Disk,
    pub max_bytes: u64,
    pub seeds: Vec<SocketAddr>,
    pub wall_clock_offset_us: u64,
    pub uploads_slowly_until: u64,
    /// Until this time, the origin is slow on this machine's connections.
    pub fetches_slowly_until: u64,
    /// Whether the machine has lost power. Connections to it then get no answer, not even a refusal.
    pub is_powered_off: bool,
    life: u64,
    stall: Stall,
    tick_us: u64,
    started_at: u64,
    jumped_us: u64,
}

impl Node {
    pub fn new(place: usize, env: &Env) -> Self {
        Node { place, max_bytes: 10 << 30, tick_us: env.swarm.tick_us, ..Node::default() }
    }

    pub fn is_running(&self, now: u64) -> bool {
        self.is_up() && now >= self.stall.paused_until
    }

    /// Gives an event to the mirror, sends its datagrams, and queues its other effects.
    pub fn step(&mut self, event: Event, env: &mut Env) {
        let Some(mirror) = &mut self.process.mirror else { return };
        if !matches!(event, Event::Tick | Event::Receive { .. } | Event::Progress { .. }) {
            log!(env, "node {} learns {event:?}", self.place + 1);
        }
        let mut effects = Vec::new();
        mirror.step((env.now - self.started_at + self.jumped_us) / 1_000, event, &mut effects);
        for effect in effects {
            let Effect::Send { to, message } = effect else {
                self.process.effects.push_back(effect);
                continue;
            };
            let bytes = Writer::whole(&message);
            if bytes.len() > MAX_MESSAGE_BYTES {
                env.checks.fail("Wire", format!("{message:?} has {} bytes", bytes.len()));
            }
            env.transmit(self.place, place_of(to), bytes, PacketState::Intact);
        }
    }

    pub fn draw_config(&self, env: &mut Env) -> Config {
        let own = Peer { id: Id(env.random.host.next_u64()), node: address(self.place) };
        Config { own, max_bytes: self.max_bytes }
    }

    pub fn start(&mut self, mirror: Mirror<Planted>, env: &mut Env) {
        record!(env, TraceEvent::Start { node: self.place as u64 + 1, life: self.life });
        self.process.mirror = Some(mirror);
        self.is_powered_off = false;
        self.started_at = env.now;
        for (piece, content) in self.disk.pieces().clone() {
            self.step(Event::RecoveredPiece { piece, bytes: content.bytes }, env);
        }
        for record in self.disk.records.clone().into_values() {
            self.step(Event::RecoveredRecord(record), env);
        }
        self.step(Event::Seeds(self.seeds.clone()), env);
        let delay = env.random.host.below(self.tick_us);
        env.schedule_node(delay, self.place, self.life, NodeEvent::Tick);
    }

    fn reset_transfers(&mut self, peer: usize) {
        for transfer in self.process.transfers.values_mut() {
            if matches!((transfer.source, transfer.stage), (Source::Peer(from), Stage::Receiving { .. }) if from == peer)
            {
                transfer.stage = Stage::Reset;
            }
        }
    }
}

impl SimNode for Node {
    fn life(&self) -> u64 {
        self.life
    }

    fn is_up(&self) -> bool {
        self.process.mirror.is_some()
    }

    fn is_leader(&self) -> bool {
        false
    }

    fn stall(&mut self) -> &mut Stall {
        &mut self.stall
    }

    fn handle(&mut self, event: NodeEvent, env: &mut Env) {
        let (kind, content) = event.digest();
        env.trace.event(kind, env.now, self.place as u64, content);
        match event {
            NodeEvent::Start if !self.is_up() => {
                let mut config = self.draw_config(env);
                // Usually the node's place on the ring follows from its address. Otherwise it stays random,
                // which simulates a machine whose address has changed.
                if env.random.host.percent(70) {
                    config = Config::at(config.own.node, config.own.id.0 as u32, config.max_bytes);
                }
                let mirror = Mirror::new(config, env.random.host.next_u64());
                self.start(mirror, env);
            }
            NodeEvent::Tick => {
                env.schedule_node(self.tick_us, self.place, self.life, NodeEvent::Tick);
                if env.now >= self.stall.frozen_until {
                    self.step(Event::Tick, env);
                }
            }
            // A corrupted datagram fails the host's check of its HMAC, and is dropped.
            NodeEvent::Packet { from, bytes, state: PacketState::Intact } => match Reader::whole(bytes) {
                Ok(message) => self.step(Event::Receive { from: address(from), message }, env),
                Err(error) => env.checks.fail("Wire", format!("a datagram does not decode: {error}")),
            },
            NodeEvent::LinkReset { peer } => self.reset_transfers(peer),
            _ => {}
        }
    }

    fn crash(&mut self, power: bool, down_us: u64, env: &mut Env) -> bool {
        if !self.is_up() {
            return false;
        }
        record!(env, TraceEvent::Crash { node: self.place as u64 + 1, power, down_us });
        env.stats.count(if power { Fault::PowerCut } else { Fault::Kill });
        if power {
            self.disk.lose_power(&mut env.random.disk);
        }
        self.is_powered_off = power;
        self.process = Process::default();
        self.stall = Stall::default();
        self.life += 1;
        env.schedule_node(down_us, self.place, self.life, NodeEvent::Start);
        true
    }

    fn set_clock_rate(&mut self, permille: u64, env: &Env) {
        self.tick_us = env.swarm.tick_us * permille / 1_000;
    }

    fn advance_clock(&mut self, ticks: u64, _: &mut Env) {
        self.jumped_us += ticks * self.tick_us;
    }

    fn unknown_message(&self) -> Option<Bytes> {
        None
    }
}
