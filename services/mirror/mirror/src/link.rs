//! What all roles of a node share: the clock, the output, and the knowledge of which peers are silent.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;

use quorate_protocol::Random;

use crate::{Effect, Message, Name, Outcome, Peer, Piece, RequestId};

/// An unanswered question is repeated after this time.
pub const RETRY_MS: u64 = 300;
/// A peer that answers nothing for this time is passed over, until it answers again.
pub const SILENCE_MS: u64 = 2000;
/// Once a home has answered a node's `Want` message, the node repeats the message at this interval.
pub const REPEAT_MS: u64 = 1000;
/// A holder announces its pieces again after this time.
pub const ANNOUNCE_MS: u64 = 300_000;
const FORGET_MS: u64 = 60_000;
const MAX_WATCHED: usize = 4096;

pub type Member = Peer;

/// An operation that needs a piece: a client's read of a file, a client's get, or a keeper's copy of a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    Read(RequestId),
    Get(RequestId),
    Copy(Name),
}

/// Why a key is looked up.
#[derive(Clone, Copy)]
pub enum Purpose {
    Want(Piece),
    Announce(Piece),
    Put(RequestId),
    Get(RequestId),
    Purge(RequestId),
    Sweep(Subject),
}

/// The items that a sweep of the cache visits: pieces, to announce them, or records, to send them to keepers.
#[derive(Clone, Copy)]
pub enum Subject {
    Pieces,
    Records,
}

/// Work for later in the same step. The queue keeps the roles from calling each other in circles.
pub enum Work {
    /// A message from the node to itself.
    Receive(Message),
    /// The result of a ring lookup: the node that owns the key, and its successors. Empty if the lookup
    /// failed.
    Located(Purpose, Vec<Member>),
    /// Resume this operation: a piece that it needs has arrived, or the node has given up on the piece.
    Wake(User),
}

struct Watch {
    since: u64,
    ping_at: u64,
}

pub struct Link {
    pub own: Member,
    /// The milliseconds for which the node has run, without the time in which its process stood still.
    pub now: u64,
    pub random: Random,
    pub effects: Vec<Effect>,
    pub work: VecDeque<Work>,
    watched: BTreeMap<SocketAddr, Watch>,
    serial: u64,
}

impl Link {
    pub fn new(own: Member, seed: u64) -> Self {
        let mut random = Random::new(seed).fork();
        let serial = random.next_u64() >> 1;
        Link {
            own,
            now: 0,
            random,
            effects: Vec::new(),
            work: VecDeque::new(),
            watched: BTreeMap::new(),
            serial,
        }
    }

    /// Returns the next serial number. Serials start at a random value, so that they are far from the serials
    /// of an earlier process.
    pub fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub fn end(&mut self, request: RequestId, outcome: Outcome) {
        self.emit(Effect::End { request, outcome });
    }

    pub fn send(&mut self, to: SocketAddr, message: Message) {
        if to == self.own.node {
            self.work.push_back(Work::Receive(message));
        } else {
            self.emit(Effect::Send { to, message });
        }
    }

    /// Sends a message, and expects a sign of life.
    pub fn ask(&mut self, to: SocketAddr, message: Message) {
        self.watch(to);
        self.send(to, message);
    }

    /// Expects a sign of life from a peer, and pings it if none comes.
    pub fn watch(&mut self, peer: SocketAddr) {
        if peer != self.own.node && self.watched.len() < MAX_WATCHED {
            self.watched.entry(peer).or_insert(Watch { since: self.now, ping_at: self.now + RETRY_MS });
        }
    }

    /// Only an answer is a sign of life, because a link may work in one direction only. Any other message
    /// from a silent peer brings the next ping forward.
    pub fn heard(&mut self, peer: SocketAddr, is_answer: bool) {
        if is_answer {
            self.watched.remove(&peer);
        } else if self.is_silent(peer) {
            self.watched.entry(peer).and_modify(|watch| watch.ping_at = self.now);
        }
    }

    /// Returns for how many milliseconds this node has been waiting for an answer from `peer`; 0 if it is
    /// not.
    pub fn silence(&self, peer: SocketAddr) -> u64 {
        self.watched.get(&peer).map_or(0, |watch| self.now - watch.since)
    }

    pub fn is_silent(&self, peer: SocketAddr) -> bool {
        self.silence(peer) >= SILENCE_MS
    }

    /// Returns the first `count` nodes that are not silent. If one of them is late with an answer, all of
    /// `nodes` are watched, so that several consecutive dead nodes cost only one timeout.
    pub fn first_live(&mut self, nodes: &[Member], count: usize) -> Vec<Member> {
        let live: Vec<_> =
            nodes.iter().copied().filter(|peer| !self.is_silent(peer.node)).take(count).collect();
        if live.iter().any(|peer| self.silence(peer.node) >= 2 * RETRY_MS) {
            nodes.iter().for_each(|peer| self.watch(peer.node));
        }
        live
    }

    pub fn choose(&mut self, among: &[SocketAddr]) -> Option<SocketAddr> {
        among.get(self.random.below(among.len().max(1) as u64) as usize).copied()
    }

    pub fn tick(&mut self) {
        self.watched.retain(|peer, watch| {
            let silence = self.now - watch.since;
            if self.now >= watch.ping_at {
                watch.ping_at = self.now + if silence < SILENCE_MS { RETRY_MS } else { SILENCE_MS };
                self.effects.push(Effect::Send { to: *peer, message: Message::Ping });
            }
            silence < FORGET_MS
        });
    }
}
