//! Joins the writes that a task makes to a socket while it runs.
//!
//! The HTTP/2 library writes and flushes each DATA frame of more than 1 KiB separately, and most clients
//! accept frames of at most 16 KiB. Vectored writes would therefore still take a system call for each frame.
//! A copy into a buffer that stays in the processor's cache costs far less.

use std::cell::Cell;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop;

const BUFFER_BYTES: usize = 120 << 10;

/// How much writing a full buffer takes from the task's budget for cooperative scheduling, which in Tokio is
/// 128 operations. At this cost, a connection yields to the thread's other connections after about 1 MiB.
const BUFFER_COST: usize = 12;

thread_local! {
    /// The buffer that the sockets of a thread take turns to use. A socket gives its buffer back after each
    /// complete flush, so only a congested socket keeps one.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A socket that ignores flushes. It must be used within [`Corked::drive`], which flushes it.
pub struct Corked<S>(Mutex<Buffered<S>>);

struct Buffered<S> {
    socket: S,
    buffer: Vec<u8>,
    /// The number of bytes of `buffer` that the socket has taken.
    written: usize,
}

impl<S: AsyncWrite + Unpin> Corked<S> {
    pub fn new(socket: S) -> Self {
        Corked(Mutex::new(Buffered { socket, buffer: Vec::new(), written: 0 }))
    }

    /// Runs `work`, and flushes the socket whenever `work` waits. To be sure that its last bytes are sent,
    /// `work` must shut the socket down.
    ///
    /// # Errors
    /// Fails if the socket cannot be written.
    pub async fn drive<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        let mut work = pin!(work);
        std::future::poll_fn(|cx| {
            let progress = work.as_mut().poll(cx);
            // Flush even if `work` has used up the task's Tokio budget. Otherwise a client that keeps sending
            // would get no answers.
            let flush = std::future::poll_fn(|cx| self.0.lock().poll_flush(cx));
            match pin!(coop::unconstrained(flush)).poll(cx) {
                Poll::Ready(Err(error)) if progress.is_pending() => Poll::Ready(Err(error)),
                _ => progress.map(Ok),
            }
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffer.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.buffer.len() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
        self.written = 0;
        self.buffer.clear();
        SPARE.set(std::mem::take(&mut self.buffer));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Corked<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let mut this = self.0.lock();
        if this.buffer.len() == BUFFER_BYTES {
            ready!(this.poll_flush(cx))?;
            for _ in 0..BUFFER_COST {
                ready!(coop::poll_proceed(cx)).made_progress();
            }
        }
        if this.buffer.capacity() == 0 {
            this.buffer = SPARE.take();
            this.buffer.reserve_exact(BUFFER_BYTES);
        }
        let count = data.len().min(BUFFER_BYTES - this.buffer.len());
        this.buffer.extend_from_slice(&data[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        ready!(this.poll_flush(cx))?;
        Pin::new(&mut this.socket).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &Corked<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().socket).poll_read(cx, out)
    }
}
