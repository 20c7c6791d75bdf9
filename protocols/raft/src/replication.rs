//! Log replication from the leader to the followers, and commitment (Raft paper §5.3, §5.4.2, §7).
//!
//! A leader sends entries before they are on its own disk (Ongaro's dissertation §10.2.1); its own copy
//! counts towards a quorum only when the write that holds it is durable. The commit index is sent with the
//! next entries, or in a message of its own if no entries follow.

use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;

use quorate_protocol::{
    Ballot, ClientMessage, Effect, Entry, EntryKind, Index, LogId, Membership, NodeId, Peer, ProgressState,
    Seq, WriteOp,
};

use crate::core::{Out, Raft, RoleState};
use crate::message::{Body, Term};
use crate::rules::Rules;

// The leader's side.
impl<R: Rules> Raft<R> {
    pub(crate) fn propose(&mut self, proposals: Vec<Bytes>, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else {
            return self.node.forward((self.term, self.term.0), proposals, out);
        };
        if let Some(proposals) = leader.admit(proposals, &self.node.config, out) {
            self.append_own(EntryKind::Command, proposals, out);
        }
    }

    /// Handles proposals that another node has forwarded, or a leader's reply to forwarded proposals.
    pub(crate) fn receive_forwarding(&mut self, from: NodeId, term: Term, message: ClientMessage, out: Out) {
        let can_take = match &self.state {
            RoleState::Leader(leader) => Some(term == self.term && leader.can_admit(&self.node.config)),
            _ => None,
        };
        let proposals = self.node.receive_forwarding(self.term, from, message, can_take, out);
        if !proposals.is_empty() {
            self.propose(proposals, out);
        }
    }

    /// Appends entries of this term and sends them to all peers.
    pub(crate) fn append_own(&mut self, kind: EntryKind, data: impl IntoIterator<Item = Bytes>, out: Out) {
        let ballot = Ballot { round: self.term.0, node: self.node.id() };
        let entries = Entry::after(self.log.last().index, ballot, kind, data);
        let Some(last) = entries.last().map(|entry| entry.id.index) else { return };
        entries.iter().for_each(|entry| self.log.push(entry.clone()));
        let seq = self.node.write(vec![WriteOp::Append(entries)], out);
        let RoleState::Leader(leader) = &mut self.state else { return };
        leader.on_write(seq, last);
        if kind == EntryKind::Config {
            leader.add_peers(self.node.id(), self.log.membership(), || Peer::new(last));
        }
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

    pub(crate) fn accepted(&mut self, from: NodeId, matched: Index, out: Out) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from).filter(|_| matched <= last) else { return };
        peer.stalled = 0;
        if peer.acknowledged(matched) {
            self.advance_commit(out);
            self.send_timeout_now(out);
        }
        self.replicate(from, out);
    }

    pub(crate) fn rejected(&mut self, from: NodeId, prev: Index, hint: LogId, lost: bool, out: Out) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from).filter(|_| prev <= last) else { return };
        if lost && peer.lost(hint.index) {
            peer.stalled = 0;
            return self.replicate(from, out);
        }
        // Skip back over whole terms in which the logs cannot agree, so that each rejection rules out at
        // least one term (Raft paper, §5.3). The next probe must always precede the rejected entry. Otherwise
        // a rejected probe at the start of the leader's compacted log would be repeated for ever.
        let agree = self.log.last_at_or_below(hint.index.min(prev), hint.ballot.round);
        if peer.rejected(prev, agree.index.min(hint.index).min(prev.prev())) {
            peer.stalled = 0;
            self.replicate(from, out);
        }
    }

    pub(crate) fn link_reset(&mut self, id: NodeId, out: Out) {
        self.node.resend_forwards(self.term, id, out);
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&id)
        {
            peer.probe();
            self.replicate(id, out);
        } else if R::pre_vote() {
            self.node.on_connection_lost(id, self.log.membership());
        }
    }

    /// Advances the commit index to the last entry that a quorum holds durably, if that entry is from the
    /// current term (`Rules::may_commit`).
    fn advance_commit(&mut self, out: Out) {
        let (id, commit) = (self.node.id(), self.node.commit);
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(index) = self.log.membership().reached(|peer| leader.durable_at(id, peer)) else { return };
        if index <= commit || !R::may_commit(Term(self.log.round(index)), self.term) {
            return;
        }
        leader.on_commit(self.log.range(commit.next(), index));
        self.node.commit_to(index, out);
        self.replicate_all(out);
        self.start_read_round(out);
        self.on_membership_committed(out);
    }

    pub(crate) fn broadcast_heartbeat(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        for (to, commit, round) in leader.heartbeats(&self.node) {
            self.send(to, Body::Heartbeat { commit, round }, self.node.meta_seq, out);
        }
    }

    pub(crate) fn heartbeat_reply(&mut self, from: NodeId, round: u64, unsure: bool, priority: u8, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        peer.priority = priority;
        peer.round = peer.round.max(round);
        // A follower that has restarted has forgotten how far its log agrees with the leader's, so it cannot
        // advance its commit index. Accepting a probe tells it again where the logs agree.
        let restarted = unsure && peer.state == ProgressState::Replicate && peer.inflight() == 0;
        if restarted || peer.is_stalled() {
            peer.stalled = 0;
            peer.probe();
        }
        self.replicate(from, out);
        self.confirm_read_round(out);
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
        while self.send_append(to, out) {}
    }

    /// Sends a peer its next message, if one is due. Returns true if another message may follow.
    fn send_append(&mut self, to: NodeId, out: Out) -> bool {
        let (config, commit) = (&self.node.config, self.node.commit);
        let RoleState::Leader(leader) = &mut self.state else { return false };
        let Some(peer) = leader.peers.get_mut(&to) else { return false };
        let prev = peer.next.prev();
        let Some(ballot) = self.log.ballot(prev) else {
            peer.request_snapshot(to, out);
            return false;
        };
        let batch = self.log.batch(prev.next(), config.max_message_bytes);
        let Some((upto, more)) = peer.next_append(batch, commit, config.max_inflight) else { return false };
        let entries = self.log.range(prev.next(), upto).cloned().collect();
        let body = Body::Append { prev: LogId { ballot, index: prev }, entries, commit };
        self.send(to, body, self.node.meta_seq, out);
        more
    }
}

