//! gRPC calls with access to every field of a message.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::mvccpb;
use quorate_checker::history::Record;
pub use quorate_client::Raw;
use quorate_client::Responses;
use tonic::Status;
use tonic::transport::Endpoint;

use crate::TIMEOUT;

/// Timeout of a unary call, longer than the server's own.
const CALL: Duration = Duration::from_secs(20);

/// Creates a client of this endpoint. It connects at the first call, and waits no longer than [`TIMEOUT`] for
/// an answer, or for the first message of a stream.
pub fn at(endpoint: &str) -> Raw {
    stranger(endpoint).with(quorate_api::metadata::ADMIN_TOKEN, crate::cluster::ADMIN_TOKEN)
}

/// Like [`at`], without the admin token.
pub fn stranger(endpoint: &str) -> Raw {
    let endpoint = Endpoint::from_shared(endpoint.to_owned()).expect("an endpoint");
    Raw::new(endpoint.connect_timeout(Duration::from_secs(5)).timeout(TIMEOUT).connect_lazy())
}

/// Returns the member's status if it answers.
pub async fn status(endpoint: &str) -> Option<pb::StatusResponse> {
    tokio::time::timeout(CALL, at(endpoint).call(pb::StatusRequest {})).await.ok()?.ok()
}

/// Asks a member for the hash of its history up to `revision` (0: all of it). Returns the hash, the revision
/// in the answer's header, and the revision of the last compaction; `None` if the call fails.
pub async fn hash_kv(endpoint: &str, revision: i64) -> Option<(u32, i64, i64)> {
    let call = at(endpoint).call(pb::HashKvRequest { revision });
    let answer = tokio::time::timeout(CALL, call).await.ok()?.ok()?;
    Some((answer.hash, answer.header.map_or(0, |header| header.revision), answer.compact_revision))
}

/// Stores a member's snapshot in a file, hash included, as `etcdctl snapshot save` does. `token` may be
/// empty.
///
/// # Errors
/// Fails if the call fails or the file cannot be written.
pub async fn save_snapshot(endpoint: &str, token: &str, path: &std::path::Path) -> Result<(), Status> {
    use std::io::Write;
    let mut file = std::fs::File::create(path)?;
    let mut messages = at(endpoint).with_token(token).receive(&pb::SnapshotRequest {}).await?;
    while let Some(message) = messages.next().await? {
        file.write_all(&message.blob)?;
    }
    Ok(())
}

pub struct Watching(Responses<pb::WatchResponse>);

impl Watching {
    /// Opens a watch stream. The first request is sent along with the opening of the stream, because the
    /// server holds back its response headers while it waits for that request.
    ///
    /// # Errors
    /// Returns the call's status if the call fails.
    pub async fn open(raw: &Raw, first: pb::WatchCreateRequest) -> Result<Watching, Status> {
        raw.converse(&create(first)).await.map(Watching)
    }

    /// Creates another watch.
    pub async fn create(&self, request: pb::WatchCreateRequest) {
        self.0.send(&create(request)).await;
    }

    pub async fn cancel(&self, watch_id: i64) {
        use pb::watch_request::RequestUnion::CancelRequest;
        let cancel = CancelRequest(pb::WatchCancelRequest { watch_id });
        self.0.send(&pb::WatchRequest { request_union: Some(cancel) }).await;
    }

    /// Requests a progress notification.
    pub async fn progress(&self) {
        use pb::watch_request::RequestUnion::ProgressRequest;
        let progress = ProgressRequest(pb::WatchProgressRequest {});
        self.0.send(&pb::WatchRequest { request_union: Some(progress) }).await;
    }

    /// Returns the next message.
    ///
    /// # Errors
    /// Returns the server's status if the server ends the stream. Also fails if no message arrives in time.
    pub async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        let silence = || Err(Status::deadline_exceeded("nothing came on the watch stream"));
        self.within(CALL).await.unwrap_or_else(silence)
    }

    /// Returns the next message if one arrives within this time.
    pub async fn within(&mut self, timeout: Duration) -> Option<Result<pb::WatchResponse, Status>> {
        let answer = tokio::time::timeout(timeout, self.0.next()).await.ok()?;
        Some(answer.and_then(|answer| answer.ok_or_else(|| Status::unavailable("the stream ended"))))
    }
}

pub fn create(request: pb::WatchCreateRequest) -> pb::WatchRequest {
    use pb::watch_request::RequestUnion::CreateRequest;
    pb::WatchRequest { request_union: Some(CreateRequest(request)) }
}

pub fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> pb::PutRequest {
    pb::PutRequest { key: key.into().into(), value: value.into().into(), ..Default::default() }
}

/// Builds a range request. An empty `end` asks for a single key.
pub fn range(key: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into().into(), range_end: end.into().into(), ..Default::default() }
}

/// Converts etcd's `KeyValue` into the checkers' `Record`.
pub(crate) fn record(kv: &mvccpb::KeyValue) -> Record {
    Record {
        value: kv.value.clone(),
        create_revision: kv.create_revision as u64,
        mod_revision: kv.mod_revision as u64,
        version: kv.version as u64,
    }
}
