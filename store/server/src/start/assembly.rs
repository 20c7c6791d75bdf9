//! Assembles a member. The parts that all groups share are built first, then each group, and the listeners
//! last. So nothing is received before it can be answered.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Instant;

use crossbeam_channel::{bounded, unbounded};
use parking_lot::Mutex;
use quorate_budget::Memory;
use quorate_protocol::{EntryKind, NodeId, Recovered};
use quorate_wal::{RealDisk, Wal};
use tokio::runtime::Handle;

use super::bootstrap::{Bootstrap, bootstrap};
use super::data_dir::{self, Opened};
use super::error::{StartError, io};
use super::files_dir;
use super::force_new;
use super::groups::{RunningGroup, StartGroup, Threads};
use super::one_time_flags;
use super::ports::Ports;
use super::replica_manager::ReplicaManager;
use super::running::Node;
use super::services::Services;
use super::tls;
use quorate_admin::Registry;
use quorate_config::Config;
use quorate_keyspace::request::decode_request;
use quorate_kv::{Command, DEFAULT_KEYSPACE, Directory, DirectoryChange, GroupKind, GroupSettings, State};
use quorate_node::Cluster;
use quorate_node::cluster::{Hosted, NewReplica};
use quorate_node::descriptors::{Descriptors, raise_file_limit};
use quorate_node::identity::Identity;
use quorate_node::known_disks::KnownDisks;
use quorate_node::known_spans::KnownSpans;
use quorate_node::level::Level;
use quorate_node::log::{LogWriter, prepare_segments};
use quorate_node::log_input::LogInput;
use quorate_node::mailbox::{Receiver, mailbox};
use quorate_node::memory::Accounts;
use quorate_node::metrics::Metrics;
use quorate_node::peers::names::MemberNames;
use quorate_node::peers::receiver;
use quorate_node::peers::registry::{Local, Peers};
use quorate_node::peers::stream::PeerTls;
use quorate_node::pools::Pools;
use quorate_node::ports::{ClientPorts, Listener, check_free};
use quorate_node::readiness::Readiness;
use quorate_node::removal::Removal;
use quorate_node::replica::consensus::Core;
use quorate_node::stop_signal::{StopReason, StopSignal};
use quorate_node::volumes::{self, Folders, RunningVolumes};
use quorate_node::workers::Workers;
use quorate_node::{ManagerInput, NodeContext};
use quorate_storage::{StorageError, Store};

/// Starts a member whose groups run the consensus protocol `C`.
pub fn start<C: Core>(config: Config, registry: &'static Registry) -> Result<Node, StartError> {
    assemble(config, registry, C::NAME, RunningGroup::start::<C>)
}

fn assemble(
    config: Config,
    registry: &'static Registry,
    protocol: &'static str,
    start_group: StartGroup,
) -> Result<Node, StartError> {
    // Raise the limit on open files first, because the state of every group needs a file descriptor.
    raise_file_limit();
    let services = Services::new(registry, &config)?;
    let listeners = services.listeners(&config);
    // A new member finds its identity before binding its ports, so no peer can connect while it has none.
    let asked = (!config.has_run()).then(|| first_bootstrap(&config, protocol, &listeners)).transpose()?;
    let peer_tls = tls::for_peers(&config)?;
    let Ports { runtime, clients, peers, binder } = Ports::bind(&config, &listeners)?;
    let found = asked.map_or_else(|| bootstrap(&config, protocol), Ok)?;
    let (Opened { identity, wal, groups, unread, promises, .. }, folder) =
        open_disks(&config, &services, protocol, found)?;
    let files_runtime = volumes::runtime(&config).map_err(io("cannot start the threads of the volumes"))?;
    let (node, inputs) = context(config, protocol, identity, &wal, peer_tls, runtime.handle())?;

    let mut threads = Threads { list: Vec::new(), member: node.config.name.clone() };
    let mut found = groups.into_iter();
    let first = found.next().expect("the first group is always there");
    let (replica, store, recovered) = first.into_replica(&node, None);
    let cluster = Cluster::new(&replica);
    cluster.presume_outdated(outdated_after(store.meta().applied_index, &recovered));
    let volumes = RunningVolumes::new(&cluster, files_runtime, folder);
    services.build(&cluster);
    let hosted = host_first_group(&cluster, store).inspect_err(|_| cluster.stop())?;
    let is_early = is_early_candidate(NodeId(cluster.member()), &recovered);
    let first = start_group(&cluster, replica, recovered, hosted, is_early);
    start_log(&mut threads, &node, wal, inputs.log);
    cluster.first.update_links();
    cluster.serve_peers();
    volumes.start();

    let (ports, opener) = ClientPorts::new(&node, binder);
    for (service, ports) in cluster.services().into_iter().zip(clients) {
        service.start(ports, &opener).into_iter().for_each(|(name, work)| threads.spawn(name, work));
    }
    start_workers(&mut threads, &cluster);
    let groups = Arc::new(Mutex::new(vec![first]));
    let mut manager = ReplicaManager::new(&cluster, found, unread, promises, &groups, start_group);
    manager.follow_or_fail();
    let peer_addresses = listen_to_peers(&mut threads, &node, peers);
    let manager = start_manager(&node, manager, inputs.manager);
    Ok(Node {
        node,
        cluster,
        groups,
        volumes,
        runtime: Some(runtime),
        clients: Some(ports),
        threads: threads.list,
        manager: Some(manager),
        stop_reasons: inputs.stop_reasons,
        peer_addresses,
    })
}

