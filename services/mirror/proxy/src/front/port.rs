//! Accepts connections, speaks HTTP/1.1 on those of clients, and refuses what no port serves.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, Request, StatusCode, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_budget::{Client, Connections, Paced, Standing};
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::download::Downloads;
use super::reply::{Refusal, Reply, respond};
use super::{status, store};
use crate::net::{Work, within};
use crate::node::Node;
use crate::web::{headers, identity, target, url};

/// How long a connection may go without delivering the complete head of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
const LINGER: Duration = Duration::from_secs(2);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const BUFFER_BYTES: usize = 128 << 10;

pub struct Port {
    pub node: Arc<Node>,
    pub address: SocketAddr,
    pub role: Role,
}

pub enum Role {
    Origin(Downloads),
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
        let stream = TokioIo::new(Paced::new(&mut socket, &client));
        let service = hyper::service::service_fn(move |request| {
            client.set_standing(Standing::Known);
            let port = self.clone();
            let client = client.clone();
            respond(self.node.counters.clone(), client.begin_request(), move |reply| {
                Box::pin(port.answer(request, client, reply))
            })
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(BUFFER_BYTES);
        _ = builder.serve_connection(stream, service).await;
        // Closing with unread bytes resets the connection, and a sending client would miss a refusal.
        _ = socket.shutdown().await;
        _ = within(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>, client: Client, mut reply: Reply) {
        let (head, body) = request.into_parts();
        let result = self.route(&head, body, &client, &mut reply).await;
        if let Some(refusal) = result.as_ref().err().filter(|refusal| refusal.status.is_server_error()) {
            // Log only a hash of the path, because some origins take tokens in it.
            let hash = identity::to_hex(&Sha256::digest(head.uri.path())[..6]);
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
        client: &Client,
        reply: &mut Reply,
    ) -> Result<(), Refusal> {
        let host = self.check(head)?;
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        let page = head.uri.path().strip_prefix("/.quorate/");
        self.node.counters.requests.add(page.is_none().into());
        match (page, &self.role) {
            (None, Role::Store { is_read_only }) => {
                store::serve(&self.node, *is_read_only, head, body, client, reply).await
            }
            _ if !is_read => Err(Refusal::of_method("GET, HEAD")),
            (Some(page), _) => status::serve(&self.node, page, reply).await,
            (None, Role::Origin(downloads)) => downloads.serve(head, &host, reply).await,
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
        Ok(host)
    }
}
