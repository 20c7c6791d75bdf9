//! The connections of the blocking clients, with or without TLS.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection};

use crate::TIMEOUT;

/// Where and how a client connects.
#[derive(Clone, Debug)]
pub struct Dialer {
    pub address: SocketAddr,
    /// The server's certificate must be valid for the IP address.
    pub tls: Option<Arc<ClientConfig>>,
    /// The limit for connecting, and for each read and write.
    pub timeout: Duration,
}

impl Dialer {
    pub fn loopback(port: u16) -> Dialer {
        Dialer { address: (Ipv4Addr::LOCALHOST, port).into(), tls: None, timeout: TIMEOUT }
    }

    /// Connects, and completes the TLS handshake.
    pub(crate) fn dial(&self) -> io::Result<(TcpStream, Option<ClientConnection>)> {
        let mut socket = TcpStream::connect_timeout(&self.address, self.timeout)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        let Some(config) = self.tls.clone() else { return Ok((socket, None)) };
        let mut tls = ClientConnection::new(config, self.address.ip().into()).map_err(io::Error::other)?;
        tls.complete_io(&mut socket)?;
        Ok((socket, Some(tls)))
    }

    /// Sends an HTTP request for this path. Returns the whole response, with its status line.
    pub fn get(&self, path: &str) -> io::Result<String> {
        let (mut socket, mut tls) = self.dial()?;
        let mut stream = stream(&mut socket, &mut tls);
        let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", self.address);
        stream.write_all(request.as_bytes())?;
        io::read_to_string(stream)
    }
}

pub(crate) trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Returns the plaintext side of a connection.
pub(crate) fn stream<'a>(
    socket: &'a mut TcpStream,
    tls: &'a mut Option<ClientConnection>,
) -> Box<dyn Stream + 'a> {
    match tls {
        Some(tls) => Box::new(rustls::Stream::new(tls, socket)),
        None => Box::new(socket),
    }
}
