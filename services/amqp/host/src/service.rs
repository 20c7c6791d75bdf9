//! Virtual hosts as a [`Service`] of a member.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_amqp_wire::ShortString;
use quorate_budget::Account;
use quorate_config::Config;
use quorate_kv::{Directory, DirectoryEntry, GroupKind, original_name};
use quorate_node::cluster::export::Exports;
use quorate_node::cluster::{Cause, Hosted, Job, NewReplica, Refusals, ServiceBuilder};
use quorate_node::groups::GroupId;
use quorate_node::metrics::family::Family;
use quorate_node::peers::tunnel::Purpose;
use quorate_node::ports::{Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::workers::Worker;
use quorate_node::{Cluster, Service};
use quorate_protocol::NodeId;
use quorate_queues::VirtualHostKind;
use quorate_storage::{StorageError, Store};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::backup::FileFormat;
use crate::buffers::{self, Buffers};
use crate::calls::{self, Calls, Error, Request, Response};
use crate::clock::{self, Clock};
use crate::frontend::{self, AmqpFrontend, LISTEN_FLAG};
use crate::relay::{self, Relay};
use crate::replica::VirtualHostReplica;
use crate::space::{self, Space};
use crate::{blocking, driver, metrics};

/// How often a stopping member checks whether its feeds have ended.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(5);

pub struct AmqpBuilder {
    pub announced_version: String,
}

impl ServiceBuilder for AmqpBuilder {
    fn listeners(&self, config: &Config) -> Vec<Listener> {
        let urls = config.listen_urls(LISTEN_FLAG).to_vec();
        vec![Listener { flag: LISTEN_FLAG, urls, has_http2: false, asks_for_certificates: true }]
    }

    /// No client gets the outputs of a replay, so the name and the member do not matter.
    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        replay.run(VirtualHostKind::<Store>::new(ShortString::default(), NodeId(0), u32::MAX))
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let buffers = buffers::account_of_member(&cluster.node);
        Arc::new(AmqpService {
            announced_version: self.announced_version,
            cluster: Arc::clone(cluster),
            exports: Exports::new(cluster),
            answers: buffers.child(0),
            buffers,
            space: Arc::default(),
            clock: Arc::default(),
            has_replicas: watch::Sender::new(false),
            workers: Mutex::default(),
        })
    }
}

pub struct AmqpService {
    cluster: Arc<Cluster>,
    pub announced_version: String,
    pub exports: Arc<Exports<FileFormat>>,
    /// The answers of the management API. They share `buffers` with the virtual hosts, like one more of
    /// these.
    pub answers: Account,
    buffers: Account,
    space: Arc<Space>,
    clock: Arc<Clock>,
    /// Without replicas, the workers have no timers.
    has_replicas: watch::Sender<bool>,
    workers: Mutex<Vec<AbortHandle>>,
}

impl AmqpService {
    /// Sends a request to this member's replica of a virtual host, or else to another.
    ///
    /// # Errors
    /// Fails if no replica answers, or if the virtual host refuses the request.
    pub async fn call(&self, entry: &DirectoryEntry, request: Request) -> Result<Response, Error> {
        // A task of its own keeps the call from being dropped early.
        let call = calls::call(Arc::clone(&self.cluster), entry.clone(), request);
        self.cluster.node.runtime.spawn(call).await.unwrap_or(Err(Error::OutcomeUnknown))
    }

    /// Returns the replicas on this member of the virtual hosts that are not in the trash.
    fn replicas(&self) -> Vec<Arc<VirtualHostReplica>> {
        let directory = self.cluster.directory();
        directory.live(GroupKind::VirtualHost).filter_map(|(_, entry)| self.cluster.host(entry.id)).collect()
    }

    fn led_replicas(&self) -> Vec<Arc<VirtualHostReplica>> {
        self.replicas().into_iter().filter(|host| host.replica.leadership.is_leader()).collect()
    }
}

