//! Starts and ends the groups of keyspaces as the directory says, and opens their ports.
//!
//! The directory is replicated in the first group, and its changes arrive here. A node has replicas of some keyspaces. For all
//! others it knows the members that have one, and passes clients on to them. Who should have replicas, and who should lead, is the
//! [`balancer`](super::balancer)'s business.
//!
//! A replica that ends leaves its promises in the log. The member has the same id when it gets a replica again, and the group may
//! still count what it said then. An id for each replica would do, too, but every message would need a translation.
//!
//! The state of an idle keyspace stays open: that takes 0.2 MB of memory, and opening it would make the first request slow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::{Directory, Keyspace};
use quorate_protocol::{Ballot, Membership, NodeId, Recovered};
use tokio::task::AbortHandle;

use super::balancer::Balancer;
use super::data_dir::{self, OpenedGroup};
use super::error::StartError;
use super::groups::{RunningGroup, RunningGroups};
use super::ports::bind_keyspace;
use crate::edge::listener::PortOpener;
use crate::edge::tls::Handshakes;
use crate::group::consensus::{Core, run_clock};
use crate::group::keyspaces::RemoteKeyspace;
use crate::group::{Group, GroupData, Scope, StateFiles};
use crate::node::KeyspacesInput;
use crate::node::groups::GroupId;
use crate::node::log_input::LogInput;
use crate::node::mailbox::Receiver;

/// Between two attempts to open a port that was in use.
const PORT_INTERVAL: Duration = Duration::from_secs(5);

/// How long to wait for the log before looking whether the node must end.
const LOG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A keyspace that this node knows.
struct Known {
    id: GroupId,
    /// The configured port, and what listens there.
    port: u16,
    listeners: Vec<AbortHandle>,
    /// There is a replica here.
    is_running: bool,
    /// The members that ought to have one.
    replicas: Vec<u64>,
}

pub struct KeyspaceManager {
    cluster: Arc<Group>,
    groups: RunningGroups,
    /// Found in the data directory, and not started yet.
    found: BTreeMap<GroupId, OpenedGroup>,
    /// What replicas have promised that were here.
    promises: BTreeMap<GroupId, Recovered>,
    known: BTreeMap<String, Known>,
    directory: Arc<Directory>,
    balancer: Balancer,
    opener: PortOpener,
    handshakes: Option<Arc<Handshakes>>,
    /// A thread keeps time for all of them.
    has_clock: bool,
}

impl KeyspaceManager {
    pub fn new(
        cluster: &Arc<Group>,
        found: impl Iterator<Item = OpenedGroup>,
        promises: BTreeMap<GroupId, Recovered>,
        groups: &RunningGroups,
        opener: PortOpener,
        handshakes: Option<Arc<Handshakes>>,
    ) -> Self {
        KeyspaceManager {
            cluster: Arc::clone(cluster),
            groups: Arc::clone(groups),
            found: found.map(|group| (group.data.id, group)).collect(),
            promises,
            known: BTreeMap::new(),
            directory: Arc::default(),
            balancer: Balancer::new(cluster),
            opener,
            handshakes,
            has_clock: false,
        }
    }

    /// Run until told to stop. A failure of the disk ends the node.
    pub fn run<C: Core>(mut self, inputs: &Receiver<KeyspacesInput>) {
        let mut taken = Vec::new();
        let (mut next_balance, mut next_port) = (Instant::now(), Instant::now());
        loop {
            let next_check = (!self.known.is_empty()).then(|| next_balance.min(next_port));
            inputs.take_all(&mut taken, next_check);
            let (mut has_changed, mut has_caught_up) = (false, false);
            for input in taken.drain(..) {
                match input {
                    KeyspacesInput::Directory(directory) => {
                        self.directory = directory;
                        has_changed = true;
                    }
                    KeyspacesInput::Members => next_balance = Instant::now(),
                    KeyspacesInput::CaughtUp => has_caught_up = true,
                    KeyspacesInput::Stop => return,
                }
            }
            if has_changed || Instant::now() >= next_port {
                next_port = Instant::now() + PORT_INTERVAL;
                if let Err(error) = self.follow::<C>() {
                    return self.cluster.node.stop_signal.fail(error.to_string());
                }
            }
            if has_caught_up {
                // Not before, or clients would be told that their keyspace does not exist.
                self.cluster.node.readiness.set();
            }
            if has_changed || Instant::now() >= next_balance {
                next_balance = Instant::now() + self.balancer.balance(&self.directory);
            }
        }
    }

