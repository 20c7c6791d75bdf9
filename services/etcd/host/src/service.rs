//! etcd's API as a [`Service`] of a member.
//!
//! A member has replicas of some keyspaces. For each other keyspace, it knows which members have a replica,
//! and relays calls to those members.

mod readiness;
mod replicas;

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_admin::{Registration, Registry};

use quorate_config::{AuthToken, Config};
use quorate_keyspace::Executor;
use quorate_kv::{AlarmKind, Directory, DirectoryEntry, GroupKind};
use quorate_node::cluster::{
    Cause, Hosted, Job, NewReplica, Reading, Refusals, ServiceBuilder, by_preference,
};
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::metrics::family::Family;
use quorate_node::ports::{GroupPorts, Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::{Cluster, Service, Task};
use quorate_storage::{StorageError, Store};

use crate::edge::frontend::EtcdFrontend;
use crate::edge::routing::KeyspaceRouter;
use crate::edge::{PortKind, metrics};
use crate::keyspace::authenticator::AdminToken;
use crate::keyspace::routes::{Keyspaces, RemoteKeyspace};
use crate::keyspace::shared::{AdminService, Shared};
use crate::keyspace::{KeyspaceReplica, corruption, moved};
use crate::metrics::Metrics;
use quorate_etcd_memory::{KeyspaceMemory, MemberMemory};
use quorate_jwt::{Jwt, KeyError};

/// The kinds of ports, in the same order as the service's listeners.
const PORT_KINDS: [PortKind; 3] = [PortKind::Clients, PortKind::Http, PortKind::Metrics];

/// etcd's API alone. `quorate-etcd-admin` adds the console, backups and applications.
pub const REGISTRATION: Registration = Registration {
    apis: crate::apis::APIS,
    has_login: Some(|cluster, id| Box::pin(crate::keyspace::access::has_login(cluster, id))),
    ..Registration::new(GroupKind::Keyspace, |config, registry| {
        Ok(Box::new(EtcdBuilder { registry, ..EtcdBuilder::new(config, &[])? }))
    })
};

pub struct EtcdBuilder {
    admin: &'static [AdminService],
    signer: Option<Arc<Jwt>>,
    registry: &'static Registry,
}

impl EtcdBuilder {
    /// Creates a builder for use without a registry. The services in `admin` share etcd's client ports.
    ///
    /// # Errors
    /// Fails if JWTs are configured and their keys cannot be loaded.
    pub fn new(config: &Config, admin: &'static [AdminService]) -> Result<Self, KeyError> {
        static ALONE: Registry = Registry::new(&[&REGISTRATION]);
        let signer = match &config.auth_token {
            AuthToken::Simple => None,
            AuthToken::Jwt(options) => Some(Arc::new(Jwt::load(options)?)),
        };
        Ok(EtcdBuilder { admin, signer, registry: &ALONE })
    }
}

impl ServiceBuilder for EtcdBuilder {
    fn listeners(&self, config: &Config) -> Vec<Listener> {
        let listener = |kind| {
            let (flag, urls) = match kind {
                PortKind::Clients => ("listen-client-urls", &config.listen_client_urls),
                PortKind::Http => ("listen-client-http-urls", &config.listen_client_http_urls),
                PortKind::Metrics => ("listen-metrics-urls", &config.listen_metrics_urls),
            };
            Listener {
                flag,
                urls: urls.clone(),
                has_http2: kind == PortKind::Clients,
                asks_for_certificates: true,
            }
        };
        PORT_KINDS.map(listener).into()
    }

    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        let config = quorate_keyspace::Config::new(replay.group, 0);
        replay.run(Executor::<Store>::new(config))
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let metrics = Metrics::new(cluster.node.config.has_extensive_metrics);
        let memory = MemberMemory::new(&cluster.node);
        let shared = Shared {
            keyspaces: Keyspaces::default(),
            metrics,
            relay_memory: KeyspaceMemory::new(&memory),
            memory,
            signer: self.signer,
            admin_token: AdminToken::provide(&cluster.node.config),
            changes_of_rights: Default::default(),
            registry: self.registry,
            admin: self.admin,
        };
        Arc::new(EtcdService {
            cluster: Arc::clone(cluster),
            shared: Arc::new(shared),
            ports: Mutex::default(),
        })
    }
}

struct EtcdService {
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    /// The keyspaces' own ports, and what serves them; `None` while the service is not running.
    ports: Mutex<Option<(GroupPorts, EtcdFrontend)>>,
}

impl EtcdService {
    fn default_keyspace(&self) -> Arc<KeyspaceReplica> {
        self.cluster.host(FIRST_GROUP).expect("the first group starts first, and is forgotten last")
    }

    fn is_served_here(&self, keyspace: &DirectoryEntry) -> bool {
        keyspace.serving().any(|member| member == self.cluster.member())
    }

    fn remote(&self, name: &str, keyspace: &DirectoryEntry) -> RemoteKeyspace {
        let members = by_preference(keyspace, self.cluster.member());
        RemoteKeyspace { id: keyspace.id, name: name.to_owned(), members }
    }
}

