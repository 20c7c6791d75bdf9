//! Admission, the only path from an administrative call to the cluster.
//!
//! A handler has a [`Service`], and gets a [`Caller`] from it by presenting its request. That checks what the
//! method's [`Route`] demands.

use std::any::Any;
use std::sync::Arc;

use http::{Extensions, HeaderMap};
use quorate_api::ApiError;
use quorate_api::limits::check_write_size;
use quorate_config::Config;
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_kv::{Applied, Command, GroupKind, Principal};
use quorate_node::replica::conditions::Deadline;
use quorate_node::{Cluster, Task};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Status};

use crate::guards::Guard;
use crate::member::{api_error, users};
use crate::route::{Need, Route};
use crate::{audit, protection};

/// What admission has derived from a call's headers, such as its deadlines and the caller's identity.
#[derive(Clone, Debug)]
pub struct Admission {
    /// The deadline for each single proposal or read that the call submits to the keyspace's replica.
    pub deadline: Deadline,
    /// The client's deadline for the whole call, if it has set one. It matters only for calls that may
    /// outlast `deadline`, because they wait for other clients or for lengthy work.
    pub call_ends: Option<Instant>,
    /// True if the client wants an error whenever the leader is missing, even in the middle of a stream.
    pub requires_leader: bool,
    /// The caller's identity, or the error for an invalid token. As in etcd, that error is reported only if
    /// the identity is needed, and only after the request was validated.
    pub principal: Result<Principal, ApiError>,
    /// True if the caller is known to be `root`, or to stand for it. See [`protection`].
    pub is_cleared: bool,
}

impl Admission {
    /// Checks that the call may pass by the login of a group, for a route that reaches what it names.
    ///
    /// # Errors
    /// Fails if authentication is off, the group has a login, and the call lacks the admin token.
    pub async fn check_login(
        &self,
        registry: &crate::Registry,
        cluster: &Arc<Cluster>,
        group: (GroupKind, u32),
    ) -> Result<(), ApiError> {
        if self.is_cleared { Ok(()) } else { protection::check_groups(registry, cluster, Some(group)).await }
    }

    /// Awaits `work` until the client's own deadline, ignoring the server's request timeout.
    pub async fn patiently<T>(&self, work: impl Future<Output = T>) -> Result<T, ApiError> {
        match self.call_ends {
            Some(end) => timeout_at(end, work).await.map_err(|_| ApiError::DeadlineExceeded),
            None => Ok(work.await),
        }
    }

    /// Runs `work` on another runtime and returns its result. The work continues if the client has gone, so
    /// that no change is left half made. Since nothing cancels the work, it must end in bounded time.
    ///
    /// # Errors
    /// Fails if the client's deadline passes, or if the member stops. The change may have been made anyway.
    pub async fn run_in<T: Send + 'static>(
        &self,
        runtime: &Handle,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ApiError> {
        self.patiently(runtime.spawn(work)).await?.map_err(|_| ApiError::Timeout)
    }
}

/// What administration needs from the service that owns the client ports and the default keyspace.
pub trait Gate: Any + Send + Sync {
    fn cluster(&self) -> &Arc<Cluster>;

    fn registry(&self) -> &'static crate::Registry;

    /// Returns the keyspace that the call addresses, unless that is the default one.
    fn keyspace(&self) -> Option<&str>;

    /// Identifies the caller among the cluster's users.
    ///
    /// # Errors
    /// Fails if this member does not serve the call.
    fn admit(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
        route: &Route,
    ) -> Result<Admission, ApiError>;

    /// Replicates a command in the default keyspace, with the caller's rights.
    fn propose<'a>(&'a self, by: &'a Admission, command: &'a Command) -> Task<'a, Result<Applied, ApiError>>;
}

/// A call that has yet to be admitted.
pub struct Service {
    gate: Arc<dyn Gate>,
    route: &'static Route,
}

/// A call that has been admitted.
#[derive(Clone)]
pub struct Caller<'s> {
    gate: &'s dyn Gate,
    admission: Admission,
}

impl Service {
    pub fn new(gate: Arc<dyn Gate>, route: &'static Route) -> Self {
        Service { gate, route }
    }

    /// Admits a call with one request.
    ///
    /// # Errors
    /// Fails if this member does not serve the call, if the request is too large, or if the caller may not
    /// make it.
    pub fn admit<T: prost::Message + Any>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        if self.route.is_write {
            check_write_size(request.get_ref(), self.gate.cluster().node.config.max_request_bytes)?;
        }
        self.admit_stream(request)
    }

    /// Like [`admit`](Self::admit), for a stream of requests.
    pub fn admit_stream<T: Any>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        let caller = self.check(request.metadata().as_ref(), request.extensions(), request.get_ref())?;
        Ok((caller, request.into_inner()))
    }

    fn check(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
        request: &dyn Any,
    ) -> Result<Caller<'_>, ApiError> {
        let admission = self.gate.admit(headers, extensions, self.route)?;
        let caller = Caller { gate: &*self.gate, admission };
        let auth = users(caller.cluster())?;
        match self.route.need {
            Need::Nothing => {}
            Need::User if auth.application_of(caller.principal()?).is_some() => {}
            Need::User => auth.check_known(caller.principal()?)?,
            Need::Root => auth.check_root(caller.principal()?)?,
        }
        audit::on_admitted(extensions, request, caller.principal().ok(), self.gate.keyspace());
        Ok(caller)
    }
}

impl<'s> Caller<'s> {
    /// Returns the cluster, whose methods act with the member's rights instead of the caller's.
    pub fn cluster(&self) -> &'s Arc<Cluster> {
        self.gate.cluster()
    }

    pub fn gate(&self) -> &'s dyn Gate {
        self.gate
    }

    pub fn config(&self) -> &'s Config {
        &self.cluster().node.config
    }

    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Returns the caller's identity. Fails if its token is not valid.
    pub fn principal(&self) -> Result<&Principal, ApiError> {
        self.admission.principal.as_ref().map_err(|error| *error)
    }

    /// See [`Admission::check_login`].
    pub async fn check_login(&self, kind: GroupKind, id: u32) -> Result<(), ApiError> {
        self.admission.check_login(self.gate.registry(), self.cluster(), (kind, id)).await
    }

    /// Replicates `command` on behalf of this caller, and waits until it is applied or the deadline passes.
    pub async fn propose(&self, command: &Command) -> Result<Applied, ApiError> {
        self.gate.propose(&self.admission, command).await
    }

    /// Waits until a read of the directory is linearizable. Fails if the call's deadline passes first.
    pub async fn confirm_read(&self) -> Result<(), ApiError> {
        self.cluster().first.confirm_read_by(self.admission.deadline).await.map_err(api_error)
    }

    /// See [`Admission::patiently`].
    pub async fn patiently<T>(&self, work: impl Future<Output = T>) -> Result<T, ApiError> {
        self.admission.patiently(work).await
    }

    /// See [`Admission::run_in`].
    pub async fn run_in<T: Send + 'static>(
        &self,
        runtime: &Handle,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ApiError> {
        self.admission.run_in(runtime, work).await
    }

    /// Runs [`Guard::check_command`] within the call's deadline, unless the command is forced.
    pub async fn guard(
        &self,
        guard: Guard,
        is_forced: bool,
        against: impl FnOnce(&Survey) -> Vec<Health>,
    ) -> Result<(), Status> {
        if is_forced {
            Ok(())
        } else {
            guard.check_command(self.cluster(), self.admission.deadline, against).await
        }
    }
}
