//! Message size limits, and the gRPC transport's errors, reworded to match etcd's.
//!
//! Two limits apply to a large write. `--max-request-bytes` (1.5 MiB) limits entries of the replicated log;
//! larger ones are refused with [`ApiError::RequestTooLarge`]. The transport accepts 512 KiB more, and
//! refuses larger messages before decoding them. That refusal comes from the gRPC library (tonic), as do the
//! errors for unknown methods and services. Clients expect the codes and texts of Go's library, on which etcd
//! is built:
//!
//! | refusal | what clients expect |
//! |---|---|
//! | message too large | `ResourceExhausted`, [`received_too_large`]; tonic says `OutOfRange` |
//! | unknown method | `Unimplemented`, `unknown method X for service Y` |
//! | unknown service | `Unimplemented`, `unknown service Y` |
//!
//! A [`Call`](crate::rpc::Call) translates a transport error into etcd's code and text if it occurs before
//! the first response. A handler that reads a request stream must call [`in_etcds_words`] itself.

use tonic::{Code, Status};

use crate::error::ApiError;
use crate::schema::Schema;

/// The default of `--max-request-bytes`: 1.5 MiB.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 1_572_864;

/// The gRPC transport accepts this much beyond `--max-request-bytes`: 512 KiB.
pub const RECEIVE_OVERHEAD_BYTES: usize = 524_288;

/// The most bytes that etcd adds to a request before it checks the size: 14 for a header with a 64-bit
/// request id, and 1 for the request's tag within the log entry. The length prefix is counted separately.
const ENTRY_OVERHEAD_BYTES: usize = 15;

/// Returns the largest message that the gRPC transport accepts, in bytes.
pub const fn max_receive_bytes(max_request_bytes: usize) -> usize {
    max_request_bytes.saturating_add(RECEIVE_OVERHEAD_BYTES)
}

/// Refuses a write whose log entry would be too large. Reads are not limited.
pub fn check_write_size(request: &impl prost::Message, max_request_bytes: usize) -> Result<(), ApiError> {
    let bytes = request.encoded_len();
    let entry = bytes.saturating_add(prost::length_delimiter_len(bytes)).saturating_add(ENTRY_OVERHEAD_BYTES);
    if entry > max_request_bytes { Err(ApiError::RequestTooLarge) } else { Ok(()) }
}

/// Returns the error for a message larger than the transport accepts.
pub fn received_too_large(found: u64, limit: u64) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})"))
}

/// Replaces tonic's error for an oversized message with the one that etcd sends. Returns any other status
/// unchanged.
pub fn in_etcds_words(status: Status) -> Status {
    if status.code() != Code::OutOfRange {
        return status;
    }
    match too_large(status.message()) {
        Some((found, limit)) => received_too_large(found, limit),
        None => status,
    }
}

/// Parses the two sizes in tonic's text: "Error, decoded message length too large: found N bytes, the limit
/// is: M bytes".
fn too_large(text: &str) -> Option<(u64, u64)> {
    let (_, sizes) = text.split_once("decoded message length too large: found ")?;
    let (found, rest) = sizes.split_once(" bytes, the limit is: ")?;
    Some((found.parse().ok()?, rest.strip_suffix(" bytes")?.parse().ok()?))
}

/// Returns the error for an unknown path. Like Go's gRPC library, it distinguishes malformed paths, unknown
/// services and unknown methods.
pub fn unknown_path(path: &str) -> Status {
    let is_known = |service| Schema::get().methods().iter().any(|method| method.service == service);
    let text = match path.strip_prefix('/').unwrap_or(path).rsplit_once('/') {
        None => format!("malformed method name: {path:?}"),
        Some((service, method)) if is_known(service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
    };
    Status::unimplemented(text)
}

#[cfg(test)]
mod tests;
