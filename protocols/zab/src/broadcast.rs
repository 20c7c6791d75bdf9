//! Phase 3: the leader proposes entries in the order of their zxids (Zab's entry ids: epoch and counter).
//! Followers acknowledge them once they are durable, and a quorum of acknowledgements commits them.
//!
//! A leader sends entries before they are on its own disk; its own copy counts only when the write that holds
//! it is durable. While a message is in flight to a follower, new proposals wait and go out as one message
//! when the answer arrives. The commit index is sent with the next proposal, or in a message of its own if no
//! proposal follows.

use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;

use quorate_protocol::{
    ClientMessage, DropReason, Effect, Entry, EntryKind, Index, LogId, NodeId, ProgressState, WriteOp,
};

use crate::core::{Out, RoleState, Zab};
use crate::leader::{awaits_answer, end_session, is_stalled, new_peer, rewind, sent_upto};
use crate::message::Body;
use crate::rules::Rules;

// The leader's side.
impl<R: Rules> Zab<R> {
    pub(crate) fn propose(&mut self, proposals: Vec<Bytes>, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else {
            return self.node.forward((self.promised.round, self.promised.round), proposals, out);
        };
        if !leader.established {
            return out.push(Effect::Dropped { proposals, reason: DropReason::NoLeader });
        }
        if let Some(proposals) = leader.admit(proposals, &self.node.config, out) {
            self.append_own(EntryKind::Command, proposals, out);
        }
    }

    /// Handles proposals that another node has forwarded, or a leader's reply to forwarded proposals.
    pub(crate) fn receive_forwarding(&mut self, from: NodeId, epoch: u64, message: ClientMessage, out: Out) {
        let can_take = match &self.state {
            RoleState::Leading(leader) if leader.established => {
                Some(epoch == self.promised.round && leader.can_admit(&self.node.config))
            }
            _ => None,
        };
        let proposals = self.node.receive_forwarding(self.promised.round, from, message, can_take, out);
        if !proposals.is_empty() {
            self.propose(proposals, out);
        }
    }

    /// Appends entries of this epoch and sends them to all peers.
    pub(crate) fn append_own(&mut self, kind: EntryKind, data: impl IntoIterator<Item = Bytes>, out: Out) {
        let entries = Entry::after(self.log.last().index, self.promised, kind, data);
        let Some(last) = entries.last().map(|entry| entry.id.index) else { return };
        entries.iter().for_each(|entry| self.log.push(entry.clone()));
        let seq = self.node.write(vec![WriteOp::Append(entries)], out);
        let RoleState::Leading(leader) = &mut self.state else { return };
        leader.on_write(seq, last);
        if kind == EntryKind::Config {
            leader.add_peers(self.node.id(), self.log.membership(), new_peer);
        }
        self.replicate_all(out);
    }

    pub(crate) fn acknowledged(&mut self, from: NodeId, session: u64, matched: Index, out: Out) {
        let last = self.log.last().index;
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        if session != peer.extra.number || matched > last {
            return;
        }
        // The peer counts towards quorums only once it has acknowledged NEWLEADER (ACK-LD). If ACK-LD is
        // lost, the leader resends NEWLEADER when the peer has stalled. So until ACK-LD arrives,
        // acknowledgements of entries after NEWLEADER must not reset `stalled`.
        if peer.counts || matched <= peer.extra.goal {
            peer.stalled = 0;
        }
        if peer.acknowledged(matched) {
            self.advance_commit(out);
            self.send_timeout_now(out);
        }
        self.replicate(from, out);
    }

    pub(crate) fn link_reset(&mut self, id: NodeId, out: Out) {
        self.node.resend_forwards(self.promised.round, id, out);
        if let RoleState::Leading(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&id)
        {
            end_session(peer);
            self.ping(id, out);
        } else if R::pre_vote() {
            self.node.on_connection_lost(id, self.log.membership());
        }
    }

    /// Commits the entries that a quorum has stored durably.
    pub(crate) fn advance_commit(&mut self, out: Out) {
        let (id, commit) = (self.node.id(), self.node.commit);
        let RoleState::Leading(leader) = &mut self.state else { return };
        let held = |node| leader.durable_at(id, node);
        let Some(index) = self.log.membership().reached(held).filter(|_| leader.established) else { return };
        let index = R::may_commit(index, held(id));
        if index > commit {
            leader.on_commit(self.log.range(commit.next(), index));
            self.commit_to(index, out);
            self.replicate_all(out);
            self.start_read_round(out);
            self.on_membership_committed(out);
        }
    }

