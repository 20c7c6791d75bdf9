//! Caches as a [`Service`] of a member.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_cache::Journal;
use quorate_commands::Origin;
use quorate_config::Config;
use quorate_kv::{Directory, GroupKind};
use quorate_node::cluster::export::Exports;
use quorate_node::cluster::{Cause, Hosted, Job, NewReplica, Refusals, ServiceBuilder};
use quorate_node::groups::GroupId;
use quorate_node::metrics::family::Family;
use quorate_node::peers::tunnel::Purpose;
use quorate_node::ports::{Frontend, GroupPorts, Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::{Cluster, Service};
use quorate_protocol::NodeId;
use quorate_storage::{StorageError, Store};

use crate::endpoint::{Endpoint, collect_replies};
use crate::export::JournalFormat;
use crate::frontend::{self, CacheFrontend};
use crate::holders::Holders;
use crate::journal::JournalHost;
use crate::link;
use crate::memcached::MemcachedPorts;
use crate::resharding;
use crate::route::{Mail, Route};
use crate::routed::Routed;
use crate::runner::Runner;
use crate::session::Session;
use crate::shared::Shared;

/// How long a replica that stops waits for the outcome of its last calls.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
const HANDOVER_INTERVAL: Duration = Duration::from_millis(5);

/// How much longer than others a stopping member waits for the clients that it owes a reply. Docker kills
/// after 10 s, and pops must be put back before that.
const OWED_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a stopping member waits for popped elements to be put back. This outlasts an election.
const RETURNS_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit of an operator's requests.
const EXECUTE_TIMEOUT: Duration = Duration::from_secs(30);

/// Not all requests were answered. They may have been executed. The text says why.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

pub struct RedisBuilder;

impl ServiceBuilder for RedisBuilder {
    fn listeners(&self, _: &Config) -> Vec<Listener> {
        Vec::new()
    }

    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        replay.run(Journal::<Store>::default())
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let shared = Shared::new(cluster);
        Arc::new(RedisService {
            shared,
            exports: Exports::new(cluster),
            ports: Mutex::default(),
            memcached: Mutex::default(),
            trashed: Mutex::default(),
        })
    }
}

pub struct RedisService {
    shared: Arc<Shared>,
    exports: Arc<Exports<JournalFormat>>,
    /// `None` while the service is not running.
    ports: Mutex<Option<GroupPorts>>,
    memcached: Mutex<Option<MemcachedPorts>>,
    /// The caches in the trash, whose connections have been closed.
    trashed: Mutex<BTreeSet<GroupId>>,
}

impl RedisService {
    /// Executes encoded requests in a new session of an operator, and returns the replies in RESP2.
    ///
    /// # Errors
    /// Fails if the cache has no leader, or if that is lost meanwhile.
    pub async fn execute(&self, group: GroupId, requests: Bytes) -> Result<Bytes, Unavailable> {
        self.shared.execute(group, requests).await
    }

    /// Waits until all shards of a cache serve their slots, and have the users and settings of the first.
    ///
    /// # Errors
    /// Fails if a shard has no leader.
    pub async fn prepare_shards(&self, cache: GroupId) -> Result<(), Unavailable> {
        resharding::prepare(&self.shared, cache).await.map_err(Unavailable)
    }

    /// Tells the members that a cache is new, so that no client has a map of it. It must be locked still.
    pub async fn announce_creation(&self, cache: GroupId) {
        self.shared.announce_creation(cache).await;
    }

    /// Waits briefly until all members would show the same map of a new cache.
    pub async fn await_common_map(&self, cache: GroupId) {
        self.shared.await_common_map(cache).await;
    }

    /// Like [`execute`](Self::execute), through a proxy over all shards of the cache whose first is `group`.
    ///
    /// # Errors
    /// Fails if the cache is deleted, or does not answer in time. A shard that fails causes error replies.
    pub async fn execute_routed(&self, group: GroupId, requests: Bytes) -> Result<Bytes, Unavailable> {
        let route = self.shared.route(group);
        let origin = Origin { is_operator: true, ..Origin::default() };
        let proxy = Routed::proxy(&self.shared, &route, self.shared.new_id(), origin);
        self.shared.converse(&route, proxy, &requests).await
    }

