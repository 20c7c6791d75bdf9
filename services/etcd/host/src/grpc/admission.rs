//! Admission, the only path from a gRPC call to a group.
//!
//! [`Service`] keeps its group private. A handler reaches the group only through a [`Caller`], which it gets
//! from [`Service::admit`] or [`Service::admit_stream`], so that no call can skip the checks. etcd makes the
//! same checks in the same order (`server/etcdserver/api/v3rpc/interceptor.go`): a learner refuses almost all
//! calls; a member without a leader refuses calls with `hasleader: true` in their metadata; a write must not
//! be too large for a log entry; the caller must have the rights that [`needs`](super::needs) lists. The
//! client's deadline is read here, too.

use std::sync::Arc;
use std::time::Duration;

use http::{Extensions, HeaderMap, HeaderName};
use parking_lot::RwLockReadGuard;
pub use quorate_admin::Admission;
use quorate_admin::protection::{Cleared, Unchecked};
use quorate_admin::{Reach, audit};
use quorate_api::ApiError;
use quorate_api::convert::Answering;
use quorate_api::limits::check_write_size;
use quorate_api::proto::{self, etcdserverpb as pb};
use quorate_kv::{Applied, Command, GroupKind, Members, Principal};
use tokio::time::Instant;
use tonic::Request;

use super::credentials;
use super::needs::{Need, Protected};
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::StateMachine;
use crate::keyspace::authenticator::Authenticator;
use crate::keyspace::routes::Keyspaces;
use crate::keyspace::users::Users;
use quorate_config::Config;
use quorate_node::replica::conditions::Deadline;
use quorate_node::replica::leadership::Leadership;

static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The timeout that stands in for "no deadline". It is longer than any client waits.
const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// The handler of all gRPC services for one keyspace. It is cheap to clone.
#[derive(Clone)]
pub struct Service {
    group: Arc<KeyspaceReplica>,
}

/// The context of a call that has passed admission: its keyspace, its deadline and the caller's identity.
#[derive(Clone)]
pub struct Caller<'s> {
    group: &'s Arc<KeyspaceReplica>,
    admission: Admission,
}

/// The properties of a unary request that its admission depends on.
pub trait UnaryRequest: Protected {
    /// Returns true if a learner (a non-voting member) serves the request.
    fn is_for_learners(&self) -> bool {
        false
    }

    /// Returns true if a voter that has dropped out serves the request.
    fn is_for_dropouts(&self) -> bool {
        self.is_for_learners()
    }

    /// Checks the size of the request.
    ///
    /// # Errors
    /// Fails if the request is a write that is too large for the log.
    fn check_size(&self, max_request_bytes: usize) -> Result<(), ApiError> {
        let _ = max_request_bytes;
        Ok(())
    }
}

macro_rules! unary {
    ($package:ident, writes: $($write:ident),*; others: $($other:ident),* $(,)?) => {
        $(impl UnaryRequest for proto::$package::$write {
            fn check_size(&self, max_request_bytes: usize) -> Result<(), ApiError> {
                check_write_size(self, max_request_bytes)
            }
        })*
        $(impl UnaryRequest for proto::$package::$other {})*
    };
}

unary! {
    etcdserverpb,
    writes: PutRequest, DeleteRangeRequest, TxnRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
        AuthUserGrantRoleRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthenticateRequest;
    others: CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseLeasesRequest,
        MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest, MemberPromoteRequest,
        AlarmRequest, DefragmentRequest, HashRequest, HashKvRequest, MoveLeaderRequest, DowngradeRequest,
        AuthEnableRequest, AuthDisableRequest, AuthStatusRequest, AuthUserGetRequest, AuthUserListRequest,
        AuthUserDeleteRequest, AuthUserRevokeRoleRequest, AuthRoleGetRequest, AuthRoleListRequest,
        AuthRoleDeleteRequest, AuthRoleRevokePermissionRequest,
}

unary! { v3lockpb, writes: LockRequest, UnlockRequest; others: }
unary! {
    v3electionpb,
    writes: CampaignRequest, ProclaimRequest, ResignRequest;
    others: LeaderRequest,
}

