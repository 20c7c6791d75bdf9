//! What all caches of a member share. None of it runs until the cluster has a cache.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate_budget::{Connections, Share};
use quorate_cache::Address;
use quorate_commands::{ClientId, Response};
use quorate_kv::levels;
use quorate_node::Cluster;
use quorate_node::disk_limits::Capacity;
use quorate_node::groups::GroupId;
use quorate_node::next_period;
use quorate_node::workers::Worker;
use ring::rand::{SystemRandom, generate};
use tokio::sync::mpsc::UnboundedSender;

use crate::health::Health;
use crate::link::{self, Link, Message};
use crate::route::Route;
use crate::threads::Threads;
use crate::time::{Time, monotonic_ms};

const DISK_INTERVAL: Duration = Duration::from_millis(250);
const BUFFER_INTERVAL: Duration = Duration::from_millis(250);

pub struct Shared {
    pub cluster: Arc<Cluster>,
    pub time: Arc<Time>,
    pub routes: RwLock<BTreeMap<GroupId, Arc<Route>>>,
    /// The links that other members have opened, by their numbers.
    pub links: RwLock<BTreeMap<u64, Arc<Link>>>,
    /// The bytes that all leaders on this member have proposed, and that are not committed.
    pub proposed_bytes: AtomicUsize,
    /// The `Health` of this member and of those to which it has a link. Lock order: `links` before `health`.
    pub health: Mutex<BTreeMap<u64, Health>>,
    /// The connection budget of all caches. It is created only with the first port, since it takes file
    /// descriptors from the other services.
    pub connections: OnceLock<Arc<Connections>>,
    /// For each check of a map, where the members' ids go with their answers.
    pub map_checks: Mutex<BTreeMap<u64, UnboundedSender<(u64, bool)>>>,
    /// Each task that serves a Redis client holds a clone, so that a stopping member can wait for them.
    pub serving: Arc<()>,
    /// Like `serving`, for the tasks that give back popped elements.
    pub returning: Arc<()>,
    next_id: AtomicU64,
    threads: OnceLock<Threads>,
}

/// Returns a number that clients cannot predict.
pub fn secret_number() -> u64 {
    u64::from_le_bytes(generate(&SystemRandom::new()).expect("the system has random numbers").expose())
}

impl Shared {
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Shared> {
        Arc::new(Shared {
            cluster: Arc::clone(cluster),
            time: Arc::default(),
            routes: RwLock::default(),
            links: RwLock::default(),
            proposed_bytes: 0.into(),
            health: Mutex::default(),
            connections: OnceLock::new(),
            map_checks: Mutex::default(),
            serving: Arc::default(),
            returning: Arc::default(),
            next_id: (1 + (secret_number() >> 12)).into(),
            threads: OnceLock::new(),
        })
    }

    /// Returns a new id for a client or a link. Each process counts from a random one of 2^52 numbers, so
    /// members need not agree on ranges.
    pub fn new_id(&self) -> ClientId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the threads. The first call starts them, and the background tasks.
    pub fn threads(self: &Arc<Self>) -> &Threads {
        self.threads.get_or_init(|| {
            let node = &self.cluster.node;
            let threads = Threads::start(&node.runtime);
            let spawn = |worker: Worker| _ = node.workers.spawn(threads.get(0), worker);
            spawn(("cache-links", Box::pin(link::keep_all(Arc::clone(self)))));
            if let Some(access) = self.cluster.volumes() {
                let follow = Arc::clone(&self.time).follow(access.volumes);
                node.spawn_when_ready(&access.runtime, ("cache-time", Box::pin(follow)));
            }
            spawn(("cache-settings", Box::pin(Arc::clone(self).announce_unmet_settings())));
            spawn(("cache-space", Box::pin(Arc::clone(self).watch_disks())));
            spawn(("cache-buffers", Box::pin(Arc::clone(self).watch_buffers())));
            _ = node
                .workers
                .spawn(&node.runtime, ("cache-shards", Box::pin(Arc::clone(self).supervise_shards())));
            threads
        })
    }

    /// Returns the route of a cache. It is created on demand, because a leader may announce itself before
    /// this member's directory lists its cache.
    pub fn route(&self, group: GroupId) -> Arc<Route> {
        if let Some(route) = self.routes.read().get(&group) {
            return Arc::clone(route);
        }
        let mut routes = self.routes.write();
        let home = routes.last_key_value().map_or(0, |(_, last)| last.home + 1);
        Arc::clone(routes.entry(group).or_insert_with(|| Arc::new(Route::new(group, home))))
    }

    pub fn all_routes(&self) -> Vec<Arc<Route>> {
        self.routes.read().values().cloned().collect()
    }

    pub fn respond(&self, route: &Route, address: Address, mut response: Response) {
        // A restored backup can bring the setting `timeout` into a cluster that has old members.
        if matches!(response, Response::Idle { .. }) && self.cluster.node.level.get() < levels::CACHE_SETTINGS
        {
            return;
        }
        if let Response::Answer(answer) = &mut response
            && answer.has_expiring_pop
        {
            answer.has_expiring_pop = self.cluster.node.level.get() >= levels::CACHE_POP_RETURNS;
        }
        if address.link == link::LOCAL_LINK {
            route.deliver(address.client, address.attachment, response);
        } else if let Some(link) = self.links.read().get(&address.link) {
            link.respond(route, address, response);
        }
    }

    pub fn broadcast(&self, message: &Message) {
        self.links.read().values().for_each(|link| link.send(message.clone()));
    }

    /// Divides the memory for buffers among the caches, and finds the clients that have stalled for too long.
    async fn watch_buffers(self: Arc<Self>) {
        let node = &self.cluster.node;
        let bytes = node.config.memory_limit().bytes_for(Share::CacheBuffers);
        loop {
            let routes = self.all_routes();
            for route in &routes {
                route.buffer_share.store((bytes / routes.len()) as u64, Ordering::Relaxed);
                route
                    .can_report_congestion
                    .store(node.level.get() >= levels::CACHE_FLOW_CONTROL, Ordering::Relaxed);
                route.enforce_limits(monotonic_ms());
            }
            drop(routes);
            // No event says that a member has become unresponsive, or has new URLs.
            self.update_topologies();
            next_period(BUFFER_INTERVAL).await;
        }
    }

    async fn watch_disks(self: Arc<Self>) {
        loop {
            let shared = Arc::clone(&self);
            let measure = move || {
                let config = &shared.cluster.node.config;
                let folders = config.wal_dir.iter().chain([&config.data_dir]);
                let is_full = folders.filter_map(|it| Capacity::of(it)).any(|it| it.spare_bytes.is_none());
                if is_full && !shared.own_health().is_disk_full {
                    tracing::warn!("the disk is nearly full: caches that need this member take no new data");
                }
                shared.report(|health| health.is_disk_full = is_full);
                shared.apply_disk_reports();
            };
            _ = tokio::task::spawn_blocking(measure).await;
            next_period(DISK_INTERVAL).await;
        }
    }

    pub fn stop(&self) {
        self.threads.get().inspect(|threads| threads.stop());
        let routes = std::mem::take(&mut *self.routes.write());
        routes.values().for_each(|route| route.close());
    }
}
