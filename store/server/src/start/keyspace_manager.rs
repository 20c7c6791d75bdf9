//! Carries out the actions that [`Replicas`] and the [`Balancer`] derive from the directory, and opens the
//! ports of keyspaces.
//!
//! A member has replicas of some keyspaces. For all others it knows the members that have one, and passes
//! clients on to them.
//!
//! A replica's state is deleted only when the replicated directory says that its group is deleted, or that
//! its move has settled.
//!
//! The state of an idle keyspace stays open: that takes 0.2 MB of memory, and opening it would make the first
//! request slow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_group::cluster::{Action, Balancer, Cluster, Origin, Replicas, Stored};
use quorate_kv::{Command, Directory, GroupKind, Keyspace, KeyspaceChange};
use quorate_protocol::{Index, NodeId, Recovered};
use quorate_storage::StorageError;
use rustix::io::Errno;
use tokio::task::{AbortHandle, JoinHandle};

use super::data_dir::{self, OpenedGroup};
use super::error::StartError;
use super::groups::{RunningGroups, StartGroup};
use super::kinds;
use super::ports::bind_keyspace;
use super::waiting::Waiting;
use crate::edge::listener::PortOpener;
use crate::edge::tls::Handshakes;
use crate::files::BucketReplicas;
use crate::group::Group;
use crate::group::routes::RemoteKeyspace;
use crate::node::groups::{FIRST_GROUP, GroupId};
use crate::node::log_input::LogInput;
use crate::node::mailbox::Receiver;
use crate::node::{KeyspacesInput, Shortage};
use crate::replica::consensus::run_clock;
use crate::replica::ticks::TICK;

/// The delay between two attempts to open a port that was in use.
const PORT_INTERVAL: Duration = Duration::from_secs(5);

/// The delay after a failed read of the directory. Also how long to wait for the log before checking whether
/// the member must stop.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The port of a keyspace (0 for none), and its listeners.
struct Port {
    id: GroupId,
    port: u16,
    listeners: Vec<AbortHandle>,
}

pub struct KeyspaceManager {
    cluster: Arc<Group>,
    buckets: Arc<BucketReplicas>,
    groups: RunningGroups,
    start_group: StartGroup,
    replicas: Replicas,
    balancer: Balancer,
    directory: Arc<Directory>,
    /// Groups that were found in the data directory and are not started yet.
    found: BTreeMap<GroupId, OpenedGroup>,
    waiting: Waiting,
    /// The promises of replicas that have left this member.
    promises: BTreeMap<GroupId, Recovered>,
    /// The ports of all keyspaces, by name.
    ports: BTreeMap<String, Port>,
    opener: PortOpener,
    handshakes: Option<Arc<Handshakes>>,
    /// The last change of the directory that was proposed here.
    proposal: Option<JoinHandle<()>>,
    /// The thread that generates ticks for all these groups has been started.
    has_clock: bool,
}

impl KeyspaceManager {
    pub fn new(
        (cluster, buckets): (&Arc<Group>, &Arc<BucketReplicas>),
        found: impl Iterator<Item = OpenedGroup>,
        promises: BTreeMap<GroupId, Recovered>,
        groups: &RunningGroups,
        start_group: StartGroup,
        opener: PortOpener,
        handshakes: Option<Arc<Handshakes>>,
    ) -> Self {
        let found: BTreeMap<_, _> = found.map(|group| (group.id, group)).collect();
        let stored = found.values().map(|group| (group.id, Stored::of(&group.recovered, true)));
        cluster.node.threads.measure();
        cluster.node.descriptors.set_of_groups(found.len());
        KeyspaceManager {
            cluster: Arc::clone(cluster),
            buckets: Arc::clone(buckets),
            groups: Arc::clone(groups),
            start_group,
            replicas: Replicas::new(
                NodeId(cluster.member()),
                stored.chain(promises.keys().map(|id| (*id, Stored::Promises))),
            ),
            balancer: Balancer::default(),
            directory: Arc::default(),
            found,
            waiting: Waiting::default(),
            promises,
            ports: BTreeMap::new(),
            opener,
            handshakes,
            proposal: None,
            has_clock: false,
        }
    }

