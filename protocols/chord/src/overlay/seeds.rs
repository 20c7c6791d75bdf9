//! Finding, founding and merging rings.
//!
//! A *seed* is an address at which a ring may be found. A node *greets* a few seeds at a time by sending them
//! `Hello`, and joins through the first seed that is a member of a ring. If no seed is a member, the node
//! founds a ring, unless a node with *precedence* has answered. Seeds have precedence over other nodes, and
//! lower addresses over higher ones. Each answer names the node that its sender expects to found the ring, so
//! even a thousand seeds soon agree on one founder.
//!
//! Several rings can still arise. So each member keeps greeting, and looks up its own identifier through the
//! nodes that answer. If the member is missing from such a node's ring, it introduces itself to its would-be
//! neighbours in that ring. Starting there, prompt stabilisation (see `upkeep`) merges the two rings node by
//! node.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::addresses::AddressBook;
use super::search::Goal;
use super::upkeep::Upkeep;
use super::{Effect, Message, Overlay, Peer, Standing, send};
use crate::{Chord, Phase, Rules};

/// The number of seeds that a node greets at a time. `GREETED_ALONE` applies if the node has no successors.
const GREETED_TOGETHER: usize = 3;
const GREETED_ALONE: usize = 8;
/// A node founds a ring after this long without an answer from a member, or from a node that has precedence
/// as the founder.
const FOUNDING_TICKS: u64 = 10;
/// The mean pause between a member's greetings starts at this value, and doubles up to `MAX_PAUSE_TICKS`.
const MIN_PAUSE_TICKS: u32 = 10;
const MAX_PAUSE_TICKS: u32 = 300;
/// When a member that is not alone in its ring greets this node, this node checks whether both are in the
/// same ring. This is the minimum pause between two such checks.
const CHECK_TICKS: u64 = 50;
const ACQUAINTANCES: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Seeds {
    /// The seeds other than this node, sorted.
    addresses: Vec<SocketAddr>,
    /// The position in `addresses` of the seed greeted last.
    cursor: usize,
    /// Nodes that this node knows or once knew, the most recent last. It can rejoin the ring through them if
    /// all seed nodes are dead.
    acquaintances: VecDeque<SocketAddr>,
    /// Whether this node has been greeted. A node behind a load balancer has no other way to learn that it is
    /// a seed.
    is_seed: bool,
    /// The node that is expected to found the ring. It has the lowest address among the nodes that have
    /// precedence over this node and have answered since the last greeting.
    founder: Option<Peer>,
    /// The member through which this node last tried to join the ring. The next attempt starts there.
    sponsor: Option<Peer>,
    pause: u32,
    greet_at: u64,
    found_at: u64,
    check_at: u64,
}

impl Seeds {
    pub fn new<R: Rules>(core: &mut Chord<R>, book: &AddressBook) -> Self {
        let mut seeds =
            Seeds { pause: MAX_PAUSE_TICKS, found_at: core.now + FOUNDING_TICKS, ..Seeds::default() };
        if core.phase == Phase::Member {
            seeds.greet_at = core.next_due(MAX_PAUSE_TICKS);
            seeds.remember(core, book);
        }
        seeds
    }

    pub fn remember<R>(&mut self, core: &Chord<R>, book: &AddressBook) {
        for peer in core.successors.iter().copied().chain(core.fingers.peers()).chain(core.predecessor) {
            let address = book.address(peer.node);
            if !self.acquaintances.contains(&address) {
                if self.acquaintances.len() == ACQUAINTANCES {
                    self.acquaintances.pop_front();
                }
                self.acquaintances.push_back(address);
            }
        }
    }
}

impl<R: Rules> Overlay<R> {
    pub(super) fn set_seeds(&mut self, mut addresses: Vec<SocketAddr>, effects: &mut Vec<Effect>) {
        addresses.retain(|address| *address != self.own().node);
        addresses.sort_unstable();
        addresses.dedup();
        if addresses != self.seeds.addresses {
            self.seeds.cursor = self.core.random.below(addresses.len().max(1) as u64) as usize;
            self.seeds.addresses = addresses;
        }
        let knows_nobody = self.seeds.addresses.is_empty() && self.seeds.acquaintances.is_empty();
        if knows_nobody && self.is_idle_outside() {
            self.found_ring(effects);
        }
    }

    fn standing(&self) -> Standing {
        match self.core.phase {
            Phase::Member if self.core.alone && self.predecessor().or(self.admitted()).is_none() => {
                Standing::Alone
            }
            Phase::Member => Standing::Together,
            _ => Standing::Outside,
        }
    }

    fn is_idle_outside(&self) -> bool {
        self.core.phase == Phase::Outside && self.searches.values().all(|search| search.goal != Goal::Join)
    }

    pub(super) fn tick_seeds(&mut self, effects: &mut Vec<Effect>) {
        let now = self.core.now;
        if self.is_member() {
            if self.core.alone {
                self.greet_soon();
            }
            if R::merges_rings() && now >= self.seeds.greet_at {
                self.seeds.pause = (self.seeds.pause * 2).min(MAX_PAUSE_TICKS);
                self.seeds.greet_at = self.core.next_due(self.seeds.pause);
                self.greet(effects);
            }
        } else if !self.is_idle_outside() {
            self.seeds.found_at = now + FOUNDING_TICKS;
        } else if let Some(sponsor) = self.seeds.sponsor.take() {
            self.approach(sponsor, effects);
        } else if now >= self.seeds.found_at {
            self.found_ring(effects);
        } else if now >= self.seeds.greet_at {
            self.seeds.greet_at = now + self.timeout();
            self.greet(effects);
        }
    }

