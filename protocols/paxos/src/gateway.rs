//! The dispatch of incoming messages: a message's ballot is checked before its content.
//!
//! A leader's message is processed unless this node has promised a greater ballot. If the message's ballot is
//! greater than the promised one, it becomes the promised ballot. The ballot of a prepare message is checked
//! in the module `election`. A reply counts only if it carries the ballot under which this node is
//! campaigning or leading. A message is dropped if its ballot is implausible, for example a prepare whose
//! ballot does not belong to its sender.

use quorate_protocol::{Ballot, ClientMessage, NodeId};

use crate::core::{Out, Paxos, RoleState};
use crate::message::{Body, Message};
use crate::rules::Rules;

impl<R: Rules> Paxos<R> {
    pub(crate) fn receive(&mut self, from: NodeId, message: Message, out: Out) {
        let Message { ballot, body } = message;
        if from == self.node.id() || from == NodeId(0) {
            return;
        }
        let body = match body {
            Body::Client(message) if message.is_forwarding() => {
                return self.receive_forwarding(from, ballot, message, out);
            }
            body => body,
        };
        if !self.is_plausible(from, ballot, &body) {
            return;
        }
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&from)
        {
            peer.active |= ballot == self.promised;
        }
        if !matches!(body, Body::PreVote { .. } | Body::PreVoteReply { granted: true }) {
            self.seen = self.seen.max(ballot.round);
        }
        match body {
            Body::PreVote { commit } => self.pre_vote(from, ballot, commit, out),
            Body::PreVoteReply { granted } => self.pre_vote_reply(from, ballot, granted, out),
            Body::Prepare { from: start, transfer } => self.prepare(from, ballot, start, transfer, out),
            Body::Accept { .. } | Body::Heartbeat { .. } | Body::Snapshot { .. } => {
                self.leader_message(from, ballot, body, out);
            }
            Body::Stale => self.preempted(ballot, out),
            Body::Compacted { base } => self.on_compacted(from, base, out),
            Body::CampaignInstead { since } => self.campaign_instead(from, ballot, since, out),
            _ if ballot != self.promised => {}
            Body::Promise { from: start, entries, more, commit } => {
                self.promise(from, start, entries, more, commit, out);
            }
            Body::Accepted { from: first, upto, matched } => self.accepted(from, first, upto, matched, out),
            Body::HeartbeatReply { round, matched, unsure, lost_upto, priority } => {
                self.heartbeat_reply(from, round, matched, (unsure, lost_upto), priority, out);
            }
            Body::Client(message) => self.client_message(from, message, out),
            Body::TimeoutNow => self.timeout_now(from, out),
        }
    }

    /// Returns true if `from` can have sent this message under this ballot. Candidates and leaders send under
    /// their own ballot, and a reply other than a refusal carries the ballot of its receiver.
    fn is_plausible(&self, from: NodeId, ballot: Ballot, body: &Body) -> bool {
        match body {
            Body::PreVote { .. }
            | Body::Prepare { .. }
            | Body::Accept { .. }
            | Body::Heartbeat { .. }
            | Body::Snapshot { .. }
            | Body::Client(ClientMessage::ReadIndexReply { .. })
            | Body::TimeoutNow
            | Body::CampaignInstead { .. } => ballot.node == from,
            Body::PreVoteReply { granted: false } | Body::Stale | Body::Compacted { .. } => true,
            _ => ballot.node == self.node.id(),
        }
    }

    fn leader_message(&mut self, from: NodeId, ballot: Ballot, body: Body, out: Out) {
        if !R::may_accept(self.promised, ballot) {
            return self.answer_stale(from, out);
        }
        if ballot > self.promised {
            self.enter(ballot, Some(from), out);
        }
        match body {
            Body::Accept { entries, commit } => self.accept(from, ballot, entries, commit, out),
            Body::Heartbeat { commit, round } => self.heartbeat(from, commit, round, out),
            Body::Snapshot { id, membership } => self.snapshot(from, id, membership, out),
            _ => {}
        }
    }

    /// Answers a message whose ballot is less than the promised one. The sender must learn of the greater
    /// ballot, or a deposed leader that missed the election would keep sending for ever.
    pub(crate) fn answer_stale(&mut self, to: NodeId, out: Out) {
        self.send(to, Body::Stale, self.node.meta_seq, out);
    }

    /// Steps down as leader or candidate if `ballot`, which another node has promised, is greater than this
    /// node's own.
    pub(crate) fn preempted(&mut self, ballot: Ballot, out: Out) {
        if ballot > self.promised && matches!(self.state, RoleState::Leader(_) | RoleState::Preparing(_)) {
            self.follow(None, out);
        }
    }
}
