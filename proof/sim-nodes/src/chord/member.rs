//! A node of the Chord world: how its process starts and ends, its clock, and its messages.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_chord::{
    Chord, Config, Effect, Event as Input, Id, LookupId, Manner, Message, Peer, Phase, Rules, Token, View,
};
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Encode, Reader, Writer};
use quorate_wire::{FrameDecoder, Packet, encode_message};

use super::keys::Keys;
use super::message::HostMessage;
use super::node_id;
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::base::network::PacketState;
use crate::base::{SimNode, Stall};
use crate::faults::Fault;
use crate::plant::Plant;
use crate::settings::chord::request_timeout;
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

/// The group number in the frames of all messages. Frames require one, although Chord has no groups.
const GROUP: u32 = 0;
/// The first id of the lookups for misplaced keys: keys that a node holds but is not responsible for.
pub(super) const SWEEPS: u64 = 1 << 32;
/// The first id of the lookups that a node performs on behalf of other nodes.
const FINDS: u64 = 2 << 32;
/// A node remembers this many of the replies that it has sent most recently, for the invariant check.
const MAX_REPLIES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct LookupResult {
    pub key: Id,
    /// The node that is responsible for the key, or `None` if the lookup failed.
    pub owner: Option<Peer>,
}

/// The process on a node that is up.
pub struct Process<R: Rules> {
    pub chord: Chord<R>,
    pub view: View,
    pub keys: Keys,
    /// Maps each pending lookup to its key. Includes lookups of the workload and those for misplaced keys.
    pub lookups: BTreeMap<LookupId, Id>,
    pub results: Vec<LookupResult>,
    /// Pending lookups for other nodes: the node that asked, and the ring position that it asked for.
    finds: BTreeMap<LookupId, (NodeId, Id)>,
    last_lookup: u64,
    pub(super) ticks: u64,
    pub(super) join_at: u64,
    pub(super) joins: u32,
    pub(super) lookup_at: u64,
    /// How many consecutive lookups of the node's own identifier have returned another node.
    pub(super) not_found: u32,
    pub(super) successors_at_leave: Option<Vec<Peer>>,
}

/// A simulated Chord node, which may be up or down. See the [module](self).
pub struct Member<R: Rules> {
    pub(super) place: usize,
    life: u64,
    stall: Stall,
    tick_us: u64,
    pub(super) up: Option<Box<Process<R>>>,
    /// The most recent replies, each with its receiver and the token of its request.
    replies: Vec<(NodeId, Token, Message)>,
    /// The `Leaving` messages that the node sent when it left the ring, each with its receiver.
    pub(super) farewells: Vec<(NodeId, Message)>,
    changed: bool,
}

pub fn place_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// Draws the identifier (the position on the ring) of a new process.
pub fn new_peer(place: usize, env: &mut Env) -> Peer {
    Peer { id: Id(env.random.host.next_u64()), node: node_id(place) }
}

impl<R: Rules> Process<R> {
    fn new(chord: Chord<R>, held: BTreeSet<u64>) -> Self {
        Process {
            view: chord.view(),
            chord,
            keys: Keys::new(held),
            lookups: BTreeMap::new(),
            results: Vec::new(),
            finds: BTreeMap::new(),
            last_lookup: 0,
            ticks: 0,
            join_at: 0,
            joins: 0,
            lookup_at: 0,
            not_found: 0,
            successors_at_leave: None,
        }
    }

    pub(super) fn next_lookup(&mut self, first: u64) -> LookupId {
        self.last_lookup += 1;
        LookupId(first + self.last_lookup)
    }
}

impl<R: Rules + Clone> Member<R> {
    pub fn new(place: usize, env: &mut Env) -> Self {
        let permille = if env.swarm.skew { env.swarm.draw_rate(&mut env.random.host) } else { 1000 };
        Member {
            place,
            life: 0,
            stall: Stall::default(),
            tick_us: env.swarm.tick_us * permille / 1000,
            up: None,
            replies: Vec::new(),
            farewells: Vec::new(),
            changed: false,
        }
    }

