//! What all keyspaces of a member share.

use std::sync::Arc;

use quorate_admin::Registry;
use quorate_api::rpc::{Call, ResponseFuture};

use super::KeyspaceReplica;
use super::authenticator::AdminToken;
use super::rights::Changes;
use super::routes::Keyspaces;
use crate::metrics::Metrics;
use quorate_etcd_memory::{KeyspaceMemory, MemberMemory};
use quorate_jwt::Jwt;

pub struct Shared {
    pub keyspaces: Keyspaces,
    pub metrics: Metrics,
    pub memory: Arc<MemberMemory>,
    /// The memory of the calls that this member relays, for all their keyspaces.
    pub relay_memory: Arc<KeyspaceMemory>,
    /// Signs and verifies the tokens of clients. `None` if the member uses simple tokens instead of JWTs.
    pub signer: Option<Arc<Jwt>>,
    pub admin_token: AdminToken,
    pub changes_of_rights: Changes,
    pub registry: &'static Registry,
    pub admin: &'static [AdminService],
}

/// The name and the dispatch function of a gRPC service that is not in the registry, and so admits its calls
/// itself. The function receives the keyspace to which the call is addressed.
pub type AdminService = (&'static str, fn(Arc<KeyspaceReplica>, Call) -> ResponseFuture);
