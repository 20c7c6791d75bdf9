//! Distinguishes gRPC calls from other HTTP requests.

use axum::extract::Request;
use http::header;

pub fn is_grpc(request: &Request) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
