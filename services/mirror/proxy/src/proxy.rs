//! Starts and stops a mirror.

use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_budget::{Connections, Timeouts};
use quorate_mirror::{Config, Event, TICK_MS};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, UdpSocket};

use crate::counters::Counters;
use crate::disk::Disk;
use crate::front::download::Downloads;
use crate::front::peers;
use crate::front::port::{Port, Role, accept};
use crate::net::{Pool, Task, Work, blocking};
use crate::node::Node;
use crate::origin::Origins;
use crate::peers::link::{self, PeerPort};
use crate::peers::secret::{Keys, MIN_SECRET_BYTES};
use crate::peers::seeds::SeedNames;
use crate::settings::{OriginPort, Settings, StartError};

/// The limit on connections from all clients together. Peers have a separate limit of the same size.
const MAX_CONNECTIONS: u64 = 1024;
const MAX_SECRET_BYTES: usize = 64 << 10;
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);
const RESOLVE_RETRY: Duration = Duration::from_secs(1);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// A node with seeds warns when it has been alone for this many seconds.
const LONELY_SECONDS: u64 = 5;

/// A running mirror. It stops when it is dropped, but only [`Proxy::stop`] waits for that.
pub struct Proxy {
    node: Arc<Node>,
    ports: Vec<(SocketAddr, String)>,
    downloads: Arc<Mutex<Vec<Arc<Downloads>>>>,
    listeners: Vec<Task>,
    tasks: Vec<Task>,
}

impl Proxy {
    /// Opens the cache and all ports, on the caller's runtime. It raises the process's limit of open files.
    ///
    /// # Errors
    /// Fails if a setting cannot be used. The error names its flag.
    pub async fn start(settings: Settings) -> Result<Proxy, StartError> {
        let counters = Arc::<Counters>::default();
        let origins = Arc::new(Origins::new(counters.clone()).with(&settings)?);
        let mut seeds = SeedNames::parse(&settings.join)?;
        let (link, peer_listener) = open_peer_port(&settings, &mut seeds).await?.unzip();
        let node = recover(&settings, link, counters).await?;
        let mut proxy = Proxy {
            node: node.clone(),
            ports: Vec::new(),
            downloads: Arc::default(),
            listeners: Vec::new(),
            tasks: Vec::new(),
        };
        let limit = connection_limit();
        let clients = Connections::new("clients", limit, limit, Timeouts::default());
        for port in settings.origins {
            let label = port.url.to_string();
            let (listener, address) = bind("--origin", port.address).await?;
            let downloads =
                Arc::new(Downloads::new(node.clone(), origins.clone(), OriginPort { address, ..port }));
            proxy.downloads.lock().push(downloads.clone());
            proxy.listen(listener, address, label, Role::Origin(downloads), &clients);
        }
        if let Some(port) = settings.store {
            let role = Role::Store { is_read_only: port.is_read_only };
            let (listener, address) = bind("--store", port.address).await?;
            proxy.listen(listener, address, "store".into(), role, &clients);
        }
        if settings.join.is_empty() {
            node.step(Event::Seeds(Vec::new()));
        } else {
            proxy.spawn(Box::pin(resolve_seeds(node.clone(), seeds)));
        }
        proxy.spawn(Box::pin(tick(node.clone(), origins)));
        if let Some(listener) = peer_listener {
            proxy.spawn(Box::pin(log_membership(node.clone())));
            proxy.spawn(Box::pin(peers::receive_datagrams(node.clone())));
            let timeouts = Timeouts { stall: link::STALL, ..Timeouts::default() };
            let connections = Connections::new("peers", limit, limit / 2, timeouts);
            let serve =
                move |socket, client| -> Work { Box::pin(peers::serve(node.clone(), socket, client)) };
            proxy.spawn(Box::pin(accept(listener, connections, Box::new(serve))));
        }
        Ok(proxy)
    }

    /// Returns the address of each port for clients, with its origin's URL or with `store`.
    pub fn ports(&self) -> Vec<(SocketAddr, String)> {
        self.ports.clone()
    }

    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.node.link.as_ref().map(|link| link.address)
    }

    /// Cuts all connections, passes on values that have no copy, leaves the ring, and unlocks the cache.
    pub async fn stop(mut self) {
        while let Some(listener) = self.listeners.pop() {
            listener.stop().await;
        }
        self.node.step(Event::HandOver);
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        self.node.await_status(deadline, |it| it.uncopied_values == 0 || it.successors.is_empty()).await;
        while let Some(task) = self.tasks.pop() {
            task.stop().await;
        }
        self.node.leave();
        self.node.disk.close().await;
    }

    fn spawn(&mut self, work: Work) {
        self.tasks.push(Task::spawn(work));
    }

    fn listen(
        &mut self,
        listener: TcpListener,
        address: SocketAddr,
        label: String,
        role: Role,
        clients: &Arc<Connections>,
    ) {
        let port =
            Arc::new(Port { node: self.node.clone(), address, role, downloads: self.downloads.clone() });
        self.ports.push((port.address, label));
        let serve = move |socket, client| -> Work { Box::pin(port.clone().serve(socket, client)) };
        self.listeners.push(Task::spawn(Box::pin(accept(listener, clients.clone(), Box::new(serve)))));
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.node.leave();
    }
}

