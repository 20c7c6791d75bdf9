//! A peer's connection, in the clear or over TLS, on a blocking socket.
//!
//! Incoming bytes are read through a [`Stream`]. Outgoing messages bypass the `Stream`: a [`Seal`] (the
//! sending half of a TLS session) encrypts them, and the link writes them to the socket
//! without blocking. After the handshake, a connection needs either a `Stream` or a `Seal`, never both. A
//! link that this member has dialled needs only the `Seal`, since nothing is read on it. An accepted
//! connection needs only the `Stream`. The few answers that this member sends on such a connection are also
//! written through the `Stream`.

use std::fmt;
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_tls::certificate::{check_address, is_valid_for};
use quorate_tls::rustls::pki_types::{CertificateDer, ServerName};
use quorate_tls::rustls::{ClientConnection, Connection};
use quorate_tls::watchlist::{Presented, Role, Watchlist};
use quorate_tls::{Client, Deadline, Server};

use crate::owner::{self, Direction};

/// The maximum number of buffers that are encrypted in one call.
const SEALED_AT_ONCE: usize = 64;

const REVOKED: &str = "its certificate is revoked";

/// Splits a peer's address, `host:port` or `https://host:port`, into the address to dial and, for TLS, the
/// host's name.
pub fn split(address: &str) -> (&str, Option<&str>) {
    match address.strip_prefix("https://") {
        None => (address, None),
        Some(rest) => (rest, rest.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']))),
    }
}

/// The TLS configuration of this member's peer connections.
#[derive(Debug, Default)]
pub struct PeerTls {
    /// The server side; `None` if the peer port is served in the clear.
    pub server: Option<Server>,
    /// The client side, for peers whose URL has `https`.
    pub client: Option<Client>,
    /// Whether a peer's certificate must be valid for the address that the peer connects from.
    pub checks_address: bool,
    /// Whether it must also be valid for the host of a member, because no flag names the allowed ones.
    pub needs_member_host: bool,
    /// Whether a peer on loopback must run as the same user or as root, because it shows no certificate.
    pub checks_owner: bool,
}

impl PeerTls {
    /// Runs the TLS handshake, if any, on a connection that a peer has dialled, within `timeout`.
    ///
    /// # Errors
    /// Fails if the peer does not speak TLS, or if its certificate is refused.
    pub fn accept(&self, socket: TcpStream, timeout: Duration) -> io::Result<Stream> {
        if self.checks_owner {
            owner::check(&socket, Direction::Accepted)?;
        }
        let Some(server) = &self.server else { return Ok(Stream::plain(socket)) };
        let at = Instant::now() + timeout;
        let connection = server.accept(&mut Deadline { socket: &socket, at })?;
        let mut stream = Stream::handshake(socket, connection.into(), at)?;
        stream.presented = stream.certificates().and_then(|chain| server.presented(chain));
        if self.checks_address
            && let Some(certificate) = stream.certificates().and_then(<[_]>::first)
        {
            let address = stream.socket.peer_addr()?.ip();
            check_address(certificate, address).map_err(io::Error::other)?;
        }
        Ok(stream)
    }

    /// Runs the TLS handshake on a connection that this member has dialled, within `timeout`. `host` is
    /// `None` for a URL without TLS, which needs no handshake.
    ///
    /// # Errors
    /// Fails if the peer does not speak TLS, or if one side refuses the other's certificate. A member that
    /// serves TLS sends nothing in the clear.
    pub fn connect(&self, socket: TcpStream, host: Option<&str>, timeout: Duration) -> io::Result<Stream> {
        if self.checks_owner {
            owner::check(&socket, Direction::Dialled)?;
        }
        let Some(host) = host else {
            let why =
                "its URL has http, and this member talks to peers only with TLS: see `quorate member update`";
            return if self.server.is_none() {
                Ok(Stream::plain(socket))
            } else {
                Err(io::Error::other(why))
            };
        };
        let client = self.client.as_ref().ok_or_else(|| {
            io::Error::other(
                "its URL has https, and this node was started without TLS for peers (--peer-trusted-ca-file)",
            )
        })?;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(client.config(), name.clone()).map_err(io::Error::other)?;
        let mut stream = Stream::handshake(socket, connection.into(), Instant::now() + timeout)?;
        stream.presented = stream.certificates().and_then(|chain| client.presented(chain, name));
        Ok(stream)
    }
}

pub struct Stream {
    /// A watchlist has a weak reference to it, which takes no further descriptor.
    socket: Arc<TcpStream>,
    tls: Option<Box<Connection>>,
    /// The other side's certificates, until the stream is watched.
    presented: Option<Presented>,
    read_timeout: Option<Duration>,
}

impl Stream {
    /// Returns the member that has issued the other side's certificate, if a member has.
    pub fn issuing_member(&self) -> Option<u64> {
        quorate_tls::authority::issuing_member(self.certificates()?.first()?)
    }

    /// Returns true if the other side has shown a certificate that is valid for this host name or address.
    pub fn is_certified_for(&self, host: &str) -> bool {
        self.certificates().and_then(<[_]>::first).is_some_and(|it| is_valid_for(it, host))
    }

    fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.tls.as_ref()?.peer_certificates()
    }

    /// Fails if the other side's certificate is revoked. Call it before the hellos, which can stop a member.
    pub fn check_revocation(&self, watchlist: &Watchlist) -> io::Result<()> {
        let is_revoked = self.presented.as_ref().is_some_and(|it| watchlist.is_revoked(it));
        if is_revoked { Err(io::Error::other(REVOKED)) } else { Ok(()) }
    }

    /// Makes the connection end once the other side's certificate is withdrawn, or `member` is removed. That
    /// also holds for the link or the tunnel that it becomes.
    ///
    /// # Errors
    /// Fails if the certificate is revoked already.
    pub fn watch(&mut self, watchlist: &Watchlist, member: Option<u64>) -> io::Result<()> {
        let Some((presented, tls)) = self.presented.take().zip(self.tls.as_deref()) else { return Ok(()) };
        let socket = Arc::downgrade(&self.socket);
        let is_admitted = watchlist.add(presented.bound_to(tls), Role::Peer(member), socket as _);
        is_admitted.then_some(()).ok_or_else(|| io::Error::other(REVOKED))
    }

    fn plain(socket: TcpStream) -> Stream {
        Stream { socket: Arc::new(socket), tls: None, presented: None, read_timeout: None }
    }

    fn handshake(socket: TcpStream, mut tls: Connection, until: Instant) -> io::Result<Stream> {
        let mut deadline = Deadline { socket: &socket, at: until };
        while tls.is_handshaking() || tls.wants_write() {
            tls.complete_io(&mut deadline)?;
        }
        Ok(Stream { tls: Some(Box::new(tls)), ..Stream::plain(socket) })
    }

    /// Returns the underlying socket, to be configured, polled or shut down.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Like [`TcpStream::set_read_timeout`]. Over TLS, the timeout applies to a whole TLS record.
    pub fn set_read_timeout(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        self.read_timeout = timeout;
        self.socket.set_read_timeout(timeout)
    }

    /// Tells the peer that nothing more will be sent.
    pub fn finish(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            write_tls(tls, &mut &*self.socket)?;
        }
        self.socket.shutdown(Shutdown::Write)
    }

    /// Returns the socket and its TLS connection.
    pub fn into_tls(self) -> (Arc<TcpStream>, Option<Box<Connection>>) {
        (self.socket, self.tls)
    }

    /// Splits the stream into the socket and the `Seal` that encrypts the bytes written to it.
    pub fn into_parts(self) -> (Arc<TcpStream>, Seal) {
        (self.socket, Seal(self.tls))
    }
}

