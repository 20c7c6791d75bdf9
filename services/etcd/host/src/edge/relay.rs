//! Relays calls, including streaming calls, to a member that has a replica of the call's keyspace.
//!
//! There is one HTTP/2 connection to each such member, through a [tunnel](quorate_node::peers::tunnel). The
//! other member cannot see the client's connection, so information about the client is sent in Quorate's own
//! headers. These headers are accepted only from members.
//!
//! If the receiving member's replica has not started yet, that member relays the call again, to a member that
//! has not seen the call. If there is no such member, the call waits for the local replica. Each member
//! either serves a call or sends it on once, and never retries, so no write is executed twice.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Version};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate_admin::pages::{self, Pages};
use quorate_admin::protection::Cleared;
use quorate_admin::{Registry, console};
use quorate_api::ApiError;
use quorate_protocol::NodeId;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use super::abortable::Abortable;
use super::content_type::is_grpc;
use super::http::{App, not_found};
use super::port_kind::PortKind;
use super::routing::{KEYSPACE, KeyspaceRouter};
use super::{gateway, websocket};
use crate::grpc::cluster::AskedHost;
use crate::grpc::connection::{CERTIFICATE_NAME, CLIENT_ADDRESS, mark};
use crate::grpc::credentials::is_operator;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::routes::{Keyspaces, RemoteKeyspace, Route};
use quorate_budget::Share;
use quorate_node::NodeContext;
use quorate_node::peers::tunnel::Purpose;
use quorate_node::ports::ConnectionInfo;
use quorate_node::ports::socket::Socket;

/// The header that carries the host name by which the client has selected the keyspace.
const ASKED_HOST: HeaderName = HeaderName::from_static("quorate-asked-host");

/// The header of a call that has shown the admin token of the member that it came to.
const CLEARED: HeaderName = HeaderName::from_static("quorate-cleared");

/// The header that lists the ids of the members that have relayed the call so far.
pub const VIA: HeaderName = HeaderName::from_static("quorate-via");

const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const MAX_CONNECTION_WINDOW_BYTES: usize = 1 << 30;

/// The extension of a response whose body buffers up to this many bytes while it is not read.
#[derive(Clone, Copy)]
pub struct ReadAhead(pub usize);

/// The handlers that relay requests to other members. Each request has its
/// [`RemoteKeyspace`] and its [`KeyspaceRouter`] in its extensions.
pub struct Relays {
    /// The handler for HTTP/2.
    pub calls: App,
    /// The handler for HTTP/1, which also serves WebSockets.
    pub http: App,
}

impl Relays {
    pub fn new(node: &Arc<NodeContext>, registry: &'static Registry) -> Self {
        let relay = Relay { node: Arc::clone(node), channels: Arc::default() };
        let all = Router::new().fallback(pass_on);
        let (calls, http) = if node.config.enable_grpc_gateway {
            let calls = all.with_state(relay);
            (calls.clone(), calls.layer(from_fn_with_state((Arc::clone(node), registry), websocket::serve)))
        } else {
            let calls = gateway::route(all, any(not_found)).with_state(relay);
            (calls.clone(), calls)
        };
        let http = if node.config.has_console() { http } else { console::route(http, any(not_found)) };
        let check = from_fn_with_state(Pages::new(&node.config), pages::check);
        Relays { calls: calls.layer(check.clone()), http: http.layer(check) }
    }
}

enum Hop {
    Here(Arc<KeyspaceReplica>),
    Member(NodeId),
}

#[derive(Clone)]
struct Relay {
    node: Arc<NodeContext>,
    channels: Arc<Mutex<HashMap<NodeId, Channel>>>,
}

impl Relay {
    /// Returns the connection to a member. It is made when it is first needed, and again when it has broken.
    fn channel(&self, to: NodeId) -> Channel {
        let mut channels = self.channels.lock();
        let connect = || {
            let node = Arc::clone(&self.node);
            // All relayed calls share this window. Stalled calls may keep three quarters of it at most.
            let window = node
                .config
                .memory_limit()
                .bytes_for(Share::KeyspaceResponses)
                .min(MAX_CONNECTION_WINDOW_BYTES);
            Endpoint::from_static("http://member")
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(window as u32)
                .connect_with_connector_lazy(tower::service_fn(move |_| open(Arc::clone(&node), to)))
        };
        channels.entry(to).or_insert_with(connect).clone()
    }

    /// Waits until the keyspace is served here, or until there is a connection to a member that serves it and
    /// has not already relayed this call. Returns `None` if the keyspace is deleted, or if this member stops
    /// or has dropped out.
    async fn next_hop(&self, routes: &Keyspaces, to: &RemoteKeyspace, headers: &HeaderMap) -> Option<Hop> {
        let is_new =
            |member: &NodeId| headers.get_all(VIA).iter().all(|id| *id != HeaderValue::from(member.0));
        let choose = |members: &[NodeId]| {
            self.node.peers.detector().choose_replica(to.id, members.iter().copied().filter(is_new))
        };
        let mut rerouted = routes.changed.subscribe();
        loop {
            let connected = self.node.groups.connected.notified();
            let hop = match routes.route(&to.name).filter(|route| route.id() == to.id)? {
                Route::Here(group) => Some(Hop::Here(group)),
                Route::RemoteKeyspace(now) => choose(&now.members).map(Hop::Member),
            };
            if hop.is_some() || self.node.peers.has_dropped_out() {
                return hop;
            }
            tokio::select! {
                () = connected => {}
                _ = rerouted.changed() => {}
                () = self.node.shutdown.draining() => return None,
            }
        }
    }