    /// Returns a part of a cache's journal from one of its `replicas`, and the cursor of the next part. The
    /// cursors before the first part and after the last are empty.
    ///
    /// # Errors
    /// Fails if the cache has no leader, or if the member that has sent the earlier parts is lost.
    pub async fn export(
        &self,
        group: GroupId,
        replicas: Vec<u64>,
        from: Bytes,
    ) -> Result<(Bytes, Bytes), Unavailable> {
        self.exports.fetch(group, replicas, from).await.map_err(Unavailable)
    }

    /// Returns why this member's replica of a cache cannot load its data, if that is so.
    pub fn damage(&self, group: GroupId) -> Option<String> {
        self.runner(group)?.damage.lock().clone()
    }

    fn runner(&self, group: GroupId) -> Option<Arc<Runner>> {
        self.shared.routes.read().get(&group)?.runner()
    }

    fn frontend(&self, route: &Arc<Route>) -> Arc<dyn Frontend> {
        let connections =
            self.shared.connections.get_or_init(|| frontend::connections(&self.shared.cluster.node));
        Arc::new(CacheFrontend {
            shared: Arc::clone(&self.shared),
            route: Arc::clone(route),
            connections: Arc::clone(connections),
        })
    }
}

impl Shared {
    /// See [`RedisService::execute`].
    pub async fn execute(self: &Arc<Self>, group: GroupId, requests: Bytes) -> Result<Bytes, Unavailable> {
        let route = self.route(group);
        let origin = Origin { is_operator: true, ..Origin::default() };
        self.converse(&route, Session::new(&route, self.new_id(), origin), &requests).await
    }

    pub(crate) async fn converse(
        self: &Arc<Self>,
        route: &Route,
        mut session: impl Endpoint + Send + 'static,
        requests: &[u8],
    ) -> Result<Bytes, Unavailable> {
        session.input().extend_from_slice(requests);
        let replies = async { tokio::time::timeout(EXECUTE_TIMEOUT, collect_replies(session)).await };
        match self.threads().get(route.home).spawn(replies).await {
            Ok(Ok(replies)) => replies.map_err(|why| Unavailable(why.into())),
            Ok(Err(_)) => Err(Unavailable("the cache has not answered in time".into())),
            Err(_) => Err(Unavailable("the member stops".into())),
        }
    }
}

fn await_handover(timeout: Duration, is_done: &mut dyn FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while !is_done() && Instant::now() < deadline {
        std::thread::sleep(HANDOVER_INTERVAL);
    }
}

impl Service for RedisService {
    fn start(self: Arc<Self>, _: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        *self.ports.lock() =
            Some(GroupPorts::new(GroupKind::Cache, "listen-client-urls, for a cache", false, opener));
        *self.memcached.lock() = Some(MemcachedPorts::new(opener));
        let shared = Arc::clone(&self.shared);
        let take = move |tunnel| {
            let number = shared.new_id();
            shared.threads().near(0, number).spawn(link::serve(Arc::clone(&shared), number, tunnel));
        };
        self.shared.cluster.node.peers.set_tunnels(Purpose::Sessions, Some(Box::new(take)));
        self.exports.serve(&self.shared.cluster);
        Vec::new()
    }

    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError> {
        let journal = Arc::new(JournalHost::new(new.replica, new.replica.files.restore(new.store)?));
        let route = self.shared.route(new.replica.id);
        route.memory_bytes.store(new.settings.quota_bytes, Ordering::Relaxed);
        let directory = self.shared.cluster.directory();
        if let Some((_, entry)) = directory.of_kind(GroupKind::Cache).find(|(_, it)| it.id == route.group) {
            *route.holders.lock() = Holders::of(&directory, entry);
        }
        *route.shard_role.lock() = resharding::role_of(&directory, route.group);
        if !directory.cache_settings(route.group).is_volatile {
            new.replica.withdraw_when_low_on_space();
        }
        let runner = Runner::new(&self.shared, &route, &journal);
        *route.runner.lock() = Some(Arc::clone(&runner));
        let home = self.shared.threads().get(route.home).clone();
        Ok(Hosted {
            on_start: Box::new(move || drop(home.spawn(runner.run()))),
            on_stop: Box::new(move || _ = route.runner.lock().take().inspect(|runner| runner.stop())),
            ..Hosted::new(&journal)
        })
    }

