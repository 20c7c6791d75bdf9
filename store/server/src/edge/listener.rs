//! The client ports: accepts connections, and finds out what they speak.
//!
//! | a connection begins with | served by |
//! |---|---|
//! | HTTP/2's preface | an edge thread ([`worker`](super::worker)) |
//! | anything else | HTTP/1, on the main runtime |
//!
//! Ports without gRPC speak HTTP/1 only. Client ports accept nothing before the member is
//! [ready](crate::node::readiness).
//!
//! When a port's share of descriptors is used up, a connection that has not yet completed its handshake and
//! begun its first request may be evicted for a new one. At the S3 ports that holds until a request has a
//! valid signature.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_budget::{Connections, Slot, Standing};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::drain::{Drain, DrainGuard, WeakDrainGuard, open};
use super::http1;
use super::lenient::PREFACE;
use super::port::{Content, Port};
use super::routing::KeyspaceRouter;
use super::s3;
use super::socket::Socket;
use super::tls::Acceptor;
use super::worker::{self, Accepted};
use crate::group::Group;
use crate::node::groups::GroupId;
use crate::node::peers::tunnel::{Purpose, TakeTunnel};

/// Threads that own HTTP/2 connections.
const EDGE_THREADS: usize = 1;

/// How long the system may take to complete connections that have begun when a port is closed: a round trip.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(20);

/// How long a new client may take for its handshake and the beginning of its first request while the ports
/// are closing.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How often idle or stalled S3 connections are ended while the ports are closing.
const INACTIVE_INTERVAL: Duration = Duration::from_millis(100);

/// The open client ports of a member. When this is dropped, they are closed at once.
pub struct ClientPorts {
    ports: Drain,
    connections: Drain,
    /// The S3 ports and connections, which are closed before the others.
    s3_ports: Drain,
    s3_connections: Drain,
    s3_slots: Arc<Connections>,
    _server: Arc<Server>,
}

/// The state that the ports share.
struct Server {
    workers: Vec<mpsc::UnboundedSender<Accepted>>,
    /// The number of connections so far, used to distribute them among the workers.
    accepted: AtomicUsize,
}

/// The context of a port's connections.
#[derive(Clone)]
struct Service {
    server: Arc<Server>,
    router: KeyspaceRouter,
    acceptor: Acceptor,
    content: Content,
}

impl Service {
    fn of(port: &Port, server: &Arc<Server>, router: KeyspaceRouter) -> Service {
        Service { server: Arc::clone(server), router, acceptor: port.acceptor.clone(), content: port.content }
    }
}

/// Opens ports of keyspaces while the member runs. They are closed with the others, or when their task is
/// aborted.
pub struct PortOpener {
    server: Arc<Server>,
    router: KeyspaceRouter,
    runtime: Handle,
    ports: WeakDrainGuard,
    connections: WeakDrainGuard,
}

impl PortOpener {
    /// Serves clients of a keyspace. Returns `None` if the member is closing its ports.
    pub fn open(&self, keyspace: &str, id: GroupId, port: Port) -> Option<AbortHandle> {
        let (ports, connections) = (self.ports.open()?, self.connections.open()?);
        let slots = Arc::clone(&self.router.cluster.node.descriptors.clients);
        let service = Service::of(&port, &self.server, self.router.to(keyspace, id));
        let accepting = Accepting { service, slots, open: connections };
        Some(self.runtime.spawn(accepting.run(port, ports)).abort_handle())
    }
}

/// The work of an edge thread.
pub type EdgeThread = Box<dyn FnOnce() + Send>;

impl ClientPorts {
    /// Serves the clients of all keyspaces. `group` is the first group. The caller runs each edge thread.
    pub fn open(
        group: &Arc<Group>,
        runtime: &Handle,
        ports: Vec<Port>,
    ) -> (ClientPorts, PortOpener, Vec<EdgeThread>) {
        let router = KeyspaceRouter::new(Arc::clone(group));
        let (mut workers, mut threads) = (Vec::new(), Vec::<EdgeThread>::new());
        for _ in 0..EDGE_THREADS {
            let (sender, accepted) = mpsc::unbounded_channel();
            workers.push(sender);
            let (router, node) = (router.clone(), Arc::clone(&group.node));
            threads.push(Box::new(move || {
                if let Err(error) = worker::run(router, accepted) {
                    node.stop_signal.fail(format!("clients cannot be served: {error}"));
                }
            }));
        }
        let server = Arc::new(Server { workers, accepted: 0.into() });
        let (port_closer, open_port) = open();
        let (connection_closer, open_connection) = open();
        let ((s3_ports, open_s3_port), (s3_connections, open_s3)) = (open(), open());
        let descriptors = &group.node.descriptors;
        for port in ports {
            let (slots, of_port, of_connections) = match port.content {
                Content::Clients | Content::Http => (&descriptors.clients, &open_port, &open_connection),
                Content::Metrics => (&descriptors.monitors, &open_port, &open_connection),
                Content::S3 => (&descriptors.s3, &open_s3_port, &open_s3),
            };
            let service = Service::of(&port, &server, router.clone());
            let accepting = Accepting { service, slots: Arc::clone(slots), open: of_connections.clone() };
            runtime.spawn(accepting.run(port, of_port.clone()));
        }
        let tunnels = Service {
            server: Arc::clone(&server),
            router: router.for_members(),
            acceptor: Acceptor::plain(),
            content: Content::Clients,
        };
        let take = take_tunnels(tunnels, runtime.clone(), open_connection.downgrade());
        group.node.peers.set_tunnels(Purpose::Calls, Some(take));
        let opener = PortOpener {
            server: Arc::clone(&server),
            router,
            runtime: runtime.clone(),
            ports: open_port.downgrade(),
            connections: open_connection.downgrade(),
        };
        let (ports, connections, s3_slots) = (port_closer, connection_closer, Arc::clone(&descriptors.s3));
        (
            ClientPorts { ports, connections, s3_ports, s3_connections, s3_slots, _server: server },
            opener,
            threads,
        )
    }