// The follower's side.
impl<R: Rules> Raft<R> {
    pub(crate) fn append(&mut self, from: NodeId, prev: LogId, entries: Vec<Entry>, commit: Index, out: Out) {
        if !Entry::are_dense(prev, &entries, self.term.0) || !self.heard_leader(from, out) {
            return;
        }
        let known = self.log.ballot(prev.index);
        if prev.index <= self.node.commit && known.is_some_and(|ballot| ballot != prev.ballot) {
            return self.contradicted();
        }
        if prev.index > self.node.commit && !R::is_consistent(known, prev.ballot) {
            let hint = self.log.last_at_or_below(prev.index, prev.ballot.round);
            let (after, lost) = (self.node.meta_seq, self.log.has_lost_entries());
            return self.send(from, Body::Rejected { prev: prev.index, hint, lost }, after, out);
        }
        let matched = Index(prev.index.0 + entries.len() as u64);
        if !self.take(entries, out) {
            return;
        }
        // An append proves agreement only up to its own last entry. But committed entries agree with every
        // leader's log (LeaderCompleteness, §5.4.3), so report at least the commit index.
        let matched = matched.max(self.node.commit.min(self.log.last().index));
        self.matched = self.matched.max(matched);
        self.take_commit(commit, out);
        self.send(from, Body::Accepted { matched }, self.node.seq, out);
    }

    /// Adds the entries that the log does not have. "If an existing entry conflicts with a new one (same
    /// index but different terms), delete the existing entry and all that follow it" (figure 2). Without a
    /// conflict nothing is truncated, so a delayed, shorter append is harmless. Returns false if an entry
    /// conflicts with a committed one.
    fn take(&mut self, entries: Vec<Entry>, out: Out) -> bool {
        let known = |entry: &Entry| match self.log.ballot(entry.id.index) {
            Some(ballot) => ballot == entry.id.ballot,
            None => entry.id.index < self.log.base().index,
        };
        let Some(first) = entries.iter().position(|entry| !known(entry)) else { return true };
        let from = entries[first].id.index;
        if from <= self.node.commit {
            self.contradicted();
            return false;
        }
        let new = entries[first..].to_vec();
        if from <= self.log.last().index {
            self.log.truncate_from(from);
        }
        self.matched = self.matched.min(self.log.last().index);
        new.iter().for_each(|entry| self.log.push(entry.clone()));
        self.node.write(vec![WriteOp::Append(new)], out);
        true
    }

    fn contradicted(&mut self) {
        self.node.violate("LeaderCompleteness: a leader contradicts a committed entry");
    }

    /// Adopts the leader's commit index, as far as the log is known to agree with the leader's.
    fn take_commit(&mut self, commit: Index, out: Out) {
        let commit = R::follower_commit(commit, self.matched).min(self.log.last().index);
        self.node.commit_to(commit, out);
    }

    pub(crate) fn heartbeat(&mut self, from: NodeId, commit: Index, round: u64, out: Out) {
        if !self.heard_leader(from, out) {
            return;
        }
        self.take_commit(commit, out);
        self.node.lease.promise_to(from);
        let unsure = commit > self.node.commit || self.log.has_lost_entries();
        let priority = self.node.config.priority;
        self.send(from, Body::HeartbeatReply { round, unsure, priority }, self.node.meta_seq, out);
    }

    pub(crate) fn snapshot(&mut self, from: NodeId, id: LogId, membership: Membership, out: Out) {
        if !id.can_end_snapshot(self.term.0) || !self.heard_leader(from, out) {
            return;
        }
        if id.index > self.node.commit {
            if self.log.contains(id) {
                // The log already contains the snapshot's last entry, so the snapshot is not needed.
                self.matched = self.matched.max(id.index);
                self.node.commit_to(id.index, out);
            } else {
                self.log.reset(id, membership);
                (self.node.commit, self.matched) = (id.index, id.index);
                out.push(Effect::InstallSnapshot(id));
                self.node.write(vec![WriteOp::Reset { id }], out);
            }
        }
        self.send(from, Body::Accepted { matched: self.node.commit }, self.node.seq, out);
    }
}
