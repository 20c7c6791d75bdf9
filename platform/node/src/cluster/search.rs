//! Finds a replica of a group on another member.

use quorate_kv::DirectoryEntry;
use quorate_protocol::NodeId;

use super::Cluster;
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
}
