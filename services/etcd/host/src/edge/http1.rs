//! Serves an HTTP/1 connection, on the member's main async runtime.
//!
//! While the HTTP library answers a request, it normally notices if the client disconnects. But the library
//! misses the disconnect if it has already buffered the beginning of another request. The answer to a watch
//! never ends, so such a connection would stay open for ever. To detect the disconnect, this module reads the
//! socket itself, and the library reads from a buffer.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use super::http::{App, not_found};
use super::port_kind::PortKind;
use super::routing::{KeyspaceRouter, Target};
use super::websocket::ConnectionGuard;
use crate::grpc::connection::mark;
use quorate_admin::pages::InTheClear;
use quorate_etcd_memory::{CallMemory, ClientMemory, Flow, Sliced};
use quorate_node::ports::ConnectionInfo;
use quorate_node::ports::drain::DrainGuard;

/// How long a client may take to send the headers of a request.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of the first line and the headers of a request. A token can take some kilobytes.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// The size of the buffer between the socket and the HTTP library.
const BUFFER_BYTES: usize = 16 << 10;

/// The connection is closed if its receive buffer stays full this long because `hyper` is not reading it.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the server may go on answering after the client has closed its side of the connection.
const LEFT_TIMEOUT: Duration = Duration::from_millis(100);

/// Serves a connection until it ends. `begun` has the bytes already read from it.
pub async fn serve(
    router: KeyspaceRouter,
    content: PortKind,
    socket: impl AsyncRead + AsyncWrite + Send + 'static,
    info: Arc<ConnectionInfo>,
    begun: Vec<u8>,
    mut open: DrainGuard,
) {
    let (read, write) = tokio::io::split(socket);
    let (buffer, received) = tokio_util::io::simplex::new(BUFFER_BYTES);
    let socket = tokio::io::join(io::Cursor::new(begun).chain(received), write);
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADERS_TIMEOUT).max_header_size(MAX_HEAD_BYTES);
    let (held, mut holders) = mpsc::channel::<Infallible>(1);
    let weak = held.downgrade();
    let member = Arc::clone(&router.default.shared.memory);
    let flow = Arc::new(Flow::default());
    let own_flow = Arc::clone(&flow);
    let app = tower::service_fn(move |mut request: Request<Incoming>| {
        mark(&info, &mut request);
        if let Some(held) = weak.upgrade() {
            request.extensions_mut().insert::<ConnectionGuard>(held);
        }
        if !info.has_tls {
            request.extensions_mut().insert(InTheClear);
        }
        answer(&router, content, &own_flow, request)
    });
    let connection = builder.serve_connection(TokioIo::new(socket), TowerToHyperService::new(app));
    let served = async {
        let result =
            open.run(connection.with_upgrades(), http1::UpgradeableConnection::graceful_shutdown).await;
        // If the connection was upgraded to a WebSocket, wait until the WebSocket's task drops its guard.
        drop(held);
        let _ = holders.recv().await;
        result
    };
    tokio::select! {
        result = served => if let Err(error) = result {
            tracing::debug!("a client's connection ends: {error}");
        },
        () = flow.evicted(&member) => tracing::debug!("a client that does not read is closed"),
        () = receive(read, buffer) => tracing::debug!("a client has left before it was answered"),
    }
}

fn answer(
    router: &KeyspaceRouter,
    content: PortKind,
    flow: &Arc<Flow>,
    mut request: Request<Incoming>,
) -> impl Future<Output = Result<Response, Infallible>> + use<> {
    let target = router.choose(&mut request);
    let memory = CallMemory::new(&ClientMemory::new(router.memory_of(&target), flow));
    request.extensions_mut().insert(memory.clone());
    let app = target.map(|target| match target {
        None => router.app(&router.default, content),
        Some(Target::Here(group)) => router.app(&group, content),
        Some(Target::RemoteKeyspace) if !router.may_relay(content, request.uri().path()) => {
            App::new().fallback(not_found)
        }
        Some(Target::RemoteKeyspace) => {
            request.extensions_mut().insert(content);
            router.relays().http.clone()
        }
    });
    async move {
        match app {
            Ok(app) => {
                let response = app.oneshot(request).await;
                response.map(|response| response.map(|body| Body::new(Sliced::new(body, memory))))
            }
            Err(error) => Ok(super::http::refusal(error)),
        }
    }
}

/// Copies the client's bytes into `buffer`. After the client has closed its side, the function waits for
/// `LEFT_TIMEOUT` and returns. It also returns when the buffer no longer accepts bytes.
async fn receive(mut socket: impl AsyncRead + Unpin, mut buffer: impl AsyncWrite + Unpin) {
    let mut received = vec![0; BUFFER_BYTES];
    // A read error ends the connection, just as the end of the stream does.
    while let Ok(length @ 1..) = socket.read(&mut received).await {
        let taken = timeout(STALL_TIMEOUT, buffer.write_all(&received[..length])).await;
        if !matches!(taken, Ok(Ok(()))) {
            return;
        }
    }
    let _ = buffer.shutdown().await;
    sleep(LEFT_TIMEOUT).await;
}
