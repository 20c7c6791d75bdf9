//! Terms, votes and leader election (Raft paper §5.2, §5.4.1; Ongaro's dissertation §9.6 for PreVote, §6.2
//! for CheckQuorum).
//!
//! When its election timeout expires, a follower first asks whether it *could* win, without changing its term
//! (PreVote). It begins a term and asks for votes only after a quorum has said yes. If a voter has heard from
//! its leader within the shortest election timeout, it ignores both the PreVote and the vote request, unless
//! they come from that leader.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use bytes::Bytes;

use quorate_protocol::{Ballot, Effect, EntryKind, Index, Leadership, LogId, NodeId, Peer, Seq};

use crate::core::{Out, Raft, RoleState};
use crate::message::{Body, Message, Term};
use crate::rules::Rules;

impl<R: Rules> Raft<R> {
    pub(crate) fn tick(&mut self, out: Out) {
        self.node.tick(out);
        self.node.tick_forwards((self.term, self.term.0), matches!(self.state, RoleState::Leader(_)), out);
        if let RoleState::Leader(_) = self.state {
            return self.tick_leader(out);
        }
        if R::pre_vote() {
            self.node.on_silence(self.log.membership());
        }
        if self.node.is_election_due() {
            self.pre_campaign(out);
        }
    }

    /// Advances the leader by one tick: runs CheckQuorum once per election timeout, and sends heartbeats in
    /// between.
    fn tick_leader(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        if self.node.elapsed >= self.node.config.election_ticks {
            self.node.elapsed = 0;
            let (membership, last) = (self.log.membership(), self.log.last().index);
            let successor = leader.successor_by_priority(&self.node.config, membership, last, |_| true);
            if !leader.check_quorum(&self.node, membership) {
                return self.follow(None, out);
            }
            if let Some(to) = successor.filter(|_| self.log.members().since() <= self.node.commit) {
                self.transfer(to, out);
            }
        }
        let RoleState::Leader(leader) = &mut self.state else { return };
        if leader.tick(&self.node.config, Peer::awaits_answer) {
            self.broadcast_heartbeat(out);
        }
    }

    /// Returns true if this node may begin a term. Its disk must have lost no entries, and it must be a voter
    /// in some membership that other nodes may still be using. That need not be the latest membership,
    /// because this node may be the only one whose log is long enough. "A server that is not part of its own
    /// latest configuration should still start new elections, as it might still be needed until the C_new
    /// entry is committed" (Raft dissertation, §4.2.2).
    pub(crate) fn may_campaign(&self) -> bool {
        self.log.members().has_voter_since(self.node.commit, self.node.id()) && self.has_complete_log()
    }

    /// Begins a PreVote: asks the voters whether this node could win an election.
    fn pre_campaign(&mut self, out: Out) {
        self.follow(None, out);
        if !self.may_campaign() {
            return;
        }
        let granted = BTreeSet::from([self.node.id()]);
        if self.is_quorum(&granted) || !R::pre_vote() {
            return self.campaign(false, out);
        }
        let Some(term) = self.term.next() else { return };
        self.state = RoleState::PreCandidate { granted };
        let message = Message { term, body: Body::PreVote { last: self.log.last() } };
        for to in self.log.membership().other_voters(self.node.id()) {
            out.push(Effect::Send { to, message: message.clone(), after: Seq(0) });
        }
    }

    /// Begins a term and asks for votes. `transfer` is true if the leader requested the campaign.
    pub(crate) fn campaign(&mut self, transfer: bool, out: Out) {
        let Some(term) = self.term.next() else { return };
        self.enter(term, None, out);
        self.vote = Some(self.node.id());
        self.node.write_meta(self.promised(), Ballot::default(), out);
        self.state = RoleState::Candidate { granted: BTreeSet::from([self.node.id()]) };
        for to in self.log.membership().other_voters(self.node.id()) {
            self.send(to, Body::Vote { last: self.log.last(), transfer }, self.node.meta_seq, out);
        }
    }

