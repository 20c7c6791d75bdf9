//! The ports of a member, and the runtime that serves clients.
//!
//! A file at the path of a local socket is removed only if it is a socket, and refuses a connection.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::UnixListener;
use tokio::runtime::Runtime;

use super::error::{StartError, io};
use super::tls;
use crate::config::{Config, Url};
use crate::edge::port::{Content, Port};
use crate::edge::tls::{Acceptor, Handshakes};

/// Connections that may wait to be accepted. The standard library asks for 128: where more clients connect at
/// the same time, as after a restart, the system drops them, and they try again a second later. The system
/// has a limit of its own.
const BACKLOG: i32 = 1 << 16;

pub struct Ports {
    pub runtime: Runtime,
    pub clients: Vec<Port>,
    pub peers: Vec<TcpListener>,
    /// The TLS handshakes, kept for ports that are opened later.
    pub handshakes: Option<Arc<Handshakes>>,
}

impl Ports {
    /// # Errors
    /// A port is in use, or needs permissions that the process lacks; or a certificate cannot be used.
    pub fn bind(config: &Config) -> Result<Ports, StartError> {
        let tls = tls::for_clients(config)?;
        let start = |server: Option<_>| {
            let started = server
                .map(|server| Handshakes::new(server, config.client_tls.client_cert_auth).map(Arc::new));
            started.transpose().map_err(io("cannot start threads for TLS"))
        };
        let (handshakes, s3_handshakes) = (start(tls.clients)?, start(tls.s3)?);
        let runtime = runtime().map_err(io("cannot start the client runtime"))?;
        let clients = bind_clients(config, &runtime, handshakes.as_ref(), s3_handshakes.as_ref())?;
        let peers = bind_peers(config)?;
        Ok(Ports { runtime, clients, peers, handshakes })
    }
}

/// Checks that the ports are free, before anything is asked or written, and leaves them closed. Do not call
/// it once the member has bound them.
///
/// # Errors
/// See [`Ports::bind`].
pub fn check(config: &Config) -> Result<(), StartError> {
    let clients = config.client_listeners().into_iter();
    for (flag, urls) in clients.chain([("listen-peer-urls", config.listen_peer_urls.as_slice())]) {
        // URLs may share an address.
        let mut open: Vec<(SocketAddr, Socket)> = Vec::new();
        for url in urls {
            let Some(address) = url.bind_address() else { continue };
            if open.iter().all(|(other, _)| *other != address) {
                let socket =
                    bind(address, config).map_err(io(format!("cannot listen on {url} (--{flag})")))?;
                open.push((address, socket));
            }
        }
    }
    Ok(())
}

/// Binds a socket. As in Go, the IPv4 wildcard address also covers IPv6 if the machine has it, unless another
/// listener has an IPv6 address on that port.
fn bind(address: SocketAddr, config: &Config) -> io::Result<Socket> {
    let is_taken = |other: SocketAddr| other.is_ipv6() && other.port() == address.port();
    let urls =
        config.client_listeners().into_iter().flat_map(|(_, urls)| urls).chain(&config.listen_peer_urls);
    let is_alone = !urls.filter_map(Url::bind_address).any(is_taken);
    let is_dual = address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED) && is_alone && has_ipv6();
    let address = if is_dual { (Ipv6Addr::UNSPECIFIED, address.port()).into() } else { address };
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if is_dual {
        socket.set_only_v6(false)?;
    }
    // Connections of a former process may still be closing.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Returns true if this machine has IPv6, at least on loopback.