    /// Advances the leader by one tick: runs CheckQuorum once per election timeout, and sends heartbeats in
    /// between.
    pub(crate) fn tick_leader(&mut self, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        if self.node.elapsed >= self.node.config.election_ticks {
            self.node.elapsed = 0;
            let (membership, last) = (self.log.membership(), self.log.last().index);
            let successor = leader.successor_by_priority(&self.node.config, membership, last, |_| true);
            if !leader.check_quorum(&self.node, membership) {
                return self.leave(out);
            }
            if let Some(to) = successor.filter(|_| self.log.members().since() <= self.node.commit) {
                self.transfer(to, out);
            }
        }
        let RoleState::Leading(leader) = &mut self.state else { return };
        if leader.tick(&self.node.config, awaits_answer) {
            self.broadcast_heartbeat(out);
        }
    }

    pub(crate) fn broadcast_heartbeat(&mut self, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        leader.begin_heartbeats(&self.node.lease);
        leader.peer_ids().into_iter().for_each(|to| self.ping(to, out));
    }

    pub(crate) fn ping(&mut self, to: NodeId, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let (established, round) = (leader.established, leader.reads.round());
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        let commit = peer.heartbeat_commit(self.node.commit);
        let (session, sent, led) = (peer.extra.number, sent_upto(peer), peer.extra.led);
        let body = Body::Ping { session, sent, led, established, commit, round };
        self.send(to, body, self.node.meta_seq, out);
    }

    pub(crate) fn pong(&mut self, from: NodeId, round: u64, priority: u8, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        peer.priority = priority;
        peer.round = peer.round.max(round);
        if is_stalled(peer) {
            self.resume(from, out);
        }
        self.replicate(from, out);
        self.confirm_read_round(out);
    }

    /// Resumes sending after a message or its answer was lost. If the peer needs a snapshot, its session (the
    /// numbered stream of entries that the leader sends it) ends, and the peer asks to be synchronised again.
    /// Otherwise sending resumes in the same session, after the last acknowledged entry. A new session would
    /// invalidate acknowledgements that are only delayed.
    fn resume(&mut self, to: NodeId, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        let prev = peer.next.prev();
        match (peer.state, self.log.ballot(prev)) {
            (ProgressState::Replicate, _) => rewind(peer),
            (ProgressState::Probe { .. }, Some(ballot)) => {
                peer.stalled = 0;
                let (session, prev) = (peer.extra.number, LogId { ballot, index: prev });
                self.send(to, Body::Sync { session, prev }, self.node.meta_seq, out);
            }
            _ => {
                peer.snapshot_failed();
                end_session(peer);
                self.ping(to, out);
            }
        }
    }

    fn replicate_all(&mut self, out: Out) {
        let RoleState::Leading(leader) = &self.state else { return };
        leader.peer_ids().into_iter().for_each(|peer| self.replicate(peer, out));
    }

    /// Sends messages to a peer until nothing more is due, or flow control allows no more.
    pub(crate) fn replicate(&mut self, to: NodeId, out: Out) {
        while self.send_propose(to, out) {}
        self.send_new_leader(to, out);
    }

    /// Sends a peer its next message, if one is due. Returns true if another message may follow.
    fn send_propose(&mut self, to: NodeId, out: Out) -> bool {
        let (config, commit) = (&self.node.config, self.node.commit);
        let RoleState::Leading(leader) = &mut self.state else { return false };
        let Some(peer) = leader.peers.get_mut(&to) else { return false };
        let session = peer.extra.number;
        if session == 0 || peer.state != ProgressState::Replicate {
            return false;
        }
        let prev = peer.next.prev();
        if prev < self.log.base().index {
            peer.request_snapshot(to, out);
            return false;
        }
        let batch = self.log.batch(prev.next(), config.max_message_bytes);
        let Some((upto, more)) = peer.next_append(batch, commit, config.max_inflight) else { return false };
        let body = if upto == prev {
            Body::Commit { session, commit: commit.min(prev) }
        } else {
            let entries = self.log.range(prev.next(), upto).cloned().collect();
            Body::Propose { session, prev, entries, commit }
        };
        self.send(to, body, self.node.meta_seq, out);
        more
    }
}

