//! A port that clients connect to.
//!
//! The port may be a Unix socket. The socket's file is removed only if this port has bound the socket itself.

use std::io;
use std::path::PathBuf;

use socket2::{SockFilter, SockRef};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::socket::Socket;
use crate::tls::Acceptor;

#[derive(Debug)]
pub struct Port {
    listener: Listener,

    /// Turns each accepted socket into a connection, with a TLS handshake if needed.
    pub acceptor: Acceptor,
}

#[derive(Debug)]
enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// A socket filter (classic BPF) that drops SYN packets and passes all others. Each instruction is
/// `(opcode, jump if true, jump if false, operand)`.
const REFUSE_SYN: [(u16, u8, u8, u32); 4] = [
    // Load byte 13 of the TCP header, the flags (RFC 9293, section 3.1).
    (0x30, 0, 0, 13),
    // Skip the next instruction unless SYN is set.
    (0x45, 0, 1, 0x02),
    // Return how many bytes of the packet to keep: none for a SYN, all for any other.
    (0x06, 0, 0, 0),
    (0x06, 0, 0, u32::MAX),
];

impl Port {
    pub(crate) fn tcp(listener: TcpListener, acceptor: Acceptor) -> Port {
        Port { listener: Listener::Tcp(listener), acceptor }
    }

    /// Creates a port on a Unix socket. The socket's file is removed with the port.
    pub(crate) fn unix(listener: UnixListener, path: PathBuf, acceptor: Acceptor) -> Port {
        Port { listener: Listener::Unix(listener, path), acceptor }
    }

    /// Accepts the next connection.
    ///
    /// # Errors
    /// Fails if, for example, no file descriptors are left.
    pub async fn accept(&self) -> io::Result<Socket> {
        match &self.listener {
            Listener::Tcp(listener) => listener.accept().await.map(|(stream, _)| Socket::tcp(stream)),
            Listener::Unix(listener, _) => listener.accept().await.map(|(stream, _)| Socket::Unix(stream)),
        }
    }

    /// Stops new clients from connecting, by dropping their SYNs. Such a client retries a second later, when
    /// the port is closed, and is refused. TCP handshakes in progress still complete.
    pub fn refuse(&mut self) {
        match &mut self.listener {
            Listener::Tcp(listener) => {
                let filter = REFUSE_SYN.map(|(code, jt, jf, k)| SockFilter::new(code, jt, jf, k));
                // An error is ignored. At worst, a connection made just before the port closes is reset.
                let _ = SockRef::from(&*listener).attach_filter(&filter);
            }
            Listener::Unix(_, path) => remove(path),
        }
    }

    /// Accepts a pending connection without waiting. Unlike [`accept`](Self::accept), it asks the kernel
    /// directly, so it also finds a connection that the runtime has not noticed yet.
    ///
    /// # Errors
    /// Fails if no connection is pending.
    pub fn accept_waiting(&self) -> io::Result<Socket> {
        let accept = |listener: SockRef<'_>| {
            let (socket, _) = listener.accept()?;
            socket.set_nonblocking(true)?;
            Ok::<_, io::Error>(socket)
        };
        Ok(match &self.listener {
            Listener::Tcp(listener) => Socket::tcp(TcpStream::from_std(accept(listener.into())?.into())?),
            Listener::Unix(listener, _) => {
                Socket::Unix(UnixStream::from_std(accept(listener.into())?.into())?)
            }
        })
    }
}

/// Removes a socket's file, and clears `path`. A second call must do nothing, because another process may be
/// using the path by then.
fn remove(path: &mut PathBuf) {
    let path = std::mem::take(path);
    if !path.as_os_str().is_empty() {
        let _ = std::fs::remove_file(path);
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = &mut self.listener {
            remove(path);
        }
    }
}
