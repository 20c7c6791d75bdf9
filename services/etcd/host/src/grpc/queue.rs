//! The queue of waiters on which locks and elections are built.
//!
//! A waiter is a key `<name>/<lease in hexadecimal>` that is attached to its lease. The waiter with the
//! smallest creation revision holds the lock, or has won the election. Every other waiter waits for the
//! deletion of the key just ahead of it in the queue, so that a release wakes one waiter and not all. etcd's
//! client libraries build the same queues out of `Txn`, `Range` and `Watch`, so their waiters can share a
//! queue with the waiters of this module.
//!
//! This module reads and writes keys with the rights of the RPC's caller, as if the caller had sent those
//! requests itself. A caller that disconnects while it waits loses its place, unless its turn has come.
//!
//! Source: etcd's `client/v3/concurrency` (`mutex.go`, `election.go`, `key.go`) and
//! `server/etcdserver/api/v3lock`, `v3election`.

use std::sync::Arc;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::mvccpb;
use quorate_keyspace::LockWait;
use quorate_kv::{
    Applied, Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, KeyValue, LeaseId, Op,
    OpResult, Outcome, Put, Range, SortOrder, SortTarget, Txn, TxnOutcome, WatchCreate, validate,
    validate_range,
};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use super::admission::{Caller, Service};
use super::operation::{KvResponse, Read};
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::rights::StreamRights;
use crate::keyspace::watch_stream::WatchStream;

const NO_LEASE: &str =
    "quorate: a lock or a campaign needs a lease: grant one, name it in the request, and keep it alive";

/// Converts an error of a lock or election call to a status, usually with the code `Unknown`. That matches
/// etcd, whose lock and election services pass on errors of its client library, which have no gRPC code.
pub fn without_code(error: ApiError) -> Status {
    match error.code() {
        Code::DeadlineExceeded | Code::Cancelled => error.status(),
        // The member is stopping. Keep the gRPC status code, so that the client tries another member.
        _ if error == ApiError::Stopped => error.status(),
        _ => Status::unknown(error.text()),
    }
}

/// Returns the keys of all clients that are queued for the lock or election `name`.
pub fn waiters(name: &[u8]) -> KeyRange {
    // `0` is the byte after `/`, so the range covers exactly the prefix `name/`.
    KeyRange { key: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
}

/// Returns the key that stands for a client in the queue, with the lease id in hexadecimal as Go prints it
/// (signed).
fn waiter_key(waiters: &KeyRange, lease: LeaseId) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let number = format!("{sign}{:x}", lease.unsigned_abs());
    Bytes::from([&waiters.key, number.as_bytes()].concat())
}

/// Returns the query for the first key in the queue, which holds the lock or has won the election.
pub fn first_of(waiters: &KeyRange) -> Range {
    let (sort_target, sort_order) = (SortTarget::Create, SortOrder::Ascend);
    Range { range: waiters.clone(), sort_target, sort_order, limit: 1, ..Range::default() }
}

/// Returns the query for the last key in the queue that was created at or before `revision`.
fn last_until(waiters: &KeyRange, revision: i64) -> Range {
    Range { sort_order: SortOrder::Descend, max_create_revision: revision, ..first_of(waiters) }
}

pub fn single(key: &Bytes) -> KeyRange {
    KeyRange { key: key.clone(), end: Bytes::new() }
}

/// Returns the condition that a key was created at `revision`; with 0, that it does not exist.
pub fn created_at(key: &Bytes, revision: i64) -> Compare {
    let target = CompareTarget::Create(revision);
    Compare { range: single(key), result: CompareResult::Equal, target }
}

/// Returns a transaction that deletes the key if it still is the one created at `revision`.
pub fn delete_if(key: &Bytes, revision: i64) -> Txn {
    let delete = Op::DeleteRange(DeleteRange { range: single(key), prev_kv: false });
    Txn { compare: vec![created_at(key, revision)], success: vec![delete], failure: Vec::new() }
}

/// Like [`delete_if`], but keeps the key if it is the first in the queue. The client may have repeated its
/// call at another member, and have been told there that it holds the lock.
fn delete_if_waiting(waiters: &KeyRange, key: &Bytes, revision: i64) -> Txn {
    let target = CompareTarget::Create(revision - 1);
    let is_first = Compare { range: waiters.clone(), result: CompareResult::Greater, target };
    Txn { compare: vec![is_first], success: Vec::new(), failure: vec![Op::Txn(delete_if(key, revision))] }
}

