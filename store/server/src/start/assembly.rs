//! Assembles a member: first the parts that all groups share, then each group, and the listeners last, so
//! that nothing is received before it can be answered.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Instant;

use crossbeam_channel::{bounded, unbounded};
use parking_lot::Mutex;
use quorate_budget::Memory;
use quorate_protocol::NodeId;
use quorate_wal::{RealDisk, Wal};
use tokio::runtime::Handle;

use super::bootstrap::{Bootstrap, bootstrap};
use super::data_dir::{self, Opened};
use super::error::{StartError, io};
use super::files_dir;
use super::force_new;
use super::groups::{RunningGroup, StartGroup, Threads, entropy};
use super::keyspace_manager::KeyspaceManager;
use super::kinds;
use super::ports::{self, Ports};
use super::running::Node;
use super::tls;
use crate::config::{AuthToken, Config};
use crate::edge::listener::ClientPorts;
use crate::files::{self, Folder, RunningFiles};
use crate::group::Scope;
use crate::node::descriptors::{Descriptors, raise_file_limit};
use crate::node::identity::Identity;
use crate::node::jwt::Jwt;
use crate::node::level::Level;
use crate::node::log::{LogWriter, prepare_segments};
use crate::node::log_input::LogInput;
use crate::node::mailbox::{Receiver, mailbox};
use crate::node::metrics::Metrics;
use crate::node::peers::receiver;
use crate::node::peers::registry::{Local, Peers};
use crate::node::peers::stream::PeerTls;
use crate::node::readiness::Readiness;
use crate::node::stop_signal::{StopReason, StopSignal};
use crate::node::threads::ThreadBudget;
use crate::node::{KeyspacesInput, NodeContext};
use crate::replica::consensus::Core;

/// Starts a member whose groups run this protocol.
pub fn start<C: Core>(config: Config) -> Result<Node, StartError> {
    assemble(config, C::NAME, RunningGroup::start::<C>)
}

fn assemble(config: Config, protocol: &'static str, start_group: StartGroup) -> Result<Node, StartError> {
    // Raise the limit before the states of all groups are opened.
    raise_file_limit();
    let signer = signer(&config)?;
    // A member that has to ask others does so before they can reach it.
    let asked = (!config.has_run()).then(|| first_bootstrap(&config, protocol)).transpose()?;
    let peer_tls = tls::for_peers(&config)?;
    let Ports { runtime, clients, peers, handshakes } = Ports::bind(&config)?;
    let found = asked.map_or_else(|| bootstrap(&config, protocol), Ok)?;
    let (Opened { identity, wal, groups, promises, .. }, folder) = open_disks(&config, protocol, found)?;
    let files_runtime =
        files::runtime(&config).map_err(io("cannot start the threads of the object store"))?;

    let level = Arc::new(Level::new(wal.level()));
    let (node, inputs) = context(config, protocol, identity, level, signer, peer_tls, runtime.handle());
    let mut threads = Threads { list: Vec::new(), member: node.config.name.clone() };
    let mut found = groups.into_iter();
    let first = found.next().expect("the first group is always there");
    let (replica, store, recovered) = first.into_replica(&node, None);
    let (cluster, service) = kinds::keyspace(Scope::Cluster, &replica, store)?;
    let first = start_group(replica, recovered, service, false);
    start_log(&mut threads, &node, wal, inputs.log);
    cluster.update_links();
    let files = RunningFiles::start(&cluster, files_runtime, folder, entropy);
    let (ports, opener, edge_threads) = ClientPorts::open(&cluster, runtime.handle(), clients);
    edge_threads.into_iter().for_each(|work| threads.spawn("edge", work));
    let groups = Arc::new(Mutex::new(vec![first]));
    let mut manager = KeyspaceManager::new(
        (&cluster, &files.buckets),
        found,
        promises,
        &groups,
        start_group,
        opener,
        handshakes,
    );
    manager.follow_or_fail();
    let peer_addresses = listen_to_peers(&mut threads, &node, peers);
    let manager = std::thread::Builder::new()
        .name(format!("keyspaces {}", node.config.name))
        .spawn(move || manager.run(&inputs.keyspaces));
    Ok(Node {
        node,
        cluster,
        groups,
        files,
        runtime: Some(runtime),
        clients: Some(ports),
        threads: threads.list,
        manager: Some(manager.expect("the system has room for a thread")),
        stop_reasons: inputs.stop_reasons,
        peer_addresses,
    })
}

