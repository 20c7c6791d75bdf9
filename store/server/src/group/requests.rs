//! Replicates a command of a keyspace, and waits for its outcome.
//!
//! A write without an answer in time may still be committed later. The error's text tells the client so, as
//! etcd's does.

use std::sync::Arc;

use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;
use quorate_api::ApiError;
use quorate_keyspace::request::{EncodeError, encode_request_by};
use quorate_kv::{Applied, Command, Principal};

use super::{Group, ProposalError, StateMachine};
use crate::replica::conditions::{Deadline, Waited, wait_for};
use crate::replica::waiters::{Inbox, Sent};

/// The result of a proposal.
pub type Proposed = Result<Applied, ProposalError>;

/// Counts a proposal as pending while it exists.
struct Pending<'a>(&'a Gauge);

impl<'a> Pending<'a> {
    fn count(gauge: &'a Gauge) -> Self {
        gauge.inc();
        Pending(gauge)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Group {
    /// Like [`propose_by`](Self::propose_by), with the member's own rights. Used for commands that no client
    /// has requested.
    pub async fn propose_as_node(&self, command: &Command) -> Result<Applied, ApiError> {
        self.propose_by(&self.authenticator.own_principal(), command, self.deadline(None)).await
    }

    /// Replicates a command and waits until it is applied here.
    ///
    /// # Errors
    /// The principal lacks permission, or the command was not executed, or may not have been. The command's
    /// own errors are in [`Applied::outcome`].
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
    /// `growth` is the bytes of the quota that the command takes.
    pub async fn replicate(
        &self,
        principal: &Principal,
        command: &Command,
        growth: u64,
        deadline: Deadline,
    ) -> Result<Applied, ApiError> {
        if growth > 0 {
            let has_caught_up = self.wait_until(deadline, || !self.unsaved.is_behind()).await;
            has_caught_up.inspect_err(|_| _ = self.node.metrics.proposals_failed.inc())?;
        }
        let waiter = self.proposals.register(self.sent(growth)).ok_or(ApiError::TooManyRequests)?;
        let data = self.encode(principal, waiter.number(), command)?;
        let pending = Pending::count(&self.node.metrics.pending);
        self.orderer().propose(vec![data]);
        let waited = wait_for(deadline, waiter.wait()).await;
        drop(pending);
        self.proposal_result(waited, deadline)
    }

    /// Prepares a command for [`AnyOrderer::propose`](crate::replica::handles::AnyOrderer::propose). Returns
    /// the request's number and its bytes. Its outcome goes to `inbox`, and then to
    /// [`proposal_result`](Self::proposal_result).
    ///
    /// # Errors
    /// The command must not be proposed.
    pub fn prepare_proposal(
        &self,
        principal: &Principal,
        command: &Command,
        inbox: &Arc<Inbox<Proposed>>,
    ) -> Result<(u64, Bytes), ApiError> {
        self.check_permission(principal, command)?;
        let sent = self.sent(self.check_capacity(command)?);
        let number = self.proposals.register_batched(sent, inbox).ok_or(ApiError::TooManyRequests)?;
        let data = self.encode(principal, number, command).inspect_err(|_| self.proposals.forget(number))?;
        Ok((number, data))
    }

    fn sent(&self, bytes: u64) -> Sent {
        Sent { leader: self.leadership.leader().unwrap_or(0), bytes }
    }

    fn encode(&self, principal: &Principal, number: u64, command: &Command) -> Result<Bytes, ApiError> {
        let level = self.node.level.get();
        encode_request_by(level, principal, self.member(), number, command).map_err(|error| match error {
            EncodeError::Depth => ApiError::TooManyOps,
            EncodeError::Level { needs: ..=4, .. } => ApiError::NeedsLevel4,
            EncodeError::Level { needs: 5, .. } => ApiError::NeedsLevel5,
            EncodeError::Level { .. } => ApiError::NeedsLevel6,
        })
    }

    /// Converts the end of a wait for a proposal into the client's result.
    ///
    /// # Errors
    /// The command was not carried out, or may not have been.
    pub fn proposal_result(&self, waited: Waited<Proposed>, deadline: Deadline) -> Result<Applied, ApiError> {
        let error = match waited {
            Waited::Done(Ok(applied)) => return Ok(applied),
            Waited::Stopped => return Err(ApiError::Stopped),
            Waited::Done(Err(ProposalError::NoLeader)) => self.timeout_error(),
            Waited::Done(Err(ProposalError::Lost)) => ApiError::TimeoutLeaderFailure,
            Waited::Done(Err(ProposalError::Overloaded)) => ApiError::TooManyRequests,
            Waited::Expired => self.expiry_error(deadline),
        };
        self.node.metrics.proposals_failed.inc();
        Err(error)
    }

    /// Refuses a command that would be refused when it is applied, so that it does not fill the log. Costs
    /// one atomic load while authentication is off.
    ///
    /// # Errors
    /// The principal may not execute the command.
    pub fn check_permission(&self, principal: &Principal, command: &Command) -> Result<(), ApiError> {
        if self.authenticator.is_enabled() {
            self.authenticator.auth().check_command(principal, command)?;
        }
        Ok(())
    }

    /// Reads the state as soon as no transaction blocks the read. `read` returns `None` while one does.
    ///
    /// # Errors
    /// The blocking transaction was not decided in time.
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

    /// Refuses a write that would only queue up, or that a limit, the quota or an alarm forbids. Returns the
    /// bytes of the quota that it takes.
    fn check_capacity(&self, command: &Command) -> Result<u64, ApiError> {
        if self.is_stopping() {
            return Err(ApiError::Stopped);
        }
        if self.is_overloaded() {
            return Err(ApiError::TooManyRequests);
        }
        if !self.write_limit.allows(command, self.node.started.elapsed()) {
            return Err(ApiError::TooManyRequests);
        }
        self.capacity.check(command, self.proposals.bytes())
    }
}
