//! Writes the source cluster's revisions to the target cluster, several at a time. Each revision becomes a
//! transaction with *guards*: comparisons that let it take effect only in the right order (see
//! [`change`](super::change)).
//!
//! A batch is sent in order, and a Quorate target executes it in that order. An etcd target handles calls
//! concurrently, so a call may run before its predecessor. Its guard then fails, as do the guards of all
//! later calls, and these revisions are sent again in the next batch.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{ClientError, Connection};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::Status;

use super::change::{Change, Operation};
use super::leases::Leases;
use super::revision_of;

/// The maximum number of revisions in flight to the target cluster.
const WINDOW: usize = 64;

/// The writer tries to replace consecutive deletions by one range deletion only if there are at least this
/// many.
const MANY: usize = 100;

/// A revision larger than this is sent alone. If possible, it is also sent without the comparisons that guard
/// the order of revisions, because they might make the request too large for a server.
const LARGE_BYTES: usize = 512 << 10;

/// Writes the source cluster's revisions to the target cluster, in order.
pub(super) struct Copier {
    changes: Sender<Change>,
    writing: JoinHandle<Result<(), ClientError>>,
    applied: watch::Receiver<i64>,
    /// The last revision that was queued for the target cluster.
    last: i64,
}

struct Writer {
    connection: Connection,
    leases: Arc<Leases>,
    applied: watch::Sender<i64>,
    changes: Receiver<Change>,
    /// The source cluster's revisions that were received but are not applied at the target cluster yet.
    waiting: VecDeque<Change>,
}

impl Copier {
    /// Creates a copier for a target cluster at revision `at`. The target's progress is published to
    /// `applied`.
    pub(super) fn new(
        connection: Connection,
        leases: Arc<Leases>,
        at: i64,
        applied: watch::Sender<i64>,
    ) -> Copier {
        applied.send_replace(at);
        let (sender, changes) = mpsc::channel(WINDOW);
        let receiver = applied.subscribe();
        let writer = Writer { connection, leases, applied, changes, waiting: VecDeque::new() };
        Copier { changes: sender, writing: tokio::spawn(writer.run()), applied: receiver, last: at }
    }

    /// Returns the last revision that the target cluster has for certain.
    pub(super) fn applied(&self) -> i64 {
        *self.applied.borrow()
    }

    /// Returns the last revision that was passed to [`Copier::copy`].
    pub(super) fn last(&self) -> i64 {
        self.last
    }

    /// Queues the next revision for the task that writes to the target cluster, and waits while the queue is
    /// full. If that task has stopped, this fails, and [`Copier::end`] says why.
    pub(super) async fn copy(&mut self, change: Change) -> Result<(), ClientError> {
        if change.revision != self.last + 1 {
            return Err(ClientError::Input(format!(
                "the source has no changes for revision {}, so revisions cannot stay the same",
                self.last + 1
            )));
        }
        self.last = change.revision;
        self.changes.send(change).await.map_err(|_| stopped())
    }

    /// Returns an error if the task that writes to the target cluster has stopped.
    pub(super) fn check(&self) -> Result<(), ClientError> {
        if self.writing.is_finished() { Err(stopped()) } else { Ok(()) }
    }

    /// Waits until the target cluster has applied every queued revision.
    pub(super) async fn settle(&mut self) -> Result<(), ClientError> {
        let last = self.last;
        self.applied.wait_for(|at| *at >= last).await.map(drop).map_err(|_| stopped())
    }

    /// Waits until every request has an answer, so that none is carried out later. Returns the error that
    /// stopped the task that writes to the target cluster, if any.
    pub(super) async fn end(self) -> Result<(), ClientError> {
        drop(self.changes);
        self.writing.await.unwrap_or_else(|error| Err(ClientError::Input(error.to_string())))
    }
}

fn stopped() -> ClientError {
    ClientError::Input("the target takes no more changes".into())
}

fn is_large(change: &Change) -> bool {
    change.operations.iter().map(Operation::bytes).sum::<usize>() > LARGE_BYTES
}

impl Writer {
    async fn run(mut self) -> Result<(), ClientError> {
        // A change with many operations is held here until all earlier changes are applied. Only then can
        // `condensed` compare its deletions with the target's keys.
        let mut held: Option<Change> = None;
        loop {
            if self.waiting.is_empty() {
                let next = match held.take() {
                    None => self.changes.recv().await,
                    held => held,
                };
                let Some(mut first) = next else { return Ok(()) };
                if first.operations.len() >= MANY {
                    first.operations = self.condensed(first.operations).await?;
                }
                self.take(first).await?;
            }
            while held.is_none()
                && self.waiting.len() < WINDOW
                && let Ok(change) = self.changes.try_recv()
            {
                match change.operations.len() {
                    MANY.. => held = Some(change),
                    _ => self.take(change).await?,
                }
            }
            self.write().await?;
        }
    }

