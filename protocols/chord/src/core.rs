//! The node: its state, its timers, and the dispatch of events.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::marker::PhantomData;

use quorate_protocol::{NodeId, Random};

use crate::contract::{Config, Effect, Effects, Event, Refusal};
use crate::fingers::Fingers;
use crate::id::{Peer, successors};
use crate::message::{LIST, Message, Token};
use crate::pending::{Exchange, Lookup, Purpose, Reason};
use crate::rules::{Corrected, Rules};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// Not a member of the ring, and not joining.
    Outside,
    /// The node is joining the ring; no other node points to it yet.
    Joining,
    Member,
    Left,
}

/// A node's state, without timers and lookups.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct View {
    pub own: Peer,
    pub phase: Phase,
    /// True if the node is the only member of the ring, and so its own successor.
    pub alone: bool,
    pub predecessor: Option<Peer>,
    pub successors: Vec<Peer>,
    /// The pending query for another node's predecessor and successors: its reason, the node queried, and its
    /// token.
    pub asking: Option<(Reason, Peer, Token)>,
    /// A node whose `Notify` arrived while the query in `asking` was pending. The `Notify` is handled once
    /// that query has ended.
    pub notified: Option<Peer>,
    /// A neighbour that has announced its departure: late messages from it are ignored.
    pub departed: Option<Peer>,
}

/// A node of a ring.
#[derive(Clone, Debug)]
pub struct Chord<R = Corrected> {
    pub(crate) config: Config,
    pub(crate) random: Random,
    pub(crate) phase: Phase,
    pub(crate) alone: bool,
    pub(crate) predecessor: Option<Peer>,
    pub(crate) successors: Vec<Peer>,
    pub(crate) fingers: Fingers,
    /// The pending query whose answer may change this node's predecessor or successors. A node has at most
    /// one such query at a time.
    pub(crate) exchange: Option<Exchange>,
    pub(crate) notified: Option<Peer>,
    pub(crate) departed: Option<Peer>,
    pub(crate) lookups: BTreeMap<Token, Lookup>,
    token: Token,
    pub(crate) now: u64,
    stabilise_at: u64,
    finger_at: u64,
    rules: PhantomData<R>,
}

impl<R: Rules> Chord<R> {
    /// Creates a node outside any ring. The seed must differ between nodes, and between restarts of a node.
    pub fn new(config: Config, seed: u64) -> Self {
        let mut random = Random::new(seed);
        let token = Token(random.next_u64());
        let mut chord = Chord {
            config: Config { successors: config.successors.clamp(1, LIST), ..config },
            random,
            phase: Phase::Outside,
            alone: false,
            predecessor: None,
            successors: Vec::new(),
            fingers: Fingers::default(),
            exchange: None,
            notified: None,
            departed: None,
            lookups: BTreeMap::new(),
            token,
            now: 0,
            stabilise_at: 0,
            finger_at: 0,
            rules: PhantomData,
        };
        chord.stabilise_at = chord.next_due(config.stabilise_ticks);
        chord.finger_at = chord.next_due(config.finger_ticks);
        chord
    }

    /// Creates the first and only member of a ring. The ring tolerates failures only once it has r + 1 other
    /// permanent members, where r is [`Config::successors`].
    pub fn alone(config: Config, seed: u64) -> Self {
        Chord { phase: Phase::Member, alone: true, ..Chord::new(config, seed) }
    }

    /// Creates a member of an initial ring in which all nodes know each other. `members` must be sorted by
    /// identifier, without duplicates, and include this node.
    pub fn among(config: Config, members: &[Peer], seed: u64) -> Self {
        let own = config.own;
        let at = members.partition_point(|peer| peer.id < own.id);
        let after = |from: usize| members[from.min(members.len())..].iter().chain(members).copied();
        let predecessor = members[..at.min(members.len())].last().or(members.last()).copied();
        let mut chord = Chord::alone(config, seed);
        chord.alone = members.iter().all(|peer| peer.id == own.id);
        chord.predecessor = predecessor.filter(|peer| peer.id != own.id);
        chord.successors = successors(own.id, after(at + 1), chord.config.successors);
        chord.fingers = Fingers::of(own.id, members);
        chord
    }

    pub fn view(&self) -> View {
        View {
            own: self.config.own,
            phase: self.phase,
            alone: self.alone,
            predecessor: self.predecessor,
            successors: self.successors.clone(),
            asking: self.exchange.as_ref().map(|exchange| (exchange.reason, exchange.to, exchange.token)),
            notified: self.notified,
            departed: self.departed,
        }
    }

    /// Returns the fingers: the i-th is the successor of the node's own identifier plus 2^i, as far as known.
    pub fn fingers(&self) -> impl Iterator<Item = Option<Peer>> {
        self.fingers.iter()
    }