fn write_tls(tls: &mut Connection, socket: &mut impl Write) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(socket)?;
    }
    Ok(())
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return (&*self.socket).read(buffer) };
        let begun = Instant::now();
        loop {
            match tls.reader().read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // As on a plain socket, treat a close as a normal end, even without `close_notify`. That is
                // safe: frames have lengths and checksums, so a truncated frame is never accepted.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            // Limit the time for the whole TLS record, so that a peer cannot hold the connection by trickling
            // bytes.
            if self.read_timeout.is_some_and(|timeout| begun.elapsed() > timeout) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            tls.read_tls(&mut &*self.socket)?;
            tls.process_new_packets().map_err(io::Error::other)?;
            write_tls(tls, &mut &*self.socket)?;
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return (&*self.socket).write_vectored(slices) };
        let written = tls.writer().write_vectored(slices)?;
        write_tls(tls, &mut &*self.socket)?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts outgoing messages if the connection has TLS, for a caller that writes to the socket itself.
#[derive(Default)]
pub struct Seal(Option<Box<Connection>>);

impl Seal {
    /// Encrypts a message. Without TLS, returns it unchanged.
    ///
    /// # Errors
    /// Fails if the connection has ended.
    pub fn seal(&mut self, message: Vec<Bytes>) -> io::Result<Vec<Bytes>> {
        let Some(tls) = &mut self.0 else { return Ok(message) };
        let mut sealed = Vec::new();
        // Pass many buffers in one vectored write, so that they share TLS records instead of getting one
        // each.
        for segments in message.chunks(SEALED_AT_ONCE) {
            let mut slices: Vec<IoSlice<'_>> = segments.iter().map(|segment| IoSlice::new(segment)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                let taken = tls.writer().write_vectored(rest)?;
                IoSlice::advance_slices(&mut rest, taken);
                write_tls(tls, &mut sealed)?;
            }
        }
        Ok(vec![sealed.into()])
    }
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Seal(TLS)" } else { "Seal(none)" })
    }
}
