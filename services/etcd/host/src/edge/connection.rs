//! An HTTP/2 connection, driven by the one task that owns it.
//!
//! Each time the task runs, it takes all calls that have arrived. Calls of Range, Put, DeleteRange and Txn go
//! into the thread's [`Batch`](super::batch::Batch). Every other call goes to the gRPC services, in a task of
//! its own on the main async runtime. Sending an answer only queues it. The connection's task writes all
//! queued answers together the next time it runs.
//!
//! # Limits
//!
//! A misbehaving client loses at most its own connection or stream. A connection may carry the traffic of
//! many clients, which must not be mistaken for abuse. So the limits are high enough that only deliberate
//! abuse reaches them:
//!
//! | what | bound |
//! |---|---|
//! | calls cancelled before the server has accepted them | [`MAX_CANCELLED`] |
//! | request bytes not yet consumed | the flow control windows |
//! | small DATA frames not yet consumed | [`SMALL_FRAMES_BUDGET`], which allows more frames than fit into a stream's window |
//! | headers of a request | [`MAX_HEADERS_BYTES`] |
//! | calls in progress, and answers that the client does not read | its share of the [memory](quorate_etcd_memory) |

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::{Ping, PingPong, RecvStream};
use http::{HeaderName, Request};
use quorate_api::ApiError;
use quorate_egress::Corked;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::{Instant, Sleep};
use tonic::Status;

use super::batch::{Batch, CallContext, Method, PREFIX_BYTES};
use super::lenient::{Lenient, PREFACE, TURN_BYTES};
use super::routing::{KeyspaceRouter, Target};
use super::worker::{Worker, Workers};
use crate::grpc::connection::mark;
use crate::keyspace::KeyspaceReplica;
use quorate_etcd_memory::reply::{Outgoing, Reply, StreamReply};
use quorate_etcd_memory::{CALL_BYTES, ClientMemory, ConnectionMemory, MESSAGE_TIMEOUT, REQUEST_COPIES};
use quorate_node::ports::ConnectionInfo;
use quorate_node::ports::drain::DrainGuard;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Flow control windows of a connection and of one stream, in bytes.
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// The HTTP/2 library's budget for small DATA frames that are not consumed yet; each frame counts as 256
/// bytes. The budget is so large that a stream of lease keep-alives fills its flow control window before it
/// exhausts the budget.
const SMALL_FRAMES_BUDGET: usize = 64 << 20;

/// The maximum size of a request's headers. etcd's clients send tokens and traces of many kilobytes.
const MAX_HEADERS_BYTES: u32 = 256 << 10;

/// The maximum number of calls that a client may cancel before the server has accepted them. The server reads
/// at most [`TURN_BYTES`] from a socket at a time, and a cancelled call takes at least two frames of 9 bytes.
/// So a single read cannot reach this limit.
const MAX_CANCELLED: usize = TURN_BYTES / 18 + 1000;

/// The time between two pings. `PING_TIMEOUT` is how long the answer to a ping may take.
const PING_INTERVAL: Duration = Duration::from_secs(7200);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a client may take to close its side of a connection that has ended.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// What an HTTP/2 connection needs to route and serve its calls.
pub struct Connection {
    pub workers: Arc<Workers>,
    pub info: Arc<ConnectionInfo>,
    pub router: KeyspaceRouter,
}

impl Connection {
    /// Serves a connection until it ends. The caller must already have read the HTTP/2 preface from `socket`.
    pub async fn serve(
        self,
        mut socket: impl AsyncRead + AsyncWrite + Unpin,
        mut open: DrainGuard,
    ) -> Result<(), h2::Error> {
        let corked = Corked::new(&mut socket);
        // If a write fails, the client has gone.
        let result = corked.drive(self.serve_calls(&corked, &mut open)).await.unwrap_or(Ok(()));
        // Discard what the client still sends. Closing a socket with unread bytes resets the connection, and
        // the client may then lose the last answers.
        let mut rest = [0; 1024];
        let read_rest = async { while matches!(socket.read(&mut rest).await, Ok(1..)) {} };
        let _ = tokio::time::timeout(LINGER_TIMEOUT, read_rest).await;
        result
    }

