//! Phase 1 of Zab (discovery). In this phase, a quorum accepts a new epoch, and the leader makes sure that no
//! node in that quorum has a better (more up-to-date) history than its own.
//!
//! The elected node asks a quorum of followers for their last accepted epochs (CEPOCH), and picks a greater
//! one. It accepts that epoch itself, durably, and asks the others to accept it (NEWEPOCH). In its
//! acknowledgement (ACK-E), each follower promises to follow no earlier leader, and reports its history. In
//! the paper, the leader then adopts the best of these histories. Here, as in ZooKeeper, the leader keeps its
//! own history. It gives up if every quorum contains a node with a better one. That is unlikely, because the
//! election prefers the node with the best history.
//!
//! Two nodes that are elected at once may pick the same epoch. A follower accepts that epoch from only one of
//! the two, and records that node's id. So at most one of them gets a quorum, and ⟨epoch, node⟩ identifies
//! one node's attempt to lead.
//!
//! A follower that arrives when the epoch is already established exchanges the same messages with the leader.

use alloc::collections::BTreeMap;

use quorate_protocol::{Ballot, LogId, NodeId, Seq};

use crate::core::{Out, RoleState, Zab};
use crate::message::{Body, History, State, Vote};
use crate::rules::Rules;

/// The state of the elected node during phase 1 (discovery), before it leads.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Discovery {
    /// The latest epoch that each follower has accepted, as reported in its CEPOCH (current epoch) message.
    pub heard: BTreeMap<NodeId, u64>,
    pub picked: bool,
    /// The followers that have accepted the new epoch. For each, the last entry of its log that may agree
    /// with this node's log.
    pub acknowledged: BTreeMap<NodeId, LogId>,
    /// The followers that have accepted the new epoch and whose history is more recent than this node's.
    pub better: BTreeMap<NodeId, History>,
}

// The side of the node that has won the election.
impl<R: Rules> Zab<R> {
    /// Begins phase 1 (discovery), after this node was elected.
    pub(crate) fn discover(&mut self, out: Out) {
        let votes = match &self.state {
            RoleState::Looking(looking) => looking.votes.clone(),
            _ => BTreeMap::new(),
        };
        let (own, transfer) =
            (self.node.id(), matches!(&self.state, RoleState::Looking(looking) if looking.transfer));
        self.node.restart_timer(R::timeout);
        self.state = RoleState::Discovering(Discovery::default());
        let vote = Vote { node: own, history: self.history() };
        for to in self.other_voters() {
            if !R::pre_vote() || votes.contains_key(&to) {
                let body = Body::Notification { round: self.round, vote, state: State::Elected, transfer };
                self.send(to, body, self.node.seq, out);
            }
        }
        self.hear(own, self.promised.round, out);
    }

    /// Handles CEPOCH, in which a follower reports the latest epoch that it has accepted.
    pub(crate) fn follower_info(&mut self, from: NodeId, accepted: Ballot, out: Out) {
        let own = Ballot { round: self.promised.round, node: self.node.id() };
        let above = accepted.round > own.round || (accepted.round == own.round && accepted.node != own.node);
        match &mut self.state {
            RoleState::Leading(leader) => {
                let Some(peer) = leader.peers.get_mut(&from) else { return };
                peer.active = true;
                match above {
                    true => self.leave(out),
                    false => self.send(from, Body::NewEpoch { chosen: true }, self.node.meta_seq, out),
                }
            }
            RoleState::Discovering(discovery) => {
                if discovery.picked && above {
                    // This follower cannot accept the new epoch that this node has picked, so pick another.
                    *discovery =
                        Discovery { heard: core::mem::take(&mut discovery.heard), ..Discovery::default() };
                }
                self.hear(from, accepted.round, out);
            }
            RoleState::Looking(looking) => {
                // The sender already follows this node, so count it as a vote for this node. Its actual vote
                // may have been lost.
                looking.votes.insert(from, self.node.id());
                self.elect(out);
                if let RoleState::Discovering(_) = self.state {
                    self.hear(from, accepted.round, out);
                }
            }
            RoleState::Following(following) => {
                if let Some(vote) = following.vote {
                    let body = Body::Notification {
                        round: self.round,
                        vote,
                        state: State::Following,
                        transfer: false,
                    };
                    self.send(from, body, self.node.seq, out);
                }
            }
            RoleState::Waiting => {}
        }
    }

