//! Accepts connections, and closes the ports gracefully.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_budget::{Connections, Slot};
use quorate_ports::drain::{Drain, DrainGuard, WeakDrainGuard, open};
use quorate_ports::socket::Socket;
use quorate_ports::{Accepted, Acceptor, BindError, Binder, Frontend, Listener, Port};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::AbortHandle;

use crate::node::NodeContext;
use crate::node::panics::contain_future;
use crate::node::peers::tunnel::Purpose;

/// How long a closing port keeps accepting, so that TCP handshakes in progress can complete: about
/// a round trip.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(20);

/// How long a new client may take for its handshake and the beginning of its first request while the ports
/// are closing.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(1);

/// While the ports for long transfers (such as S3's) are closing, their idle and stalled connections are
/// ended at this interval.
const INACTIVE_INTERVAL: Duration = Duration::from_millis(100);

/// The open client ports of a member. Dropping this tells all listeners and connections to close.
pub struct ClientPorts {
    requests: Phase,
    /// The ports for [long transfers](Frontend::has_long_transfers), which are closed before the others.
    transfers: Phase,
    transfer_budgets: Arc<Mutex<Vec<Arc<Connections>>>>,
}

/// Ports that are closed together, and their connections.
struct Phase {
    ports: Drain,
    connections: Drain,
    /// One guard of `ports` and one of `connections`. New ports can be opened only while these are held.
    guards: Option<[DrainGuard; 2]>,
}

#[derive(Clone)]
struct WeakPhase {
    ports: WeakDrainGuard,
    connections: WeakDrainGuard,
}

impl Phase {
    fn new() -> (Phase, WeakPhase) {
        let (ports, of_port) = open();
        let (connections, of_connection) = open();
        let weak = WeakPhase { ports: of_port.downgrade(), connections: of_connection.downgrade() };
        (Phase { ports, connections, guards: Some([of_port, of_connection]) }, weak)
    }

    async fn close_ports(&mut self, timeout: Duration) -> bool {
        self.guards = None;
        self.ports.close(timeout).await
    }
}

/// Opens ports while the member runs. Such a port is closed with all other [`ClientPorts`], or when its
/// task is aborted.
#[derive(Clone)]
pub struct PortOpener {
    pub(super) node: Arc<NodeContext>,
    binder: Binder,
    requests: WeakPhase,
    transfers: WeakPhase,
    transfer_budgets: Arc<Mutex<Vec<Arc<Connections>>>>,
}

impl PortOpener {
    /// Binds the ports of a listener.
    ///
    /// # Errors
    /// Fails if, for example, a port is in use.
    pub fn bind(&self, listener: &Listener) -> Result<Vec<Port>, BindError> {
        let _entered = self.node.runtime.enter();
        self.binder.bind(listener)
    }

    /// Serves the clients of a port. Returns `None` if the member is closing its ports.
    pub fn open(&self, port: Port, frontend: Arc<dyn Frontend>) -> Option<AbortHandle> {
        let phase = if frontend.has_long_transfers() { &self.transfers } else { &self.requests };
        let of_port = phase.ports.open()?;
        let open = phase.connections.open()?;
        if frontend.has_long_transfers() {
            self.transfer_budgets.lock().push(Arc::clone(frontend.connections()));
        }
        let accepting = Accepting { node: Arc::clone(&self.node), frontend, open };
        Some(self.node.runtime.spawn(accepting.run(port, of_port)).abort_handle())
    }

    /// Serves the tunnels on which other members relay their clients' calls.
    pub fn open_relays(&self, frontend: Arc<dyn Frontend>) {
        let open = self.requests.connections.clone();
        let node = Arc::downgrade(&self.node);
        let runtime = self.node.runtime.clone();
        let take = move |tunnel| {
            let Some((open, node)) = open.open().zip(node.upgrade()) else { return };
            let frontend = Arc::clone(&frontend);
            runtime.spawn(async move {
                match Socket::from_tunnel(tunnel) {
                    Ok(socket) => connect(node, frontend, Acceptor::plain(), socket, open).await,
                    Err(error) => tracing::warn!("calls from another member cannot be taken: {error}"),
                }
            });
        };
        self.node.peers.set_tunnels(Purpose::Relay, Some(Box::new(take)));
    }
}

impl ClientPorts {
    pub fn new(node: &Arc<NodeContext>, binder: Binder) -> (ClientPorts, PortOpener) {
        let (requests, of_requests) = Phase::new();
        let (transfers, of_transfers) = Phase::new();
        let ports = ClientPorts { requests, transfers, transfer_budgets: Arc::default() };
        let opener = PortOpener {
            node: Arc::clone(node),
            binder,
            requests: of_requests,
            transfers: of_transfers,
            transfer_budgets: Arc::clone(&ports.transfer_budgets),
        };
        (ports, opener)
    }

    /// Closes the ports for long transfers, and waits for the requests in progress there. Returns false if
    /// some have not finished after `timeout`.
    pub async fn close_transfers(&mut self, timeout: Duration) -> bool {
        self.transfers.close_ports(BEGIN_TIMEOUT).await;
        let end_inactive = async {
            loop {
                tokio::time::sleep(INACTIVE_INTERVAL).await;
                self.transfer_budgets.lock().iter().for_each(|budget| budget.end_inactive());
            }
        };
        tokio::select! {
            has_finished = self.transfers.connections.close(timeout) => has_finished,
            never = end_inactive => never,
        }
    }

