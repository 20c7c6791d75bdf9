//! Iterative lookups that get past dead and slow nodes.
//!
//! They differ from the core's lookups in three ways. A timeout widens the search and excludes nobody, so a
//! late answer still counts. If the key's predecessor stays silent, the result comes from an earlier node
//! whose successor list reaches the key. And the result includes the owner's successors.

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::net::SocketAddr;

use super::{Effect, Message, Overlay, Owners, Peer, SUCCESSORS, send};
use crate::{Id, LookupId, Rules, Token};

/// The maximum number of next-hop candidates in a reply to `Find`.
const NAMED: usize = 8;
/// The maximum number of candidates (nodes not yet asked) that a search keeps.
const CANDIDATES: usize = 32;
/// The number of further nodes that are asked after a timeout.
const WIDTH: usize = 3;
/// After this many timeouts, a search stops waiting for the key's predecessor, provided that an earlier node
/// has reported the key's owner from its successor list.
const SETTLE_TIMEOUTS: u32 = 2;
/// After this many timeouts without progress, a search fails.
const MAX_TIMEOUTS: u32 = 7;
/// The maximum number of nodes that one search asks.
const MAX_ASKED: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    Caller(LookupId),
    Finger(u8),
    /// Find this node's place in a ring, and join there.
    Join,
    /// Check that another node's ring contains this node.
    Merge,
}

#[derive(Clone, Debug)]
pub(super) struct Search {
    pub goal: Goal,
    key: Id,
    /// The nodes not yet asked, the nearest to the key last.
    candidates: Vec<Peer>,
    asked: Vec<Peer>,
    /// The asked nodes that have not answered.
    awaited: Vec<Peer>,
    /// Of the nodes that have answered, the nearest to the key.
    nearest: Option<Peer>,
    owners: Option<Owners>,
    hops: u32,
    timeouts: u32,
    /// Ticks since the last request.
    waited: u64,
}

/// Returns how far `peer` is before `key`. A node at the key itself is the furthest.
fn gap(peer: Peer, key: Id) -> u64 {
    peer.id.distance(key).wrapping_sub(1)
}

impl Search {
    fn new(goal: Goal, key: Id, owners: Option<Owners>) -> Self {
        Search {
            goal,
            key,
            candidates: Vec::new(),
            asked: Vec::new(),
            awaited: Vec::new(),
            nearest: None,
            owners,
            hops: 0,
            timeouts: 0,
            waited: 0,
        }
    }

    fn add_candidates(&mut self, peers: Vec<Peer>) {
        for peer in peers.into_iter().filter(|peer| !self.asked.contains(peer)) {
            let rank = |peer: &Peer| Reverse(gap(*peer, self.key));
            if let Err(at) = self.candidates.binary_search_by_key(&rank(&peer), rank) {
                self.candidates.insert(at, peer);
            }
        }
        self.candidates.drain(..self.candidates.len().saturating_sub(CANDIDATES));
    }

    fn ask_next(&mut self, token: Token, effects: &mut Vec<Effect>) {
        self.waited = 0;
        if let Some(peer) = self.candidates.pop().filter(|_| self.asked.len() < MAX_ASKED) {
            self.asked.push(peer);
            self.awaited.push(peer);
            send(effects, peer.node, Message::Find { token, key: self.key });
        }
    }

    /// Returns the number of timeouts at which the search ends.
    fn patience(&self) -> u32 {
        match &self.owners {
            // The key is near the end of the reported successor list, so only a few nodes after the key are
            // known, and all of them may be dead. Wait longer, because a node nearer to the key knows more.
            Some(owners) if owners.nodes.len() < SUCCESSORS / 2 && !self.candidates.is_empty() => {
                2 * SETTLE_TIMEOUTS
            }
            Some(_) => SETTLE_TIMEOUTS,
            None => MAX_TIMEOUTS,
        }
    }

    fn take_awaited(&mut self, from: SocketAddr) -> Option<Peer> {
        let at = self.awaited.iter().position(|peer| peer.node == from)?;
        Some(self.awaited.remove(at))
    }
}

impl<R: Rules> Overlay<R> {
    /// Returns the known nodes between this node and `key`, the nearest to the key first.
    fn closer(&self, key: Id, limit: usize) -> Vec<Peer> {
        let own = self.own().id;
        let mut peers = Vec::new();
        if self.successors().first().is_some_and(|head| head.id.between(own, key)) {
            peers.extend_from_slice(self.successors());
            peers.extend(self.core.fingers.peers().map(|peer| self.book.resolve(peer)));
            peers.retain(|peer| peer.id.between(own, key));
            peers.sort_unstable_by_key(|peer| gap(*peer, key));
            peers.dedup();
            peers.truncate(limit);
        }
        peers
    }

    /// Returns the owner of `key` and the nodes after it, if this node's successor list extends as far as
    /// `key`.
    fn owners(&self, key: Id) -> Option<Owners> {
        let own = self.own();
        let list = self.successors();
        let (before, rest) = list.split_at(list.partition_point(|peer| peer.id.between(own.id, key)));
        let mut nodes = rest.to_vec();
        let is_whole_ring = list.last().is_none_or(|last| Some(*last) == self.predecessor());
        if is_whole_ring {
            nodes.push(own);
            nodes.extend_from_slice(before);
        }
        (!nodes.is_empty()).then_some(Owners { after: before.last().unwrap_or(&own).id, nodes })
    }