    async fn take(&mut self, change: Change) -> Result<(), ClientError> {
        for (_, lease) in change.puts().filter(|(_, lease)| *lease != 0) {
            self.leases.ensure(lease).await?;
        }
        self.waiting.push_back(change);
        Ok(())
    }

    /// Writes the next batch of waiting changes to the target cluster.
    async fn write(&mut self) -> Result<(), ClientError> {
        let answers = match self.waiting.front() {
            Some(change) if is_large(change) && change.operations.len() == 1 => {
                vec![self.plain(change).await]
            }
            _ => self.guarded().await,
        };
        let mut done = 0;
        for (change, answer) in self.waiting.iter().zip(answers) {
            match answer.map_err(|status| self.connection.refused(&status))? {
                None => break,
                Some(revision) if revision == change.revision => done += 1,
                Some(_) => return Err(others(change.revision)),
            }
            self.applied.send_replace(change.revision);
        }
        self.waiting.drain(..done);
        if done == 0 { self.skip().await } else { Ok(()) }
    }

    /// Sends a batch of the oldest waiting revisions. Each transaction is guarded, so that it takes effect
    /// only after its predecessor. For each one, returns the revision that it created at the target, or
    /// `None` if its guards failed.
    async fn guarded(&self) -> Vec<Result<Option<i64>, Status>> {
        let mut calls = Vec::new();
        let mut before = None;
        for (at, change) in self.waiting.iter().enumerate() {
            if at > 0 && (before.is_none() || is_large(change)) {
                break;
            }
            let (connection, transaction) = (self.connection.clone(), change.transaction(before.take()));
            calls.push(tokio::spawn(async move {
                let answer = connection.call(&transaction).await?;
                Ok(answer.succeeded.then(|| revision_of(answer.header.as_ref())))
            }));
            let earlier = || self.waiting.iter().take(at).flat_map(Change::puts);
            before = change.mark(|key| earlier().any(|(put, _)| put == key));
        }
        let mut answers = Vec::new();
        for call in calls {
            answers.push(call.await.unwrap_or_else(|error| Err(Status::internal(error.to_string()))));
        }
        answers
    }

    /// Executes the only operation of a change directly, without the comparisons that guard the order of
    /// revisions. Call it only after the target has applied all earlier changes.
    async fn plain(&self, change: &Change) -> Result<Option<i64>, Status> {
        let header = match change.operations.first().map(Operation::request) {
            Some(pb::request_op::Request::RequestPut(put)) => self.connection.call(&put).await?.header,
            Some(pb::request_op::Request::RequestDeleteRange(delete)) => {
                self.connection.call(&delete).await?.header
            }
            _ => None,
        };
        Ok(Some(revision_of(header.as_ref())))
    }

    /// Drops the waiting revisions that the target cluster already has. Called when the transaction of the
    /// first waiting revision has had no effect, although all earlier revisions are applied. The target must
    /// then have that revision already, for example from a request whose answer was lost.
    async fn skip(&mut self) -> Result<(), ClientError> {
        let request = pb::RangeRequest { key: super::ZERO, limit: 1, keys_only: true, ..Default::default() };
        let answer = self.connection.call(&request).await;
        let at = revision_of(answer.map_err(|status| self.connection.refused(&status))?.header.as_ref());
        match self.waiting.front() {
            Some(first) if at < first.revision => Err(others(first.revision)),
            _ => {
                self.waiting.retain(|change| change.revision > at);
                self.applied.send_replace(at);
                Ok(())
            }
        }
    }

    /// Replaces deletions of neighbouring keys by range deletions, where the target cluster has no other keys
    /// between them. Call it only after the target has applied all earlier changes.
    async fn condensed(&self, operations: Vec<Operation>) -> Result<Vec<Operation>, ClientError> {
        let follows = |one: &Operation, next: &Operation| matches!((one, next), (Operation::Delete { key, .. }, Operation::Delete { key: next, .. }) if key < next);
        let mut condensed = Vec::new();
        for run in operations.chunk_by(follows) {
            let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
            let end = Bytes::from([last.key(), &b"\0"[..]].concat());
            if run.len() >= MANY && self.count(first.key(), &end).await? == run.len() as i64 {
                condensed.push(Operation::Delete { key: first.key().clone(), end });
            } else {
                condensed.extend_from_slice(run);
            }
        }
        Ok(condensed)
    }

    async fn count(&self, key: &Bytes, end: &Bytes) -> Result<i64, ClientError> {
        let (key, range_end) = (key.clone(), end.clone());
        let request = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        let answer = self.connection.call(&request).await;
        answer.map(|answer| answer.count).map_err(|status| self.connection.refused(&status))
    }
}

fn others(revision: i64) -> ClientError {
    ClientError::Input(format!(
        "somebody else writes to the target: revision {revision} of the source has another number there. Fill the target again, and \
         keep its address from clients until they are moved"
    ))
}
