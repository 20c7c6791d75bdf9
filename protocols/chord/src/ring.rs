//! The operations that change the ring: join, stabilise, rectify, leave.
//!
//! Source: Zave, figures 4 to 6. A node's *pointers* are its predecessor and its successors. Before a node
//! points to another node, it queries that node and waits for the answer. The query and its answer are an
//! *exchange*. A node has one exchange at a time, and does not reveal its pointers meanwhile. So the change
//! might as well have happened when the answer was sent. Zave's proof requires this, since in her model the
//! query and the change are one atomic step.
//!
//! In the table, "its list" is the successor list of the queried node.
//!
//! | operation | the node queries | the node then |
//! |---|---|---|
//! | join | the member that would be its predecessor | copies its list, or queries a nearer node from that list |
//! | stabilise | the first successor | copies its list; then queries the successor's predecessor, if that is nearer |
//! | | that predecessor | copies its list |
//! | | (the first successor does not answer) | makes the next node in its own list the first successor |
//! | rectify, when notified | the predecessor, unless the notifying node is nearer | adopts the notifying node, if there is no answer |
//!
//! When the first successor dies, the successor list is one entry short until it is next copied. Zave
//! pads the list with an unused identifier instead. That makes no difference, because the padding is not
//! a live successor.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::contract::{Effect, Effects, Refusal};
use crate::core::{Chord, Phase, send};
use crate::id::{Id, Peer, successors};
use crate::message::{Message, Token};
use crate::pending::{Exchange, Reason};
use crate::rules::Rules;

impl<R: Rules> Chord<R> {
    pub(crate) fn query(&mut self, to: Peer, reason: Reason, effects: &mut Effects) {
        let token = self.token();
        let deadline = self.now + u64::from(self.config.timeout_ticks);
        self.exchange = Some(Exchange { reason, to, token, tries: 1, deadline });
        send(effects, to.node, Message::Query { token });
    }

    /// Removes and returns the pending query, if it has this token (request id) and waits for an answer from
    /// `from`.
    fn take_exchange(&mut self, from: NodeId, token: Token) -> Option<Exchange> {
        self.exchange.take_if(|exchange| exchange.token == token && exchange.to.node == from)
    }

    /// Handles the timeout of the pending query for a node's predecessor and successors: repeats the query,
    /// or considers the receiver dead.
    pub(crate) fn expire_exchange(&mut self, effects: &mut Effects) {
        let Some(exchange) = self.exchange.as_mut().filter(|exchange| exchange.deadline <= self.now) else {
            return;
        };
        if exchange.tries < self.config.tries {
            exchange.tries += 1;
            exchange.deadline = self.now + u64::from(self.config.timeout_ticks);
            send(effects, exchange.to.node, Message::Query { token: exchange.token });
        } else if let Some(exchange) = self.exchange.take() {
            self.on_unreachable(exchange, effects);
        }
    }

    pub(crate) fn on_exchange_absent(&mut self, from: NodeId, token: Token, effects: &mut Effects) {
        if let Some(exchange) = self.take_exchange(from, token) {
            self.on_unreachable(exchange, effects);
        }
    }

    /// Once no query is pending any more, handles a `Notify` that was deferred during the query.
    fn finish_exchange(&mut self, effects: &mut Effects) {
        if self.exchange.is_none()
            && self.phase == Phase::Member
            && let Some(peer) = self.notified.take()
        {
            self.rectify(peer, effects);
        }
    }

    /// Starts a round of stabilisation, which updates the successor list by querying the first successor.
    pub(crate) fn stabilise(&mut self, effects: &mut Effects) {
        if self.phase != Phase::Member || self.exchange.is_some() {
            return;
        }
        match (self.successors.first(), self.predecessor) {
            (Some(head), _) => self.query(*head, Reason::Successor, effects),
            // A lone node is its own successor. It has a predecessor only if a second node has notified it.
            // Query that node, which should become the successor too.
            (None, Some(predecessor)) if self.alone => self.query(predecessor, Reason::Nearer, effects),
            _ => {}
        }
    }

    /// Handles the answer to a query for a node's predecessor and successors.
    pub(crate) fn on_state(
        &mut self,
        from: NodeId,
        token: Token,
        own: Peer,
        predecessor: Option<Peer>,
        list: Vec<Peer>,
        effects: &mut Effects,
    ) {
        let Some(exchange) = self.take_exchange(from, token) else { return };
        if own != exchange.to {
            // The answer comes from another node that now has this address, so the queried node is gone.
            return self.on_unreachable(exchange, effects);
        }
        match exchange.reason {
            Reason::Join => self.on_join_state(own, list, effects),
            Reason::Successor => self.on_successor_state(own, predecessor, list, effects),
            Reason::Nearer => {
                self.set_first_successor(own, &list);
                send(effects, own.node, Message::Notify { own: self.config.own });
            }
            Reason::Rectify(_) => {}
            Reason::Returned => self.on_returned(own, effects),
        }
        self.finish_exchange(effects);
    }

