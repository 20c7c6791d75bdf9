//! A client's TLS stream, which fails once the client's certificate is withdrawn.
//!
//! The check is here, below all protocols, so that it also holds for a connection that was upgraded or handed
//! to another thread, and for requests that TLS has buffered already.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::{fmt, io};

use parking_lot::Mutex;
use quorate_budget::{Client, Direction};
use quorate_tls::Server;
use quorate_tls::rustls::ServerConnection;
use quorate_tls::watchlist::{Close, Role, Watchlist};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use crate::socket::Socket;

pub struct Secured {
    stream: TlsStream<Socket>,
    server: Arc<Server>,
    /// `None` unless the client has presented a certificate.
    cutoff: Option<Arc<Cutoff>>,
}

struct Cutoff {
    is_cut: AtomicBool,
    /// The tasks that wait for the stream, by [`Direction`].
    waiting: Mutex<[Option<Waker>; 2]>,
    client: Client,
}

impl Close for Cutoff {
    fn close(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
        let waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.into_iter().flatten().for_each(Waker::wake);
        self.client.end();
    }
}

fn revoked() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the client's certificate is revoked")
}

impl Secured {
    pub(crate) fn new(stream: TlsStream<Socket>, server: Arc<Server>) -> Secured {
        Secured { stream, server, cutoff: None }
    }

    pub fn get_ref(&self) -> (&Socket, &ServerConnection) {
        self.stream.get_ref()
    }

    pub(crate) fn socket_mut(&mut self) -> &mut Socket {
        self.stream.get_mut().0
    }

    /// Makes the stream fail, and `client` end, once the client's certificate is withdrawn.
    ///
    /// # Errors
    /// Fails if it is revoked already.
    pub fn watch(&mut self, watchlist: &Watchlist, client: Client) -> io::Result<()> {
        let chain = self.get_ref().1.peer_certificates();
        let Some(presented) = chain.and_then(|chain| self.server.presented(chain)) else { return Ok(()) };
        let cutoff = Arc::new(Cutoff { is_cut: false.into(), waiting: Mutex::default(), client });
        let is_admitted = watchlist.add(presented, Role::Client, Arc::downgrade(&cutoff) as _);
        self.cutoff = Some(cutoff);
        if is_admitted { Ok(()) } else { Err(revoked()) }
    }

    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        direction: Direction,
        poll: impl FnOnce(Pin<&mut TlsStream<Socket>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let Some(cutoff) = &self.cutoff else { return poll(Pin::new(&mut self.stream), cx) };
        if !cutoff.is_cut.load(Ordering::SeqCst) {
            if let ready @ Poll::Ready(_) = poll(Pin::new(&mut self.stream), cx) {
                return ready;
            }
            cutoff.waiting.lock()[direction as usize] = Some(cx.waker().clone());
            if !cutoff.is_cut.load(Ordering::SeqCst) {
                return Poll::Pending;
            }
        }
        Poll::Ready(Err(revoked()))
    }
}

impl AsyncRead for Secured {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, Direction::FromClient, |stream, cx| stream.poll_read(cx, buf))
    }
}

impl AsyncWrite for Secured {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll(cx, Direction::ToClient, |stream, cx| stream.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(cx, Direction::ToClient, |stream, cx| stream.poll_write_vectored(cx, bufs))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, Direction::ToClient, |stream, cx| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, Direction::ToClient, |stream, cx| stream.poll_shutdown(cx))
    }
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stream.fmt(f)
    }
}
