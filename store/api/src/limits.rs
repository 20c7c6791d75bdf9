//! Message size limits, and the transport's errors with etcd's texts.
//!
//! Two limits apply to a large write. `--max-request-bytes` (1.5 MiB) limits entries of the replicated log; larger ones
//! are refused with [`ApiError::RequestTooLarge`]. The transport accepts 512 KiB more, and refuses larger messages
//! before decoding them. The second error comes from the gRPC library, like those for unknown methods and services.
//! Clients expect the codes and texts of Go's library, on which etcd is built:
//!
//! | refusal | here, by itself | what clients expect |
//! |---|---|---|
//! | message too large | `OutOfRange`, its own text | `ResourceExhausted`, [`received_too_large`] |
//! | unknown method | `Unimplemented`, no text | `Unimplemented`, `unknown method X for service Y` |
//! | unknown service | `Unimplemented`, no text | `Unimplemented`, `unknown service Y` |
//!
//! [`EtcdStatusLayer`] replaces them. Such an error is a response of headers only, so the layer looks for `grpc-status`
//! among the *headers*; a successful response has it in the trailers and passes after one failed lookup. Later errors
//! of a stream are in the trailers too, so a handler that reads a request stream calls [`in_etcds_words`] itself.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::Uri;
use pin_project_lite::pin_project;
use tonic::{Code, Status};
use tower::{Layer, Service};

use crate::error::ApiError;

/// The default of `--max-request-bytes`: 1.5 MiB.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 1_572_864;

/// The transport accepts this much beyond `--max-request-bytes`: 512 KiB.
pub const RECEIVE_OVERHEAD_BYTES: usize = 524_288;

/// The maximum size that etcd adds to a request before it measures it: a header with a 64-bit request id (14 bytes) and
/// the tag of the request within the log's entry (1 byte); the length prefix is counted separately.
const ENTRY_OVERHEAD_BYTES: usize = 15;

/// The largest message the transport accepts.
pub const fn max_receive_bytes(max_request_bytes: usize) -> usize {
    max_request_bytes.saturating_add(RECEIVE_OVERHEAD_BYTES)
}

/// Refuse a write whose log entry would be too large. Reads are not limited.
pub fn check_write_size(request: &impl prost::Message, max_request_bytes: usize) -> Result<(), ApiError> {
    let bytes = request.encoded_len();
    let entry = bytes.saturating_add(prost::length_delimiter_len(bytes)).saturating_add(ENTRY_OVERHEAD_BYTES);
    if entry > max_request_bytes { Err(ApiError::RequestTooLarge) } else { Ok(()) }
}

/// The error for a message larger than the transport accepts.
pub fn received_too_large(found: u64, limit: u64) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})"))
}

/// Replace the transport's errors by etcd's; other statuses are unchanged.
pub fn in_etcds_words(status: Status) -> Status {
    if status.code() != Code::OutOfRange {
        return status;
    }
    match too_large(status.message()) {
        Some((found, limit)) => received_too_large(found, limit),
        None => status,
    }
}

/// The two sizes in tonic's text: "Error, decoded message length too large: found N bytes, the limit is: M
/// bytes".
fn too_large(text: &str) -> Option<(u64, u64)> {
    let (_, sizes) = text.split_once("decoded message length too large: found ")?;
    let (found, rest) = sizes.split_once(" bytes, the limit is: ")?;
    Some((found.parse().ok()?, rest.strip_suffix(" bytes")?.parse().ok()?))
}

/// The error for an unknown path: Go's library distinguishes malformed paths, unknown services and unknown methods.
fn unknown(path: &str, services: &[&str]) -> Status {
    let text = match path.strip_prefix('/').unwrap_or(path).rsplit_once('/') {
        None => format!("malformed method name: {path:?}"),
        Some((service, method)) if services.contains(&service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
    };
    Status::unimplemented(text)
}

/// Wraps a gRPC service and replaces the transport's errors by etcd's.
#[derive(Clone, Copy, Debug)]
pub struct EtcdStatusLayer {
    services: &'static [&'static str],
}

impl EtcdStatusLayer {
    /// `services`: the full names of all services, such as `etcdserverpb.KV`.
    pub const fn new(services: &'static [&'static str]) -> EtcdStatusLayer {
        EtcdStatusLayer { services }
    }
}

impl<S> Layer<S> for EtcdStatusLayer {
    type Service = EtcdStatus<S>;

    fn layer(&self, inner: S) -> EtcdStatus<S> {
        EtcdStatus { inner, services: self.services }
    }
}

/// The service of [`EtcdStatusLayer`].
#[derive(Clone, Debug)]
pub struct EtcdStatus<S> {
    inner: S,
    services: &'static [&'static str],
}

impl<S, B, R> Service<http::Request<B>> for EtcdStatus<S>
where
    S: Service<http::Request<B>, Response = http::Response<R>>,
{
    type Response = http::Response<R>;
    type Error = S::Error;
    type Future = EtcdStatusFuture<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        // The path is needed only when the method is unknown; cloning it shares its bytes.
        let uri = request.uri().clone();
        EtcdStatusFuture { inner: self.inner.call(request), uri, services: self.services }
    }
}

pin_project! {
    /// The response future of [`EtcdStatus`].
    #[derive(Debug)]
    pub struct EtcdStatusFuture<F> {
        #[pin]
        inner: F,
        uri: Uri,
        services: &'static [&'static str],
    }
}

impl<F, R, E> Future for EtcdStatusFuture<F>
where
    F: Future<Output = Result<http::Response<R>, E>>,
{
    type Output = Result<http::Response<R>, E>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let mut response = ready!(this.inner.poll(context))?;
        if response.headers().contains_key(Status::GRPC_STATUS) {
            reword(response.headers_mut(), this.uri, this.services);
        }
        Poll::Ready(Ok(response))
    }
}

/// Replace an error of the transport in a response of headers only; those of handlers pass.
fn reword(headers: &mut http::HeaderMap, uri: &Uri, services: &[&str]) {
    let Some(status) = Status::from_header_map(headers) else { return };
    let reworded = match status.code() {
        // Errors of handlers have a message; the transport's do not.
        Code::Unimplemented if status.message().is_empty() => unknown(uri.path(), services),
        Code::OutOfRange => in_etcds_words(status),
        _ => return,
    };
    // This fails only for a text that cannot be in a header. Texts are encoded, so that cannot happen; otherwise the
    // response stays unchanged.
    let _ = reworded.add_header(headers);
}

#[cfg(test)]
mod tests;
