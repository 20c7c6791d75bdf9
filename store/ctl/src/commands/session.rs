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
//!
//! A session is *lost* when its [`Term`] runs out, its lease is revoked, or its key is deleted.

use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::mvccpb::{KeyValue, event::EventType};
use quorate_client::{Client, ClientError, Watcher};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::{end_of_prefix, lease};
use term::{Term, now, sleep_until};

pub(super) mod term;

/// The pause before a failed lease renewal is retried.
const PAUSE: Duration = Duration::from_millis(300);

/// A lease that is renewed in the background.
pub(super) struct Session {
    client: Client,
    lease: i64,
    /// The latest term. The channel closes when the session is lost.
    terms: watch::Receiver<Term>,
    /// Tells `renewal` which key to watch, once the session has the lock.
    acquired: Option<oneshot::Sender<KeyValue>>,
    renewal: JoinHandle<()>,
}

impl Session {
    pub(super) async fn begin(client: &Client, ttl: i64) -> Result<Session, ClientError> {
        let mut sent_at = now();
        let granted = lease::grant(client, ttl).await?;
        let ttl = Duration::from_secs(granted.ttl.max(1) as u64);
        let client = client.without_end();
        // The grant may have waited for a password or for a leader.
        if now() > sent_at + ttl / 3 {
            sent_at = now();
            if lease::renew(&client, granted.id).await?.ttl <= 0 {
                return Err(expired());
            }
        }
        let (publisher, terms) = watch::channel(Term::after_renewal(sent_at, ttl));
        let (acquired, key) = oneshot::channel();
        let renewer = client.with_timeout(ttl / 3);
        let renewal = tokio::spawn(async move {
            tokio::select! {
                () = renew(&renewer, granted.id, ttl, sent_at, &publisher) => {}
                Some(()) = async { deletion(&renewer, key.await.ok()?).await; Some(()) } => {
                    publisher.send_replace(Term::OVER);
                }
            }
        });
        Ok(Session { client, lease: granted.id, terms, acquired: Some(acquired), renewal })
    }

    pub(super) fn term(&self) -> Term {
        *self.terms.borrow()
    }

    /// Waits until the term changes. Returns `None` if the session is lost, and its last term is known.
    pub(super) async fn next_term(&mut self) -> Option<Term> {
        self.terms.changed().await.ok()?;
        Some(*self.terms.borrow_and_update())
    }

    pub(super) async fn lost(&mut self) {
        while self.next_term().await.is_some() {}
    }

    /// Ends the session by revoking its lease, which releases all its keys at once. The lease of a lost
    /// session is left to expire: others learn of the loss from this program's exit, which must not wait for
    /// a cluster that does not answer.
    pub(super) async fn end(self) -> Result<(), ClientError> {
        self.renewal.abort();
        if now() >= self.term().stop_at {
            return Ok(());
        }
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
        let answer = tokio::select! {
            biased;
            () = self.lost() => return Err(expired()),
            answer = candidate.acquire() => answer?,
        };
        if let (Some(acquired), Some(record)) = (self.acquired.take(), answer.kvs.first()) {
            let _ = acquired.send(record.clone());
        }
        Ok(answer)
    }
}

pub(super) fn expired() -> ClientError {
    ClientError::Input(
        "the session has expired: its key was deleted, or its lease not renewed in time".into(),
    )
}

/// Renews a lease until it is lost, and publishes each new term. The last renewal was sent at `sent_at`.
async fn renew(client: &Client, id: i64, ttl: Duration, mut sent_at: Duration, terms: &watch::Sender<Term>) {
    loop {
        let stop_at = terms.borrow().stop_at;
        let renewal = async {
            sleep_until(sent_at + ttl / 3).await;
            loop {
                let begun = now();
                match lease::renew(client, id).await {
                    Ok(answer) => return (answer.ttl > 0).then_some(begun),
                    Err(_) => tokio::time::sleep(PAUSE).await,
                }
            }
        };
        let renewed = tokio::select! {
            biased;
            () = sleep_until(stop_at) => return,
            renewed = renewal => renewed,
        };
        terms.send_replace(renewed.map_or(Term::OVER, |at| Term::after_renewal(at, ttl)));
        let Some(at) = renewed else { return };
        sent_at = at;
    }
}

/// Waits until this key is deleted. The next candidate then has the lock, even if the lease lives on.
async fn deletion(client: &Client, record: KeyValue) {
    let range = pb::RangeRequest { key: record.key.clone(), ..pb::RangeRequest::default() };
    loop {
        if let Ok(answer) = client.read(&range).await {
            if answer.kvs.iter().all(|found| found.create_revision != record.create_revision) {
                return;
            }
            let from = answer.header.map_or(0, |header| header.revision) + 1;
            let mut watcher = watch(client, record.key.clone(), Bytes::new(), from);
            while let Ok(events) = next(&mut watcher).await {
                if events.contains(&None) {
                    return;
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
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
                let has_place = answer.kvs.iter().any(|record| record.create_revision == own);
                if has_place { Ok(answer) } else { Err(expired()) }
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