    /// Runs until told to stop. A failure of the disk stops the member.
    pub fn run(mut self, inputs: &Receiver<KeyspacesInput>) {
        let mut taken = Vec::new();
        let (mut next_balance, mut next_port) = (Instant::now(), Instant::now());
        loop {
            inputs.take_all(&mut taken, (!self.directory.is_empty()).then(|| next_balance.min(next_port)));
            let (has_changed, mut has_caught_up) = (!taken.is_empty(), false);
            for input in taken.drain(..) {
                match input {
                    KeyspacesInput::Directory | KeyspacesInput::Members => {}
                    KeyspacesInput::Read { is_confirmed } => self.replicas.end_read(is_confirmed),
                    KeyspacesInput::CaughtUp => {
                        self.replicas.set_caught_up();
                        has_caught_up = true;
                    }
                    KeyspacesInput::Stop => return,
                }
            }
            if has_changed || Instant::now() >= next_port {
                next_port = Instant::now() + PORT_INTERVAL;
                if !self.follow_or_fail() {
                    return;
                }
            }
            if has_caught_up {
                // Become ready only now, or clients would be told that their keyspace does not exist.
                self.cluster.node.readiness.set();
            }
            if has_changed || Instant::now() >= next_balance {
                next_balance = Instant::now() + self.balance();
            }
        }
    }

    /// Brings replicas, routes and ports in line with the directory. Returns false if the disk has failed,
    /// which stops the member.
    ///
    /// The first call resumes the replicas on the disk. It comes before the member listens to its peers,
    /// since they pass calls on as soon as they are connected.
    pub fn follow_or_fail(&mut self) -> bool {
        self.follow().map_err(|error| self.cluster.node.stop_signal.fail(error.to_string())).is_ok()
    }

