//! Lookups, iterative and recursive, and routing by fingers.
//!
//! Source: the Chord paper, §4.3 and figure 4, and §6.2 for "iterative or recursive". A lookup finds the
//! key's predecessor, and that node names its own successor as the key's owner. Each step goes to a node
//! between the previous node and the key. Each step by the best finger at least halves the distance, so a
//! lookup among N nodes takes about ½ log₂ N steps on average. An answer names several nodes, the nearest to
//! the key first. So a dead node only delays the lookup by a timeout, and does not make it fail.
//!
//! # Invariants
//!
//! 1. Every queried node lies strictly between the node that suggested it and the key, and no node is queried
//!    twice. So every lookup ends.
//! 2. Lookups change only fingers, and fingers only affect speed. So a node answers lookups at any time, even
//!    while it waits for the answer to a query of its own.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::contract::{Effect, Effects, LookupId, Manner, Refusal};
use crate::core::{Chord, Phase, send};
use crate::fingers::{FINGERS, start};
use crate::id::{Id, Peer};
use crate::message::{Message, Token};
use crate::pending::{Lookup, Purpose};
use crate::rules::Rules;

/// The maximum number of next-hop candidates that a node names in its answer to a lookup step.
const NAMED: usize = 4;

enum Next {
    /// This node is the key's predecessor, so its first successor owns the key.
    Owner,
    /// Nodes nearer to the key, the nearest first.
    Closer(Vec<Peer>),
}

impl<R: Rules> Chord<R> {
    /// Returns the nodes to which a lookup of `key` goes next: the result of the Chord paper's
    /// `closest_preceding_finger`, followed by alternatives. Returns `Owner` if this node is the key's
    /// predecessor.
    fn next_hop(&self, key: Id) -> Next {
        let own = self.config.own.id;
        let Some(head) = self.successors.first() else { return Next::Owner };
        if key.within(own, head.id) {
            return Next::Owner;
        }
        let count = if R::uses_fingers() && R::uses_successors() { self.successors.len() } else { 1 };
        let fingers = self.fingers.peers().filter(|_| R::uses_fingers());
        // The fingers and the successors are both in ring order. So in each list, the last nodes before the
        // key are the nearest to the key.
        let nearest = |peers: &mut dyn DoubleEndedIterator<Item = Peer>| -> Vec<Peer> {
            peers.rev().filter(|peer| peer.id.between(own, key)).take(NAMED).collect()
        };
        let mut peers = nearest(&mut self.successors[..count].iter().copied());
        peers.extend(nearest(&mut { fingers }));
        peers.sort_unstable_by_key(|peer| (peer.id.distance(key), peer.node));
        peers.dedup();
        peers.truncate(NAMED);
        Next::Closer(peers)
    }

    /// Starts the lookup that refreshes the next finger (routing table entry).
    pub(crate) fn fix_finger(&mut self, effects: &mut Effects) {
        if let Some((number, key)) = self.next_finger() {
            self.start_finger_lookup(number, key, effects);
        }
    }

    /// Returns the number i of the next finger to refresh, and the key to look up for it: this node's
    /// identifier plus 2^i.
    pub(crate) fn next_finger(&mut self) -> Option<(u8, Id)> {
        let own = self.config.own.id;
        let head = *self.successors.first()?;
        // Fingers whose start (this node's identifier plus 2^i) is at or before the first successor point to
        // that successor, and need no lookup.
        let first = (0..FINGERS).find(|number| !start(own, *number).within(own, head.id)).unwrap_or(FINGERS);
        if first > 0 {
            self.fingers.set(own, 0, head);
        }
        if first == FINGERS || !R::uses_fingers() {
            return None;
        }
        let number = self.fingers.take_next(first);
        Some((number, start(own, number)))
    }

    /// Starts a lookup that the host has requested.
    pub(crate) fn start_lookup(&mut self, lookup: LookupId, key: Id, manner: Manner, effects: &mut Effects) {
        let refused = match self.phase {
            Phase::Member if self.lookups.len() >= self.config.max_lookups => Some(Refusal::TooMany),
            Phase::Member => None,
            _ => Some(Refusal::NotMember),
        };
        match refused {
            Some(why) => effects.push(Effect::Failed { lookup, why }),
            None => self.start_here(Lookup::new(Purpose::Caller(lookup), key, manner), effects),
        }
    }

