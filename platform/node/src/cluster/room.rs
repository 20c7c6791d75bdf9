//! Checks whether the members chosen for a new group have the resources to start a replica of it.
//!
//! The check runs before the group's creation is proposed, so that the client learns the reason for a
//! refusal. The check reserves nothing. If file descriptors have run out by the time the replica
//! starts, the replica waits until they are available. A member does not block the creation if it fails to
//! answer, or if its release is too old to understand the request.

use std::fmt;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_group::cluster::placement::Fitness;
use quorate_kv::levels;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::Cluster;
use crate::node::Shortage;
use crate::node::groups::FIRST_GROUP;

const TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct NoRoom {
    /// The member's name.
    member: String,
    pub shortage: Shortage,
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} cannot hold another replica: {}", self.member, self.shortage)
    }
}

impl Cluster {
    /// Returns how well a member, which may be this one, suits a new group.
    pub fn fitness_of(&self, member: u64) -> Fitness {
        let detector = self.node.peers.detector();
        match detector.condition_of(NodeId(member)) {
            _ if member != self.member() && !detector.is_up(NodeId(member)) => Fitness::Down,
            Some(condition) if condition.handicap.is_low_on_space => Fitness::LowOnSpace,
            _ => Fitness::Fit,
        }
    }

    /// Checks that each of `members` can start another replica.
    ///
    /// # Errors
    /// Fails if one of these members lacks the file descriptors for another replica. The error
    /// names the first such member, and is logged.
    pub async fn check_room(&self, members: &[u64]) -> Result<(), NoRoom> {
        let answers = join_all(members.iter().map(|&member| async move {
            self.shortage_of(member)
                .await
                .map(|shortage| NoRoom { member: self.members().name_of(member), shortage })
        }));
        let refusal = answers.await.into_iter().flatten().next();
        refusal.inspect(|refusal| tracing::warn!("{refusal}")).map_or(Ok(()), Err)
    }

    async fn shortage_of(&self, member: u64) -> Option<Shortage> {
        let node = &self.node;
        if member == self.member() {
            return node.shortage_for_new_group();
        }
        if node.level.get() < levels::ROOM_REQUESTS || !node.peers.is_reachable(NodeId(member)) {
            return None;
        }
        match node.peers.ask(FIRST_GROUP, NodeId(member), &PeerRequest::Room, TIMEOUT).await? {
            PeerResponse::Room { lacks_descriptors: true, .. } => Some(Shortage::Descriptors),
            PeerResponse::Room { lacks_threads: true, .. } => Some(Shortage::Threads),
            _ => None,
        }
    }

    /// Answers [`PeerRequest::Room`], which asks whether this member has the resources for one more replica.
    pub(super) fn room_here(&self) -> PeerResponse {
        let shortage = self.node.shortage_for_new_group();
        PeerResponse::Room {
            lacks_descriptors: shortage == Some(Shortage::Descriptors),
            lacks_threads: false,
        }
    }
}
