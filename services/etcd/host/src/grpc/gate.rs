//! Admits the administrative calls of all other services, with the users of the default keyspace.

use std::any::Any;
use std::sync::Arc;

use http::{Extensions, HeaderMap};
use quorate_admin::{Admission, Gate, Route};
use quorate_api::ApiError;
use quorate_kv::{Applied, Command};
use quorate_node::{Cluster, Task};

use super::admission::{Caller, Service};
use super::needs::Need;
use crate::keyspace::KeyspaceReplica;

pub(super) struct KeyspaceGate {
    addressed: Arc<KeyspaceReplica>,
    default: Service,
    /// True if calls may address another keyspace than the default one.
    is_for_all: bool,
}

impl KeyspaceGate {
    pub fn new(addressed: &Arc<KeyspaceReplica>, is_for_all: bool) -> Self {
        let default = Service::new(Arc::clone(addressed.default_keyspace().unwrap_or(addressed)));
        KeyspaceGate { addressed: Arc::clone(addressed), default, is_for_all }
    }
}

impl Gate for KeyspaceGate {
    fn cluster(&self) -> &Arc<Cluster> {
        &self.addressed.cluster
    }

    fn registry(&self) -> &'static quorate_admin::Registry {
        self.addressed.shared.registry
    }

    fn keyspace(&self) -> Option<&str> {
        self.addressed.name()
    }

    fn admit(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
        route: &Route,
    ) -> Result<Admission, ApiError> {
        if self.keyspace().is_some() && !self.is_for_all {
            // A caller without the right in the addressed keyspace is told that first.
            let addressed = Service::new(Arc::clone(&self.addressed));
            let need = if route.need == quorate_admin::Need::Root { Need::Root } else { Need::User };
            addressed
                .resume(addressed.admit_headers(headers, extensions, route.is_for_learners)?)
                .check(need)?;
            return Err(ApiError::OnlyDefaultKeyspace);
        }
        self.default.admit_headers(headers, extensions, route.is_for_learners)
    }

    fn propose<'a>(&'a self, by: &'a Admission, command: &'a Command) -> Task<'a, Result<Applied, ApiError>> {
        Box::pin(async { self.default.resume(by.clone()).propose(command).await })
    }
}

/// Returns an administrative call's caller in the default keyspace, and the keyspace that it addresses.
pub fn resume<'s>(caller: &quorate_admin::Caller<'s>) -> (Caller<'s>, &'s Arc<KeyspaceReplica>) {
    let gate: &KeyspaceGate = (caller.gate() as &dyn Any).downcast_ref().expect("there is no other gate");
    (gate.default.resume(caller.admission().clone()), &gate.addressed)
}
