//! Finds a replica of a group on another member.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::DirectoryEntry;
use quorate_protocol::NodeId;
use quorate_wire::PeerRequest;

use super::Cluster;
use crate::node::groups::GroupId;
use crate::node::rpc::{Answer, CallError, Interface};

/// Returns the other members that serve a group. The list is rotated by an amount that depends on the ids of
/// this member and of the group, to spread the load.
pub fn by_preference(group: &DirectoryEntry, own: u64) -> Vec<NodeId> {
    let mut members: Vec<NodeId> = group.serving().filter(|member| *member != own).map(NodeId).collect();
    if let Some(turn) = own.wrapping_add(group.id.into()).checked_rem(members.len() as u64) {
        members.rotate_left(turn as usize);
    }
    members
}

impl Cluster {
    /// Tries the other members that serve `group` in turn, and sends the request to the first that can be
    /// reached. A request that may have arrived is not sent again.
    ///
    /// # Errors
    /// Fails if no member can be reached, or if a member may have received the request but does not answer.
    pub async fn call_replica<I: Interface>(
        &self,
        group: &DirectoryEntry,
        request: &I::Request,
    ) -> Result<Answer<I>, CallError> {
        for member in by_preference(group, self.member()) {
            match self.rpc.call::<I>(member.0, request).await {
                Err(CallError::NotSent) => {}
                result => return result,
            }
        }
        Err(CallError::NotSent)
    }

    /// Sends an encoded [transaction](quorate_group::transactions) message to the leader of group `to`. One
    /// of the group's replicas forwards it, either on this member or on a connected member. The message may
    /// be lost. Returns false if the group has been deleted, so that retrying is pointless.
    pub fn send_commit(&self, to: GroupId, message: Bytes) -> bool {
        let request = PeerRequest::Commit { message, to_leader: true };
        let replica = if to == self.first.id {
            Some(Arc::clone(&self.first))
        } else {
            let directory = self.directory();
            let Some((_, entry)) = directory.iter().find(|(_, entry)| entry.id == to) else {
                return to > directory.last_id();
            };
            let own = self.first.other(to).filter(|_| entry.serving().any(|it| it == self.member()));
            let peers = &self.node.peers;
            if own.is_none()
                && let Some(member) =
                    by_preference(entry, self.member()).into_iter().find(|it| peers.is_connected(*it))
            {
                peers.notify(to, member, &request);
            }
            own
        };
        if let Some(machine) = replica.and_then(|replica| replica.machine()) {
            machine.answer(request);
        }
        true
    }
}
