//! Three mechanisms that make a ring converge within seconds.
//!
//! * **Admission.** Nodes that join the same gap at once all get the same successor, and stabilisation sorts
//!   them one round at a time. So a member admits one joiner, and turns the others away until its successor
//!   has changed. Each join splits a gap in two, and N nodes join in O(log N) rounds.
//! * **Prompt stabilisation.** A node whose pointers have changed tells the node that must learn of it.
//! * **Roll call.** When the first successor is silent, all successors are queried. So detecting several
//!   consecutive dead nodes takes hardly longer than detecting one.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{Effect, Message, Overlay, Peer, send};
use crate::{Chord, Reason, Rules, Token};

/// After a member has allowed a node to join right after it, it waits this long for that node to become its
/// successor.
const ADMISSION_TICKS: u64 = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct Upkeep {
    /// The one node that may currently join right after this node, and the tick at which that permission
    /// expires.
    admitted: Option<(Peer, u64)>,
    /// Whether to stabilise as soon as the core has no pending query.
    pub is_stale: bool,
    /// A node of another ring, which may be a nearer successor.
    pub stranger: Option<Peer>,
    /// The successor list as it was when this node last announced a change of it to its predecessor.
    announced: Vec<Peer>,
    /// The successors that have sent nothing since tick `called_at`, when this node began a *roll call*: a
    /// check of which successors are alive.
    silent: Vec<Peer>,
    called_at: u64,
}

impl Upkeep {
    pub fn new(successors: &[Peer]) -> Self {
        Upkeep { announced: successors.to_vec(), ..Upkeep::default() }
    }

    pub fn heard(&mut self, from: SocketAddr) {
        self.silent.retain(|peer| peer.node != from);
    }
}

#[derive(Clone, Copy)]
pub(super) struct Neighbours {
    predecessor: Option<Peer>,
    successor: Option<Peer>,
}

impl<R: Rules> Overlay<R> {
    /// Returns the node that has been allowed to join right after this one. Meanwhile all others are refused.
    pub fn admitted(&self) -> Option<Peer> {
        self.upkeep.admitted.map(|(joiner, _)| joiner)
    }

    /// Returns true if this node will stabilise as soon as its pending query has ended.
    pub fn is_stale(&self) -> bool {
        self.upkeep.is_stale
    }

    pub(super) fn on_join(&mut self, joiner: Peer, token: Token, effects: &mut Vec<Effect>) {
        let is_turn = self.admitted().is_none_or(|admitted| admitted == joiner);
        if self.is_free() && is_turn && self.is_next(joiner) {
            self.upkeep.admitted.get_or_insert((joiner, self.core.now + ADMISSION_TICKS));
            self.deliver(joiner.node, Message::Query { token }, effects);
        } else {
            send(effects, joiner.node, Message::Absent { token });
        }
    }

    fn is_free(&self) -> bool {
        self.is_member() && self.core.exchange.is_none()
    }

    /// Returns true if `peer` lies between this node and its first successor.
    fn is_next(&self, peer: Peer) -> bool {
        let own = self.own().id;
        peer.id.between(own, self.successors().first().map_or(own, |head| head.id))
    }

    /// Returns this node's predecessor and first successor, or `None` if it is not a member of a ring.
    pub(super) fn neighbours(&self) -> Option<Neighbours> {
        let successor = self.successors().first().copied();
        self.is_member().then_some(Neighbours { predecessor: self.predecessor(), successor })
    }

    /// If the predecessor or the first successor differs from `before`, prompts the affected nodes to
    /// stabilise.
    pub(super) fn follow_up(&mut self, before: Option<Neighbours>, effects: &mut Vec<Effect>) {
        let Some((before, now)) = before.zip(self.neighbours()) else { return };
        if now.successor != before.successor {
            // Stabilise again, because the new successor's predecessor may be a still nearer successor. That
            // is unnecessary if the new successor is the admitted joiner, whose predecessor is this node.
            self.upkeep.is_stale |= now.successor != self.admitted();
            self.upkeep.admitted = None;
            // Greet the seeds soon: the former successor may be the only seed, and if it has restarted, it
            // knows no other node until it is greeted.
            self.greet_soon();
        }
        if now.predecessor != before.predecessor {
            match before.predecessor {
                Some(old) => send(effects, old.node, Message::Changed),
                None => self.upkeep.is_stale = true,
            }
        }
    }

    /// Once the core has no pending query, starts a query that had to wait: to `stranger`, or to stabilise.
    pub(super) fn catch_up(&mut self, effects: &mut Vec<Effect>) {
        if !self.is_free() {
            return;
        }
        if let Some(stranger) = self.upkeep.stranger.take().filter(|peer| self.is_next(*peer)) {
            let stranger = self.book.intern(stranger);
            self.drive(effects, &mut |core, out| core.query(stranger, Reason::Nearer, out));
        } else if core::mem::take(&mut self.upkeep.is_stale) {
            self.drive(effects, &mut Chord::stabilise);
        }
    }

    pub(super) fn tick_upkeep(&mut self, effects: &mut Vec<Effect>) {
        self.upkeep.admitted.take_if(|(_, until)| *until <= self.core.now);
        self.call_roll(effects);
        if self.is_free() && self.upkeep.announced != self.successors {
            self.upkeep.announced.clone_from(&self.successors);
            self.seeds.remember(&self.core, &self.book);
            if let Some(predecessor) = self.predecessor() {
                send(effects, predecessor.node, Message::Changed);
            }
        }
    }

    fn call_roll(&mut self, effects: &mut Vec<Effect>) {
        if let Some(exchange) = &self.core.exchange
            && exchange.reason == Reason::Successor
            && exchange.tries > 2
            && !self.upkeep.silent.contains(&self.book.resolve(exchange.to))
        {
            self.upkeep.silent.clone_from(&self.successors);
            self.upkeep.called_at = self.core.now;
        }
        let patience = self.timeout() * u64::from(self.core.config.tries);
        let age = self.core.now - self.upkeep.called_at;
        if age < patience {
            if age.is_multiple_of(self.timeout()) {
                for peer in &self.upkeep.silent {
                    send(effects, peer.node, Message::Query { token: self.core.token() });
                }
            }
        } else if age - patience < patience {
            // The silent nodes have missed every query of the roll call. So for the next `patience` ticks,
            // fail the core's queries to them at once, instead of letting these queries time out.
            while let Some(exchange) = &self.core.exchange
                && self.upkeep.silent.contains(&self.book.resolve(exchange.to))
            {
                let from = self.book.address(exchange.to.node);
                self.deliver(from, Message::Absent { token: exchange.token }, effects);
            }
        } else {
            self.upkeep.silent.clear();
        }
    }
}
