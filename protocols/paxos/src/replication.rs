//! Phase 2, the leader's side: sending proposals to the acceptors, and finding out what is chosen.
//!
//! A leader sends proposals before they are on its own disk, and counts its own acceptance once they are. It counts
//! slot by slot: a slot is chosen when enough have accepted it under this ballot, whatever became of those before it.
//! What is chosen is applied in order, so the commit index is the end of the chosen prefix. It goes out with the next
//! proposals, or alone when there are none.
//!
//! An acceptor that is behind is sent what is chosen like any other proposal, restamped with this leader's ballot; what
//! is no longer held, as a snapshot.

use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::{Deref, DerefMut};

use quorate_protocol::{
    Ballot, ClientMessage, Entry, EntryKind, Index, Leadership, LogId, Membership, NodeId, Peer,
    ProgressState, Seq,
};

use crate::core::{Out, Paxos, RoleState};
use crate::message::Body;
use crate::rules::Rules;

/// Stretches of slots accepted out of order that are remembered of a peer; what is beyond is as good as not accepted.
const MAX_AHEAD: usize = 64;

/// No-ops proposed at a time for a peer whose disk has lost slots that this leader has not proposed anything for.
const MAX_FILLED: u64 = 1024;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    base: Leadership<Acceptor>,
    /// The index of the leader's first no-op: once it is chosen, everything that was chosen before is known to be.
    pub caught_up: Index,
    /// A membership to be proposed once everything before it is chosen.
    pub change: Option<Membership>,
    /// Proposals that arrive meanwhile, and whether they are from the leader's own host.
    pub held_back: Vec<(bool, Bytes)>,
}

impl Deref for Leader {
    type Target = Leadership<Acceptor>;
    fn deref(&self) -> &Leadership<Acceptor> {
        &self.base
    }
}

impl DerefMut for Leader {
    fn deref_mut(&mut self) -> &mut Leadership<Acceptor> {
        &mut self.base
    }
}

/// Paxos's own state of a peer.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Acceptor {
    /// Its disk has lost slots, and it promises nothing until it has them anew.
    pub has_lost_slots: bool,
    /// The slots it has accepted beyond the first that it has not, as ranges, ascending and disjoint.
    ahead: Vec<(Index, Index)>,
}

impl Acceptor {
    fn accepted(&self, index: Index) -> bool {
        self.ahead.iter().any(|(from, upto)| (*from..=*upto).contains(&index))
    }

    /// It has accepted these too, and everything up to `matched`. Returns true if that is new and leaves a gap after
    /// `matched`.
    fn add(&mut self, matched: Index, from: Index, upto: Index) -> bool {
        let known = self.ahead.iter().any(|(first, last)| *first <= from && upto <= *last);
        let is_new = from > matched.next() && !known;
        if is_new {
            self.ahead.push((from, upto));
            self.ahead.sort_unstable();
            self.ahead.dedup_by(|next, before| {
                let joins = next.0 <= before.1.next();
                if joins {
                    before.1 = before.1.max(next.1);
                }
                joins
            });
            self.ahead.truncate(MAX_AHEAD);
        }
        self.ahead.retain(|(_, upto)| *upto > matched);
        is_new
    }
}

impl Leader {
    /// `others`: the members, with the commit index of those that have promised.
    pub fn new(
        others: impl Iterator<Item = (NodeId, Option<Index>)>,
        commit: Index,
        caught_up: Index,
        entries: &[Entry],
    ) -> Self {
        let peers = others.map(|(id, known)| {
            let mut peer = Peer::new(commit.next());
            if let Some(known) = known {
                peer.active = true;
                peer.acknowledged(known);
            }
            (id, peer)
        });
        let base = Leadership::new(peers, commit, entries.iter());
        Leader { base, caught_up, change: None, held_back: Vec::new() }
    }