async fn bind(flag: &str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |error: io::Error| StartError::new(flag, &address, &error);
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

async fn recover(
    settings: &Settings,
    link: Option<PeerPort>,
    counters: Arc<Counters>,
) -> Result<Arc<Node>, StartError> {
    let data_dir = settings.data_dir.clone();
    let (disk, events) = blocking(move || Disk::recover(&data_dir))
        .await
        .map_err(|error| StartError::new("--data-dir", &settings.data_dir.display(), &error))?;
    let random = || match ring::rand::generate(&ring::rand::SystemRandom::new()) {
        Ok(bytes) => Ok(u64::from_le_bytes(bytes.expose())),
        Err(_) => Err(StartError("the system gives no random numbers".into())),
    };
    let address = link.as_ref().map_or((Ipv4Addr::LOCALHOST, 0).into(), |link| link.address);
    let config = Config::at(address, random()? as u32, settings.max_bytes);
    let node = Arc::new(Node::new(config, random()?, disk, link, counters));
    for event in events {
        // A mirror without a peer port has left its ring.
        if node.link.is_some() || !matches!(event, Event::RecoveredNeighbours(_)) {
            node.step(event);
        }
    }
    Ok(node)
}

async fn open_peer_port(
    settings: &Settings,
    seeds: &mut SeedNames,
) -> Result<Option<(PeerPort, TcpListener)>, StartError> {
    let secret = settings.secret_file.as_deref().map(read_secret).transpose()?;
    let address = match settings.peer_address {
        Some(address) => SocketAddr::new(address.ip().to_canonical(), address.port()),
        None if !settings.join.is_empty() => seeds.own_address().await.ok_or_else(|| {
            let why = "no seed has an address with a route to it; to start all the same, set --peer-address";
            StartError::new("--join", &settings.join.join(","), &why)
        })?,
        None if secret.is_some() => {
            return Err(StartError("--secret-file needs --join or --peer-address".into()));
        }
        None => return Ok(None),
    };
    if address.ip().is_unspecified() {
        return Err(StartError::new(
            "--peer-address",
            &address,
            &"name the address at which peers reach this machine",
        ));
    }
    let secret = secret.ok_or_else(|| {
        StartError(format!(
            "--secret-file is required: whoever reaches {address} could read all cached files"
        ))
    })?;
    let keys = Keys::derive(&secret).map_err(|error| StartError(format!("--secret-file: {error}")))?;
    bind_peer_port(address, keys)
        .await
        .map(Some)
        .map_err(|error| StartError::new("--peer-address", &address, &error))
}

async fn bind_peer_port(wanted: SocketAddr, keys: Keys) -> io::Result<(PeerPort, TcpListener)> {
    // A port that is free for TCP may be taken for UDP.
    let mut retries = if wanted.port() == 0 { 16 } else { 0 };
    loop {
        let listener = TcpListener::bind(wanted).await?;
        let address = listener.local_addr()?;
        match UdpSocket::bind(address).await {
            Ok(socket) => {
                // Non-blocking sends are dropped until the runtime has once seen the socket writable.
                socket.writable().await?;
                return Ok((PeerPort { address, socket, keys, pool: Pool::new() }, listener));
            }
            Err(error) if retries == 0 => return Err(error),
            Err(_) => retries -= 1,
        }
    }
}

/// Reads the file given by `--secret-file`. If it is ASCII, trailing white space is ignored, since editors
/// and shells add and drop line breaks.
fn read_secret(path: &Path) -> Result<Vec<u8>, StartError> {
    let mut secret = Vec::new();
    let length = std::fs::File::open(path)
        .and_then(|file| file.take(MAX_SECRET_BYTES as u64 + 1).read_to_end(&mut secret))
        .map_err(|error| StartError::new("--secret-file", &path.display(), &error))?;
    if secret.is_ascii() {
        secret.truncate(secret.trim_ascii_end().len());
    }
    if secret.len() < MIN_SECRET_BYTES || length > MAX_SECRET_BYTES {
        return Err(StartError::new(
            "--secret-file",
            &path.display(),
            &"a secret has at least 32 bytes, and at most 64 KiB",
        ));
    }
    Ok(secret)
}

/// Raises the process's limit on file descriptors, and returns how many connections to accept. That is a
/// small share of the limit, which leaves most descriptors for pieces and outgoing connections.
fn connection_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    (getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 8).clamp(2, MAX_CONNECTIONS) as usize
}

async fn tick(node: Arc<Node>, origins: Arc<Origins>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(TICK_MS));
    // A burst of ticks after a pause would time out peers whose answers are waiting in the socket.
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        node.step(Event::Tick);
        origins.pool.close_old();
        if let Some(link) = &node.link {
            link.pool.close_old();
        }
    }
}

async fn resolve_seeds(node: Arc<Node>, mut seeds: SeedNames) {
    loop {
        let mut addresses = seeds.resolve().await;
        *node.seeds.lock() = addresses.iter().copied().filter(|seed| *seed != node.config.own.node).collect();
        addresses.retain(|seed| seed.is_ipv4() == node.config.own.node.is_ipv4());
        let pause = if addresses.is_empty() { RESOLVE_RETRY } else { RESOLVE_INTERVAL };
        node.step(Event::Seeds(addresses));
        tokio::time::sleep(pause).await;
    }
}

async fn log_membership(node: Arc<Node>) {
    let mut had_company = false;
    let mut seconds_alone = 0;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let successor = node.status().successors.first().map(|peer| peer.node);
        match successor {
            Some(successor) if !had_company => tracing::info!("joined a ring; the next node is {successor}"),
            None if had_company => tracing::warn!("lost all other nodes of the ring"),
            _ => {}
        }
        had_company = successor.is_some();
        let seeds = node.seeds.lock();
        seconds_alone = if had_company || seeds.is_empty() { 0 } else { seconds_alone + 1 };
        if seconds_alone == LONELY_SECONDS {
            let why = if seeds.iter().any(|seed| seed.is_ipv4() == node.config.own.node.is_ipv4()) {
                "they are down, UDP is blocked, or their --secret-file differs"
            } else {
                "none has the IP version of --peer-address"
            };
            tracing::warn!("no seed answers, of {seeds:?}: {why}");
        }
    }
}