    /// Closes the S3 ports, and waits for the requests in progress there. Returns false if some have not
    /// finished after `timeout`.
    pub async fn close_s3(&mut self, timeout: Duration) -> bool {
        self.s3_ports.close(BEGIN_TIMEOUT).await;
        let end_inactive = async {
            loop {
                tokio::time::sleep(INACTIVE_INTERVAL).await;
                self.s3_slots.end_inactive();
            }
        };
        tokio::select! {
            has_finished = self.s3_connections.close(timeout) => has_finished,
            never = end_inactive => never,
        }
    }

    /// Closes the other ports gracefully: accepts no more connections, tells clients to make new calls
    /// elsewhere (GOAWAY), and waits for the running calls. Returns false if some have not finished after
    /// `timeout`; their connections are closed when this is dropped.
    pub async fn close(&mut self, timeout: Duration) -> bool {
        // The ports come first, or a client that is told to go elsewhere might come back.
        self.ports.close(timeout).await && self.connections.close(timeout).await
    }
}

/// Returns the handler for the tunnels on which other members pass calls on.
fn take_tunnels(service: Service, runtime: Handle, open: WeakDrainGuard) -> TakeTunnel {
    Box::new(move |tunnel| {
        let Some(open) = open.open() else { return };
        let service = service.clone();
        runtime.spawn(async move {
            match Socket::from_tunnel(tunnel) {
                Ok(socket) => connect(service, socket, open).await,
                Err(error) => tracing::warn!("calls from another member cannot be taken: {error}"),
            }
        });
    })
}

/// The accept loop of a port.
struct Accepting {
    service: Service,
    slots: Arc<Connections>,
    open: DrainGuard,
}

impl Accepting {
    /// Accepts connections until the port must close. If it closed too early, the system would reset the
    /// connections that are not accepted yet, and their clients could not know that their calls were never
    /// read.
    async fn run(self, mut port: Port, mut open: DrainGuard) {
        if port.content != Content::Metrics {
            tokio::select! {
                () = self.service.router.cluster.node.readiness.wait() => {}
                // No bytes of the waiting clients have been read.
                () = open.closing() => return,
            }
        }
        tokio::select! {
            never = self.accept(&port) => match never {},
            () = open.closing() => port.refuse(),
        }
        let _ = tokio::time::timeout(CONNECT_TIMEOUT, self.accept(&port)).await;
        while let Ok(socket) = port.accept_waiting() {
            self.serve(socket, self.slots.try_admit());
        }
        // Drop the port before `open`: code that waits for the guard relies on the port being closed.
        drop(port);
    }

    async fn accept(&self, port: &Port) -> Infallible {
        loop {
            match port.accept().await {
                Ok(socket) => self.serve(socket, self.slots.admit().await),
                Err(error) => {
                    // Out of file descriptors, for example: existing connections continue, new ones wait a
                    // little.
                    tracing::warn!("a client's connection cannot be accepted: {error}");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn serve(&self, socket: Socket, slot: Option<Slot>) {
        // Without a slot the connection is closed.
        if let Some(slot) = slot {
            tokio::spawn(connect(self.service.clone(), socket, self.open.with_slot(slot)));
        }
    }
}

async fn connect(service: Service, socket: Socket, mut open: DrainGuard) {
    let Service { server, router, acceptor, content } = service;
    let begin = async {
        let (mut socket, info) = acceptor.accept(socket).await?;
        let begun = if content == Content::Clients { read_preface(&mut socket).await? } else { Vec::new() };
        Ok::<_, io::Error>((socket, info, begun))
    };
    let client = open.client();
    let timeout = tokio::time::sleep(BEGIN_TIMEOUT);
    let too_late = async {
        open.closing().await;
        timeout.await;
    };
    let begun = tokio::select! {
        begun = begin => begun,
        () = too_late => return,
        () = client.ended() => return,
    };
    if content != Content::S3 {
        // The client may watch for hours, so it never counts as idle.
        client.set_standing(Standing::Known);
        open.hold(client.begin_request());
    }
    match begun {
        Ok((socket, info, begun)) if begun == PREFACE => {
            let turn = server.accepted.fetch_add(1, Ordering::Relaxed);
            // An error means that the thread has ended, and the member with it.
            let _ = server.workers[turn % server.workers.len()].send(Accepted { socket, info, open, router });
        }
        Ok((socket, ..)) if content == Content::S3 => {
            if let Some(store) = router.cluster.object_store() {
                s3::serve(&store, socket, client, open);
            }
        }
        Ok((socket, info, begun)) => http1::serve(router, content, socket, info, begun, open).await,
        Err(error) => tracing::debug!("a client's connection ends: {error}"),
    }
}

/// Reads HTTP/2's preface, or the beginning of something else.
pub async fn read_preface(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut begun = Vec::with_capacity(PREFACE.len());
    while begun.len() < PREFACE.len() && PREFACE.starts_with(&begun) {
        let missing = PREFACE.len() - begun.len();
        if (&mut *socket).take(missing as u64).read_buf(&mut begun).await? == 0 {
            break;
        }
    }
    Ok(begun)
}
