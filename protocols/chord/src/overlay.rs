//! A Chord node for real networks: it forms a ring from seed addresses, handles many concurrent joins, and
//! merges rings.
//!
//! An [`Overlay`] contains a [`Chord`], the *core*, which alone changes the predecessor and the successors.
//! The overlay decides when the core joins and stabilises. Zave's proof holds for every such schedule. It
//! covers neither merging nor rings of at most r members: only simulation vouches for those.
//!
//! | module | content |
//! |---|---|
//! | `addresses` | the translation between socket addresses and the core's node numbers |
//! | `message` | messages between nodes, and their encoding |
//! | `seeds` | finding, founding and merging rings |
//! | `upkeep` | admission of joiners, prompt stabilisation, the roll call of successors |
//! | `search` | lookups that get past dead and slow nodes |
//!
//! The host chooses a new identifier at each start. If its process was paused, the host must skip the ticks
//! that it has missed. Otherwise requests time out while their answers wait in the socket.

mod addresses;
mod message;
mod search;
mod seeds;
mod upkeep;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::fingers::{FINGERS, start};
use crate::{Chord, Config, Corrected, Id, LookupId, Phase, Rules, Token};
use addresses::AddressBook;
pub use addresses::Peer;
pub use message::{MAX_MESSAGE_BYTES, Message, Owners, Standing, read_address, write_address};
use search::{Goal, Search};
use seeds::Seeds;
use upkeep::Upkeep;

/// The number of successors that each node keeps track of (r in the Chord paper).
pub const SUCCESSORS: usize = 16;

/// Mean ticks between two refreshes of a finger.
const FINGER_TICKS: u32 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// 100 ms have passed.
    Tick,
    /// Replaces the addresses at which a ring may be found. They may include this node, dead nodes, and load
    /// balancers.
    Seeds(Vec<SocketAddr>),
    Receive {
        from: SocketAddr,
        message: Message,
    },
    /// Find the owner of a key. Exactly one `Found` or `Failed` follows.
    Lookup {
        lookup: LookupId,
        key: Id,
    },
    /// Leave the ring for good.
    Leave,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message; it may be lost.
    Send { to: SocketAddr, message: Message },
    Found {
        lookup: LookupId,
        /// The owner has the keys after this identifier, up to and including its own.
        after: Id,
        /// The owner, then its successors as far as known. They may include this node, and dead nodes.
        nodes: Vec<Peer>,
        /// The number of nodes whose answers led nearer to the key.
        hops: u32,
    },
    /// The lookup failed: this node is not in a ring, is running too many lookups, or got no answer.
    Failed { lookup: LookupId },
    /// This node has joined or founded a ring.
    Joined,
    /// This node has lost all successors, or has given up a ring of one for another ring. It will join or
    /// found a ring again by itself.
    Lost,
    /// `to` is now responsible for the keys after `from`, up to and including `upto`.
    Given { from: Id, upto: Id, to: Peer },
}

/// A Chord node that finds or founds a ring by itself, and rejoins if it drops out.
#[derive(Clone, Debug)]
pub struct Overlay<R = Corrected> {
    core: Chord<R>,
    book: AddressBook,
    /// The core's successors, with their addresses.
    successors: Vec<Peer>,
    seeds: Seeds,
    upkeep: Upkeep,
    searches: BTreeMap<Token, Search>,
    finger_at: u64,
}

/// Returns the core's default settings. A request is repeated after 300 ms, but its receiver is considered
/// dead only after 2.1 s.
fn config(own: crate::Peer) -> Config {
    Config {
        stabilise_ticks: 20,
        timeout_ticks: 3,
        tries: 7,
        max_lookups: 4_096,
        ..Config::new(own, SUCCESSORS)
    }
}

/// Returns the positions in `members` of the node `own`, its predecessor, its successors and its fingers.
fn contacts(own: Id, members: &[Peer]) -> Vec<usize> {
    let position = |id: Id| members.partition_point(|peer| peer.id < id);
    let neighbours = (position(own) + members.len() - 1..).take(SUCCESSORS + 2);
    let fingers = (0..FINGERS).map(|number| position(start(own, number)));
    let mut positions: Vec<usize> = neighbours.chain(fingers).map(|at| at % members.len()).collect();
    positions.sort_unstable();
    positions.dedup();
    positions
}

impl<R: Rules> Overlay<R> {
    /// Creates a node outside any ring. `seed` must differ between nodes, and between restarts of a node.
    pub fn new(own: Peer, seed: u64) -> Self {
        Self::with_config(own, &[], seed, &config)
    }

    /// Creates a node that is already part of a stable ring of `members`, which must be sorted by identifier
    /// and include this node.
    pub fn among(own: Peer, members: &[Peer], seed: u64) -> Self {
        Self::with_config(own, members, seed, &config)
    }

