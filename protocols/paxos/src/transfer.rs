//! Leadership transfer. The mechanism is shared with the other protocols: [`quorate_protocol::transfer`]. The
//! target (the node that is to lead next) begins the next ballot, and sets the flag `transfer` in its prepare
//! message. Without that flag, acceptors that still hear from the leader would refuse the ballot.

use quorate_protocol::NodeId;

use crate::core::{Out, Paxos, RoleState};
use crate::message::Body;
use crate::rules::Rules;

impl<R: Rules> Paxos<R> {
    pub(crate) fn is_transferring(&self) -> bool {
        matches!(&self.state, RoleState::Leader(leader) if leader.transfer.is_active())
    }

    pub(crate) fn transfer(&mut self, to: NodeId, out: Out) {
        if let RoleState::Leader(leader) = &mut self.state
            && leader.begin_transfer(to, self.node.id(), self.members.current())
        {
            self.replicate(to, out);
            self.send_timeout_now(out);
        }
    }

    /// Asks the target of a leadership transfer to campaign, once it has the whole log.
    pub(crate) fn send_timeout_now(&mut self, out: Out) {
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(to) =
                leader.ready_transfer_target(self.slots.last().index, R::revokes_lease_on_transfer())
        {
            self.send(to, Body::TimeoutNow, self.node.meta_seq, out);
        }
    }

    pub(crate) fn timeout_now(&mut self, from: NodeId, out: Out) {
        let follows = self.node.leader == Some(from) && matches!(self.state, RoleState::Follower);
        if follows && self.may_campaign() {
            self.fail_reads(out);
            self.campaign(true, out);
        }
    }
}
