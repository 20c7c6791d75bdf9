//! Sends answers on HTTP/2 streams, and counts the bytes that each client has not read yet.

use std::sync::{Arc, LazyLock};
use std::task::{Context, Waker};

use bytes::Buf;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::{HeaderMap, HeaderValue, Response, header};
use quorate_api::ApiError;
use quorate_budget::Charge;
use quorate_egress::Rope;
use tonic::Status;

use crate::{CALL_BYTES, ClientMemory, GUARANTEED_BYTES, STALL_TIMEOUT, Unwritten};

/// The channel on which a call is answered.
pub trait Reply: Send + 'static {
    /// Returns true if the client has cancelled the call.
    fn is_cancelled(&mut self) -> bool;

    /// Returns true if the client is far behind with reading its answers.
    fn is_congested(&self) -> bool;

    /// Returns the accounts of the client. By default they have no limits.
    fn memory(&self) -> Arc<ClientMemory> {
        Arc::default()
    }

    /// Takes over the memory that was reserved for the answer.
    fn reserve(&mut self, _charge: Charge) {}

    /// Answers the call. A successful answer must already include the gRPC message prefix.
    fn send(self, answer: Result<Rope, Status>);
}

/// A connection's read requests are delayed while more than this many bytes of answers are waiting for the
/// client to read them.
const MAX_UNREAD_BYTES: usize = 64 << 20;

/// A part of a response. Its memory is counted until the HTTP/2 library has written it.
#[derive(Debug)]
pub struct Outgoing {
    pub data: Rope,
    pub unwritten: Arc<Unwritten>,
    /// The memory of the stream, if no task holds that.
    pub _call: Option<Charge>,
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
        self.unwritten.on_written(count);
    }
}

/// The reply channel of one HTTP/2 stream.
pub struct StreamReply {
    pub respond: SendResponse<Outgoing>,
    pub client: Arc<ClientMemory>,
    /// Another member relays the call, on a connection that it shares among its clients.
    pub is_relayed: bool,
    /// The memory of the stream and of its request.
    pub call: Charge,
    reserved: Option<Charge>,
}

/// The headers and trailers of every successful answer.
static HEADERS: LazyLock<HeaderMap> = LazyLock::new(|| {
    HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))])
});
static TRAILERS: LazyLock<HeaderMap> =
    LazyLock::new(|| HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]));

impl StreamReply {
    pub fn new(respond: SendResponse<Outgoing>, client: Arc<ClientMemory>, is_relayed: bool) -> Self {
        StreamReply { respond, call: client.accounts.requests.charge(0), client, is_relayed, reserved: None }
    }

    /// Counts more memory for the call.
    ///
    /// # Errors
    /// Fails if the client has no room.
    pub fn charge(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.client.grow(&mut self.call, bytes)
    }

    fn succeed(self, data: Rope) -> Result<(), h2::Error> {
        let StreamReply { mut respond, client, is_relayed, mut call, reserved } = self;
        let bytes = data.remaining();
        let mut charge = reserved.unwrap_or_else(|| client.accounts.responses.charge(0));
        charge.resize(bytes);
        call.resize(CALL_BYTES);
        let mut response = Response::new(());
        *response.headers_mut() = HEADERS.clone();
        let mut stream = respond.send_response(response, false)?;
        stream.send_data(
            Outgoing { data, unwritten: client.unwritten(charge).into(), _call: Some(call) },
            false,
        )?;
        stream.send_trailers(TRAILERS.clone())?;
        if is_relayed
            && bytes > GUARANTEED_BYTES
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(reset_if_evicted(stream, client));
        }
        Ok(())
    }
}

/// Frees the unread response of a relayed call if others need the memory. Its connection must stay open.
pub async fn reset_if_evicted(mut stream: SendStream<Outgoing>, client: Arc<ClientMemory>) {
    let written = async {
        while client.flow.unwritten_bytes() > GUARANTEED_BYTES {
            tokio::time::sleep(STALL_TIMEOUT).await;
        }
    };
    tokio::select! {
        () = written => {}
        () = client.evicted() => stream.send_reset(Reason::ENHANCE_YOUR_CALM),
    }
}

impl Reply for StreamReply {
    fn is_cancelled(&mut self) -> bool {
        self.respond.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    fn is_congested(&self) -> bool {
        self.client.flow.unwritten_bytes() > MAX_UNREAD_BYTES
    }

    fn memory(&self) -> Arc<ClientMemory> {
        Arc::clone(&self.client)
    }

    fn reserve(&mut self, charge: Charge) {
        self.reserved = Some(charge);
    }

    fn send(mut self, answer: Result<Rope, Status>) {
        // An error means that the client has gone.
        let _ = match answer {
            Ok(message) => self.succeed(message),
            Err(status) => self.respond.send_response(status.into_http(), true).map(drop),
        };
    }
}
