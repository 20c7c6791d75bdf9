//! The Watch service. A client can create many watchers on one stream.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::convert::watch::{DUPLICATE_ID, EMPTY_RANGE, event, filters, range};
use quorate_api::limits::in_etcds_words;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use quorate_kv::{CancelReason, KeyRange, StreamId, WatchCreate, WatchMessage};
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::admission::Service;
use super::credentials::StreamCredentials;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::inputs::WatchInput;
use crate::keyspace::users::Users;
use crate::keyspace::watch_stream::WatchStream;

/// A watch stream's requests are not read while its client has more than this many messages unread.
const MAX_UNREAD: usize = 4096;

/// How often a watch stream checks whether it must end.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long the server holds back the response headers while it waits for a stream's first request. The limit
/// avoids a deadlock with a client that waits for the headers before it sends any request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Records whether a stream's watchers were checked against the cluster's users. As in etcd, a watcher is
/// checked only when it is created. So the stream is ended when its keyspace becomes closed, or switches from
/// the cluster's users to its own. The client must then create the watchers again, which checks them anew.
#[derive(Clone, Default)]
struct Admitted {
    without_cluster: Arc<AtomicBool>,
    by_cluster: Arc<AtomicBool>,
}

impl Admitted {
    fn is_revoked(&self, group: &KeyspaceReplica) -> bool {
        (group.closed_by().is_some() && self.without_cluster.load(Ordering::SeqCst))
            || (group.authenticator.is_enabled() && self.by_cluster.load(Ordering::SeqCst))
    }
}

/// The responses of one watch stream. Dropping this value ends the stream's watchers.
pub struct Responses {
    /// The first response, if the handler has already awaited it before sending the response headers.
    first: Option<Result<pb::WatchResponse, Status>>,
    stream: WatchStream,
    unread: Arc<AtomicU64>,
    admitted: Admitted,
    /// Receives the error with which the stream must end.
    end: tokio::sync::oneshot::Receiver<Status>,
    ended: bool,
}

impl Stream for Responses {
    type Item = Result<pb::WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        if self.ended {
            return Poll::Ready(None);
        }
        if let Poll::Ready(Some(message)) = self.stream.poll_next(context) {
            if self.admitted.is_revoked(&self.stream.group) {
                self.ended = true;
                return Poll::Ready(Some(Err(ApiError::KeyspaceClosed.status())));
            }
            self.unread.store(self.stream.unread() as u64, Ordering::Relaxed);
            return Poll::Ready(Some(Ok(response(&self.stream.group, message))));
        }
        match Pin::new(&mut self.end).poll(context) {
            Poll::Ready(Ok(status)) => {
                self.ended = true;
                Poll::Ready(Some(Err(status)))
            }
            _ => Poll::Pending,
        }
    }
}

#[async_trait]
impl pb::watch_server::Watch for Service {
    type WatchStream = Responses;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let credentials = StreamCredentials::of(&request);
        let (caller, mut requests) = self.admit_stream(request)?;
        let first_request = timeout(FIRST_REQUEST_TIMEOUT, requests.next()).await.ok().flatten();
        let creates_watcher = matches!(&first_request, Some(Ok(request)) if is_create(request));
        let requests = tokio_stream::iter(first_request).chain(requests);
        let (ender, end) = tokio::sync::oneshot::channel();
        let unread = Arc::new(AtomicU64::new(0));
        let group = Arc::clone(caller.as_node());
        let stream = WatchStream::open(&group);
        let id = stream.id;
        let client =
            Client { credentials, requires_leader: caller.requires_leader(), admitted: Admitted::default() };
        let admitted = client.admitted.clone();
        let mut responses =
            Responses { first: None, stream, unread: Arc::clone(&unread), admitted, end, ended: false };
        tokio::spawn(serve_requests(group, client, id, requests, unread, ender));
        // The headers are sent on return, so await the first response before that. etcd sends both together,
        // so a client may take the headers as proof that its watcher exists and will see its next write.
        if creates_watcher {
            responses.first = responses.next().await;
        }
        Ok(Response::new(responses))
    }
}

fn is_create(request: &pb::WatchRequest) -> bool {
    matches!(request.request_union, Some(RequestUnion::CreateRequest(_)))
}

/// The client that has opened a watch stream.
struct Client {
    credentials: StreamCredentials,
    /// True if the client wants the stream to end when there is no leader.
    requires_leader: bool,
    admitted: Admitted,
}

