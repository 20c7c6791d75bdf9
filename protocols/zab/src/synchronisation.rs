//! Phase 2 of Zab: a quorum adopts the leader's history (its log), and that history is thereby committed.
//! Each follower is synchronised in a numbered *session*. A follower that arrives later, or has missed a
//! message, begins a new session in the same way.
//!
//! The leader first finds where the follower's history diverges from its own. From the follower's last entry
//! the leader derives the latest entry at which the two histories can agree. If the follower does not have
//! that entry, the follower replies with an earlier entry of its own. Each such exchange rules out at least
//! one epoch.
//!
//! The follower then truncates its log after the common entry (TRUNC), and is sent the entries that follow
//! (DIFF). If the leader's log does not reach back that far, a snapshot of the state machine is sent first
//! (SNAP).
//!
//! NEWLEADER marks where the leader's history ended when the session began. The follower first writes the
//! entries, and then stores the leader's epoch as its `currentEpoch`. It acknowledges NEWLEADER once both are
//! durable. The epoch is established once a quorum, counting the leader, has acknowledged.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;

use quorate_protocol::{Effect, EntryKind, Index, LogId, Membership, NodeId, ProgressState, Seq, WriteOp};

use crate::core::{Out, RoleState, Zab};
use crate::following::Following;
use crate::leader::{Leader, begin_session, end_session};
use crate::message::{Body, Vote};
use crate::rules::Rules;

// The leader's side.
impl<R: Rules> Zab<R> {
    /// Begins phase 2 once a quorum has accepted the epoch: synchronises the followers with the leader's
    /// history. For each follower, `ends` gives the last entry up to which its log may agree with that
    /// history.
    pub(crate) fn lead(&mut self, ends: BTreeMap<NodeId, LogId>, out: Out) {
        self.node.elapsed = 0;
        self.joined = self.promised;
        self.write_meta(out);
        let initial = self.log.last().index;
        let uncommitted = self.log.range(self.node.commit.next(), initial);
        let others = self.log.membership().others(self.node.id());
        let mut leader = Leader::new(others, initial, self.node.meta_seq, uncommitted);
        ends.keys().for_each(|node| _ = leader.peers.get_mut(node).map(|peer| peer.active = true));
        self.state = RoleState::Leading(Box::new(leader));
        ends.into_iter().for_each(|(node, end)| self.synchronise(node, end, 0, out));
    }

    /// Begins a synchronisation session with a follower whose log may agree with the leader's up to `end`.
    /// `heard` is the last session that the follower knew of when it asked to be synchronised. Does nothing
    /// if a later session has begun since.
    pub(crate) fn synchronise(&mut self, to: NodeId, end: LogId, heard: u64, out: Out) {
        let last = self.log.last().index;
        let RoleState::Leading(leader) = &mut self.state else { return };
        let session = leader.sessions + 1;
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        let contained = self.log.contains(end);
        if let ProgressState::Snapshot { at } = peer.state
            && peer.extra.number != 0
            && !(contained && at.is_some_and(|at| end.index >= at))
        {
            return; // The follower is repeating its request while its snapshot is in flight.
        }
        if heard < peer.extra.number {
            return;
        }
        let same_place = self.log.ballot(end.index).is_some_and(|ballot| ballot.round == end.ballot.round);
        let prev = match contained {
            true => end,
            false if same_place => self.log.last_at_or_below(end.index.prev(), end.ballot.round),
            false => self.log.last_at_or_below(end.index, end.ballot.round),
        };
        begin_session(peer, session, prev.index, last);
        let may_agree = prev.index <= end.index && prev.ballot.round <= end.ballot.round;
        if !may_agree {
            peer.request_snapshot(to, out);
            leader.sessions = session;
            return;
        }
        match contained {
            // The follower has itself reported that it has the entry `prev`, so its log is durable up to
            // there.
            true => _ = peer.acknowledged(prev.index),
            false => peer.sent(prev.index),
        }
        leader.sessions = session;
        self.send(to, Body::Sync { session, prev }, self.node.meta_seq, out);
        self.replicate(to, out);
    }

    pub(crate) fn snapshot_ready(&mut self, to: NodeId, id: LogId, membership: Membership, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let session = leader.sessions + 1;
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        if peer.snapshot_ready(id.index) {
            peer.extra.number = session;
            leader.sessions = session;
            self.send(to, Body::Snapshot { session, id, membership }, self.node.meta_seq, out);
        }
    }