/// Returns the first key-value pair read by the transaction's operation at index `at`, if that operation is a
/// range.
fn found(outcome: &TxnOutcome, at: usize) -> Option<&KeyValue> {
    match &outcome.responses.get(at)?.outcome {
        OpResult::Range(range) => range.kvs.first(),
        _ => None,
    }
}

/// A caller's place in the queue of a lock or an election.
pub struct QueuePosition {
    group: Arc<KeyspaceReplica>,
    waiters: KeyRange,
    pub key: Bytes,
    pub create_revision: i64,
    /// The store's revision after the transaction that created the caller's key, or found it already queued.
    revision: i64,
    /// The value of the caller's key in the queue, if that key already existed.
    pub found_value: Option<Bytes>,
    /// True if no other waiter was ahead in the queue.
    is_first: bool,
    /// True if the caller's key is to be deleted from the queue when this position is dropped.
    ends_with_call: bool,
}

impl QueuePosition {
    /// Keeps the caller's key in the queue after the call, because the caller now holds the lock or has won
    /// the election.
    pub fn keep(mut self) {
        self.ends_with_call = false;
    }

    /// Starts a task that deletes the caller's key if it still waits, unless `ends_with_call` is false.
    fn leave(&mut self) -> Option<JoinHandle<()>> {
        if !std::mem::take(&mut self.ends_with_call) {
            return None;
        }
        let group = Arc::clone(&self.group);
        let delete = delete_if_waiting(&self.waiters, &self.key, self.create_revision);
        Some(self.group.node.runtime.spawn(async move {
            // If this fails, the caller's key in the queue is deleted when its lease ends.
            let _ = group.propose_as_node(&Command::Txn(Box::new(delete))).await;
        }))
    }
}

impl Drop for QueuePosition {
    fn drop(&mut self) {
        drop(self.leave());
    }
}

