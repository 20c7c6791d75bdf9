//! Accepts connections, speaks HTTP/1.1 on those of clients, and refuses what no port serves.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, Request, StatusCode, Version};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use quorate_budget::{Client, Connections, Paced, Standing};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::download::Downloads;
use super::reply::{Refusal, Reply, respond};
use super::{purge, status, store};
use crate::net::{Work, within};
use crate::node::Node;
use crate::origin::Dedicated;
use crate::web::{headers, identity, target, url};

/// How long a connection may go without delivering the complete head of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
const LINGER: Duration = Duration::from_secs(2);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const BUFFER_BYTES: usize = 128 << 10;
const MAX_POST_BYTES: usize = 1 << 20;

pub struct Port {
    pub node: Arc<Node>,
    pub address: SocketAddr,
    pub role: Role,
    /// All ports of this mirror that stand for origins.
    pub downloads: Arc<Mutex<Vec<Arc<Downloads>>>>,
}

/// What lasts as long as a client's connection.
pub(super) struct Visitor {
    pub address: IpAddr,
    /// Set once the client has logged its connection in.
    pub dedicated: OnceLock<Dedicated>,
    is_on_this_machine: bool,
    client: Client,
}

impl Visitor {
    /// Returns whether a program on this machine sends this request for itself: not for a web page, and not
    /// as a proxy.
    fn is_local(&self, request: &HeaderMap) -> bool {
        self.is_on_this_machine
            && !["origin", "via", "forwarded", "x-forwarded-for"]
                .into_iter()
                .any(|name| request.contains_key(name))
    }
}

/// Returns true if a browser sends the request for a page that is not on its own machine. A page that has
/// made its own name lead here (DNS rebinding) sends no `Origin` with a `GET`, but has that name in `host`.
fn is_foreign_page(request: &HeaderMap, host: &str) -> bool {
    let is_local = |origin| url::Url::parse(origin).is_some_and(|it| target::is_local(&it.server.host));
    // A page can replace these headers, but not remove them. Node.js sends one too, but with
    // `Sec-Fetch-Mode`, which browsers send only to localhost and over TLS.
    let is_browser = (request.contains_key("accept-language") && !request.contains_key("sec-fetch-mode"))
        || headers::text(request, "user-agent").is_some_and(|it| it.starts_with("Mozilla/"));
    let is_public_name = host.parse::<IpAddr>().is_err()
        && host.rsplit_once('.').is_some_and(|(_, top)| !["localhost", "local", "internal"].contains(&top));
    headers::text(request, "origin").is_some_and(|origin| !is_local(origin)) || (is_browser && is_public_name)
}

pub(super) async fn read_body(body: Incoming) -> Result<Bytes, Refusal> {
    match tokio::time::timeout(HEAD_TIMEOUT, Limited::new(body, MAX_POST_BYTES).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "a POST has at most 1 MiB: upload to the origin"))
        }
        _ => Err(Refusal::new(StatusCode::BAD_REQUEST, "the body is incomplete")),
    }
}

pub enum Role {
    Origin(Arc<Downloads>),
    Store { is_read_only: bool },
}

/// Serves a listener. Its connections end when this future is dropped.
pub async fn accept(
    listener: TcpListener,
    limit: Arc<Connections>,
    serve: Box<dyn Fn(TcpStream, Client) -> Work + Send>,
) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Some(slot) = limit.admit().await else { continue };
        _ = socket.set_nodelay(true);
        let work = serve(socket, slot.client().clone());
        connections.spawn::<Work>(Box::pin(async move {
            tokio::select! {
                () = work => {}
                () = slot.client().ended() => {}
            }
        }));
    }
}

