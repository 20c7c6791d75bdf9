//! Tunnels: connections between members for a [`Purpose`] other than consensus.
//!
//! A tunnel begins with the same handshake as every peer connection, so only members can open one. Then both
//! ends serve it in async tasks. Peer TLS uses blocking sockets, so with TLS, two threads at each end encrypt
//! and decrypt the bytes.
//!
//! For example, a member relays clients' calls to another member through a tunnel. It cannot send them to the
//! other member's client port, because there it could not act as the user named in the client's certificate.
//! Nor can it proxy a client's connection as a whole: the connection's calls may be for several keyspaces,
//! chosen by host name or metadata.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
pub use quorate_ports::socket::Tunnel;
use quorate_protocol::NodeId;
use quorate_tls::rustls::Connection;
use quorate_wire::Packet;
use socket2::{SockRef, TcpKeepalive};

use super::registry::Peers;
use super::sender::dial;
use super::socket::{read_some, write_all};
use super::stream::Stream;
use crate::node::{Task, threads};

/// The number of bytes encrypted or decrypted at a time, which is the maximum size of a TLS record.
const PIECE_BYTES: usize = 16 << 10;

/// TCP's keep-alive probes free the threads and streams of an idle tunnel whose other end has lost power.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// Carries clients' calls as HTTP/2. A member that has no replica of a call's group relays the call to a
    /// member that has a replica.
    Relay,
    /// Remote calls that the volumes and the services make between members: see [`rpc`](crate::rpc).
    Rpc,
    /// Carries the sessions of a member's clients to the leaders of their groups, in order.
    Sessions,
    /// Carries whole connections of clients to a member with a replica, each as a stream of HTTP/2.
    Streams,
}

/// A handler for the tunnels that peers open.
pub type TakeTunnel = Box<dyn Fn(Tunnel) + Send + Sync>;

impl Peers {
    /// Opens a tunnel to a peer that is connected. The caller must drop the tunnel when the future that comes
    /// with it completes: see [`failure_of`](Self::failure_of).
    ///
    /// # Errors
    /// Fails if the peer is down or goes down meanwhile, or if it does not accept the tunnel.
    pub async fn open_watched_tunnel(
        self: Arc<Self>,
        to: NodeId,
        purpose: Purpose,
    ) -> io::Result<(Tunnel, Task<'static, ()>)> {
        let mut failure: Task<'static, ()> = Box::pin(self.failure_of(to));
        if !self.is_connected(to) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let opening = tokio::task::spawn_blocking(move || self.open_tunnel(to, purpose));
        tokio::select! {
            opened = opening => Ok((opened??, failure)),
            () = &mut failure => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }

    /// Opens a tunnel to a peer. Blocks until the peer answers.
    ///
    /// # Errors
    /// Fails if the peer cannot be reached, or does not accept the tunnel.
    pub fn open_tunnel(&self, to: NodeId, purpose: Purpose) -> io::Result<Tunnel> {
        let link = self.link(to).ok_or(io::ErrorKind::NotConnected)?;
        let mut stream = dial(self, to, &link.dial_addresses())?;
        let packet = match purpose {
            Purpose::Relay => Packet::Tunnel,
            Purpose::Rpc => Packet::FileTunnel,
            Purpose::Sessions => Packet::SessionTunnel,
            Purpose::Streams => Packet::StreamTunnel,
        };
        write_all(&mut stream, &packet.encode().map_err(io::Error::other)?)?;
        match read_some(&mut stream, &mut [0])? {
            0 => Err(io::Error::other("the peer takes no calls")),
            _ => into_tunnel(stream),
        }
    }
}

/// Turns an established peer connection into a tunnel. With TLS, starts the threads that encrypt and
/// decrypt.
///
/// # Errors
/// Fails if, for example, no file descriptors are left.
pub(super) fn into_tunnel(mut stream: Stream) -> io::Result<Tunnel> {
    stream.set_read_timeout(None)?;
    stream.socket().set_write_timeout(None)?;
    let (socket, tls) = stream.into_tls();
    let probes = TcpKeepalive::new().with_time(KEEP_ALIVE_INTERVAL).with_interval(KEEP_ALIVE_INTERVAL);
    SockRef::from(&socket).set_tcp_keepalive(&probes)?;
    let Some(tls) = tls else {
        socket.set_nonblocking(true)?;
        return Ok(Tunnel::Tcp(Arc::try_unwrap(socket).or_else(|shared| shared.try_clone())?));
    };
    let (inner, outer) = UnixStream::pair()?;
    outer.set_nonblocking(true)?;
    let tls = Arc::new(Mutex::new(*tls));
    let sealing = (Arc::clone(&tls), inner.try_clone()?, Arc::clone(&socket));
    threads::spawn(move || {
        let (tls, mut inner, socket) = sealing;
        let _ = seal(&tls, &mut inner, &mut &*socket);
        let _ = socket.shutdown(Shutdown::Write);
    })?;
    threads::spawn(move || {
        let mut inner = inner;
        let _ = open(&tls, &mut &*socket, &mut inner);
        let _ = inner.shutdown(Shutdown::Both);
        let _ = socket.shutdown(Shutdown::Both);
    })?;
    Ok(Tunnel::Unix(outer))
}

/// Encrypts the bytes from `inner` and writes them to `socket`. No other thread writes to the socket, so
/// TLS's own messages are sent with the next piece of data. The lock on `tls` is released before each write,
/// because decrypting needs that lock, too. If both ends of the tunnel held their lock in a blocked write,
/// neither could read, and they would deadlock.
fn seal(tls: &Mutex<Connection>, inner: &mut impl Read, socket: &mut impl Write) -> io::Result<()> {
    let (mut piece, mut sealed) = (vec![0; PIECE_BYTES], Vec::new());
    loop {
        let length = read_some(inner, &mut piece)?;
        let mut connection = tls.lock();
        match length {
            0 => connection.send_close_notify(),
            _ => connection.writer().write_all(&piece[..length])?,
        }
        while connection.wants_write() {
            connection.write_tls(&mut sealed)?;
        }
        drop(connection);
        socket.write_all(&sealed)?;
        sealed.clear();
        if length == 0 {
            return Ok(());
        }
    }
}

fn open(tls: &Mutex<Connection>, socket: &mut impl Read, inner: &mut impl Write) -> io::Result<()> {
    let (mut piece, mut opened) = (vec![0; PIECE_BYTES], Vec::new());
    let mut received = 0;
    loop {
        let mut connection = tls.lock();
        let mut rest = &piece[..received];
        while !rest.is_empty() {
            connection.read_tls(&mut rest)?;
            connection.process_new_packets().map_err(io::Error::other)?;
            read_opened(&mut connection, &mut opened)?;
        }
        // This read is for the first iteration: the handshake may have left decrypted bytes in
        // the TLS buffer.
        read_opened(&mut connection, &mut opened)?;
        drop(connection);
        inner.write_all(&opened)?;
        opened.clear();
        received = read_some(socket, &mut piece)?;
        if received == 0 {
            return Ok(());
        }
    }
}

fn read_opened(connection: &mut Connection, opened: &mut Vec<u8>) -> io::Result<()> {
    match connection.reader().read_to_end(opened) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
        read => read.map(|_| ()),
    }
}