    pub fn place(&self) -> usize {
        self.place
    }

    pub fn process(&self) -> Option<&Process<R>> {
        self.up.as_deref()
    }

    pub fn process_mut(&mut self) -> Option<&mut Process<R>> {
        self.up.as_deref_mut()
    }

    pub fn keys(&self) -> Vec<u64> {
        self.process().map_or_else(Vec::new, |process| process.keys.held.iter().copied().collect())
    }

    pub fn keys_not_offered_to(&self, to: NodeId) -> Vec<u64> {
        let Some(process) = self.process() else { return Vec::new() };
        process.keys.held.iter().copied().filter(|key| !process.keys.is_offered_to(*key, to)).collect()
    }

    /// Returns true if, since the last call, the node has changed its pointers (predecessor and successors)
    /// or sent them to another node.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Returns this node's replies to the request `token` of the node `to`, in the order in which they were
    /// sent.
    pub fn replies(&self, to: NodeId, token: Token) -> impl Iterator<Item = &Message> {
        let matches = move |reply: &&(NodeId, Token, Message)| (reply.0, reply.1) == (to, token);
        self.replies.iter().filter(matches).map(|(_, _, message)| message)
    }

    pub fn farewells(&self) -> &[(NodeId, Message)] {
        &self.farewells
    }

    pub(super) fn config(own: Peer, env: &Env) -> Config {
        let (timeout_ticks, tries) = request_timeout(&env.swarm);
        Config { timeout_ticks, tries, ..Config::new(own, env.swarm.ring.successors) }
    }

    /// Starts the node as a member of the initial ring.
    pub fn start_in(&mut self, first: &[Peer], held: BTreeSet<u64>, env: &mut Env) {
        let Some(own) = first.iter().find(|peer| peer.node == node_id(self.place)) else { return };
        let chord = Chord::among(Self::config(*own, env), first, env.random.host.next_u64());
        self.begin(chord, held, env);
    }

    fn begin(&mut self, chord: Chord<R>, held: BTreeSet<u64>, env: &mut Env) {
        let id = chord.own().id.0;
        record!(env, TraceEvent::Start { node: self.place as u64 + 1, life: self.life });
        log!(env, "node {} has the identifier {id:016x}", self.place + 1);
        let mut process = Process::new(chord, held);
        process.lookup_at = env.random.clients.below(100);
        self.up = Some(Box::new(process));
        self.changed = true;
        let wait = env.random.host.below(self.tick_us);
        env.schedule_node(wait, self.place, self.life, NodeEvent::Tick);
    }

    pub fn start_after(&mut self, delay: u64, env: &mut Env) {
        env.schedule_node(delay, self.place, self.life, NodeEvent::Start);
    }

    /// Ends pauses, and starts the node if it is down.
    pub fn end_faults(&mut self, env: &mut Env) {
        self.stall = Stall::default();
        if self.up.is_none() {
            self.start_after(1, env);
        }
    }

    /// Leaves the ring. The process ends when other nodes have its keys.
    pub fn leave(&mut self, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        if process.view.phase == Phase::Member {
            env.stats.count(Fault::Change);
            process.successors_at_leave = Some(process.view.successors.clone());
            self.farewells.clear();
            self.step(Input::Leave, env);
        }
    }

    /// Starts a lookup as a part of the simulated load.
    pub fn look_up(&mut self, key: Id, manner: Manner, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        let lookup = process.next_lookup(0);
        process.lookups.insert(lookup, key);
        env.stats.operations += 1;
        self.step(Input::Lookup { lookup, key, manner }, env);
    }

    pub(super) fn step(&mut self, input: Input, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        let mut effects = Vec::new();
        process.chord.step(input, &mut effects);
        let view = process.chord.view();
        self.changed |= view != process.view;
        process.view = view;
        for effect in effects {
            self.carry_out(effect, env);
        }
    }

