//! Passes a request from an HTTP/2 stream to the gRPC and HTTP handlers (the *service*), and passes the
//! response back.
//!
//! Both bodies are passed on piece by piece, with flow control. The stream's window limits how much of the
//! request can wait for the service to read it. The service is asked for more of its response only while the
//! client keeps reading.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use h2::{Reason, RecvStream, SendStream};
use http::{Request, Response};
use http_body::{Body as _, Frame};
use quorate_egress::{Pump, Rope};
use tower::Service;

use super::http::App;
use super::reply::{Outgoing, StreamReply, Unread};

/// Small chunks of a request body are joined up to this size. Otherwise each message in a stream of lease
/// keep-alives would be a chunk of its own.
const JOINED_BYTES: usize = 16 << 10;

/// The pieces of a response that are ready are sent together, up to about this size.
const GATHERED_BYTES: usize = 64 << 10;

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
    let StreamReply { mut respond, unread } = reply;
    let request = request.map(|stream| Body::new(Incoming { first, stream, has_ended: false }));
    let response = tokio::select! {
        response = app.call(request) => match response {
            Ok(response) => response,
            Err(never) => match never {},
        },
        _ = std::future::poll_fn(|cx| respond.poll_reset(cx)) => return,
    };
    let (head, mut body) = response.into_parts();
    let is_complete = body.is_end_stream();
    // Errors mean that the client has gone.
    if let Ok(mut stream) = respond.send_response(Response::from_parts(head, ()), is_complete)
        && !is_complete
    {
        let send = std::future::poll_fn(move |cx| poll_send(&mut stream, &mut body, &unread, cx).map(drop));
        match pump {
            Some(pump) => pump.add(Box::pin(send)),
            None => send.await,
        }
    }
}

/// Sends the part of a response's body that is ready. Returns `Ready` once the call has ended or is
/// cancelled.
fn poll_send(
    stream: &mut SendStream<Outgoing>,
    body: &mut Body,
    unread: &Unread,
    cx: &mut Context<'_>,
) -> Poll<Result<(), h2::Error>> {
    // Poll with a no-op waker, to replace the waker that the last poll left in the stream. Otherwise
    // reserving capacity would wake this future, and a `Pump` yields to the connections as soon as two of its
    // futures have woken themselves.
    if stream.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready() {
        return Poll::Ready(Ok(()));
    }
    // Poll the body only once the client's flow control window has room.
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        if ready!(stream.poll_capacity(cx)).transpose()?.is_none() {
            return Poll::Ready(Ok(()));
        }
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
        stream.send_data(Outgoing::new(data, unread), is_last)?;
    }
    let Poll::Ready(end) = end else { return stream.poll_reset(cx).map_ok(drop) };
    match end {
        Some(Ok(frame)) => stream.send_trailers(frame.into_trailers().unwrap_or_default())?,
        Some(Err(_)) => stream.send_reset(Reason::INTERNAL_ERROR),
        None => {}
    }
    Poll::Ready(Ok(()))
}
