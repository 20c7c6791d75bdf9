//! Proposes commands and waits for their outcomes, for every kind of group.
//!
//! A kind's [`KindHost`](super::apply::KindHost) provides the encoding of its entries and a no-op command.
//! Each entry carries its [`Origin`] (the proposing member and a request number), so that the proposing
//! member can find the waiting client when the entry is applied. A proposal is never repeated here, because
//! one that timed out may still be committed later.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;
use quorate_protocol::{DropReason, NodeId};

use super::conditions::{Deadline, Waited, wait_for};
use super::waiters::{Inbox, Sent, Waiter, Waiters};
use super::{MAX_REQUESTS, Replica, RequestError};
use crate::node::entropy;

/// The time allowed for resending to the new leader the proposals that the former leader has not accepted. It
/// begins when the new leader's first entry is applied here.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);

/// New writes are refused while more than this many entries are committed but not applied.
const MAX_UNAPPLIED: u64 = 5_000;

/// How often a write that waits for a checkpoint asks again.
const PACING_INTERVAL: Duration = Duration::from_millis(20);

/// The member that has proposed a command, and the number that this member gave the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub member: u64,
    pub request: u64,
}

/// Why a proposal has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalError {
    /// The command is not in the log, and never will be.
    Refused(RequestError),
    /// The command may have been committed, or may still be committed later.
    Unknown(RequestError),
}

impl ProposalError {
    pub fn cause(self) -> RequestError {
        let (ProposalError::Refused(cause) | ProposalError::Unknown(cause)) = self;
        cause
    }
}

pub type Proposed<T> = Result<T, ProposalError>;

/// Proposes commands on one replica, and tracks the clients that wait for their outcomes, of type `T`.
pub struct Proposer<T> {
    replica: Arc<Replica>,
    waiters: Waiters<Proposed<T>>,
}

/// A reservation for proposing one command. It holds a request number and the waiter for the outcome.
pub struct Ticket<'a, T> {
    proposer: &'a Proposer<T>,
    waiter: Waiter<'a, Proposed<T>>,
    deadline: Deadline,
}

/// A guard that keeps a proposal counted in the gauge of pending proposals until the guard is dropped.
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

impl<T> Proposer<T> {
    pub fn new(replica: &Arc<Replica>) -> Self {
        // The first number is random, so that a restarted member does not reuse request numbers.
        Proposer { replica: Arc::clone(replica), waiters: Waiters::new(entropy() | 1, MAX_REQUESTS) }
    }

    /// Checks whether a client's write can be accepted now.
    ///
    /// # Errors
    /// Fails if the replica is stopping, if its member has been removed, or if too many committed entries are
    /// waiting to be applied.
    pub fn check(&self) -> Result<(), RequestError> {
        let replica = &self.replica;
        if replica.is_stopping() || replica.node.removal.is_known() {
            return Err(RequestError::Stopped);
        }
        match replica.committed.load(Ordering::Relaxed)
            > replica.applied.load(Ordering::Relaxed) + MAX_UNAPPLIED
        {
            true => Err(RequestError::Overloaded),
            false => Ok(()),
        }
    }

