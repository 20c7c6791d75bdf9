//! A blocking client of the S3 bucket that holds a backup.
//!
//! | module | content |
//! |---|---|
//! | `signature` | AWS Signature Version 4 |
//! | `transport` | connections and timeouts |
//! | `objects` | uploads, downloads and listings, each in bounded parts |
//! | `lease` | the lock that keeps a prune apart from other commands |
//!
//! All settings come from the environment. The client asks no metadata service and follows no redirect, so
//! it talks only to the store that the user has named.

mod lease;
mod objects;
mod signature;
mod transport;

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response, StatusCode, Uri};
use http_body_util::Full;
use quorate_cli::{escaped, now_ms};

use crate::session::Session;
pub use lease::{Access, Lease};
pub use objects::{Download, Upload};
use signature::{Signer, encode};
use transport::Transport;

/// The pauses before a request is repeated.
const RETRY_PAUSES_MS: [u64; 6] = [100, 500, 1000, 2000, 4000, 8000];

/// A failure of the store or of the connection to it, which says nothing about the backup's files.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct StoreError(String);

fn store_error(text: impl ToString) -> io::Error {
    io::Error::other(StoreError(text.to_string()))
}

pub fn is_store_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<StoreError>())
}

pub fn random() -> u64 {
    RandomState::new().hash_one(0)
}

pub struct Bucket {
    pub name: String,
    /// The value of the header `Host`.
    host: String,
    /// The path before each key; empty if the host names the bucket.
    base: String,
    signer: Signer,
    transport: Transport,
    validity: lease::Validity,
}

#[derive(Default)]
struct Request<'a> {
    method: Method,
    key: &'a str,
    /// Ordered by name, as the signature requires.
    query: &'a [(&'a str, &'a str)],
    range: Option<String>,
    body: Bytes,
}

fn variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

fn bucket_url(name: &str, region: &str, endpoint: Option<String>) -> Option<Uri> {
    let url = match endpoint {
        Some(endpoint) => format!("{}/{name}", endpoint.trim_end_matches('/')),
        // Amazon's wildcard certificate does not cover a name with dots.
        None if name.contains('.') => format!("https://s3.{region}.amazonaws.com/{name}"),
        None => format!("https://{name}.s3.{region}.amazonaws.com"),
    };
    let parsed: Uri = url.parse().ok()?;
    let is_port_valid = parsed.port_u16().is_some() || parsed.authority()?.as_str() == parsed.host()?;
    (matches!(parsed.scheme_str()?, "http" | "https") && is_port_valid && !url.contains(['@', '?', '#']))
        .then_some(parsed)
}

