//! Converts JSON to gRPC messages: one, or a stream of them.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http_body::{Body as _, Frame};
use prost::encoding::{WireType, encode_key, encode_varint};
use quorate_api::schema::TypeId;
use quorate_api::{ApiError, json};
use quorate_etcd_memory::RequestBuffer;
use tonic::Status;

use crate::edge::batch::PREFIX_BYTES;

/// A request body that continues with raw bytes instead of JSON is cut into gRPC messages with at most this
/// many of those bytes. This is below every message size limit.
const RAW_BYTES: usize = 256 << 10;

/// Converts a JSON object to a gRPC message.
///
/// # Errors
/// Fails if the text is not JSON, or does not match the message type.
pub fn frame(message: TypeId, json: &[u8]) -> Result<Bytes, Status> {
    let mut frame = vec![0; PREFIX_BYTES];
    json::to_protobuf(message, json, &mut frame)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let length = u32::try_from(frame.len() - PREFIX_BYTES).map_err(|_| too_large(u32::MAX as usize))?;
    frame[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(frame.into())
}

/// Returns a length-prefixed gRPC message whose protobuf field number 1 holds `data`.
fn raw_frame(data: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(data.len() + 2 * PREFIX_BYTES);
    frame.resize(PREFIX_BYTES, 0);
    encode_key(1, WireType::LengthDelimited, &mut frame);
    encode_varint(data.len() as u64, &mut frame);
    frame.extend_from_slice(data);
    let length = (frame.len() - PREFIX_BYTES) as u32;
    frame[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    frame.into()
}

pub fn too_large(limit: usize) -> Status {
    Status::resource_exhausted(format!("the request is larger than {limit} bytes"))
}

/// The gRPC body of a call with a stream of requests, converted from JSON. It ends when the client's HTTP
/// body ends, or at the first JSON value that is not a valid request.
pub struct Requests {
    message: TypeId,
    body: Body,
    memory: RequestBuffer,
    values: Values,
    max_value_bytes: usize,
    first: Option<Bytes>,
    /// True if the rest of the body is raw bytes, not JSON. These bytes are sent in protobuf field 1 of
    /// further request messages.
    is_raw: bool,
    has_ended: bool,
}

impl Requests {
    /// Converts `body`, a stream of JSON requests, into a gRPC body. Waits for the first request before it
    /// returns, so that an invalid first request gets an error response. If `has_raw_data` is set, only the
    /// first request is JSON, and raw bytes follow it.
    ///
    /// # Errors
    /// Fails if the first request is not JSON, or does not match the message type.
    pub async fn start(
        message: TypeId,
        body: Body,
        memory: RequestBuffer,
        max_value_bytes: usize,
        has_raw_data: bool,
    ) -> Result<Body, Status> {
        let mut requests = Requests {
            message,
            body,
            memory,
            values: Values::default(),
            max_value_bytes,
            first: None,
            is_raw: false,
            has_ended: false,
        };
        requests.first = poll_fn(|context| requests.poll_request(context)).await.transpose()?;
        requests.is_raw = has_raw_data;
        Ok(Body::new(requests))
    }

    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            if self.is_raw && !self.values.buffer.is_empty() {
                let length = self.values.buffer.len().min(RAW_BYTES);
                return Poll::Ready(Some(Ok(raw_frame(&self.values.take(length)))));
            }
            if let Some(value) = self.values.next() {
                return Poll::Ready(Some(frame(self.message, &value)));
            }
            if self.values.buffer.len() > self.max_value_bytes {
                return Poll::Ready(Some(Err(too_large(self.max_value_bytes))));
            }
            self.memory.grow_to(self.values.buffer.len())?;
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.values.buffer.extend_from_slice(&data);
                    }
                }
                Some(Err(_)) => return Poll::Ready(Some(Err(Status::cancelled("the request ended early")))),
                None if self.values.buffer.is_empty() => return Poll::Ready(None),
                // The body has ended in the middle of a JSON value. Decode that part, to get
                // the decoder's error.
                None => return Poll::Ready(Some(frame(self.message, &self.values.buffer.split()))),
            }
        }
    }
}

impl http_body::Body for Requests {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        if self.has_ended {
            return Poll::Ready(None);
        }
        match ready!(self.poll_request(context)) {
            Some(Ok(request)) => Poll::Ready(Some(Ok(Frame::data(request)))),
            Some(Err(status)) if status.message() == ApiError::NoMemory.text() => {
                Poll::Ready(Some(Err(status)))
            }
            // As in etcd, an invalid request only ends the input: the earlier requests are still served.
            Some(Err(status)) => {
                tracing::debug!("a stream of JSON requests ends: {}", status.message());
                self.has_ended = true;
                Poll::Ready(None)
            }
            None => Poll::Ready(None),
        }
    }
}

/// Finds the ends of JSON objects that arrive in pieces. Each byte is scanned once.
#[derive(Debug, Default)]
struct Values {
    buffer: BytesMut,
    scanned: usize,
    /// The number of braces and brackets that have not been closed yet.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Values {
    /// Returns the next complete object. Input that cannot begin an object is returned unchanged, for the
    /// decoder to refuse.
    fn next(&mut self) -> Option<BytesMut> {
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            if self.is_in_string {
                self.is_in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                continue;
            }
            match byte {
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                b'}' | b']' => return Some(self.take(self.scanned)),
                _ if self.depth == 0 && byte.is_ascii_whitespace() => drop(self.take(self.scanned)),
                _ if self.depth == 0 => return Some(self.take(self.buffer.len())),
                b'"' => self.is_in_string = true,
                _ => {}
            }
        }
        None
    }

    fn take(&mut self, bytes: usize) -> BytesMut {
        (self.scanned, self.depth) = (0, 0);
        self.buffer.split_to(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `text` to `Values` in pieces of `piece` bytes. Returns the values found, and the remaining text.
    fn split(text: &str, piece: usize) -> (Vec<String>, String) {
        let (mut values, mut found) = (Values::default(), Vec::new());
        for piece in text.as_bytes().chunks(piece) {
            values.buffer.extend_from_slice(piece);
            found.extend(std::iter::from_fn(|| values.next()).map(|value| text_of(&value)));
        }
        (found, text_of(&values.buffer))
    }

    fn text_of(bytes: &[u8]) -> String {
        String::from_utf8_lossy(bytes).into_owned()
    }

    #[test]
    fn objects_are_found_however_they_arrive() {
        let text = " {\"a\":\"}\\\"]\\\\\"}{} \n{\"b\":[{\"c\":\"{\"}]}\t{\"d\"";
        for piece in 1..text.len() {
            let (found, rest) = split(text, piece);
            assert_eq!(found, ["{\"a\":\"}\\\"]\\\\\"}", "{}", "{\"b\":[{\"c\":\"{\"}]}"], "{piece}");
            assert_eq!(rest, "{\"d\"");
        }
    }

    #[test]
    fn what_begins_no_object_is_left_to_the_decoder() {
        assert_eq!(split("}{}", 3).0, ["}", "{}"]);
        assert_eq!(split("bad {}", 9).0, ["bad {}"]);
        assert_eq!(split("\"{\" {}", 9).0, ["\"{\" {}"]);
    }
}
