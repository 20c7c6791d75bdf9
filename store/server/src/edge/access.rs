//! Which web pages may use plain HTTP: `--cors` and `--host-whitelist`.
//!
//! A page of another origin may send requests, but reads the answers only if these allow it. A page whose host name is made to
//! lead to this member (DNS rebinding) is of the same origin; without TLS, only the name in its requests gives it away.
//!
//! Source: etcd's `accessController` in `server/embed/serve.go`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};

use super::routing::host;
use super::websocket;
use crate::config::Config;

/// In the extensions of an HTTP/1 request that came without TLS. Browsers speak HTTP/2 only over TLS.
#[derive(Clone, Copy, Debug)]
pub struct InTheClear;

#[derive(Debug)]
pub struct Access {
    /// Empty for all.
    origins: Vec<String>,
    /// Empty for all.
    hosts: Vec<String>,
}

impl Access {
    pub fn new(config: &Config) -> Arc<Access> {
        Arc::new(Access { origins: config.cors.clone(), hosts: config.host_whitelist.clone() })
    }

    /// The origin that the browser is told of, if the one that asks may read the answer.
    fn allowed_origin(&self, request: &Request) -> Option<HeaderValue> {
        if self.origins.is_empty() {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = request.headers().get(header::ORIGIN)?;
        let is_same = |allowed: &String| origin == allowed.as_str() || origin == without_usual_port(allowed);
        self.origins.iter().any(is_same).then(|| origin.clone())
    }

    /// Browsers let every page open a WebSocket and read its messages, so that it is up to the server to refuse.
    fn may_open_socket(&self, request: &Request) -> bool {
        let Some(origin) = request.headers().get(header::ORIGIN) else { return true };
        let own = request.headers().get(header::HOST).map(HeaderValue::as_bytes);
        let host = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
        self.allowed_origin(request).is_some() || (own.is_some() && own == host.map(str::as_bytes))
    }

    fn is_host_allowed(&self, request: &Request) -> bool {
        let host = host(request.uri(), request.headers());
        self.hosts.is_empty() || self.hosts.iter().any(|allowed| allowed == host)
    }
}

/// Browsers leave out the scheme's own port, which etcd's flag demands.
fn without_usual_port(origin: &str) -> &str {
    let port = if origin.starts_with("https://") { ":443" } else { ":80" };
    origin.strip_suffix(port).unwrap_or(origin)
}

/// A middleware for the routes of plain HTTP.
pub async fn check(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    if request.extensions().get::<InTheClear>().is_some() && !access.is_host_allowed(&request) {
        let host = host(request.uri(), request.headers());
        tracing::warn!(host, "an HTTP request is refused, because --host-whitelist does not have its host");
        let why = format!(
            "This member does not serve HTTP under the name {host:?}. Use https, or add the name to --host-whitelist.\n"
        );
        return (StatusCode::MISDIRECTED_REQUEST, why).into_response();
    }
    if websocket::is_handshake(&request) && !access.may_open_socket(&request) {
        return (StatusCode::FORBIDDEN, "--cors does not have this page's origin\n").into_response();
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
