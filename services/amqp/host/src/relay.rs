//! Relays a connection, after its handshake, to a member that has a replica of its virtual host.
//!
//! All connections to one member share a [tunnel](quorate_node::peers::tunnel), because a tunnel with TLS
//! costs threads. Each is a `CONNECT` stream of HTTP/2, so it has its own flow control. A stream begins with
//! the [`Opening`]. The other member answers with the reason for its refusal, which is empty if it serves
//! the connection. Both are preceded by their length.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::client::conn::http2::{self as client, SendRequest};
use hyper::server::conn::http2 as server;
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use quorate_amqp::Settings;
use quorate_node::peers::tunnel::{Purpose, Tunnel};
use quorate_node::ports::socket::Socket;
use quorate_node::{Cluster, NodeContext};
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Reader, Writer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::session::{Opening, STOP_TIMEOUT, Session};

/// What a stream that is not read can hold in each direction, at each end.
const STREAM_WINDOW_BYTES: u32 = 128 << 10;

/// The largest that HTTP/2 allows, so that stalled streams do not hold up the others.
const TUNNEL_WINDOW_BYTES: u32 = (1 << 31) - 1;

const COPY_BYTES: usize = 16 << 10;

/// How long a stream stays open after its client has closed the socket.
const LINGER: Duration = Duration::from_secs(10);

pub type Stream = TokioIo<Upgraded>;

type Streams = SendRequest<Empty<Bytes>>;

/// The tunnels that this member has opened.
pub struct Relay {
    node: Arc<NodeContext>,
    tunnels: Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<Option<Streams>>>>>,
}

impl Relay {
    pub fn new(node: &Arc<NodeContext>) -> Relay {
        Relay { node: Arc::clone(node), tunnels: Mutex::default() }
    }

    /// # Errors
    /// Fails if the member refuses the connection, or does not answer.
    pub async fn open(&self, member: NodeId, opening: &Opening) -> io::Result<Stream> {
        let open = async {
            let request = Request::connect("amqp:0").body(Empty::new()).map_err(io::Error::other)?;
            let response =
                self.streams_to(member).await?.send_request(request).await.map_err(io::Error::other)?;
            let mut stream = TokioIo::new(hyper::upgrade::on(response).await.map_err(io::Error::other)?);
            send(&mut stream, &Writer::whole(opening)).await?;
            match &receive(&mut stream).await?[..] {
                [] => Ok(stream),
                why => Err(io::Error::other(String::from_utf8_lossy(why))),
            }
        };
        timeout(2 * self.node.answer_timeout(), open).await?
    }

    async fn streams_to(&self, member: NodeId) -> io::Result<Streams> {
        let slot = Arc::clone(self.tunnels.lock().entry(member).or_default());
        let mut slot = slot.lock().await;
        if let Some(streams) = slot.as_ref().filter(|streams| !streams.is_closed()) {
            return Ok(streams.clone());
        }
        let (tunnel, failure) =
            Arc::clone(&self.node.peers).open_watched_tunnel(member, Purpose::Streams).await?;
        let (streams, connection) = client::Builder::new(UntilFailure::new(failure))
            .timer(TokioTimer::new())
            .keep_alive_interval(self.node.answer_timeout())
            .keep_alive_timeout(self.node.request_timeout())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(TUNNEL_WINDOW_BYTES)
            .max_send_buf_size(STREAM_WINDOW_BYTES as usize)
            .handshake(TokioIo::new(Socket::from_tunnel(tunnel)?))
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(slot.insert(streams).clone())
    }
}

/// Runs the tasks of a tunnel until its peer fails. Their end breaks all its streams.
#[derive(Clone)]
struct UntilFailure(tokio::sync::watch::Receiver<()>);

impl UntilFailure {
    fn new(failure: impl Future<Output = ()> + Send + 'static) -> Self {
        let (is_alive, has_failed) = tokio::sync::watch::channel(());
        tokio::spawn(async move {
            tokio::select! {
                () = failure => {}
                () = is_alive.closed() => {}
            }
        });
        UntilFailure(has_failed)
    }
}

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for UntilFailure {
    fn execute(&self, task: F) {
        let mut has_failed = self.0.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = task => {}
                _ = has_failed.changed() => {}
            }
        });
    }
}