    /// Gracefully closes the ports that are not for long transfers: accepts no more connections, tells
    /// clients to make new calls elsewhere, and waits for the running calls. Returns false if some have not
    /// finished after `timeout`.
    pub async fn close(&mut self, timeout: Duration) -> bool {
        // Close the ports before the connections, or a client that is told to go elsewhere might
        // reconnect here.
        self.requests.close_ports(timeout).await && self.requests.connections.close(timeout).await
    }
}

/// The accept loop of a port.
struct Accepting {
    node: Arc<NodeContext>,
    frontend: Arc<dyn Frontend>,
    open: DrainGuard,
}

impl Accepting {
    /// Accepts connections until the port must close. Then it also accepts the connections left in the
    /// kernel's accept queue. The kernel would otherwise reset those connections, and their clients could not
    /// tell that their calls were never read.
    async fn run(self, mut port: Port, mut open: DrainGuard) {
        if self.frontend.waits_for_readiness() {
            tokio::select! {
                () = self.node.readiness.wait() => {}
                never = self.turn_away_during_dropout(&port) => match never {},
                // The member is stopping before it became ready. No request of a waiting client has been
                // read, so the port can just be dropped.
                () = open.closing() => return,
            }
        }
        tokio::select! {
            never = self.accept(&port) => match never {},
            () = self.end_connections_on_dropout(), if !self.frontend.serves_during_dropout() => {}
            () = open.closing() => port.refuse(),
        }
        let _ = tokio::time::timeout(CONNECT_TIMEOUT, self.accept(&port)).await;
        while let Ok(socket) = port.accept_waiting() {
            self.serve(&port, socket, self.frontend.connections().try_admit());
        }
        // Close the port before the guard `open` is dropped: a task that waits for that guard assumes that
        // the port is closed by then.
        drop(port);
    }

    /// Closes the connections that wait for a member which has dropped out before it became ready.
    async fn turn_away_during_dropout(&self, port: &Port) -> Infallible {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            while self.node.peers.has_dropped_out() && port.accept_waiting().is_ok() {}
        }
    }

    /// Runs for as long as the member exists.
    async fn end_connections_on_dropout(&self) {
        let mut dropouts = self.node.peers.dropouts.subscribe();
        while dropouts.changed().await.is_ok() {
            self.frontend.connections().end_all();
        }
    }

    async fn accept(&self, port: &Port) -> Infallible {
        loop {
            match port.accept().await {
                Ok(socket) => self.serve(port, socket, self.frontend.connections().admit().await),
                Err(error) => {
                    // The process may be out of file descriptors. Pause before the next attempt, so as not to
                    // spin. Existing connections continue.
                    tracing::warn!("a client's connection cannot be accepted: {error}");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn serve(&self, port: &Port, socket: Socket, slot: Option<Slot>) {
        if !self.frontend.serves_during_dropout() && self.node.peers.has_dropped_out() {
            return;
        }
        // Without a slot (a permit from the connection budget), the socket is dropped, which closes it.
        if let Some(slot) = slot {
            tokio::spawn(connect(
                Arc::clone(&self.node),
                Arc::clone(&self.frontend),
                port.acceptor.clone(),
                socket,
                self.open.with_slot(slot),
            ));
        }
    }
}

async fn connect(
    node: Arc<NodeContext>,
    frontend: Arc<dyn Frontend>,
    acceptor: Acceptor,
    socket: Socket,
    mut open: DrainGuard,
) {
    let client = open.client();
    let begin = async {
        let (mut socket, mut info) = acceptor.accept(socket).await?;
        // The certificates of a removed member identify nobody.
        if info.issuing_member.is_some_and(|member| !node.peers.accepts(quorate_protocol::NodeId(member))) {
            Arc::make_mut(&mut info).certificate_name = None;
        } else if let Socket::Tls(stream) = &mut socket {
            stream.watch(&node.peers.watchlist, client.clone())?;
        }
        drop(node);
        let begun = read_preface(&mut socket, frontend.preface()).await?;
        Ok::<_, io::Error>((socket, info, begun))
    };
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
    match begun {
        Ok((socket, info, begun)) => {
            _ = contain_future(frontend.serve(Accepted { socket, info, begun, open })).await
        }
        Err(error) => tracing::debug!("a client's connection ends: {error}"),
    }
}

/// Reads until `preface` is complete, the bytes differ from it, or the stream ends. Returns the bytes read.
pub async fn read_preface(socket: &mut (impl AsyncRead + Unpin), preface: &[u8]) -> io::Result<Vec<u8>> {
    let mut begun = Vec::with_capacity(preface.len());
    while begun.len() < preface.len() && preface.starts_with(&begun) {
        let missing = preface.len() - begun.len();
        if (&mut *socket).take(missing as u64).read_buf(&mut begun).await? == 0 {
            break;
        }
    }
    Ok(begun)
}
