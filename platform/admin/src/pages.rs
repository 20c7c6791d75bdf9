//! Decides which web pages may send requests to the client ports: the member's own, and those that `--cors`
//! names. Programs send no `Origin`, and are not concerned.
//!
//! A request can do harm even if its page cannot read the response, and browsers do not apply CORS to
//! WebSockets. So the requests of other pages are refused, unlike in etcd. With DNS rebinding, an attacker's
//! host name resolves to this member, and the attacker's page has the same origin. So a page counts as the
//! member's own only under an address, `localhost`, or a name from the member's configuration.
//!
//! Such a page sends no `Origin` with a `GET`. Programs may use any name, so that request is refused only if
//! it has a browser's headers.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use quorate_config::Config;

/// A marker in the extensions of an HTTP/1 request that came without TLS. HTTP/2 requests need no such
/// marker, because browsers speak HTTP/2 only over TLS.
#[derive(Clone, Copy, Debug)]
pub struct InTheClear;

pub struct Pages {
    /// The origins of `--cors`.
    origins: Vec<String>,
    /// The host names that `--host-whitelist` allows; empty allows all.
    whitelist: Vec<String>,
    own_hosts: Vec<String>,
    keyspace_domain: String,
}

impl Pages {
    pub fn new(config: &Config) -> Arc<Pages> {
        let advertised = config.advertise_client_urls.iter().map(|url| url.host().to_owned());
        let certified = config.authority.iter().flat_map(|authority| &authority.hosts);
        Arc::new(Pages {
            origins: config.cors.clone(),
            whitelist: config.host_whitelist.clone(),
            own_hosts: advertised.chain(certified.chain(&config.host_whitelist).cloned()).collect(),
            keyspace_domain: config.keyspace_domain.clone(),
        })
    }

    fn is_named(&self, origin: &HeaderValue) -> bool {
        self.origins.iter().any(|allowed| origin == allowed.as_str() || origin == without_usual_port(allowed))
    }

    fn is_own_host(&self, host: &str) -> bool {
        let is_below = |domain: &str| {
            !domain.is_empty() && host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
        };
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host == "localhost"
            || is_below("localhost")
            || is_below(&self.keyspace_domain)
            || self.own_hosts.iter().any(|own| own.eq_ignore_ascii_case(host))
    }

    fn is_own(&self, request: &Request, origin: &HeaderValue) -> bool {
        let Some((_, page)) = origin.to_str().ok().and_then(|origin| origin.split_once("://")) else {
            return false;
        };
        // The browser sets `Sec-Fetch-Site`, and a page cannot forge it. Unlike the comparison with `Host`,
        // it also works behind a proxy that changes the host.
        let is_said = request.headers().get("sec-fetch-site").is_some_and(|site| site == "same-origin");
        (is_said || page == authority(request.uri(), request.headers()))
            && self.is_own_host(without_port(page))
    }

    fn may_call(&self, request: &Request) -> bool {
        let mut origins = request.headers().get_all(header::ORIGIN).iter();
        origins.all(|origin| self.is_named(origin) || self.is_own(request, origin))
    }

    /// Returns true if a browser reads more than health, version or console under a name that a stranger may
    /// have made to lead here.
    fn may_be_rebound(&self, request: &Request) -> bool {
        let headers = request.headers();
        // A page can replace these headers, but not remove them.
        let is_browser = headers.contains_key(header::ACCEPT_LANGUAGE)
            || headers.get(header::USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"));
        // Browsers send `Sec-Fetch-Mode` only to loopback and over TLS, which a proxy may have ended. A page
        // cannot forge it.
        let is_in_the_clear =
            request.extensions().get::<InTheClear>().is_some() && !headers.contains_key("sec-fetch-mode");
        let host = host(request.uri(), headers);
        let is_at_host =
            |origin: &String| origin.split_once("://").is_some_and(|it| without_port(it.1) == host);
        let folder = request.uri().path().split('/').nth(1).unwrap_or_default();
        is_browser
            && is_in_the_clear
            && !["", "console", "health", "livez", "readyz", "version"].contains(&folder)
            && !self.is_own_host(host)
            && !self.origins.iter().any(is_at_host)
    }
}

fn refuse_host() -> Response {
    let why = "A browser must use the member's address, one of its own names, or a name that --cors has.\n";
    (StatusCode::FORBIDDEN, why).into_response()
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

fn authority<'r>(uri: &'r Uri, headers: &'r HeaderMap) -> &'r str {
    let header = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    uri.authority().map_or(header, |authority| authority.as_str())
}

fn without_port(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
        }
        _ => authority,
    }
}

