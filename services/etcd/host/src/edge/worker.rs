//! An edge thread, which owns HTTP/2 connections and batches their calls, with one batch for each keyspace.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use quorate_api::limits::max_receive_bytes;
use quorate_api::proto::etcdserverpb::WatchRequest;
use quorate_api::rpc::Rpc;
use quorate_egress::Pump;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::batch::Batch;
use super::connection::Connection;
use super::content_type::is_grpc;
use super::forward::forward;
use super::http::{App, not_found};
use super::port_kind::PortKind;
use super::routing::KeyspaceRouter;
use crate::keyspace::KeyspaceReplica;
use quorate_etcd_memory::TASK_BYTES;
use quorate_etcd_memory::reply::{Reply, StreamReply};
use quorate_node::groups::GroupId;
use quorate_node::panics::contain_future;
use quorate_node::ports::ConnectionInfo;
use quorate_node::ports::drain::DrainGuard;
use quorate_node::ports::socket::Socket;

/// How often waiting calls are checked for deadlines and cancellation.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);

/// How often the workers and handlers of idle keyspaces are freed.
const FORGET_INTERVAL: Duration = Duration::from_secs(10);

const WAITING_METHODS: [&str; 4] = ["/Watch", "/Lock", "/Campaign", "/Observe"];

/// The state that an edge thread's connections share, for one keyspace.
pub struct Worker {
    group: Arc<KeyspaceReplica>,
    /// The keyspace's batched calls. Only tasks of this edge thread take the lock.
    pub batch: Mutex<Batch<StreamReply>>,
    /// Signals that the batch has work.
    pub work: Arc<Notify>,
    pub max_concurrent_streams: u32,
    pub max_message_bytes: usize,
    router: KeyspaceRouter,
    /// The runtime in which the gRPC services run.
    services: Handle,
    pump: Pump,
}

/// The workers of an edge thread, one for each keyspace in use.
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
        tokio::spawn(keep_tidy(Arc::clone(&workers)));
        while let Some(Accepted { socket, info, open, router }) = accepted.recv().await {
            // An error means that the connection has ended.
            let Ok(socket) = socket.adopt() else { continue };
            let connection = Connection { workers: Arc::clone(&workers), info, router };
            tokio::spawn(async move {
                if let Ok(Err(error)) = contain_future(Box::pin(connection.serve(socket, open))).await {
                    tracing::debug!("a client's connection ends: {error}");
                }
            });
        }
    });
    Ok(())
}

/// Frees the workers and handlers of deleted and idle keyspaces.
async fn keep_tidy(workers: Arc<Workers>) {
    let mut changed = workers.router.default.shared.keyspaces.changed.subscribe();
    while !matches!(timeout(FORGET_INTERVAL, changed.changed()).await, Ok(Err(_))) {
        workers.forget_unused();
        workers.router.forget_unused(std::time::Instant::now());
    }
}

impl Workers {
    /// Creates an empty set of workers. Must be called within the edge thread's Tokio runtime.
    pub fn new(router: KeyspaceRouter) -> Self {
        Workers { router, by_group: Mutex::default(), pump: Pump::start() }
    }

    /// Returns this edge thread's `Worker` for a keyspace.
    pub fn of(&self, group: &Arc<KeyspaceReplica>) -> Arc<Worker> {
        let mut workers = self.by_group.lock();
        let worker = workers.entry(group.replica.id).or_insert_with(|| {
            let worker = Arc::new(Worker::new(group, self.router.clone(), self.pump.clone()));
            tokio::spawn(run_batch(Arc::downgrade(&worker), Arc::clone(&worker.work)));
            worker
        });
        Arc::clone(worker)
    }

    /// Drops the workers of stopped replicas, and those that have neither a connection nor a call.
    pub fn forget_unused(&self) {
        self.by_group.lock().retain(|_, worker| {
            let is_used = Arc::strong_count(worker) > 1 || !worker.batch.lock().is_idle();
            is_used && !worker.group.replica.is_stopping()
        });
    }
}

impl Worker {
    fn new(group: &Arc<KeyspaceReplica>, router: KeyspaceRouter, pump: Pump) -> Self {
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
            router,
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
        let app = match self.router.may_relay(PortKind::of(&request), request.uri().path()) {
            true => self.router.relays().calls.clone(),
            false => App::new().fallback(not_found),
        };
        self.spawn(app, request, Bytes::new(), reply, None);
    }

    /// Answers a request that has been refused before it reached a keyspace.
    pub fn refuse(&self, request: Request<RecvStream>, error: quorate_api::ApiError, reply: StreamReply) {
        if super::content_type::is_grpc(&request) {
            return reply.send(Err(error.into()));
        }
        let app = App::new().fallback(move || async move { super::http::refusal(error) });
        self.spawn(app, request, Bytes::new(), reply, None);
    }

    /// Forwards a request to the gRPC services, in a task of its own. `first` is the part of its body that
    /// has already been read.
    pub fn spawn_forward(&self, request: Request<RecvStream>, first: Bytes, reply: StreamReply) {
        let pump = (request.uri().path() == WatchRequest::PATH).then(|| self.pump.clone());
        let app = self.router.app(&self.group, PortKind::of(&request));
        self.spawn(app, request, first, reply, pump);
    }

    fn spawn(
        &self,
        app: App,
        request: Request<RecvStream>,
        first: Bytes,
        mut reply: StreamReply,
        pump: Option<Pump>,
    ) {
        // Calls that may wait for long must not use up the memory of the others, least of all of keep-alives.
        let is_long = WAITING_METHODS.iter().any(|name| request.uri().path().ends_with(name));
        let accounts = &reply.client.accounts;
        reply.call = if is_long { &accounts.streams } else { &accounts.requests }.charge(0);
        match reply.charge(TASK_BYTES) {
            Ok(()) => drop(self.services.spawn(forward(app, request, first, reply, pump))),
            Err(error) if is_grpc(&request) => reply.send(Err(error.into())),
            Err(_) => {
                let mut response = Response::new(());
                *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
                _ = reply.respond.send_response(response, true);
            }
        }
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