    /// Returns the answer to `Find`.
    pub(super) fn directions(&self, token: Token, key: Id) -> Message {
        if !self.is_member() {
            return Message::Absent { token };
        }
        Message::Near { token, id: self.own().id, closer: self.closer(key, NAMED), owners: self.owners(key) }
    }

    /// Starts a search in this node's ring.
    pub(super) fn search(&mut self, goal: Goal, key: Id, effects: &mut Vec<Effect>) {
        let own = self.own();
        if !self.is_member() {
            self.finish(Search::new(goal, key, None), effects);
        } else if let Some(predecessor) = self.predecessor().filter(|peer| key.within(peer.id, own.id)) {
            let owners = Owners { after: predecessor.id, nodes: [&[own], self.successors()].concat() };
            self.finish(Search::new(goal, key, Some(owners)), effects);
        } else {
            self.launch(Search::new(goal, key, self.owners(key)), self.closer(key, CANDIDATES), effects);
        }
    }

    /// Starts a search for this node's identifier in the ring of `member`.
    pub(super) fn search_through(&mut self, goal: Goal, member: Peer, effects: &mut Vec<Effect>) {
        self.launch(Search::new(goal, self.own().id, None), alloc::vec![member], effects);
    }

    fn launch(&mut self, mut search: Search, candidates: Vec<Peer>, effects: &mut Vec<Effect>) {
        if candidates.is_empty() || self.searches.len() >= self.core.config.max_lookups {
            return self.finish(search, effects);
        }
        let token = self.core.token();
        search.add_candidates(candidates);
        search.ask_next(token, effects);
        self.searches.insert(token, search);
    }

    pub(super) fn on_near(
        &mut self,
        token: Token,
        from: Peer,
        closer: Vec<Peer>,
        owners: Option<Owners>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(search) = self.searches.get_mut(&token) else { return };
        let Some(asked) = search.take_awaited(from.node) else { return };
        if asked != from {
            self.book.forget_finger(&mut self.core, asked);
        }
        let is_predecessor = closer.is_empty();
        let is_progress =
            is_predecessor || search.nearest.is_none_or(|peer| gap(from, search.key) < gap(peer, search.key));
        if is_progress {
            search.nearest = Some(from);
            search.hops += 1;
            if search.owners.is_none() {
                search.timeouts = 0;
            }
        }
        if owners.is_some() && (is_progress || search.owners.is_none()) {
            search.owners = owners;
        }
        search.add_candidates(closer);
        if !is_predecessor && (is_progress || search.awaited.is_empty()) {
            search.ask_next(token, effects);
        }
        if is_predecessor || search.awaited.is_empty() {
            self.end_search(token, effects);
        }
    }

    pub(super) fn on_search_absent(&mut self, from: SocketAddr, token: Token, effects: &mut Vec<Effect>) {
        let Some(search) = self.searches.get_mut(&token) else { return };
        let Some(asked) = search.take_awaited(from) else { return };
        self.book.forget_finger(&mut self.core, asked);
        search.ask_next(token, effects);
        if search.awaited.is_empty() {
            self.end_search(token, effects);
        }
    }

    pub(super) fn tick_searches(&mut self, effects: &mut Vec<Effect>) {
        let timeout = self.timeout();
        let mut ended = Vec::new();
        for (&token, search) in &mut self.searches {
            search.waited += 1;
            if search.waited < timeout {
                continue;
            }
            search.timeouts += 1;
            if search.timeouts >= search.patience() {
                ended.push(token);
                continue;
            }
            // The request may have been lost, so the most promising node is asked again.
            if let Some(peer) = search.awaited.iter().min_by_key(|peer| gap(**peer, search.key)) {
                self.book.forget_finger(&mut self.core, *peer);
                send(effects, peer.node, Message::Find { token, key: search.key });
            }
            for _ in 0..WIDTH {
                search.ask_next(token, effects);
            }
        }
        ended.into_iter().for_each(|token| self.end_search(token, effects));
    }

    pub(super) fn abandon_searches(&mut self, effects: &mut Vec<Effect>) {
        while let Some((_, search)) = self.searches.pop_first() {
            self.finish(Search { owners: None, ..search }, effects);
        }
    }

    fn end_search(&mut self, token: Token, effects: &mut Vec<Effect>) {
        if let Some(search) = self.searches.remove(&token) {
            self.finish(search, effects);
        }
    }

    fn finish(&mut self, search: Search, effects: &mut Vec<Effect>) {
        let Some(Owners { after, nodes }) = search.owners.filter(|owners| !owners.nodes.is_empty()) else {
            if let Goal::Caller(lookup) = search.goal {
                effects.push(Effect::Failed { lookup });
            }
            return;
        };
        match (search.goal, search.nearest.filter(|peer| peer.id == after)) {
            (Goal::Caller(lookup), _) => {
                effects.push(Effect::Found { lookup, after, nodes, hops: search.hops })
            }
            (Goal::Finger(number), _) => {
                self.core.fingers.set(self.core.own().id, number, self.book.intern(nodes[0]))
            }
            (Goal::Join, Some(predecessor)) => self.join_between(predecessor, nodes[0], effects),
            (Goal::Merge, Some(predecessor)) => self.merge_between(predecessor, nodes[0], effects),
            (Goal::Join | Goal::Merge, None) => {}
        }
    }
}
