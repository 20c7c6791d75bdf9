//! Elections: a follower waits for a leader, then asks whether the acceptors would promise a new ballot, and
//! then collects their promises.
//!
//! A follower that has not heard from a leader for its election timeout first asks the acceptors whether they
//! would promise its next ballot (PreVote). It begins that ballot only when enough of them say yes. An
//! acceptor that has heard from its leader within the minimum election timeout refuses PreVotes and prepares,
//! unless they come from that leader. Competing proposers are safe, but each new ballot interrupts the
//! proposals in progress. ("Paxos Made Simple" §2.4 calls the leader the distinguished proposer, and leaves
//! open how it is elected.)

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_protocol::{Ballot, Effect, Entry, Index, NodeId, Peer, Run, Seq};

use crate::core::{Out, Paxos, RoleState};
use crate::message::{Body, Message};
use crate::rules::Rules;

impl<R: Rules> Paxos<R> {
    pub(crate) fn tick(&mut self, out: Out) {
        self.node.tick(out);
        let is_leader = matches!(self.state, RoleState::Leader(_));
        self.node.tick_forwards((self.promised, self.promised.round), is_leader, out);
        if let RoleState::Leader(_) = self.state {
            return self.tick_leader(out);
        }
        if R::pre_vote() {
            self.node.on_silence(self.members.current());
        }
        if self.node.is_election_due() {
            self.pre_campaign(out);
        } else {
            self.prepare_again(out);
        }
    }

    /// Advances the leader by one tick: runs CheckQuorum once per election timeout, and sends heartbeats in
    /// between.
    fn tick_leader(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        if self.node.elapsed >= self.node.config.election_ticks {
            self.node.elapsed = 0;
            let (membership, last) = (self.members.current(), self.slots.last().index);
            let successor = leader.successor_by_priority(&self.node.config, membership, last, |peer| {
                !peer.extra.has_lost_slots
            });
            let is_changing = leader.change.is_some() || self.members.since() > self.node.commit;
            if !leader.check_quorum(&self.node, membership) {
                return self.follow(None, out);
            }
            if let Some(to) = successor.filter(|_| !is_changing) {
                self.transfer(to, out);
            }
        }
        let RoleState::Leader(leader) = &mut self.state else { return };
        if leader.tick(&self.node.config, Peer::awaits_answer) {
            self.broadcast_heartbeat(out);
        }
    }

    /// Returns true if this node may begin a ballot: it is a voter, and its disk has lost no entries.
    pub(crate) fn may_campaign(&self) -> bool {
        self.has_vote() && self.has_complete_log()
    }

    /// Returns true if this node is a voter in the last chosen membership or in a later one. All these
    /// memberships count, because other nodes may still be using any of them.
    pub(crate) fn has_vote(&self) -> bool {
        self.members.has_voter_since(self.node.commit, self.node.id())
    }

    /// Returns the ballot to begin next; `None` if its round number would overflow.
    fn next_ballot(&self) -> Option<Ballot> {
        let round = R::next_round(self.promised, self.seen)?;
        Some(Ballot { round, node: self.node.id() })
    }

    /// Begins a PreVote: asks the voters whether they would promise this node's next ballot.
    fn pre_campaign(&mut self, out: Out) {
        self.follow(None, out);
        let Some(ballot) = self.next_ballot().filter(|_| self.may_campaign()) else { return };
        let granted = BTreeSet::from([self.node.id()]);
        if self.is_election_quorum(&granted) || !R::pre_vote() {
            return self.campaign(false, out);
        }
        self.state = RoleState::PreCandidate { ballot, granted, compacted: BTreeMap::new() };
        let message = Message { ballot, body: Body::PreVote { commit: self.node.commit } };
        for to in self.members.current().other_voters(self.node.id()) {
            out.push(Effect::Send { to, message: message.clone(), after: Seq(0) });
        }
    }

