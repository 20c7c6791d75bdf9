//! Sends answers on HTTP/2 streams, and counts the bytes that each client has not read yet.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Waker};

use bytes::Buf;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Response, header};
use quorate_egress::Rope;
use tonic::Status;

/// The channel on which a call is answered.
pub trait Reply: Send + 'static {
    /// Returns true if the client has cancelled the call.
    fn is_cancelled(&mut self) -> bool;

    /// Returns true if the client is far behind with reading its answers.
    fn is_congested(&self) -> bool;

    /// Answers the call. A successful answer must already include the gRPC message prefix.
    fn send(self, answer: Result<Rope, Status>);
}

/// A connection's read requests are delayed while more than this many bytes of answers are waiting for the
/// client to read them.
const MAX_UNREAD_BYTES: usize = 64 << 20;

/// Counts the bytes of a connection's answers that have not yet been written to its socket.
#[derive(Clone, Debug, Default)]
pub struct Unread(Arc<AtomicUsize>);

/// A part of a response. Its bytes count towards `unread` until the HTTP/2 library has written them.
#[derive(Debug)]
pub struct Outgoing {
    data: Rope,
    counted: usize,
    unread: Unread,
}

impl Outgoing {
    pub fn new(data: Rope, unread: &Unread) -> Self {
        let counted = data.remaining();
        unread.0.fetch_add(counted, Ordering::Relaxed);
        Outgoing { data, counted, unread: unread.clone() }
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.unread.0.fetch_sub(self.counted, Ordering::Relaxed);
    }
}

impl Buf for Outgoing {
    fn remaining(&self) -> usize {
        self.data.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.data.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.data.advance(count);
    }
}

/// The reply channel of one HTTP/2 stream.
pub struct StreamReply {
    pub respond: SendResponse<Outgoing>,
    pub unread: Unread,
}

/// The headers and trailers of every successful answer.
static HEADERS: LazyLock<HeaderMap> = LazyLock::new(|| {
    HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))])
});
static TRAILERS: LazyLock<HeaderMap> =
    LazyLock::new(|| HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]));

impl StreamReply {
    fn succeed(&mut self, message: Rope) -> Result<(), h2::Error> {
        let mut response = Response::new(());
        *response.headers_mut() = HEADERS.clone();
        let mut stream = self.respond.send_response(response, false)?;
        stream.send_data(Outgoing::new(message, &self.unread), false)?;
        stream.send_trailers(TRAILERS.clone())
    }
}

impl Reply for StreamReply {
    fn is_cancelled(&mut self) -> bool {
        self.respond.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    fn is_congested(&self) -> bool {
        self.unread.0.load(Ordering::Relaxed) > MAX_UNREAD_BYTES
    }

    fn send(mut self, answer: Result<Rope, Status>) {
        // An error means that the client has gone.
        let _ = match answer {
            Ok(message) => self.succeed(message),
            Err(status) => self.respond.send_response(status.into_http(), true).map(drop),
        };
    }
}