// The follower's side.
impl<R: Rules> Zab<R> {
    pub(crate) fn proposed(
        &mut self,
        from: NodeId,
        session: u64,
        prev: Index,
        entries: Vec<Entry>,
        commit: Index,
        out: Out,
    ) {
        let last = self.log.last().index;
        let upto = Index(prev.0.saturating_add(entries.len() as u64));
        let RoleState::Following(following) = &mut self.state else { return };
        if !is_dense(prev, &entries, self.promised.round) || !following.observe(session, upto, false, last) {
            return;
        }
        following.commit = following.commit.max(commit);
        let Some(place) = R::place(last.next(), prev.next()).filter(|_| session == following.session) else {
            following.early.hold(prev, entries, &self.node.config);
            return self.ask(out);
        };
        let entries: Vec<Entry> = (place.0..).zip(entries).map(|(at, entry)| moved(entry, at)).collect();
        if self.take(entries, out) {
            self.take_early(from, out);
        }
    }

    /// Processes the held-back messages that are now next in order. Then acknowledges the entries received so
    /// far in this session (the leader's current stream of entries to this follower).
    pub(crate) fn take_early(&mut self, from: NodeId, out: Out) {
        loop {
            let last = self.log.last().index;
            let RoleState::Following(following) = &mut self.state else { return };
            if following.session != following.heard {
                return;
            }
            let Some((_, entries)) = following.early.take_next(last) else { break };
            if !self.take(entries, out) {
                return;
            }
        }
        self.take_commit(out);
        let matched = self.log.last().index;
        let RoleState::Following(following) = &mut self.state else { return };
        following.asked = 0;
        let session = following.session;
        let led = following.early.led.filter(|last| last.index <= matched);
        self.send(from, Body::Ack { session, matched }, self.node.seq, out);
        if let Some(last) = led {
            self.new_leader(from, session, last, out);
        }
    }

    /// Appends the entries that the log does not have. Returns false if a new entry has an earlier epoch than
    /// the last entry of the log. Also returns false, and records a violation, if an entry differs from the
    /// one that the same leader has already sent for that index.
    fn take(&mut self, mut entries: Vec<Entry>, out: Out) -> bool {
        let end = self.log.last();
        let last = end.index;
        let descends = |entry: &Entry| entry.id.index > last && entry.id.ballot.round < end.ballot.round;
        if entries.iter().any(descends) {
            return false;
        }
        let known = entries.iter().take_while(|entry| entry.id.index <= last).count();
        let new = entries.split_off(known);
        let differs = |entry: &Entry| {
            let here = self.log.ballot(entry.id.index);
            here.is_some_and(|ballot| ballot != entry.id.ballot)
        };
        if entries.iter().any(differs) {
            self.node.violate("LocalPrimaryOrder: a leader proposes two transactions under one counter");
            return false;
        }
        if !new.is_empty() {
            new.iter().for_each(|entry| self.log.push(entry.clone()));
            self.node.write(vec![WriteOp::Append(new)], out);
        }
        true
    }

    pub(crate) fn committed(&mut self, commit: Index, out: Out) {
        if let RoleState::Following(following) = &mut self.state {
            following.commit = following.commit.max(commit);
        }
        self.take_commit(out);
    }

    /// Commits the entries that the leader has reported as committed, as far as this log agrees with the
    /// leader's.
    fn take_commit(&mut self, out: Out) {
        let RoleState::Following(following) = &self.state else { return };
        let last = self.log.last().index;
        let matched = if following.synced { last } else { self.node.commit };
        self.commit_to(R::follower_commit(following.commit, matched).min(last), out);
    }

    /// Handles a heartbeat. `sent` is the last index that the leader has sent in this follower's session, the
    /// numbered stream of entries from the leader to this follower.
    pub(crate) fn pinged(
        &mut self,
        from: NodeId,
        (session, sent, led): (u64, Index, bool),
        commit: Index,
        round: u64,
        out: Out,
    ) {
        self.node.lease.promise_to(from);
        let priority = self.node.config.priority;
        self.send(from, Body::Pong { round, priority }, self.node.meta_seq, out);
        let last = self.log.last().index;
        let RoleState::Following(following) = &mut self.state else { return };
        following.observe(session, sent, led, last);
        if session == 0 || following.is_missing_any(last) {
            self.ask(out);
        }
        self.committed(commit, out);
    }
}

fn is_dense(prev: Index, entries: &[Entry], accepted: u64) -> bool {
    let prev = LogId { index: prev, ..LogId::default() };
    !entries.is_empty() && Entry::are_dense(prev, entries, accepted)
}

/// Returns `entry` with its index set to `at`. The two indexes differ only if a test has planted a bug in
/// [`Rules::place`].
fn moved(entry: Entry, at: u64) -> Entry {
    Entry { id: LogId { index: Index(at), ..entry.id }, ..entry }
}
