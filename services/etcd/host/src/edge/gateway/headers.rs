//! Converts the headers of an HTTP request to the metadata of a gRPC call.
//!
//! | header | metadata |
//! |---|---|
//! | `Authorization` | `authorization`: the token |
//! | `Grpc-Metadata-K` | `k` |
//! | `Grpc-Timeout` | `grpc-timeout` |
//! | (always added) | `grpcgateway-accept`: marks the call as coming from the gateway, so that a client certificate is not used to identify the caller |

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use tonic::Status;

const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
const VIA_GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// Converts the headers of an HTTP request to gRPC metadata.
///
/// # Errors
/// Fails if the `Grpc-Timeout` header is malformed.
pub fn to_grpc(headers: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let key = name.as_str().strip_prefix("grpc-metadata-").filter(|key| !is_reserved(key));
        if let Some(key) = key.and_then(|key| HeaderName::from_bytes(key.as_bytes()).ok()) {
            metadata.append(key, value.clone());
        }
    }
    if let Some(token) = headers.get(AUTHORIZATION) {
        metadata.insert(AUTHORIZATION, token.clone());
    }
    if let Some(timeout) = headers.get(TIMEOUT) {
        if !is_timeout(timeout.as_bytes()) {
            let text = String::from_utf8_lossy(timeout.as_bytes());
            return Err(Status::invalid_argument(format!("invalid grpc-timeout: {text}")));
        }
        metadata.insert(TIMEOUT, timeout.clone());
    }
    let accept = headers.get(ACCEPT).cloned();
    metadata.insert(VIA_GATEWAY, accept.unwrap_or(HeaderValue::from_static("*/*")));
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    Ok(metadata)
}

/// Returns true if the header belongs to gRPC or HTTP itself, and so must not be passed on as metadata.
fn is_reserved(key: &str) -> bool {
    key.starts_with("grpc-")
        || ["content-type", "te", "host", "connection", "transfer-encoding"].contains(&key)
}

/// Returns true for a valid value of `grpc-timeout`: up to eight digits and a unit, such as `5S`.
fn is_timeout(text: &[u8]) -> bool {
    let Some((unit, digits)) = text.split_last() else { return false };
    b"HMSmun".contains(unit) && matches!(digits.len(), 1..=8) && digits.iter().all(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(headers: &[(&str, &str)]) -> Result<Vec<(String, String)>, String> {
        let parse = |(name, value): &(&str, &str)| -> (HeaderName, HeaderValue) {
            (name.parse().expect("a name"), value.parse().expect("a value"))
        };
        let metadata =
            to_grpc(&headers.iter().map(parse).collect()).map_err(|status| status.message().to_owned())?;
        let text = |value: &HeaderValue| value.to_str().expect("text").to_owned();
        let mut metadata: Vec<_> =
            metadata.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
        metadata.sort();
        Ok(metadata)
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn tokens_timeouts_and_metadata_are_passed_on() {
        let headers = [
            ("Authorization", "token"),
            ("Grpc-Timeout", "5S"),
            ("Grpc-Metadata-hasleader", "true"),
            ("Accept", "text/html"),
            ("Cookie", "a"),
        ];
        let wanted = [
            ("authorization", "token"),
            ("content-type", "application/grpc"),
            ("grpc-timeout", "5S"),
            ("grpcgateway-accept", "text/html"),
            ("hasleader", "true"),
        ];
        assert_eq!(converted(&headers), Ok(pairs(&wanted)));
    }

    #[test]
    fn clients_cannot_replace_the_transports_headers() {
        let headers = [
            ("Grpc-Metadata-Content-Type", "text/html"),
            ("Grpc-Metadata-grpc-encoding", "gzip"),
            ("Grpc-Metadata-grpcgateway-accept", "x"),
            ("Grpc-Metadata-", "x"),
        ];
        let wanted = [("content-type", "application/grpc"), ("grpcgateway-accept", "*/*")];
        assert_eq!(converted(&headers), Ok(pairs(&wanted)));
    }

    #[test]
    fn malformed_timeouts_are_refused() {
        for timeout in ["x", "5", "S", "123456789S", "-1S"] {
            assert_eq!(
                converted(&[("Grpc-Timeout", timeout)]),
                Err(format!("invalid grpc-timeout: {timeout}"))
            );
        }
    }
}