impl Port {
    pub async fn serve(self: Arc<Self>, mut socket: TcpStream, client: Client) {
        let Ok(address) = socket.peer_addr().map(|peer| peer.ip()) else { return };
        let is_on_this_machine =
            address.to_canonical().is_loopback() || socket.local_addr().is_ok_and(|own| own.ip() == address);
        let visitor = Arc::new(Visitor {
            address,
            dedicated: OnceLock::new(),
            is_on_this_machine,
            client: client.clone(),
        });
        let stream = TokioIo::new(Paced::new(&mut socket, &client));
        let service = hyper::service::service_fn(move |request| {
            client.set_standing(Standing::Known);
            let port = self.clone();
            let visitor = visitor.clone();
            respond(self.node.counters.clone(), client.begin_request(), move |reply| {
                Box::pin(port.answer(request, visitor, reply))
            })
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(BUFFER_BYTES);
        _ = builder.serve_connection(stream, service).await;
        // Closing with unread bytes resets the connection, and a sending client would miss a refusal.
        _ = socket.shutdown().await;
        _ = within(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>, visitor: Arc<Visitor>, mut reply: Reply) {
        let (head, body) = request.into_parts();
        reply.path_hash = identity::short_hash(head.uri.path());
        let result = self.route(&head, body, &visitor, &mut reply).await;
        if let Some(refusal) = result.as_ref().err().filter(|refusal| refusal.status.is_server_error()) {
            let hash = &reply.path_hash;
            tracing::warn!(
                "{} of the path with hash {hash} on {}: {}",
                head.method,
                self.address,
                refusal.why
            );
        }
        reply.finish(result).await;
    }

    async fn route(
        &self,
        head: &Parts,
        body: Incoming,
        visitor: &Visitor,
        reply: &mut Reply,
    ) -> Result<(), Refusal> {
        let host = self.check(head)?;
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        let page = head.uri.path().strip_prefix("/.quorate/");
        self.node.counters.requests.add(page.is_none().into());
        match (page, &self.role) {
            (None, Role::Store { is_read_only }) => {
                store::serve(&self.node, *is_read_only, head, body, &visitor.client, reply).await
            }
            (None, Role::Origin(downloads)) => downloads.serve(head, body, &host, visitor, reply).await,
            (Some("purge"), _) if head.method != Method::POST => Err(Refusal::of_method("POST")),
            (Some("purge"), _) if !visitor.is_local(&head.headers) => {
                Err(Refusal::new(StatusCode::FORBIDDEN, "only a program on the mirror's machine may purge"))
            }
            (Some("purge"), _) => {
                let url = read_body(body).await?;
                let ports = self.downloads.lock().clone();
                purge::serve(&ports, &String::from_utf8_lossy(&url), head.uri.query(), &head.headers, reply)
                    .await
            }
            _ if !is_read => Err(Refusal::of_method("GET, HEAD")),
            (Some(page), _) => status::serve(&self.node, page, reply).await,
        }
    }

    /// Validates a request's target and `Host`. Returns the host and port by which the client knows the
    /// mirror.
    fn check(&self, head: &Parts) -> Result<String, Refusal> {
        let malformed = |why| Refusal::new(StatusCode::BAD_REQUEST, why);
        if head.method == Method::CONNECT
            || head.uri.authority().is_some()
            || !head.uri.path().starts_with('/')
        {
            return Err(malformed("this is no forward proxy: CONNECT and absolute targets are not served"));
        }
        if target::climbs(head.uri.path()) {
            return Err(malformed("a path must not contain `..`, in any encoding"));
        }
        let host = match head.headers.get_all("host").iter().count() {
            0 if head.version == Version::HTTP_10 => self.address.to_string(),
            1 => headers::text(&head.headers, "host").unwrap_or_default().into(),
            _ => String::new(),
        };
        let (name, _) =
            url::host_and_port(&host).ok_or_else(|| malformed("a request needs one valid Host"))?;
        if self.address.ip().to_canonical().is_loopback() && !target::is_local(&name) {
            let why = "on loopback, the Host must be localhost or a loopback address";
            return Err(Refusal::new(StatusCode::FORBIDDEN, why));
        }
        if is_foreign_page(&head.headers, &name) {
            let why = "only web pages on localhost are served, and a browser must use the mirror's address";
            return Err(Refusal::new(StatusCode::FORBIDDEN, why));
        }
        Ok(host)
    }
}
