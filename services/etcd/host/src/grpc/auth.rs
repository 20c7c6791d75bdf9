//! The Auth service: manages users and roles, and issues tokens in exchange for passwords.
//!
//! Each change is a command in the log. The state machine checks that the change is valid, and that the
//! caller may make it. Queries are answered from the state, once the state is confirmed to be current.
//!
//! In a [closed](crate::keyspace::users) keyspace, `Authenticate` checks the password against the cluster's
//! users. The calls that manage users still act on the keyspace's own users, and the caller must be a user of
//! the cluster with the role `root`.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_api::ApiError;
use quorate_api::convert::auth::root_permission;
use quorate_api::metadata::SESSION;
use quorate_api::proto::etcdserverpb as pb;
use quorate_kv::{
    Applied, Auth, AuthChange, Command, Error, GroupKind, KeyRange, Outcome, Permission, Principal, ROOT,
    Secret, levels,
};
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use crate::keyspace::authenticator::new_token;

/// The maximum number of attempts in one login. A login starts over if the password changes during the check.
const MAX_ATTEMPTS: usize = 5;

/// How long a login to a closed keyspace waits for a majority of that keyspace to confirm that the local
/// replica is current. After that, the login continues unconfirmed.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The limits of one application's logins at one member.
const LOGINS_PER_SECOND: u32 = 100;
const MAX_WAITING_LOGINS: u32 = 1_000;

type Header = Option<pb::ResponseHeader>;