/// Returns the members that the first group's log records as outdated after the entry `applied`.
fn outdated_after(applied: u64, log: &Recovered) -> BTreeSet<u64> {
    let mut directory = Directory::default();
    for entry in log.entries.iter().filter(|it| it.kind == EntryKind::Command && it.id.index.0 > applied) {
        if let Ok(Command::Keyspace(change)) = decode_request(entry.data.clone()).map(|it| it.command)
            && matches!(change, DirectoryChange::Outdated { .. } | DirectoryChange::UpToDate { .. })
        {
            let _ = directory.change(&change, &[]);
        }
    }
    directory.outdated().keys().copied().collect()
}

/// Returns true if this member should campaign in the first group as soon as it has restarted. Only the first
/// voter does so. That saves an election timeout if all members were down; if the other members still have a
/// leader, they keep it.
fn is_early_candidate(own: NodeId, recovered: &Recovered) -> bool {
    recovered.promised.round > 0
        && matches!(recovered.membership.voters().nodes(), [first, _, ..] if *first == own)
}

/// Starts the host of the first group, which is the default keyspace.
fn host_first_group(cluster: &Cluster, store: State<Store>) -> Result<Hosted, StorageError> {
    let service = cluster.service(GroupKind::Keyspace).expect("a kind with consensus has a service");
    let settings = GroupSettings::default();
    service.start_replica(NewReplica { name: DEFAULT_KEYSPACE, settings, replica: &cluster.first, store })
}

fn first_bootstrap(
    config: &Config,
    protocol: &str,
    listeners: &[Vec<Listener>],
) -> Result<Bootstrap, StartError> {
    // Check the ports first. If a running member is started a second time with another data directory, the
    // error should be that its ports are in use, not that it has lost its disk.
    check_free(config, &listeners.concat())?;
    bootstrap(config, protocol)
}

/// The receivers for the inputs of a member's threads.
struct Inputs {
    log: Receiver<LogInput>,
    manager: Receiver<ManagerInput>,
    stop_reasons: crossbeam_channel::Receiver<StopReason>,
}

/// Creates the context that all groups share.
fn context(
    config: Config,
    protocol: &'static str,
    identity: Identity,
    wal: &Wal<RealDisk>,
    peer_tls: PeerTls,
    runtime: &Handle,
) -> Result<(Arc<NodeContext>, Inputs), StartError> {
    let ((log, log_inputs), (manager, manager_inputs)) = (mailbox(), mailbox());
    let (reasons, stop_reasons) = unbounded();
    let stop_signal = Arc::new(StopSignal::new(reasons));
    let local = local(&config, protocol, identity, wal, &stop_signal)?;
    let level = Arc::clone(&local.level);
    let known_groups = Arc::default();
    let descriptors = Descriptors::of_process(&config);
    let memory = Memory::new(config.request_memory_bytes());
    let node = Arc::new(NodeContext {
        peers: Arc::new(Peers::new(
            local,
            Arc::clone(&known_groups),
            MemberNames::new(&config),
            peer_tls,
            config.snapshot_rate_bytes,
            Arc::clone(&descriptors.peers),
        )),
        removal: Removal::read(&config.data_dir).map_err(io("cannot look for the record of a removal"))?,
        pools: Pools::start(&config).map_err(io("cannot start the threads of the replicas"))?,
        accounts: Accounts::new(&config),
        config,
        identity,
        level,
        runtime: runtime.clone(),
        groups: known_groups,
        log,
        manager,
        disk_limits: Arc::default(),
        disk_watch: Default::default(),
        metrics: Metrics::default(),
        workers: Workers::default(),
        events: Default::default(),
        tenants: Arc::default(),
        stop_signal,
        readiness: Readiness::default(),
        shutdown: Arc::default(),
        descriptors,
        memory,
        waiting_replicas: 0.into(),
        unread_replicas: 0.into(),
        clock_lead: Default::default(),
        started: Instant::now(),
    });
    Ok((node, Inputs { log: log_inputs, manager: manager_inputs, stop_reasons }))
}

