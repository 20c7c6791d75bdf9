//! Finds a replica of a group on another member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kv::DirectoryEntry;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::Cluster;
use crate::node::groups::GroupId;
use crate::node::rpc::{Answer, CallError, Interface};

/// How long `relay_commit` waits for a member to reply that it runs no replica of the target group. Only
/// after such a reply is the next member tried.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the other members that serve a group. The list is rotated by an amount that depends on the ids of
/// this member and of the group, to spread the load. The other sources of a move follow as a last resort.
pub fn by_preference(group: &DirectoryEntry, own: u64) -> Vec<NodeId> {
    let mut members: Vec<NodeId> = group.serving().filter(|member| *member != own).map(NodeId).collect();
    if let Some(turn) = own.wrapping_add(group.id.into()).checked_rem(members.len() as u64) {
        members.rotate_left(turn as usize);
    }
    let others = group.contacts(|_| false).into_iter().skip(group.serving().count());
    members.extend(others.filter(|member| *member != own).map(NodeId));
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
        let mut members = by_preference(group, self.member());
        while let Some(member) = self.node.peers.take_replica(group.id, &mut members) {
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
        let replica = if to == self.first.id {
            Some(Arc::clone(&self.first))
        } else {
            let directory = self.directory();
            let Some((_, entry)) = directory.iter().find(|(_, entry)| entry.id == to) else {
                return to > directory.last_id();
            };
            let is_listed = entry.serving().any(|it| it == self.member());
            let own = self.first.other(to).filter(|replica| is_listed && !replica.is_withdrawn());
            if own.is_none() {
                self.relay_commit(to, by_preference(entry, self.member()), message);
                return true;
            }
            own
        };
        if let Some(machine) = replica.and_then(|replica| replica.machine()) {
            machine.answer(PeerRequest::Commit { message, to_leader: true });
        }
        true
    }

    /// Sends a transaction's message to the first of `members` that runs a replica of group `to`. The next
    /// member is tried only after a refusal, so the message arrives at most once.
    pub fn relay_commit(&self, to: GroupId, mut members: Vec<NodeId>, message: Bytes) {
        let peers = Arc::clone(&self.node.peers);
        let request = PeerRequest::Commit { message, to_leader: true };
        self.node.runtime.spawn(async move {
            while let Some(member) = peers.take_replica(to, &mut members) {
                let answer = peers.ask(to, member, &request, REFUSAL_TIMEOUT).await;
                if !matches!(answer, Some(PeerResponse::Unsupported)) {
                    return;
                }
            }
        });
    }
}
