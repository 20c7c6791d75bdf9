//! Questions to the leader of a group.

use std::time::Duration;

use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::conditions::Deadline;
use super::{Replica, RequestError};

/// The delay between two attempts to ask the leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

impl Replica {
    /// Sends a question to the leader. If this member leads, `here` answers it.
    ///
    /// # Errors
    /// Fails if no leader has answered by the deadline, or if the group stops.
    pub async fn ask_leader(
        &self,
        ask: &PeerRequest,
        here: impl Fn() -> PeerResponse,
        deadline: Deadline,
    ) -> Result<PeerResponse, RequestError> {
        loop {
            let answer = match self.leadership.leader() {
                Some(leader) if leader == self.member() => Some(here()),
                Some(leader) => {
                    self.node.peers.ask(self.id, NodeId(leader), ask, self.node.answer_timeout()).await
                }
                None => None,
            };
            match answer {
                Some(PeerResponse::NotLeader | PeerResponse::Unsupported) | None => {}
                Some(answer) => return Ok(answer),
            }
            self.pause(RETRY_INTERVAL, deadline).await?;
        }
    }
}
