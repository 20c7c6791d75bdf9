//! Locks and elections, built from leases and keys in the same way as in etcd's clients. So a lock that this
//! program holds also excludes those clients, and the other way round.
//!
//! Source: the package `concurrency` of etcd's Go client. A candidate for NAME puts the key
//! `NAME/<lease, hexadecimal>` with its lease. The candidate with the smallest create revision has the lock;
//! every other candidate waits for the deletion of the key that was created just before its own. The key is
//! deleted when the session ends or its lease expires.
//!
//! A new holder notes the store's revision at which it saw that the lock was free. This revision rises from
//! holder to holder, so it can be used as a fencing token, also among different clients.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::mvccpb::{KeyValue, event::EventType};
use quorate_client::{Client, ClientError, Watcher};
use tokio::task::JoinHandle;

use super::{end_of_prefix, lease};

/// The pause before a failed lease renewal is retried.
const PAUSE: Duration = Duration::from_millis(300);

/// A lease that is renewed in the background.
pub(super) struct Session {
    client: Client,
    lease: i64,
    /// The renewal task, which ends when the lease is lost.
    renewal: JoinHandle<()>,
}

impl Session {
    pub(super) async fn begin(client: &Client, ttl: i64) -> Result<Session, ClientError> {
        let granted = lease::grant(client, ttl).await?;
        let time = Duration::from_secs(granted.ttl.max(1) as u64);
        let renewal = tokio::spawn(renew(client.with_timeout(time / 3), granted.id, time));
        Ok(Session { client: client.without_end(), lease: granted.id, renewal })
    }

    /// Waits until the lease is lost.
    pub(super) async fn lost(&mut self) {
        let _ = (&mut self.renewal).await;
    }

    /// Ends the session by revoking its lease, which releases all its keys at once.
    pub(super) async fn end(self) -> Result<(), ClientError> {
        self.renewal.abort();
        match lease::revoke(&self.client, self.lease).await {
            Err(error) if !error.says("requested lease not found") => Err(error),
            _ => Ok(()),
        }
    }

    /// Waits until this session (a lease) has the lock. Returns a response with the session's key. Its header
    /// has the revision at which the lock was acquired.
    pub(super) async fn acquire(
        &mut self,
        name: &str,
        value: Bytes,
    ) -> Result<pb::RangeResponse, ClientError> {
        let candidate = Candidate { client: self.client.clone(), name, lease: self.lease, value };
        tokio::select! {
            acquired = candidate.acquire() => acquired,
            () = self.lost() => Err(expired()),
        }
    }
}

pub(super) fn expired() -> ClientError {
    ClientError::Input("the session has expired: its lease could not be renewed in time".into())
}

/// Renews a lease until it is lost.
async fn renew(client: Client, id: i64, ttl: Duration) {
    let mut renewed = Instant::now();
    let mut pause = ttl / 3;
    while renewed.elapsed() + pause < ttl {
        tokio::time::sleep(pause).await;
        let begun = Instant::now();
        let left = ttl.saturating_sub(renewed.elapsed());
        match tokio::time::timeout(left, lease::renew(&client, id)).await {
            Ok(Ok(answer)) if answer.ttl <= 0 => return,
            Ok(Ok(_)) => (renewed, pause) = (begun, ttl / 3),
            _ => pause = PAUSE,
        }
    }
}

struct Candidate<'a> {
    client: Client,
    name: &'a str,
    lease: i64,
    value: Bytes,
}

impl Candidate<'_> {
    async fn acquire(&self) -> Result<pb::RangeResponse, ClientError> {
        let key = Bytes::from(format!("{}/{:x}", self.name, self.lease));
        let answer = self.client.write(&self.entry(&key)).await?;
        let header = answer.header.ok_or_else(|| super::incomplete("header"))?;
        let first = answer.responses.iter().find_map(|op| match &op.response {
            Some(Response::ResponseRange(range)) => range.kvs.first(),
            _ => None,
        });
        let own = header.revision;
        match first {
            Some(record) if record.create_revision == own => Ok(pb::RangeResponse {
                header: Some(header),
                kvs: vec![record.clone()],
                more: false,
                count: 1,
            }),
            _ => {
                self.wait_for_those_before(own).await?;
                let range = pb::RangeRequest { key, ..pb::RangeRequest::default() };
                let answer = self.client.read(&range).await?;
                if answer.kvs.is_empty() { Err(expired()) } else { Ok(answer) }
            }
        }
    }

    /// Returns the transaction that creates this candidate's key, and reads the key of the oldest candidate
    /// for the lock.
    fn entry(&self, key: &Bytes) -> pb::TxnRequest {
        let is_new = pb::Compare {
            target: CompareTarget::Create as i32,
            key: key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..pb::Compare::default()
        };
        let put = pb::PutRequest {
            key: key.clone(),
            value: self.value.clone(),
            lease: self.lease,
            ..pb::PutRequest::default()
        };
        let requests = [Request::RequestPut(put), Request::RequestRange(oldest(self.name))];
        let success = requests.map(|request| pb::RequestOp { request: Some(request) }).into();
        pb::TxnRequest { compare: vec![is_new], success, failure: Vec::new() }
    }

    async fn wait_for_those_before(&self, own: i64) -> Result<(), ClientError> {
        let before = pb::RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: own - 1,
            ..oldest(self.name)
        };
        loop {
            let answer = self.client.read(&before).await?;
            let Some(record) = answer.kvs.first() else { return Ok(()) };
            let from = answer.header.map_or(0, |header| header.revision) + 1;
            let mut watcher = watch(&self.client, record.key.clone(), Bytes::new(), from);
            while next(&mut watcher).await?.iter().all(Option::is_some) {}
        }
    }
}

/// Returns a request for the oldest key that competes for the lock `name`: the key with the smallest create
/// revision.
pub(super) fn oldest(name: &str) -> pb::RangeRequest {
    let prefix = format!("{name}/");
    pb::RangeRequest {
        range_end: end_of_prefix(prefix.as_bytes()),
        key: prefix.into(),
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..pb::RangeRequest::default()
    }
}

pub(super) fn watch(client: &Client, key: Bytes, range_end: Bytes, start_revision: i64) -> Watcher {
    let request =
        pb::WatchCreateRequest { key, range_end, start_revision, ..pb::WatchCreateRequest::default() };
    Watcher::new(client, request)
}

/// Waits for the next events. Returns the new record for each put, and `None` for each deletion.
pub(super) async fn next(watcher: &mut Watcher) -> Result<Vec<Option<KeyValue>>, ClientError> {
    let events = watcher.next().await?.events;
    Ok(events
        .into_iter()
        .map(|event| event.kv.filter(|_| event.r#type != EventType::Delete as i32))
        .collect())
}
