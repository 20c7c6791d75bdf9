//! Phase 2, the leader's side: sending proposals to the acceptors, and finding out which values are chosen.
//!
//! A leader sends proposals before they are on its own disk, but counts its own acceptance only once they are
//! durable. It counts slot by slot: a slot is chosen when a write quorum has accepted it under this ballot,
//! even if earlier slots are not chosen yet. Chosen values are applied in order, so the commit index is the
//! end of the chosen prefix. The commit index is sent with the next proposals, or in a message of its own if
//! there are none.
//!
//! An acceptor that is behind is sent chosen values like any other proposal, restamped with this leader's
//! ballot. If the leader has compacted those slots, it sends a snapshot instead.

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

/// A peer may accept ranges of slots out of order. The leader remembers at most this many such ranges per
/// peer, and treats further ones as not accepted.
const MAX_AHEAD: usize = 64;

/// A peer's disk may have lost slots beyond the end of the leader's log. The peer must accept values in those
/// slots before it promises again, so the leader proposes no-ops there, at most this many at a time.
const MAX_FILLED: u64 = 1024;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    base: Leadership<Acceptor>,
    /// The index of the leader's first no-op. Once that no-op is chosen, the leader knows every value that
    /// was chosen before it.
    pub caught_up: Index,
    /// The pending membership change. It is proposed once all earlier slots are chosen.
    pub change: Option<Membership>,
    /// Proposals that wait until `change` is proposed. The flag is true if the proposal came from the
    /// leader's own host, and false if it was forwarded.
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

/// The state that a Paxos leader tracks for each peer, in addition to the [`Peer`] that all protocols use.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Acceptor {
    /// True if the peer's disk has lost slots. The peer promises no ballot until it has accepted those slots
    /// anew.
    pub has_lost_slots: bool,
    /// The slots that the peer has accepted beyond its first gap, as ascending, disjoint ranges.
    ahead: Vec<(Index, Index)>,
}

impl Acceptor {
    fn accepted(&self, index: Index) -> bool {
        self.ahead.iter().any(|(from, upto)| (*from..=*upto).contains(&index))
    }

    /// Records that the peer has accepted the slots `from..=upto`, and all up to `matched`. Returns true if
    /// the range is new and leaves a gap after `matched`.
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
    /// Creates the state of a new leader. `others` are the other members, each with its commit index if that
    /// member has promised this ballot.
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

    /// Returns the new commit index: the last slot, between `commit` and `last`, up to which every slot is
    /// accepted by a write quorum.
    fn chosen(&self, membership: &Membership, own: NodeId, commit: Index, last: Index) -> Index {
        // Usually each acceptor has accepted a prefix of the log: take the longest that a write quorum has.
        // Then extend it slot by slot, counting the slots that were accepted out of order.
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

    /// Handles proposals that another node has forwarded, or a leader's reply to forwarded proposals.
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

    /// Proposes the commands in the next slots, or holds them back while a membership change is pending.
    /// `is_own` is true if they came from this node's own host.
    pub(crate) fn admit(&mut self, proposals: Vec<Bytes>, is_own: bool, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(proposals) = leader.admit(proposals, &self.node.config, out) else { return };
        if leader.change.is_some() {
            return leader.held_back.extend(proposals.into_iter().map(|data| (is_own, data)));
        }
        let last = self.slots.last().index;
        self.put_own(Entry::after(last, self.promised, EntryKind::Command, proposals), out);
    }

    /// Accepts the leader's own proposals locally, and sends them to all peers.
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
        // Calling `peer.acknowledged` ends a probe for the peer's position, so skip the call for two kinds of
        // reply. First, `matched` is unchanged and the reply names slots beyond the probe: it answers an
        // earlier message. Second, `matched` is lower than the leader has recorded: the reply is old, or the
        // peer has restarted and forgotten its acknowledgements.
        let probing = peer.is_probing();
        let elsewhere = peer.state == ProgressState::Probe { paused: true } && first > peer.next;
        let answers = matched > peer.matched || matched == peer.matched && !elsewhere;
        let advanced = answers && (peer.acknowledged(matched) || probing);
        // Links usually keep messages in order, so a gap suggests that proposals were lost: probe the peer.
        let gap = peer.extra.add(peer.matched, first, upto);
        if gap && peer.state == ProgressState::Replicate && peer.next > peer.matched.next() {
            peer.probe();
        }
        // Send more only if the answer changed something. Otherwise every duplicated message would cause
        // further messages, without end.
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

    /// Advances the commit index to the end of the chosen prefix.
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

    /// Handles the reply to a heartbeat. If `unsure` is true, the peer's earlier acknowledgements beyond
    /// `matched` no longer count. `lost_upto` is the last slot that the peer's disk has lost; 0 for none.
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

    /// Proposes no-ops in the slots from the end of the leader's log up to `upto`. An acceptor whose disk has
    /// lost those slots makes no promises until it has accepted a value in each of them.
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

    /// Sends messages to a peer until nothing more is due, or flow control allows no more.
    pub(crate) fn replicate(&mut self, to: NodeId, out: Out) {
        while self.send_accept(to, out) {}
    }

    /// Sends a peer its next message, if one is due. Returns true if another message may follow.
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
        // If the peer has accepted a later range of slots out of order, end the batch before that range.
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