    /// Answers a PreVote. An acceptor refuses if it has compacted slots that the candidate would need in
    /// phase 1, because it could not report them. It then also sends `Compacted`, so that the candidate can
    /// ask the acceptor to lead instead. An acceptor whose disk has lost entries cannot lead, so it refuses
    /// without sending `Compacted`.
    pub(crate) fn pre_vote(&mut self, from: NodeId, ballot: Ballot, commit: Index, out: Out) {
        if self.node.rejects_campaign(from) {
            return;
        }
        let (able, behind) = (self.has_complete_log(), commit < self.slots.base().index);
        if able && behind {
            self.send(from, Body::Compacted { base: self.slots.base() }, self.node.meta_seq, out);
        }
        let granted = able && !behind && R::may_promise(self.promised, ballot);
        // A grant carries the ballot that the candidate asked about; a refusal carries the promised ballot.
        let ballot = if granted { ballot } else { self.promised };
        let message = Message { ballot, body: Body::PreVoteReply { granted } };
        out.push(Effect::Send { to: from, message, after: self.node.meta_seq });
    }

    pub(crate) fn pre_vote_reply(&mut self, from: NodeId, about: Ballot, yes: bool, out: Out) {
        if let RoleState::PreCandidate { ballot, granted, .. } = &mut self.state
            && yes
            && about == *ballot
        {
            granted.insert(from);
            let granted = granted.clone();
            match self.is_election_quorum(&granted) {
                true => self.campaign(false, out),
                false => self.delegate_campaign(out),
            }
        }
    }

    fn is_election_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        R::has_election_quorum(self.members.current(), |node| nodes.contains(&node))
    }

    /// Begins a ballot: this node promises the ballot itself, and then asks the other voters for their
    /// promises. `transfer` is true if the leader requested the campaign.
    pub(crate) fn campaign(&mut self, transfer: bool, out: Out) {
        let Some(ballot) = self.next_ballot() else { return };
        self.enter(ballot, None, out);
        self.begin_preparing(transfer, out);
    }

    /// Answers a prepare with a promise (phase 1b), if the ballot may be promised.
    pub(crate) fn prepare(&mut self, from: NodeId, ballot: Ballot, start: Index, transfer: bool, out: Out) {
        let known = ballot == self.promised;
        if !known && !R::may_promise(self.promised, ballot) {
            return self.answer_stale(from, out);
        }
        // A node with lost entries does not answer, even for a ballot that it has already promised. The
        // candidate fetches the accepted entries in parts, and the next part could lack some of them.
        if !self.has_complete_log() {
            return;
        }
        if start <= self.slots.base().index {
            return self.send(from, Body::Compacted { base: self.slots.base() }, self.node.meta_seq, out);
        }
        if !known {
            if !transfer && self.node.rejects_campaign(from) {
                return;
            }
            self.enter(ballot, None, out);
        }
        if self.node.leader.is_none() {
            // The candidate fetches the accepted entries in parts. Restart the election timer at each
            // request, so that this node does not campaign meanwhile.
            self.node.elapsed = 0;
            self.report(from, start, out);
        }
    }

    /// Sends a `Promise` to the candidate `to`. It reports the entries that this node has accepted from slot
    /// `start` on, as many as fit in one message.
    fn report(&mut self, to: NodeId, start: Index, out: Out) {
        let (mut bytes, mut more) = (0, false);
        let mut entries: Vec<Entry> = Vec::new();
        if R::reports_accepted() {
            for entry in self.slots.range(start, self.slots.last().index) {
                bytes += Run::size(entry) as usize;
                more = bytes > self.node.config.max_message_bytes && !entries.is_empty();
                if more {
                    break;
                }
                entries.push(entry.clone());
            }
        }
        // The promise reports accepted entries, so it waits until all of them are durable.
        let body = Body::Promise { from: start, entries, more, commit: self.node.commit };
        self.send(to, body, self.node.seq, out);
    }

    /// Becomes a follower of `leader`, or waits for a leader if that is `None`. The promised ballot stays.
    pub(crate) fn follow(&mut self, leader: Option<NodeId>, out: Out) {
        self.fail_reads(out);
        self.drop_held_back(out);
        self.state = RoleState::Follower;
        self.node.follow(leader, R::timeout);
    }

    /// Handles contact from the leader of the promised ballot: follows it, and restarts the election timer.
    pub(crate) fn heard_leader(&mut self, from: NodeId, out: Out) {
        if self.node.leader != Some(from) || self.node.unreachable {
            self.follow(Some(from), out);
        }
        self.node.elapsed = 0;
    }
}