    /// Records whether a snapshot was delivered. If it was not, a new snapshot is made when the peer next
    /// asks to be synchronised.
    pub(crate) fn snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        let failed = !delivered && peer.awaits_snapshot();
        peer.snapshot_sent(delivered);
        if failed {
            end_session(peer);
        }
    }

    /// Sends NEWLEADER, once per synchronisation session. It is due when the follower has been sent all
    /// entries up to `goal`, the last index of the leader's log when the session began.
    pub(crate) fn send_new_leader(&mut self, to: NodeId, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        let is_due = peer.state == ProgressState::Replicate && peer.next > peer.extra.goal;
        if !is_due || peer.extra.number == 0 || peer.extra.led {
            return;
        }
        let index = peer.next.prev();
        if let Some(ballot) = self.log.ballot(index) {
            peer.extra.led = true;
            let (session, last) = (peer.extra.number, LogId { ballot, index });
            self.send(to, Body::NewLeader { session, last }, self.node.meta_seq, out);
        }
    }

    /// Handles ACK-LD: a follower has acknowledged NEWLEADER.
    pub(crate) fn leader_acknowledged(&mut self, from: NodeId, session: u64, matched: Index, out: Out) {
        let last = self.log.last().index;
        let RoleState::Leading(leader) = &mut self.state else { return };
        let established = leader.established;
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        if session != peer.extra.number || matched > last || !peer.extra.led {
            return;
        }
        peer.stalled = 0;
        peer.counts = true;
        peer.acknowledged(matched);
        match established {
            true => {
                self.send_up_to_date(from, out);
                self.advance_commit(out);
                self.send_timeout_now(out);
            }
            false => self.establish_if_acknowledged(out),
        }
        self.replicate(from, out);
    }

    /// Establishes the epoch if a quorum has acknowledged NEWLEADER: commits the initial history, and
    /// proposes a first entry of the epoch.
    pub(crate) fn establish_if_acknowledged(&mut self, out: Out) {
        let (id, commit) = (self.node.id(), self.node.commit);
        let RoleState::Leading(leader) = &mut self.state else { return };
        if leader.established {
            return;
        }
        let joined = |node| match node == id {
            true => leader.has_joined,
            false => leader.peers.get(&node).is_some_and(|peer| peer.counts),
        };
        let acknowledged = leader.has_joined && self.log.membership().has_quorum(joined);
        if !R::may_establish(acknowledged) {
            return;
        }
        let initial = leader.initial;
        leader.on_commit(self.log.range(commit.next(), initial));
        (leader.established, leader.has_joined) = (true, true);
        let joined = leader.peers.iter().filter(|(_, peer)| peer.counts);
        let joined: Vec<NodeId> = joined.map(|(&node, _)| node).collect();
        self.node.elapsed = 0;
        self.node.leader = Some(id);
        self.announce(out);
        self.commit_to(initial, out);
        joined.into_iter().for_each(|node| self.send_up_to_date(node, out));
        self.append_own(EntryKind::Noop, [Bytes::new()], out);
    }

    fn send_up_to_date(&mut self, to: NodeId, out: Out) {
        let commit = self.node.commit;
        let RoleState::Leading(leader) = &mut self.state else { return };
        let Some(peer) = leader.peers.get_mut(&to) else { return };
        peer.heartbeat_commit(commit);
        let session = peer.extra.number;
        self.send(to, Body::UpToDate { session, commit }, self.node.meta_seq, out);
    }
}

// The follower's side.
impl<R: Rules> Zab<R> {
    pub(crate) fn follow(&mut self, leader: NodeId, vote: Option<Vote>, transfer: bool, out: Out) {
        self.leave(out);
        self.state = RoleState::Following(Following::new(leader, vote, transfer));
    }

    /// Checks the epoch of a message from the leader `from`, and follows that leader if the epoch is
    /// acceptable. Leaders send such messages only after a quorum has accepted their epoch. Returns true if
    /// `from` is this node's leader, in an epoch that this node has accepted.
    pub(crate) fn heard_leader(&mut self, from: NodeId, epoch: u64, established: bool, out: Out) -> bool {
        let accepted = self.promised;
        let same = epoch == accepted.round;
        if epoch < accepted.round || (same && accepted.node != from) {
            if let RoleState::Leading(leader) = &self.state
                && same
                && established
                && leader.established
            {
                self.node.violate("PrimaryIntegrity: an epoch has two established leaders");
            }
            self.send(from, Body::Stale { accepted }, self.node.meta_seq, out);
            return false;
        }
        let held_off = match &self.state {
            RoleState::Looking(looking) => looking.transfer,
            RoleState::Following(following) => following.transfer && following.leader != from,
            _ => false,
        };
        if same && held_off {
            return false;
        }
        let follows = matches!(&self.state, RoleState::Following(following) if following.leader == from);
        if !follows || self.node.unreachable {
            self.follow(from, None, false, out);
        }
        self.node.elapsed = 0;
        let synced = self.joined == accepted;
        let RoleState::Following(following) = &mut self.state else { return false };
        if same && !following.accepted {
            (following.accepted, following.synced) = (true, synced);
        }
        if !same {
            if following.accepted {
                // The same node leads again, in a later epoch.
                *following = following.in_new_epoch();
            }
            self.ask(out);
            return false;
        }
        if established && self.node.leader != Some(from) {
            self.node.leader = Some(from);
        }
        true
    }