    pub fn own(&self) -> Peer {
        self.config.own
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    pub fn step(&mut self, event: Event, effects: &mut Effects) {
        match event {
            Event::Tick => self.tick(effects),
            Event::Receive { from, message } => self.receive(from, message, effects),
            Event::Join(through) => self.join(through, effects),
            Event::Stabilise => self.stabilise(effects),
            Event::Lookup { lookup, key, manner } => self.start_lookup(lookup, key, manner, effects),
            Event::Leave => self.leave(effects),
        }
    }

    fn tick(&mut self, effects: &mut Effects) {
        self.now += 1;
        self.expire_exchange(effects);
        self.expire_lookups(effects);
        if self.phase != Phase::Member {
            return;
        }
        if self.config.stabilise_ticks > 0 && self.now >= self.stabilise_at {
            self.stabilise_at = self.next_due(self.config.stabilise_ticks);
            self.stabilise(effects);
        }
        if self.config.finger_ticks > 0 && self.now >= self.finger_at {
            self.finger_at = self.next_due(self.config.finger_ticks);
            self.fix_finger(effects);
        }
    }

    /// Schedules another stabilisation soon, because the queried node was busy. The delay is random, so that
    /// two nodes do not query each other at the same moment again.
    pub(crate) fn retry_soon(&mut self) {
        let wait = self.random.between(1, 2 + u64::from(self.config.timeout_ticks));
        self.stabilise_at = self.stabilise_at.min(self.now + wait);
    }

    /// Returns the next time of a periodic action: 0.5 to 1.5 times `ticks` from now.
    pub(crate) fn next_due(&mut self, ticks: u32) -> u64 {
        let ticks = u64::from(ticks);
        self.now + self.random.between(ticks.div_ceil(2), ticks + ticks / 2 + 1).max(1)
    }

    fn receive(&mut self, from: NodeId, message: Message, effects: &mut Effects) {
        let member = self.phase == Phase::Member;
        match message {
            Message::Query { token } => send(effects, from, self.pointers(from, token)),
            Message::State { token, own, predecessor, successors } => {
                self.on_state(from, token, own, predecessor, successors, effects);
            }
            Message::Busy { token } => self.on_busy(from, token, effects),
            Message::Absent { token } => {
                self.on_exchange_absent(from, token, effects);
                self.on_lookup_absent(from, token, effects);
            }
            Message::Notify { own } if member && own.node == from => self.on_notify(own, effects),
            Message::Step { token, key } => send(effects, from, self.next_step(token, key)),
            Message::Owner { token, own, successors } if own.node == from => {
                self.on_owner(token, own, &successors, effects);
            }
            Message::Closer { token, peers } => self.on_closer(from, token, peers, effects),
            Message::Route { token, to, asker, key, hops } if member && to == self.config.own.id => {
                self.on_route(token, asker, key, hops, effects);
            }
            Message::Routed { token, owner, hops } => self.on_routed(token, owner, hops, effects),
            Message::Leaving { own, successors } if own.node == from => {
                self.on_leaving(own, &successors, effects)
            }
            _ => {}
        }
    }

    /// Returns the answer to a query for this node's pointers (its predecessor and successors).
    ///
    /// After a restart, one of this node's pointers may still lead to its earlier incarnation, which had the
    /// same address. The node then receives its own query. It answers `Absent`, because that incarnation is
    /// gone.
    fn pointers(&self, from: NodeId, token: Token) -> Message {
        if self.phase != Phase::Member || from == self.config.own.node {
            return Message::Absent { token };
        }
        if self.exchange.is_some() {
            return Message::Busy { token };
        }
        let (predecessor, successors) = (self.predecessor, self.successors.clone());
        Message::State { token, own: self.config.own, predecessor, successors }
    }

    /// Returns a new request id.
    pub(crate) fn token(&mut self) -> Token {
        self.token = Token(self.token.0.wrapping_add(1));
        self.token
    }

    /// Takes this node out of the ring: clears its predecessor and successors, and abandons everything in
    /// progress.
    pub(crate) fn end_membership(&mut self, phase: Phase, effects: &mut Effects) {
        self.phase = phase;
        self.alone = false;
        (self.exchange, self.notified, self.departed, self.predecessor) = (None, None, None, None);
        self.successors.clear();
        self.fingers = Fingers::default();
        for (_, lookup) in core::mem::take(&mut self.lookups) {
            if let Purpose::Caller(lookup) = lookup.purpose {
                effects.push(Effect::Failed { lookup, why: Refusal::NotMember });
            }
        }
    }
}

pub(crate) fn send(effects: &mut Effects, to: NodeId, message: Message) {
    effects.push(Effect::Send { to, message });
}
