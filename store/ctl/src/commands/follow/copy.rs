//! Writes the source cluster's revisions to the target cluster, several at a time. Each revision becomes a
//! transaction with *guards*: comparisons that let it take effect only in the right order (see
//! [`change`](super::change)).
//!
//! A batch is sent in order, and a Quorate target executes it in that order. An etcd target handles calls
//! concurrently, so a call may run before its predecessor. Its guard then fails, as do the guards of all
//! later calls, and these revisions are sent again in the next batch. A failed call costs the target as much
//! as any other, so the next batch is only twice as long as the part of this one that took effect.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError, Connection};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tonic::Status;

use super::change::{Change, Operation};
use super::leases::Leases;
use super::{Changes, revision, revision_of, source};

/// The maximum number of revisions in flight to the target cluster. A batch takes a round trip and an fsync,
/// so this limits the rate of copying. It must be at least as large as the batches of a busy source.
const WINDOW: usize = 512;

/// The number of revisions in the first batch.
const FIRST_BATCH: usize = 64;

/// No further revision is queued while those that the target lacks have keys and values of this size.
const WINDOW_BYTES: usize = 8 << 20;

/// The writer tries to replace consecutive deletions by one range deletion only if there are at least this
/// many.
const MANY: usize = 100;

/// A revision larger than this is sent alone. If possible, it is also sent without the comparisons that guard
/// the order of revisions, because they might make the request too large for a server.
const LARGE_BYTES: usize = 512 << 10;

/// Writes the source cluster's revisions to the target cluster, in order.
pub(super) struct Copier {
    /// Bounded by `sizes` and `bytes`.
    changes: UnboundedSender<Change>,
    writing: JoinHandle<Result<(), ClientError>>,
    applied: watch::Receiver<i64>,
    /// The last revision that was queued for the target cluster.
    last: i64,
    /// The sizes of the latest revisions up to `last`, and their sum. All earlier revisions are applied.
    sizes: VecDeque<usize>,
    bytes: usize,
}

struct Writer {
    /// The source and the target.
    clusters: [Client; 2],
    connection: Connection,
    leases: Arc<Leases>,
    applied: watch::Sender<i64>,
    changes: UnboundedReceiver<Change>,
    /// The source cluster's revisions that were received but are not applied at the target cluster yet.
    waiting: VecDeque<Change>,
    /// The maximum number of revisions in the next batch.
    batch_limit: usize,
}

impl Copier {
    /// Creates a copier for a target cluster at revision `at`. The target's progress is published to
    /// `applied`.
    pub(super) fn new(
        clusters: [Client; 2],
        connection: Connection,
        leases: Arc<Leases>,
        at: i64,
        applied: watch::Sender<i64>,
    ) -> Copier {
        applied.send_replace(at);
        let (sender, changes) = mpsc::unbounded_channel();
        let receiver = applied.subscribe();
        let writer = Writer {
            clusters,
            connection,
            leases,
            applied,
            changes,
            waiting: VecDeque::new(),
            batch_limit: FIRST_BATCH,
        };
        Copier {
            changes: sender,
            writing: tokio::spawn(writer.run()),
            applied: receiver,
            last: at,
            sizes: VecDeque::new(),
            bytes: 0,
        }
    }

    /// Returns a receiver of the last revision that the target cluster has for certain.
    pub(super) fn applied(&self) -> watch::Receiver<i64> {
        self.applied.clone()
    }

    /// Copies the source's changes until the target cluster has applied the revision `last`. No change is
    /// lost if this future is dropped. If the task that writes to the target has stopped, this fails, and
    /// [`Copier::end`] says why.
    pub(super) async fn copy_until(&mut self, last: i64, source: &mut Changes) -> Result<(), ClientError> {
        let queue = self.changes.clone();
        let copying = async {
            while self.last < last {
                self.queue_next(source).await?;
            }
            self.wait_for(last).await
        };
        tokio::select! {
            copied = copying => copied,
            () = queue.closed() => Err(stopped()),
        }
    }