fn has_ipv6() -> bool {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

fn runtime() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cores.min(4))
        .thread_name("clients")
        .enable_all()
        .build()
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

    /// Returns true if the system gives each listener there a port of its own.
    fn is_any(&self) -> bool {
        matches!(self, ListenAddress::Tcp(address) if address.port() == 0)
    }

    fn bind(&self, config: &Config, content: Content, acceptor: Acceptor) -> io::Result<Port> {
        match self {
            ListenAddress::Tcp(address) => {
                let socket = bind(*address, config)?;
                socket.listen(BACKLOG)?;
                socket.set_nonblocking(true)?;
                Ok(Port::tcp(tokio::net::TcpListener::from_std(socket.into())?, content, acceptor))
            }
            ListenAddress::Unix(path) => {
                remove_left_over(path)?;
                let listener = UnixListener::bind(path)?;
                SockRef::from(&listener).listen(BACKLOG)?;
                Ok(Port::unix(listener, path.to_path_buf(), content, acceptor))
            }
        }
    }
}

/// Removes the file of a local socket that a killed process has left. Only a refused connection proves that
/// no process listens on it.
fn remove_left_over(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::FileTypeExt;
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    match is_socket && std::os::unix::net::UnixStream::connect(path).is_err_and(is_refused) {
        true => std::fs::remove_file(path),
        false => Ok(()),
    }
}

fn bind_clients(
    config: &Config,
    runtime: &Runtime,
    handshakes: Option<&Arc<Handshakes>>,
    s3_handshakes: Option<&Arc<Handshakes>>,
) -> Result<Vec<Port>, StartError> {
    let _entered = runtime.enter();
    let contents = [Content::Clients, Content::Http, Content::Metrics, Content::S3];
    let mut ports = Vec::new();
    for ((flag, urls), content) in config.client_listeners().into_iter().zip(contents) {
        let handshakes = if content == Content::S3 { s3_handshakes } else { handshakes };
        bind_urls(config, (flag, urls), content, handshakes, &mut ports)?;
    }
    Ok(ports)
}

/// Listens on another port of the hosts where clients are served. Call it within the clients' runtime.
///
/// # Errors
/// The port is in use, for example.
pub fn bind_keyspace(
    config: &Config,
    port: u16,
    handshakes: Option<&Arc<Handshakes>>,
) -> Result<Vec<Port>, StartError> {
    let hosts = config.listen_client_urls.iter().filter(|url| url.socket_path().is_none());
    let urls: Vec<Url> = hosts.map(|url| config.keyspace_url(port, url)).collect();
    let mut ports = Vec::new();
    let listener = ("listen-client-urls, for a keyspace", urls.as_slice());
    bind_urls(config, listener, Content::Clients, handshakes, &mut ports)?;
    Ok(ports)
}

/// Binds the URLs of one flag. URLs with the same address share a port. As in etcd, it serves whatever one of
/// them allows.
fn bind_urls(
    config: &Config,
    (flag, urls): (&str, &[Url]),
    content: Content,
    handshakes: Option<&Arc<Handshakes>>,
    ports: &mut Vec<Port>,
) -> Result<(), StartError> {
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
        let acceptor = match handshakes.filter(|_| takes_tls) {
            Some(handshakes) => Acceptor::tls(handshakes, takes_plain),
            None => Acceptor::plain(),
        };
        let acceptor = if content == Content::Clients { acceptor } else { acceptor.without_http2() };
        let port = place.bind(config, content, acceptor);
        ports.push(port.map_err(io(format!("cannot listen for clients on {url} (--{flag})")))?);
        bound.push(place);
    }
    Ok(())
}

fn bind_peers(config: &Config) -> Result<Vec<TcpListener>, StartError> {
    let listen = |url: &Url| {
        let socket = bind(url.bind_address().expect("a valid configuration binds"), config);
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
        let runtime = runtime().expect("a runtime");
        let _entered = runtime.enter();
        let free =
            TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port");
        let _port = ListenAddress::Tcp(free)
            .bind(&Config::default(), Content::Clients, Acceptor::plain())
            .expect("it is free");
        // The connections are not accepted yet. Those that the system drops are retried after a second.
        let connect = |_| TcpStream::connect_timeout(&free, Duration::from_millis(500));
        let connected: Result<Vec<_>, _> = (0..500).map(connect).collect();
        assert_eq!(connected.expect("there is room").len(), 500);
    }
}
