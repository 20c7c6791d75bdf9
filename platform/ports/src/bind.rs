//! Binds the ports of a member.
//!
//! If a file exists at the path of a Unix socket, it is removed only if it is a socket that refuses
//! connections, which shows that a dead process has left it behind.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::UnixListener;

use crate::frontend::Listener;
use crate::port::Port;
use crate::tls::{Acceptor, Handshakes};
use quorate_config::{Config, Url};

/// The listen backlog. The standard library asks for 128; if more clients connect at the same time, as
/// after a restart, the kernel drops their SYNs and they retry a second later. The kernel caps this value
/// at its own limit.
const BACKLOG: i32 = 1 << 16;

/// A port cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {error}")]
pub struct BindError {
    pub what: String,
    pub error: io::Error,
}

fn io(what: String) -> impl FnOnce(io::Error) -> BindError {
    move |error| BindError { what, error }
}

/// Binds client ports. It holds the TLS configurations for all [`Listener`]s of the member: one that asks
/// clients for certificates, and one that does not.
#[derive(Clone, Debug)]
pub struct Binder {
    pub with_certificates: Option<Arc<Handshakes>>,
    pub without_certificates: Option<Arc<Handshakes>>,
    /// The port numbers on which the member listens at an IPv6 address. See [`ipv6_ports`].
    pub ipv6_ports: Vec<u16>,
}

impl Binder {
    /// Binds the URLs of one flag. URLs with the same address share a port. If their schemes differ, that
    /// port serves both plaintext and TLS, as in etcd. Call this function within the tokio runtime that
    /// serves clients.
    ///
    /// # Errors
    /// Fails if a port is in use, or if the process lacks the permission to bind it.
    pub fn bind(&self, listener: &Listener) -> Result<Vec<Port>, BindError> {
        let Listener { flag, urls, .. } = listener;
        let handshakes = match listener.asks_for_certificates {
            true => self.with_certificates.as_ref(),
            false => self.without_certificates.as_ref(),
        };
        let mut ports = Vec::new();
        let mut bound: Vec<ListenAddress<'_>> = Vec::new();
        for url in urls {
            let place = ListenAddress::of(url);
            if !place.is_any() && bound.contains(&place) {
                continue;
            }
            let same = || urls.iter().filter(|other| ListenAddress::of(other) == place);
            let takes_plain =
                if place.is_any() { !url.is_secure() } else { same().any(|other| !other.is_secure()) };
            let takes_tls = if place.is_any() { url.is_secure() } else { same().any(Url::is_secure) };
            let acceptor = match handshakes {
                _ if !takes_tls => Acceptor::plain(),
                Some(handshakes) => Acceptor::tls(handshakes, takes_plain),
                None => {
                    return Err(io(format!("cannot listen on {url} (--{flag})"))(io::Error::other(
                        "there is no certificate",
                    )));
                }
            };
            let acceptor = if listener.has_http2 { acceptor } else { acceptor.without_http2() };
            let port = place.bind(&self.ipv6_ports, acceptor);
            ports.push(port.map_err(io(format!("cannot listen for clients on {url} (--{flag})")))?);
            bound.push(place);
        }
        Ok(ports)
    }
}

/// Returns the port numbers on which the member listens at an IPv6 address. On these ports, a listener on
/// `0.0.0.0` must be bound for IPv4 only, or the two listeners would conflict.
pub fn ipv6_ports(config: &Config, listeners: &[Listener]) -> Vec<u16> {
    let urls = listeners.iter().flat_map(|listener| &listener.urls).chain(&config.listen_peer_urls);
    urls.filter_map(Url::bind_address).filter(SocketAddr::is_ipv6).map(|address| address.port()).collect()
}

/// Checks that the ports are free, by binding them and closing them again. Call this function before the
/// member binds the ports, contacts a peer or writes a file.
///
/// # Errors
/// Fails if a port is in use, or if the process lacks the permission to bind it.
pub fn check_free(config: &Config, listeners: &[Listener]) -> Result<(), BindError> {
    let ipv6_ports = ipv6_ports(config, listeners);
    let clients = listeners.iter().map(|listener| (listener.flag, listener.urls.as_slice()));
    for (flag, urls) in clients.chain([("listen-peer-urls", config.listen_peer_urls.as_slice())]) {
        // Several URLs of one flag may have the same address, so bind each address only once.
        let mut open: Vec<(SocketAddr, Socket)> = Vec::new();
        for url in urls {
            let Some(address) = url.bind_address() else { continue };
            if open.iter().all(|(other, _)| *other != address) {
                let socket =
                    bind(address, &ipv6_ports).map_err(io(format!("cannot listen on {url} (--{flag})")))?;
                open.push((address, socket));
            }
        }
    }
    Ok(())
}

