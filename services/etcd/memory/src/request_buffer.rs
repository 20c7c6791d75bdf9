//! Counts a buffer in which the messages of a request are assembled. It keeps the size of the largest.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_budget::Charge;
use tokio::io::{AsyncRead, ReadBuf};

use crate::{CallMemory, ClientMemory, TASK_BYTES};

pub struct RequestBuffer {
    client: Arc<ClientMemory>,
    charge: Mutex<Charge>,
}

impl RequestBuffer {
    /// Without `memory`, the buffer has no limit.
    pub fn new(memory: Option<&CallMemory>) -> Self {
        let client = memory.map(|memory| Arc::clone(&memory.client)).unwrap_or_default();
        RequestBuffer { charge: client.accounts.requests.charge(0).into(), client }
    }

    /// Small messages, such as keep-alives, are counted with their call, and so are never refused.
    ///
    /// # Errors
    /// Fails if the client has no room.
    pub fn grow_to(&self, bytes: usize) -> Result<(), ApiError> {
        let mut charge = self.charge.lock();
        let missing = bytes.saturating_sub(TASK_BYTES + charge.bytes());
        self.client.grow(&mut charge, missing)
    }
}

/// The input of a library that assembles messages by itself, such as those of a WebSocket.
pub struct CountedInput<R> {
    pub input: R,
    pub buffer: RequestBuffer,
    /// The bytes of the current message. The task that receives a message resets this.
    pub received: Arc<AtomicUsize>,
}

impl<R: AsyncRead + Unpin> AsyncRead for CountedInput<R> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context, out: &mut ReadBuf) -> Poll<io::Result<()>> {
        self.buffer
            .grow_to(self.received.load(Ordering::Relaxed))
            .map_err(|it| io::Error::other(it.text()))?;
        let before = out.filled().len();
        ready!(Pin::new(&mut self.input).poll_read(context, out))?;
        self.received.fetch_add(out.filled().len() - before, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}