    pub(super) fn greet_soon(&mut self) {
        self.seeds.pause = MIN_PAUSE_TICKS;
        self.seeds.greet_at = self.seeds.greet_at.min(self.core.next_due(MIN_PAUSE_TICKS));
    }

    fn hello(&self) -> Message {
        Message::Hello { own: self.own(), standing: self.standing() }
    }

    fn greet(&mut self, effects: &mut Vec<Effect>) {
        let count = if self.successors().is_empty() { GREETED_ALONE } else { GREETED_TOGETHER };
        let seeds = &mut self.seeds;
        let mut targets = Vec::from_iter(seeds.founder.take().map(|peer| peer.node));
        for _ in 0..count.min(seeds.addresses.len()) {
            seeds.cursor = (seeds.cursor + 1) % seeds.addresses.len();
            targets.push(seeds.addresses[seeds.cursor]);
        }
        let known = seeds.acquaintances.len();
        for _ in 0..known.min(count / 2) {
            targets.push(seeds.acquaintances[self.core.random.below(known as u64) as usize]);
        }
        targets.sort_unstable();
        targets.dedup();
        targets.into_iter().for_each(|to| send(effects, to, self.hello()));
    }

    pub(super) fn on_hello(&mut self, peer: Peer, standing: Standing, effects: &mut Vec<Effect>) {
        let own = self.own();
        if peer.node == own.node || self.core.phase == Phase::Left {
            return;
        }
        self.seeds.is_seed = true;
        let founder = self.seeds.founder;
        send(effects, peer.node, Message::Welcome { own, standing: self.standing(), founder });
        if standing == Standing::Together && self.core.now >= self.seeds.check_at {
            self.seeds.check_at = self.core.now + CHECK_TICKS;
            self.approach(peer, effects);
        }
    }

    pub(super) fn on_welcome(
        &mut self,
        peer: Peer,
        standing: Standing,
        founder: Option<Peer>,
        effects: &mut Vec<Effect>,
    ) {
        let goes_first = !self.seeds.is_seed || peer.node < self.own().node;
        match (self.standing(), standing) {
            (Standing::Outside, Standing::Outside) => {
                if goes_first {
                    self.seeds.found_at = self.core.now + FOUNDING_TICKS;
                }
                let best = self.seeds.founder;
                let is_best = |peer: &Peer| best.is_none_or(|best| peer.node < best.node);
                if goes_first && is_best(&peer) {
                    self.seeds.founder = Some(peer);
                }
                // Greet the founder that `peer` names only if its address is lower than that of `peer`, so
                // that every chain of such referrals ends.
                if let Some(founder) = founder.filter(|founder| founder.node < peer.node && is_best(founder))
                {
                    send(effects, founder.node, self.hello());
                }
            }
            (_, Standing::Outside) => {}
            // If two lone members meet, only one may give up its ring. This node has precedence, so it keeps
            // its ring and invites `peer` to join.
            (Standing::Alone, Standing::Alone) if !goes_first && peer.node != self.own().node => {
                send(effects, peer.node, Message::Welcome { own: self.own(), standing, founder: None });
            }
            _ => self.approach(peer, effects),
        }
    }

    /// Brings this node into the same ring as `member`, by joining that ring or by merging the two rings.
    fn approach(&mut self, member: Peer, effects: &mut Vec<Effect>) {
        if R::merges_rings() {
            match self.standing() {
                Standing::Together => return self.search_through(Goal::Merge, member, effects),
                // Give up this ring of one, and join instead. A seed that starts late finds many lone
                // members, and admitting them as joiners puts them in order faster than merging their rings.
                Standing::Alone => {
                    self.drive(effects, &mut |core, out| core.end_membership(Phase::Outside, out));
                    self.on_lost(effects);
                }
                Standing::Outside => {}
            }
        }
        if self.is_idle_outside() {
            self.seeds.found_at = self.core.now + FOUNDING_TICKS;
            self.search_through(Goal::Join, member, effects);
        }
    }

    pub(super) fn join_between(&mut self, predecessor: Peer, successor: Peer, effects: &mut Vec<Effect>) {
        self.seeds.sponsor = Some(predecessor);
        self.core.phase = Phase::Joining;
        let predecessor = self.book.intern(predecessor);
        let successor = self.book.intern(successor);
        self.drive(effects, &mut |core, out| core.on_place_found(predecessor, successor, out));
    }

    pub(super) fn merge_between(&mut self, predecessor: Peer, successor: Peer, effects: &mut Vec<Effect>) {
        let id = self.own().id;
        if self.is_member() && successor.id != id {
            self.upkeep.stranger = Some(successor);
            send(effects, predecessor.node, Message::Meet { id });
            self.greet_soon();
        }
    }

    fn found_ring(&mut self, effects: &mut Vec<Effect>) {
        self.core.phase = Phase::Member;
        self.core.alone = true;
        self.on_joined(effects);
    }

    pub(super) fn on_joined(&mut self, effects: &mut Vec<Effect>) {
        self.seeds.sponsor = None;
        self.seeds.founder = None;
        self.seeds.pause = MIN_PAUSE_TICKS;
        self.seeds.greet_at = self.core.next_due(MIN_PAUSE_TICKS);
        self.seeds.remember(&self.core, &self.book);
        effects.push(Effect::Joined);
    }

    pub(super) fn on_lost(&mut self, effects: &mut Vec<Effect>) {
        self.upkeep = Upkeep::default();
        self.seeds.greet_at = self.core.now;
        self.seeds.found_at = self.core.now + FOUNDING_TICKS;
        effects.push(Effect::Lost);
    }
}