    async fn wait_for(&mut self, revision: i64) -> Result<(), ClientError> {
        self.applied.wait_for(|at| *at >= revision).await.map(drop).map_err(|_| stopped())
    }

    /// Waits for room, and passes the source's next change to the task that writes to the target cluster.
    async fn queue_next(&mut self, source: &mut Changes) -> Result<(), ClientError> {
        while let Some(&oldest_bytes) = self.sizes.front()
            && (self.bytes >= WINDOW_BYTES || self.sizes.len() >= 2 * WINDOW)
        {
            self.wait_for(self.last + 1 - self.sizes.len() as i64).await?;
            self.sizes.pop_front();
            self.bytes -= oldest_bytes;
        }
        let ended = || Err(ClientError::Input("the source's changes have ended".into()));
        let change = source.recv().await.unwrap_or_else(ended)?;
        if change.revision != self.last + 1 {
            return Err(ClientError::Input(format!(
                "the source has no changes for revision {}, so revisions cannot stay the same",
                self.last + 1
            )));
        }
        self.last = change.revision;
        self.sizes.push_back(change.bytes());
        self.bytes += change.bytes();
        self.changes.send(change).map_err(|_| stopped())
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
    change.bytes() > LARGE_BYTES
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
                self.waiting.push_back(first);
            }
            while held.is_none()
                && self.waiting.len() < self.batch_limit
                && let Ok(change) = self.changes.try_recv()
            {
                match change.operations.len() {
                    MANY.. => held = Some(change),
                    _ => self.waiting.push_back(change),
                }
            }
            let leases = self.waiting.iter().flat_map(Change::puts).map(|(_, lease)| lease);
            let leases = leases.filter(|lease| *lease != 0).collect();
            self.leases.prepare_for_keys(&leases).await?;
            self.write().await?;
        }
    }

    /// Writes the next batch of waiting changes to the target cluster.
    async fn write(&mut self) -> Result<(), ClientError> {
        let answers = match self.waiting.front() {
            Some(change) if is_large(change) && change.operations.len() == 1 => {
                vec![self.plain(change).await]
            }
            _ => self.guarded().await,
        };
        let sent = answers.len();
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
        let least = if done == sent { self.batch_limit } else { 1 };
        self.batch_limit = (2 * done).clamp(least, WINDOW);
        if done == 0 { self.skip().await } else { Ok(()) }
    }

    /// Sends a batch of the oldest waiting revisions. Each transaction is guarded, so that it takes effect
    /// only after its predecessor. For each one, returns the revision that it created at the target, or
    /// `None` if its guards failed.
    async fn guarded(&self) -> Vec<Result<Option<i64>, Status>> {
        let mut calls = Vec::new();
        let mut before = None;
        for (at, change) in self.waiting.iter().take(self.batch_limit).enumerate() {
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
                let known = *self.applied.borrow();
                check_copied(&self.clusters, known, at).await?;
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

/// Checks that the target's revisions after `known`, up to `at`, are the source's. This command has no answer
/// that confirms them, so a client of an open target may have written them.
pub(super) async fn check_copied(clusters: &[Client; 2], known: i64, at: i64) -> Result<(), ClientError> {
    if at <= known {
        return Ok(());
    }
    if revision(&clusters[0]).await? < at {
        return Err(others(at));
    }
    let mut readers = JoinSet::new();
    let [mut theirs, mut ours] = clusters.clone().map(|client| {
        let (sender, changes) = mpsc::channel(1);
        readers.spawn(source::read(client, known + 1, sender));
        changes
    });
    for revision in known + 1..=at {
        if theirs.recv().await.transpose()? != ours.recv().await.transpose()? {
            return Err(others(revision));
        }
    }
    Ok(())
}

fn others(revision: i64) -> ClientError {
    ClientError::Input(format!(
        "somebody else writes to the target: its revision {revision} is not the source's. Fill the target again, and \
         keep its address from clients until they are moved"
    ))
}