impl Service {
    /// Adds a waiter for `lease` to the queue and returns its position. If the lease already has a waiter
    /// there, returns that waiter's position.
    ///
    /// The work runs in its own task, which finishes even if the caller goes away. In that case the
    /// `QueuePosition` is dropped, which deletes the key if this call has created it, and it still waits.
    ///
    /// # Errors
    /// Refuses lease 0. etcd grants a lease instead, which nobody renews, so the lock passes on while its
    /// holder is still at work.
    pub async fn enter(
        &self,
        caller: &Caller<'_>,
        waiters: &KeyRange,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<QueuePosition, Status> {
        if lease == 0 {
            return Err(Status::invalid_argument(NO_LEASE));
        }
        let (service, admission, waiters) = (self.clone(), caller.admission().clone(), waiters.clone());
        let task = tokio::spawn(async move { service.resume(admission).enter(&waiters, lease, value).await });
        task.await.unwrap_or(Err(ApiError::Stopped)).map_err(without_code)
    }
}

impl Caller<'_> {
    async fn enter(
        &self,
        waiters: &KeyRange,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<QueuePosition, ApiError> {
        let key = waiter_key(waiters, lease);
        let put = Put { key: key.clone(), value, lease, ..Put::default() };
        let present = Range { range: single(&key), ..Range::default() };
        let first = Op::Range(first_of(waiters));
        let txn = Txn {
            compare: vec![created_at(&key, 0)],
            success: vec![Op::Put(put), first.clone()],
            failure: vec![Op::Range(present), first],
        };
        let (revision, outcome) = self.transact(txn).await?;
        let before = found(&outcome, 0);
        let create_revision = before.map_or(revision, |kv| kv.create_revision);
        Ok(QueuePosition {
            group: Arc::clone(self.as_node()),
            waiters: waiters.clone(),
            create_revision,
            revision,
            is_first: found(&outcome, 1).is_none_or(|first| first.create_revision == create_revision),
            found_value: before.map(|kv| kv.value.clone()),
            // The transaction has succeeded if it created the key. A new key is deleted when the call ends,
            // unless the caller gets the lock or wins the election. For a key that already existed, this flag
            // is set later, by `wait_for_turn`.
            ends_with_call: outcome.succeeded,
            key,
        })
    }

    pub async fn write(&self, command: Command) -> Result<(i64, Outcome), ApiError> {
        validate(&command, self.config().max_txn_ops)?;
        let Applied { revision, outcome, .. } = self.propose(&command).await?;
        Ok((revision, outcome?))
    }

    /// Reads a range linearizably. Returns the revision of the read, and the first key-value pair found.
    pub async fn find(&self, range: Range) -> Result<(i64, Option<mvccpb::KeyValue>), ApiError> {
        validate_range(&range)?;
        self.confirm_read().await?;
        self.as_node().check_not_moved(false)?;
        let read = Read::Range(range);
        let wait = LockWait::default();
        match read.answer_unlocked(self.principal()?, self.as_node(), wait, self.deadline()).await? {
            KvResponse::Range(found) => {
                let revision = found.header.map_or(0, |header| header.revision);
                Ok((revision, found.kvs.into_iter().next()))
            }
            _ => Ok((self.revision(), None)),
        }
    }

    pub async fn transact(&self, txn: Txn) -> Result<(i64, TxnOutcome), ApiError> {
        match self.write(Command::Txn(Box::new(txn))).await? {
            (revision, Outcome::Txn(outcome)) => Ok((revision, outcome)),
            (revision, _) => Ok((revision, TxnOutcome::default())),
        }
    }

    /// Waits until all keys ahead of `place` in the queue of a lock or election are gone. Returns a revision
    /// at which the caller's key was the first, or `None` if the caller has lost its place.
    pub async fn wait_for_turn(
        &mut self,
        place: &mut QueuePosition,
        rights: StreamRights,
    ) -> Result<Option<i64>, ApiError> {
        if place.is_first {
            return Ok(Some(place.revision));
        }
        place.ends_with_call = true;
        let group = self.as_node();
        let admitted = self.principal().and_then(|principal| rights.admit(group, principal, &place.waiters));
        let result = match admitted {
            Ok(()) => tokio::select! {
                result = self.wait_until_first(place) => result,
                error = rights.withdrawn(group) => Err(error),
                error = group.moved() => Err(error),
            },
            Err(refusal) => Err(refusal),
        };
        if result.is_err()
            && let Some(left) = place.leave()
        {
            // Wait until the caller's key is deleted from the queue. Otherwise the caller could retry on
            // another member, take over its old key there, and then lose that key to this deletion.
            let _ = left.await;
        }
        result
    }

    async fn wait_until_first(&mut self, place: &QueuePosition) -> Result<Option<i64>, ApiError> {
        let ahead = last_until(&place.waiters, place.create_revision - 1);
        while let (revision, Some(kv)) = self.find(ahead.clone()).await? {
            let watch = WatchCreate {
                range: single(&kv.key),
                start_revision: revision + 1,
                no_put: true,
                ..WatchCreate::default()
            };
            self.wait_for_event(watch).await?;
            self.renew_deadline();
        }
        // The caller's key may have been deleted during the wait. If it was put again, it is behind others.
        let (revision, own) = self.find(Range { range: single(&place.key), ..Range::default() }).await?;
        Ok(own.is_some_and(|kv| kv.create_revision == place.create_revision).then_some(revision))
    }

    /// Waits until the watch delivers an event or is cancelled. A watch is cancelled if its revisions have
    /// been compacted, or if a snapshot has replaced the state. Permissions are not checked, so watch only a
    /// range that the caller has just read.
    ///
    /// # Errors
    /// Fails if the client's deadline passes, or if this member stops.
    async fn wait_for_event(&self, watch: WatchCreate) -> Result<(), ApiError> {
        let mut stream = WatchStream::with_watcher(self.as_node(), watch);
        let event = async {
            while let Some(message) = stream.next().await {
                if message.canceled || !message.events.is_empty() {
                    return Ok(());
                }
            }
            Err(ApiError::Stopped)
        };
        let call_ends = async {
            match self.admission().call_ends {
                Some(end) => tokio::time::sleep_until(end).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            result = event => result,
            () = call_ends => Err(ApiError::DeadlineExceeded),
            () = self.as_node().replica.shutdown.draining() => Err(ApiError::Stopped),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_etcds_libraries() {
        let waiters = waiters(b"name");
        assert_eq!((&waiters.key[..], &waiters.end[..]), (&b"name/"[..], &b"name0"[..]));
        let keys = [0x694d_7a3b, -7, i64::MIN].map(|lease| waiter_key(&waiters, lease));
        assert_eq!(keys, ["name/694d7a3b", "name/-7", "name/-8000000000000000"]);
    }
}
