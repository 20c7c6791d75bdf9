//! Phase 0 of Zab: fast leader election (Medeiros §3.4).
//!
//! A node starts an election if it has not heard from a leader within its timeout: it votes for itself and
//! notifies all voters. A notified node joins the election unless it still hears from a leader. A node that
//! sees a vote for a node with a better history changes its vote and notifies all voters. Histories are
//! compared by currentEpoch, then by last zxid, then by node id. The node on which a quorum agrees is
//! elected. Three things differ from ZooKeeper's election:
//!
//! * A node that joins an election votes for itself only if its history is better than the history in the
//!   vote it received. Otherwise it adopts that vote, so most elections have one candidate.
//! * The election ends as soon as a quorum agrees.
//! * A node that looks for the leader gets its answer from the elected node, not from the followers.
//!
//! Safety does not depend on the election (the paper's leader oracle). It may elect two nodes, or one whose
//! history is not the best; the next phases detect that.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{NodeId, Role};

use crate::core::{Out, RoleState, Zab};
use crate::message::{Body, History, State, Vote};
use crate::rules::Rules;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Looking {
    /// This node's vote; `None` if it may not campaign itself and has seen no candidate that it can vote for.
    pub vote: Option<Vote>,
    /// The other nodes' votes in this election round.
    pub votes: BTreeMap<NodeId, NodeId>,
    /// True if the leader requested this election for a leadership transfer. That leader's messages are
    /// ignored during the election.
    pub transfer: bool,
    /// Ticks since the vote was last sent.
    pub sent: u32,
}

impl<R: Rules> Zab<R> {
    pub(crate) fn tick(&mut self, out: Out) {
        self.node.tick(out);
        let (round, is_leader) = (self.promised.round, self.role() == Role::Leader);
        self.node.tick_forwards((round, round), is_leader, out);
        if let RoleState::Leading(_) = self.state {
            return self.tick_leader(out);
        }
        if R::pre_vote() {
            self.node.on_silence(self.log.membership());
        }
        if self.node.is_election_due() {
            return self.look(false, out);
        }
        match &mut self.state {
            RoleState::Looking(looking) => {
                looking.sent += 1;
                if looking.sent >= self.node.config.heartbeat_ticks {
                    looking.sent = 0;
                    self.send_vote(None, out);
                }
            }
            RoleState::Following(following) => {
                following.tick(self.node.config.heartbeat_ticks);
                if following.is_missing_any(self.log.last().index) {
                    self.ask(out);
                }
            }
            _ => {}
        }
    }

