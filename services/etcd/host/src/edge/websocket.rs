//! Serves the JSON gateway's streams, mainly `/v3/watch` and `/v3/lease/keepalive`, as WebSockets
//! for browsers.
//!
//! A WebSocket is served as one `POST` to the gateway. The client's messages form the request's body, and
//! each line of the response is sent back as a message. The request passes the same checks as other requests;
//! [`access`](super::access) has checked its origin. Browsers cannot add headers to the handshake, but they
//! can list subprotocols. So they send their token as the subprotocol list `Bearer, TOKEN`.
//!
//! Source: etcd's `createAccessController` and `github.com/tmc/grpc-websocket-proxy`.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::{Bytes, BytesMut};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body_util::BodyExt;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use quorate_api::schema::Method;
use sha1::{Digest, Sha1};
use tokio::io::{Join, ReadHalf, WriteHalf, join, split};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::gateway;
use quorate_etcd_memory::{CountedInput, RequestBuffer};
use quorate_node::NodeContext;

type Socket = WebSocketStream<Join<CountedInput<ReadHalf<TokioIo<Upgraded>>>, WriteHalf<TokioIo<Upgraded>>>>;

/// The text that is appended to a client's `Sec-WebSocket-Key` before it is hashed (RFC 6455, section 1.3).
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

const BUFFER_BYTES: usize = 8 << 10;

/// What a client's ping or pong has before its payload.
const CONTROL_HEAD_BYTES: usize = 6;

/// How long closing the WebSocket may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A guard in the extensions of an HTTP/1 request. The connection stays open until the guard is dropped.
pub type ConnectionGuard = mpsc::Sender<Infallible>;

/// Returns true if a request asks for an upgrade to a WebSocket.
fn is_handshake(request: &Request) -> bool {
    let has = |name, wanted: &str| {
        let values = request.headers().get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|value| value.trim().eq_ignore_ascii_case(wanted))
    };
    has(header::CONNECTION, "upgrade") && has(header::UPGRADE, "websocket")
}

/// Upgrades WebSocket handshakes. This is a middleware for the gateway's routes.
pub async fn serve(
    State((node, registry)): State<(Arc<NodeContext>, &'static quorate_admin::Registry)>,
    mut request: Request,
    next: Next,
) -> Response {
    let method = gateway::method(registry, request.uri().path()).filter(|_| is_handshake(&request));
    let upgrade = method.and_then(|_| request.extensions_mut().remove::<OnUpgrade>());
    let (Some(method), Some(upgrade)) = (method, upgrade) else { return next.run(request).await };
    let headers = request.headers();
    if headers.get(header::SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        return (StatusCode::UPGRADE_REQUIRED, [(header::SEC_WEBSOCKET_VERSION, "13")]).into_response();
    }
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| request.method() == http::Method::GET);
    let Some(key) = key else {
        return (StatusCode::BAD_REQUEST, "this is not a WebSocket handshake\n").into_response();
    };
    let accepted = BASE64_STANDARD.encode(Sha1::new().chain_update(key).chain_update(KEY_SUFFIX).finalize());
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL);
    let has_token = protocols.is_some_and(|protocols| protocols.as_bytes().starts_with(b"Bearer"));
    tokio::spawn(async move {
        match upgrade.await {
            Ok(upgraded) => talk(&node, method, upgraded, request, next).await,
            Err(error) => tracing::debug!("a client's WebSocket was not opened: {error}"),
        }
    });
    let headers = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &accepted),
    ];
    let protocol = has_token.then_some([(header::SEC_WEBSOCKET_PROTOCOL, "Bearer")]);
    (StatusCode::SWITCHING_PROTOCOLS, headers, protocol, ()).into_response()
}

/// Serves a WebSocket until either side closes it. The client's messages form the body of one request to the
/// JSON gateway.
async fn talk(node: &NodeContext, method: &Method, upgraded: Upgraded, mut request: Request, next: Next) {
    // Messages have the same size limit as the gateway's bodies.
    let max_bytes = gateway::max_body_bytes(&node.config);
    let mut config = WebSocketConfig::default();
    (config.read_buffer_size, config.write_buffer_size) = (BUFFER_BYTES, BUFFER_BYTES);
    (config.max_message_size, config.max_frame_size) = (Some(max_bytes), Some(max_bytes));
    let (input, output) = split(TokioIo::new(upgraded));
    let received = Arc::default();
    let buffer = RequestBuffer::new(request.extensions().get());
    let input = CountedInput { input, buffer, received: Arc::clone(&received) };
    let socket = Socket::from_raw_socket(join(input, output), Role::Server, Some(config)).await;
    let (mut answers, messages) = socket.split();
    // The channel holds one message. Further messages stay in the socket until the gateway takes that one.
    let (sender, requests) = mpsc::channel(1);
    let held = request.extensions_mut().remove::<ConnectionGuard>();
    let request = to_post(request, Body::from_stream(ReceiverStream::new(requests)));
    tokio::select! {
        () = receive(messages, &received, sender, method.client_streaming) => {}
        () = async { send(next.run(request).await, &mut answers).await } => {}
        () = node.shutdown.draining() => {}
    }
    let _ = timeout(CLOSE_TIMEOUT, answers.close()).await;
    drop(held);
}

