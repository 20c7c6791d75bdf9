//! An edge thread, which owns HTTP/2 connections and batches their calls, with one batch for each keyspace.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use http::Request;
use parking_lot::Mutex;
use quorate_api::limits::max_receive_bytes;
use quorate_api::proto::etcdserverpb::WatchRequest;
use quorate_api::rpc::Rpc;
use quorate_egress::Pump;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, MissedTickBehavior};

use super::batch::Batch;
use super::connection::Connection;
use super::forward::forward;
use super::http::App;
use super::port_kind::PortKind;
use super::reply::StreamReply;
use super::routing::KeyspaceRouter;
use crate::keyspace::KeyspaceReplica;
use quorate_node::groups::GroupId;
use quorate_node::ports::ConnectionInfo;
use quorate_node::ports::drain::DrainGuard;
use quorate_node::ports::socket::Socket;

/// How often waiting calls are checked for deadlines and cancellation.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);

/// The state that an edge thread's connections share, for one keyspace.
pub struct Worker {
    group: Arc<KeyspaceReplica>,
    /// Locked by tasks of this thread only.
    pub batch: Mutex<Batch<StreamReply>>,
    /// Signals that the batch has work.
    pub work: Arc<Notify>,
    pub max_concurrent_streams: u32,
    pub max_message_bytes: usize,
    app: App,
    /// The handler that relays calls for keyspaces without a replica on this member.
    relay: App,
    /// The runtime in which the gRPC services run.
    services: Handle,
    pump: Pump,
}

/// The workers of an edge thread, one for each keyspace.
pub struct Workers {
    router: KeyspaceRouter,
    by_group: Mutex<HashMap<GroupId, Arc<Worker>>>,
    /// Sends the responses of the thread's watch streams.
    pump: Pump,
}

/// A connection that has sent HTTP/2's preface.
pub struct Accepted {
    pub socket: Socket,
    pub info: Arc<ConnectionInfo>,
    pub open: DrainGuard,
    pub router: KeyspaceRouter,
}

/// Serves connections until all senders of `accepted` are gone.
///
/// # Errors
/// Fails if the thread's runtime cannot be started.
pub fn run(router: KeyspaceRouter, mut accepted: mpsc::UnboundedReceiver<Accepted>) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async move {
        let workers = Arc::new(Workers::new(router));
        tokio::spawn(forget_deleted(Arc::clone(&workers)));
        while let Some(Accepted { socket, info, open, router }) = accepted.recv().await {
            // An error means that the connection has ended.
            let Ok(socket) = socket.adopt() else { continue };
            let connection = Connection { workers: Arc::clone(&workers), info, router };
            tokio::spawn(async move {
                if let Err(error) = connection.serve(socket, open).await {
                    tracing::debug!("a client's connection ends: {error}");
                }
            });
        }
    });
    Ok(())
}

/// Frees the workers and handlers of deleted keyspaces.
async fn forget_deleted(workers: Arc<Workers>) {
    let mut changed = workers.router.default.shared.keyspaces.changed.subscribe();
    while changed.changed().await.is_ok() {
        workers.by_group.lock().retain(|_, worker| !worker.group.replica.is_stopping());
        workers.router.forget_deleted();
    }
}

impl Workers {
    /// Must be called within the runtime of the edge thread.
    pub fn new(router: KeyspaceRouter) -> Self {
        Workers { router, by_group: Mutex::default(), pump: Pump::start() }
    }

    /// Returns this edge thread's `Worker` for a keyspace.
    pub fn of(&self, group: &Arc<KeyspaceReplica>) -> Arc<Worker> {
        let mut workers = self.by_group.lock();
        let worker = workers.entry(group.replica.id).or_insert_with(|| {
            let (app, relay) =
                (self.router.app(group, PortKind::Clients), self.router.relays().calls.clone());
            let worker = Arc::new(Worker::new(group, app, relay, self.pump.clone()));
            tokio::spawn(run_batch(Arc::downgrade(&worker), Arc::clone(&worker.work)));
            worker
        });
        Arc::clone(worker)
    }
}

impl Worker {
    fn new(group: &Arc<KeyspaceReplica>, app: App, relay: App, pump: Pump) -> Self {
        let work = Arc::new(Notify::new());
        let config = &group.node.config;
        Worker {
            group: Arc::clone(group),
            batch: Mutex::new(Batch::new(Arc::clone(group), &work)),
            work,
            max_concurrent_streams: Some(config.max_concurrent_streams)
                .filter(|&max| max > 0)
                .unwrap_or(u32::MAX),
            max_message_bytes: max_receive_bytes(config.max_request_bytes),
            app,
            relay,
            services: group.node.runtime.clone(),
            pump,
        }
    }

    /// See [`Replica::has_caught_up`](quorate_node::replica::Replica::has_caught_up). While this is false,
    /// calls bypass the batch and go to the gRPC services, which delay them.
    pub fn has_caught_up(&self) -> bool {
        self.group.replica.has_caught_up()
    }

    pub fn is_of(&self, group: &Arc<KeyspaceReplica>) -> bool {
        Arc::ptr_eq(&self.group, group)
    }

    /// Relays a request to another member, in a task of its own.
    pub fn spawn_relay(&self, request: Request<RecvStream>, reply: StreamReply) {
        self.services.spawn(forward(self.relay.clone(), request, Bytes::new(), reply, None));
    }

    /// Forwards a request to the gRPC services, in a task of its own.
    pub fn spawn_forward(&self, request: Request<RecvStream>, first: Bytes, reply: StreamReply) {
        let pump = (request.uri().path() == WatchRequest::PATH).then(|| self.pump.clone());
        self.services.spawn(forward(self.app.clone(), request, first, reply, pump));
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Wake the batch's task, so that it ends.
        self.work.notify_one();
    }
}

/// Runs the batch whenever it has work, until the worker is dropped. The thread runs its tasks one after the
/// other, so every connection that is ready adds its calls before the batch runs.
async fn run_batch(worker: Weak<Worker>, work: Arc<Notify>) {
    let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
    sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_waiting = false;
    loop {
        let is_due = tokio::select! {
            () = work.notified() => false,
            _ = sweep.tick(), if is_waiting => true,
        };
        let Some(worker) = worker.upgrade() else { return };
        let mut batch = worker.batch.lock();
        if is_due {
            batch.sweep(Instant::now());
        }
        batch.run();
        is_waiting = batch.is_waiting();
    }
}
