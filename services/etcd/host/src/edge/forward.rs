//! Passes a request from an HTTP/2 stream to the gRPC and HTTP handlers (the *service*), and passes the
//! response back.
//!
//! Both bodies are passed on piece by piece, with flow control. The stream's window limits how much of the
//! request can wait for the service to read it. The service is asked for more of its response only while the
//! client keeps reading.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use h2::{Reason, RecvStream, SendStream};
use http::{Request, Response};
use http_body::{Body as _, Frame};
use quorate_api::ApiError;
use quorate_budget::Charge;
use quorate_egress::{Pump, Rope};
use quorate_node::panics::{contain, contain_future};
use tokio::time::{Sleep, sleep};
use tower::Service;

use super::http::App;
use super::relay::ReadAhead;
use quorate_etcd_memory::reply::{Outgoing, StreamReply, reset_if_evicted};
use quorate_etcd_memory::{CallMemory, ClientMemory, GUARANTEED_BYTES, STALL_TIMEOUT, Unwritten};

/// Small chunks of a request body are joined up to this size. Otherwise each message in a stream of lease
/// keep-alives would be a chunk of its own.
const JOINED_BYTES: usize = 16 << 10;

/// The pieces of a response that are ready are sent together, up to about this size.
const GATHERED_BYTES: usize = 64 << 10;

/// How often a watch stream looks for room among its connection's responses.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

/// A request's body.
struct Incoming {
    /// The start of the body, which was read from `stream` before the request was forwarded.
    first: Bytes,
    stream: RecvStream,
    has_ended: bool,
}

impl Incoming {
    /// Returns the data that has arrived. Small chunks are joined until they reach [`JOINED_BYTES`].
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        if !self.first.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.first))));
        }
        let Some(first) = ready!(self.stream.poll_data(cx)).transpose()? else {
            self.has_ended = true;
            return Poll::Ready(None);
        };
        self.stream.flow_control().release_capacity(first.len())?;
        if first.len() >= JOINED_BYTES {
            return Poll::Ready(Some(Ok(first)));
        }
        let mut joined = BytesMut::new();
        while joined.len().max(first.len()) < JOINED_BYTES {
            match self.stream.poll_data(cx) {
                Poll::Ready(Some(Ok(next))) => {
                    self.stream.flow_control().release_capacity(next.len())?;
                    if joined.is_empty() {
                        joined.extend_from_slice(&first);
                    }
                    joined.extend_from_slice(&next);
                }
                // Return the data so far. If the poll returned an error, the next poll returns it again.
                _ => break,
            }
        }
        Poll::Ready(Some(Ok(if joined.is_empty() { first } else { joined.freeze() })))
    }
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if !self.has_ended {
            match ready!(self.poll_data(cx)) {
                Some(Ok(data)) => return Poll::Ready(Some(Ok(Frame::data(data)))),
                // The client has cancelled the call, which ends the body but is not an error.
                Some(Err(error)) if matches!(error.reason(), Some(Reason::NO_ERROR | Reason::CANCEL)) => {
                    return Poll::Ready(None);
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => {}
            }
        }
        self.stream.poll_trailers(cx).map(|trailers| trailers.transpose().map(|map| map.map(Frame::trailers)))
    }
}

/// Serves a request. `first` is the part of its body that was already read. If the client cancels, the
/// service's work is dropped. The response's body is sent by `pump` if there is one, or else by this task.
pub async fn forward(
    mut app: App,
    request: Request<RecvStream>,
    first: Bytes,
    reply: StreamReply,
    pump: Option<Pump>,
) {
    let StreamReply { mut respond, client, is_relayed, call, .. } = reply;
    let memory = CallMemory::new(&client);
    let mut request = request.map(|stream| Body::new(Incoming { first, stream, has_ended: false }));
    request.extensions_mut().insert(memory.clone());
    let handled = pin!(async { app.call(request).await });
    let response = tokio::select! {
        response = contain_future(handled) => match response {
            Ok(Ok(response)) => response,
            Err(_) => ApiError::Panicked.status().into_http(),
        },
        _ = std::future::poll_fn(|cx| respond.poll_reset(cx)) => return,
    };
    let (mut head, body) = response.into_parts();
    let read_ahead_bytes = head.extensions.remove().map_or(0, |ReadAhead(bytes)| bytes);
    let is_complete = body.is_end_stream();
    // Errors mean that the client has gone.
    if let Ok(stream) = respond.send_response(Response::from_parts(head, ()), is_complete)
        && !is_complete
    {
        let reserved = memory.take_reserved();
        let sending = Sending {
            stream,
            body,
            client,
            reserved,
            read_ahead_bytes,
            stall: Stall::default(),
            is_watch: pump.is_some(),
            pause: None,
            _call: call,
        };
        match pump {
            Some(pump) => pump.add(Box::pin(sending.run(is_relayed))),
            None => sending.run(is_relayed).await,
        }
    }
}

