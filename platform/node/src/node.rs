//! The resources that all groups of a member share: configuration, identity, the log, the peers, metrics.
//!
//! Groups call into this module. To pass an event to a group, such as a peer's message or a completed write,
//! this module uses the group's [`GroupHandle`](groups::GroupHandle). Each group registers that handle in
//! [`Groups`](groups::Groups). Nothing here depends on a particular consensus protocol: messages pass as
//! bytes.

pub mod clock_lead;
pub mod disk_limits;
pub mod disk_watch;
pub mod events;
pub mod groups;

pub mod log;
pub mod log_input;
pub mod memory;
pub mod metrics;
pub mod peers;
pub mod pools;
pub mod readiness;
pub mod rpc;
pub mod scrubbing;
pub mod shutdown;
pub mod stop_signal;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_budget::Memory;
pub use quorate_local::{descriptors, entropy, founder, identity, known_disks, known_spans, level, removal};
pub use quorate_pool::{combiner, mailbox, next_period, panics, process, threads, workers};

use descriptors::Descriptors;
use disk_limits::DiskLimits;
use disk_watch::DiskWatch;
use groups::Groups;
use identity::Identity;
use quorate_config::Config;

use level::Level;
use log_input::LogInput;
use mailbox::Sender;
use memory::Accounts;
use metrics::Metrics;
use peers::registry::Peers;
use pools::Pools;
use readiness::Readiness;
use removal::Removal;
use shutdown::Shutdown;
use stop_signal::StopSignal;
use workers::{Worker, Workers};

pub type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A group is created only if there are free file descriptors for this many replicas. The margin allows for
/// other groups that are created at the same time.
const CREATION_MARGIN: usize = 4;

/// The resource that a member lacks for another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Descriptors,
    /// Reported only by members that run an earlier build, in which each replica has its own threads.
    Threads,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Shortage::Descriptors => "it is at its limit of open files: raise that (ulimit -n, LimitNOFILE)",
            Shortage::Threads => {
                "it is at its limit of threads: raise that (ulimit -u, TasksMax, pids.max, vm.max_map_count)"
            }
        })
    }
}

/// An input for the thread that starts and stops the replicas of all groups except the first.
pub enum ManagerInput {
    /// The first group has applied a change of the directory, or a replica has failed.
    Directory,
    /// A linearizable read of the first group has completed or failed.
    Read {
        is_confirmed: bool,
    },
    /// The first group has applied a change of the members.
    Members,
    /// The first group has applied all entries that were committed before this member started.
    CaughtUp,
    Stop,
}

pub struct NodeContext {
    pub config: Config,
    pub identity: Identity,
    pub level: Arc<Level>,

    /// The runtime in which requests run. Other threads use it to block on a future.
    pub runtime: tokio::runtime::Handle,
    pub peers: Arc<Peers>,
    pub groups: Arc<Groups>,
    pub log: Sender<LogInput>,
    pub manager: Sender<ManagerInput>,
    pub metrics: Metrics,
    pub workers: Workers,
    pub events: events::Events,
    /// The connections and request rates of applications.
    pub tenants: Arc<quorate_budget::Tenants>,
    pub stop_signal: Arc<StopSignal>,
    pub readiness: Readiness,
    pub removal: Removal,
    /// The member's shutdown state. Its replica of the first group uses the same object.
    pub shutdown: Arc<Shutdown>,
    pub descriptors: Descriptors,
    pub disk_limits: Arc<DiskLimits>,
    pub disk_watch: DiskWatch,
    pub pools: Pools,
    /// The memory budgets for the requests of S3 and Kafka.
    pub memory: Memory,
    pub accounts: Accounts,
    /// The number of replicas that cannot start because of a [`Shortage`].
    pub waiting_replicas: AtomicUsize,
    /// The number of replicas, other than caches, whose large states are still being read after a start.
    pub unread_replicas: AtomicUsize,
    pub clock_lead: clock_lead::ClockLead,
    /// When the member started. [`NodeContext::now_ms`] counts from this instant.
    pub started: Instant,
}

impl NodeContext {
    /// Returns the milliseconds since the member started.
    pub fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Starts a worker once the member is ready. The worker runs until `runtime` is shut down.
    pub fn spawn_when_ready(
        self: &Arc<Self>,
        runtime: &tokio::runtime::Handle,
        (name, task): Worker,
    ) -> tokio::task::AbortHandle {
        let node = Arc::clone(self);
        let task = async move {
            node.readiness.wait().await;
            drop(node);
            task.await;
        };
        self.workers.spawn(runtime, (name, Box::pin(task)))
    }

    /// Returns the resource that is lacking for a new group, if any. Replicas that are already waiting to
    /// start get free descriptors first.
    pub fn shortage_for_new_group(&self) -> Option<Shortage> {
        let replicas = CREATION_MARGIN + self.waiting_replicas.load(Ordering::Relaxed);
        (!self.descriptors.has_room(replicas)).then_some(Shortage::Descriptors)
    }

    /// Returns how long a request may take: the configured time (by default five seconds, as in etcd) plus
    /// two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        self.config.request_timeout + Duration::from_millis(2 * self.config.election_timeout_ms)
    }

    /// Returns how long a peer may take to answer a question that needs no log entry. It grows with the
    /// election timeout, which operators raise for slow networks.
    pub fn answer_timeout(&self) -> Duration {
        Duration::from_millis(self.config.election_timeout_ms.max(1_000))
    }
}
