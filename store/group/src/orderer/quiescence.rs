//! When a group may rest: it sends no heartbeats and has no clock until there is something to do. CockroachDB calls this quiescence,
//! TiKV hibernated regions. It costs less than heartbeats that idle groups share.
//!
//! - The *leader* begins it, when everything is committed and all members that are connected have it. It tells them, and stops its
//!   clock.
//! - A *follower* that has committed all of that stops its clock, too. Any other goes on; it will campaign, which wakes the others.
//! - A group wakes for a request, for whatever makes its core write, apply or send, and for each connection that begins or ends: a leader
//!   that dies would not be missed otherwise. A leader that stops answering pings counts as such an end.
//! - A message wakes it, too, unless it can still be an answer to the last heartbeat. A follower that did not come to rest campaigns, and
//!   those that have a leader ignore that without a word.
//!
//! To a consensus core, time that stands still is a slow clock, which is safe. Only leases for reads rely on clocks.

use alloc::vec::Vec;

use quorate_protocol::{Index, NodeId, Role, Status};

#[derive(Clone, Copy, Debug)]
pub struct Resting {
    /// Ticks without anything to do after which a leader lets its group rest.
    pub idle_ticks: u64,
    /// Ticks after that for which a message counts as an answer to the last heartbeat.
    pub answer_ticks: u64,
}

#[derive(Debug)]
pub struct Quiescence {
    /// `None` for a group that never rests.
    limits: Option<Resting>,
    is_resting: bool,
    /// Since there was something to do, or since the group came to rest.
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

    /// Returns true if the group rests, and no answer is expected any more.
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

/// Whether the leader of an idle group may let it rest. Returns the members to tell. `is_up`: of a peer that is connected.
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

/// Whether a follower may rest, after this leader has said that the group does, with this last entry. What the follower's log has
/// beyond is of an earlier leader, and was never chosen.
pub fn may_follow(status: &Status, leader: NodeId, last: Index) -> bool {
    status.leader == Some(leader) && status.commit == last
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::tests::leader;

    const OWN: NodeId = NodeId(1);

    /// Of three voters, all entries up to 7 committed. `matched`: of the other two.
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

    /// Found by a seeded run under Paxos: a node had accepted an entry that was never chosen, and kept its keyspace awake for ever.
    #[test]
    fn a_follower_rests_with_more_than_its_leader_has() {
        let follower = status(Role::Follower, 8, [0, 0]);
        assert!(may_follow(&follower, OWN, Index(7)));
        assert!(!may_follow(&follower, OWN, Index(8)) && !may_follow(&follower, NodeId(2), Index(7)));
    }
}