/// The body of a response on its way to the client.
struct Sending {
    stream: SendStream<Outgoing>,
    body: Body,
    client: Arc<ClientMemory>,
    /// What the handler has reserved for the whole body. Without it, each piece is counted when it is sent.
    reserved: Option<Arc<Unwritten>>,
    /// What the body may buffer while it is not polled.
    read_ahead_bytes: usize,
    stall: Stall,
    is_watch: bool,
    pause: Option<Pin<Box<Sleep>>>,
    _call: Charge,
}

/// The wait for a client whose flow control window is full.
#[derive(Default)]
struct Stall {
    timer: Option<Pin<Box<Sleep>>>,
    charge: Option<Charge>,
}

impl Stall {
    /// Charges `bytes` once the wait has lasted for `STALL_TIMEOUT`. From then on, returns true if the stream
    /// must give up its memory, because its connection has no room for other responses.
    fn must_end(&mut self, client: &ClientMemory, bytes: usize, cx: &mut Context<'_>) -> bool {
        let account = &client.accounts.responses;
        while self.timer.get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT))).as_mut().poll(cx).is_ready() {
            self.timer = None;
            self.charge.get_or_insert_with(|| account.charge(bytes));
            if account.room() == 0 {
                account.count_eviction();
                return true;
            }
        }
        false
    }
}

impl Sending {
    async fn run(mut self, is_relayed: bool) {
        let client = Arc::clone(&self.client);
        let poll = |cx: &mut Context<'_>| contain(|| self.poll(cx).map(drop)).unwrap_or(Poll::Ready(()));
        tokio::select! {
            biased;
            () = std::future::poll_fn(poll) => {}
            () = client.evicted(), if is_relayed => return self.stream.send_reset(Reason::ENHANCE_YOUR_CALM),
        }
        if is_relayed && client.flow.unwritten_bytes() > GUARANTEED_BYTES {
            tokio::spawn(reset_if_evicted(self.stream, client));
        }
    }

    /// Sends the part of the body that is ready. Returns `Ready` once the call has ended or is cancelled.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        let Sending { stream, body, client, reserved, read_ahead_bytes, stall, is_watch, pause, .. } = self;
        // Poll with a no-op waker, to replace the waker that the last poll left in the stream. Otherwise
        // reserving capacity would wake this future, and a `Pump` yields to the connections as soon as two of
        // its futures have woken themselves.
        if stream.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready() {
            return Poll::Ready(Ok(()));
        }
        // Poll the body only once the client's flow control window has room.
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            if (*is_watch || *read_ahead_bytes > 0) && stall.must_end(client, *read_ahead_bytes, cx) {
                // After this code, etcd's clients resume their watches.
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Poll::Ready(Ok(()));
            }
            if ready!(stream.poll_capacity(cx)).transpose()?.is_none() {
                return Poll::Ready(Ok(()));
            }
        }
        *stall = Stall::default();
        // The size of a watch's next message is not known, so it may exceed the room, but no further one may.
        while *is_watch && client.accounts.responses.room() == 0 {
            let paused = pause.get_or_insert_with(|| Box::pin(sleep(ROOM_INTERVAL)));
            ready!(paused.as_mut().poll(cx));
            *pause = None;
        }
        let mut data = Rope::default();
        let end = loop {
            if data.remaining() >= GATHERED_BYTES {
                // Enough data is gathered. Yield to the other streams, and ask to be polled again.
                cx.waker().wake_by_ref();
                break Poll::Pending;
            }
            match Pin::new(&mut *body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                    data.push(frame.into_data().unwrap_or_default())
                }
                end => break end,
            }
        };
        let is_last = matches!(end, Poll::Ready(None));
        if is_last || data.has_remaining() {
            let count = || Arc::new(client.unwritten(client.charge_response(data.remaining())));
            let unwritten = reserved.clone().unwrap_or_else(count);
            stream.send_data(Outgoing { data, unwritten, _call: None }, is_last)?;
        }
        let Poll::Ready(end) = end else { return stream.poll_reset(cx).map_ok(drop) };
        match end {
            Some(Ok(frame)) => stream.send_trailers(frame.into_trailers().unwrap_or_default())?,
            Some(Err(_)) => stream.send_reset(Reason::INTERNAL_ERROR),
            None => {}
        }
        Poll::Ready(Ok(()))
    }
}