    /// Creates a node whose core has the settings that `config` returns. The node is outside any ring if
    /// `members` is empty. Regardless of these settings, the node keeps at most [`SUCCESSORS`] successors,
    /// and its fingers are refreshed by the overlay, not by the core.
    pub fn with_config(
        own: Peer,
        members: &[Peer],
        seed: u64,
        config: &dyn Fn(crate::Peer) -> Config,
    ) -> Self {
        let mut book = AddressBook::default();
        let own = book.intern(own);
        let config = Config { own, ..config(own) };
        let mut core = if members.is_empty() {
            Chord::new(config, seed)
        } else {
            let known = contacts(own.id, members).into_iter().map(|at| book.intern(members[at]));
            Chord::among(config, &Vec::from_iter(known), seed)
        };
        core.config.finger_ticks = 0;
        core.config.successors = core.config.successors.min(SUCCESSORS);
        core.successors.truncate(SUCCESSORS);
        let successors = Vec::from_iter(core.successors.iter().map(|peer| book.resolve(*peer)));
        Overlay {
            seeds: Seeds::new(&mut core, &book),
            upkeep: Upkeep::new(&successors),
            searches: BTreeMap::new(),
            finger_at: core.next_due(FINGER_TICKS),
            core,
            book,
            successors,
        }
    }

    /// Returns the Chord core. Its `NodeId`s are local aliases for socket addresses: they mean nothing to
    /// other nodes, and are reused.
    pub fn core(&self) -> &Chord<R> {
        &self.core
    }

    pub fn own(&self) -> Peer {
        self.book.resolve(self.core.own())
    }

    pub fn is_member(&self) -> bool {
        self.core.phase == Phase::Member
    }

    pub fn predecessor(&self) -> Option<Peer> {
        self.core.predecessor.map(|peer| self.book.resolve(peer))
    }

    /// Returns the next nodes in ring order, without this node.
    pub fn successors(&self) -> &[Peer] {
        &self.successors
    }

    pub fn step(&mut self, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Tick => self.tick(effects),
            Event::Seeds(addresses) => self.set_seeds(addresses, effects),
            Event::Receive { from, message } => self.receive(from, message, effects),
            Event::Lookup { lookup, key } => self.search(Goal::Caller(lookup), key, effects),
            Event::Leave => {
                self.drive(effects, &mut Chord::leave);
                self.abandon_searches(effects);
            }
        }
        self.catch_up(effects);
        self.book.sweep(&self.core);
    }

    fn tick(&mut self, effects: &mut Vec<Effect>) {
        self.drive(effects, &mut |core, out| core.step(crate::Event::Tick, out));
        self.tick_upkeep(effects);
        self.tick_searches(effects);
        self.tick_seeds(effects);
        if self.core.now >= self.finger_at {
            self.finger_at = self.core.next_due(FINGER_TICKS);
            if let Some((number, key)) = self.core.next_finger() {
                self.search(Goal::Finger(number), key, effects);
            }
        }
    }

    fn receive(&mut self, from: SocketAddr, message: Message, effects: &mut Vec<Effect>) {
        self.upkeep.heard(from);
        match message {
            Message::Hello { own, standing } => self.on_hello(own, standing, effects),
            Message::Welcome { own, standing, founder } => self.on_welcome(own, standing, founder, effects),
            Message::Join { token, id } => self.on_join(Peer { id, node: from }, token, effects),
            Message::Changed => self.upkeep.is_stale = self.is_member(),
            Message::Meet { id } => self.upkeep.stranger = Some(Peer { id, node: from }),
            Message::Find { token, key } => send(effects, from, self.directions(token, key)),
            Message::Near { token, id, closer, owners } => {
                self.on_near(token, Peer { id, node: from }, closer, owners, effects);
            }
            Message::Absent { token } if self.searches.contains_key(&token) => {
                self.on_search_absent(from, token, effects);
            }
            message => self.deliver(from, message, effects),
        }
    }

    /// Passes a message to the core.
    fn deliver(&mut self, from: SocketAddr, message: Message, effects: &mut Vec<Effect>) {
        let Some(message) = message.into_core(&mut self.book) else { return };
        let from = self.book.number(from);
        let before = self.neighbours();
        let mut out = Vec::new();
        self.core.step(crate::Event::Receive { from, message }, &mut out);
        self.carry_out(out, effects);
        self.follow_up(before, effects);
    }

    /// Calls `operation` on the Chord core, then handles its effects and any change of this node's
    /// neighbours.
    fn drive(
        &mut self,
        effects: &mut Vec<Effect>,
        operation: &mut dyn FnMut(&mut Chord<R>, &mut crate::Effects),
    ) {
        let before = self.neighbours();
        let mut out = Vec::new();
        operation(&mut self.core, &mut out);
        self.carry_out(out, effects);
        self.follow_up(before, effects);
    }

    fn carry_out(&mut self, out: crate::Effects, effects: &mut Vec<Effect>) {
        self.successors.clear();
        self.successors.extend(self.core.successors.iter().map(|peer| self.book.resolve(*peer)));
        for effect in out {
            match effect {
                crate::Effect::Send { to, message: crate::Message::Query { token } } if !self.is_member() => {
                    send(effects, self.book.address(to), Message::Join { token, id: self.own().id });
                }
                crate::Effect::Send { to, message } => {
                    if let Some(message) = Message::from_core(message, &self.book) {
                        send(effects, self.book.address(to), message);
                    }
                }
                crate::Effect::Joined => self.on_joined(effects),
                crate::Effect::Lost => self.on_lost(effects),
                crate::Effect::Given { from, upto, to } => {
                    effects.push(Effect::Given { from, upto, to: self.book.resolve(to) });
                }
                _ => {}
            }
        }
    }

    fn timeout(&self) -> u64 {
        u64::from(self.core.config.timeout_ticks.max(1))
    }
}

fn send(effects: &mut Vec<Effect>, to: SocketAddr, message: Message) {
    effects.push(Effect::Send { to, message });
}
