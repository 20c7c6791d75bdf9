//! Counts the body of an HTTP/1 response until its client has read it.
//!
//! The HTTP library takes a frame of any size at once, and does not tell how much of it is written. So it is
//! given one small slice after another.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

use crate::{CallMemory, ClientMemory, Unwritten};

const SLICE_BYTES: usize = 64 << 10;

pub struct Sliced {
    body: Body,
    client: Arc<ClientMemory>,
    /// What the handler has reserved for the whole body.
    reserved: Option<Arc<Unwritten>>,
    /// The rest of the current frame.
    rest: Option<(Bytes, Arc<Unwritten>)>,
}

impl Sliced {
    pub fn new(body: Body, memory: CallMemory) -> Self {
        Sliced { body, reserved: memory.take_reserved(), client: memory.client, rest: None }
    }
}

impl http_body::Body for Sliced {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let (mut data, unwritten) = match self.rest.take() {
            Some(rest) => rest,
            None => match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.data_ref().is_some_and(|data| data.len() > SLICE_BYTES) => {
                    let data = frame.into_data().unwrap_or_default();
                    let count = || Arc::new(self.client.unwritten(self.client.charge_response(data.len())));
                    let unwritten = self.reserved.clone().unwrap_or_else(count);
                    (data, unwritten)
                }
                other => return Poll::Ready(other),
            },
        };
        // A slice that shared the frame would keep all of it in memory.
        let slice = Bytes::copy_from_slice(&data.split_to(data.len().min(SLICE_BYTES)));
        unwritten.on_written(slice.len());
        self.rest = (!data.is_empty()).then_some((data, unwritten));
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_none() { self.body.size_hint() } else { SizeHint::default() }
    }
}
