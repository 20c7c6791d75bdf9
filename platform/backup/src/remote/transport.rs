//! HTTP/1.1 to one server. Connections are reused, so there are at most as many as concurrent requests.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use quorate_tls::ClientSettings;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::session::{Session, locked};

const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// The longest wait for a connection, a response or its next part. It is well below the validity of a lease.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// A request gets a second more for each so many bytes of its body.
const MIN_BYTES_PER_SECOND: u64 = 64 << 10;

/// A connection that has been idle for longer is not reused, because a firewall may have dropped it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

type Sender = SendRequest<Full<Bytes>>;

pub struct Transport {
    /// `host:port`.
    authority: String,
    tls: Option<quorate_tls::Client>,
    timeout: Duration,
    runtime: Handle,
    idle: Mutex<Vec<(Sender, Instant)>>,
}

async fn within<T>(time: Duration, step: impl Future<Output = T>) -> io::Result<T> {
    let late = |_| io::Error::new(ErrorKind::TimedOut, format!("no progress within {time:?}"));
    tokio::time::timeout(time, step).await.map_err(late)
}

async fn handshake(socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> io::Result<Sender> {
    let (sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

impl Transport {
    pub fn new(url: &Uri, trusted_ca_file: Option<PathBuf>, session: &Session) -> Result<Transport, String> {
        let is_secure = url.scheme_str() == Some("https");
        let port = url.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let settings = ClientSettings { trusted_ca_file, protocols: &["http/1.1"], ..Default::default() };
        let tls = is_secure.then(|| quorate_tls::Client::new(settings)).transpose();
        Ok(Transport {
            authority: format!("{}:{port}", url.host().unwrap_or_default()),
            tls: tls.map_err(|error| format!("{error} (see AWS_CA_BUNDLE)"))?,
            timeout: session.timeout.min(MAX_TIMEOUT),
            runtime: session.runtime.clone(),
            idle: Mutex::default(),
        })
    }

    async fn connect(&self) -> io::Result<Sender> {
        let next_idle = || locked(&self.idle).pop();
        while let Some((mut sender, since)) = next_idle() {
            if since.elapsed() < IDLE_TIMEOUT && sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        if let Some(tls) = &self.tls {
            return handshake(quorate_client::tls::dial(&self.authority, tls).await?).await;
        }
        let socket = TcpStream::connect(&self.authority).await?;
        socket.set_nodelay(true)?;
        handshake(socket).await
    }

    /// Sends a request once, and reads the whole response.
    pub fn exchange(&self, request: Request<Full<Bytes>>) -> io::Result<Response<Bytes>> {
        let sending = Duration::from_secs(request.body().size_hint().lower() / MIN_BYTES_PER_SECOND);
        self.runtime.block_on(async {
            let mut sender = within(self.timeout, self.connect()).await??;
            let response = within(self.timeout + sending, sender.send_request(request)).await?;
            let (head, body) = response.map_err(io::Error::other)?.into_parts();
            let mut body = Limited::new(body, MAX_RESPONSE_BYTES);
            let mut bytes = Vec::new();
            while let Some(frame) = within(self.timeout, body.frame()).await? {
                bytes.extend_from_slice(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
            }
            locked(&self.idle).push((sender, Instant::now()));
            Ok(Response::from_parts(head, bytes.into()))
        })
    }
}
