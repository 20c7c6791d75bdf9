//! A group's *target*: the members that the group ought to have.
//!
//! The target is replicated separately from the consensus core's membership: the first group's target is in
//! the cluster's table of members, and the targets of all other groups are in the directory. There are two
//! reasons. A core knows only ids and quorums, not names, URLs or the rules for refusing a change. And the
//! steps of a change may have to wait, or be continued by the next leader. While target and membership
//! differ, only the membership defines a quorum.
//!
//! The cluster's observers are learners in the first group and in the system groups. They need replicas of
//! these, because requests read the directory, the users and the catalog of topics locally.

use alloc::vec::Vec;

use quorate_kv::{GroupKind, Members, Meta, is_system_group};
use quorate_protocol::{Membership, NodeId, PeerStatus, Status};

use crate::GroupId;

/// The maximum number of log entries by which a learner may lag when it is promoted to voter.
const MAX_LAG: u64 = 100;

/// The desired membership of a group. The default value requests no change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    members: Membership,
    /// Whether new voters join as learners until they have caught up. It is false in the first group, where
    /// the operator decides whether a member joins as a learner.
    learners_first: bool,
    /// True if the cluster has observers. Its voters are then chosen automatically, and may fail meanwhile.
    pub(crate) has_observers: bool,
    /// The learners that are joining. A move settles only once they have the data.
    joining: Vec<NodeId>,
    /// True if the directory records a move of this group. The directory must then be told when this target
    /// membership is reached.
    pub(crate) is_moving: bool,
    /// The applied index of the first group when this target membership was read from the directory. Targets
    /// can arrive out of order, so a target never replaces another that has a higher `version`.
    pub version: u64,
}

impl Target {
    /// Returns the desired membership of the first group, according to the members table.
    pub fn of_members(table: &Members) -> Self {
        let learners = table.learners().chain(table.observers()).map(NodeId);
        let members = Membership::new(table.quorum_voters().map(NodeId), learners);
        Target { members, has_observers: table.has_observers(), ..Target::default() }
    }

    /// Returns the target (desired membership) of a group other than the first, or `None` if the group is
    /// deleted. The target comes from the directory in `first`, the first group's state. Call this after a
    /// linearizable read of the first group: a stale directory could name members that have removed their
    /// replicas.
    pub fn of_directory(first: &Meta, group: GroupId) -> Option<Self> {
        let (name, listed) = first.directory.as_deref()?.iter().find(|(_, listed)| listed.id == group)?;
        let table = &first.members;
        let replicas = || listed.replicas.iter().copied().map(NodeId);
        // A new system group may have few of the voters yet. Until it has most, all its replicas vote.
        let has_observers = table.has_observers()
            && name.strip_prefix(GroupKind::of(name).name("").as_str()).is_some_and(is_system_group)
            && 2 * replicas().filter(|node| table.is_voter(node.0)).count() > table.quorum_voters().count();
        let votes = |node: &NodeId| !has_observers || table.is_voter(node.0);
        Some(Target {
            members: Membership::new(replicas().filter(votes), replicas()),
            has_observers,
            joining: listed.joining.iter().copied().map(NodeId).filter(|node| !votes(node)).collect(),
            learners_first: true,
            is_moving: !listed.is_settled(),
            version: first.applied_index,
        })
    }

    /// Returns the membership that the group has once this `Target` is reached. Its write quorum is that of
    /// `present`, capped at the number of voters.
    pub fn membership(&self, present: &Membership) -> Membership {
        with_quorum_of(self.members.clone(), present)
    }

    pub fn is_reached(&self, present: &Membership) -> bool {
        self.membership(present) == *present
    }

    /// Returns the membership that a leader should propose next on the way to this desired membership. New
    /// voters stay learners until all of them have caught up, so a group never waits for a voter without
    /// data. Even then, the membership stays as it is until a quorum of the target's voters is responding.
    pub(crate) fn next_membership(&self, status: &Status) -> Membership {
        let present = &status.membership;
        let is_new = |node: &NodeId| self.learners_first && !present.is_voter(*node);
        let new: Vec<NodeId> = self.members.voters().nodes().iter().copied().filter(is_new).collect();
        let answers = |node| !status.peers.iter().any(|peer| peer.node == node && !peer.active);
        let would_stall = (self.learners_first || self.has_observers)
            && self.membership(present).tolerance(answers).is_none();
        match new.iter().all(|node| has_caught_up(status, *node)) {
            true if would_stall => present.clone(),
            true if self.leaves_no_successor(status) => {
                let voters = self.members.voters().nodes().iter().copied().chain([status.id]);
                with_quorum_of(Membership::new(voters, self.members.nodes()), present)
            }
            true => self.membership(present),
            false => {
                let voters = present.voters().nodes().iter().copied();
                with_quorum_of(Membership::new(voters, self.members.nodes()), present)
            }
        }
    }

    /// Returns true if all voters are replaced at once. The leader then keeps its vote for one more step,
    /// since it can transfer its leadership only to a voter.
    fn leaves_no_successor(&self, status: &Status) -> bool {
        let voters = self.members.voters().nodes();
        status.membership.is_voter(status.id)
            && !voters.is_empty()
            && !voters.iter().any(|node| status.membership.is_voter(*node))
    }

    /// Returns true if a joining member that is to stay a learner has not caught up yet.
    pub(crate) fn has_lagging_learner(&self, status: &Status) -> bool {
        !self.joining.iter().all(|node| has_caught_up(status, *node))
    }

