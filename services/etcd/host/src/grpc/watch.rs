//! The Watch service. A client can create many watchers on one stream.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body::Frame;
use quorate_api::ApiError;
use quorate_api::convert::watch::{filters, range};
use quorate_api::limits::in_etcds_words;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use quorate_api::rpc::{Call, ResponseFuture};
use quorate_egress::feed::{self, Delivery};
use quorate_kv::{StreamId, WatchCreate};
use tokio::time::{Instant, MissedTickBehavior, timeout};
use tokio_stream::{Stream, StreamExt};
use tonic::body::Body;
use tonic::{Request, Status, Streaming};

use super::admission::Service;
use super::credentials::StreamCredentials;
use super::guards::is_forced;
use super::pacing::paced;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::inputs::WatchInput;
use crate::keyspace::rights::StreamRights;
use crate::keyspace::watch_stream::WatchStream;
use crate::keyspace::watches::STREAM_CAPACITY;
use quorate_etcd_memory::CallMemory;

/// A watch stream's requests are not read while its client has more than this many messages unread.
const MAX_UNREAD: usize = 2 * STREAM_CAPACITY;

/// How often a watch stream checks whether it must end.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// All streams count their `CHECK_INTERVAL`s from this time, so that one timer wake-up serves them all.
static FIRST_CHECK: LazyLock<Instant> = LazyLock::new(Instant::now);

/// How long the server holds back the response headers while it waits for a stream's first request. The limit
/// avoids a deadlock with a client that waits for the headers before it sends any request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The responses of one watch stream. Dropping this value ends the stream's watchers.
struct Responses {
    /// The first response, if the handler has already awaited it before sending the response headers.
    first: Option<Result<Delivery, Status>>,
    /// The unsent rest of the current message, if `SharedResponse::pieces` has returned it in two pieces.
    tail: Option<Bytes>,
    heads: BytesMut,
    stream: WatchStream,
    rights: Arc<StreamRights>,
    /// Receives the error with which the stream must end.
    end: tokio::sync::oneshot::Receiver<Status>,
    ended: bool,
}

impl Responses {
    /// Returns the next message, or the error that ends the stream.
    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<Delivery, Status>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(first);
        }
        let Poll::Ready(Some((watch_id, response))) = self.stream.poll_next(context) else {
            if self.stream.messages.is_evicted() {
                return Poll::Ready(Err(ApiError::WatchNotRead.status()));
            }
            let status = ready!(Pin::new(&mut self.end).poll(context));
            return Poll::Ready(Err(status.unwrap_or_else(|_| ApiError::Stopped.status())));
        };
        Poll::Ready(if self.rights.check(&self.stream.group).is_err() {
            Err(ApiError::RightsChanged.status())
        } else if response.size() > i32::MAX as usize {
            Err(Status::out_of_range("the events of a revision exceed 2 GiB: watch with `fragment`"))
        } else {
            Ok((watch_id, response))
        })
    }
}

