//! A client's socket, over any transport.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

use crate::secured::Secured;

/// The idle time before a TCP keep-alive probe, and the interval between probes. Load balancers and NAT drop
/// connections that are silent for some minutes.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tls(Box<Secured>),
    /// A temporary placeholder while [`adopt`](Socket::adopt) has moved the stream out.
    Gone,
}

/// This member's end of a tunnel to a peer: a non-blocking socket on which plaintext is read and written.
#[derive(Debug)]
pub enum Tunnel {
    Tcp(std::net::TcpStream),
    /// For a tunnel over TLS: a local socket to the threads that encrypt and decrypt its traffic.
    Unix(std::os::unix::net::UnixStream),
}

/// Calls a method of the underlying socket.
macro_rules! below {
    ($socket:expr, $stream:ident => $call:expr) => {
        match $socket.get_mut() {
            Socket::Tcp($stream) => $call,
            Socket::Unix($stream) => $call,
            Socket::Tls($stream) => $call,
            Socket::Gone => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    };
}

impl Socket {
    pub fn tcp(stream: TcpStream) -> Self {
        // Disable Nagle's algorithm, which would delay answers. Errors are ignored: they mean that the
        // connection has ended.
        let _ = stream.set_nodelay(true);
        let keep_alive =
            TcpKeepalive::new().with_time(KEEP_ALIVE_INTERVAL).with_interval(KEEP_ALIVE_INTERVAL);
        let _ = SockRef::from(&stream).set_tcp_keepalive(&keep_alive);
        Socket::Tcp(stream)
    }

    /// Converts a tunnel from another member into a socket.
    ///
    /// # Errors
    /// Fails if the socket cannot be registered with the calling runtime.
    pub fn from_tunnel(tunnel: Tunnel) -> io::Result<Socket> {
        Ok(match tunnel {
            Tunnel::Tcp(stream) => Socket::tcp(TcpStream::from_std(stream)?),
            Tunnel::Unix(stream) => Socket::Unix(UnixStream::from_std(stream)?),
        })
    }

    /// Makes writes wait while the kernel holds at least `bytes` unsent bytes (`TCP_NOTSENT_LOWAT`). Has an
    /// effect only on Linux.
    pub fn limit_unsent(&self, bytes: u32) {
        match self {
            #[cfg(target_os = "linux")]
            Socket::Tcp(stream) => _ = SockRef::from(stream).set_tcp_notsent_lowat(bytes),
            Socket::Tls(stream) => stream.get_ref().0.limit_unsent(bytes),
            _ => {}
        }
    }

    /// Returns the client's IP address, or `None` for a Unix socket or a connection that has ended.
    pub fn peer_ip(&self) -> Option<std::net::IpAddr> {
        match self {
            Socket::Tcp(stream) => stream.peer_addr().ok().map(|address| address.ip()),
            Socket::Tls(stream) => stream.get_ref().0.peer_ip(),
            Socket::Unix(_) | Socket::Gone => None,
        }
    }

    /// Returns the client's address and the local address, or `None` in the same cases as
    /// [`peer_ip`](Self::peer_ip).
    pub fn addresses(&self) -> Option<[std::net::SocketAddr; 2]> {
        match self {
            Socket::Tcp(stream) => Some([stream.peer_addr().ok()?, stream.local_addr().ok()?]),
            Socket::Tls(stream) => stream.get_ref().0.addresses(),
            Socket::Unix(_) | Socket::Gone => None,
        }
    }

    /// Moves the socket to the calling runtime, so that its I/O events need not wake another thread.
    ///
    /// # Errors
    /// Fails if the socket cannot be registered with the runtime.
    pub fn adopt(self) -> io::Result<Socket> {
        Ok(match self {
            Socket::Tcp(stream) => Socket::Tcp(TcpStream::from_std(stream.into_std()?)?),
            Socket::Unix(stream) => Socket::Unix(UnixStream::from_std(stream.into_std()?)?),
            Socket::Tls(mut stream) => {
                let socket = stream.socket_mut();
                *socket = std::mem::replace(socket, Socket::Gone).adopt()?;
                Socket::Tls(stream)
            }
            Socket::Gone => Socket::Gone,
        })
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        below!(self, stream => Pin::new(stream).poll_read(cx, buf))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        below!(self, stream => Pin::new(stream).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        below!(self, stream => Pin::new(stream).poll_write_vectored(cx, bufs))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        below!(self, stream => Pin::new(stream).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        below!(self, stream => Pin::new(stream).poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_client_is_asked_every_quarter_minute() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let _client =
            TcpStream::connect(listener.local_addr().expect("an address")).await.expect("a connection");
        let Socket::Tcp(accepted) = Socket::tcp(listener.accept().await.expect("a client").0) else {
            panic!("another kind of socket");
        };
        let socket = SockRef::from(&accepted);
        assert!(socket.keepalive().expect("an option"));
        assert_eq!(socket.tcp_keepalive_time().expect("an option"), KEEP_ALIVE_INTERVAL);
        assert_eq!(socket.tcp_keepalive_interval().expect("an option"), KEEP_ALIVE_INTERVAL);
    }
}