/// Returns the host that a request names, without its port. An IPv6 address with a port also loses its
/// brackets.
pub fn host<'r>(uri: &'r Uri, headers: &'r HeaderMap) -> &'r str {
    without_port(authority(uri, headers))
}

/// Refuses gRPC calls from web pages that may not make them. This is a middleware for the gRPC routes.
pub async fn check_call(State(pages): State<Arc<Pages>>, request: Request, next: Next) -> Response {
    if pages.may_call(&request) { next.run(request).await } else { refuse_page() }
}

/// Refuses pages under a stranger's name. This is a middleware for the ports for metrics, which send no CORS
/// headers, and so cannot be read by other pages.
pub async fn check_reader(State(pages): State<Arc<Pages>>, request: Request, next: Next) -> Response {
    if pages.may_be_rebound(&request) { refuse_host() } else { next.run(request).await }
}

/// Middleware for plain HTTP: refuses requests with a disallowed host or origin, and adds the CORS headers.
pub async fn check(State(pages): State<Arc<Pages>>, request: Request, next: Next) -> Response {
    let host = host(request.uri(), request.headers());
    let is_listed = pages.whitelist.is_empty() || pages.whitelist.iter().any(|allowed| allowed == host);
    if request.extensions().get::<InTheClear>().is_some() && !is_listed {
        tracing::warn!(host, "an HTTP request is refused, because --host-whitelist does not have its host");
        let why = format!(
            "This member does not serve HTTP under the name {host:?}. Use https, or add the name to --host-whitelist.\n"
        );
        return (StatusCode::MISDIRECTED_REQUEST, why).into_response();
    }
    if !pages.may_call(&request) {
        return refuse_page();
    }
    if !request.headers().contains_key(header::ORIGIN) && pages.may_be_rebound(&request) {
        return refuse_host();
    }
    let origin = request.headers().get(header::ORIGIN).filter(|origin| pages.is_named(origin)).cloned();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_compared_without_their_port() {
        for (uri, header, expected) in [
            ("/", "a.b:2379", "a.b"),
            ("/", "a.b", "a.b"),
            ("/", "[::1]:2379", "::1"),
            ("/", "[::1]", "[::1]"),
            ("http://c:1/", "a.b:2379", "c"),
            ("/", "", ""),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, header.parse().expect("a header"))]);
            assert_eq!(host(&uri.parse().expect("a URI"), &headers), expected, "{uri} {header}");
        }
    }

    #[test]
    fn a_page_is_the_members_own_only_under_a_name_that_no_stranger_can_have() {
        let pages = Pages::new(&Config {
            advertise_client_urls: vec![quorate_config::Url::http("m1.example", 2379)],
            keyspace_domain: "etcd.example".into(),
            ..Config::default()
        });
        let may_call = |host: &str| {
            let request =
                http::Request::builder().header("host", host).header("origin", format!("http://{host}"));
            pages.may_call(&request.body(axum::body::Body::empty()).expect("a request"))
        };
        for own in
            ["10.0.0.1:2379", "[::1]:2379", "[::1]", "localhost:1", "m1.example", "t.etcd.example:2379"]
        {
            assert!(may_call(own), "{own}");
        }
        for other in ["other.example:2379", "10.0.0.1.example", "xlocalhost", "xetcd.example", "example.", ""]
        {
            assert!(!may_call(other), "{other}");
        }
    }
}
