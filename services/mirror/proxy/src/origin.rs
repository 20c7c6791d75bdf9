//! Requests to origins: pooled connections, TLS, timeouts and redirects.
//!
//! An origin may remember who has logged in on a connection. So only requests with the same credentials share
//! one, and a client whose scheme relies on that memory gets its own.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate_mirror::Digest;
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::{ClientSettings, TlsError};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::counters::{Counter, Counters};
use crate::net::{Pool, Stream, Work, blocking, resolve, within};
use crate::settings::{Settings, StartError};
use crate::web::url::{HostPattern, Redirect, Server, Url, judge_redirect};
use crate::web::{headers, identity, range};

/// How long an origin may take for the head of an answer, and how long any body may pause.
const STALL: Duration = Duration::from_secs(60);
/// The timeout for connecting. It is divided among a host's addresses, but each gets at least a fifth.
const CONNECT: Duration = Duration::from_secs(10);
const MAX_REDIRECTS: usize = 10;
const BUFFER_BYTES: usize = 128 << 10;
/// A longer body makes the kernel widen the receive window, and so the cost of a later unread body.
const WIDENING_BYTES: u64 = 256 << 10;

type Connection = SendRequest<Full<Bytes>>;

/// The connection to an origin that belongs to one connection of a client, and ends with it.
pub type Dedicated = Arc<Mutex<Option<Connection>>>;

pub struct Origins {
    /// Idle connections, by their server, the hash of the credentials that they have carried, and whether
    /// their window is wide.
    pub pool: Pool<(Server, Digest, bool), Connection>,
    /// The TLS client for origins. If it uses the system's CA certificates, it is created on first use.
    tls: OnceLock<quorate_tls::Client>,
    allowed: Vec<HostPattern>,
    unfollowed: Counter,
    counters: Arc<Counters>,
}

/// A request to send upstream: its URL, and the headers that the URL's server is allowed to see.
#[derive(Clone)]
pub struct Question {
    pub url: Url,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The answer's body may never be read, so it needs a connection with a narrow window.
    pub may_stay_unread: bool,
    pub dedicated: Option<Dedicated>,
}

impl Question {
    pub fn new(url: Url, headers: HeaderMap) -> Question {
        Question { url, headers, body: Bytes::new(), may_stay_unread: false, dedicated: None }
    }

    fn credentials(&self) -> Digest {
        let lines = headers::credentials(&self.headers).into_iter();
        let lines = Vec::from_iter(lines.map(|(name, value)| [name.as_bytes(), value].join(&b':')));
        identity::sha256(&lines.join(&b'\n'))
    }
}

pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The URL and the headers of the last request, after all redirects.
    pub reached: Question,
    body: Incoming,
    counters: Arc<Counters>,
}

impl Origins {
    pub fn new(counters: Arc<Counters>) -> Origins {
        let unfollowed = Counter::default();
        Origins { pool: Pool::new(), tls: OnceLock::new(), allowed: Vec::new(), unfollowed, counters }
    }

    pub fn with(mut self, settings: &Settings) -> Result<Origins, StartError> {
        for host in &settings.allow_redirect {
            let malformed = || StartError::new("--allow-redirect", host, &"expected [*.]HOST[:PORT]");
            self.allowed.push(HostPattern::parse(host).ok_or_else(malformed)?);
        }
        if settings.origin_ca_file.is_some() {
            let tls = load_tls(settings.origin_ca_file.clone());
            self.tls = tls.map_err(|error| StartError(format!("--origin-ca-file: {error}")))?.into();
        }
        Ok(self)
    }

    /// Sends a request, and follows the redirects that are allowed. Any other redirect is the answer.
    pub async fn ask(
        self: &Arc<Self>,
        origin: &Url,
        method: Method,
        mut question: Question,
    ) -> io::Result<Answer> {
        let mut description = HeaderMap::new();
        let mut has_left = question.url.server != origin.server;
        let mut cookies = Vec::new();
        // Neither a POST nor the login of a connection can be sent twice.
        let may_follow = method.is_safe() && question.dedicated.is_none();
        for _ in 0..=MAX_REDIRECTS {
            let (head, body) = within(STALL, Box::pin(self.exchange(&method, &question))).await?.into_parts();
            for (name, value) in &head.headers {
                if !has_left
                    && headers::describes_file(name.as_str())
                    && !description.contains_key(name.as_str())
                {
                    description.append(name.clone(), value.clone());
                }
            }
            if !has_left {
                cookies.extend(head.headers.get_all("set-cookie").iter().cloned());
            }
            let next = headers::text(&head.headers, "location")
                .filter(|_| may_follow && matches!(head.status.as_u16(), 301..=303 | 307 | 308))
                .and_then(|location| question.url.resolve(location));
            let Some(next) = next.filter(|next| self.follows(origin, &question.url, next)) else {
                // Drop another host's challenges and cookies: a client would mistake them for the origin's.
                let mut headers = headers::filtered(&headers::end_to_end(&head.headers), &|name| {
                    !(headers::describes_file(name)
                        || name == "set-cookie"
                        || has_left && name == "www-authenticate")
                });
                for (name, value) in &description {
                    headers.append(name.clone(), value.clone());
                }
                for cookie in cookies {
                    headers.append("set-cookie", cookie);
                }
                let counters = self.counters.clone();
                return Ok(Answer { status: head.status, headers, reached: question, body, counters });
            };
            headers::inherit_audience(&mut description, &head.headers);
            if next.server == question.url.server {
                headers::add_cookies(&mut question.headers, &head.headers);
            } else {
                has_left = true;
                question.headers = headers::for_other_host(&question.headers);
            }
            question.url = next;
        }
        Err(io::Error::other("too many redirects"))
    }

