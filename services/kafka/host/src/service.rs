//! Topics as a [`Service`] of a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_budget::Budget;
use quorate_commit::InDoubt;
use quorate_config::{Config, Url};
use quorate_kv::{Directory, GroupKind};
use quorate_node::cluster::{Cause, Hosted, Job, NewReplica, Reading, Refusals, ServiceBuilder};
use quorate_node::groups::GroupId;
use quorate_node::metrics::family::Family;
use quorate_node::next_period;
use quorate_node::ports::{Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::workers::{Worker, record_failure};
use quorate_node::{Cluster, Service};
use quorate_storage::{StorageError, Store};
use quorate_streams::limits::is_nearly_reached;
use quorate_streams::{Address, CATALOG, Error, Options, ShardKind, Streams};
use quorate_volumes::Owner;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::frontend::{self, KafkaFrontend};
use crate::host::{MemberHost, ShardCalls};
use crate::inspector::SurveyInspector;
use crate::metrics;
use crate::shard::ShardReplica;
use crate::space::{self, Allowances, SpaceCalls};
use crate::usage::{self, Usage, UsageCalls};

/// How often a member checks that the catalog lists the addresses that it advertises to Kafka clients.
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_millis(500);

pub struct KafkaBuilder;

impl ServiceBuilder for KafkaBuilder {
    /// Returns one listener per URL, because the broker addresses that a client gets depend on its listener.
    fn listeners(&self, config: &Config) -> Vec<Listener> {
        let listener = |url: &Url| Listener {
            flag: "listen-kafka-urls",
            urls: vec![url.clone()],
            has_http2: false,
            asks_for_certificates: !config.kafka.password_urls.contains(url),
        };
        config.kafka.listen_urls.iter().map(listener).collect()
    }

    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        let kind = ShardKind::<Store>::new(replay.group);
        replay.run(kind)
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let node = &cluster.node;
        let volumes = cluster.volumes().expect("the volumes exist before the services").volumes;
        let host = Arc::new(MemberHost::new(cluster));
        let allowances = Arc::clone(&host.allowances);
        let mut options = Options::default();
        options.cache_bytes = options.cache_bytes.min((node.config.memory_limit().0 / 32) as usize);
        let streams = Streams::new(volumes, Arc::clone(&host) as _, options);
        let address = |url: Url| Address { host: url.host().into(), port: url.port().into() };
        let options = quorate_kafka::Options {
            addresses: node.config.advertised_kafka_urls().into_iter().map(address).collect(),
            creates_topics: node.config.kafka.creates_topics,
            cluster_id: node.identity.cluster,
        };
        let kafka = quorate_kafka::Service::new(streams.clone(), host, options, node.memory.clone());
        let kafka = Arc::new(kafka.with_inspector(SurveyInspector(Arc::downgrade(cluster))));
        Arc::new(KafkaService {
            cluster: Arc::clone(cluster),
            streams,
            kafka,
            allowances,
            usage: Arc::default(),
            has_shards: watch::Sender::new(false),
            tasks: Mutex::default(),
        })
    }
}