unary! {
    quorate,
    writes: ;
    others: KeyspaceCreateRequest, KeyspaceListRequest, KeyspaceSetRequest, KeyspaceDeleteRequest,
        KeyspaceMoveRequest, NodeListRequest, NodeSetRequest, ReplicasSetRequest, RecoverRequest,
        KeyspaceAccessGetRequest, KeyspaceAccessSetRequest, LogOutRequest,
}

/// With this list, a client finds the members that still serve.
impl UnaryRequest for pb::MemberListRequest {
    fn is_for_dropouts(&self) -> bool {
        !self.linearizable
    }
}

impl UnaryRequest for pb::RangeRequest {
    fn is_for_learners(&self) -> bool {
        self.serializable
    }
}

impl UnaryRequest for pb::StatusRequest {
    fn is_for_learners(&self) -> bool {
        true
    }
}

impl UnaryRequest for proto::quorate::ClusterStatusRequest {
    fn is_for_learners(&self) -> bool {
        true
    }
}

impl UnaryRequest for pb::SnapshotRequest {
    fn is_for_learners(&self) -> bool {
        true
    }
}

fn requires_leader(headers: &HeaderMap) -> bool {
    headers.get(&HAS_LEADER).is_some_and(|value| value == "true")
}

impl Service {
    pub fn new(group: Arc<KeyspaceReplica>) -> Self {
        Service { group }
    }

    /// Admits a unary call.
    ///
    /// # Errors
    /// Fails if this member is a learner and the request is not one that learners serve, or if the client
    /// requires a leader and there is none. Also fails if the request is too large, or if the caller may not
    /// make it.
    pub fn admit<T: UnaryRequest>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        let caller =
            self.admit_message(request.metadata().as_ref(), request.extensions(), request.get_ref())?;
        caller.audit(&request);
        Ok((caller, request.into_inner()))
    }

    /// Like `admit`, for a request that has bypassed the gRPC library, such as a batched request.
    ///
    /// # Errors
    /// Fails in the same cases as [`admit`](Self::admit).
    pub fn admit_message(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
        request: &impl UnaryRequest,
    ) -> Result<Caller<'_>, ApiError> {
        let is_local =
            request.is_for_learners() || request.is_for_dropouts() && !self.group.replica.is_learner();
        let admission = self.admit_headers(headers, extensions, is_local)?;
        request.check_size(self.group.node.config.max_request_bytes)?;
        let caller = Caller { group: &self.group, admission };
        caller.check(request.need())?;
        Ok(caller)
    }

    /// Admits a call with a stream in either direction. Learners serve no such calls.
    ///
    /// # Errors
    /// Fails if this member is a learner, if the client requires a leader and there is none, or if the caller
    /// may not make the call.
    pub fn admit_stream<T: Protected>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        let headers: &HeaderMap = request.metadata().as_ref();
        // etcd's client cancels such a stream only on this error, and reopens it forever on others.
        if requires_leader(headers) && self.group.replica.is_withdrawn() {
            return Err(ApiError::NoLeader);
        }
        let admission = self.admit_headers(headers, request.extensions(), false)?;
        let caller = Caller { group: &self.group, admission };
        caller.check(request.get_ref().need())?;
        caller.audit(&request);
        Ok((caller, request.into_inner()))
    }

    /// Runs the admission checks that do not depend on the request's message.
    ///
    /// # Errors
    /// Fails if this member is a learner or has dropped out, unless `is_for_learners` is true. Also fails if
    /// the client requires a leader and there is none.
    pub fn admit_headers(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
        is_for_learners: bool,
    ) -> Result<Admission, ApiError> {
        if !is_for_learners && self.group.replica.is_learner() {
            return Err(ApiError::NotSupportedForLearner);
        }
        if !is_for_learners && self.group.replica.is_withdrawn() {
            return Err(ApiError::DroppedOut);
        }
        let requires_leader = requires_leader(headers);
        if requires_leader && self.group.replica.leadership.leader().is_none() {
            return Err(ApiError::NoLeader);
        }
        let mut principal = self.group.identify(|| credentials::of(headers, extensions));
        let mut is_cleared = extensions.get::<Cleared>().is_some();
        if let Some(Unchecked(reach)) = extensions.get() {
            let auth = self.group.authenticator.auth();
            let as_root = match auth.is_enabled() {
                true => Need::Root.check(&principal, &auth),
                false => Err(ApiError::NeedsAdminToken),
            };
            is_cleared = as_root.is_ok();
            if *reach != Reach::Named {
                principal = as_root.and(principal);
            }
        }
        let timeout = client_timeout(headers);
        let call_ends = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        Ok(Admission {
            deadline: self.group.replica.deadline(timeout),
            call_ends,
            requires_leader,
            principal,
            is_cleared,
        })
    }

    /// Rebuilds the `Caller` of a call that was already admitted, for use in a task that outlives the
    /// handler.
    pub fn resume(&self, admission: Admission) -> Caller<'_> {
        Caller { group: &self.group, admission }
    }
}