    /// Records the epoch that a follower has accepted. Once the epochs of a quorum are known, picks a greater
    /// epoch and proposes it to the followers (NEWEPOCH).
    fn hear(&mut self, from: NodeId, accepted: u64, out: Out) {
        let id = self.node.id();
        let RoleState::Discovering(discovery) = &mut self.state else { return };
        discovery.heard.insert(from, accepted);
        if discovery.picked {
            return self.send(from, Body::NewEpoch { chosen: false }, self.node.meta_seq, out);
        }
        let heard = &discovery.heard;
        if !self.log.membership().has_quorum(|node| heard.contains_key(&node)) {
            return;
        }
        let accepted = heard.values().copied().max().unwrap_or(0).max(self.promised.round);
        let others: alloc::vec::Vec<NodeId> = heard.keys().copied().filter(|node| *node != id).collect();
        discovery.picked = true;
        self.promised = Ballot { round: accepted.saturating_add(1), node: id };
        self.write_meta(out);
        for to in others {
            self.send(to, Body::NewEpoch { chosen: false }, self.node.meta_seq, out);
        }
    }

    /// Handles ACK-E: a follower has accepted the epoch.
    pub(crate) fn epoch_acknowledged(
        &mut self,
        from: NodeId,
        history: History,
        (end, heard): (LogId, u64),
        out: Out,
    ) {
        let own = self.history();
        match &mut self.state {
            RoleState::Discovering(discovery) if discovery.picked => {
                discovery.heard.entry(from).or_insert(0);
                match R::may_lead(own, history) {
                    true => _ = discovery.acknowledged.insert(from, end),
                    false => _ = discovery.better.insert(from, history),
                }
                let better = &discovery.better;
                match self.log.membership().has_quorum(|node| !better.contains_key(&node)) {
                    true => self.lead_if_acknowledged(out),
                    // Every quorum contains a follower with a better history than this node's, so this node
                    // must not lead.
                    false => self.leave(out),
                }
            }
            RoleState::Leading(_) => self.synchronise(from, end, heard, out),
            _ => {}
        }
    }

    /// Becomes leader if a quorum has accepted the epoch. Like every other acceptance, the node's own counts
    /// only once it is on disk.
    pub(crate) fn lead_if_acknowledged(&mut self, out: Out) {
        let id = self.node.id();
        let RoleState::Discovering(discovery) = &self.state else { return };
        let accepted = |node| node == id || discovery.acknowledged.contains_key(&node);
        if discovery.picked && self.node.is_meta_durable() && self.log.membership().has_quorum(accepted) {
            let mut ends = discovery.acknowledged.clone();
            // Followers with a more recent history are synchronised too. Their extra entries are missing on a
            // whole quorum, so those entries are not committed and may be truncated.
            ends.extend(discovery.better.iter().map(|(node, history)| (*node, history.last)));
            self.lead(ends, out);
        }
    }

    /// Steps down if `from` replies that it has accepted a later epoch, or this epoch from another leader.
    pub(crate) fn stale(&mut self, from: NodeId, accepted: Ballot, out: Out) {
        let leads = match &self.state {
            RoleState::Leading(leader) => leader.peers.contains_key(&from),
            RoleState::Discovering(discovery) => discovery.picked,
            _ => false,
        };
        if leads && accepted.round >= self.promised.round && accepted != self.promised {
            self.leave(out);
        }
    }
}

// The follower's side.
impl<R: Rules> Zab<R> {
    /// Handles NEWEPOCH: a leader asks this node to accept its epoch.
    pub(crate) fn new_epoch(&mut self, from: NodeId, epoch: u64, chosen: bool, out: Out) {
        let new = Ballot { round: epoch, node: from };
        let RoleState::Following(following) = &self.state else { return };
        if following.leader != from {
            return;
        }
        let by_request = following.transfer || chosen;
        if epoch < self.promised.round || (epoch == self.promised.round && new != self.promised) {
            let accepted = self.promised;
            return self.send(from, Body::Stale { accepted }, self.node.meta_seq, out);
        }
        if self.node.lease.forbids(from) && !by_request {
            return;
        }
        self.node.elapsed = 0;
        self.node.unreachable = false;
        let known = new == self.promised;
        if !known {
            self.promised = new;
            self.node.leader = None;
            self.fail_reads(out);
            self.write_meta(out);
        }
        let synced = self.joined == self.promised;
        let RoleState::Following(following) = &mut self.state else { return };
        if known && following.heard > 0 {
            return; // A duplicate: a session has begun, so the leader already has the ACK-E.
        }
        if !known {
            *following = following.in_new_epoch();
        }
        if !following.accepted {
            (following.accepted, following.synced) = (true, synced);
        }
        self.acknowledge_epoch(self.log.last(), out);
    }

    /// Sends ACK-E, which acknowledges the leader's new epoch. `end` is the last entry in this node's log
    /// that may agree with the leader's log.
    pub(crate) fn acknowledge_epoch(&mut self, end: LogId, out: Out) {
        let history = self.history();
        let RoleState::Following(following) = &mut self.state else { return };
        following.asked = 0;
        let (to, heard) = (following.leader, following.heard);
        let after = if R::promise_is_durable() { self.node.seq } else { Seq(0) };
        self.send(to, Body::AckEpoch { history, end, heard }, after, out);
    }
}