    fn on_successor_state(
        &mut self,
        head: Peer,
        predecessor: Option<Peer>,
        list: Vec<Peer>,
        effects: &mut Effects,
    ) {
        self.set_first_successor(head, &list);
        let own = self.config.own;
        match predecessor.filter(|peer| peer.id.between(own.id, head.id)) {
            Some(nearer) if R::hears_first() => self.query(nearer, Reason::Nearer, effects),
            Some(nearer) => {
                let with_unheard = [nearer, head].into_iter().chain(list);
                self.successors = successors(own.id, with_unheard, self.config.successors);
                send(effects, nearer.node, Message::Notify { own });
            }
            None => send(effects, head.node, Message::Notify { own }),
        }
    }

    /// Rebuilds the successor list: first `head`, which has answered a query, then the successors of `head`.
    fn set_first_successor(&mut self, head: Peer, list: &[Peer]) {
        let peers = core::iter::once(head).chain(list.iter().copied());
        self.successors = successors(self.config.own.id, peers, self.config.successors);
        self.alone = false;
    }

    /// Handles `Busy`: the queried node is alive, but awaits the answer to a query of its own.
    pub(crate) fn on_busy(&mut self, from: NodeId, token: Token, effects: &mut Effects) {
        let Some(exchange) = self.take_exchange(from, token) else { return };
        match exchange.reason {
            Reason::Join => {
                // The query is repeated after the usual timeout.
                self.exchange = Some(exchange);
                return;
            }
            Reason::Successor | Reason::Nearer => self.retry_soon(),
            Reason::Rectify(_) => {}
            Reason::Returned => self.on_returned(exchange.to, effects),
        }
        self.finish_exchange(effects);
    }

    /// Handles a node that had left the ring and has rejoined: its `Notify` is now processed like any other.
    fn on_returned(&mut self, peer: Peer, effects: &mut Effects) {
        self.departed = None;
        self.rectify(peer, effects);
    }

    /// Handles a queried node that does not answer, or is not a member of the ring.
    fn on_unreachable(&mut self, exchange: Exchange, effects: &mut Effects) {
        self.fingers.forget(exchange.to);
        match exchange.reason {
            Reason::Join => return self.join_failed(Refusal::NoAnswer, effects),
            Reason::Successor => {
                self.successors.retain(|peer| *peer != exchange.to);
                if self.successors.is_empty() {
                    self.end_membership(Phase::Outside, effects);
                    effects.push(Effect::Lost);
                    return;
                }
                return self.stabilise(effects);
            }
            Reason::Nearer => match self.successors.first() {
                Some(head) => send(effects, head.node, Message::Notify { own: self.config.own }),
                // This node is alone again: the only other node, its predecessor, is gone.
                None => self.predecessor = None,
            },
            Reason::Rectify(peer) => self.set_predecessor(peer, effects),
            Reason::Returned => {}
        }
        self.finish_exchange(effects);
    }

    /// Handles `Notify`: `peer` considers this node its successor, and so may be this node's predecessor.
    pub(crate) fn on_notify(&mut self, peer: Peer, effects: &mut Effects) {
        if self.exchange.is_some() {
            self.notified = Some(peer);
        } else {
            self.rectify(peer, effects);
        }
    }

    fn rectify(&mut self, peer: Peer, effects: &mut Effects) {
        let own = self.config.own;
        match self.predecessor {
            _ if peer.id == own.id => {}
            _ if self.departed == Some(peer) => self.query(peer, Reason::Returned, effects),
            Some(known) if known == peer => {}
            Some(known) if !peer.id.between(known.id, own.id) && self.departed != Some(known) => {
                self.query(known, Reason::Rectify(peer), effects);
            }
            _ => self.set_predecessor(peer, effects),
        }
    }

    /// Changes the predecessor, and with it the keys that this node is responsible for.
    fn set_predecessor(&mut self, peer: Peer, effects: &mut Effects) {
        let own = self.config.own.id;
        match self.predecessor {
            None if self.alone => effects.push(Effect::Given { from: own, upto: peer.id, to: peer }),
            None => effects.push(Effect::Gained { from: peer.id, upto: own, at: None }),
            Some(old) if peer.id.between(old.id, own) => {
                effects.push(Effect::Given { from: old.id, upto: peer.id, to: peer });
            }
            Some(old) if old.id != peer.id => {
                let at = self.departed.filter(|departed| *departed == old);
                effects.push(Effect::Gained { from: peer.id, upto: old.id, at });
            }
            Some(_) => {}
        }
        self.predecessor = Some(peer);
    }