    fn follow<C: Core>(&mut self) -> Result<(), StartError> {
        let directory = Arc::clone(&self.directory);
        let is_current = |name: &String, known: &Known| {
            directory.get(name).is_some_and(|keyspace| keyspace.id == known.id)
        };
        let deleted: Vec<_> = self.known.extract_if(.., |name, known| !is_current(name, known)).collect();
        for (name, known) in deleted {
            known.listeners.iter().for_each(AbortHandle::abort);
            self.cluster.keyspaces.set_elsewhere(&name, None);
            self.delete(&name, known.id)?;
            tracing::info!(keyspace = name, "deleted");
        }
        let leaders = self.balancer.leaders(&directory);
        let own = self.cluster.member();
        if self.cluster.state.read().members().is_removed(own) {
            // Its groups may still need its vote to go on without it. Then it ends.
            return Ok(());
        }
        for (name, keyspace) in directory.iter() {
            let is_running = self.known.get(name).is_some_and(|known| known.is_running);
            // Before a replica ends here, clients are sent elsewhere; after it has begun, they are served.
            let serving: Vec<u64> = keyspace.serving().collect();
            let elsewhere = (!serving.contains(&own)).then(|| elsewhere(name, keyspace.id, serving, own));
            if elsewhere.is_some() {
                self.cluster.keyspaces.set_elsewhere(name, elsewhere.clone());
            }
            match (is_running, keyspace.is_held_by(own)) {
                (false, true) => {
                    self.begin::<C>(name, keyspace, leaders.get(&keyspace.id) == Some(&NodeId(own)))?
                }
                (true, false) => self.leave(name, keyspace.id)?,
                (false, false) => self.give_up_found(keyspace.id)?,
                (true, true) => {}
            }
            if elsewhere.is_none() {
                self.cluster.keyspaces.set_elsewhere(name, None);
            }
            self.remember(name, keyspace, keyspace.is_held_by(own));
            self.apply_settings(name, keyspace);
        }
        Ok(())
    }

    fn remember(&mut self, name: &str, keyspace: &Keyspace, is_running: bool) {
        let known = self.known.entry(name.to_owned()).or_insert_with(|| Known {
            id: keyspace.id,
            port: 0,
            listeners: Vec::new(),
            is_running,
            replicas: Vec::new(),
        });
        known.is_running = is_running;
        if known.replicas != keyspace.replicas {
            known.replicas.clone_from(&keyspace.replicas);
            if let Some(group) = self.cluster.keyspaces.get(name) {
                group.follow_cluster();
            }
        }
    }

    fn begin<C: Core>(&mut self, name: &str, keyspace: &Keyspace, begins: bool) -> Result<(), StartError> {
        let (node, id) = (&self.cluster.node, keyspace.id);
        // Without any promise, an interrupted start has left it.
        let is_complete = |group: &OpenedGroup| group.recovered.promised != Ballot::default();
        let opened = match (self.found.remove(&id).filter(is_complete), self.promises.remove(&id)) {
            (Some(opened), _) => opened,
            (None, Some(promises)) => {
                let opened = data_dir::create_keyspace(&node.config, id, None)?;
                OpenedGroup { recovered: promises, ..opened }
            }
            (None, None) => data_dir::create_keyspace(&node.config, id, self.founding(keyspace).as_ref())?,
        };
        let quota_bytes = keyspace.settings.quota_bytes;
        let scope =
            Scope::Keyspace { name: name.to_owned(), cluster: Arc::clone(&self.cluster), quota_bytes };
        let mut running = RunningGroup::start::<C>(node, opened, scope, begins);
        running.run_tasks();
        let group = Arc::clone(&running.group);
        self.groups.lock().push(running);
        self.cluster.keyspaces.insert(name, group);
        if !std::mem::replace(&mut self.has_clock, true) {
            let cluster = Arc::clone(&self.cluster);
            let name = format!("clock {}", node.config.name);
            // It ends with the node.
            let clock = std::thread::Builder::new().name(name).spawn(move || run_clock(&cluster));
            clock.expect("the system has room for a thread");
        }
        tracing::info!(keyspace = name, group = id, "serving");
        Ok(())
    }

