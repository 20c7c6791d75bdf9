//! Which headers pass the mirror, and how they change.

use std::time::SystemTime;

use http::{HeaderMap, HeaderValue};

use super::url::Url;

pub const CONDITIONS: [&str; 5] =
    ["if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "if-range"];

const HOP_BY_HOP: &str = "connection keep-alive proxy-connection proxy-authenticate proxy-authorization te \
    trailer transfer-encoding upgrade alt-svc";

/// Request headers that are not forwarded to an origin. They describe how a body is sent, or could
/// make the origin assume another host, path or method.
const NOT_FOR_ORIGINS: &str = "host content-length expect forwarded x-real-ip x-original-url x-rewrite-url \
    x-http-method x-http-method-override x-method-override";

/// Request headers that authenticate nobody, but are not needed by another host either.
const NO_CREDENTIALS: &str = "cache-control pragma referer traceparent tracestate x-request-id x-amzn-trace-id \
    amz-sdk-invocation-id amz-sdk-request accept-language x-amz-checksum-mode";

pub fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the items of a header that is a list, in lower case and without their arguments.
pub fn items(headers: &HeaderMap, name: &str) -> Vec<String> {
    let mut items = Vec::new();
    for value in headers.get_all(name) {
        for item in String::from_utf8_lossy(value.as_bytes()).split(',') {
            items.push(item.split_once('=').map_or(item, |(name, _)| name).trim().to_ascii_lowercase());
        }
    }
    items
}

/// Sets a header. The value must consist of printable characters.
pub fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

pub fn filtered(headers: &HeaderMap, is_kept: &dyn Fn(&str) -> bool) -> HeaderMap {
    let mut kept = HeaderMap::new();
    for (name, value) in headers.iter().filter(|(name, _)| is_kept(name.as_str())) {
        kept.append(name.clone(), value.clone());
    }
    kept
}

pub fn strong_etag(headers: &HeaderMap) -> Option<&str> {
    text(headers, "etag").filter(|etag| !etag.starts_with("W/") && !etag.trim_matches('"').is_empty())
}

/// Returns true if the answer's ETag fails the request's `If-Match`. The origin should then have answered
/// with 412, but some ignore that header.
pub fn fails_if_match(request: &HeaderMap, answer: &HeaderMap) -> bool {
    let etag = strong_etag(answer).map(|etag| etag.trim_matches('"'));
    let mut tags = request.get_all("if-match").iter().flat_map(|tags| tags.to_str().unwrap_or("").split(','));
    request.contains_key("if-match")
        && !tags.any(|tag| tag == "*" || Some(tag.trim().trim_matches('"')) == etag)
}

pub fn is_encoded(headers: &HeaderMap) -> bool {
    items(headers, "content-encoding").iter().any(|coding| !["", "identity"].contains(&coding.as_str()))
}

pub fn end_to_end(headers: &HeaderMap) -> HeaderMap {
    let mut named = items(headers, "connection");
    if headers.contains_key("transfer-encoding") {
        named.push("content-length".into());
    }
    filtered(headers, &|name| {
        !HOP_BY_HOP.split(' ').chain(named.iter().map(String::as_str)).any(|hop| hop == name)
    })
}

pub fn for_origin(request: &HeaderMap) -> HeaderMap {
    filtered(&end_to_end(request), &|name| {
        !name.starts_with("x-forwarded-") && !NOT_FOR_ORIGINS.split(' ').any(|dropped| dropped == name)
    })
}

/// Returns the request headers to send when a redirect leads to another host. Only those known to be harmless
/// are kept, since any other may carry a token.
pub fn for_other_host(request: &HeaderMap) -> HeaderMap {
    filtered(request, &is_public)
}

fn is_public(name: &str) -> bool {
    CONDITIONS.contains(&name) || ["accept", "accept-encoding", "range", "user-agent", "via"].contains(&name)
}

/// Returns the headers of a request that may carry credentials, sorted by name.
pub fn credentials(request: &HeaderMap) -> Vec<(&str, &[u8])> {
    let mut lines = Vec::from_iter(request.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    lines.retain(|(name, _)| !is_public(name) && !NO_CREDENTIALS.split(' ').any(|known| known == *name));
    lines.sort_by_key(|(name, _)| *name);
    lines
}

/// Returns the headers of a request that the origin answers with 304 if it would serve the client's `request`
/// from the version in `probe`. The probe has passed the conditions that are left out.
pub fn for_validation(request: &HeaderMap, probe: &HeaderMap, is_whole: bool) -> HeaderMap {
    let mut headers = filtered(request, &|name| {
        name != "if-modified-since" && !(is_whole && ["range", "if-range"].contains(&name))
    });
    set(&mut headers, "if-none-match", text(probe, "etag").unwrap_or("*"));
    headers
}

/// Returns the headers of a probe's answer that also hold for other ranges of the file.
pub fn of_file(probe: &HeaderMap) -> HeaderMap {
    filtered(probe, &|name| !["content-range", "content-md5", "content-digest"].contains(&name))
}

/// Returns whether a request authenticates its whole connection (RFC 4559, section 6).
pub fn logs_connection_in(request: &HeaderMap) -> bool {
    items(request, "authorization").iter().any(|value| {
        matches!(value.split_whitespace().next(), Some("negotiate" | "nego2" | "ntlm" | "kerberos"))
    })
}

/// Adds the cookies that a redirect sets to the request that follows it.
pub fn add_cookies(request: &mut HeaderMap, redirect: &HeaderMap) {
    for cookie in redirect.get_all("set-cookie").iter().filter_map(|it| it.to_str().ok()?.split(';').next()) {
        let known = request.get_all("cookie").iter().flat_map(|it| it.to_str().unwrap_or("").split(';'));
        let others = known.map(str::trim).filter(|other| other.split('=').next() != cookie.split('=').next());
        let all = Vec::from_iter(others.chain([cookie])).join("; ");
        set(request, "cookie", &all);
    }
}

/// Returns whether this header describes the file, even if it comes with a redirect. Such headers are trusted
/// only from the origin.
pub fn describes_file(name: &str) -> bool {
    name.starts_with("x-linked-") || ["x-repo-commit", "docker-content-digest"].contains(&name)
}

/// Copies a redirect's `Vary` and `Cache-Control: private` to the final answer. The client gets that answer
/// in place of the redirects, so caches must not share it more widely than the redirects allow.
pub fn inherit_audience(answer: &mut HeaderMap, redirect: &HeaderMap) {
    for names in redirect.get_all("vary") {
        answer.append("vary", names.clone());
    }
    if items(redirect, "cache-control").iter().any(|directive| directive == "private") {
        answer.append("cache-control", HeaderValue::from_static("private"));
    }
}

/// Returns the wait that `Retry-After` asks for, up to an hour. A date counts from the origin's own clock.
pub fn retry_after_ms(answer: &HeaderMap, now: SystemTime) -> Option<u64> {
    let date = |name| httpdate::parse_http_date(text(answer, name)?).ok();
    let seconds = match date("retry-after") {
        Some(until) => until.duration_since(date("date").unwrap_or(now)).ok()?.as_secs(),
        None => text(answer, "retry-after")?.parse().ok()?,
    };
    Some(seconds.min(3600) * 1000)
}

/// Rewrites the links in the answer for `url`: those into the origin lead to the mirror at `host`, and the
/// others become absolute.
pub fn lead_back(answer: &mut HeaderMap, url: &Url, origin: &Url, host: &str) {
    let rewrite = |reference: &str| match url.resolve(reference) {
        None => reference.to_string(),
        Some(to) => {
            let fragment = reference.find('#').map_or("", |at| &reference[at..]);
            match to.below(origin) {
                // Some clients follow only relative redirects by themselves.
                Some(rest) if !reference.contains("//") && !rest.starts_with("//") => {
                    format!("{rest}{fragment}")
                }
                Some(rest) => format!("http://{host}{rest}{fragment}"),
                None => format!("{to}{fragment}"),
            }
        }
    };
    for (name, value) in answer.iter_mut() {
        let rewritten: String = match (name.as_str(), value.to_str()) {
            ("location" | "content-location", Ok(reference)) => rewrite(reference),
            ("link", Ok(links)) => links
                .split_inclusive('<')
                .map(|part| {
                    part.split_once('>').map_or(part.into(), |(link, rest)| rewrite(link) + ">" + rest)
                })
                .collect(),
            _ => continue,
        };
        if let Ok(rewritten) = HeaderValue::from_str(&rewritten) {
            *value = rewritten;
        }
    }
}
