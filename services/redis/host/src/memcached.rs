//! The Memcached ports of caches. Their connections share budgets and threads with those of Redis's clients.

mod connection;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use quorate_budget::Connections;
use quorate_commands::Origin;
use quorate_kv::{Directory, GroupKind};
use quorate_node::Task;
use quorate_node::groups::GroupId;
use quorate_node::metrics::family::{Family, Value};
use quorate_node::panics::contain_future;
use quorate_node::ports::{Accepted, Frontend, GroupPorts, PortOpener};
use tokio::sync::{oneshot, watch};

use self::connection::{Connection, Port};
use crate::frontend::{self, MAX_UNSENT_BYTES};
use crate::route::Mail;
use crate::routed::Routed;
use crate::shared::Shared;

/// A port that the directory asks for.
struct Wanted {
    port: Arc<Port>,
    number: u16,
    is_listening: Cell<bool>,
    /// Dropping this drains the port's connections.
    lifetime: watch::Sender<()>,
}

type Metric = (MetricType, &'static str, &'static str, fn(&Wanted) -> u64);

const METRICS: &[Metric] = &[
    (Gauge, "quorate_cache_memcached_listening", "1 if this member has the port open", |it| {
        it.is_listening.get().into()
    }),
    (Gauge, "quorate_cache_memcached_clients", "Open connections", |it| {
        it.port.open_connections.load(Relaxed)
    }),
    (Counter, "quorate_cache_memcached_connections", "Accepted connections", |it| {
        it.port.total_connections.load(Relaxed)
    }),
    (Counter, "quorate_cache_memcached_received_bytes", "Bytes of requests", |it| {
        it.port.received_bytes.load(Relaxed)
    }),
    (Counter, "quorate_cache_memcached_sent_bytes", "Bytes of replies", |it| {
        it.port.sent_bytes.load(Relaxed)
    }),
];

pub struct MemcachedPorts {
    listeners: GroupPorts,
    wanted: BTreeMap<GroupId, Wanted>,
}

impl MemcachedPorts {
    pub fn new(opener: &PortOpener) -> Self {
        let flag = "listen-client-urls, for a cache's Memcached port";
        MemcachedPorts {
            listeners: GroupPorts::new(GroupKind::Cache, flag, false, opener),
            wanted: BTreeMap::new(),
        }
    }

    pub fn sockets(&self) -> usize {
        self.listeners.sockets()
    }

    /// Opens and closes ports. If one is in use, the next call tries again.
    pub fn update(&mut self, shared: &Arc<Shared>, directory: &Directory) {
        self.listeners.close_deleted(directory);
        self.wanted.retain(|cache, wanted| directory.memcached_port(*cache) == Some(wanted.number));
        for (name, entry) in directory.live(GroupKind::Cache) {
            let number = directory.memcached_port(entry.id).unwrap_or(0);
            if number != 0 {
                self.wanted.entry(entry.id).or_insert_with(|| Wanted {
                    port: Arc::new(Port::new(shared, name, shared.route(entry.id))),
                    number,
                    is_listening: Cell::new(false),
                    lifetime: watch::Sender::new(()),
                });
            }
            let mut entry = entry.clone();
            entry.settings.port = number;
            // A frontend is asked for only when the port has just been bound.
            self.listeners.update(name, &entry, &|| self.wanted[&entry.id].frontend());
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let describe = |Wanted { port, number, .. }: &Wanted| {
            let member = &port.shared.cluster.node.config.name;
            format!("{member} cannot listen on the Memcached port {number} of the cache {}.", port.cache)
        };
        self.wanted.values().filter(|wanted| !wanted.is_listening.get()).map(describe).collect()
    }

    pub fn metrics(&self) -> Vec<Family> {
        let family = |&(kind, name, help, read): &Metric| {
            let sample = |it: &Wanted| {
                (vec![("cache", it.port.cache.as_str().into())], Value::Number(read(it) as i64))
            };
            Family { name, help, kind, samples: self.wanted.values().map(sample).collect() }
        };
        METRICS.iter().filter(|_| !self.wanted.is_empty()).map(family).collect()
    }
}

impl Wanted {
    fn frontend(&self) -> Arc<dyn Frontend> {
        self.is_listening.set(true);
        let shared = &self.port.shared;
        Arc::new(MemcachedFrontend {
            port: Arc::clone(&self.port),
            connections: Arc::clone(
                shared.connections.get_or_init(|| frontend::connections(&shared.cluster.node)),
            ),
            lifetime: self.lifetime.subscribe(),
        })
    }
}

struct MemcachedFrontend {
    port: Arc<Port>,
    connections: Arc<Connections>,
    lifetime: watch::Receiver<()>,
}

impl Frontend for MemcachedFrontend {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn serve(self: Arc<Self>, Accepted { socket, info, mut open, .. }: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            let Port { shared, route, .. } = &*self.port;
            socket.limit_unsent(MAX_UNSENT_BYTES);
            let text = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string();
            let Some([address, local_address]) = socket.addresses().map(|both| both.map(text)) else {
                return;
            };
            let id = shared.new_id();
            // The leader authorizes each request, since the protocol has no login.
            let routed =
                Routed::proxy(shared, route, id, Origin { address, local_address, is_operator: true });
            let (running, draining) = oneshot::channel();
            let user = info.certificate_name.clone();
            let Some(connection) = Connection::new(&self.port, routed, user, draining) else { return };
            let client = open.client();
            let serve = contain_future(Box::pin(crate::client::serve(socket, connection, client.clone())));
            let served = shared.threads().near(route.home, id).spawn(serve);
            let evict = async {
                client.ended().await;
                route.post(id, Mail::Abort);
            };
            let mut lifetime = self.lifetime.clone();
            let drain = async {
                tokio::select! {
                    _ = open.closing() => {}
                    _ = lifetime.changed() => {}
                }
                drop(running);
            };
            tokio::select! {
                ended = served => tracing::debug!("a Memcached client's connection ends: {ended:?}"),
                _ = async { tokio::join!(evict, drain, std::future::pending::<()>()) } => {}
            }
        })
    }
}
