//! Lets a call with a single request be answered as soon as that request has arrived, even if the client
//! leaves its stream open.
//!
//! The gRPC library reads the request stream to its end before it calls the service, but a client may leave
//! the stream open until it has the answer. The library and the client would then wait for each other, so
//! this module ends the stream after its first message. It also counts the memory of that message.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use quorate_budget::Charge;

use super::batch::PREFIX_BYTES;
use crate::keyspace::KeyspaceReplica;
use quorate_etcd_memory::{CallMemory, ClientMemory, REQUEST_COPIES};

/// A middleware for the gRPC services' routes. If a call's method takes a single request, it ends the call's
/// body after the first message.
pub async fn end_after(State(group): State<Arc<KeyspaceReplica>>, request: Request, next: Next) -> Response {
    let rpc = group.shared.metrics.rpcs.get(request.uri().path());
    let has_one_request = rpc.is_some_and(|rpc| !rpc.method.client_streaming);
    if !has_one_request {
        return next.run(request).await;
    }
    let client =
        request.extensions().get().cloned().unwrap_or_else(|| CallMemory::alone(&group.memory)).client;
    // The body is dropped once it is decoded, but its message stays until the call is answered.
    let charge = Arc::new(Mutex::new(client.accounts.requests.charge(0)));
    let first =
        |body| FirstMessage { body, message: Message::default(), client, charge: Arc::clone(&charge) };
    next.run(request.map(|body| Body::new(first(body)))).await
}

/// A request body that ends after its first gRPC message.
struct FirstMessage {
    body: Body,
    message: Message,
    client: Arc<ClientMemory>,
    charge: Arc<Mutex<Charge>>,
}

impl http_body::Body for FirstMessage {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.message.is_complete() {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(frame.map(|frame| {
            let frame = frame?.map_data(|data| self.message.take(data));
            let bytes = REQUEST_COPIES * frame.data_ref().map_or(0, Bytes::len);
            self.client
                .grow(&mut self.charge.lock(), bytes)
                .map_err(|error| axum::Error::new(error.status()))?;
            Ok(frame)
        }))
    }
}

/// Tracks how much of a message has arrived, including its prefix: a byte of flags, and four bytes of length.
#[derive(Default)]
struct Message {
    received: usize,
    /// The message's length. It is assembled byte by byte, and valid once the whole prefix has arrived.
    length: u32,
}

impl Message {
    fn is_complete(&self) -> bool {
        self.received >= PREFIX_BYTES && self.received - PREFIX_BYTES == self.length as usize
    }

    /// Consumes `data`, the next piece of the body. Returns the part of it that belongs to the message.
    fn take(&mut self, mut data: Bytes) -> Bytes {
        let prefix = PREFIX_BYTES.saturating_sub(self.received).min(data.len());
        // The prefix has five bytes, so its first byte (the flags) is shifted out of the `u32`.
        self.length = data[..prefix].iter().fold(self.length, |length, byte| length << 8 | u32::from(*byte));
        if self.received + prefix >= PREFIX_BYTES {
            let missing = PREFIX_BYTES + self.length as usize - self.received;
            data.truncate(missing);
        }
        self.received += data.len();
        data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_is_found_however_it_arrives() {
        let first = [&[1, 0, 0, 1, 2][..], &[9; 258]].concat();
        let body = [&first[..], &[0, 0, 0, 0, 1, 7]].concat();
        for (first, body) in [(&first[..], &body[..]), (&[0; 5], &[0; 9])] {
            for piece in 1..=body.len() {
                let (mut message, mut taken) = (Message::default(), Vec::new());
                for piece in body.chunks(piece) {
                    assert_eq!(message.is_complete(), taken.len() == first.len());
                    if !message.is_complete() {
                        taken.extend_from_slice(&message.take(Bytes::copy_from_slice(piece)));
                    }
                }
                assert!(message.is_complete() && taken == first, "in pieces of {piece} bytes");
            }
        }
    }
}
