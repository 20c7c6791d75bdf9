//! gRPC clients with access to every field of a message.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::auth_client::AuthClient;
use quorate_api::proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::lease_client::LeaseClient;
use quorate_api::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_api::proto::etcdserverpb::watch_client::WatchClient;
use quorate_api::proto::v3electionpb::election_client::ElectionClient;
use quorate_api::proto::v3lockpb::lock_client::LockClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

use crate::TIMEOUT;

/// Timeout of a unary call, longer than the server's own.
const CALL: Duration = Duration::from_secs(20);

/// Clients of all services of one member.
#[derive(Clone, Debug)]
pub struct Raw {
    pub kv: KvClient<Channel>,
    pub watch: WatchClient<Channel>,
    pub lease: LeaseClient<Channel>,
    pub cluster: ClusterClient<Channel>,
    pub maintenance: MaintenanceClient<Channel>,
    pub lock: LockClient<Channel>,
    pub election: ElectionClient<Channel>,
    pub auth: AuthClient<Channel>,
}

/// Creates clients for this endpoint. They connect at the first call. None waits longer than [`TIMEOUT`] for an answer, or for the
/// first one of a stream.
pub fn at(endpoint: &str) -> Raw {
    let endpoint = Endpoint::from_shared(endpoint.to_owned()).expect("an endpoint");
    over(endpoint.connect_timeout(Duration::from_secs(5)).timeout(TIMEOUT).connect_lazy())
}

/// Creates clients over this connection.
pub fn over(channel: Channel) -> Raw {
    Raw {
        kv: KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
        watch: WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
        lease: LeaseClient::new(channel.clone()),
        cluster: ClusterClient::new(channel.clone()),
        maintenance: MaintenanceClient::new(channel.clone()),
        auth: AuthClient::new(channel.clone()),
        lock: LockClient::new(channel.clone()),
        election: ElectionClient::new(channel),
    }
}

/// Returns the member's status if it answers.
pub async fn status(endpoint: &str) -> Option<pb::StatusResponse> {
    let mut raw = at(endpoint);
    let answer = tokio::time::timeout(CALL, raw.maintenance.status(pb::StatusRequest {})).await;
    Some(answer.ok()?.ok()?.into_inner())
}

/// Returns the member's hash of all revisions up to this one (0: all), with the revision and that of the last
/// compaction, if it answers.
pub async fn hash_kv(endpoint: &str, revision: i64) -> Option<(u32, i64, i64)> {
    let mut raw = at(endpoint);
    let request = pb::HashKvRequest { revision };
    let answer = tokio::time::timeout(CALL, raw.maintenance.hash_kv(request)).await;
    let answer = answer.ok()?.ok()?.into_inner();
    Some((answer.hash, answer.header.map_or(0, |header| header.revision), answer.compact_revision))
}

/// Stores a member's snapshot in a file, hash included, as `etcdctl snapshot save` does. `token`: see [`with_token`].
///
/// # Errors
/// The server's error.
pub async fn save_snapshot(endpoint: &str, token: &str, path: &std::path::Path) -> Result<(), Status> {
    use std::io::Write;
    let mut file = std::fs::File::create(path)?;
    let mut messages =
        at(endpoint).maintenance.snapshot(with_token(token, pb::SnapshotRequest {})).await?.into_inner();
    while let Some(message) = messages.message().await? {
        file.write_all(&message.blob)?;
    }
    Ok(())
}

pub struct Watching {
    pub requests: tokio::sync::mpsc::UnboundedSender<pb::WatchRequest>,
    answers: Streaming<pb::WatchResponse>,
}

impl Watching {
    /// Opens a watch stream. The server sends headers with the first response only, so the first request is sent
    /// along.
    ///
    /// # Errors
    /// The server's error.
    pub async fn open(raw: &mut Raw, first: pb::WatchCreateRequest) -> Result<Watching, Status> {
        let (requests, receiver) = tokio::sync::mpsc::unbounded_channel();
        let _ = requests.send(create(first));
        let answers = raw.watch.watch(Requests(receiver)).await?.into_inner();
        Ok(Watching { requests, answers })
    }

    /// Creates another watch.
    pub fn create(&self, request: pb::WatchCreateRequest) {
        let _ = self.requests.send(create(request));
    }

    pub fn cancel(&self, watch_id: i64) {
        use pb::watch_request::RequestUnion::CancelRequest;
        let cancel = CancelRequest(pb::WatchCancelRequest { watch_id });
        let _ = self.requests.send(pb::WatchRequest { request_union: Some(cancel) });
    }

    /// Requests a progress notification.
    pub fn progress(&self) {
        use pb::watch_request::RequestUnion::ProgressRequest;
        let progress = ProgressRequest(pb::WatchProgressRequest {});
        let _ = self.requests.send(pb::WatchRequest { request_union: Some(progress) });
    }

    /// Returns the next message.
    ///
    /// # Errors
    /// The status with which the server ended the stream.
    pub async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        match tokio::time::timeout(CALL, self.answers.message()).await {
            Ok(Ok(Some(answer))) => Ok(answer),
            Ok(Ok(None)) => Err(Status::unavailable("the stream ended")),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(Status::deadline_exceeded("nothing came on the watch stream")),
        }
    }

    /// Returns the next message if one arrives within this time.
    pub async fn within(&mut self, patience: Duration) -> Option<Result<pb::WatchResponse, Status>> {
        let answer = tokio::time::timeout(patience, self.answers.message()).await.ok()?;
        Some(answer.and_then(|answer| answer.ok_or_else(|| Status::unavailable("the stream ended"))))
    }
}

pub fn create(request: pb::WatchCreateRequest) -> pb::WatchRequest {
    use pb::watch_request::RequestUnion::CreateRequest;
    pb::WatchRequest { request_union: Some(CreateRequest(request)) }
}

/// A request with a token; an empty one is left out.
pub fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !token.is_empty() {
        request.metadata_mut().insert("token", token.parse().expect("a token"));
    }
    request
}

/// Turns a channel into a stream of requests.
pub struct Requests<T>(pub tokio::sync::mpsc::UnboundedReceiver<T>);

impl<T> tonic::codegen::tokio_stream::Stream for Requests<T> {
    type Item = T;
    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<T>> {
        self.0.poll_recv(context)
    }
}