/// Turns the handshake into the `POST` request that the gateway serves. The headers that concern the
/// connection are removed, and the others are kept.
fn to_post(request: Request, body: Body) -> Request {
    let (mut parts, _) = request.into_parts();
    parts.method = http::Method::POST;
    if let Some(token) = token(&parts.headers) {
        parts.headers.insert(header::AUTHORIZATION, token);
    }
    for name in [
        header::CONNECTION,
        header::UPGRADE,
        header::SEC_WEBSOCKET_KEY,
        header::SEC_WEBSOCKET_VERSION,
        header::SEC_WEBSOCKET_PROTOCOL,
        header::SEC_WEBSOCKET_EXTENSIONS,
    ] {
        parts.headers.remove(name);
    }
    Request::from_parts(parts, body)
}

/// Converts the header `Sec-WebSocket-Protocol: Bearer, TOKEN` into the value `Bearer TOKEN`.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let token = protocols.strip_prefix("Bearer")?.trim_start().strip_prefix(',')?;
    HeaderValue::from_str(&format!("Bearer {}", token.trim())).ok()
}

/// Passes on the client's messages until it closes the socket. For a call with one request, only the first
/// message is passed on.
async fn receive(
    mut messages: SplitStream<Socket>,
    received: &AtomicUsize,
    requests: mpsc::Sender<Result<Bytes, Infallible>>,
    is_stream: bool,
) {
    let mut requests = Some(requests);
    while let Some(Ok(message)) = messages.next().await {
        // Pings may come between the fragments of a message.
        let is_control = message.is_ping() || message.is_pong();
        let done = if is_control { CONTROL_HEAD_BYTES + message.len() } else { usize::MAX };
        received.store(received.load(Ordering::Relaxed).saturating_sub(done), Ordering::Relaxed);
        let json: Bytes = match message {
            Message::Text(text) => text.into(),
            Message::Binary(bytes) => bytes,
            Message::Close(_) => return,
            _ => continue,
        };
        if let Some(sender) = &requests {
            // Sending fails if the gateway takes no more requests. The gateway may still send answers.
            if sender.send(Ok(json)).await.is_err() || !is_stream {
                requests = None;
            }
        }
    }
}

/// Sends each line of the body of `answer` as a WebSocket message, until the body ends or the client is gone.
async fn send(answer: Response, socket: &mut SplitSink<Socket, Message>) {
    let (mut body, mut lines) = (answer.into_body(), Lines::default());
    loop {
        let frame = body.frame().await;
        let has_ended = !matches!(frame, Some(Ok(_)));
        if let Some(Ok(frame)) = frame
            && let Ok(data) = frame.into_data()
        {
            lines.received.extend_from_slice(&data);
        }
        while let Some(line) = lines.next(has_ended) {
            let text = String::from_utf8_lossy(&line).into_owned();
            if socket.send(Message::text(text)).await.is_err() {
                return;
            }
        }
        if has_ended {
            return;
        }
    }
}

/// Finds the lines of a body that arrives in pieces. Each byte is scanned once.
#[derive(Default)]
struct Lines {
    received: BytesMut,
    searched: usize,
}

impl Lines {
    /// Returns the next line without its terminator. With `has_ended`, a last line needs no terminator.
    fn next(&mut self, has_ended: bool) -> Option<BytesMut> {
        let end = self.received[self.searched..].iter().position(|byte| *byte == b'\n');
        let Some(end) = end else {
            self.searched = self.received.len();
            let rest = (has_ended && !self.received.is_empty()).then(|| self.received.split());
            return rest.inspect(|_| self.searched = 0);
        };
        let mut line = self.received.split_to(std::mem::take(&mut self.searched) + end + 1);
        line.truncate(line.len() - 1);
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_found_however_they_arrive() {
        let text = b"{\"a\":1}\n\n{}\nrest";
        for piece in 1..=text.len() {
            let (mut lines, mut found) = (Lines::default(), Vec::new());
            for piece in text.chunks(piece) {
                lines.received.extend_from_slice(piece);
                found.extend(std::iter::from_fn(|| lines.next(false)));
            }
            found.extend(std::iter::from_fn(|| lines.next(true)));
            assert_eq!(found, [&b"{\"a\":1}"[..], b"", b"{}", b"rest"], "in pieces of {piece} bytes");
        }
    }

    #[test]
    fn a_token_is_the_name_of_a_protocol() {
        let token = |protocols: &str| {
            let headers = [(header::SEC_WEBSOCKET_PROTOCOL, protocols.parse().expect("a value"))];
            token(&headers.into_iter().collect()).map(|token| token.to_str().expect("text").to_owned())
        };
        // Some browsers leave out the space after the comma.
        assert_eq!(token("Bearer, a.1"), Some("Bearer a.1".to_owned()));
        assert_eq!(token("Bearer,a.1"), Some("Bearer a.1".to_owned()));
        assert_eq!([token("Bearer"), token("chat, a.1"), token("")], [None, None, None]);
    }
}