    /// The end of the prefix of slots that enough have accepted for each to be chosen; `commit` is known to be in it.
    fn chosen(&self, membership: &Membership, own: NodeId, commit: Index, last: Index) -> Index {
        // As a rule all have accepted some prefix: the greatest that enough have. Nobody can have accepted more than is
        // sent.
        let ends = self.peers.keys().chain([&own]).map(|id| self.durable_at(own, *id));
        let enough = |index: &Index| membership.has_write_quorum(|id| self.durable_at(own, id) >= *index);
        let mut chosen = ends.filter(|end| *end > commit).filter(enough).max().unwrap_or(commit);
        if self.peers.values().any(|peer| !peer.extra.ahead.is_empty()) {
            let has = |id, index| {
                let is_ahead = || self.peers.get(&id).is_some_and(|peer| peer.extra.accepted(index));
                self.durable_at(own, id) >= index || is_ahead()
            };
            while chosen < last && membership.has_write_quorum(|id| has(id, chosen.next())) {
                chosen = chosen.next();
            }
        }
        chosen
    }
}

impl<R: Rules> Paxos<R> {
    pub(crate) fn propose(&mut self, proposals: Vec<Bytes>, out: Out) {
        match self.state {
            RoleState::Leader(_) => self.admit(proposals, true, out),
            _ => self.node.forward((self.promised, self.promised.round), proposals, out),
        }
    }

    /// Proposals that a member has forwarded, or a leader's answer to that.
    pub(crate) fn receive_forwarding(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        message: ClientMessage,
        out: Out,
    ) {
        let can_take = match &self.state {
            RoleState::Leader(leader) => Some(ballot == self.promised && leader.can_admit(&self.node.config)),
            _ => None,
        };
        let is_own = matches!(message, ClientMessage::ForwardReply { .. });
        let proposals = self.node.receive_forwarding(self.promised, from, message, can_take, out);
        match is_own {
            _ if proposals.is_empty() => {}
            true => self.propose(proposals, out),
            false => self.admit(proposals, false, out),
        }
    }

    /// Gives commands the next slots, or holds them back where a change of membership must go first.
    pub(crate) fn admit(&mut self, proposals: Vec<Bytes>, is_own: bool, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(proposals) = leader.admit(proposals, &self.node.config, out) else { return };
        if leader.change.is_some() {
            return leader.held_back.extend(proposals.into_iter().map(|data| (is_own, data)));
        }
        let last = self.slots.last().index;
        self.put_own(Entry::after(last, self.promised, EntryKind::Command, proposals), out);
    }

    /// Accepts its own proposals, and sends them to all peers.
    pub(crate) fn put_own(&mut self, entries: Vec<Entry>, out: Out) {
        let Some(last) = entries.last().map(|entry| entry.id.index) else { return };
        self.put(entries, out);
        let RoleState::Leader(leader) = &mut self.state else { return };
        leader.on_write(self.node.seq, last);
        self.replicate_all(out);
    }

    pub(crate) fn on_durable(&mut self, seq: Seq, out: Out) {
        self.node.durable = self.node.durable.max(seq);
        self.lead_if_elected(out);
        if let RoleState::Leader(leader) = &mut self.state {
            leader.on_durable(seq);
            self.advance_commit(out);
        }
    }

    pub(crate) fn accepted(&mut self, from: NodeId, first: Index, upto: Index, matched: Index, out: Out) {
        let last = self.slots.last().index;
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        if matched > last || upto > last || first > upto {
            return;
        }
        // A probe is answered by what it was about, not by what was sent before it and lies further on. An old answer,
        // or that of a peer that has restarted and does not know yet what it had acknowledged, does not decide what to
        // send.
        let probing = peer.is_probing();
        let elsewhere = peer.state == ProgressState::Probe { paused: true } && first > peer.next;
        let answers = matched > peer.matched || matched == peer.matched && !elsewhere;
        let advanced = answers && (peer.acknowledged(matched) || probing);
        // Missing slots were lost on the way, or are still on their way; as a rule links keep their order.
        let gap = peer.extra.add(peer.matched, first, upto);
        if gap && peer.state == ProgressState::Replicate && peer.next > peer.matched.next() {
            peer.probe();
        }
        // An answer that changes nothing triggers nothing, or messages that arrive twice would multiply without end.
        if advanced || gap {
            peer.stalled = 0;
            self.advance_commit(out);
            self.send_timeout_now(out);
            self.replicate(from, out);
        }
    }