pub struct KafkaService {
    cluster: Arc<Cluster>,
    pub streams: Streams,
    kafka: Arc<quorate_kafka::Service>,
    allowances: Arc<Allowances>,
    usage: Arc<Mutex<Usage>>,
    has_shards: watch::Sender<bool>,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl KafkaService {
    /// Returns the budget for the decompression of stored batches.
    pub fn decompression_budget(&self) -> &Budget {
        self.kafka.decompression_budget()
    }

    /// Returns the transactions with keys that this member's replicas have prepared and not yet resolved.
    pub fn in_doubt(&self) -> Vec<(GroupId, InDoubt)> {
        let mut all = Vec::new();
        for (_, entry) in self.cluster.directory().of_kind(GroupKind::Shard) {
            let doubts = self.cluster.host::<ShardReplica>(entry.id).map(|shard| shard.in_doubt());
            all.extend(doubts.into_iter().flatten().map(|doubt| (entry.id, doubt)));
        }
        all
    }

    /// Delays a worker until the shards exist, so that the worker causes no wake-ups in a cluster without
    /// topics.
    fn after_shards(&self, (name, task): Worker) -> Worker {
        let mut has_shards = self.has_shards.subscribe();
        let delayed = async move {
            let exist = has_shards.wait_for(|exist| *exist).await.is_ok();
            if exist {
                task.await;
            }
        };
        (name, Box::pin(delayed))
    }
}

async fn announce(kafka: Arc<quorate_kafka::Service>) {
    loop {
        if let Err(error) = kafka.announce().await {
            record_failure(error);
        }
        next_period(ANNOUNCEMENT_INTERVAL).await;
    }
}

impl Service for KafkaService {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        let announcement: Worker = ("broker", Box::pin(announce(Arc::clone(&self.kafka))));
        let measure = usage::run(Arc::clone(&self.cluster), self.streams.clone(), Arc::clone(&self.usage));
        let measurement: Worker = ("topic-usage", Box::pin(measure));
        let plan = space::run(Arc::clone(&self.cluster), self.streams.clone(), Arc::clone(&self.allowances));
        let planning: Worker = ("topic-space", Box::pin(plan));
        let workers = self.streams.workers().into_iter().chain([announcement, measurement, planning]);
        let workers = workers.map(|worker| self.after_shards(worker));
        self.tasks.lock().extend(workers.map(|worker| node.spawn_when_ready(&node.runtime, worker)));
        let streams = self.streams.clone();
        self.cluster.rpc.serve::<ShardCalls, _>(&node.runtime, move |request| {
            let streams = streams.clone();
            async move { streams.serve(request).await }
        });
        let cluster = Arc::downgrade(&self.cluster);
        self.cluster.rpc.serve::<UsageCalls, _>(&node.runtime, move |request| {
            let cluster = cluster.upgrade().ok_or(Error::NotHere);
            async move { usage::serve(&*cluster?, request).await }
        });
        let allowances = Arc::clone(&self.allowances);
        let own = self.cluster.member();
        self.cluster.rpc.serve::<SpaceCalls, _>(&node.runtime, move |(member, bytes)| {
            allowances.set(member, bytes);
            std::future::ready(Ok(allowances.get(own)))
        });
        let connections = frontend::connections(node);
        for (listener, ports) in ports.into_iter().enumerate() {
            let frontend = Arc::new(KafkaFrontend {
                node: Arc::clone(node),
                kafka: Arc::clone(&self.kafka),
                connections: Arc::clone(&connections),
                listener,
                next_warning_ms: 0.into(),
            });
            ports.into_iter().for_each(|port| _ = opener.open(port, Arc::clone(&frontend) as _));
        }
        Vec::new()
    }

    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError> {
        let state = new.replica.files.restore(new.store)?;
        if new.name != GroupKind::Shard.name(CATALOG) {
            new.replica.withdraw_when_low_on_space();
        }
        let shard = Arc::new(ShardReplica::new(&self.cluster, new.replica, state));
        let hosted = Hosted::new(&shard);
        Ok(Hosted { on_stop: Box::new(move || shard.stop()), ..hosted })
    }

    fn after_replicas_change(&self, _directory: &Directory, _is_waiting: &dyn Fn(GroupId) -> bool) {
        if self.streams.has_shards() {
            self.has_shards.send_replace(true);
        }
    }

    fn owner(&self, name: &str, group: GroupId) -> Option<Box<dyn Owner>> {
        Some(self.streams.owner(name, group))
    }

    fn report_refusals(&self, leads: &dyn Fn(GroupId) -> bool, refusals: &mut Refusals) {
        let Some(access) = self.cluster.volumes() else { return };
        for (name, shard) in self.cluster.directory().of_kind(GroupKind::Shard) {
            let is_full = || self.streams.allowance(shard) == Some(0) || !access.volumes.has_space_in(shard);
            if name != CATALOG && leads(shard.id) && is_full() {
                refusals.groups.insert((shard.id, Cause::DiskFull));
            }
            let led = self.cluster.host::<ShardReplica>(shard.id).filter(|_| leads(shard.id));
            let mut limits = led.into_iter().flat_map(|replica| replica.limits(name == CATALOG));
            if limits.any(|(_, used, limit)| is_nearly_reached(used, limit)) {
                refusals.groups.insert((shard.id, Cause::AtLimit));
            }
        }
    }

    fn sweep(&self) -> quorate_node::Task<'_, bool> {
        Box::pin(async { self.streams.sweep_all().await.is_ok() })
    }

    fn warnings(&self) -> Vec<String> {
        let catalog = self.streams.known_catalog().unwrap_or_default();
        crate::warnings::of_topics(&catalog, self.streams.replication_factor())
    }

    fn metrics(&self) -> Vec<Family> {
        let mut families = metrics::families(&self.cluster, &self.kafka, &self.streams);
        families.extend(metrics::of_usage(&self.usage.lock()));
        families.extend(metrics::of_limits(&self.cluster));
        families
    }

    fn readings(&self) -> Vec<Reading> {
        let requests = self.kafka.counts().map(|(_, counts)| counts.requests.load(Ordering::Relaxed));
        vec![("kafka_requests_total", requests.sum())]
    }

    fn stop(&self) {
        self.tasks.lock().drain(..).for_each(|task| task.abort());
    }
}