    fn follows(&self, origin: &Url, from: &Url, to: &Url) -> bool {
        let why = match judge_redirect(origin, &self.allowed, from, to) {
            Redirect::Follow => return true,
            Redirect::ToFolder => return false,
            Redirect::ToPlainText => "it leads from https to http".into(),
            Redirect::Unlisted => {
                format!("to cache such files, add --allow-redirect {}", to.server.authority())
            }
        };
        let count = self.unfollowed.add(1);
        if count < 16 || count.is_power_of_two() {
            tracing::warn!("a redirect from {origin} to {} goes back to the client: {why}", to.server);
        }
        false
    }

    async fn exchange(
        self: &Arc<Self>,
        method: &Method,
        question: &Question,
    ) -> io::Result<Response<Incoming>> {
        let server = question.url.server.clone();
        let mut key = (server.clone(), question.credentials(), false);
        let mut pooled = match &question.dedicated {
            Some(dedicated) => dedicated.lock().take(),
            None if !method.is_safe() => None,
            None => [!question.may_stay_unread, false].into_iter().find_map(|is_wide| {
                key.2 = is_wide;
                std::iter::from_fn(|| self.pool.take(&key)).find(Connection::is_ready)
            }),
        };
        if let Some(connection) = &mut pooled
            && connection.ready().await.is_err()
        {
            pooled = None;
        }
        loop {
            let mut request = Request::new(Full::new(question.body.clone()));
            *request.method_mut() = method.clone();
            *request.uri_mut() = question.url.target.parse().map_err(io::Error::other)?;
            *request.headers_mut() = question.headers.clone();
            headers::set(request.headers_mut(), "host", &server.authority());
            let is_reused = pooled.is_some();
            let mut connection = match pooled.take() {
                Some(connection) => connection,
                None => self.connect(&server).await?,
            };
            match connection.send_request(request).await {
                // Retry on a new connection: the origin may have just closed the pooled one.
                Err(_) if is_reused && method.is_safe() => {}
                Err(error) => return Err(io::Error::other(error)),
                Ok(response) => {
                    if let Some(dedicated) = &question.dedicated {
                        *dedicated.lock() = Some(connection);
                    } else if method.is_safe() {
                        key.2 |= response.body().size_hint().lower() > WIDENING_BYTES;
                        let origins = self.clone();
                        tokio::spawn::<Work>(Box::pin(async move {
                            if connection.ready().await.is_ok() {
                                origins.pool.put(key, connection);
                            }
                        }));
                    }
                    return Ok(response);
                }
            }
        }
    }

    async fn connect(self: &Arc<Self>, server: &Server) -> io::Result<Connection> {
        let addresses = resolve(&server.host, server.port).await?;
        let limit = CONNECT / addresses.len().clamp(1, 5) as u32;
        let mut socket = Err(io::Error::other("the name has no address"));
        for address in addresses {
            socket = within(limit, TcpStream::connect(address)).await;
            if socket.is_ok() {
                break;
            }
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn Stream> = if server.is_tls {
            let origins = self.clone();
            let name = ServerName::try_from(server.host.clone()).map_err(io::Error::other)?;
            Box::new(blocking(move || origins.connector()).await?.connect(name, socket).await?)
        } else {
            Box::new(socket)
        };
        let handshake =
            http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(TokioIo::new(stream)).await;
        let (connection, driver) = handshake.map_err(io::Error::other)?;
        tokio::spawn::<Work>(Box::pin(async { _ = driver.await }));
        Ok(connection)
    }

    fn connector(&self) -> io::Result<TlsConnector> {
        if let Some(tls) = self.tls.get() {
            return Ok(tls.config().into());
        }
        let tls = load_tls(None).map_err(|error| io::Error::other(format!("{error} (--origin-ca-file)")))?;
        Ok(self.tls.get_or_init(|| tls).config().into())
    }
}

fn load_tls(trusted_ca_file: Option<PathBuf>) -> Result<quorate_tls::Client, TlsError> {
    quorate_tls::Client::new(ClientSettings {
        trusted_ca_file,
        protocols: &["http/1.1"],
        ..Default::default()
    })
}

impl Answer {
    /// Returns the range of a file that the answer holds, and the size of that file.
    pub fn extent(&self) -> Option<(Range<u64>, u64)> {
        match self.status {
            StatusCode::PARTIAL_CONTENT => range::content_range(&self.headers),
            StatusCode::OK => range::content_length(&self.headers).map(|size| (0..size, size)),
            _ => None,
        }
    }

    pub async fn chunk(&mut self) -> io::Result<Option<Bytes>> {
        let frame = tokio::time::timeout(STALL, self.body.frame()).await?;
        let chunk = frame.transpose().map_err(io::Error::other)?.and_then(|frame| frame.into_data().ok());
        self.counters.from_origin.add(chunk.as_ref().map_or(0, Bytes::len));
        Ok(chunk)
    }

    /// Reads the whole body, unless it has more than `limit` bytes.
    pub async fn collect(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            body.extend_from_slice(&chunk);
            if body.len() as u64 > limit {
                return Err(io::Error::other("the answer is longer than expected"));
            }
        }
        Ok(body)
    }
}