    /// Returns a `Ticket`, a reservation for proposing one command. For a command that makes the state grow,
    /// `growth` is the number of bytes that count against the quota. If too many changes are not yet saved in
    /// a checkpoint, such a command first waits for the checkpoints to catch up.
    ///
    /// # Errors
    /// Fails if too many proposals are in progress, or if the checkpoints have not caught up by the deadline.
    pub async fn reserve(
        &self,
        growth: Option<u64>,
        deadline: Deadline,
    ) -> Result<Ticket<'_, T>, RequestError> {
        let replica = &self.replica;
        while growth.is_some_and(|bytes| !replica.unsaved.admit(bytes, replica.node.now_ms())) {
            let paused = replica.pause(PACING_INTERVAL, deadline).await;
            paused.inspect_err(|_| _ = replica.node.metrics.proposals_failed.inc())?;
        }
        let waiter = self.waiters.register(self.sent(growth.unwrap_or(0))).ok_or(RequestError::Overloaded)?;
        Ok(Ticket { proposer: self, waiter, deadline })
    }

    /// Registers a proposal without submitting it: see [`propose_batched`](Self::propose_batched).
    /// The outcome arrives in `inbox`, and should be passed to [`result`](Self::result).
    ///
    /// # Errors
    /// Fails if too many proposals are in progress.
    pub fn reserve_batched(
        &self,
        bytes: u64,
        inbox: &Arc<Inbox<Proposed<T>>>,
    ) -> Result<Origin, RequestError> {
        let unsent = Sent { leader: 0, bytes };
        let request = self.waiters.register_batched(unsent, inbox).ok_or(RequestError::Overloaded)?;
        Ok(Origin { member: self.replica.member(), request })
    }

    /// Submits registered proposals, each with its request number. Only from now on can they be lost with a
    /// leader.
    pub fn propose_batched(&self, proposals: Vec<(u64, Bytes)>) {
        self.waiters.set_leader(proposals.iter().map(|(request, _)| *request), self.sent(0).leader);
        self.replica.orderer().propose(proposals.into_iter().map(|(_, entry)| entry).collect());
    }

    fn sent(&self, bytes: u64) -> Sent {
        Sent { leader: self.replica.leadership.leader().unwrap_or(0), bytes }
    }

    /// Returns the result of a proposal, given how the wait for it ended. A failure is counted in the
    /// metrics, unless the member is stopping.
    pub fn result(&self, waited: Waited<Proposed<T>>, deadline: Deadline) -> Proposed<T> {
        let error = match waited {
            Waited::Done(Ok(outcome)) => return Ok(outcome),
            Waited::Stopped => return Err(ProposalError::Unknown(RequestError::Stopped)),
            Waited::Done(Err(error)) => error,
            Waited::Expired => ProposalError::Unknown(self.replica.expiry_error(deadline)),
        };
        self.replica.node.metrics.proposals_failed.inc();
        Err(error)
    }

    /// Removes a batched proposal that no client waits for any more.
    pub fn forget(&self, request: u64) {
        self.waiters.forget(request);
    }

    /// Returns how many bytes of the quota are reserved for the proposals in progress.
    pub fn bytes(&self) -> u64 {
        self.waiters.bytes()
    }

    /// Delivers outcomes to the waiting clients. Outcomes of commands that other members have
    /// proposed are ignored.
    pub fn complete(&self, outcomes: impl IntoIterator<Item = (Origin, T)>) {
        self.complete_after(outcomes, || {});
    }

    /// Like [`complete`](Self::complete), but also calls `act`. The call comes after the requests have
    /// released their reservations in the quota, and before any client is answered.
    pub fn complete_after(&self, outcomes: impl IntoIterator<Item = (Origin, T)>, act: impl FnOnce()) {
        let own = outcomes.into_iter().filter(|(origin, _)| origin.member == self.replica.member());
        self.waiters.complete_after(own.map(|(origin, outcome)| (origin.request, Ok(outcome))), act);
    }

    /// Fails the proposals that the orderer has refused.
    pub(super) fn fail_dropped(&self, dropped: impl Iterator<Item = Origin>, reason: DropReason) {
        let error = ProposalError::Refused(match reason {
            DropReason::NoLeader => self.replica.timeout_error(),
            DropReason::Overloaded => RequestError::Overloaded,
        });
        let own: Vec<_> = dropped.filter(|origin| origin.member == self.replica.member()).collect();
        self.waiters.complete(own.into_iter().map(|origin| (origin.request, Err(error))));
    }

    /// Returns the number of the next request.
    pub(super) fn next_request(&self) -> u64 {
        self.waiters.next()
    }

    /// Fails the proposals that were probably lost in a leader change. Only request numbers below `before`
    /// are affected. This is called when a new leader's first entry has been applied. By then, everything
    /// that earlier leaders have committed is applied, too. So if a proposal was sent to an earlier leader
    /// and is still not applied, it is probably lost. Its client gets an error without waiting for the
    /// request timeout.
    ///
    /// But after a leadership transfer, the old leader reports which proposals it has not accepted, and this
    /// member proposes them again. So this function waits for a short grace period, and then replicates a
    /// no-op. The no-op is ordered after all proposals that were repeated by then. Only the proposals that
    /// are still unanswered after the no-op are failed.
    pub(super) async fn fail_lost(&self, before: u64, leader: NodeId, noop: impl FnOnce(Origin) -> Bytes) {
        tokio::time::sleep(FORWARDING_GRACE).await;
        // Otherwise a failed write could be proposed when the former leader returns, and replace a newer one.
        self.replica.orderer().abandon_forwards(leader);
        let unanswered = || self.waiters.sent_to_others(before, leader.0);
        if unanswered().is_empty() {
            return;
        }
        if let Ok(ticket) = self.reserve(None, self.replica.deadline(None)).await {
            let entry = noop(ticket.origin());
            _ = ticket.propose(entry).await;
        }
        let lost = unanswered();
        if !lost.is_empty() {
            tracing::warn!(count = lost.len(), "writes that were sent to a former leader have failed");
            let error = ProposalError::Unknown(RequestError::TimeoutLeaderFailure);
            self.waiters.complete(lost.into_iter().map(|request| (request, Err(error))));
        }
    }

    /// Fails all current and future proposals.
    pub(super) fn close(&self) {
        self.waiters.close();
    }
}

impl<T> Ticket<'_, T> {
    /// Returns the `Origin` that the caller must encode in the proposed entry.
    pub fn origin(&self) -> Origin {
        Origin { member: self.proposer.replica.member(), request: self.waiter.number() }
    }

    /// Replicates an entry, and waits until it is applied here.
    pub async fn propose(self, entry: Bytes) -> Proposed<T> {
        let Ticket { proposer, waiter, deadline } = self;
        let pending = Pending::count(&proposer.replica.node.metrics.pending);
        proposer.replica.orderer().propose(vec![entry]);
        let waited = wait_for(deadline, waiter.wait()).await;
        drop(pending);
        proposer.result(waited, deadline)
    }
}