    /// Returns true if this node may lead: its disk has lost no entries, and it is a voter in a membership
    /// that other nodes may still be using.
    pub(crate) fn may_campaign(&self) -> bool {
        self.log.members().has_voter_since(self.node.commit, self.node.id()) && self.has_complete_log()
    }

    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.log.membership().other_voters(self.node.id())
    }

    fn own_vote(&self) -> Option<Vote> {
        self.may_campaign().then(|| Vote { node: self.node.id(), history: self.history() })
    }

    /// Begins an election round. `transfer` is true if the leader requested the election.
    pub(crate) fn look(&mut self, transfer: bool, out: Out) {
        self.leave(out);
        let Some(vote) = self.own_vote() else { return };
        self.round = self.round.saturating_add(1);
        self.state = RoleState::Looking(Looking { vote: Some(vote), transfer, ..Looking::default() });
        if !R::pre_vote() {
            return self.discover(out);
        }
        self.send_vote(None, out);
        self.elect(out);
    }

    /// Stops following, leading or taking part in an election, and waits for a leader.
    pub(crate) fn leave(&mut self, out: Out) {
        self.fail_reads(out);
        self.state = RoleState::Waiting;
        self.node.follow(None, R::timeout);
    }

    fn send_vote(&mut self, to: Option<NodeId>, out: Out) {
        let RoleState::Looking(Looking { vote: Some(vote), transfer, .. }) = &self.state else { return };
        let transfer = *transfer && vote.node == self.node.id();
        let body = Body::Notification { round: self.round, vote: *vote, state: State::Looking, transfer };
        match to {
            Some(to) => self.send(to, body, self.node.seq, out),
            None => {
                self.other_voters()
                    .into_iter()
                    .for_each(|to| self.send(to, body.clone(), self.node.seq, out));
            }
        }
    }

    pub(crate) fn notified(
        &mut self,
        from: NodeId,
        round: u64,
        (vote, state): (Vote, State),
        transfer: bool,
        out: Out,
    ) {
        if transfer && vote.node == from && self.yields_to(from, vote.history) {
            self.leave(out);
            // Election rounds are not persisted, so a transfer target that has restarted may be in an older
            // round than this node. In that case vote for the target at once, so that the target learns the
            // current round from the vote.
            let vote = (round < self.round).then_some(vote);
            self.round = self.round.max(round);
            self.state = RoleState::Looking(Looking { vote, transfer: true, ..Looking::default() });
        }
        let ignores = self.ignores_election(from, round, vote);
        match &self.state {
            RoleState::Leading(leader) => {
                if leader.peers.contains_key(&from) && state == State::Looking {
                    self.ping(from, out);
                }
            }
            RoleState::Discovering(discovery) => {
                if !discovery.heard.contains_key(&from) && state == State::Looking {
                    let vote = Vote { node: self.node.id(), history: self.history() };
                    let body = Body::Notification { round, vote, state: State::Elected, transfer: false };
                    self.send(from, body, self.node.seq, out);
                }
            }
            RoleState::Following(_) if ignores => {}
            RoleState::Waiting | RoleState::Looking(_) | RoleState::Following(_) => {
                self.join_election(from, round, vote, state == State::Elected, out);
            }
        }
    }

    /// Returns true if this follower ignores a vote from `asker`, normally because it has recently heard from
    /// its leader.
    ///
    /// There is an exception for a follower that helped to elect its leader but has not accepted an epoch
    /// from it yet. Such a follower does not ignore a vote from a later election round, because the elected
    /// node may have crashed. Without this exception, the followers could ignore each other's votes while
    /// they all wait for that node.
    fn ignores_election(&self, asker: NodeId, round: u64, vote: Vote) -> bool {
        let RoleState::Following(following) = &self.state else { return false };
        if following.leader == asker {
            // This node already follows `asker`. If `asker` votes for itself while this node still awaits its
            // epoch, then `asker` has not yet learned that it was elected. Ignore that vote.
            return vote.node == asker && !following.accepted;
        }
        let unheard = following.vote.is_some() && !following.accepted;
        self.node.has_recent_leader() && !(unheard && round > self.round)
    }

    /// Returns true if this node gives up its current leader, or its own leadership, in favour of `from`, the
    /// target of a leadership transfer. The `history` of `from` must be at least as good as this node's.
    fn yields_to(&self, from: NodeId, history: History) -> bool {
        let knows = R::may_lead(history, self.history());
        match &self.state {
            RoleState::Leading(leader) => knows && leader.transfer.is_to(from),
            RoleState::Following(following) => knows && following.leader != from,
            _ => false,
        }
    }

    /// Joins an election, or counts a vote in it.
    fn join_election(&mut self, from: NodeId, round: u64, vote: Vote, elected: bool, out: Out) {
        let by_request = matches!(&self.state, RoleState::Looking(looking) if looking.transfer);
        if self.node.lease.forbids(vote.node) && !by_request {
            return;
        }
        let joins = !matches!(self.state, RoleState::Looking(_));
        if joins {
            self.leave(out);
            self.state = RoleState::Looking(Looking::default());
        }
        if round < self.round && !joins && !elected {
            return self.send_vote(Some(from), out);
        }
        let (own, history) = (self.own_vote(), self.history());
        let renewed = round > self.round || joins;
        self.round = self.round.max(round);
        let RoleState::Looking(looking) = &mut self.state else { return };
        if renewed {
            // A node that is only now joining the election starts without a vote. Below it adopts the
            // received vote, unless its own history is better.
            looking.votes.clear();
            looking.vote = if joins { None } else { own };
        }
        looking.votes.insert(from, vote.node);
        let before = looking.vote;
        let better = match before {
            None => true,
            Some(mine) => (vote.history.rank(), vote.node) > (mine.history.rank(), mine.node),
        };
        if better && R::may_lead(vote.history, history) {
            looking.vote = Some(vote);
        }
        looking.vote = looking.vote.or(own);
        if looking.vote != before || renewed {
            looking.sent = 0;
            let mine = looking.vote;
            self.send_vote(None, out);
            if mine.is_some() && !self.other_voters().contains(&from) {
                self.send_vote(Some(from), out);
            }
        }
        self.elect(out);
        if elected && vote.node == from && matches!(self.state, RoleState::Looking(_)) {
            self.follow_elected(vote, out);
        }
    }

    /// Ends the election if a quorum votes for one node. If this node has won, it begins phase 1 (discovery).
    /// Otherwise it follows the winner.
    pub(crate) fn elect(&mut self, out: Out) {
        let own = self.node.id();
        let RoleState::Looking(looking) = &self.state else { return };
        let mut candidates: Vec<NodeId> = looking.votes.values().copied().collect();
        candidates.extend(looking.vote.map(|vote| vote.node));
        candidates.sort_unstable();
        candidates.dedup();
        let votes_for = |node: NodeId, candidate: NodeId| match node == own {
            true => looking.vote.is_some_and(|vote| vote.node == candidate),
            false => looking.votes.get(&node) == Some(&candidate),
        };
        let agreed =
            |candidate: &&NodeId| self.log.membership().has_quorum(|node| votes_for(node, **candidate));
        let Some(&node) = candidates.iter().find(agreed) else { return };
        if node != own {
            // The elected node's history is not stored, so use the history from this node's own vote. That is
            // good enough, because the value is only passed on in notifications.
            let history = looking.vote.map(|vote| vote.history).unwrap_or_default();
            return self.follow_elected(Vote { node, history }, out);
        }
        if looking.vote.is_some_and(|vote| vote.node == own) && self.may_campaign() {
            self.discover(out);
        }
    }

    fn follow_elected(&mut self, vote: Vote, out: Out) {
        let transfer = matches!(&self.state, RoleState::Looking(looking) if looking.transfer);
        self.follow(vote.node, Some(vote), transfer, out);
        self.ask(out);
    }
}
