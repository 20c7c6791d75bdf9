//! Linearizable reads, which write nothing to the log. A leader confirms a read with a round of heartbeats,
//! or needs no messages at all while it has a lease ("Paxos Made Live", §5.2: master leases). The mechanisms
//! are shared with the other protocols: [`quorate_protocol::reads`] and [`quorate_protocol::lease`]. The
//! following is specific to this protocol:
//!
//! * A round of heartbeats is confirmed by a write quorum. No acceptor in that quorum had promised a greater
//!   ballot when it answered, and every later leader needs a promise from one of them. So no value was chosen
//!   under a greater ballot before these heartbeats were sent.
//! * An acceptor that answers a heartbeat refuses every other candidate for an election timeout.
//!   [`Rules::lease_ticks`] shortens the lease by the configured bound on clock drift, and by one more tick
//!   because nodes do not tick at the same instant. Acceptors make one exception, for a campaign that the
//!   leader itself requested. That is safe, because the leader has then given up its lease.

use quorate_protocol::{ClientMessage, NodeId, ReadId};

use crate::core::{Out, Paxos, RoleState};
use crate::rules::Rules;

impl<R: Rules> Paxos<R> {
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
            _ => self.node.ask_read_index(self.promised, id, out),
        }
    }

    /// Handles a read on the leader. `read` holds the requesting node, which may be the leader itself, and
    /// the token that identifies the request.
    fn read_for(&mut self, read: (NodeId, u64), out: Out) {
        let knows_commit = self.knows_commit();
        let RoleState::Leader(leader) = &mut self.state else { return };
        if knows_commit && leader.has_lease(&self.node, self.members.current(), R::lease_ticks) {
            return self.node.answer_read(self.promised, read, self.node.commit, out);
        }
        leader.queue_read(self.node.id(), read, out);
        self.start_read_round(out);
    }

    /// Returns true if this node leads, and its commit index covers every value chosen under earlier leaders.
    fn knows_commit(&self) -> bool {
        matches!(&self.state, RoleState::Leader(leader) if R::may_read(self.node.commit, leader.caught_up))
    }

    /// Begins a round of heartbeats for the waiting reads, if no round is in flight and the leader knows what
    /// is chosen.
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
        let confirmed = leader.confirmed_reads(&self.node, self.members.current(), R::read_needs_quorum());
        if let Some((index, reads)) = confirmed {
            reads.into_iter().for_each(|read| self.node.answer_read(self.promised, read, index, out));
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
