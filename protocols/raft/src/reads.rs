//! Linearizable reads without writing to the log (§8; dissertation §6.4), and reads by lease, without a round
//! of messages (dissertation §6.4.1). The mechanisms are shared with the other protocols:
//! [`quorate_protocol::reads`] and [`quorate_protocol::lease`]. The following is specific to this protocol:
//!
//! * A follower's request carries the term that the follower had after the read began, so it proves as much
//!   as the reply to a heartbeat. If the follower and the leader are a write quorum, as in a group of three,
//!   no later leader was elected before the read began, and the leader answers at once. The request proves
//!   nothing about other reads, which may have begun after it was sent.
//! * [`Rules::lease_ticks`] shortens the lease by one tick, because nodes do not tick at the same instant. It
//!   also subtracts the configured bound on clock drift. If clocks drift more than that, reads can be stale.
//!   The simulator shows such reads with the plant `lease-without-drift-bound`, which leaves out the bound.
//!   Because of this risk, leases are off unless configured.
//! * A lease rests on the voters' promises not to elect another node while it lasts. A voter keeps that
//!   promise even after a message of a later term has deposed the leader. The only exception is a campaign
//!   that the leader itself requested, because in that case the leader has revoked its lease.

use quorate_protocol::{ClientMessage, NodeId, ReadId};

use crate::core::{Out, Raft, RoleState};
use crate::message::Term;
use crate::rules::Rules;

impl<R: Rules> Raft<R> {
    pub(crate) fn client_message(&mut self, from: NodeId, message: ClientMessage, out: Out) {
        match message {
            ClientMessage::ReadIndex { token } => self.read_for((from, token), out),
            ClientMessage::ReadIndexReply { token, index } => self.node.reads.answered(token, index, out),
            ClientMessage::Forward { .. } | ClientMessage::ForwardReply { .. } => {}
        }
    }

    pub(crate) fn read(&mut self, id: ReadId, out: Out) {
        match self.state {
            RoleState::Leader(_) => self.read_for((self.node.id(), id.0), out),
            _ => self.node.ask_read_index(self.term, id, out),
        }
    }

    /// Handles a read on the leader. `read` holds the requesting node, which may be the leader itself, and
    /// the token that identifies the request.
    fn read_for(&mut self, read: (NodeId, u64), out: Out) {
        let knows_commit = self.knows_commit();
        let RoleState::Leader(leader) = &mut self.state else { return };
        let membership = self.log.membership();
        // A follower's request confirms the leadership if that follower and the leader are a write quorum.
        // Skip this shortcut if the follower has not been sent the commit index: a heartbeat carries that
        // index, and so lets the follower serve the read sooner.
        let is_confirmed = leader.peers.get(&read.0).is_some_and(|peer| peer.has_been_told(self.node.commit))
            && membership.has_write_quorum(|id| id == read.0 || id == self.node.id());
        if knows_commit && (is_confirmed || leader.has_lease(&self.node, membership, R::lease_ticks)) {
            return self.node.answer_read(self.term, read, self.node.commit, out);
        }
        leader.queue_read(self.node.id(), read, out);
        self.start_read_round(out);
    }

    /// Returns true if an entry of this term is committed: then the leader knows all committed entries.
    fn knows_commit(&self) -> bool {
        R::may_read(Term(self.log.round(self.node.commit)), self.term)
    }

    /// Begins a round of heartbeats for the waiting reads, if no round is in flight and the leader knows what
    /// is committed.
    pub(crate) fn start_read_round(&mut self, out: Out) {
        let knows_commit = self.knows_commit();
        let RoleState::Leader(leader) = &mut self.state else { return };
        if knows_commit && leader.reads.begin(self.node.commit) {
            self.broadcast_heartbeat(out);
            self.confirm_read_round(out);
        }
    }

    pub(crate) fn confirm_read_round(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let confirmed = leader.confirmed_reads(&self.node, self.log.membership(), R::read_needs_quorum());
        if let Some((index, reads)) = confirmed {
            reads.into_iter().for_each(|read| self.node.answer_read(self.term, read, index, out));
            self.start_read_round(out);
        }
    }

    /// Fails the reads that can no longer be confirmed under this leadership.
    pub(crate) fn fail_reads(&mut self, out: Out) {
        self.node.reads.fail_all(out);
        if let RoleState::Leader(leader) = &mut self.state {
            leader.reads.fail_all(self.node.id(), out);
        }
    }
}
