//! Decides which web pages may send HTTP requests to this member, according to `--cors` and
//! `--host-whitelist`.
//!
//! A page of another origin may send requests, but can read the responses only if their CORS headers allow
//! it. With DNS rebinding, an attacker's host name resolves to this member, so the attacker's page counts as
//! the same origin. Without TLS, the only sign of this attack is the unexpected host name in the page's
//! requests, which `--host-whitelist` checks.
//!
//! Requests to etcd's API are checked by the same rules as in etcd. The services that Quorate adds to that
//! API hand out access keys and delete keyspaces, so a request can do harm even if its response is never
//! read. These services therefore accept only the pages that the member itself serves, and pages whose origin
//! `--cors` lists by name (`*` does not count). This also applies to the gRPC paths of these services,
//! because a page can send a POST request to those too.
//!
//! Source: etcd's `accessController` in `server/embed/serve.go`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};

use super::routing::host;
use super::{gateway, websocket};
use quorate_admin::Registry;
use quorate_config::Config;

/// A marker in the extensions of an HTTP/1 request that came without TLS. HTTP/2 requests need no such
/// marker, because browsers speak HTTP/2 only over TLS.
#[derive(Clone, Copy, Debug)]
pub struct InTheClear;

/// The name prefix of Quorate's own gRPC services, which etcd does not have.
const OWN_PACKAGE: &str = "quorate.";

pub struct Access {
    registry: &'static Registry,
    /// If true, etcd's API is treated like Quorate's own.
    refuses_others: bool,
    /// The origins of the web pages that may read responses (CORS). An empty list allows all origins.
    origins: Vec<String>,
    /// The host names that `--host-whitelist` allows; empty allows all.
    hosts: Vec<String>,
}

impl Access {
    pub fn new(config: &Config, registry: &'static Registry) -> Arc<Access> {
        Arc::new(Access {
            registry,
            refuses_others: config.refuses_other_origins,
            origins: config.cors.clone(),
            hosts: config.host_whitelist.clone(),
        })
    }

    /// Returns the value for `Access-Control-Allow-Origin`, or `None` if the request's origin may not read
    /// the response.
    fn allowed_origin(&self, request: &Request) -> Option<HeaderValue> {
        if self.origins.is_empty() && !self.refuses_others {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = request.headers().get(header::ORIGIN)?;
        self.is_named(origin).then(|| origin.clone())
    }

    fn is_named(&self, origin: &HeaderValue) -> bool {
        self.origins.iter().any(|allowed| origin == allowed.as_str() || origin == without_usual_port(allowed))
    }

    /// Returns true if the request comes from a web page that is neither served by this member nor named by
    /// `--cors`.
    fn is_foreign(&self, request: &Request) -> bool {
        let mut origins = request.headers().get_all(header::ORIGIN).iter();
        origins.any(|origin| !self.is_named(origin) && !is_same_origin(request, origin))
    }

    /// Returns true if the request may open a WebSocket. Browsers do not apply CORS to WebSockets: any page
    /// can open one and read its messages. So the server itself must refuse origins that are not allowed.
    fn may_open_socket(&self, request: &Request) -> bool {
        self.origins.is_empty() || !self.is_foreign(request)
    }

    fn may_call(&self, request: &Request) -> bool {
        !self.is_foreign(request)
            || !(self.refuses_others || is_own_service(self.registry, request.uri().path()))
    }

    fn is_host_allowed(&self, request: &Request) -> bool {
        let host = host(request.uri(), request.headers());
        self.hosts.is_empty() || self.hosts.iter().any(|allowed| allowed == host)
    }
}

fn is_same_origin(request: &Request, origin: &HeaderValue) -> bool {
    // The browser sets `Sec-Fetch-Site`, and a page cannot forge it. Unlike the comparison with `Host` below,
    // it also works behind a proxy that changes the host.
    let is_said = request.headers().get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    let authority = request.uri().authority().map(|authority| authority.as_str().as_bytes());
    let own = request.headers().get(header::HOST).map(HeaderValue::as_bytes).or(authority);
    let host = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    is_said || (own.is_some() && own == host.map(str::as_bytes))
}

/// Returns true if a path leads to a service that etcd does not have. It uses the gateway's own lookup, so
/// every spelling that the gateway serves is recognized.
fn is_own_service(registry: &Registry, path: &str) -> bool {
    match gateway::method(registry, path) {
        Some(method) => method.service.starts_with(OWN_PACKAGE),
        None => path.trim_start_matches('/').starts_with(OWN_PACKAGE) || registry.is_http_api(path),
    }
}

fn refuse_page() -> Response {
    (StatusCode::FORBIDDEN, "--cors does not have this page's origin\n").into_response()
}

/// Strips the scheme's default port, so that origins can be compared: browsers omit that port, but etcd's
/// `--cors` requires it.
fn without_usual_port(origin: &str) -> &str {
    let port = if origin.starts_with("https://") { ":443" } else { ":80" };
    origin.strip_suffix(port).unwrap_or(origin)
}

/// Refuses gRPC calls from web pages that may not make them. This is a middleware for the gRPC routes.
pub async fn check_call(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    if access.may_call(&request) { next.run(request).await } else { refuse_page() }
}

/// Middleware for plain HTTP: refuses requests with a disallowed host or origin, and adds the CORS headers.
pub async fn check(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    if request.extensions().get::<InTheClear>().is_some() && !access.is_host_allowed(&request) {
        let host = host(request.uri(), request.headers());
        tracing::warn!(host, "an HTTP request is refused, because --host-whitelist does not have its host");
        let why = format!(
            "This member does not serve HTTP under the name {host:?}. Use https, or add the name to --host-whitelist.\n"
        );
        return (StatusCode::MISDIRECTED_REQUEST, why).into_response();
    }
    if !access.may_call(&request) || (websocket::is_handshake(&request) && !access.may_open_socket(&request))
    {
        return refuse_page();
    }
    let origin = access.allowed_origin(&request);
    let mut response = match *request.method() {
        Method::OPTIONS => StatusCode::OK.into_response(),
        _ => next.run(request).await,
    };
    if let Some(origin) = origin {
        let headers = response.headers_mut();
        let allow = |text| HeaderValue::from_static(text);
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, allow("accept, content-type, authorization"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, allow("POST, GET, OPTIONS, PUT, DELETE"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    response
}