    async fn serve_calls(
        &self,
        socket: impl AsyncRead + AsyncWrite + Unpin,
        open: &mut DrainGuard,
    ) -> Result<(), h2::Error> {
        let worker = self.workers.of(&self.router.usual());
        let mut builder = h2::server::Builder::new();
        builder
            .max_concurrent_streams(worker.max_concurrent_streams)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .data_frame_budget(SMALL_FRAMES_BUDGET)
            .max_header_list_size(MAX_HEADERS_BYTES)
            .max_pending_accept_reset_streams(MAX_CANCELLED)
            .max_local_error_reset_streams(None);
        let mut connection = builder.handshake(Lenient::new(socket, PREFACE)).await?;
        let mut pings = connection.ping_pong().map(Pings::new);
        let mut timer = pin!(tokio::time::sleep(PING_INTERVAL));
        let mut closing = pin!(open.closing());
        let mut is_closing = false;
        let mut memory = ConnectionMemory::default();
        let flow = Arc::clone(&memory.flow);
        let mut evicted = pin!(flow.evicted(&self.router.default.shared.memory));
        std::future::poll_fn(|cx| {
            if evicted.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(h2::Reason::ENHANCE_YOUR_CALM.into()));
            }
            if !is_closing && closing.as_mut().poll(cx).is_ready() {
                is_closing = true;
                connection.graceful_shutdown();
            }
            if pings.as_mut().is_some_and(|pings| pings.has_timed_out(timer.as_mut(), cx)) {
                return Poll::Ready(Ok(()));
            }
            self.take_calls(&worker, &mut connection, &mut memory, cx)
        })
        .await
    }

    /// Takes all calls that have arrived. Returns `Ready` when the connection has ended.
    fn take_calls<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        worker: &Arc<Worker>,
        connection: &mut h2::server::Connection<S, Outgoing>,
        memory: &mut ConnectionMemory,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), h2::Error>> {
        let mut batch = worker.batch.lock();
        let mut has_batched = false;
        let end = loop {
            match connection.poll_accept(cx) {
                Poll::Ready(Some(Ok((mut request, respond)))) => {
                    mark(&self.info, &mut request);
                    let target = self.router.choose(&mut request);
                    let keyspace = self.router.memory_of(&target);
                    // The calls on a tunnel come from many clients, of which none may use up another's share.
                    let client = match self.router.is_tunnel() {
                        true => ClientMemory::new(keyspace, &Arc::default()),
                        false => memory.in_keyspace(keyspace),
                    };
                    let reply = StreamReply::new(respond, client, self.router.is_tunnel());
                    match target {
                        Ok(None) => has_batched |= take_call(worker, &mut batch, request, reply),
                        Ok(Some(Target::Here(group))) if worker.is_of(&group) => {
                            has_batched |= take_call(worker, &mut batch, request, reply);
                        }
                        Ok(Some(Target::Here(group))) => self.take_other(&group, request, reply),
                        Ok(Some(Target::RemoteKeyspace)) => worker.spawn_relay(request, reply),
                        Err(error) => worker.refuse(request, error, reply),
                    }
                }
                Poll::Ready(Some(Err(error))) => break Poll::Ready(Err(error)),
                Poll::Ready(None) => break Poll::Ready(Ok(())),
                Poll::Pending => break Poll::Pending,
            }
        };
        if has_batched {
            worker.work.notify_one();
        }
        end
    }

    /// Handles a call that is addressed to a keyspace other than the port's own. Uses the worker and the
    /// batch of the addressed keyspace.
    fn take_other(&self, group: &Arc<KeyspaceReplica>, request: Request<RecvStream>, reply: StreamReply) {
        let worker = self.workers.of(group);
        let has_batched = take_call(&worker, &mut worker.batch.lock(), request, reply);
        if has_batched {
            worker.work.notify_one();
        }
    }
}

/// Adds a call to the batch, or hands it to a task. Returns true if it went into the batch.
fn take_call(
    worker: &Arc<Worker>,
    batch: &mut Batch<StreamReply>,
    mut request: Request<RecvStream>,
    mut reply: StreamReply,
) -> bool {
    let Some(method) = batched_method(&request).filter(|_| worker.has_caught_up()) else {
        worker.spawn_forward(request, Bytes::new(), reply);
        return false;
    };
    if let Err(error) = reply.charge(CALL_BYTES) {
        reply.send(Err(error.into()));
        return false;
    }
    // The message has nearly always arrived together with the headers, so poll for it once without waiting.
    match request.body_mut().poll_data(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Some(Ok(data))) => {
            let _ = request.body_mut().flow_control().release_capacity(data.len());
            match Message::of(&data, worker.max_message_bytes) {
                Message::Whole | Message::Part if let Err(error) = charge_message(&mut reply, &data) => {
                    reply.send(Err(error.into()))
                }
                Message::Whole => {
                    match batch.call(method, context(&request), data.slice(PREFIX_BYTES..), reply) {
                        None => return true,
                        Some(reply) => worker.spawn_forward(request, data, reply),
                    }
                }
                Message::Part => {
                    drop(tokio::spawn(receive(Arc::clone(worker), method, request, data.into(), reply)))
                }
                Message::Unusual => worker.spawn_forward(request, data, reply),
            }
        }
        Poll::Ready(None) => worker.spawn_forward(request, Bytes::new(), reply),
        // The client has cancelled the call.
        Poll::Ready(Some(Err(_))) => {}
        Poll::Pending => {
            drop(tokio::spawn(receive(Arc::clone(worker), method, request, BytesMut::new(), reply)));
        }
    }
    false
}

fn context(request: &Request<RecvStream>) -> CallContext<'_> {
    CallContext { headers: request.headers(), extensions: request.extensions() }
}