    /// Relays a call to a replica of its keyspace, and returns the response. Returns `None` if no replica can
    /// be reached within the request timeout.
    async fn deliver(&self, mut request: Request) -> Option<Response> {
        let remote = request.extensions_mut().remove::<Arc<RemoteKeyspace>>()?;
        let router = request.extensions_mut().remove::<KeyspaceRouter>()?;
        let hop = self.next_hop(&router.default.shared.keyspaces, &remote, request.headers());
        let member = match tokio::time::timeout(self.node.request_timeout(), hop).await.ok()?? {
            Hop::Member(member) => member,
            Hop::Here(group) => {
                let port = PortKind::of(&request);
                return router.app(&group, port).oneshot(request).await.ok();
            }
        };
        name_client(&router.default, &mut request);
        request.headers_mut().insert(KEYSPACE, HeaderValue::from_str(&remote.name).ok()?);
        request.headers_mut().append(VIA, self.node.identity.member.into());
        *request.version_mut() = Version::HTTP_2;
        let answer = self.channel(member).oneshot(request.map(tonic::body::Body::new)).await;
        let log = |error| tracing::debug!(to = member.0, "a call could not be passed on: {error}");
        let mut response = answer.map_err(log).ok()?.map(Body::new);
        response.extensions_mut().insert(ReadAhead(STREAM_WINDOW_BYTES as usize));
        Some(response)
    }
}

async fn open(node: Arc<NodeContext>, to: NodeId) -> io::Result<TokioIo<Abortable>> {
    let (tunnel, failure) = Arc::clone(&node.peers).open_watched_tunnel(to, Purpose::Relay).await?;
    Ok(TokioIo::new(Abortable::new(Socket::from_tunnel(tunnel)?, failure)))
}

async fn pass_on(State(relay): State<Relay>, request: Request) -> Response {
    let is_grpc = is_grpc(&request);
    // Clients repeat writes after this error, so it is only for requests that were not sent on.
    let error = match relay.node.peers.has_dropped_out() {
        true => ApiError::DroppedOut,
        false => match relay.deliver(request).await {
            Some(response) => return response,
            None => ApiError::KeyspaceUnreachable,
        },
    };
    match is_grpc {
        true => Status::from(error).into_http::<Body>(),
        false => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", error.text())).into_response(),
    }
}

/// Prepares a request for relaying: puts the name in the client's certificate, and the host name that the
/// client asked for, into headers. This member has judged its origin and its admin token, which no other can.
fn name_client(default: &KeyspaceReplica, request: &mut Request) {
    request.headers_mut().remove(http::header::ORIGIN);
    let extensions = request.extensions();
    let is_cleared =
        extensions.get::<Cleared>().is_some() || is_operator(default, request.headers(), extensions);
    let cleared = is_cleared.then(|| "true".to_owned());
    let info = extensions.get::<Arc<ConnectionInfo>>();
    let certificate = info.and_then(|info| info.certificate_name.clone());
    let host = extensions.get::<AskedHost>().map(|AskedHost(host)| host.clone());
    let address = info.and_then(|info| info.address).map(|ip| ip.to_string());
    for (name, value) in
        [(CERTIFICATE_NAME, certificate), (CLIENT_ADDRESS, address), (ASKED_HOST, host), (CLEARED, cleared)]
    {
        request.headers_mut().remove(&name);
        // A name that is invalid in a header cannot be a user's name, so it is left out.
        if let Some(value) = value.and_then(|value| HeaderValue::from_bytes(value.as_bytes()).ok()) {
            request.headers_mut().insert(name, value);
        }
    }
}

/// Restores a relayed request's certificate name and host name from the headers that [`name_client`] set.
pub fn recall_client<B>(request: &mut http::Request<B>) {
    let mut take = |name: HeaderName| {
        let value = request.headers_mut().remove(name)?;
        str::from_utf8(value.as_bytes()).ok().map(str::to_owned)
    };
    let (certificate_name, host) = (take(CERTIFICATE_NAME), take(ASKED_HOST));
    let address = take(CLIENT_ADDRESS).and_then(|ip| ip.parse().ok());
    if take(CLEARED).is_some() {
        request.extensions_mut().insert(Cleared);
    }
    if let Some(host) = host {
        request.extensions_mut().insert(AskedHost(host));
    }
    mark(
        &Arc::new(ConnectionInfo { certificate_name, has_tls: true, address, issuing_member: None }),
        request,
    );
}
