//! Turns an accepted socket into a connection that can be served. If the port uses TLS, this includes the
//! handshake.
//!
//! Handshakes run on dedicated threads. If a thousand clients connect at once, or an attacker floods the
//! port, the handshakes use processor time, but no request is queued behind them. Each handshake has a
//! deadline, and only a limited number may be in progress. Beyond that limit the oldest one is aborted, since
//! honest clients finish theirs within a few round trips.
//!
//! If a client speaks plaintext to an `https` port, it gets an error message in the protocol that it has
//! used.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_tls::certificate::common_name;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::AbortHandle;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::connection::ConnectionInfo;
use crate::secured::Secured;
use crate::socket::Socket;

/// How long a client may take for its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a refused client may take to close its connection. `CLOSE_BYTES` limits what it may still send.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const CLOSE_BYTES: u64 = 64 << 10;

/// The maximum number of handshakes in progress.
const MAX_HANDSHAKES: usize = 4096;

/// The maximum number of threads that compute handshakes. A signature takes up to a millisecond of a core.
const MAX_THREADS: usize = 4;

/// The minimum interval between two log lines about refused clients.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a TLS connection: the type of a handshake record (RFC 8446, section 5.1).
const HANDSHAKE_RECORD: u8 = 22;

/// The first bytes of a plaintext HTTP/2 connection.
const PREFACE: &[u8] = b"PRI ";

const HTTP1_REFUSAL: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n\
    Client sent an HTTP request to an HTTPS server.\n";

/// The text of the GOAWAY frame (RFC 9113, section 6.8) for an HTTP/2 client that does not use TLS.
const REFUSAL: &str = "this port speaks TLS: use https://";
const INADEQUATE_SECURITY: u8 = 0xc;

/// Turns accepted sockets into connections. Each port has one.
#[derive(Clone, Debug)]
pub struct Acceptor {
    tls: Option<Arc<Handshakes>>,
    /// If true, clients that do not use TLS are served, too.
    takes_plain: bool,
    /// If true, HTTP/2 is negotiated with clients that support it.
    has_http2: bool,
}

/// Runs TLS handshakes on threads of its own, for all client ports that share one TLS configuration.
pub struct Handshakes {
    server: Arc<quorate_tls::Server>,
    /// Whether the common name of a client's certificate counts as the client's user name.
    names_users: bool,
    /// The runtime of the handshake threads. It is an `Option` only so that `drop` can take it.
    runtime: Option<Runtime>,
    open: Mutex<OpenHandshakes>,
    logged: Mutex<Option<Instant>>,
}

/// The handshakes in progress, the oldest first.
#[derive(Default)]
struct OpenHandshakes {
    next: u64,
    tasks: BTreeMap<u64, AbortHandle>,
}

impl Acceptor {
    pub fn plain() -> Self {
        Acceptor { tls: None, takes_plain: true, has_http2: true }
    }

    /// Creates an acceptor for TLS. With `takes_plain`, the port also serves clients that speak in the clear.
    pub fn tls(handshakes: &Arc<Handshakes>, takes_plain: bool) -> Self {
        Acceptor { tls: Some(Arc::clone(handshakes)), takes_plain, has_http2: true }
    }

    pub fn without_http2(self) -> Self {
        Acceptor { has_http2: false, ..self }
    }

    /// Turns an accepted socket into a connection, with a TLS handshake if the port and the client use TLS.
    ///
    /// # Errors
    /// Fails if the client is refused, or has disconnected. The error has been logged already.
    pub async fn accept(&self, socket: Socket) -> io::Result<(Socket, Arc<ConnectionInfo>)> {
        let plain = ConnectionInfo { address: socket.peer_ip(), ..ConnectionInfo::default() };
        let Some(tls) = &self.tls else { return Ok((socket, Arc::new(plain))) };
        let from = match &socket {
            Socket::Tcp(stream) => {
                stream.peer_addr().map_or("unknown".to_owned(), |address| address.to_string())
            }
            _ => "a local socket".to_owned(),
        };
        let (server, takes_plain) = (Arc::clone(&tls.server), self.takes_plain);
        let (has_http2, names_users) = (self.has_http2, tls.names_users);
        let accepted = tls.run(async move {
            let mut socket = socket;
            if let Socket::Tcp(stream) = &mut socket
                && !is_tls(stream).await?
            {
                return if takes_plain {
                    Ok((socket, Arc::new(plain)))
                } else {
                    Err(refuse_plain(stream).await)
                };
            }
            let stream = handshake(socket, &server, has_http2).await?;
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let certificate_name = certificate.filter(|_| names_users).and_then(common_name);
            let issuing_member = certificate.and_then(quorate_tls::authority::issuing_member);
            let info = ConnectionInfo { certificate_name, has_tls: true, issuing_member, ..plain };
            Ok((Socket::Tls(Box::new(Secured::new(stream, server))), Arc::new(info)))
        });
        let accepted = accepted.await;
        if let Err(error) = &accepted {
            tls.log(&from, error);
        }
        accepted
    }
}

