//! Counts the gRPC messages of a request while they arrive.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::{Buf, Bytes};
use http_body::Frame;

use crate::{REQUEST_COPIES, RequestBuffer};

/// The size of a gRPC message's prefix: one byte for the compression flag, and four for the length.
pub const PREFIX_BYTES: usize = 5;

/// The body of a gRPC request, which fails if there is no memory for a message.
///
/// Unless the method takes a stream, the body ends after the first message. The gRPC library reads it to its
/// end before it calls the service, but a client may leave it open until it has the answer.
pub struct Messages {
    body: Body,
    is_stream: bool,
    message: Message,
    buffer: Arc<RequestBuffer>,
}

impl Messages {
    pub fn new(body: Body, is_stream: bool, buffer: Arc<RequestBuffer>) -> Self {
        Messages { body, is_stream, message: Message::default(), buffer }
    }

    /// Consumes the next piece of the body, and returns the most that has arrived of any of its messages.
    fn measure(&mut self, data: &mut Bytes) -> usize {
        if !self.is_stream {
            *data = self.message.take(std::mem::take(data));
            return self.message.received;
        }
        let mut rest = data.clone();
        let mut most = 0;
        while !rest.is_empty() {
            rest.advance(self.message.take(rest.clone()).len());
            most = most.max(self.message.received);
            if self.message.is_complete() {
                self.message = Message::default();
            }
        }
        most
    }
}

impl http_body::Body for Messages {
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
            let mut frame = frame?;
            let bytes = frame.data_mut().map_or(0, |data| self.measure(data));
            self.buffer.grow_to(REQUEST_COPIES * bytes).map_err(|error| axum::Error::new(error.status()))?;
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