impl Caller<'_> {
    /// Changes users or roles. Returns the header of the answer.
    async fn change_auth(&self, change: AuthChange) -> Result<Header, ApiError> {
        let Applied { revision, outcome, .. } = self.propose(&Command::Auth(Box::new(change))).await?;
        outcome?;
        Ok(Some(self.answering().header(revision)))
    }

    /// Returns the current users and roles, and the header for the response.
    async fn read_auth(&self) -> Result<(Arc<Auth>, Header), ApiError> {
        self.confirm_read().await?;
        let state = self.state();
        Ok((Arc::clone(state.auth()), Some(self.answering().header(state.revision()))))
    }

    /// Checks that the caller either has the role `root` or is asking about itself.
    fn check_root_or(&self, auth: &Auth, is_own: impl Fn(&[u8]) -> bool) -> Result<(), ApiError> {
        let caller = self.principal()?;
        self.as_node().check_if_closed(caller, Auth::check_root)?;
        match (auth.check_root(caller), caller) {
            (Err(_), Principal::User { name, .. }) if is_own(name) => Ok(()),
            (checked, _) => Ok(checked?),
        }
    }

    /// Delays an application's login if it makes very many. Each is a write to the default keyspace, and no
    /// password hash slows it down.
    async fn pace_login(&self, application: u64) -> Result<(), ApiError> {
        let waiting = quorate_budget::Client::default();
        let tenant = waiting.join(&self.as_node().node.tenants, (application, "logins"), MAX_WAITING_LOGINS);
        let tenant = tenant.ok_or(ApiError::TooManyRequests)?;
        while !tenant.try_charge(LOGINS_PER_SECOND, std::time::Instant::now()) {
            self.patiently(tokio::time::sleep(Duration::from_millis(100))).await?;
        }
        Ok(())
    }

    /// Exchanges a password for a token. The call may queue behind other password checks for as long as the
    /// client waits. With `is_session`, the token is one that can be ended.
    async fn authenticate(
        &mut self,
        name: &str,
        password: &str,
        is_session: bool,
    ) -> Result<(Header, String), ApiError> {
        for _ in 0..MAX_ATTEMPTS {
            let (auth, header) = self.read_auth().await?;
            if !auth.is_enabled() {
                let is_root = name == ROOT && self.check_cluster().is_ok();
                let token = if is_root { self.as_node().shared.admin_token.log_in(password)? } else { None };
                return Ok((header, token.ok_or(ApiError::AuthNotEnabled)?));
            }
            let Some(user) = auth.user(name) else {
                self.authenticator().passwords.pretend().await;
                return Err(ApiError::AuthFailed);
            };
            let hash = user.password.as_ref().ok_or(ApiError::PasswordForNoPasswordUser)?;
            let compared = self.authenticator().passwords.is_correct_in(&auth, name, hash, password);
            if !self.patiently(compared).await?? {
                tracing::info!(user = name, "a wrong password was given");
                return Err(ApiError::AuthFailed);
            }
            if let Some(application) = auth.applications().by_login(name) {
                self.pace_login(application.id).await?;
            }
            self.renew_deadline();
            // Members of earlier levels can neither end a token nor find the index in a dated one.
            let is_level_8 = self.as_node().node.level.get() >= levels::LOGOUT;
            if let Some(token) = self.authenticator().tokens.sign(name, auth.revision())?
                && !(is_session && is_level_8)
            {
                return Ok((header, token));
            }
            let token = new_token(is_level_8.then(|| self.as_node().moment().unix_ms))?;
            let (name, revision) = (name.to_owned(), auth.revision());
            let issue = Command::Auth(Box::new(AuthChange::Authenticate { name, token, revision }));
            let Applied { revision, outcome, .. } = self.propose(&issue).await?;
            match outcome {
                Ok(Outcome::Authenticated { token }) => {
                    let header = Some(self.answering().header(revision));
                    return Ok((header, String::from_utf8_lossy(&token.0).into_owned()));
                }
                // The password has changed since it was checked, so try again.
                Err(Error::AuthRevisionOld) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => break,
            }
        }
        Err(ApiError::AuthRevisionOld)
    }

    /// Like [`authenticate`](Self::authenticate), but a closed keyspace checks the password against the users
    /// of the default keyspace.
    ///
    /// The login also works while the closed keyspace has no majority, so that an operator can read and back
    /// up a surviving replica. The token grants nothing by itself: each call checks it against the set of
    /// users that applies to the keyspace at that moment.
    async fn log_in(
        &mut self,
        name: &str,
        password: &str,
        is_session: bool,
    ) -> Result<(Header, String), ApiError> {
        let group = self.as_node();
        let deadline = group.replica.deadline(Some(CONFIRM_TIMEOUT));
        let is_unconfirmed = group.closed_by().is_some() && group.confirm_read_by(deadline).await.is_err();
        if group.closed_by().is_none() {
            match self.authenticate(name, password, is_session).await {
                Err(ApiError::AuthNotEnabled) => {}
                result => return result,
            }
        }
        let default = Service::new(Arc::clone(group.closed_by().ok_or(ApiError::AuthNotEnabled)?));
        match default.resume(self.admission().clone()).authenticate(name, password, is_session).await {
            Ok((_, token)) => Ok((Some(self.answering().header(self.revision())), token)),
            // This replica may be stale, and the keyspace may have its own users by now. So the password may
            // be right after all: report a timeout instead.
            Err(ApiError::AuthFailed) if is_unconfirmed => Err(ApiError::Timeout),
            Err(error) => Err(error),
        }
    }

    /// Returns true if new passwords get SCRAM verifiers. A stolen verifier allows faster guessing than a
    /// bcrypt hash, so only the users of a cluster that serves Kafka have them.
    fn serves_scram(&self) -> bool {
        let group = self.as_node();
        let has_shards = group.cluster.directory().of_kind(GroupKind::Shard).next().is_some();
        group.default_keyspace().is_none()
            && group.node.level.get() >= levels::KAFKA_SECURITY
            && (has_shards || !group.node.config.kafka.listen_urls.is_empty())
    }

    /// Returns the hash of a new password, computed here or supplied by the client.
    async fn password_hash(&mut self, user: &str, password: String, hashed: &str) -> Result<Secret, Status> {
        if !password.is_empty() || hashed.is_empty() {
            let hash = self
                .patiently(self.authenticator().passwords.store(user, password, self.serves_scram()))
                .await?;
            self.renew_deadline();
            return hash;
        }
        let hash = BASE64_STANDARD.decode(hashed).map_err(|_| ApiError::PasswordForNoPasswordUser)?;
        Ok(Secret(hash.into()))
    }
}