    /// Chooses the peer that takes over from a departing leader. Among the active voters that stay in the
    /// group, it is the one with the longest log.
    pub fn successor(&self, present: &Membership, peers: &[PeerStatus]) -> Option<NodeId> {
        let stays = |peer: &&PeerStatus| {
            peer.active && self.members.is_voter(peer.node) && present.is_voter(peer.node)
        };
        peers.iter().filter(stays).max_by_key(|peer| peer.matched).map(|peer| peer.node)
    }
}

fn has_caught_up(status: &Status, learner: NodeId) -> bool {
    let enough = |peer: &PeerStatus| peer.active && peer.matched.0 + MAX_LAG >= status.last.index.0;
    status.membership.learners().contains(&learner)
        && status.peers.iter().any(|peer| peer.node == learner && peer.matched.0 > 0 && enough(peer))
}

fn with_quorum_of(membership: Membership, present: &Membership) -> Membership {
    let voters = u32::try_from(membership.voters().nodes().len()).unwrap_or(u32::MAX);
    membership.with_write_quorum(present.write_quorum().min(voters))
}

#[cfg(test)]
pub(crate) mod tests {
    use quorate_protocol::{Ballot, Index, LogId, Role};

    use super::*;

    pub fn members(voters: &[u64], learners: &[u64]) -> Membership {
        Membership::new(voters.iter().copied().map(NodeId), learners.iter().copied().map(NodeId))
    }

    pub fn target(voters: &[u64]) -> Target {
        Target { members: members(voters, &[]), learners_first: true, ..Target::default() }
    }

    /// Returns the status of member 1 as the leader of voters 1 to 3. It has 500 entries, all committed.
    /// `matched` has the match indexes of its peers, starting with member 2.
    pub fn leader(learners: &[u64], matched: &[u64]) -> Status {
        let peer = |(id, &matched)| PeerStatus {
            node: NodeId(id),
            matched: Index(matched),
            next: Index(matched + 1),
            active: true,
        };
        Status {
            id: NodeId(1),
            role: Role::Leader,
            promised: Ballot::default(),
            leader: Some(NodeId(1)),
            base: LogId::default(),
            last: LogId { index: Index(500), ..LogId::default() },
            commit: Index(500),
            membership: members(&[1, 2, 3], learners),
            held: LogId::default(),
            repairing: false,
            peers: (2..).zip(matched).map(peer).collect(),
            timer: (0, 0),
        }
    }

    #[test]
    fn new_voters_learn_first() {
        let next =
            |learners, matched| target(&[2, 3, 4]).next_membership(&leader(learners, &[500, 500, matched]));
        let learning = members(&[1, 2, 3], &[4]);
        assert_eq!(next(&[], 0), learning);
        assert_eq!(next(&[4], 0), learning);
        assert_eq!(next(&[4], 399), learning, "too far behind");
        assert_eq!(next(&[4], 400), members(&[2, 3, 4], &[]));
        assert_eq!(
            target(&[2, 3]).next_membership(&leader(&[4], &[])),
            members(&[2, 3], &[]),
            "nobody has to learn"
        );
    }

    #[test]
    fn a_leader_keeps_its_vote_until_a_successor_has_one() {
        let all_new = target(&[4, 5, 6]);
        let mut status = leader(&[4, 5, 6], &[500; 5]);
        status.membership = all_new.next_membership(&status);
        assert_eq!(status.membership, members(&[1, 4, 5, 6], &[]));
        assert!(all_new.successor(&status.membership, &status.peers).is_some());
        assert_eq!(all_new.next_membership(&status), all_new.members);
    }

    #[test]
    fn the_voters_stay_while_the_new_ones_would_have_no_quorum() {
        let mut status = leader(&[], &[500, 500]);
        status.peers[1].active = false;
        assert_eq!(target(&[1, 3]).next_membership(&status), status.membership);
        assert_eq!(target(&[1, 2]).next_membership(&status), members(&[1, 2], &[]));
    }

    #[test]
    fn observers_stay_learners_while_a_successor_catches_up() {
        let system =
            Target { members: members(&[1, 2, 4], &[3, 5]), joining: [NodeId(5)].into(), ..target(&[]) };
        let behind = leader(&[4, 5], &[500, 500, 7, 0]);
        assert_eq!(system.next_membership(&behind), behind.membership);
        assert!(system.has_lagging_learner(&behind));
        let current = leader(&[4, 5], &[500; 4]);
        assert_eq!(system.next_membership(&current), system.members);
        assert!(!system.has_lagging_learner(&current));
    }

    #[test]
    fn chosen_voters_that_have_failed_do_not_take_over() {
        let first =
            Target { members: members(&[1, 4, 5], &[2, 3]), has_observers: true, ..Target::default() };
        let mut status = leader(&[4, 5], &[500; 4]);
        assert_eq!(first.next_membership(&status), first.members);
        status.peers[2..].iter_mut().for_each(|peer| peer.active = false);
        assert_eq!(first.next_membership(&status), status.membership);
    }

    #[test]
    fn the_write_quorum_is_kept_while_there_are_enough_voters() {
        let all = [1, 2, 3, 4, 5];
        let present = members(&all, &[]).with_write_quorum(4);
        assert_eq!(
            [5, 4, 3].map(|count| target(&all[..count]).membership(&present).write_quorum()),
            [4, 4, 3]
        );
        assert_eq!(target(&all).membership(&members(&[1], &[])).write_quorum(), 0);
    }
}
