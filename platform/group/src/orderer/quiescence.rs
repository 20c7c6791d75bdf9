//! Decides when a group may quiesce: it then sends no heartbeats and gets no ticks until there is work. The
//! word comes from CockroachDB; TiKV speaks of hibernated regions. Quiescence costs less than the
//! alternative, which is to coalesce the heartbeats of idle groups.
//!
//! - The *leader* quiesces when all entries are committed and all connected members have them. It tells those
//!   members, and stops its clock (it gets no more ticks).
//! - A *follower* that has committed all those entries stops its clock, too. Any other follower keeps
//!   ticking; it will campaign, which wakes the others.
//! - A group wakes on a request, and on any event that makes its core write, apply or send. It also wakes
//!   whenever a connection opens or closes, because otherwise a dead leader would go unnoticed. A leader that
//!   stops answering pings counts as a closed connection.
//! - The leader wakes when the group has to change its members, and stays awake until it has.
//! - A message also wakes the group, unless it arrives so soon after quiescing that it may be a reply to the
//!   last heartbeat. This rule is needed for a follower that did not quiesce. Such a follower campaigns, but
//!   replicas that have a leader ignore vote requests. Without the rule, the follower would campaign for
//!   ever. With the rule, its vote requests wake the leader, whose heartbeats end the campaign.
//!
//! To a consensus core, a stopped clock is a slow clock, which is safe. Only read leases rely on clocks.

use alloc::vec::Vec;

use quorate_protocol::{Index, NodeId, Role, Status};

#[derive(Clone, Copy, Debug)]
pub struct Resting {
    /// Idle ticks after which a leader quiesces its group.
    pub idle_ticks: u64,
    /// A message that arrives within this many ticks after quiescing is assumed to be a reply to the last
    /// heartbeat, and does not wake the group.
    pub answer_ticks: u64,
}

#[derive(Debug)]
pub struct Quiescence {
    /// The timing of quiescence; `None` for a group that never quiesces.
    limits: Option<Resting>,
    is_resting: bool,
    /// Ticks since the last activity, or since the group quiesced.
    ticks: u64,
}

impl Quiescence {
    pub fn new(limits: Option<Resting>) -> Self {
        Quiescence { limits, is_resting: false, ticks: 0 }
    }

    pub fn is_resting(&self) -> bool {
        self.is_resting
    }

    pub fn is_idle(&self) -> bool {
        !self.is_resting && self.limits.is_some_and(|limits| self.ticks >= limits.idle_ticks)
    }

    /// Returns true if the group has been quiescent for so long that no more replies to its last heartbeat
    /// are expected.
    pub fn is_silent(&self) -> bool {
        self.is_resting && self.limits.is_some_and(|limits| self.ticks >= limits.answer_ticks)
    }

    pub fn tick(&mut self) {
        self.ticks += 1;
    }

    pub fn wake(&mut self) {
        (self.is_resting, self.ticks) = (false, 0);
    }

    pub fn rest(&mut self) {
        (self.is_resting, self.ticks) = (self.limits.is_some(), 0);
    }
}

/// Decides whether the leader may quiesce its idle group. If so, returns the members that must be told.
/// `is_up` is true for a connected peer.
pub fn may_rest(status: &Status, is_up: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    if status.role != Role::Leader || status.commit != status.last.index || status.membership.is_joint() {
        return None;
    }
    let voters = status.membership.voters().nodes();
    let is_up = |node: NodeId| node == status.id || is_up(node);
    let has_quorum = voters.iter().filter(|node| is_up(**node)).count() * 2 > voters.len();
    let connected = || status.peers.iter().filter(|peer| is_up(peer.node));
    let are_equal = connected().all(|peer| peer.matched == status.commit);
    (has_quorum && are_equal).then(|| connected().map(|peer| peer.node).collect())
}

/// Returns true if a follower may quiesce after `leader` has announced quiescence at entry `last`. Any later
/// entries in the follower's log are from an earlier leader, and were never chosen.
pub fn may_follow(status: &Status, leader: NodeId, last: Index) -> bool {
    status.leader == Some(leader) && status.commit == last
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::tests::leader;

    const OWN: NodeId = NodeId(1);

    /// Returns the status of one of three voters, with all entries up to 7 committed. `matched` has the match
    /// indexes of the other two voters.
    fn status(role: Role, last: u64, matched: [u64; 2]) -> Status {
        let mut status = Status { role, commit: Index(7), ..leader(&[], &matched) };
        status.last.index = Index(last);
        status
    }

    #[test]
    fn a_group_rests_when_all_that_are_connected_have_everything() {
        let rests = |status: &Status, up: &[u64]| may_rest(status, |node| up.contains(&node.0));
        let quiet = status(Role::Leader, 7, [7, 7]);
        assert_eq!(rests(&quiet, &[2, 3]), Some([NodeId(2), NodeId(3)].into()));
        assert_eq!(rests(&quiet, &[2]), Some([NodeId(2)].into()));
        assert_eq!(rests(&quiet, &[]), None, "there is no majority");
        assert_eq!(rests(&status(Role::Leader, 7, [7, 6]), &[2, 3]), None);
        assert!(rests(&status(Role::Leader, 7, [7, 6]), &[2]).is_some());
        assert_eq!(rests(&status(Role::Leader, 8, [7, 7]), &[2, 3]), None, "something is not committed");
        assert_eq!(rests(&status(Role::Follower, 7, [7, 7]), &[2, 3]), None);
    }

    /// Under Paxos, a follower may have accepted an entry that was never chosen. That entry must not keep the
    /// group awake for ever.
    #[test]
    fn a_follower_rests_with_more_than_its_leader_has() {
        let follower = status(Role::Follower, 8, [0, 0]);
        assert!(may_follow(&follower, OWN, Index(7)));
        assert!(!may_follow(&follower, OWN, Index(8)) && !may_follow(&follower, NodeId(2), Index(7)));
    }
}