    /// The first membership of a keyspace, if this node is one of its founders.
    fn founding(&self, keyspace: &Keyspace) -> Option<Membership> {
        let founders = keyspace.founders.iter().map(|id| NodeId(*id));
        let is_founder = keyspace.founders.contains(&self.cluster.member());
        is_founder.then(|| Membership::new(founders, []).with_write_quorum(keyspace.write_quorum))
    }

    fn apply_settings(&mut self, name: &str, keyspace: &Keyspace) {
        let Some(known) = self.known.get_mut(name) else { return };
        let (config, settings) = (&self.cluster.node.config, keyspace.settings);
        if let Some(group) = self.cluster.keyspaces.get(name) {
            group.capacity.set_quota(config.keyspace_quota_bytes(settings.quota_bytes));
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
            // Tried again later.
            Err(error) => tracing::warn!(keyspace = name, "{error}"),
        }
    }

    /// End the replica of a keyspace that is deleted. Nothing of it stays.
    fn delete(&mut self, name: &str, id: GroupId) -> Result<(), StartError> {
        self.promises.remove(&id);
        self.found.remove(&id);
        self.cluster.keyspaces.remove(name);
        let ended = end(&self.groups, id);
        self.cluster.node.log.send(LogInput::Forget(id));
        ended.map_or(Ok(()), |group| data_dir::remove_state(&group.files))
    }

    /// End the replica of a keyspace that others have.
    fn leave(&mut self, name: &str, id: GroupId) -> Result<(), StartError> {
        self.cluster.keyspaces.remove(name);
        let Some(group) = end(&self.groups, id) else { return Ok(()) };
        tracing::info!(keyspace = name, group = id, "other members have it now");
        self.remove_replica(id, &group.files)
    }

    /// The same for one that the node had when it stopped.
    fn give_up_found(&mut self, id: GroupId) -> Result<(), StartError> {
        let Some(OpenedGroup { data: GroupData { state, files, .. }, .. }) = self.found.remove(&id) else {
            return Ok(());
        };
        drop(state);
        self.remove_replica(id, &files)
    }

    /// Remove the data of a replica. If it comes back, it must still know what it has promised.
    fn remove_replica(&mut self, id: GroupId, files: &StateFiles) -> Result<(), StartError> {
        let (kept, promises) = crossbeam_channel::bounded(1);
        self.cluster.node.log.send(LogInput::Leave { group: id, kept });
        while !self.cluster.node.stop_signal.has_failed() {
            if let Ok(promises) = promises.recv_timeout(LOG_CHECK_INTERVAL) {
                self.promises.insert(id, promises);
                // Last: a log without its state would have to be repaired.
                return data_dir::remove_state(files);
            }
        }
        Ok(())
    }
}

/// Members take turns to be the first choice, so that not one of them has all the work.
fn elsewhere(name: &str, id: GroupId, mut members: Vec<u64>, own: u64) -> RemoteKeyspace {
    if !members.is_empty() {
        let turn = own.wrapping_add(u64::from(id)) % members.len() as u64;
        members.rotate_left(turn as usize);
    }
    RemoteKeyspace { id, name: name.to_owned(), members: members.into_iter().map(NodeId).collect() }
}

/// End a group on this node.
fn end(groups: &RunningGroups, id: GroupId) -> Option<Arc<Group>> {
    let mut running = {
        let mut groups = groups.lock();
        let at = groups.iter().position(|running| running.group.id == id)?;
        groups.remove(at)
    };
    let group = Arc::clone(&running.group);
    group.fail_requests();
    running.stop();
    running.join();
    group.node.groups.remove(id);
    group.update_links();
    Some(group)
}
