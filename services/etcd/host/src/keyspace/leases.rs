//! Leases: the leader tracks their deadlines, and revokes them when they expire.
//!
//! Only the leader has the deadlines (see [`Lessor`](quorate_keyspace::Lessor)). The other members forward
//! keep-alives and time-to-live queries to it. The leader revokes expired leases by commands through the log.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_keyspace::Input;
use quorate_kv::LeaseId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::{KeyspaceReplica, api_error};
use quorate_node::replica::conditions::Deadline;

const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of expired leases that are revoked per `EXPIRY_INTERVAL`.
const MAX_REVOKED: usize = 1000;

/// The delay between two attempts to ask the leader about a lease.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

impl KeyspaceReplica {
    /// Renews a lease if this member is the leader. Returns the answer to [`PeerRequest::LeaseRenew`].
    pub fn renew_here(&self, id: LeaseId) -> PeerResponse {
        let lessor = &mut self.machine.lock().kind.lessor;
        if !lessor.is_leading() {
            return PeerResponse::NotLeader;
        }
        match lessor.renew(id, self.node.now_ms()) {
            Some(ttl) => {
                self.shared.metrics.leases_renewed.inc();
                PeerResponse::Renewed { ttl }
            }
            None => PeerResponse::NotFound,
        }
    }

    /// Looks up a lease's remaining time if this member is the leader. Serves
    /// [`PeerRequest::LeaseRemaining`].
    pub fn remaining_here(&self, id: LeaseId) -> PeerResponse {
        let lessor = &self.machine.lock().kind.lessor;
        if !lessor.is_leading() {
            return PeerResponse::NotLeader;
        }
        match lessor.remaining(id, self.node.now_ms()) {
            Some((remaining, granted)) => PeerResponse::Remaining { remaining, granted },
            None => PeerResponse::NotFound,
        }
    }

    /// Renews a lease. Returns its time to live in seconds, or `None` if there is no such lease.
    ///
    /// # Errors
    /// Fails if no leader answers within the request timeout.
    pub async fn renew(&self, id: LeaseId) -> Result<Option<i64>, ApiError> {
        let (ask, deadline) = (PeerRequest::LeaseRenew { id }, self.replica.deadline(None));
        match self.ask_lessor(id, &ask, |group| group.renew_here(id), deadline).await? {
            PeerResponse::Renewed { ttl } => Ok(Some(ttl)),
            _ => Ok(None),
        }
    }

    /// Returns a lease's remaining and granted time to live in seconds, or `None` if there is no such lease.
    ///
    /// # Errors
    /// Fails if no leader answers before the deadline.
    pub async fn remaining(&self, id: LeaseId, deadline: Deadline) -> Result<Option<(i64, i64)>, ApiError> {
        let ask = PeerRequest::LeaseRemaining { id };
        match self.ask_lessor(id, &ask, |group| group.remaining_here(id), deadline).await? {
            PeerResponse::Remaining { remaining, granted } => Ok(Some((remaining, granted))),
            _ => Ok(None),
        }
    }

    /// Asks the leader about a lease, and repeats the question until the answer is reliable. The member that
    /// answers must still be the leader afterwards, because a deposed leader could renew a lease that its
    /// successor lets expire. `NotFound` is accepted only if this member's state lacks the lease too, because
    /// the leader may just not have applied the grant yet.
    async fn ask_lessor(
        &self,
        id: LeaseId,
        ask: &PeerRequest,
        here: impl Fn(&KeyspaceReplica) -> PeerResponse,
        deadline: Deadline,
    ) -> Result<PeerResponse, ApiError> {
        loop {
            let leadership = (self.replica.leadership.round(), self.replica.leadership.leader());
            let answer = self.replica.ask_leader(ask, || here(self), deadline).await.map_err(api_error)?;
            self.confirm_read_by(deadline).await?;
            let is_same_leader =
                leadership == (self.replica.leadership.round(), self.replica.leadership.leader());
            let is_uncertain = answer == PeerResponse::NotFound && self.state.read().lease_ttl(id).is_some();
            if is_same_leader && !is_uncertain {
                return Ok(answer);
            }
            self.pause(RETRY_INTERVAL, deadline).await?;
        }
    }
}

/// Revokes expired leases for as long as the member runs.
pub async fn run_expiry(group: Arc<KeyspaceReplica>) {
    let mut interval = tokio::time::interval(EXPIRY_INTERVAL);
    loop {
        if !group.machine.lock().kind.lessor.has_leases() {
            group.leases_due.notified().await;
        }
        interval.tick().await;
        group.machine.submit(Input::ExpireLeases(MAX_REVOKED));
    }
}