impl Service for EtcdService {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        let default = self.default_keyspace();
        node.workers
            .spawn(&node.runtime, ("corruption-check", Box::pin(corruption::run(Arc::clone(&default)))));
        node.runtime.spawn(readiness::log_when_ready(Arc::clone(node)));
        default.serve_access_calls();
        let (frontend, edge) = EtcdFrontend::new(KeyspaceRouter::new(default));
        for (ports, kind) in ports.into_iter().zip(PORT_KINDS) {
            ports.into_iter().for_each(|port| _ = opener.open(port, frontend.with_kind(kind)));
        }
        opener.open_relays(frontend.with_router(frontend.router.for_members()));
        let ports = GroupPorts::new(GroupKind::Keyspace, "listen-client-urls, for a keyspace", true, opener);
        *self.ports.lock() = Some((ports, frontend));
        vec![("edge", edge)]
    }

    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError> {
        let default = (!new.replica.is_first()).then(|| self.default_keyspace());
        replicas::start(&self.cluster, &self.shared, default, new)
    }

    fn check_before_serving(&self) -> Task<'_, Result<(), String>> {
        Box::pin(async {
            match self.cluster.node.config.has_initial_corrupt_check {
                true => self.default_keyspace().check_initially().await,
                false => Ok(()),
            }
        })
    }

    /// Runs before local replicas stop. Closes the ports of deleted keyspaces, and routes the clients of
    /// keyspaces that are not served here to other members.
    fn before_replicas_change(&self, directory: &Directory) {
        self.shared.keyspaces.follow_trash(directory);
        let deleted = self.ports.lock().as_mut().map(|(ports, _)| ports.close_deleted(directory));
        for name in deleted.unwrap_or_default() {
            self.shared.keyspaces.set_remote(&name, None);
            tracing::info!(keyspace = name, "deleted");
        }
        for (name, keyspace) in directory.live(GroupKind::Keyspace) {
            if !self.is_served_here(keyspace) {
                self.shared.keyspaces.set_remote(name, Some(self.remote(name, keyspace)));
            }
        }
    }

    fn before_replica_stops(&self, group: GroupId) {
        self.shared.keyspaces.remove(group);
    }

    /// Updates each keyspace's limits, route and port. A keyspace's clients are served here only once its
    /// local replica has started.
    fn after_replicas_change(&self, directory: &Directory, is_waiting: &dyn Fn(GroupId) -> bool) {
        let config = &self.cluster.node.config;
        let keyspaces = &self.shared.keyspaces;
        for (name, entry) in directory.live(GroupKind::Keyspace) {
            if let Some(keyspace) = keyspaces.get(name) {
                keyspace.capacity.set_limit(config.keyspace_quota_bytes(entry.settings.quota_bytes));
                keyspace.write_limit.set(entry.settings.writes_per_second);
            }
            if self.is_served_here(entry) {
                keyspaces.set_remote(name, is_waiting(entry.id).then(|| self.remote(name, entry)));
            }
            if let Some((ports, frontend)) = self.ports.lock().as_mut() {
                ports.update(name, entry, &|| frontend.with_router(frontend.router.to(name, entry.id)));
            }
        }
    }

    fn group_sockets(&self) -> usize {
        self.ports.lock().as_ref().map_or(0, |(ports, _)| ports.sockets())
    }

    fn end_logins(&self) -> Task<'_, ()> {
        let replicas = self.cluster.replicas();
        let keyspaces =
            replicas.iter().filter_map(|replica| self.cluster.host::<KeyspaceReplica>(replica.id));
        let issuers = keyspaces.filter(|keyspace| keyspace.authenticator.is_enabled());
        let ends = Vec::from_iter(issuers.map(|keyspace| async move { keyspace.end_logins().await }));
        Box::pin(async { _ = futures_util::future::join_all(ends).await })
    }

    fn memory_of_groups(&self) -> Vec<(GroupId, u64)> {
        let held = |id| Some((id, self.cluster.host::<KeyspaceReplica>(id)?.memory.used() as u64));
        self.cluster.replicas().iter().filter_map(|replica| held(replica.id)).collect()
    }

    fn report_refusals(&self, leads: &dyn Fn(GroupId) -> bool, refusals: &mut Refusals) {
        let directory = self.cluster.directory();
        let ids = directory.live(GroupKind::Keyspace).map(|(_, entry)| entry.id).chain([FIRST_GROUP]);
        for id in ids {
            let Some(keyspace) = self.cluster.host::<KeyspaceReplica>(id) else { continue };
            refusals
                .groups
                .extend(keyspace.memory.was_recently_short().then_some((id, Cause::ShortOfMemory)));
            if !leads(id) {
                continue;
            }
            refusals.groups.extend(keyspace.replica.index.is_full().then_some((id, Cause::IndexFull)));
            refusals.groups.extend(keyspace.maintenance().alarms.keys().map(|alarm| match alarm.kind {
                AlarmKind::NoSpace => (id, Cause::NoSpace),
                AlarmKind::Corrupt if alarm.member == quorate_api::MOVED => (id, Cause::Moved),
                AlarmKind::Corrupt if moved::is_of_import(alarm) => (id, Cause::Importing),
                AlarmKind::Corrupt => (id, Cause::Corrupt),
            }));
        }
    }

    fn metrics(&self) -> Vec<Family> {
        metrics::replicas::families(&self.shared.keyspaces)
    }

    fn readings(&self) -> Vec<Reading> {
        let metrics = &self.shared.metrics;
        vec![("key_writes_total", metrics.writes()), ("key_reads_total", metrics.ranges.get())]
    }

    fn stop(&self) {
        *self.ports.lock() = None;
        self.shared.keyspaces.clear();
    }
}