    pub(crate) fn start_finger_lookup(&mut self, finger: u8, key: Id, effects: &mut Effects) {
        self.start_here(Lookup::new(Purpose::Finger(finger), key, Manner::Iterative), effects);
    }

    /// Starts joining: looks up this node's own identifier through the member `through`, whose identifier is
    /// unknown.
    pub(crate) fn join(&mut self, through: NodeId, effects: &mut Effects) {
        if self.phase != Phase::Outside {
            return;
        }
        self.phase = Phase::Joining;
        let key = self.config.own.id;
        let mut lookup = Lookup::new(Purpose::Join, key, Manner::Iterative);
        // The identifier of `through` is unknown. Assume the identifier furthest from the key, so that every
        // node in its answer counts as nearer to the key.
        lookup.add_candidates([Peer { id: Id(key.0.wrapping_add(1)), node: through }]);
        let token = self.token();
        self.ask_next(token, lookup, effects);
    }

    fn start_here(&mut self, mut lookup: Lookup, effects: &mut Effects) {
        let own = self.config.own;
        let mine = self.predecessor.is_some_and(|peer| lookup.key.within(peer.id, own.id));
        if mine && R::knows_its_keys() && R::owner_is_successor() {
            return self.finish_lookup(lookup, own, effects);
        }
        match self.next_hop(lookup.key) {
            Next::Owner => {
                let owner = self.owner_after(own, self.successors.first().copied());
                self.finish_lookup(lookup, owner, effects);
            }
            Next::Closer(peers) => {
                let token = self.token();
                match (lookup.manner, peers.first()) {
                    (Manner::Recursive, Some(best)) => {
                        let key = lookup.key;
                        lookup.deadline = self.now + self.recursive_timeout();
                        self.lookups.insert(token, lookup);
                        let asker = self.config.own;
                        send(effects, best.node, Message::Route { token, to: best.id, asker, key, hops: 1 });
                    }
                    _ => {
                        lookup.add_candidates(peers);
                        self.ask_next(token, lookup, effects);
                    }
                }
            }
        }
    }

    /// Returns the timeout of a recursive lookup.
    fn recursive_timeout(&self) -> u64 {
        u64::from(self.config.timeout_ticks) * u64::from(self.config.tries.max(1))
    }

    /// Returns the owner of the keys just after `predecessor`. That is `successor`, or `predecessor` itself
    /// if the ring has no other member.
    fn owner_after(&self, predecessor: Peer, successor: Option<Peer>) -> Peer {
        successor.filter(|_| R::owner_is_successor()).unwrap_or(predecessor)
    }

    /// Queries the lookup's next candidate: the unasked node nearest to the key.
    fn ask_next(&mut self, token: Token, mut lookup: Lookup, effects: &mut Effects) {
        let Some(peer) = lookup.candidates.pop() else {
            return self.lookup_failed(lookup, effects);
        };
        lookup.asked_nodes.insert(peer.node);
        lookup.asked = Some(peer);
        lookup.deadline = self.now + u64::from(self.config.timeout_ticks);
        send(effects, peer.node, Message::Step { token, key: lookup.key });
        self.lookups.insert(token, lookup);
    }

    /// Removes and returns the lookup with this token (request id), if it waits for an answer from `from`.
    fn take_lookup(&mut self, from: NodeId, token: Token) -> Option<Lookup> {
        let asked = self.lookups.get(&token)?.asked?;
        if asked.node == from { self.lookups.remove(&token) } else { None }
    }

    /// Returns the reply to a `Step` of another node's lookup: who owns `key`, or which nodes to ask next.
    pub(crate) fn next_step(&self, token: Token, key: Id) -> Message {
        if self.phase != Phase::Member {
            return Message::Absent { token };
        }
        match self.next_hop(key) {
            Next::Owner => {
                Message::Owner { token, own: self.config.own, successors: self.successors.clone() }
            }
            Next::Closer(peers) => Message::Closer { token, peers },
        }
    }