/// Runs the server's side of a TLS handshake. A refused client gets an alert with the reason.
async fn handshake(
    socket: Socket,
    server: &quorate_tls::Server,
    has_http2: bool,
) -> io::Result<TlsStream<Socket>> {
    let mut hello = LazyConfigAcceptor::new(quorate_tls::rustls::server::Acceptor::default(), socket);
    let (error, socket) = match (&mut hello).await {
        Ok(start) => {
            let mut config = server.config_for(&start.client_hello());
            if !has_http2 {
                Arc::make_mut(&mut config).alpn_protocols.retain(|protocol| protocol != b"h2");
            }
            match start.into_stream(config).into_fallible().await {
                Ok(stream) => return Ok(stream),
                Err((error, socket)) => (error, Some(socket)),
            }
        }
        Err(error) => (error, hello.take_io()),
    };
    if let Some(mut socket) = socket {
        close(&mut socket).await;
    }
    Err(error)
}

/// Peeks at the first byte, and returns true if it begins a TLS handshake.
async fn is_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first[0] == HANDSHAKE_RECORD),
    }
}

/// Tells a plaintext client, in its own version of HTTP, that this port needs TLS. Returns the reason for the
/// refusal as an error, for the log.
async fn refuse_plain(stream: &mut TcpStream) -> io::Error {
    let mut begun = [0; PREFACE.len()];
    let is_http2 = stream.peek(&mut begun).await.is_ok_and(|read| PREFACE.starts_with(&begun[..read]));
    let refusal = if is_http2 { goaway() } else { HTTP1_REFUSAL.to_vec() };
    if stream.write_all(&refusal).await.is_ok() {
        close(stream).await;
    }
    io::Error::new(io::ErrorKind::InvalidData, "it does not speak TLS")
}

/// Closes the connection of a client that has been told why it is refused. Reads the remaining input first:
/// closing with unread data would reset the connection, and the client might never see the reason.
async fn close(socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    if socket.shutdown().await.is_ok() {
        let mut rest = socket.take(CLOSE_BYTES);
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
    }
}

/// Returns the reply to an HTTP/2 client that does not use TLS: an empty SETTINGS frame, then a GOAWAY frame
/// with the text `REFUSAL`.
fn goaway() -> Vec<u8> {
    let mut frames = vec![0, 0, 0, 4, 0, 0, 0, 0, 0];
    frames.extend([0, 0, 8 + REFUSAL.len() as u8, 7, 0, 0, 0, 0, 0]);
    frames.extend([0, 0, 0, 0, 0, 0, 0, INADEQUATE_SECURITY]);
    frames.extend(REFUSAL.as_bytes());
    frames
}

impl Handshakes {
    /// Starts the handshake threads. If `names_users` is true, the common name of a client's certificate
    /// counts as the client's user name.
    ///
    /// # Errors
    /// Fails if the threads cannot be started.
    pub fn new(server: quorate_tls::Server, names_users: bool) -> io::Result<Handshakes> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads((cores / 2).clamp(1, MAX_THREADS))
            .thread_name("handshakes")
            .enable_time()
            .build()?;
        let (open, logged) = (Mutex::default(), Mutex::default());
        Ok(Handshakes { server: Arc::new(server), names_users, runtime: Some(runtime), open, logged })
    }

    /// Runs a handshake on the handshake threads.
    async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let runtime = self.runtime.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        let task = runtime.spawn(async { tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await });
        let _guard = self.enter(task.abort_handle());
        match task.await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(io::Error::new(io::ErrorKind::TimedOut, "its handshake takes too long")),
            Err(_) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "too many handshakes are open")),
        }
    }

    fn enter(&self, task: AbortHandle) -> HandshakeGuard<'_> {
        let mut open = self.open.lock();
        if open.tasks.len() >= MAX_HANDSHAKES
            && let Some((_, oldest)) = open.tasks.pop_first()
        {
            oldest.abort();
        }
        let id = open.next;
        open.next += 1;
        open.tasks.insert(id, task);
        HandshakeGuard { handshakes: self, id }
    }

    /// Logs why a client is refused, at a limited rate. A client that just hangs up, as a port scanner does,
    /// is logged only at debug level.
    fn log(&self, from: &str, error: &io::Error) {
        let is_gone = matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
        let mut logged = self.logged.lock();
        if is_gone || logged.is_some_and(|last| last.elapsed() < LOG_INTERVAL) {
            return tracing::debug!(from, "a client's connection is refused: {error}");
        }
        *logged = Some(Instant::now());
        tracing::warn!(from, "a client's connection is refused: {error}");
    }
}

impl fmt::Debug for Handshakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handshakes").field("server", &self.server).finish_non_exhaustive()
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Dropping the runtime would block, which an asynchronous task must not do.
            runtime.shutdown_background();
        }
    }
}

/// Aborts a handshake in progress when its caller stops waiting.
struct HandshakeGuard<'a> {
    handshakes: &'a Handshakes,
    id: u64,
}

impl Drop for HandshakeGuard<'_> {
    fn drop(&mut self) {
        if let Some(task) = self.handshakes.open.lock().tasks.remove(&self.id) {
            task.abort();
        }
    }
}