#[async_trait]
impl pb::auth_server::Auth for Service {
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        caller.close_keyspaces().await?;
        let header = caller.change_auth(AuthChange::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let (auth, header) = caller.read_auth().await?;
        let cluster_users = !auth.is_enabled() && caller.as_node().closed_by().is_some();
        let (enabled, auth_revision) = (auth.is_enabled() || cluster_users, auth.revision());
        let closed = caller.as_node().closed_by().zip(caller.as_node().name());
        let application =
            closed.is_some_and(|(by, name)| by.authenticator.auth().applications().named(name).is_some());
        let status = pb::AuthStatusResponse { header, enabled, auth_revision, cluster_users, application };
        Ok(Response::new(status))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let is_session = request.metadata().contains_key(SESSION);
        let (mut caller, pb::AuthenticateRequest { name, password }) = self.admit(request)?;
        let (header, token) = caller.log_in(&name, &password, is_session).await?;
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let (mut caller, request) = self.admit(request)?;
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request;
        let password = match options.is_some_and(|options| options.no_password) {
            true => None,
            false => Some(caller.password_hash(&name, password, &hashed_password).await?),
        };
        let header = caller.change_auth(AuthChange::UserAdd { name, password }).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let (caller, pb::AuthUserGetRequest { name }) = self.admit(request)?;
        let (auth, header) = caller.read_auth().await?;
        caller.check_root_or(&auth, |own| own == name.as_bytes())?;
        let user = auth.user(&name).ok_or(ApiError::UserNotFound)?;
        let roles = user.roles.iter().map(|role| role.to_string()).collect();
        Ok(Response::new(pb::AuthUserGetResponse { header, roles }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let (auth, header) = caller.read_auth().await?;
        let users = auth.users().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header, users }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let (caller, pb::AuthUserDeleteRequest { name }) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::UserDelete { name }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    /// Changes a user's password. As in etcd, an empty password is stored as an empty hash, so the user
    /// cannot authenticate with it.
    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let (mut caller, request) = self.admit(request)?;
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
        let password = match password.is_empty() && hashed_password.is_empty() {
            true => Secret::default(),
            false => caller.password_hash(&name, password, &hashed_password).await?,
        };
        let header = caller.change_auth(AuthChange::UserChangePassword { name, password }).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let (caller, pb::AuthUserGrantRoleRequest { user, role }) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::UserGrantRole { user, role }).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let (caller, pb::AuthUserRevokeRoleRequest { name, role }) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::UserRevokeRole { user: name, role }).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let (caller, pb::AuthRoleAddRequest { name }) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::RoleAdd { name }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let (caller, pb::AuthRoleGetRequest { role }) = self.admit(request)?;
        let (auth, header) = caller.read_auth().await?;
        let has_role = |own: &[u8]| {
            let user = str::from_utf8(own).ok().and_then(|own| auth.user(own));
            user.is_some_and(|user| user.roles.contains(role.as_str()))
        };
        caller.check_root_or(&auth, has_role)?;
        let permissions = auth.role(&role).ok_or(ApiError::RoleNotFound)?;
        let perm = match role == ROOT {
            true => vec![root_permission()],
            false => permissions.iter().filter(|it| !it.range.is_mark()).map(Into::into).collect(),
        };
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let (auth, header) = caller.read_auth().await?;
        let roles = auth.roles().map(|(name, _)| name.to_owned()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header, roles }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let (caller, pb::AuthRoleDeleteRequest { role }) = self.admit(request)?;
        let header = caller.change_auth(AuthChange::RoleDelete { name: role }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let (caller, pb::AuthRoleGrantPermissionRequest { name, perm }) = self.admit(request)?;
        let permission = perm.ok_or(ApiError::PermissionNotGiven)?;
        let permission = Permission::try_from(permission).map_err(ApiError::from)?;
        if permission.range.is_acl() || permission.range.is_convertible() {
            // In a new cluster, the meaning of the grant must not depend on how early it comes.
            caller.as_node().cluster.wait_for_level(&Command::Level(quorate_kv::levels::KAFKA_ACLS)).await;
        }
        let header = caller.change_auth(AuthChange::RoleGrantPermission { role: name, permission }).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let (caller, pb::AuthRoleRevokePermissionRequest { role, key, range_end }) = self.admit(request)?;
        let range = KeyRange { key, end: range_end };
        let header = caller.change_auth(AuthChange::RoleRevokePermission { role, range }).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