    /// Closes the ports and the connections of deleted caches.
    fn before_replicas_change(&self, directory: &Directory) {
        let deleted = self.ports.lock().as_mut().map(|ports| ports.close_deleted(directory));
        deleted.into_iter().flatten().for_each(|name| tracing::info!(cache = name, "deleted"));
        let listed: BTreeSet<_> = directory.of_kind(GroupKind::Cache).map(|(_, entry)| entry.id).collect();
        // Routers must stop using a shard before they hear that it is deleted.
        self.shared.update_topologies();
        let mut routes = self.shared.routes.write();
        let unlisted = routes.extract_if(..=directory.last_id(), |group, _| !listed.contains(group));
        unlisted.for_each(|(_, route)| route.close());
        let before =
            std::mem::replace(&mut *self.trashed.lock(), directory.trash().keys().copied().collect());
        let trashed = directory.trash().keys().filter(|id| !before.contains(id));
        trashed.filter_map(|id| routes.get(id)).for_each(|route| route.broadcast(&Mail::Abort));
    }

    fn before_replica_stops(&self, group: GroupId) {
        let Some((runner, replica)) =
            self.runner(group).zip(self.shared.cluster.first.other(group).filter(|it| !it.has_failed()))
        else {
            return;
        };
        await_handover(HANDOVER_TIMEOUT, &mut || {
            self.shared.cluster.successor(&replica).inspect(|successor| runner.resign(*successor));
            !replica.leadership.is_leader() && runner.is_settled()
        });
    }

    fn after_replicas_change(&self, directory: &Directory, _: &dyn Fn(GroupId) -> bool) {
        let before = self.shared.own_health();
        let mut listening = Vec::new();
        for (name, entry) in directory.of_kind(GroupKind::Cache) {
            // Start the threads and the links to other members, which even a member without a replica needs.
            self.shared.threads();
            let route = self.shared.route(entry.id);
            route.is_leaving.store(entry.leaving.contains(&self.shared.cluster.member()), Ordering::Relaxed);
            *route.shard_role.lock() = resharding::role_of(directory, entry.id);
            let memory_bytes = entry.settings.quota_bytes;
            let holders = Holders::of(directory, entry);
            let has_new_holders = std::mem::replace(&mut *route.holders.lock(), holders.clone()) != holders;
            if route.memory_bytes.swap(memory_bytes, Ordering::Relaxed) != memory_bytes || has_new_holders {
                route.runner().inspect(|runner| runner.inbox.due.notify_one());
            }
            if let Some(ports) = self.ports.lock().as_mut().filter(|_| !directory.is_trashed(entry.id)) {
                // `update` asks for a frontend only when it has just bound the port, so the member then
                // listens.
                let listens = Cell::new(before.listens_for(entry));
                ports.update(name, entry, &|| {
                    listens.set(true);
                    self.frontend(&route)
                });
                listening.extend(listens.get().then_some((entry.id, u32::from(entry.settings.port))));
            }
        }
        self.shared.report(|health| health.listening = listening);
        self.shared.update_topologies();
        if let Some(ports) = self.memcached.lock().as_mut() {
            ports.update(&self.shared, directory);
        }
    }

    fn readings(&self) -> Vec<quorate_node::cluster::Reading> {
        let runners = self.shared.all_routes().into_iter().filter_map(|route| route.runner());
        vec![("cache_commands_total", runners.map(|runner| runner.figures().counters.commands).sum())]
    }

    fn group_sockets(&self) -> usize {
        let memcached = self.memcached.lock().as_ref().map_or(0, MemcachedPorts::sockets);
        memcached + self.ports.lock().as_ref().map_or(0, GroupPorts::sockets)
    }