impl Service for AmqpService {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        let cluster = Arc::clone(&self.cluster);
        self.cluster.rpc.serve::<Calls, _>(&node.runtime, move |it| calls::answer(Arc::clone(&cluster), it));
        self.exports.serve(&self.cluster);
        let plan =
            space::run(Arc::clone(&self.cluster), Arc::clone(&self.space), self.has_replicas.subscribe());
        let follow =
            clock::run(Arc::clone(&self.cluster), Arc::clone(&self.clock), self.has_replicas.subscribe());
        let workers: [Worker; 2] = [("amqp-space", Box::pin(plan)), ("amqp-clock", Box::pin(follow))];
        self.workers.lock().extend(workers.map(|worker| node.spawn_when_ready(&node.runtime, worker)));
        let cluster = Arc::clone(&self.cluster);
        let take = move |tunnel| _ = cluster.node.runtime.spawn(relay::serve(Arc::clone(&cluster), tunnel));
        node.peers.set_tunnels(Purpose::Streams, Some(Box::new(take)));
        let frontend = Arc::new(AmqpFrontend {
            cluster: Arc::clone(&self.cluster),
            relay: Relay::new(node),
            connections: frontend::connections(node),
            announced_version: self.announced_version.clone(),
        });
        ports.into_iter().flatten().for_each(|port| _ = opener.open(port, Arc::clone(&frontend) as _));
        Vec::new()
    }

    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError> {
        let state = new.replica.files.restore(new.store)?;
        new.replica.withdraw_when_low_on_space();
        let name = new.name.split_once('/').map_or(new.name, |(_, name)| original_name(name));
        let host = Arc::new(VirtualHostReplica::new(
            new.replica,
            name,
            state,
            Buffers::new(&self.buffers),
            Arc::clone(&self.clock),
        ));
        let directory = self.cluster.directory();
        let own = directory.of_kind(GroupKind::VirtualHost).find(|(_, entry)| entry.id == new.replica.id);
        own.inspect(|(_, entry)| host.follow(&directory, entry));
        let hosted = Hosted::new(&host);
        let driver = driver::run(Arc::downgrade(&self.cluster), Arc::clone(&host), Arc::clone(&self.space));
        Ok(Hosted {
            workers: vec![("amqp-feed", Box::pin(driver))],
            on_stop: Box::new(move || {
                host.feed.close("this member no longer has a replica of the virtual host")
            }),
            ..hosted
        })
    }

    fn after_replicas_change(&self, directory: &Directory, _is_waiting: &dyn Fn(GroupId) -> bool) {
        for (_, entry) in directory.of_kind(GroupKind::VirtualHost) {
            self.cluster.host::<VirtualHostReplica>(entry.id).inspect(|host| host.follow(directory, entry));
        }
        let has_any =
            directory.of_kind(GroupKind::VirtualHost).any(|(_, it)| it.is_held_by(self.cluster.member()));
        self.has_replicas.send_if_modified(|known| std::mem::replace(known, has_any) != has_any);
    }

    fn report_refusals(&self, leads: &dyn Fn(GroupId) -> bool, refusals: &mut Refusals) {
        for (_, entry) in self.cluster.directory().live(GroupKind::VirtualHost).filter(|(_, it)| leads(it.id))
        {
            let Some(host) = self.cluster.host::<VirtualHostReplica>(entry.id) else { continue };
            let Some((usage, is_restoring)) = host.read().map(|it| (it.usage(), it.is_restoring())) else {
                continue;
            };
            let importing = is_restoring.then_some(Cause::Importing);
            let causes = blocking::cause(&self.cluster, entry, usage).into_iter().chain(importing);
            refusals.groups.extend(causes.map(|cause| (entry.id, cause)));
        }
    }

    fn metrics(&self) -> Vec<Family> {
        metrics::families(&self.cluster, &self.led_replicas())
    }

    /// Ends this member's feeds, so that others get its deliveries without the leader's timeout.
    fn hand_over(&self) {
        let replicas = self.replicas();
        replicas.iter().for_each(|host| host.feed.close("the member stops"));
        let deadline = Instant::now() + self.cluster.node.answer_timeout();
        let is_ending =
            |host: &Arc<VirtualHostReplica>| host.own_feed().is_some() && !host.replica.is_cut_off();
        while replicas.iter().any(is_ending) && Instant::now() < deadline {
            std::thread::sleep(HANDOVER_INTERVAL);
        }
    }

    fn stop(&self) {
        self.cluster.node.peers.set_tunnels(Purpose::Streams, None);
        self.exports.stop();
        self.workers.lock().drain(..).for_each(|worker| worker.abort());
    }
}