    fn follow(&mut self) -> Result<(), StartError> {
        let (cluster, own) = (Arc::clone(&self.cluster), self.cluster.member());
        let meta = cluster.state.read().meta().clone();
        let Some(directory) = meta.directory else { return Ok(()) };
        self.directory = Arc::clone(&directory);
        let is_deleted = |name: &String, port: &mut Port| {
            directory.get(name).is_none_or(|keyspace| keyspace.id != port.id)
        };
        for (name, port) in self.ports.extract_if(.., is_deleted) {
            port.listeners.iter().for_each(AbortHandle::abort);
            cluster.keyspaces.set_elsewhere(&name, None);
            tracing::info!(keyspace = name, "deleted");
        }
        // Redirect clients before a local replica stops, and serve them here only after it has started.
        let (here, remote): (Vec<_>, Vec<_>) = directory
            .of_kind(GroupKind::Keyspace)
            .partition(|(_, keyspace)| keyspace.serving().any(|id| id == own));
        for (name, keyspace) in remote {
            cluster
                .keyspaces
                .set_elsewhere(name, Some(elsewhere(name, keyspace.id, keyspace.serving().collect(), own)));
        }
        let names: BTreeMap<GroupId, _> =
            directory.iter().map(|(name, keyspace)| (keyspace.id, (name, keyspace))).collect();
        for (id, action) in
            self.replicas.follow(&directory, Index(meta.applied_index), meta.members.is_removed(own))
        {
            match action {
                Action::Start(origin) => self.waiting.insert(id, origin),
                Action::Retarget => _ = cluster.other(id).inspect(|replica| replica.update_target()),
                Action::Suspend(is_suspended) => {
                    self.waiting.suspend(id, is_suspended);
                    cluster.other(id).inspect(|replica| replica.orderer().suspend(is_suspended));
                }
                Action::Leave => self.leave(names[&id].0, id)?,
                Action::Delete => self.delete(id)?,
            }
        }
        self.start_waiting(&names)?;
        for (name, keyspace) in here {
            let others =
                || elsewhere(name, keyspace.id, keyspace.serving().filter(|id| *id != own).collect(), own);
            cluster.keyspaces.set_elsewhere(name, self.waiting.contains(keyspace.id).then(others));
        }
        directory
            .of_kind(GroupKind::Keyspace)
            .for_each(|(name, keyspace)| self.apply_settings(name, keyspace));
        self.count_descriptors();
        cluster.object_store().inspect(|store| store.files.on_directory());
        if self.replicas.begin_read() {
            self.cluster.node.runtime.spawn(async move {
                let is_confirmed = cluster.confirm_read().await.is_ok();
                if !is_confirmed {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                cluster.node.keyspaces.send(KeyspacesInput::Read { is_confirmed });
            });
        }
        Ok(())
    }

    /// Starts as many replicas as there is room for.
    fn start_waiting(&mut self, names: &BTreeMap<GroupId, (&str, &Keyspace)>) -> Result<(), StartError> {
        let (node, own) = (Arc::clone(&self.cluster.node), NodeId(self.cluster.member()));
        let (mut leaders, mut shortage) = (None, None);
        for (at, (id, origin)) in self.waiting.startable().into_iter().enumerate() {
            // Other processes may have taken threads since they were last measured.
            if at == 0 || !node.threads.has_room_for_replica() {
                node.threads.measure();
            }
            if !node.threads.has_room_for_replica() {
                shortage = Some(Shortage::Threads);
                break;
            }
            self.count_descriptors();
            let is_open = origin == Origin::Stored;
            if !is_open && !node.descriptors.has_room(1) {
                shortage = Some(Shortage::Descriptors);
                continue;
            }
            let leaders = leaders.get_or_insert_with(|| self.in_cluster(|cluster, _| cluster.leaders()));
            match self.start(names[&id], origin, leaders.get(&id) == Some(&own)) {
                Ok(()) => self.waiting.remove(id),
                Err(error) if !is_open && is_out_of_descriptors(&error) => {
                    shortage = Some(Shortage::Descriptors)
                }
                Err(error) => return Err(error),
            }
        }
        if shortage.is_none() && node.threads.is_near_limit() {
            node.threads.measure();
        }
        self.waiting.log(shortage);
        node.waiting_replicas.store(self.waiting.count(), Ordering::Relaxed);
        Ok(())
    }

    /// Updates the count of open descriptors. Each state is a file, and each port of a keyspace a socket.
    fn count_descriptors(&self) {
        let listeners: usize = self.ports.values().map(|port| port.listeners.len()).sum();
        let states = self.cluster.others.read().len() + self.found.len();
        self.cluster.node.descriptors.set_of_groups(states + listeners);
    }

    fn start(
        &mut self,
        (name, keyspace): (&str, &Keyspace),
        origin: Origin,
        begins: bool,
    ) -> Result<(), StartError> {
        let (node, first, id) = (&self.cluster.node, &self.cluster.replica, keyspace.id);
        let found = self.found.remove(&id).filter(|_| origin == Origin::Stored);
        let opened = match (found, origin) {
            (Some(opened), _) => opened,
            (None, Origin::Founding(members)) => data_dir::create_keyspace(&node.config, id, Some(&members))?,
            (None, _) => data_dir::create_keyspace(&node.config, id, None)?,
        };
        let (replica, store, recovered) = opened.into_replica(node, Some(first));
        let service = kinds::listed(&self.cluster, &self.buckets, name, keyspace, &replica, store)?;
        let running = (self.start_group)(
            Arc::clone(&replica),
            self.promises.remove(&id).unwrap_or(recovered),
            service,
            begins,
        );
        node.threads.take(running.thread_count());
        self.groups.lock().push(running);
        first.others.write().insert(id, Arc::clone(&replica));
        replica.update_target();
        if !std::mem::replace(&mut self.has_clock, true) {
            let (first, name) = (Arc::clone(first), format!("clock {}", node.config.name));
            // The thread ends with the member.
            let clock = std::thread::Builder::new().name(name).spawn(move || run_clock(&first));
            clock.expect("the system has room for a thread");
        }
        tracing::info!(keyspace = name, group = id, "serving");
        Ok(())
    }

    fn apply_settings(&mut self, name: &str, keyspace: &Keyspace) {
        let new = || Port { id: keyspace.id, port: 0, listeners: Vec::new() };
        let known = self.ports.entry(name.to_owned()).or_insert_with(new);
        let (config, settings) = (&self.cluster.node.config, keyspace.settings);
        if let Some(group) = self.cluster.keyspaces.get(name) {
            group.capacity.set_limit(config.keyspace_quota_bytes(settings.quota_bytes));
            group.write_limit.set(settings.writes_per_second);
        }
        if known.port == settings.port {
            return;
        }
        known.listeners.drain(..).for_each(|listener| listener.abort());
        known.port = 0;
        if settings.port == 0 {
            return;
        }
        let _entered = self.cluster.node.runtime.enter();
        match bind_keyspace(config, settings.port, self.handshakes.as_ref()) {
            Ok(ports) => {
                let open = |port| self.opener.open(name, keyspace.id, port);
                (known.port, known.listeners) = (settings.port, ports.into_iter().filter_map(open).collect());
            }
            // Opening the port is retried later.
            Err(error) => tracing::warn!(keyspace = name, "{error}"),
        }
    }

    fn delete(&mut self, id: GroupId) -> Result<(), StartError> {
        self.end(id);
        self.promises.remove(&id);
        self.cluster.node.log.send(LogInput::Forget(id));
        data_dir::remove_state(&data_dir::files(&self.cluster.node.config, id))
    }

    fn leave(&mut self, name: &str, id: GroupId) -> Result<(), StartError> {
        self.end(id);
        tracing::info!(keyspace = name, group = id, "other members have it now");
        let (node, (kept, promises)) = (&self.cluster.node, crossbeam_channel::bounded(1));
        node.log.send(LogInput::Leave { group: id, kept });
        while !node.stop_signal.has_failed() {
            if let Ok(promises) = promises.recv_timeout(RETRY_INTERVAL) {
                self.promises.insert(id, promises);
                // Remove the state last: a log without its state would have to be repaired.
                return data_dir::remove_state(&data_dir::files(&node.config, id));
            }
        }
        Ok(())
    }

    /// Stops the replica of a group, whether it runs or was only opened.
    fn end(&mut self, id: GroupId) {
        self.found.remove(&id);
        self.waiting.remove(id);
        self.cluster.keyspaces.remove(id);
        self.cluster.others.write().remove(&id);
        let Some(mut running) = self.groups.lock().extract_if(.., |running| running.replica.id == id).next()
        else {
            return;
        };
        running.replica.fail_requests();
        running.stop();
        self.cluster.node.threads.give_back(running.thread_count());
        running.join();
        self.cluster.node.groups.remove(id);
        running.replica.update_links();
    }

    fn in_cluster<T>(&mut self, act: impl FnOnce(&Cluster<'_>, &mut Balancer) -> T) -> T {
        let first = &self.cluster;
        let leads = |id| match id {
            FIRST_GROUP => first.leadership.is_leader(),
            id => first.other(id).is_some_and(|replica| replica.leadership.is_leader()),
        };
        let cluster = Cluster {
            own: NodeId(first.member()),
            members: &first.view.table(),
            directory: &self.directory,
            is_connected: &|peer| first.node.peers.is_connected(peer),
            leads: &leads,
        };
        act(&cluster, &mut self.balancer)
    }

    /// Runs the balancer and carries out its moves. Returns the delay until the next run.
    fn balance(&mut self) -> Duration {
        let now = self.cluster.node.now_ms() / TICK.as_millis() as u64;
        let moves = self.in_cluster(|cluster, balancer| balancer.balance(cluster, now));
        let settled = self.replicas.settled(|id| self.cluster.other(id)?.view.settled());
        if let Some(report) = settled {
            self.propose(report);
        } else if !moves.replicas.is_empty() {
            tracing::info!(keyspaces = moves.replicas.len(), "replicas of keyspaces are moved");
            self.propose(KeyspaceChange::Place(moves.replicas));
        }
        // A group takes no writes during a transfer, and one to a member that hangs lasts an election
        // timeout.
        for (id, to) in
            moves.leaderships.into_iter().filter(|(_, to)| !self.cluster.node.peers.is_silent(*to))
        {
            tracing::info!(group = id, "the leadership goes to member {:x}", to.0);
            self.cluster.other(id).inspect(|replica| replica.orderer().transfer_leadership(to));
        }
        TICK * moves.wait_ticks as u32
    }

    /// Proposes a change of the directory, unless one is in flight. Its effect arrives with the next
    /// directory.
    fn propose(&mut self, change: KeyspaceChange) {
        if self.proposal.as_ref().is_some_and(|last| !last.is_finished()) {
            return;
        }
        let cluster = Arc::clone(&self.cluster);
        self.proposal = Some(self.cluster.node.runtime.spawn(async move {
            let proposed = cluster.propose_as_node(&Command::Keyspace(change)).await;
            if let Err(error) = proposed.and_then(|applied| applied.outcome.map_err(ApiError::from)) {
                tracing::warn!("replicas of keyspaces are moved later: {}", error.text());
            }
        }));
    }
}

/// Returns true if a new state could not be created although the budget had room: the system as a whole has a
/// limit, too.
fn is_out_of_descriptors(error: &StartError) -> bool {
    let (StartError::State(StorageError::Io { source: error, .. }) | StartError::Io { error, .. }) = error
    else {
        return false;
    };
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Describes a keyspace that other members serve. Their order is rotated by member and group, to spread the
/// load.
fn elsewhere(name: &str, id: GroupId, mut members: Vec<u64>, own: u64) -> RemoteKeyspace {
    if !members.is_empty() {
        let turn = own.wrapping_add(u64::from(id)) % members.len() as u64;
        members.rotate_left(turn as usize);
    }
    RemoteKeyspace { id, name: name.to_owned(), members: members.into_iter().map(NodeId).collect() }
}
