//! Moves bytes between a socket and its HTTP/2 state machine.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::http2::{Http2, Sink};
use super::target::{Stream, Target};

pub(crate) const READ_BUFFER_BYTES: usize = 64 << 10;
/// The read buffer grows to this size once a read has filled it, as happens with lists and watch events.
const LARGE_READ_BUFFER_BYTES: usize = 256 << 10;

pub(crate) struct Link {
    socket: Box<dyn Stream>,
    pub(crate) http2: Http2,
    input: Vec<u8>,
    filled: usize,
}

impl Link {
    /// Connects and waits for the server's settings.
    pub(crate) async fn open(target: &Target, path: &'static str) -> io::Result<Link> {
        let mut link = Link::new(target.connect().await?, Http2::new(target.headers(path)));
        while !link.http2.settled() {
            link.turn(&mut |_, _| {}).await?;
        }
        Ok(link)
    }

    pub(crate) fn new(socket: Box<dyn Stream>, http2: Http2) -> Link {
        Link { socket, http2, input: vec![0; READ_BUFFER_BYTES], filled: 0 }
    }

    /// Writes the send buffer to the socket, then waits for one read and processes its bytes. Returns their
    /// number. Nothing is lost if the future is dropped.
    pub(crate) async fn turn(&mut self, sink: Sink<'_>) -> io::Result<usize> {
        let count = poll_fn(|context| {
            // The remaining bytes are sent when the socket accepts more, or after the next answers.
            if let Poll::Ready(Err(error)) = self.poll_send(context) {
                return Poll::Ready(Err(error));
            }
            let mut free = ReadBuf::new(&mut self.input[self.filled..]);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut free))?;
            Poll::Ready(Ok(free.filled().len()))
        });
        let count = count.await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.filled += count;
        if self.filled == self.input.len() {
            self.input.resize(LARGE_READ_BUFFER_BYTES, 0);
        }
        let used = self.http2.receive(&self.input[..self.filled], sink).map_err(io::Error::other)?;
        self.input.copy_within(used..self.filled, 0);
        self.filled -= used;
        Ok(count)
    }

    /// Sends what the socket accepts now. The rest is sent by the next [`turn`](Self::turn).
    pub(crate) async fn send(&mut self) -> io::Result<()> {
        poll_fn(|context| match self.poll_send(context) {
            Poll::Pending => Poll::Ready(Ok(())),
            sent => sent,
        })
        .await
    }

    /// Writes the send buffer to the socket. Returns `Ready` once everything is sent.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.http2.out.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.http2.out))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => drop(self.http2.out.drain(..count)),
            }
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }
}