/// Binds a socket. As in Go, the IPv4 wildcard address also covers IPv6 if the machine has it, unless another
/// listener has an IPv6 address on that port.
fn bind(address: SocketAddr, ipv6_ports: &[u16]) -> io::Result<Socket> {
    let is_alone = !ipv6_ports.contains(&address.port());
    let is_dual = address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED) && is_alone && has_ipv6();
    let address = if is_dual { (Ipv6Addr::UNSPECIFIED, address.port()).into() } else { address };
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if is_dual {
        socket.set_only_v6(false)?;
    }
    // Allow the bind even while connections of a former process on this port are still closing.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Returns true if this machine has IPv6, at least on loopback.
fn has_ipv6() -> bool {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

/// Where a client port is bound.
#[derive(PartialEq, Eq)]
enum ListenAddress<'a> {
    Tcp(SocketAddr),
    Unix(&'a Path),
}

impl ListenAddress<'_> {
    fn of(url: &Url) -> ListenAddress<'_> {
        match url.socket_path() {
            Some(path) => ListenAddress::Unix(path),
            None => ListenAddress::Tcp(url.bind_address().expect("a valid configuration binds")),
        }
    }

    /// Returns true if the port is 0, so that the system assigns each listener a port of its own.
    fn is_any(&self) -> bool {
        matches!(self, ListenAddress::Tcp(address) if address.port() == 0)
    }

    fn bind(&self, ipv6_ports: &[u16], acceptor: Acceptor) -> io::Result<Port> {
        match self {
            ListenAddress::Tcp(address) => {
                let socket = bind(*address, ipv6_ports)?;
                socket.listen(BACKLOG)?;
                socket.set_nonblocking(true)?;
                Ok(Port::tcp(tokio::net::TcpListener::from_std(socket.into())?, acceptor))
            }
            ListenAddress::Unix(path) => {
                remove_left_over(path)?;
                let listener = UnixListener::bind(path)?;
                SockRef::from(&listener).listen(BACKLOG)?;
                Ok(Port::unix(listener, path.to_path_buf(), acceptor))
            }
        }
    }
}

/// Removes the file of a Unix socket that a killed process has left behind. Only a refused connection proves
/// that no process listens on it.
fn remove_left_over(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::FileTypeExt;
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    match is_socket && std::os::unix::net::UnixStream::connect(path).is_err_and(is_refused) {
        true => std::fs::remove_file(path),
        false => Ok(()),
    }
}

/// Binds the listeners for `--listen-peer-urls`.
///
/// # Errors
/// Fails if, for example, a port is in use.
pub fn bind_peers(config: &Config, ipv6_ports: &[u16]) -> Result<Vec<TcpListener>, BindError> {
    let listen = |url: &Url| {
        let socket = bind(url.bind_address().expect("a valid configuration binds"), ipv6_ports);
        let listening = socket.and_then(|socket| socket.listen(BACKLOG).map(|()| socket.into()));
        listening.map_err(io(format!("cannot listen for peers on {url} (--listen-peer-urls)")))
    };
    config.listen_peer_urls.iter().map(listen).collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;

    #[test]
    fn many_clients_may_connect_at_the_same_time() {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let _entered = runtime.enter();
        let free =
            TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port");
        let _port = ListenAddress::Tcp(free).bind(&[], Acceptor::plain()).expect("it is free");
        // Nothing accepts these connections, so all 500 must fit into the listen backlog. A connection that
        // does not fit is retried only after a second, which exceeds the timeout of 500 ms.
        let connect = |_| TcpStream::connect_timeout(&free, Duration::from_millis(500));
        let connected: Result<Vec<_>, _> = (0..500).map(connect).collect();
        assert_eq!(connected.expect("there is room").len(), 500);
    }
}
