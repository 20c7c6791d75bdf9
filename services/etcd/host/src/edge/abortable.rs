//! A socket that fails when the failure detector gives up on its other end.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use quorate_node::Task;
use quorate_node::ports::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// One task must both read and write, as that of an HTTP/2 connection does.
pub struct Abortable {
    socket: Socket,
    /// `None` once it has completed.
    failure: Option<Task<'static, ()>>,
}

impl Abortable {
    pub fn new(socket: Socket, failure: Task<'static, ()>) -> Self {
        Abortable { socket, failure: Some(failure) }
    }

    /// Polls an operation on the socket, and fails it if it would wait for a peer that has failed.
    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut Socket>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let polled = operation(Pin::new(&mut self.socket), cx);
        if polled.is_ready() || self.failure.as_mut().is_some_and(|it| it.as_mut().poll(cx).is_pending()) {
            return polled;
        }
        self.failure = None;
        Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
    }
}

impl AsyncRead for Abortable {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, |socket, cx| socket.poll_read(cx, buf))
    }
}

impl AsyncWrite for Abortable {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll(cx, |socket, cx| socket.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll(cx, |socket, cx| socket.poll_write_vectored(cx, bufs))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, |socket, cx| socket.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll(cx, |socket, cx| socket.poll_shutdown(cx))
    }
}
