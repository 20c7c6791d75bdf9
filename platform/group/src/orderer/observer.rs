//! An observer's way to wake a quiescent group.
//!
//! A voter that is awake while its leader is quiescent campaigns, and that wakes the leader. A learner never
//! campaigns. It would forget its leader, and fail all requests until something else woke the group. So it
//! asks the voters to wake, before its election timeout expires and then at intervals.

use quorate_protocol::Consensus;

use super::{Orderer, Output, Outputs, WAKE_INDEX};

impl<C: Consensus> Orderer<C> {
    /// Call this at each tick while the replica is awake.
    pub(super) fn wake_voters(&self, out: &mut Outputs<C>) {
        if self.limits.resting.is_none() || !self.reconciler.has_observers() || self.is_suspended {
            return;
        }
        let config = self.core.config();
        let interval = (config.election_ticks / 2).max(2 * config.heartbeat_ticks);
        if !(self.now - self.heard_at).is_multiple_of(interval.into()) {
            return;
        }
        let status = self.core.status();
        if status.membership.learners().contains(&status.id) {
            let voters = status.membership.other_voters(status.id).into_iter();
            out.extend(voters.map(|to| Output::Rest { to, round: self.round, last: WAKE_INDEX }));
        }
    }
}