    pub(crate) fn on_owner(&mut self, token: Token, from: Peer, list: &[Peer], effects: &mut Effects) {
        let Some(mut lookup) = self.take_lookup(from.node, token) else { return };
        lookup.hops += 1;
        let successor = list.first().copied();
        if successor.is_some_and(|successor| !lookup.key.within(from.id, successor.id)) {
            return self.ask_next(token, lookup, effects);
        }
        match lookup.purpose {
            Purpose::Join => self.on_place_found(from, successor.unwrap_or(from), effects),
            _ => {
                let owner = self.owner_after(from, successor);
                self.finish_lookup(lookup, owner, effects);
            }
        }
    }

    pub(crate) fn on_closer(&mut self, from: NodeId, token: Token, peers: Vec<Peer>, effects: &mut Effects) {
        let Some(mut lookup) = self.take_lookup(from, token) else { return };
        lookup.hops += 1;
        if let Some(asked) = lookup.asked {
            let key = lookup.key;
            lookup.add_candidates(peers.into_iter().filter(|peer| peer.id.between(asked.id, key)));
        }
        self.ask_next(token, lookup, effects);
    }

    pub(crate) fn on_lookup_absent(&mut self, from: NodeId, token: Token, effects: &mut Effects) {
        if let Some(lookup) = self.take_lookup(from, token) {
            self.unanswered(token, lookup, effects);
        }
    }

    pub(crate) fn expire_lookups(&mut self, effects: &mut Effects) {
        let now = self.now;
        let due = |(token, lookup): (&Token, &Lookup)| (lookup.deadline <= now).then_some(*token);
        let expired: Vec<Token> = self.lookups.iter().filter_map(due).collect();
        for token in expired {
            if let Some(lookup) = self.lookups.remove(&token) {
                self.unanswered(token, lookup, effects);
            }
        }
    }

    /// Handles a lookup step that timed out, or reached a node that is not a member: drops that node from the
    /// fingers, and tries another.
    fn unanswered(&mut self, token: Token, mut lookup: Lookup, effects: &mut Effects) {
        lookup.timeouts += 1;
        if !R::tries_others() {
            return self.lookup_failed(lookup, effects);
        }
        match lookup.asked {
            Some(asked) => {
                self.fingers.forget(asked);
                self.ask_next(token, lookup, effects);
            }
            None => {
                // The forwarded request was lost: continue iteratively.
                lookup.manner = Manner::Iterative;
                self.start_here(lookup, effects);
            }
        }
    }

    fn finish_lookup(&mut self, lookup: Lookup, owner: Peer, effects: &mut Effects) {
        match lookup.purpose {
            Purpose::Caller(id) => {
                let (hops, timeouts) = (lookup.hops, lookup.timeouts);
                effects.push(Effect::Found { lookup: id, owner, hops, timeouts });
            }
            Purpose::Finger(number) => self.fingers.set(self.config.own.id, number, owner),
            Purpose::Join => {}
        }
    }

    fn lookup_failed(&mut self, lookup: Lookup, effects: &mut Effects) {
        match lookup.purpose {
            Purpose::Caller(lookup) => effects.push(Effect::Failed { lookup, why: Refusal::NoAnswer }),
            Purpose::Finger(_) => {}
            Purpose::Join => self.join_failed(Refusal::NoAnswer, effects),
        }
    }

    /// Forwards or answers a recursive lookup.
    pub(crate) fn on_route(&mut self, token: Token, asker: Peer, key: Id, hops: u32, effects: &mut Effects) {
        match self.next_hop(key) {
            Next::Owner => {
                let owner = self.owner_after(self.config.own, self.successors.first().copied());
                send(effects, asker.node, Message::Routed { token, owner, hops });
            }
            Next::Closer(peers) => {
                if let Some(best) = peers.first() {
                    let hops = hops.saturating_add(1);
                    send(effects, best.node, Message::Route { token, to: best.id, asker, key, hops });
                }
            }
        }
    }

    pub(crate) fn on_routed(&mut self, token: Token, owner: Peer, hops: u32, effects: &mut Effects) {
        let passed_on = self.lookups.get(&token).is_some_and(|lookup| lookup.asked.is_none());
        if passed_on && let Some(mut lookup) = self.lookups.remove(&token) {
            lookup.hops = hops;
            self.finish_lookup(lookup, owner, effects);
        }
    }
}
