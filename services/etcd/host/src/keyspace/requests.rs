//! Replicates a command of a keyspace, and waits for its outcome.
//!
//! A write that times out may still be committed later. As in etcd, the error's text tells the client that
//! the outcome is unknown.

use std::sync::Arc;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_budget::IndexGrowth;
use quorate_keyspace::request::{EncodeError, encode_request_by};
use quorate_kv::application::Resource;
use quorate_kv::{Applied, Auth, Command, Principal};

use super::users::Users;
use super::{KeyspaceReplica, StateMachine, api_error};
use quorate_node::Task;
use quorate_node::cluster::{FirstGroup, NotApplied};
use quorate_node::replica::conditions::{Deadline, Waited};
use quorate_node::replica::proposals::{self, Origin};
use quorate_node::replica::waiters::Inbox;

pub type Proposed = proposals::Proposed<Applied>;

impl FirstGroup for KeyspaceReplica {
    fn propose<'a>(&'a self, command: &'a Command) -> Task<'a, Result<Applied, NotApplied>> {
        Box::pin(async { self.propose_as_node(command).await.map_err(|error| NotApplied(error.text())) })
    }

    fn users(&self) -> std::sync::Arc<Auth> {
        self.authenticator.auth()
    }

    fn is_password<'a>(&'a self, auth: &'a Auth, name: &'a str, password: &'a str) -> Task<'a, Option<bool>> {
        Box::pin(async move {
            let passwords = &self.authenticator.passwords;
            let Some(hash) = auth.user(name).and_then(|user| user.password.as_ref()) else {
                passwords.pretend().await;
                return Some(false);
            };
            passwords.is_correct_in(auth, name, hash, password).await.ok()
        })
    }
}

impl KeyspaceReplica {
    /// Like [`propose_by`](Self::propose_by), with the member's own rights. Used for commands that no client
    /// has requested.
    pub async fn propose_as_node(&self, command: &Command) -> Result<Applied, ApiError> {
        let growth = self.check_capacity(command)?;
        self.replicate(&self.authenticator.own_principal(), command, growth, self.replica.deadline(None))
            .await
    }

    /// Ends the tokens of all logins. The log records that, because replaying it would bring them back. A
    /// keyspace without a majority must not hold the caller up, so a failure is only logged.
    pub(crate) async fn end_logins(&self) {
        self.authenticator.tokens.forget_all();
        self.shared.changes_of_rights.announce();
        let all = quorate_kv::AuthChange::LogOut { token: quorate_kv::Secret(Bytes::new()) };
        if let Err(error) = self.propose_as_node(&Command::Auth(Box::new(all))).await {
            tracing::warn!(keyspace = self.name(), "the end of all logins is not recorded: {error}");
        }
    }

    /// Replicates a command on behalf of `principal`, and waits until this member has applied it.
    ///
    /// # Errors
    /// Fails if the principal lacks permission, if the command was not executed, or if its outcome is
    /// unknown. An error that occurs while the command is applied is returned in [`Applied::outcome`]
    /// instead.
    pub async fn propose_by(
        &self,
        principal: &Principal,
        command: &Command,
        deadline: Deadline,
    ) -> Result<Applied, ApiError> {
        self.check_permission(principal, command)?;
        let growth = self.check_capacity(command)?;
        self.replicate(principal, command, growth, deadline).await
    }

    /// Like [`propose_by`](Self::propose_by), without checking permissions, the quota and the alarms.
    /// `growth` is the number of bytes that the command counts against the quota.
    pub async fn replicate(
        &self,
        principal: &Principal,
        command: &Command,
        growth: u64,
        deadline: Deadline,
    ) -> Result<Applied, ApiError> {
        let ticket =
            self.proposer.reserve((growth > 0).then_some(growth), deadline).await.map_err(api_error)?;
        let entry = self.encode(principal, ticket.origin(), command)?;
        ticket.propose(entry).await.map_err(|error| api_error(error.cause()))
    }