    fn unloaded_groups(&self) -> Vec<GroupId> {
        let is_ready = |route: &Route| {
            let is_witness = route.is_witness(self.shared.cluster.member());
            route
                .runner()
                .is_some_and(|it| (is_witness || it.figures().is_loaded) && it.damage.lock().is_none())
        };
        self.shared.all_routes().iter().filter(|route| !is_ready(route)).map(|route| route.group).collect()
    }

    fn memory_of_groups(&self) -> Vec<(GroupId, u64)> {
        let data_bytes = |route: &Route| route.runner().map_or(0, |it| it.figures().used_bytes);
        self.shared.all_routes().iter().map(|it| (it.group, data_bytes(it) + it.buffer_bytes())).collect()
    }

    fn report_refusals(&self, leads: &dyn Fn(GroupId) -> bool, refusals: &mut Refusals) {
        let congested =
            self.shared.all_routes().into_iter().filter(|it| leads(it.group) && it.is_congested());
        refusals.groups.extend(congested.map(|route| (route.group, Cause::ShortOfMemory)));
        let health = self.shared.own_health();
        let directory = self.shared.cluster.directory();
        for (_, cache) in directory.of_kind(GroupKind::Cache).filter(|(_, it)| !directory.is_trashed(it.id)) {
            let is_closed = cache.settings.port != 0 && !health.listens_for(cache);
            refusals.closed_ports.extend(is_closed.then_some(cache.id));
            let Some(runner) = self.runner(cache.id).filter(|_| leads(cache.id)) else { continue };
            let figures = runner.figures();
            // An idle cache has not taken over the latest reports on disks, so ask its route.
            let route = self.shared.routes.read().get(&cache.id).cloned();
            let is_disk_full = route.is_some_and(|route| route.is_disk_full.load(Ordering::Relaxed));
            let causes = [
                (is_disk_full && figures.is_durable, Cause::DiskFull),
                (!figures.is_loaded || runner.damage.lock().is_some(), Cause::NotLoaded),
                (figures.is_importing, Cause::Importing),
                (figures.is_full(), Cause::AtLimit),
            ];
            refusals
                .groups
                .extend(causes.into_iter().filter_map(|(holds, cause)| holds.then_some((cache.id, cause))));
        }
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.shared.warnings();
        warnings.extend(self.memcached.lock().iter().flat_map(MemcachedPorts::warnings));
        warnings
    }

    fn metrics(&self) -> Vec<Family> {
        let mut families = crate::metrics::families(&self.shared);
        families.extend(self.memcached.lock().iter().flat_map(MemcachedPorts::metrics));
        families
    }

    fn takes_over_transfer(&self, group: GroupId, to: NodeId) -> bool {
        self.runner(group).inspect(|runner| runner.resign(to)).is_some()
    }

    fn end_sessions(&self) {
        let Shared { serving, returning, .. } = &*self.shared;
        if Arc::strong_count(serving) == 1 && Arc::strong_count(returning) == 1 {
            return;
        }
        let end = |mail, timeout| {
            self.shared.all_routes().iter().for_each(|route| route.broadcast(&mail));
            await_handover(timeout, &mut || Arc::strong_count(serving) == 1);
        };
        end(Mail::Abort, OWED_TIMEOUT);
        if Arc::strong_count(serving) > 1 {
            tracing::warn!("clients of caches have not read their last replies, and are closed");
            end(Mail::Stop, HANDOVER_TIMEOUT);
        }
        await_handover(RETURNS_TIMEOUT, &mut || Arc::strong_count(returning) == 1);
        if Arc::strong_count(returning) > 1 {
            tracing::warn!("what closed clients have popped may be lost: their cache takes no writes");
        }
    }

    fn hand_over(&self) {
        self.shared.links.read().values().for_each(|link| link.disable_flow_control());
        self.shared.report(|health| health.tables.clear());
        let mut runners: Vec<_> =
            self.shared.all_routes().iter().filter_map(|route| route.runner()).collect();
        await_handover(HANDOVER_TIMEOUT, &mut || {
            runners.retain(|runner| !runner.is_settled());
            runners.is_empty() && self.shared.links.read().values().all(|link| link.is_idle())
        });
    }

    fn stop(&self) {
        *self.ports.lock() = None;
        *self.memcached.lock() = None;
        self.exports.stop();
        self.shared.stop();
    }
}