    fn carry_out(&mut self, effect: Effect, env: &mut Env) {
        let at = self.place + 1;
        let Some(process) = &mut self.up else { return };
        let now = process.ticks;
        match effect {
            Effect::Send { to, message } => {
                if let Message::State { token, .. } = &message {
                    self.replies.push((to, *token, message.clone()));
                    let old = self.replies.len().saturating_sub(MAX_REPLIES);
                    self.replies.drain(..old);
                    self.changed = true;
                } else if let Message::Leaving { .. } = &message {
                    self.farewells.push((to, message.clone()));
                }
                self.send(to, &HostMessage::Chord(message), env);
            }
            Effect::Found { lookup, owner, .. } => self.lookup_done(lookup, Some(owner), env),
            Effect::Failed { lookup, .. } => self.lookup_done(lookup, None, env),
            Effect::Joined => {
                process.joins = 0;
                log!(env, "node {at} is a member");
            }
            Effect::JoinFailed(why) => {
                log!(env, "node {at} failed to join: {why:?}");
                process.join_at = now + env.random.host.between(5, 30);
            }
            Effect::Lost => {
                log!(env, "node {at} has no live successor");
                process.join_at = now + env.random.host.between(1, 10);
            }
            Effect::Given { from, upto, to } => {
                log!(env, "node {at} gives {:016x}..{:016x} to node {}", from.0, upto.0, to.node);
                process.keys.offer_range(from, upto, to, now);
                self.send_offers(env);
            }
            Effect::Gained { from, upto, .. } => {
                log!(env, "node {at} gains {:016x}..{:016x}", from.0, upto.0);
            }
            Effect::Left => log!(env, "node {at} has left"),
        }
    }

    pub(super) fn send(&self, to: NodeId, message: &HostMessage, env: &mut Env) {
        match encode_message(GROUP, message) {
            Ok(segments) => {
                env.transmit(self.place, place_of(to), segments.concat().into(), PacketState::Intact);
            }
            Err(error) => env.checks.fail("Wire", format!("node {}: {error}", self.place + 1)),
        }
    }

    /// Handles a finished lookup, which was made for the simulated load, for a misplaced key, or on behalf of
    /// another node.
    fn lookup_done(&mut self, lookup: LookupId, owner: Option<Peer>, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        if let Some((asker, id)) = process.finds.remove(&lookup) {
            if let Some(owner) = owner {
                self.send(asker, &HostMessage::Found { id, owner }, env);
            }
            return;
        }
        let Some(key) = process.lookups.remove(&lookup) else {
            return env.checks.fail("LookupOnce", format!("node {}: {lookup:?} twice", self.place + 1));
        };
        if lookup.0 < SWEEPS {
            env.stats.answered += u64::from(owner.is_some());
            env.stats.ambiguous += u64::from(owner.is_none());
            return process.results.push(LookupResult { key, owner });
        }
        if let Some(owner) = owner.filter(|owner| owner.node != node_id(self.place)) {
            let from = Id(key.0.wrapping_sub(1));
            process.keys.offer_range(from, owner.id, owner, process.ticks);
            self.send_offers(env);
        }
    }

    /// Sends the offers of keys to other nodes, if they are due for a first attempt or a retry.
    pub(super) fn send_offers(&mut self, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        let due = process.keys.due(process.ticks);
        if env.plant == Some(Plant::KeysUnanswered) {
            process.keys.delete_offered();
        }
        due.into_iter().for_each(|(to, message)| self.send(to, &message, env));
    }

    fn tick(&mut self, env: &mut Env) {
        if self.stall.frozen_until > env.now {
            // The clock is frozen. Check again within a tick instead of waiting for `frozen_until`, because
            // the end of the fault phase unfreezes the clock early.
            let wait = (self.stall.frozen_until - env.now).min(self.tick_us);
            return env.schedule_node(wait, self.place, self.life, NodeEvent::Tick);
        }
        env.schedule_node(self.tick_us, self.place, self.life, NodeEvent::Tick);
        self.process_tick(env);
    }