impl<'s> Caller<'s> {
    /// See [`Admission::run_in`].
    pub async fn run_in<T: Send + 'static>(
        &self,
        runtime: &tokio::runtime::Handle,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ApiError> {
        self.admission.run_in(runtime, work).await
    }

    /// Returns a caller with the member's own rights.
    pub fn member(group: &'s Arc<KeyspaceReplica>) -> Self {
        let principal = Ok(group.authenticator.own_principal());
        let deadline = group.replica.deadline(None);
        Caller {
            group,
            admission: Admission {
                deadline,
                call_ends: None,
                requires_leader: false,
                principal,
                is_cleared: true,
            },
        }
    }

    fn audit<T: Protected>(&self, request: &Request<T>) {
        audit::on_admitted(request.extensions(), request.get_ref(), self.principal().ok(), self.group.name());
    }

    /// Returns the keyspace's replica, whose methods act with the member's rights instead of the caller's.
    /// Use it for actions whose permission has been checked, and for tasks that outlive the call.
    pub fn as_node(&self) -> &'s Arc<KeyspaceReplica> {
        self.group
    }

    pub fn config(&self) -> &'s Config {
        &self.group.node.config
    }

    pub fn state(&self) -> RwLockReadGuard<'s, StateMachine> {
        self.group.state.read()
    }

    pub fn revision(&self) -> i64 {
        self.group.revision()
    }

    pub fn answering(&self) -> Answering {
        self.group.answering()
    }

    pub fn members(&self) -> Arc<Members> {
        self.group.replica.view.table()
    }

    pub fn leadership(&self) -> &'s Leadership {
        &self.group.replica.leadership
    }

    pub fn authenticator(&self) -> &'s Authenticator {
        &self.group.authenticator
    }

    /// Returns the other keyspaces. Only a caller that has passed [`check_cluster`](Self::check_cluster) may
    /// use them.
    pub fn keyspaces(&self) -> &'s Keyspaces {
        &self.group.shared.keyspaces
    }

    /// Waits until `condition` returns true. Fails if `deadline` passes or the keyspace's replica stops.
    pub async fn wait_until(
        &self,
        deadline: Deadline,
        condition: impl FnMut() -> bool,
    ) -> Result<(), ApiError> {
        self.group.wait_until(deadline, condition).await
    }

    /// Waits before a retry, for `time` or until the leader changes. Fails if the call's deadline has passed.
    pub async fn pause(&self, time: Duration) -> Result<(), ApiError> {
        self.group.pause(time, self.admission.deadline).await
    }

    /// Checks that the call may act on the whole cluster.
    ///
    /// # Errors
    /// Fails if the call is addressed to a keyspace other than the default one. The users of such a keyspace
    /// have no rights over the cluster.
    pub fn check_cluster(&self) -> Result<(), ApiError> {
        match self.group.default_keyspace() {
            None => Ok(()),
            Some(_) => Err(ApiError::OnlyDefaultKeyspace),
        }
    }

    /// See [`Admission::check_login`].
    pub async fn check_login(&self, keyspace: u32) -> Result<(), ApiError> {
        let group = (GroupKind::Keyspace, keyspace);
        self.admission.check_login(self.group.shared.registry, &self.group.cluster, group).await
    }

    pub fn deadline(&self) -> Deadline {
        self.admission.deadline
    }

    /// Returns the client's own deadline, or one in the far future if it has set none. Use it for work that
    /// may continue for as long as the client waits.
    pub fn last_deadline(&self) -> Deadline {
        let at = self.admission.call_ends.unwrap_or_else(|| Instant::now() + FOR_EVER);
        Deadline { at, is_clients: true }
    }

    /// Awaits `work` until the client's own deadline, ignoring the server's request timeout.
    ///
    /// # Errors
    /// Returns [`ApiError::DeadlineExceeded`] if the client's deadline passes first.
    pub async fn patiently<T>(&self, work: impl Future<Output = T>) -> Result<T, ApiError> {
        self.admission.patiently(work).await
    }

    pub fn requires_leader(&self) -> bool {
        self.admission.requires_leader
    }

    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Restarts the request timeout, within the client's deadline. Used after the call has waited for other
    /// clients, or has queued behind their password checks, so that the wait does not use up its timeout.
    pub fn renew_deadline(&mut self) {
        let left = self.admission.call_ends.map(|end| end.saturating_duration_since(Instant::now()));
        self.admission.deadline = self.group.replica.deadline(left);
    }

    /// Returns the caller's identity.
    ///
    /// # Errors
    /// Returns [`ApiError::InvalidAuthToken`] if the caller's token is not valid.
    pub fn principal(&self) -> Result<&Principal, ApiError> {
        self.admission.principal.as_ref().map_err(|error| *error)
    }

    pub(super) fn check(&self, need: Need) -> Result<(), ApiError> {
        if need == Need::Keys && self.group.replica.is_diverged() {
            return Err(ApiError::Corrupt);
        }
        match self.group.users() {
            Users::None => Ok(()),
            Users::Own(auth) => need.check(&self.admission.principal, &auth),
            Users::Cluster(users) => {
                need.check(&self.principal().and_then(|it| users.resolve(it)), &users.auth)
            }
        }
    }

    /// Lets a forced write of `root` pass the alarm of a keyspace that `quorate follow` fills.
    pub fn identify_copy(&mut self) {
        if self.group.is_following() && self.principal().is_ok() && self.check(Need::Root).is_ok() {
            self.admission.principal = Ok(Principal::Node);
        }
    }

    /// Like [`identify_copy`](Self::identify_copy), at a member that may not have applied the alarm yet.
    pub async fn admit_copy(&mut self, is_forced: bool) -> Result<(), ApiError> {
        if is_forced {
            if !self.group.is_following() {
                self.confirm_read().await?;
            }
            self.identify_copy();
        }
        Ok(())
    }

    /// Replicates `command` on behalf of this caller, and waits until it is applied or the deadline passes.
    pub async fn propose(&self, command: &Command) -> Result<Applied, ApiError> {
        self.group.propose_by(self.principal()?, command, self.admission.deadline).await
    }

    /// Waits until a read of the local state is linearizable. Fails if the call's deadline passes first.
    pub async fn confirm_read(&self) -> Result<(), ApiError> {
        self.group.confirm_read_by(self.admission.deadline).await
    }
}

/// Parses the header `grpc-timeout`: up to eight digits and a unit. Returns `None` if it is absent or
/// malformed.
fn client_timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(&TIMEOUT)?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let amount: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    Some(match unit {
        "H" => Duration::from_secs(amount * 3600),
        "M" => Duration::from_secs(amount * 60),
        "S" => Duration::from_secs(amount),
        "m" => Duration::from_millis(amount),
        "u" => Duration::from_micros(amount),
        "n" => Duration::from_nanos(amount),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_timeouts_are_read_in_all_units() {
        let timeout = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().expect("text"));
            client_timeout(&headers)
        };
        let millis =
            ["1H", "2M", "3S", "4m", "5000u", "6000000n"].map(|text| timeout(text).map(|t| t.as_millis()));
        assert_eq!(millis, [3_600_000, 120_000, 3_000, 4, 5, 6].map(Some));
        for malformed in ["", "m", "1", "1x", "-1m", "123456789m"] {
            assert_eq!(timeout(malformed), None, "{malformed}");
        }
        assert_eq!(client_timeout(&HeaderMap::new()), None);
    }
}