impl Bucket {
    pub fn from_environment(name: &str, session: &Session) -> Result<Bucket, String> {
        let required = |it| variable(&[it]).ok_or_else(|| format!("s3://{name} needs the variable {it}"));
        let signer = Signer {
            key_id: required("AWS_ACCESS_KEY_ID")?,
            secret: required("AWS_SECRET_ACCESS_KEY")?,
            token: variable(&["AWS_SESSION_TOKEN"]),
            region: variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".into()),
        };
        if !signer.region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            return Err("write AWS_REGION as a name such as us-east-1".into());
        }
        let url = bucket_url(name, &signer.region, variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]))
            .ok_or("write AWS_ENDPOINT_URL as https://HOST[:PORT] or http://HOST[:PORT]")?;
        Ok(Bucket {
            name: name.into(),
            host: url.authority().map(ToString::to_string).unwrap_or_default(),
            base: url.path().trim_end_matches('/').into(),
            signer,
            transport: Transport::new(&url, variable(&["AWS_CA_BUNDLE"]).map(Into::into), session)?,
            validity: Default::default(),
        })
    }

    /// Sends a request, and repeats it after a transient failure. Only `NoSuchKey` gives `NotFound`:
    /// a gateway that lacks a route answers 404, too.
    fn send(&self, request: &Request<'_>) -> io::Result<Response<Bytes>> {
        let mut pauses = RETRY_PAUSES_MS.into_iter();
        loop {
            let signed = self
                .signed(request)
                .map_err(|error| store_error(format!("check the AWS variables: {error}")))?;
            self.validity.check()?;
            let (error, is_transient) = match self.transport.exchange(signed) {
                Ok(response) => match refusal(&request.method, &response) {
                    None => return self.validity.check().map(|()| response),
                    Some(refusal) => refusal,
                },
                // This is how TLS reports a certificate that it does not trust.
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    (store_error(format!("{}: {error} (see AWS_CA_BUNDLE)", self.host)), false)
                }
                Err(error) => (store_error(format!("{}: {error}", self.host)), true),
            };
            let ms = pauses.next().filter(|_| is_transient).ok_or(error)?;
            thread::sleep(Duration::from_millis(ms + random() % (ms / 4)));
        }
    }

    fn signed(&self, request: &Request<'_>) -> http::Result<http::Request<Full<Bytes>>> {
        let path = format!("{}/{}", self.base, encode(request.key).replace("%2F", "/"));
        let pairs = request.query.iter().map(|(name, value)| format!("{name}={}", encode(value)));
        let query = Vec::from_iter(pairs).join("&");
        let mut headers = vec![("host", self.host.clone())];
        headers.extend(request.range.clone().map(|range| ("range", range)));
        self.signer.sign([request.method.as_str(), &path, &query], &mut headers, &request.body, now_ms());
        if matches!(request.method, Method::PUT | Method::POST) {
            headers.push(("content-length", request.body.len().to_string()));
        }
        let target = if query.is_empty() { path } else { format!("{path}?{query}") };
        let builder = http::Request::builder().method(&request.method).uri(target);
        let builder = headers.into_iter().fold(builder, |builder, (name, value)| builder.header(name, value));
        builder.body(Full::new(request.body.clone()))
    }
}

/// Returns the error that a response reports, and whether it is transient.
fn refusal(method: &Method, response: &Response<Bytes>) -> Option<(io::Error, bool)> {
    let status = response.status();
    let field = |path| objects::texts(response.body(), path).ok().and_then(|mut texts| texts.pop());
    // An empty object satisfies no range. The completion of an upload can fail with status 200.
    // The answer to a `HEAD` has no body, so its caller must judge a 404.
    if status == StatusCode::RANGE_NOT_SATISFIABLE
        || status == StatusCode::NOT_FOUND && method == Method::HEAD
        || status.is_success() && (method != Method::POST || field("/Error/Code").is_none())
    {
        return None;
    }
    let code = field("/Error/Code").unwrap_or_default();
    if status == StatusCode::NOT_FOUND && code == "NoSuchKey" {
        return Some((io::Error::new(ErrorKind::NotFound, "there is no such object"), false));
    }
    let cause = match field("/Error/Message") {
        Some(message) => format!(": {code}: {message:.300}"),
        None if status.is_server_error() || status == StatusCode::NOT_FOUND => String::new(),
        None => ": check the access key, its rights, and AWS_REGION".into(),
    };
    let is_transient =
        matches!(status.as_u16(), 200 | 408 | 429 | 500 | 502..=504) || code == "RequestTimeout";
    Some((store_error(format!("the store answers {status}{}", escaped(&cause))), is_transient))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_object_counts_as_damage() {
        for (status, code, is_damage, is_transient) in [
            (404, "NoSuchKey", true, false),
            (404, "NoSuchBucket", false, false),
            (403, "AccessDenied", false, false),
            (503, "SlowDown", false, true),
            (200, "InternalError", false, true),
        ] {
            let body = Bytes::from(format!("<Error><Code>{code}</Code></Error>"));
            let response = Response::builder().status(status).body(body).expect("a response");
            let (error, can_retry) = refusal(&Method::POST, &response).expect("a refusal");
            assert_eq!(crate::is_damage(&crate::failed("file")(error)), is_damage, "{code}");
            assert_eq!(can_retry, is_transient, "{code}");
        }
    }

    #[test]
    fn an_endpoint_is_a_plain_url() {
        let url = |endpoint: &str| bucket_url("b", "r", Some(endpoint.into()));
        assert_eq!(url("http://[::1]:9000/").expect("a URL"), "http://[::1]:9000/b");
        for endpoint in ["host", "ftp://host", "http://a:b@host", "http://host:99999", "http://host?a"] {
            assert_eq!(url(endpoint), None, "{endpoint}");
        }
    }
}