/// Copies both ways, until the other member has closed the stream. It does so when the requests end. They end
/// early if `stop` completes, and the client is then told that the member stops.
pub async fn copy(socket: Socket, stream: Stream, settings: Settings, stop: impl Future) -> io::Result<()> {
    let (from_client, to_client) = tokio::io::split(socket);
    let (from_member, mut to_member) = tokio::io::split(stream);
    let has_moved = &AtomicBool::new(false);
    let requests = async {
        // An error is like the end: many clients close their socket without ending TLS.
        let is_stopping = tokio::select! {
            _ = pass_on(from_client, &mut to_member, has_moved) => false,
            _ = stop => true,
        };
        _ = timeout(STOP_TIMEOUT, to_member.shutdown()).await;
        // The other member may still be reading what the client has sent.
        sleep(if is_stopping { STOP_TIMEOUT } else { LINGER }).await;
    };
    let responses = async {
        let ended = pass_on(from_member, to_client, has_moved).await;
        // The last requests of a client that has gone may still be on their way.
        if ended.is_err() {
            sleep(STOP_TIMEOUT).await;
        }
        ended
    };
    tokio::select! {
        () = requests => Ok(()),
        ended = responses => ended,
        Some(()) = stalled(settings, has_moved) => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn pass_on(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    has_moved: &AtomicBool,
) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    while let read @ 1.. = from.read(&mut buffer).await? {
        to.write_all(&buffer[..read]).await?;
        to.flush().await?;
        has_moved.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Completes when not even heartbeats pass any more. The other member has then dropped the client, but the
/// end of the stream is stuck behind what the client does not read. Returns `None` if heartbeats are off.
async fn stalled(settings: Settings, has_moved: &AtomicBool) -> Option<()> {
    let interval = Duration::from_millis(settings.silence_timeout_ms()?);
    loop {
        sleep(interval).await;
        if !has_moved.swap(false, Ordering::Relaxed) {
            return Some(());
        }
    }
}

/// Serves the streams of a tunnel that another member has opened.
pub async fn serve(cluster: Arc<Cluster>, tunnel: Tunnel) -> io::Result<()> {
    let node = Arc::clone(&cluster.node);
    let accept = hyper::service::service_fn(move |request: Request<Incoming>| {
        let cluster = Arc::clone(&cluster);
        tokio::spawn(async move {
            let ended = serve_stream(&cluster, request).await;
            tracing::debug!("a relayed AMQP connection ends: {ended:?}");
        });
        std::future::ready(Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())))
    });
    server::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(node.answer_timeout())
        .keep_alive_timeout(node.request_timeout())
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(usize::MAX)
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(TUNNEL_WINDOW_BYTES)
        .max_send_buf_size(STREAM_WINDOW_BYTES as usize)
        .serve_connection(TokioIo::new(Socket::from_tunnel(tunnel)?), accept)
        .await
        .map_err(io::Error::other)
}

async fn serve_stream(cluster: &Arc<Cluster>, request: Request<Incoming>) -> io::Result<()> {
    let mut stream = TokioIo::new(hyper::upgrade::on(request).await.map_err(io::Error::other)?);
    let opening: Opening = Reader::whole(receive(&mut stream).await?).map_err(io::Error::other)?;
    let node = &cluster.node;
    let failure = node.peers.failure_of(NodeId(opening.member));
    let opened = Session::open(cluster, opening).await;
    send(&mut stream, opened.as_ref().map_or_else(|why| why.as_bytes(), |_| &[])).await?;
    let Ok(session) = opened else { return Ok(()) };
    tokio::select! {
        ended = session.run(stream, node.shutdown.draining()) => ended,
        () = failure => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}

async fn send(stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
    let length =
        u16::try_from(bytes.len()).map_err(|_| io::Error::other("the client has sent too much at once"))?;
    stream.write_all(&[&length.to_be_bytes(), bytes].concat()).await?;
    stream.flush().await
}

async fn receive(stream: &mut Stream) -> io::Result<Bytes> {
    let mut bytes = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes.into())
}
