//! Leadership transfer, which the papers leave out. The mechanism is shared with the other protocols:
//! [`quorate_protocol::transfer`]. The target (the node that is to lead next) sends a `Notification` with a
//! vote for itself. That message has the flag `transfer` set, so that voters do not refuse the target just
//! because they still hear from the leader. The leader steps down when it receives that notification.

use quorate_protocol::NodeId;

use crate::core::{Out, RoleState, Zab};
use crate::message::Body;
use crate::rules::Rules;

impl<R: Rules> Zab<R> {
    pub(crate) fn is_transferring(&self) -> bool {
        matches!(&self.state, RoleState::Leading(leader) if leader.transfer.is_active())
    }

    pub(crate) fn transfer(&mut self, to: NodeId, out: Out) {
        if let RoleState::Leading(leader) = &mut self.state
            && leader.established
            && leader.begin_transfer(to, self.node.id(), self.log.membership())
        {
            self.replicate(to, out);
            self.send_timeout_now(out);
        }
    }

    /// Asks the target of a leadership transfer to campaign, once it has the whole log.
    pub(crate) fn send_timeout_now(&mut self, out: Out) {
        if let RoleState::Leading(leader) = &mut self.state
            && let Some(to) =
                leader.ready_transfer_target(self.log.last().index, R::revokes_lease_on_transfer())
        {
            self.send(to, Body::TimeoutNow, self.node.meta_seq, out);
        }
    }

    pub(crate) fn timeout_now(&mut self, from: NodeId, out: Out) {
        if self.node.leader == Some(from) && self.may_campaign() {
            self.look(true, out);
        }
    }
}