    pub(crate) fn link_reset(&mut self, id: NodeId, out: Out) {
        self.node.resend_forwards(self.promised, id, out);
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&id)
        {
            peer.probe();
            self.replicate(id, out);
        } else if R::pre_vote() {
            self.node.on_connection_lost(id, self.members.current());
        }
    }

    /// Commits what is chosen.
    fn advance_commit(&mut self, out: Out) {
        let (commit, last) = (self.node.commit, self.slots.last().index);
        let RoleState::Leader(leader) = &mut self.state else { return };
        let index = leader.chosen(self.members.current(), self.node.id(), commit, last);
        if index > commit {
            leader.on_commit(self.slots.range(commit.next(), index));
            self.commit_to(index, out);
            self.replicate_all(out);
            self.start_read_round(out);
            self.on_membership_committed(out);
        }
    }

    pub(crate) fn broadcast_heartbeat(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        for (to, commit, round) in leader.heartbeats(&self.node) {
            self.send(to, Body::Heartbeat { commit, round }, self.node.meta_seq, out);
        }
    }

    /// `unsure`: the peer no longer has what it had acknowledged. `lost_upto`: its disk has lost slots up to here.
    pub(crate) fn heartbeat_reply(
        &mut self,
        from: NodeId,
        round: u64,
        matched: Index,
        (unsure, lost_upto): (bool, Index),
        priority: u8,
        out: Out,
    ) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        peer.priority = priority;
        peer.extra.has_lost_slots = lost_upto > Index(0);
        peer.round = peer.round.max(round);
        if unsure && peer.lost(matched) {
            peer.extra.ahead.clear();
            peer.stalled = 0;
        } else if peer.is_stalled() {
            peer.stalled = 0;
            peer.probe();
        }
        self.fill_slots(lost_upto, out);
        self.replicate(from, out);
        self.confirm_read_round(out);
    }

    /// An acceptor's disk has lost slots up to `upto`: it promises nothing until it has accepted something there, so
    /// slots for which nothing has been proposed yet are filled with no-ops.
    fn fill_slots(&mut self, upto: Index, out: Out) {
        let last = self.slots.last().index;
        let RoleState::Leader(leader) = &self.state else { return };
        if upto > last && leader.change.is_none() && self.node.commit == last {
            let count = (upto - last).min(MAX_FILLED) as usize;
            let data = core::iter::repeat_n(Bytes::new(), count);
            self.put_own(Entry::after(last, self.promised, EntryKind::Noop, data), out);
        }
    }

    pub(crate) fn snapshot_ready(&mut self, to: NodeId, id: LogId, membership: Membership, out: Out) {
        if let RoleState::Leader(leader) = &mut self.state
            && leader.peers.get_mut(&to).is_some_and(|peer| peer.snapshot_ready(id.index))
        {
            self.send(to, Body::Snapshot { id, membership }, self.node.meta_seq, out);
        }
    }

    pub(crate) fn snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&to)
        {
            peer.snapshot_sent(delivered);
        }
    }

    fn replicate_all(&mut self, out: Out) {
        let RoleState::Leader(leader) = &self.state else { return };
        leader.peer_ids().into_iter().for_each(|peer| self.replicate(peer, out));
    }

    /// Sends a peer what it may be sent now.
    pub(crate) fn replicate(&mut self, to: NodeId, out: Out) {
        while self.send_accept(to, out) {}
    }

    /// Returns true if another message may follow.
    fn send_accept(&mut self, to: NodeId, out: Out) -> bool {
        let (config, commit, ballot) = (&self.node.config, self.node.commit, self.promised);
        let RoleState::Leader(leader) = &mut self.state else { return false };
        let Some(peer) = leader.peers.get_mut(&to) else { return false };
        let next = peer.next;
        if next <= self.slots.base().index {
            peer.request_snapshot(to, out);
            return false;
        }
        let (mut count, full) = self.slots.batch(next, config.max_message_bytes);
        // Up to the next slots that it has accepted.
        let mut ahead = peer.extra.ahead.iter().map(|(from, _)| *from);
        if let Some(end) = ahead.find(|from| *from > next) {
            count = count.min((end - next) as usize);
        }
        let Some((upto, more)) = peer.next_append((count, full), commit, config.max_inflight) else {
            return false;
        };
        let restamp = |entry: &Entry| Entry { id: LogId { ballot, ..entry.id }, ..entry.clone() };
        let entries = match upto >= next {
            true => self.slots.range(next, upto).map(restamp).collect(),
            false => Vec::new(),
        };
        self.send(to, Body::Accept { entries, commit }, self.node.meta_seq, out);
        more
    }
}