    /// Prepares a command for [`AnyOrderer::propose`](quorate_node::replica::handles::AnyOrderer::propose).
    /// Returns the number assigned to the request, and the encoded log entry. The outcome later arrives in
    /// `inbox`, and the caller must pass it to [`proposal_result`](Self::proposal_result).
    ///
    /// # Errors
    /// Fails if the command is refused, for example for lack of permission or of space.
    pub fn prepare_proposal(
        &self,
        principal: &Principal,
        command: &Command,
        inbox: &Arc<Inbox<Proposed>>,
    ) -> Result<(u64, Bytes), ApiError> {
        self.check_permission(principal, command)?;
        let origin =
            self.proposer.reserve_batched(self.check_capacity(command)?, inbox).map_err(api_error)?;
        let entry =
            self.encode(principal, origin, command).inspect_err(|_| self.proposer.forget(origin.request))?;
        Ok((origin.request, entry))
    }

    pub(super) fn encode(
        &self,
        principal: &Principal,
        origin: Origin,
        command: &Command,
    ) -> Result<Bytes, ApiError> {
        let level = self.node.level.get();
        encode_request_by(level, principal, origin.member, origin.request, command).map_err(|error| {
            match error {
                EncodeError::Depth => ApiError::TooManyOps,
                EncodeError::Level { needs: ..=4, .. } => ApiError::NeedsLevel4,
                EncodeError::Level { needs: 5, .. } => ApiError::NeedsLevel5,
                EncodeError::Level { needs: 6, .. } => ApiError::NeedsLevel6,
                EncodeError::Level { needs: 7, .. } => ApiError::NeedsLevel7,
                EncodeError::Level { .. } => ApiError::NeedsLevel8,
            }
        })
    }

    /// Converts the result of waiting for a proposal into the result for the client.
    ///
    /// # Errors
    /// Fails if the command was not carried out, or if its outcome is unknown.
    pub fn proposal_result(&self, waited: Waited<Proposed>, deadline: Deadline) -> Result<Applied, ApiError> {
        self.proposer.result(waited, deadline).map_err(|error| api_error(error.cause()))
    }

    /// Checks permissions before a command is proposed, so that forbidden commands do not fill the log.
    /// Permissions are checked again when the command is applied, except in a [closed](super::users)
    /// keyspace, where this is the only check. The function takes no lock while authentication is off.
    ///
    /// # Errors
    /// Fails if the principal may not execute the command.
    pub fn check_permission(&self, principal: &Principal, command: &Command) -> Result<(), ApiError> {
        match self.users() {
            Users::None => {}
            Users::Own(auth) => auth.check_command(principal, command)?,
            Users::Cluster(users) => {
                self.state.read().check_command_under(&users.auth, &users.resolve(principal)?, command)?;
            }
        }
        Ok(())
    }

    /// Reads the state as soon as no transaction blocks the read. `read` returns `None` while it is blocked.
    ///
    /// # Errors
    /// Fails if the blocking transaction is not decided in time.
    pub async fn read_unlocked<T>(
        &self,
        deadline: Deadline,
        mut read: impl FnMut(&StateMachine) -> Option<T>,
    ) -> Result<T, ApiError> {
        let mut found = None;
        let has_read = || {
            found = read(&self.state.read());
            found.is_some()
        };
        self.wait_until(deadline, has_read)
            .await
            .inspect_err(|_| _ = self.node.metrics.reads_failed.inc())?;
        Ok(found.expect("the condition was met"))
    }

    /// Refuses a write if the queue of proposals is full, or if the rate limit, the quota or an alarm forbids
    /// it. Returns the number of bytes that the write counts against the quota.
    fn check_capacity(&self, command: &Command) -> Result<u64, ApiError> {
        self.proposer.check().map_err(api_error)?;
        if !self.write_limit.allows(command, self.node.started.elapsed()) {
            return Err(ApiError::TooManyRequests);
        }
        self.check_room(command)
    }

    /// Returns the number of bytes that a write counts against the quota.
    ///
    /// # Errors
    /// Fails if the quota, an alarm or the limit on the index forbids the write.
    pub fn check_room(&self, command: &Command) -> Result<u64, ApiError> {
        let growth = self.capacity.check(command, self.proposer.bytes())?;
        if let Some((default, name)) = self.closed_by().zip(self.name()).filter(|_| growth > 0)
            && default.authenticator.auth().applications().is_full(Resource::Keyspace, name)
        {
            return Err(ApiError::ApplicationFull);
        }
        let kind = match command {
            Command::Load(_) => IndexGrowth::Restore,
            Command::LeaseGrant { .. } => IndexGrowth::Lease,
            _ => IndexGrowth::Write,
        };
        if growth == 0 || self.replica.index.admit(kind) { Ok(growth) } else { Err(ApiError::IndexFull) }
    }
}