impl Client {
    /// Checks that the client currently may read a range of keys.
    fn check_read(&self, group: &KeyspaceReplica, range: &KeyRange) -> Result<(), ApiError> {
        let users = group.users();
        users.check(&self.credentials.identify(group)?, |auth, user| auth.access(user)?.read(range))?;
        match users {
            Users::Cluster(_) => self.admitted.by_cluster.store(true, Ordering::SeqCst),
            Users::None | Users::Own(_) => self.admitted.without_cluster.store(true, Ordering::SeqCst),
        }
        Ok(())
    }
}

/// Processes a stream's requests until the stream ends or must be ended.
async fn serve_requests(
    group: Arc<KeyspaceReplica>,
    client: Client,
    stream: StreamId,
    mut requests: impl Stream<Item = Result<pb::WatchRequest, Status>> + Unpin,
    unread: Arc<AtomicU64>,
    mut ender: tokio::sync::oneshot::Sender<Status>,
) {
    let no_leader_timeout = Duration::from_millis(3 * group.node.config.election_timeout_ms);
    let mut had_leader = tokio::time::Instant::now();
    let mut check = tokio::time::interval(CHECK_INTERVAL);
    let mut half_closed = false;
    let mut draining = std::pin::pin!(group.replica.shutdown.draining());
    loop {
        let takes_more = !half_closed && unread.load(Ordering::Relaxed) < MAX_UNREAD as u64;
        tokio::select! {
            // The client has gone.
            () = ender.closed() => return,
            request = requests.next(), if takes_more => match request {
                Some(Ok(request)) => take(&group, &client, stream, request),
                Some(Err(status)) => {
                    let _ = ender.send(in_etcds_words(status));
                    return;
                }
                // A client that has closed its sending side still receives events.
                None => half_closed = true,
            },
            () = &mut draining => {
                let _ = ender.send(ApiError::Stopped.status());
                return;
            }
            _ = check.tick() => {
                if client.admitted.is_revoked(&group) {
                    let _ = ender.send(ApiError::KeyspaceClosed.status());
                    return;
                }
                if group.replica.leadership.leader().is_some() {
                    had_leader = tokio::time::Instant::now();
                }
                if client.requires_leader && had_leader.elapsed() > no_leader_timeout {
                    let _ = ender.send(ApiError::NoLeader.status());
                    return;
                }
            }
        }
    }
}

fn take(group: &KeyspaceReplica, client: &Client, stream: StreamId, request: pb::WatchRequest) {
    let input = match request.request_union {
        Some(RequestUnion::CreateRequest(request)) => {
            let request = create(request);
            match client.check_read(group, &request.range) {
                Ok(()) => WatchInput::Create(stream, request),
                Err(error) => WatchInput::Refuse(stream, in_gos_words(error)),
            }
        }
        Some(RequestUnion::CancelRequest(request)) => WatchInput::Cancel(stream, request.watch_id),
        Some(RequestUnion::ProgressRequest(_)) => WatchInput::Progress(stream),
        None => return,
    };
    group.watches.send(input);
}

/// Formats an error as Go prints it, because clients look for the code in the text.
fn in_gos_words(error: ApiError) -> String {
    format!("rpc error: code = {:?} desc = {}", error.code(), error.text())
}

fn create(mut request: pb::WatchCreateRequest) -> WatchCreate {
    let filters = filters(&request);
    WatchCreate {
        range: range(&mut request),
        start_revision: request.start_revision,
        progress_notify: request.progress_notify,
        no_put: filters.no_put,
        no_delete: filters.no_delete,
        prev_kv: request.prev_kv,
        watch_id: request.watch_id,
        fragment: request.fragment,
    }
}

fn response(group: &KeyspaceReplica, message: WatchMessage) -> pb::WatchResponse {
    pb::WatchResponse {
        header: Some(group.answering().header(message.revision)),
        watch_id: message.watch_id,
        created: message.created,
        canceled: message.canceled,
        compact_revision: message.compact_revision,
        cancel_reason: message.cancel_reason.map_or(String::new(), reason),
        fragment: message.fragment,
        events: message.events.into_iter().map(|(change, previous)| event(&change, previous)).collect(),
    }
}

fn reason(reason: CancelReason) -> String {
    match reason {
        CancelReason::DuplicateId => DUPLICATE_ID.to_owned(),
        CancelReason::EmptyRange => EMPTY_RANGE.to_owned(),
        CancelReason::Compacted => ApiError::Compacted.text().to_owned(),
        CancelReason::Host(text) => text,
    }
}