/// Returns the call's method if the call can be batched. Otherwise returns `None`, and the call goes to the
/// gRPC services.
fn batched_method(request: &Request<RecvStream>) -> Option<Method> {
    let method = Method::of(request.uri().path())?;
    let is_plain = request.headers().get(&ENCODING).is_none_or(|encoding| encoding == "identity");
    (is_plain && request.method() == http::Method::POST).then_some(method)
}

/// How much of a call's message has been received.
#[derive(Debug, PartialEq, Eq)]
enum Message {
    Part,
    Whole,
    /// The message is compressed or too large, or more data follows it.
    Unusual,
}

impl Message {
    fn of(data: &[u8], max_bytes: usize) -> Message {
        let Some((prefix, message)) = data.split_first_chunk::<PREFIX_BYTES>() else { return Message::Part };
        let [compressed, length @ ..] = prefix;
        let length = u32::from_be_bytes(*length) as usize;
        if *compressed != 0 || length > max_bytes || message.len() > length {
            return Message::Unusual;
        }
        if message.len() == length { Message::Whole } else { Message::Part }
    }
}

/// Counts the whole length that a message announces, so that a message that has begun can be completed.
fn charge_message(reply: &mut StreamReply, data: &[u8]) -> Result<(), ApiError> {
    let Some([_, length @ ..]) = data.first_chunk::<PREFIX_BYTES>() else { return Ok(()) };
    let bytes = CALL_BYTES + REQUEST_COPIES * u32::from_be_bytes(*length) as usize;
    reply.charge(bytes.saturating_sub(reply.call.bytes()))
}

/// Waits for the rest of a call's message, and then passes the call to the batch or to the gRPC services.
async fn receive(
    worker: Arc<Worker>,
    method: Method,
    mut request: Request<RecvStream>,
    mut data: BytesMut,
    mut reply: StreamReply,
) {
    loop {
        let Ok(next) = tokio::time::timeout(MESSAGE_TIMEOUT, request.body_mut().data()).await else {
            return reply.send(Err(Status::deadline_exceeded("the rest of the request has not arrived")));
        };
        match next {
            Some(Ok(more)) => {
                let _ = request.body_mut().flow_control().release_capacity(more.len());
                data.extend_from_slice(&more);
            }
            // The client has cancelled the call.
            Some(Err(_)) => return,
            None => return worker.spawn_forward(request, data.freeze(), reply),
        }
        match Message::of(&data, worker.max_message_bytes) {
            Message::Unusual => return worker.spawn_forward(request, data.freeze(), reply),
            _ if let Err(error) = charge_message(&mut reply, &data) => return reply.send(Err(error.into())),
            Message::Part => {}
            Message::Whole => {
                let data = data.freeze();
                let message = data.slice(PREFIX_BYTES..);
                let refused = worker.batch.lock().call(method, context(&request), message, reply);
                match refused {
                    None => worker.work.notify_one(),
                    Some(reply) => worker.spawn_forward(request, data, reply),
                }
                return;
            }
        }
    }
}

/// Pings a client periodically to check that it is still there.
struct Pings {
    pings: PingPong,
    is_waiting: bool,
}

impl Pings {
    fn new(pings: PingPong) -> Self {
        Pings { pings, is_waiting: false }
    }

    /// Sends a ping when one is due. Returns true if the client has not answered the last ping in time.
    fn has_timed_out(&mut self, mut timer: std::pin::Pin<&mut Sleep>, cx: &mut Context<'_>) -> bool {
        if self.is_waiting && self.pings.poll_pong(cx).is_ready() {
            self.is_waiting = false;
            timer.as_mut().reset(Instant::now() + PING_INTERVAL);
        }
        while timer.as_mut().poll(cx).is_ready() {
            if self.is_waiting {
                return true;
            }
            self.is_waiting = self.pings.send_ping(Ping::opaque()).is_ok();
            timer.as_mut().reset(Instant::now() + PING_TIMEOUT);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_plain_messages_are_batched() {
        let of = |data: &[u8]| Message::of(data, 3);
        assert_eq!(of(&[]), Message::Part);
        assert_eq!(of(&[0, 0, 0, 0]), Message::Part);
        assert_eq!(of(&[0, 0, 0, 0, 0]), Message::Whole);
        assert_eq!(of(&[0, 0, 0, 0, 2, 7]), Message::Part);
        assert_eq!(of(&[0, 0, 0, 0, 2, 7, 7]), Message::Whole);
        assert_eq!(of(&[0, 0, 0, 0, 2, 7, 7, 0]), Message::Unusual, "something follows");
        assert_eq!(of(&[1, 0, 0, 0, 2, 7]), Message::Unusual, "it is compressed");
        assert_eq!(of(&[0, 0, 0, 0, 4]), Message::Unusual, "it is too large");
        assert_eq!(of(&[0, 255, 255, 255, 255]), Message::Unusual);
    }
}