    /// Asks the leader to send its epoch or to synchronise this node. Does nothing if less than a heartbeat
    /// interval has passed since the last request, or since this node first noticed that a message was
    /// missing. The answer, or the missing message, may still be on its way.
    pub(crate) fn ask(&mut self, out: Out) {
        let accepted = self.promised;
        let patience = self.node.config.heartbeat_ticks;
        let RoleState::Following(following) = &mut self.state else { return };
        if following.asked < patience {
            return;
        }
        following.asked = 0;
        let to = following.leader;
        match following.accepted {
            true => self.acknowledge_epoch(self.log.last(), out),
            false => self.send(to, Body::FollowerInfo { accepted }, self.node.meta_seq, out),
        }
    }

    /// Enters a session of synchronisation with the leader. This node's log is now a prefix of the leader's
    /// history.
    fn enter_session(&mut self, session: u64) {
        if let RoleState::Following(following) = &mut self.state {
            following.begin(session);
        }
    }

    pub(crate) fn sync(&mut self, from: NodeId, session: u64, prev: LogId, out: Out) {
        let last = self.log.last().index;
        let RoleState::Following(following) = &mut self.state else { return };
        if !following.observe(session, Index(0), false, last) {
            return;
        }
        if session == following.session {
            // This `Sync` is a repetition. Acknowledge it again, because the first answer may have been lost.
            return self.send(from, Body::Ack { session, matched: last }, self.node.seq, out);
        }
        let synced = following.synced;
        let known = self.log.ballot(prev.index);
        if prev.index <= self.node.commit && known.is_some_and(|ballot| ballot != prev.ballot) {
            return self.contradicted();
        }
        let extends = prev.index <= self.node.commit || R::may_extend(known, prev.ballot);
        if !extends {
            let end = self.log.last_at_or_below(prev.index, prev.ballot.round);
            return self.acknowledge_epoch(end, out);
        }
        if !synced && prev.index < self.node.commit {
            // This `Sync` answers a request that this node sent before a restart, when its commit index was
            // lower. Truncating to `prev` would drop committed entries, so ask again.
            return self.ask(out);
        }
        if !synced && prev.index < self.log.last().index {
            self.log.truncate_from(prev.index.next());
            self.node.write(vec![WriteOp::Truncate(prev.index)], out);
        }
        self.enter_session(session);
        if !R::history_before_epoch() {
            self.join(out);
        }
        self.take_early(from, out);
    }

    pub(crate) fn snapshot(
        &mut self,
        from: NodeId,
        session: u64,
        id: LogId,
        membership: Membership,
        out: Out,
    ) {
        let last = self.log.last().index;
        let RoleState::Following(following) = &mut self.state else { return };
        let late = session <= following.session || !following.observe(session, Index(0), false, last);
        if late || !id.can_end_snapshot(self.promised.round) {
            return;
        }
        if id.index <= self.node.commit || self.log.contains(id) {
            // The snapshot is not needed, because this node already has its last entry. If the log is not yet
            // known to be a prefix of the leader's history, its later entries may have to be truncated. In
            // that case ask to be synchronised again.
            return match following.synced {
                true => {
                    self.enter_session(session);
                    self.take_early(from, out);
                }
                false => self.acknowledge_epoch(self.log.last(), out),
            };
        }
        // The log lacks the snapshot's last entry, which is committed. So no entry in the log after that
        // index can be committed. The snapshot covers all earlier entries, so the whole log is dropped.
        self.enter_session(session);
        if !R::history_before_epoch() {
            self.join(out);
        }
        self.log.reset(id, membership);
        self.node.commit = id.index;
        out.push(Effect::InstallSnapshot(id));
        self.node.write(vec![WriteOp::Reset { id }], out);
        self.take_early(from, out);
    }

    /// Sets `joined`, which the Zab paper calls `currentEpoch`, to the leader's epoch.
    fn join(&mut self, out: Out) {
        if self.joined != self.promised {
            self.joined = self.promised;
            self.write_meta(out);
        }
    }

    pub(crate) fn new_leader(&mut self, from: NodeId, session: u64, last: LogId, out: Out) {
        let end = self.log.last().index;
        let RoleState::Following(following) = &mut self.state else { return };
        if !following.observe(session, last.index, true, end) {
            return;
        }
        if session != following.session || end < last.index {
            following.early.led = Some(last);
            return self.ask(out);
        }
        if self.log.ballot(last.index).is_some_and(|ballot| ballot != last.ballot) {
            return self.contradicted();
        }
        self.join(out);
        if let RoleState::Following(following) = &mut self.state {
            (following.led, following.asked) = (true, 0);
        }
        let after = if R::acknowledges_when_durable() { self.node.seq } else { Seq(0) };
        let matched = self.log.last().index;
        self.send(from, Body::AckLeader { session, matched }, after, out);
    }

    pub(crate) fn up_to_date(&mut self, from: NodeId, commit: Index, out: Out) {
        self.node.leader = Some(from);
        self.committed(commit, out);
    }

    pub(crate) fn contradicted(&mut self) {
        self.node.violate("Agreement: a leader contradicts a committed transaction");
    }
}
