//! The gRPC service `Lease`: grants, revocations and keep-alives.

use std::pin::Pin;
use std::sync::Arc;

use quorate_api::ApiError;
use quorate_api::convert::lease::{TTL_NO_LEASE, grant, min_ttl_seconds};
use quorate_api::limits::in_etcds_words;
use quorate_api::proto::etcdserverpb as pb;
use quorate_kv::{Applied, Command, LeaseId, Outcome};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::admission::{Caller, Service};
use super::credentials::StreamCredentials;
use super::guards::is_forced;
use super::pacing::paced;
use crate::keyspace::users::Users;
use crate::keyspace::{KeyspaceReplica, StateMachine};

/// The maximum number of lease renewals on one stream that are in progress, or whose answers the client has
/// not read yet.
const MAX_RENEWALS: usize = 64;

impl Caller<'_> {
    /// Returns a random positive lease id.
    fn choose_lease_id(&self) -> LeaseId {
        ((quorate_node::entropy() >> 1) as i64).max(1)
    }

    async fn grant(&self, request: &pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse, ApiError> {
        let (asked, ttl) = grant(request, min_ttl_seconds(self.config().election_timeout_ms))?;
        let id = asked.unwrap_or_else(|| self.choose_lease_id());
        let Applied { revision, outcome, .. } = self.propose(&Command::LeaseGrant { id, ttl }).await?;
        outcome?;
        let header = Some(self.answering().header(revision));
        Ok(pb::LeaseGrantResponse { header, id, ttl, error: String::new() })
    }

    fn check_lease_read(&self, state: &StateMachine, id: LeaseId) -> Result<(), ApiError> {
        let users = self.as_node().users();
        users.check(self.principal()?, |auth, principal| state.check_lease_read_under(auth, principal, id))
    }

    async fn time_to_live(&self, id: LeaseId, keys: bool) -> Result<pb::LeaseTimeToLiveResponse, ApiError> {
        self.confirm_read().await?;
        let remaining = self.as_node().remaining(id, self.deadline()).await?;
        let (revision, lease) = {
            let state = self.state();
            if keys {
                self.check_lease_read(&state, id)?;
            }
            (state.revision(), state.lease(id))
        };
        let header = Some(self.answering().header(revision));
        Ok(match (remaining, lease) {
            (Some((ttl, granted_ttl)), Some(lease)) => {
                let keys = if keys { lease.keys } else { Vec::new() };
                pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }
            }
            _ => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: TTL_NO_LEASE,
                granted_ttl: 0,
                keys: Vec::new(),
            },
        })
    }
}

async fn keep_alive(
    group: &KeyspaceReplica,
    caller: &StreamCredentials,
    id: LeaseId,
    is_forced: bool,
) -> Result<pb::LeaseKeepAliveResponse, ApiError> {
    let users = group.users();
    if !matches!(users, Users::None) {
        let principal = caller.identify(group)?;
        users.check(&principal, |auth, user| {
            auth.renew(user)?;
            group.state.read().check_lease_write_under(auth, user, id)
        })?;
    }
    // As in etcd, the response header has the revision from before the renewal.
    let header = Some(group.answering().header(group.revision()));
    let ttl = group.renew(id).await?.unwrap_or(0);
    group.check_not_moved(is_forced)?;
    Ok(pb::LeaseKeepAliveResponse { header, id, ttl })
}

#[async_trait]
impl pb::lease_server::Lease for Service {
    type LeaseKeepAliveStream =
        Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let is_forced = is_forced(&request);
        let (mut caller, request) = self.admit(request)?;
        caller.admit_copy(is_forced).await?;
        Ok(Response::new(caller.grant(&request).await?))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let is_forced = is_forced(&request);
        let (mut caller, pb::LeaseRevokeRequest { id }) = self.admit(request)?;
        caller.admit_copy(is_forced).await?;
        if caller.as_node().closed_by().is_some() {
            // In a closed keyspace, the rights to the lease's keys are checked only by this member, before it
            // proposes the command. So the local replica must be current.
            caller.confirm_read().await?;
        }
        let Applied { revision, outcome, .. } = caller.propose(&Command::LeaseRevoke { id }).await?;
        match outcome.map_err(ApiError::from)? {
            Outcome::LeaseRevoke => {
                let header = Some(caller.answering().header(revision));
                Ok(Response::new(pb::LeaseRevokeResponse { header }))
            }
            _ => Err(Status::internal("the state machine answered another request")),
        }
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let credentials = StreamCredentials::of(&request);
        let is_forced = is_forced(&request);
        let (caller, requests) = self.admit_stream(request)?;
        let (renewals, stream) = mpsc::channel(MAX_RENEWALS);
        let group = Arc::clone(caller.as_node());
        let mut requests = paced(&group, &credentials, "renewals", requests);
        tokio::spawn(async move {
            let mut draining = std::pin::pin!(group.replica.shutdown.draining());
            loop {
                let request = tokio::select! {
                    request = requests.next() => request,
                    () = &mut draining => Some(Err(ApiError::Stopped.status())),
                };
                let Some(request) = request else { return };
                let is_last = request.is_err();
                let (group, credentials) = (Arc::clone(&group), credentials.clone());
                // Several leases are renewed at once. Their answers are sent in the order of the requests.
                let renewal = tokio::spawn(async move {
                    let request = request.map_err(in_etcds_words)?;
                    keep_alive(&group, &credentials, request.id, is_forced).await.map_err(Status::from)
                });
                if renewals.send(renewal).await.is_err() || is_last {
                    return;
                }
            }
        });
        let answer = |renewal: JoinHandle<_>| async {
            renewal.await.unwrap_or_else(|_| Err(ApiError::Stopped.into()))
        };
        Ok(Response::new(Box::pin(ReceiverStream::new(stream).then(answer))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::LeaseTimeToLiveRequest { id, keys }) = self.admit(request)?;
        let answer = caller.time_to_live(id, keys).await?;
        caller.as_node().check_not_moved(is_forced)?;
        Ok(Response::new(answer))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, _) = self.admit(request)?;
        caller.confirm_read().await?;
        caller.as_node().check_not_moved(is_forced)?;
        let state = caller.state();
        // Listing leases needs read permission for all their keys: otherwise the caller could
        // tell which keys exist.
        for (id, _) in state.leases() {
            caller.check_lease_read(&state, id)?;
        }
        let leases = state.leases().map(|(id, _)| pb::LeaseStatus { id }).collect();
        let header = Some(caller.answering().header(state.revision()));
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases }))
    }
}