    pub(crate) fn pre_vote(&mut self, from: NodeId, term: Term, last: LogId, out: Out) {
        if self.node.rejects_campaign(from) {
            return;
        }
        let granted = term > self.term && R::is_up_to_date(last, self.last_known_id());
        // A grant carries the term that the candidate asked about; a refusal carries this node's own term.
        let term = if granted { term } else { self.term };
        let message = Message { term, body: Body::PreVoteReply { granted } };
        out.push(Effect::Send { to: from, message, after: self.node.meta_seq });
    }

    pub(crate) fn pre_vote_reply(&mut self, from: NodeId, term: Term, granted: bool, out: Out) {
        let asked = self.term.next();
        if let RoleState::PreCandidate { granted: votes } = &mut self.state
            && granted
            && Some(term) == asked
        {
            votes.insert(from);
            let votes = votes.clone();
            if self.is_quorum(&votes) {
                self.campaign(false, out);
            }
        }
    }

    pub(crate) fn vote(&mut self, from: NodeId, last: LogId, transfer: bool, out: Out) {
        let is_free = self.node.leader.is_none() && R::can_vote_for(self.vote, from);
        let is_forbidden = !transfer && self.node.lease.forbids(from);
        let granted = is_free && !is_forbidden && R::is_up_to_date(last, self.last_known_id());
        if granted {
            self.node.elapsed = 0;
            if self.vote != Some(from) {
                self.vote = Some(from);
                self.node.write_meta(self.promised(), Ballot::default(), out);
            }
        }
        self.send(from, Body::VoteReply { granted }, self.node.meta_seq, out);
    }

    pub(crate) fn vote_reply(&mut self, from: NodeId, granted: bool, out: Out) {
        if let RoleState::Candidate { granted: votes } = &mut self.state
            && granted
        {
            votes.insert(from);
            self.lead_if_elected(out);
        }
    }

    /// Becomes leader if a quorum has voted for this node. Like any other vote, its own vote counts only once
    /// it is on disk. Otherwise a node that is a quorum by itself could lead, crash, forget its vote, and
    /// vote for another node in the same term.
    pub(crate) fn lead_if_elected(&mut self, out: Out) {
        if let RoleState::Candidate { granted } = &self.state
            && self.node.is_meta_durable()
            && self.is_quorum(granted)
        {
            self.lead(out);
        }
    }

    /// Enters a later term.
    pub(crate) fn enter(&mut self, term: Term, leader: Option<NodeId>, out: Out) {
        assert!(term > self.term, "a term is entered once");
        self.term = term;
        self.vote = None;
        // `matched` is reset only when the term changes. A term has one leader, so `matched` stays valid for
        // the whole term, even if contact with the leader is lost. In the new term, only the committed
        // entries are known to agree with the leader's log.
        self.matched = self.node.commit;
        self.node.write_meta(self.promised(), Ballot::default(), out);
        self.follow(leader, out);
    }

    /// Becomes a follower of `leader` (`None` if no leader is known), without changing the term.
    pub(crate) fn follow(&mut self, leader: Option<NodeId>, out: Out) {
        self.fail_reads(out);
        self.state = RoleState::Follower;
        self.node.follow(leader, R::timeout);
    }

    /// Handles contact from `from`, which acts as the leader of the current term. Returns false if `from`
    /// cannot be that leader.
    pub(crate) fn heard_leader(&mut self, from: NodeId, out: Out) -> bool {
        if let RoleState::Leader(_) = self.state {
            self.node.violate("ElectionSafety: two leaders in one term");
            return false;
        }
        if self.node.leader != Some(from) || self.node.unreachable {
            self.follow(Some(from), out);
        }
        self.node.elapsed = 0;
        true
    }

    /// Becomes leader, and appends an entry of the new term. Entries of earlier terms can commit only
    /// together with such an entry (Raft paper, §8).
    fn lead(&mut self, out: Out) {
        let (id, last) = (self.node.id(), self.log.last().index);
        self.node.leader = Some(id);
        self.node.elapsed = 0;
        let peers = self.log.membership().others(id).into_iter().map(|peer| (peer, Peer::new(last.next())));
        let uncommitted = self.log.range(self.node.commit.next(), last);
        self.state = RoleState::Leader(Box::new(Leadership::new(peers, Index(0), uncommitted)));
        self.append_own(EntryKind::Noop, [Bytes::new()], out);
    }

    fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.log.membership().has_quorum(|node| nodes.contains(&node))
    }
}
