//! The questions that the detector answers. The more a wrong answer costs, the more patient the question is.
//!
//! | question | a suspected peer | a peer that is down | a dropout | asked by |
//! |---|---|---|---|---|
//! | `is_reachable` | no | no | yes | the status, guards |
//! | `is_connected` | yes | no | yes | calls between members |
//! | `is_responsive` | no | no | no | requests that have a choice of members |
//! | `is_up` | yes | no | no | requests that have no choice, the volumes |
//! | `is_alive` | yes | while others reach it | no | placement |
//! | `was_alive_within` | yes | for the given time | for the given time | lists of members for clients |
//!
//! All of them are about peers, and false for this member itself.

use quorate_protocol::{Membership, NodeId, Random};

use super::Detector;
use crate::GroupId;
use crate::condition::{Condition, Dropout, Handicap};
use crate::disk::Space;
use crate::peer::Peer;

impl Detector {
    /// Returns this member's condition as of the last tick.
    pub fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Returns the condition that a member has last announced.
    pub fn condition_of(&self, member: NodeId) -> Option<&Condition> {
        if member == self.own { Some(&self.condition) } else { self.peers.get(&member)?.condition.as_ref() }
    }

    pub fn dropout_of(&self, member: NodeId) -> Option<Dropout> {
        self.condition_of(member)?.dropout
    }

    /// Returns true while a write to this member's disk hangs, whether or not the member can drop out.
    pub fn is_disk_stalled(&self) -> bool {
        self.disk.waited_ms(self.now_ms) >= self.timing.failure_ms()
    }

    /// Returns true if this member's disk was full at the last tick.
    pub fn is_disk_full(&self) -> bool {
        self.disk.sample.space == Space::Full
    }

    /// Returns true if a link has been broken for so long that even a costly change of leader is justified.
    pub fn has_lastingly_broken_link(&self) -> bool {
        self.lastingly_broken_link.is_set
    }

    /// Returns true if nothing has arrived from any peer for an election timeout. This member's leaders must
    /// then send nothing: their heartbeats may still arrive, and would delay the election of successors until
    /// CheckQuorum, which takes up to twice as long.
    pub fn hears_nobody(&self) -> bool {
        self.hears_nobody
    }

    /// Returns true if this member is connected neither to a group's leader nor to a quorum of its voters.
    pub fn is_cut_off(&self, membership: &Membership, leader: Option<NodeId>) -> bool {
        let holds = |id| id == self.own || self.is_up(id);
        !leader.is_some_and(|leader| self.is_up(leader)) && !membership.has_write_quorum(holds)
    }

    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(Peer::is_connected)
    }

    pub fn is_reachable(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(Peer::is_reachable)
    }

    /// Returns true if a peer has stopped answering without having closed its connection.
    pub fn is_silent(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.has_timed_out)
    }

    /// To a member that has dropped out, no peer is up. Its users and its directory are outdated, so it must
    /// not relay requests.
    pub fn is_up(&self, peer: NodeId) -> bool {
        self.is_connected(peer) && self.dropout_of(peer).is_none() && self.condition.dropout.is_none()
    }

    pub fn is_responsive(&self, peer: NodeId) -> bool {
        self.is_up(peer) && self.is_reachable(peer)
    }

    pub fn is_alive(&self, peer: NodeId) -> bool {
        if self.is_connected(peer) {
            self.dropout_of(peer).is_none()
        } else {
            self.is_reached_by_others(peer)
        }
    }

    /// A peer that has closed its connection has ended, and gets no grace period.
    pub fn was_alive_within(&self, peer: NodeId, grace_ms: u64) -> bool {
        let may_return = |it: &Peer| it.has_timed_out || it.is_connected();
        self.is_alive(peer)
            || self.peers.get(&peer).is_some_and(|it| may_return(it) && self.now_ms - it.seen_ms < grace_ms)
    }

    pub(super) fn is_reached_by_others(&self, peer: NodeId) -> bool {
        let reachable = self.peers.values().filter(|other| other.is_reachable());
        self.peers.contains_key(&peer)
            && reachable.filter_map(|other| other.condition.as_ref()).any(|it| it.reached.contains(&peer))
    }

    /// Returns true if a member, which may be this one, takes part in its groups and is not low on space.
    pub fn has_space(&self, member: NodeId) -> bool {
        self.handicap_of(member).is_some_and(|handicap| !handicap.is_low_on_space)
    }

    /// Returns a member's handicap, or `None` unless the member is known to take part in its groups.
    pub(super) fn handicap_of(&self, member: NodeId) -> Option<Handicap> {
        let condition = self.condition_of(member).filter(|it| it.dropout.is_none())?;
        (member == self.own || self.is_connected(member)).then_some(condition.handicap)
    }

    pub fn has_withdrawn(&self, member: NodeId, group: GroupId) -> bool {
        self.condition_of(member).is_some_and(|condition| condition.has_withdrawn(group))
    }

    /// Returns true if a peer's replica of a group exchanges messages with the local one.
    pub fn is_replicating(&self, peer: NodeId, group: GroupId) -> bool {
        self.is_connected(peer) && !self.has_withdrawn(peer, group) && !self.has_withdrawn(self.own, group)
    }

    /// Chooses the peer to which a request for a group is relayed: the first of the healthiest `replicas`.
    pub fn choose_replica(&self, group: GroupId, replicas: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        replicas.filter(|peer| self.is_up(*peer) && !self.has_withdrawn(*peer, group)).min_by_key(|peer| {
            let (is_diverged, handicap) =
                self.condition_of(*peer).map(|it| it.rank(group)).unwrap_or_default();
            (is_diverged, !self.is_reachable(*peer), handicap)
        })
    }

    /// Returns true if a peer is at least as fit to lead a group as this member.
    pub fn can_lead(&self, peer: NodeId, group: GroupId) -> bool {
        self.is_responsive(peer)
            && !self.has_withdrawn(peer, group)
            && self.condition_of(peer).is_none_or(|it| it.rank(group) <= self.condition.rank(group))
    }

    /// Returns the follower that should take a group's leadership from this member, if one is fitter.
    /// Followers of equal fitness share the groups.
    pub fn successor(&self, group: GroupId, followers: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let ranked = followers.filter(|peer| self.can_lead(*peer, group)).filter_map(|peer| {
            let tie_break = Random::new(peer.0 ^ u64::from(group) << 32).next_u64();
            Some((self.condition_of(peer)?.rank(group), tie_break, peer))
        });
        ranked.min().filter(|(rank, ..)| *rank < self.condition.rank(group)).map(|(.., peer)| peer)
    }
}
