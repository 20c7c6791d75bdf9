//! Helpers for the cluster-wide access setting. The setting can [close](crate::keyspace::users) every
//! keyspace that has no users of its own. A client of a closed keyspace must authenticate as one of the
//! cluster's users. The same gRPC service ends tokens.

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::{AuthChange, Command, DirectoryChange, GroupKind, Principal, Secret, levels};
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use super::credentials::StreamCredentials;
use crate::keyspace::KeyspaceReplica;

impl Caller<'_> {
    /// Closes the keyspaces before authentication is turned on, unless the cluster's level implies that.
    pub(super) async fn close_keyspaces(&self) -> Result<(), ApiError> {
        let default = self.as_node();
        let change = Command::Keyspace(DirectoryChange::CloseKeyspaces(true));
        let is_needed = self.check_cluster().is_ok()
            && !default.authenticator.is_enabled()
            && (change.level()..levels::CLOSED_KEYSPACES).contains(&default.node.level.get());
        if is_needed {
            self.propose(&change).await?.outcome?;
        }
        Ok(())
    }

    /// Returns the keyspaces that need no credentials although the cluster's authentication is on.
    pub(super) async fn open_keyspaces(&self) -> Vec<String> {
        let default = self.as_node();
        let directory = default.cluster.directory();
        let mut keyspaces = directory.live(GroupKind::Keyspace).peekable();
        if !default.authenticator.is_enabled() || default.is_cluster_closed() || keyspaces.peek().is_none() {
            return Vec::new();
        }
        let survey = default.survey_access().await;
        let open = keyspaces.filter(|(_, keyspace)| survey.of(keyspace) == pb::keyspace::Access::Open);
        open.map(|(name, _)| name.to_owned()).collect()
    }
}

/// Waits until no member serves a token that `issuer` has ended. Only a member that misses a change of the
/// default keyspace can be barred, so all replicas of another must confirm.
async fn enforce_logout(issuer: &KeyspaceReplica) -> Result<(), Status> {
    let Some(default) = issuer.default_keyspace() else {
        let directory = issuer.cluster.directory();
        let enforced = issuer.cluster.enforce(Vec::from_iter(directory.live(GroupKind::Keyspace))).await;
        return enforced.map_err(|error| Status::aborted(format!("quorate: {error}")));
    };
    let why = "quorate: the token is ended, but a replica of the keyspace has not confirmed that yet";
    default.confirm_replicas(issuer.replica.id).await.then_some(()).ok_or_else(|| Status::aborted(why))
}

#[async_trait]
impl pb::access_server::Access for Service {
    async fn log_out(
        &self,
        request: Request<pb::LogOutRequest>,
    ) -> Result<Response<pb::LogOutResponse>, Status> {
        let credentials = StreamCredentials::of(&request);
        let (caller, pb::LogOutRequest {}) = self.admit(request)?;
        let issuer = caller.as_node().issuer();
        let token = credentials.token().ok_or(ApiError::UserNameEmpty)?;
        issuer.shared.admin_token.log_out(token);
        if *caller.principal()? != Principal::Anonymous {
            issuer.authenticator.tokens.issued_by(token).ok_or(ApiError::SignedTokenStays)?;
            // This member ends the token even if the others cannot be told.
            issuer.authenticator.tokens.end(token, crate::keyspace::users::token_clock_ms());
            issuer.shared.changes_of_rights.announce();
            let change = Command::Auth(Box::new(AuthChange::LogOut { token: Secret(token.to_vec().into()) }));
            issuer.propose_as_node(&change).await?.outcome.map_err(ApiError::from)?;
            enforce_logout(issuer).await?;
        }
        Ok(Response::new(pb::LogOutResponse {}))
    }

    async fn keyspace_access_get(
        &self,
        request: Request<pb::KeyspaceAccessGetRequest>,
    ) -> Result<Response<pb::KeyspaceAccessGetResponse>, Status> {
        let (caller, pb::KeyspaceAccessGetRequest {}) = self.admit(request)?;
        caller.check_cluster()?;
        caller.confirm_read().await?;
        let closed =
            caller.as_node().cluster.directory().are_keyspaces_closed(caller.as_node().node.level.get());
        Ok(Response::new(pb::KeyspaceAccessGetResponse { closed }))
    }

    async fn keyspace_access_set(
        &self,
        request: Request<pb::KeyspaceAccessSetRequest>,
    ) -> Result<Response<pb::KeyspaceAccessSetResponse>, Status> {
        let (caller, pb::KeyspaceAccessSetRequest { closed }) = self.admit(request)?;
        caller.check_cluster()?;
        let change = Command::Keyspace(DirectoryChange::CloseKeyspaces(closed));
        caller.as_node().cluster.wait_for_level(&change).await;
        caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
        Ok(Response::new(pb::KeyspaceAccessSetResponse::default()))
    }
}