fn first_bootstrap(config: &Config, protocol: &str) -> Result<Bootstrap, StartError> {
    // Check the ports first, or a member that is started twice would be told that it has lost its disk.
    ports::check(config)?;
    bootstrap(config, protocol)
}

fn signer(config: &Config) -> Result<Option<Arc<Jwt>>, StartError> {
    Ok(match &config.auth_token {
        AuthToken::Simple => None,
        AuthToken::Jwt(options) => Some(Arc::new(Jwt::load(options)?)),
    })
}

/// The receivers for the inputs of a member's threads.
struct Inputs {
    log: Receiver<LogInput>,
    keyspaces: Receiver<KeyspacesInput>,
    stop_reasons: crossbeam_channel::Receiver<StopReason>,
}

/// Creates the context that all groups share.
fn context(
    config: Config,
    protocol: &'static str,
    identity: Identity,
    level: Arc<Level>,
    signer: Option<Arc<Jwt>>,
    peer_tls: PeerTls,
    runtime: &Handle,
) -> (Arc<NodeContext>, Inputs) {
    let (cluster, member) = (identity.cluster, NodeId(identity.member));
    let local =
        Local { protocol, cluster, node: member, incarnation: incarnation(), level: Arc::clone(&level) };
    let ((log, log_inputs), (keyspaces, keyspaces_inputs)) = (mailbox(), mailbox());
    let (reasons, stop_reasons) = unbounded();
    let known_groups = Arc::default();
    let descriptors = Descriptors::of_process(&config);
    let memory = Some(config.files.limits.request_memory_bytes)
        .filter(|bytes| *bytes > 0)
        .map_or_else(Memory::default, Memory::new);
    let metrics = Metrics::new(config.has_extensive_metrics);
    let node = Arc::new(NodeContext {
        peers: Arc::new(Peers::new(
            local,
            Arc::clone(&known_groups),
            peer_tls,
            config.snapshot_rate_bytes,
            Arc::clone(&descriptors.peers),
        )),
        threads: ThreadBudget::new(config.nodes_in_process),
        config,
        identity,
        level,
        signer,
        runtime: runtime.clone(),
        groups: known_groups,
        log,
        keyspaces,
        metrics,
        stop_signal: StopSignal::new(reasons),
        readiness: Readiness::default(),
        shutdown: Arc::default(),
        descriptors,
        memory,
        waiting_replicas: 0.into(),
        started: Instant::now(),
    });
    (node, Inputs { log: log_inputs, keyspaces: keyspaces_inputs, stop_reasons })
}

/// Opens the data directory and the folder of the blocks, which must belong together.
fn open_disks(
    config: &Config,
    protocol: &'static str,
    found: Bootstrap,
) -> Result<(Opened, Folder), StartError> {
    files_dir::check_before_founding(config, &found)?;
    let opened = open_data(config, protocol, found)?;
    files_dir::open(config, &opened).map(|folder| (opened, folder))
}

/// Opens the data directory, after applying `--force-new-cluster` if it is set.
fn open_data(config: &Config, protocol: &'static str, found: Bootstrap) -> Result<Opened, StartError> {
    let has_run = matches!(found, Bootstrap::Restart(_));
    let opened = data_dir::open(config, protocol, found)?;
    if !config.force_new_cluster || !has_run {
        return Ok(opened);
    }
    let identity = opened.identity;
    force_new::make_only_member(config, opened)?;
    data_dir::open(config, protocol, Bootstrap::Restart(identity))
}

/// Starts the log's thread, and the one that prepares its segments.
fn start_log(threads: &mut Threads, node: &Arc<NodeContext>, wal: Wal<RealDisk>, inputs: Receiver<LogInput>) {
    let (prepare, requested) = bounded(1);
    let (preparer, context) = (wal.preparer(), Arc::clone(node));
    threads.spawn("prepare", move || prepare_segments(&context, &preparer, &requested));
    let log = LogWriter::new(Arc::clone(node), wal, inputs, prepare);
    threads.spawn("log", move || log.run());
}

/// Starts a thread for each listener. Returns the addresses they are bound to.
fn listen_to_peers(
    threads: &mut Threads,
    node: &Arc<NodeContext>,
    listeners: Vec<TcpListener>,
) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for listener in listeners {
        addresses.extend(listener.local_addr());
        let peers = Arc::clone(&node.peers);
        threads.spawn("from-peers", move || receiver::listen(&peers, &listener));
    }
    addresses
}

/// Returns a number that grows with every start: the time, in milliseconds.
fn incarnation() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(1, |since| since.as_millis() as u64)
}
