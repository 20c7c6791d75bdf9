//! Converts gRPC messages and statuses to JSON.

use std::fmt::Write;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::{Buf, Bytes, BytesMut};
use http::{StatusCode, header};
use http_body::{Body as _, Frame};
use quorate_api::json;
use quorate_api::schema::TypeId;
use tonic::{Code, Status};

use crate::edge::batch::PREFIX_BYTES;

/// The answers of a call: its messages, followed by its gRPC status if the call has failed.
pub struct Answers {
    message: TypeId,
    body: Body,
    received: BytesMut,
    /// The error status from the response's headers, if the call failed without sending a body.
    status: Option<Status>,
    has_ended: bool,
}

impl Answers {
    pub fn new(message: TypeId, response: Response) -> Self {
        let status = Status::from_header_map(response.headers());
        let has_ended = status.is_some();
        let status = status.filter(|status| status.code() != Code::Ok);
        Answers { message, body: response.into_body(), received: BytesMut::new(), status, has_ended }
    }

    /// Returns the next message as JSON. After an error there is nothing more.
    pub fn poll_json(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<String, Status>>> {
        loop {
            if let Some(message) = self.next_message() {
                let mut text = String::with_capacity(2 * message.len());
                let written = json::from_protobuf(self.message, &message, &mut text);
                return Poll::Ready(Some(match written {
                    Ok(()) => Ok(text),
                    Err(error) => Err(Status::internal(error.to_string())),
                }));
            }
            if self.has_ended {
                return Poll::Ready(self.status.take().map(Err));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.received.extend_from_slice(&data),
                    Err(frame) => self.end(frame.trailers_ref().and_then(Status::from_header_map)),
                },
                Some(Err(error)) => self.end(Some(Status::internal(error.to_string()))),
                None => self.end(None),
            }
        }
    }

    fn end(&mut self, status: Option<Status>) {
        self.has_ended = true;
        self.status = status.filter(|status| status.code() != Code::Ok);
    }

    fn next_message(&mut self) -> Option<Bytes> {
        let length = self.received.get(1..PREFIX_BYTES)?.get_u32() as usize;
        if self.received.len() - PREFIX_BYTES < length {
            return None;
        }
        self.received.advance(PREFIX_BYTES);
        Some(self.received.split_to(length).freeze())
    }

    /// Returns the body of a streamed response, which begins with the answer `first`, if given.
    pub fn into_lines(self, first: Option<String>) -> Lines {
        Lines { answers: self, first }
    }
}

/// A response body with one line for each answer.
pub struct Lines {
    answers: Answers,
    first: Option<String>,
}

impl http_body::Body for Lines {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let answer = match self.first.take() {
            Some(first) => Some(Ok(first)),
            None => ready!(self.answers.poll_json(context)),
        };
        let line = answer.map(|answer| match answer {
            Ok(json) => format!("{{\"result\":{json}}}\n"),
            Err(status) => stream_error(&status),
        });
        Poll::Ready(line.map(|line| Ok(Frame::data(line.into()))))
    }
}

pub fn json_response(status: StatusCode, body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE.as_str(), "application/json"),
        ("grpc-metadata-content-type", "application/grpc"),
    ];
    (status, headers, body).into_response()
}

/// Returns the response for the error of a unary call. Releases of etcd differ in the JSON fields of an
/// error, so the response has the fields of all releases.
pub fn error_response(status: &Status) -> Response {
    let mut text = String::new();
    json::quote(status.message(), &mut text);
    let code = status.code() as i32;
    let body = format!("{{\"error\":{text},\"code\":{code},\"message\":{text},\"details\":[]}}");
    (http_status(status.code()), [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Returns the response for a streamed call that fails before its first answer.
pub fn stream_error_response(status: &Status) -> Response {
    (http_status(status.code()), [(header::CONTENT_TYPE, "application/json")], stream_error(status))
        .into_response()
}

fn stream_error(status: &Status) -> String {
    let (code, http) = (status.code() as i32, http_status(status.code()));
    let mut text = format!("{{\"error\":{{\"grpc_code\":{code},\"http_code\":{},\"message\":", http.as_u16());
    json::quote(status.message(), &mut text);
    let reason = http.canonical_reason().unwrap_or_default();
    // Writing to a string does not fail.
    let _ = writeln!(text, ",\"http_status\":\"{reason}\",\"code\":{code},\"details\":[]}}}}");
    text
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // 499 is Nginx's "client closed request", for which `StatusCode` has no constant.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