/// Returns what this member tells its peers about itself.
fn local(
    config: &Config,
    protocol: &'static str,
    identity: Identity,
    wal: &Wal<RealDisk>,
    stop_signal: &Arc<StopSignal>,
) -> Result<Local, StartError> {
    let disks =
        KnownDisks::open(&config.data_dir, identity).map_err(io("cannot read the disk's identity"))?;
    let spans = KnownSpans::open(&config.data_dir, NodeId(identity.member), wal.position().sequence)
        .map_err(io(format!("cannot use the data directory {}", config.data_dir.display())))?;
    Ok(Local {
        protocol,
        cluster: identity.cluster,
        node: NodeId(identity.member),
        incarnation: incarnation(),
        level: Arc::new(Level::new(wal.level())),
        disks: Arc::new(disks),
        spans: Arc::new(spans),
        stop_signal: Arc::clone(stop_signal),
    })
}

/// Opens the data directory and the folder of the blocks, which must belong together.
fn open_disks(
    config: &Config,
    services: &Services,
    protocol: &'static str,
    found: Bootstrap,
) -> Result<(Opened, Folders), StartError> {
    one_time_flags::check(config)?;
    files_dir::check_before_founding(config, &found)?;
    let opened = open_data(config, services, protocol, found)?;
    let folders = files_dir::open(config, &opened)?;
    one_time_flags::record(config)?;
    Ok((opened, folders))
}

/// Opens the data directory, after applying `--force-new-cluster` if it is set.
fn open_data(
    config: &Config,
    services: &Services,
    protocol: &'static str,
    found: Bootstrap,
) -> Result<Opened, StartError> {
    let has_run = matches!(found, Bootstrap::Restart(_));
    let opened = data_dir::open(config, protocol, found)?;
    let forget_refusals = || {
        Removal::forget(&config.data_dir).map_err(io("cannot delete the record of an earlier removal"))?;
        KnownSpans::forget(&config.data_dir).map_err(io("cannot delete the file `spans`"))
    };
    if !has_run {
        forget_refusals()?;
    }
    if !config.force_new_cluster || !has_run {
        return Ok(opened);
    }
    let identity = opened.identity;
    force_new::force(config, services, opened)?;
    forget_refusals()?;
    data_dir::open(config, protocol, Bootstrap::Restart(identity))
}

fn start_manager(
    node: &NodeContext,
    manager: ReplicaManager,
    inputs: Receiver<ManagerInput>,
) -> std::thread::JoinHandle<()> {
    let builder = std::thread::Builder::new().name(format!("replicas {}", node.config.name));
    builder.spawn(move || manager.run(&inputs)).expect("the system has room for a thread")
}

/// Starts the thread that writes the log, and the thread that prepares the log's segments.
fn start_log(threads: &mut Threads, node: &Arc<NodeContext>, wal: Wal<RealDisk>, inputs: Receiver<LogInput>) {
    let (prepare, requested) = bounded(1);
    let (preparer, context) = (wal.preparer(), Arc::clone(node));
    threads.spawn("prepare", move || prepare_segments(&context, &preparer, &requested));
    let log = LogWriter::new(Arc::clone(node), wal, inputs, prepare);
    threads.spawn("log", move || log.run());
}

/// Starts the cluster's own background tasks, and the failure detector.
fn start_workers(threads: &mut Threads, cluster: &Arc<Cluster>) {
    let node = &cluster.node;
    cluster.workers().into_iter().for_each(|worker| _ = node.workers.spawn(&node.runtime, worker));
    let cluster = Arc::clone(cluster);
    threads.spawn("detector", move || cluster.detect_failures());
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
