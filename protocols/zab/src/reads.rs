//! Linearizable reads without writing to the log, and reads by lease, without a round of messages. The
//! mechanisms are shared with the other protocols: [`quorate_protocol::reads`] and
//! [`quorate_protocol::lease`]. The following is specific to this protocol:
//!
//! * In the Zab paper, reads are local and may be stale. Here a read waits for a round of heartbeats that
//!   began after the read arrived. A quorum of voters answer that they have accepted no later epoch. A later
//!   epoch would need the acceptance of at least one of those voters, so no later epoch was established
//!   before the read arrived.
//! * A voter that answers a heartbeat promises to accept no other node's epoch, and to elect no other node,
//!   for an election timeout. [`Rules::lease_ticks`] shortens the lease by the configured bound on clock
//!   drift, and by one more tick because nodes do not tick at the same instant. If clocks drift more, reads
//!   can be stale. That is why leases are off unless configured.
//! * The promise has two exceptions. A voter joins an election that the leader itself requested, because that
//!   leader has revoked its lease. A voter also accepts an epoch that a quorum has accepted already. The
//!   voters of that quorum could do so only after their own promises had ended, so the lease is over.

use quorate_protocol::{ClientMessage, NodeId, ReadId};

use crate::core::{Out, RoleState, Zab};
use crate::rules::Rules;

impl<R: Rules> Zab<R> {
    /// Handles, at the leader, another node's request for a read index.
    pub(crate) fn client_message(&mut self, from: NodeId, message: ClientMessage, out: Out) {
        match message {
            ClientMessage::ReadIndex { token } => self.read_for((from, token), out),
            ClientMessage::ReadIndexReply { .. }
            | ClientMessage::Forward { .. }
            | ClientMessage::ForwardReply { .. } => {}
        }
    }

    pub(crate) fn read(&mut self, id: ReadId, out: Out) {
        match self.state {
            RoleState::Leading(_) => self.read_for((self.node.id(), id.0), out),
            _ => self.node.ask_read_index(self.promised.round, id, out),
        }
    }

    /// Handles a read on the leader. `read` holds the requesting node, which may be the leader itself, and
    /// the token that identifies the request.
    fn read_for(&mut self, read: (NodeId, u64), out: Out) {
        let knows_commit = self.knows_commit();
        let RoleState::Leading(leader) = &mut self.state else { return };
        if knows_commit && leader.has_lease(&self.node, self.log.membership(), R::lease_ticks) {
            return self.node.answer_read(self.promised.round, read, self.node.commit, out);
        }
        leader.queue_read(self.node.id(), read, out);
        self.start_read_round(out);
    }

    /// Returns true if an entry of this epoch is committed: then the leader knows all committed entries.
    fn knows_commit(&self) -> bool {
        R::may_read(self.log.round(self.node.commit), self.promised.round)
    }

    /// Begins a round of heartbeats for the waiting reads, if no round is in flight and the leader knows what
    /// is committed.
    pub(crate) fn start_read_round(&mut self, out: Out) {
        let knows_commit = self.knows_commit();
        let RoleState::Leading(leader) = &mut self.state else { return };
        if knows_commit && leader.reads.begin(self.node.commit) {
            self.broadcast_heartbeat(out);
            self.confirm_read_round(out);
        }
    }

    pub(crate) fn confirm_read_round(&mut self, out: Out) {
        let RoleState::Leading(leader) = &mut self.state else { return };
        let confirmed = leader.confirmed_reads(&self.node, self.log.membership(), R::read_needs_quorum());
        if let Some((index, reads)) = confirmed {
            reads.into_iter().for_each(|read| self.node.answer_read(self.promised.round, read, index, out));
            self.start_read_round(out);
        }
    }

    /// Fails the reads that can no longer be confirmed under this leadership.
    pub(crate) fn fail_reads(&mut self, out: Out) {
        self.node.reads.fail_all(out);
        if let RoleState::Leading(leader) = &mut self.state {
            leader.reads.fail_all(self.node.id(), out);
        }
    }
}