    /// Continues a join after the lookup of this node's own identifier has found its position, between
    /// `predecessor` and `successor`.
    pub(crate) fn on_place_found(&mut self, predecessor: Peer, successor: Peer, effects: &mut Effects) {
        let own = self.config.own;
        if self.phase != Phase::Joining {
            return;
        }
        if successor.id == own.id || predecessor.id == own.id {
            // The ring already has a node with this identifier. If the successor has this node's address, it
            // is an earlier incarnation that the ring still refers to. Then report `NoAnswer`, so that the
            // host retries instead of choosing another identifier.
            let why = if successor.node == own.node { Refusal::NoAnswer } else { Refusal::Taken };
            self.join_failed(why, effects);
        } else if R::joins_whole() {
            self.query(predecessor, Reason::Join, effects);
        } else {
            self.successors = alloc::vec![successor];
            self.become_member(effects);
        }
    }

    /// Continues a join once `member` has answered with its successor list: joins right after `member`, or
    /// queries a node in that list that is nearer to this node.
    fn on_join_state(&mut self, member: Peer, list: Vec<Peer>, effects: &mut Effects) {
        let own = self.config.own;
        let head = list.first().map_or(member, |head| *head);
        if head.id == own.id {
            return self.join_failed(Refusal::Taken, effects);
        }
        if !own.id.between(member.id, head.id) {
            let before_own = |peer: &&Peer| peer.id.between(member.id, own.id);
            return match list.iter().rev().find(before_own) {
                Some(nearer) => self.query(*nearer, Reason::Join, effects),
                None => self.join_failed(Refusal::NoAnswer, effects),
            };
        }
        let list = if list.is_empty() { alloc::vec![member] } else { list };
        self.successors = successors(own.id, list, self.config.successors);
        self.predecessor = Some(member);
        self.become_member(effects);
        effects.push(Effect::Gained { from: member.id, upto: own.id, at: Some(head) });
    }

    fn become_member(&mut self, effects: &mut Effects) {
        self.phase = Phase::Member;
        effects.push(Effect::Joined);
        // No node points to this one yet. Stabilise at once, so that its successor learns of it.
        self.stabilise(effects);
    }

    pub(crate) fn join_failed(&mut self, why: Refusal, effects: &mut Effects) {
        self.end_membership(Phase::Outside, effects);
        effects.push(Effect::JoinFailed(why));
    }

    /// Notifies the neighbours, hands over the keys, and leaves.
    pub(crate) fn leave(&mut self, effects: &mut Effects) {
        let own = self.config.own;
        if self.phase == Phase::Member {
            if let Some(head) = self.successors.first() {
                let from: Id = self.predecessor.map_or(own.id, |peer| peer.id);
                effects.push(Effect::Given { from, upto: own.id, to: *head });
            }
            let neighbours = [self.predecessor, self.successors.first().copied()];
            let distinct = if neighbours[0] == neighbours[1] { 1 } else { 2 };
            for peer in neighbours.into_iter().take(distinct).flatten() {
                send(effects, peer.node, Message::Leaving { own, successors: self.successors.clone() });
            }
        }
        self.end_membership(Phase::Left, effects);
        effects.push(Effect::Left);
    }

    /// Handles the departure of a neighbour. `list` is the neighbour's last successor list. This node acts as
    /// if the neighbour had answered a query with that list and then died.
    pub(crate) fn on_leaving(&mut self, peer: Peer, list: &[Peer], effects: &mut Effects) {
        if self.phase != Phase::Member {
            return;
        }
        self.fingers.forget(peer);
        if self.predecessor == Some(peer) || self.departed.is_none() || self.departed != self.predecessor {
            self.departed = Some(peer);
        }
        if self.successors.first() == Some(&peer) {
            self.set_first_successor(peer, list);
        }
        self.successors.retain(|other| *other != peer);
        if self.successors.is_empty() {
            // If the departing node had no successor but this node, this node is now the only member.
            let only = list.iter().all(|other| other.id == self.config.own.id);
            if only && !self.alone {
                if self.predecessor.is_some() {
                    let own = self.config.own.id;
                    effects.push(Effect::Gained { from: own, upto: peer.id, at: Some(peer) });
                }
                (self.alone, self.predecessor, self.exchange) = (true, None, None);
            } else if !self.alone {
                self.end_membership(Phase::Outside, effects);
                effects.push(Effect::Lost);
                return;
            }
        }
        if let Some(exchange) = self.exchange.take_if(|exchange| exchange.to == peer) {
            match exchange.reason {
                Reason::Rectify(new) => self.set_predecessor(new, effects),
                _ => self.stabilise(effects),
            }
            self.finish_exchange(effects);
        }
    }
}