    pub(super) fn end(&mut self, down_us: u64, env: &mut Env) {
        self.up = None;
        self.life += 1;
        self.changed = true;
        self.stall.paused_until = 0;
        self.start_after(down_us, env);
    }

    fn receive(&mut self, from: NodeId, message: HostMessage, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        match message {
            HostMessage::Chord(message) => self.step(Input::Receive { from, message }, env),
            HostMessage::Keys { number, keys } if process.view.phase != Phase::Left => {
                process.keys.receive(&keys);
                self.send(from, &HostMessage::KeysReceived { number }, env);
            }
            HostMessage::Keys { .. } => {}
            HostMessage::KeysReceived { number } => process.keys.acknowledged(from, number),
            HostMessage::Find { id } => {
                let lookup = process.next_lookup(FINDS);
                process.finds.insert(lookup, (from, id));
                self.step(Input::Lookup { lookup, key: id, manner: Manner::Iterative }, env);
            }
            HostMessage::Found { id, owner } => self.found(id, owner, env),
        }
    }

    fn receive_packet(&mut self, from: usize, bytes: &Bytes, state: PacketState, env: &mut Env) {
        let mut frames = FrameDecoder::default();
        frames.feed(bytes);
        let message = match frames.next_frame() {
            Ok(Some(frame)) => match Packet::decode(frame) {
                Ok(Packet::Message { body, .. }) => Reader::whole::<HostMessage>(body).ok(),
                _ => None,
            },
            _ => None,
        };
        match (message, state) {
            (Some(message), PacketState::Intact) => self.receive(node_id(from), message, env),
            (None, PacketState::Intact) => {
                env.checks.fail("Wire", format!("node {}: an intact frame was refused", self.place + 1));
            }
            (Some(_), _) => {
                env.checks.fail("Wire", format!("node {}: an invalid frame was accepted", self.place + 1));
            }
            (None, _) => {}
        }
    }
}

impl<R: Rules + Clone> SimNode for Member<R> {
    fn life(&self) -> u64 {
        self.life
    }

    fn is_up(&self) -> bool {
        self.up.is_some()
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
            NodeEvent::Start if self.up.is_none() => {
                let own = new_peer(self.place, env);
                let chord = Chord::new(Self::config(own, env), env.random.host.next_u64());
                self.begin(chord, BTreeSet::new(), env);
                self.join(env);
            }
            NodeEvent::Tick if self.up.is_some() => self.tick(env),
            NodeEvent::Packet { from, bytes, state } if self.up.is_some() => {
                self.receive_packet(from, &bytes, state, env);
            }
            _ => {}
        }
    }

    fn crash(&mut self, power: bool, down_us: u64, env: &mut Env) -> bool {
        if self.up.is_none() {
            return false;
        }
        record!(env, TraceEvent::Crash { node: self.place as u64 + 1, power, down_us });
        env.stats.count(Fault::Kill);
        self.end(down_us, env);
        true
    }

    fn set_clock_rate(&mut self, permille: u64, env: &Env) {
        self.tick_us = env.swarm.tick_us * permille / 1000;
    }

    fn advance_clock(&mut self, ticks: u64, env: &mut Env) {
        env.trace.event(16, env.now, self.place as u64, ticks);
        (0..ticks).for_each(|_| self.process_tick(env));
    }

    fn unknown_message(&self) -> Option<Bytes> {
        self.process()?;
        Some(encode_message(GROUP, &UnknownMessage).ok()?.concat().into())
    }
}

/// A message whose tag this release does not know.
struct UnknownMessage;

impl Encode for UnknownMessage {
    fn encode(&self, out: &mut Writer) {
        out.u8(250);
    }
}