impl http_body::Body for Responses {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(tail) = self.tail.take() {
            return Poll::Ready(Some(Ok(Frame::data(tail))));
        }
        if self.ended {
            return Poll::Ready(None);
        }
        let frame = match ready!(self.poll_message(context)) {
            Ok((watch_id, response)) => {
                let (head, tail) = response.pieces(watch_id, &mut self.heads);
                self.tail = tail;
                Frame::data(head)
            }
            Err(status) => {
                self.ended = true;
                let mut trailers = HeaderMap::new();
                // This cannot fail, because the text is percent-encoded.
                let _ = status.add_header(&mut trailers);
                Frame::trailers(trailers)
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }
}

pub fn dispatch(service: Arc<Service>, call: Call) -> ResponseFuture {
    call.bidirectional_encoded(|request| watch(service, request))
}

async fn watch(service: Arc<Service>, request: Request<Streaming<pb::WatchRequest>>) -> Result<Body, Status> {
    let credentials = StreamCredentials::of(&request);
    let memory = request.extensions().get::<CallMemory>().cloned();
    let is_forced = is_forced(&request);
    let (caller, mut requests) = service.admit_stream(request)?;
    caller.as_node().check_not_moved(is_forced)?;
    let first_request = timeout(FIRST_REQUEST_TIMEOUT, requests.next()).await.ok().flatten();
    let creates_watcher = matches!(&first_request, Some(Ok(request)) if is_create(request));
    let requests = tokio_stream::iter(first_request).chain(requests);
    let (ender, end) = tokio::sync::oneshot::channel();
    let group = Arc::clone(caller.as_node());
    let requests = paced(&group, &credentials, "watch requests", requests);
    let stream = WatchStream::open(&group);
    let memory = memory.unwrap_or_else(|| CallMemory::alone(&group.memory));
    group.watches.send(WatchInput::Owner(stream.id, memory.client));
    let rights = Arc::new(StreamRights::new(credentials.token()));
    let requires_leader = caller.requires_leader();
    let client = Client { credentials, requires_leader, is_forced, rights: Arc::clone(&rights) };
    tokio::spawn(serve_requests(group, client, stream.id, requests, stream.messages.clone(), ender));
    let mut responses =
        Responses { first: None, tail: None, heads: BytesMut::new(), stream, rights, end, ended: false };
    // The headers are sent on return, so await the first response before that. etcd sends both together, so
    // a client may take the headers as proof that its watcher exists and will see its next write.
    if creates_watcher {
        responses.first = Some(std::future::poll_fn(|context| responses.poll_message(context)).await);
    }
    Ok(Body::new(responses))
}

fn is_create(request: &pb::WatchRequest) -> bool {
    matches!(request.request_union, Some(RequestUnion::CreateRequest(_)))
}

/// The client that has opened a watch stream.
struct Client {
    credentials: StreamCredentials,
    /// True if the client wants the stream to end when there is no leader.
    requires_leader: bool,
    is_forced: bool,
    rights: Arc<StreamRights>,
}

/// Processes a stream's requests until the stream ends or must be ended.
async fn serve_requests(
    group: Arc<KeyspaceReplica>,
    client: Client,
    stream: StreamId,
    mut requests: impl Stream<Item = Result<pb::WatchRequest, Status>> + Unpin,
    messages: feed::Receiver,
    mut ender: tokio::sync::oneshot::Sender<Status>,
) {
    let no_leader_timeout = Duration::from_millis(3 * group.node.config.election_timeout_ms);
    let mut had_leader = Instant::now();
    let mut check = tokio::time::interval_at(*FIRST_CHECK, CHECK_INTERVAL);
    check.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut half_closed = false;
    let mut postponed = None;
    let mut draining = std::pin::pin!(group.replica.shutdown.draining());
    loop {
        let takes_more = !half_closed && postponed.is_none() && messages.unread() < MAX_UNREAD;
        tokio::select! {
            // The client has gone.
            () = ender.closed() => return,
            request = requests.next(), if takes_more => match request {
                Some(Ok(request)) => postponed = take(&group, &client, stream, request),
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
                if group.is_trashed() {
                    let _ = ender.send(ApiError::Stopped.status());
                    return;
                }
                if client.rights.check(&group).is_err() {
                    let _ = ender.send(ApiError::RightsChanged.status());
                    return;
                }
                // An open stream outlasts a load, whose end cancels the watchers that it concerns.
                if let Err(error @ ApiError::Corrupt) = group.check_not_moved(client.is_forced) {
                    let _ = ender.send(error.status());
                    return;
                }
                postponed = postponed.and_then(|request| take(&group, &client, stream, request));
                if group.replica.leadership.leader().is_some() {
                    had_leader = Instant::now();
                }
                let is_leaderless = client.requires_leader && had_leader.elapsed() > no_leader_timeout;
                if is_leaderless || group.replica.is_withdrawn() || group.replica.is_diverged() {
                    let _ = ender.send(ApiError::NoLeader.status());
                    return;
                }
            }
        }
    }
}

/// Returns a request for past events that must wait for a leader. Clients would take a refusal as final.
fn take(
    group: &KeyspaceReplica,
    client: &Client,
    stream: StreamId,
    request: pb::WatchRequest,
) -> Option<pb::WatchRequest> {
    if matches!(&request.request_union, Some(RequestUnion::CreateRequest(it)) if it.start_revision > 0)
        && group.check_stale_read().is_err()
    {
        return Some(request);
    }
    let input = match request.request_union {
        Some(RequestUnion::CreateRequest(request)) => {
            let request = create(request);
            let principal = client.credentials.identify(group);
            match principal.and_then(|principal| client.rights.admit(group, &principal, &request.range)) {
                Ok(()) => WatchInput::Create(stream, request),
                Err(error) => WatchInput::Refuse(stream, in_gos_words(error)),
            }
        }
        Some(RequestUnion::CancelRequest(request)) => WatchInput::Cancel(stream, request.watch_id),
        Some(RequestUnion::ProgressRequest(_)) => WatchInput::Progress(stream),
        None => return None,
    };
    group.watches.send(input);
    None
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
