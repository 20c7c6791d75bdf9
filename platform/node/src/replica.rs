//! The tasks and files of a replica, whatever the kind of its group. The logic that they run is in
//! `quorate-group`.
//!
//! ```text
//!  clients (tokio) ──┐                 ┌─▶ log thread ── durable ──┐
//!  from a peer ──────┼─▶ orderer ──────┤       └─▶ to a peer       │
//!  clock, durable ───┘      ▲          ├─▶ to a peer               │
//!                           └──────────┼───────────────────────────┘
//!                                      └─▶ machine ──▶ the kind's host ──▶ clients
//!                                             └─▶ checkpoint task ──▶ state file
//! ```
//!
//! The orderer and the machine belong to no thread: each is run by the thread that has an input for it (see
//! [`combiner`](crate::node::combiner)). Other threads must be able to read some of their state without
//! waiting, so the orderer and the machine publish that state in a [`Replica`].

pub mod apply;
mod catch_up;
pub mod census;
pub mod checkpoint;
pub mod clock;
pub mod cluster_view;
pub mod conditions;
pub mod consensus;
pub mod consensus_handle;
mod error;
mod fitness;
pub mod handles;
pub mod leadership;
mod links;
mod paging;
pub mod proposals;
mod questions;
mod reads;
pub mod replay;
mod snapshots;
pub mod ticks;
mod unsaved_log;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, RwLock};
use quorate_budget::{IndexMemory, Unsaved};
use quorate_group::Replicated;
use quorate_group::cluster::report::ReplicaReport;
use quorate_kv::{Meta, State};
pub use quorate_pool::meter::Meter;
pub use quorate_pool::waiters;
use quorate_protocol::NodeId;
use quorate_storage::{StorageError, Store};
use tokio::sync::Notify;

use crate::node::NodeContext;
use crate::node::groups::GroupId;
use crate::node::peers::registry::PeerAddresses;
use crate::node::pools::Task;
use crate::node::shutdown::Shutdown;
use catch_up::HeldLog;
use checkpoint::Progress;
use cluster_view::ClusterView;
pub use error::RequestError;
use fitness::Fitness;
use handles::{AnyMachine, AnyOrderer};
use leadership::Leadership;
use unsaved_log::UnsavedLog;
use waiters::Waiters;

/// The maximum number of writes in progress. Reads have a separate limit of the same size.
pub const MAX_REQUESTS: usize = 20_000;

/// The maximum number of log entries by which a healthy member is assumed to lag.
const MAX_LAG: u64 = 10_000;

/// The directory in which a group's state is stored, and the options for opening it.
pub struct StateFiles {
    pub directory: PathBuf,
    pub options: quorate_storage::Options,
}

impl StateFiles {
    /// Rebuilds a kind's state from `store`, which was opened from these files.
    ///
    /// # Errors
    /// Returns [`StorageError::Damaged`] if the stored state cannot be decoded.
    pub fn restore<R: Replicated<Storage = Store>>(&self, store: State<Store>) -> Result<R, StorageError> {
        R::restore(store).map_err(|malformed| StorageError::Damaged {
            path: self.directory.clone(),
            what: malformed.to_string(),
        })
    }
}

pub struct Replica {
    pub id: GroupId,
    pub node: Arc<NodeContext>,
    /// This member's replica of the first group; `None` in that replica itself.
    first: Option<Arc<Replica>>,
    /// The replicas of all other groups. Only the first group's replica fills this map.
    pub others: RwLock<BTreeMap<GroupId, Arc<Replica>>>,
    /// The shutdown state. The first group shares the member's; every other group has its own.
    pub shutdown: Arc<Shutdown>,
    /// The orderer and the machine. Both hold a reference to this replica, so this field is set only after
    /// the replica has been created.
    handles: OnceLock<(Box<dyn AnyOrderer>, Weak<dyn AnyMachine>)>,
    pub view: ClusterView,
    pub leadership: Leadership,
    fitness: Fitness,
    /// Index of the last entry applied.
    pub applied: AtomicU64,
    /// Index of the last entry known to be committed.
    pub committed: AtomicU64,
    orderer_needs_ticks: AtomicBool,
    machine_needs_ticks: AtomicBool,
    /// Signals that the state has changed, or that the replica stops.
    changed: Notify,
    /// The time at which this member's state was last known to be current, in milliseconds of [`ticks::now`].
    /// One is added to the stored value, so that 0 can mean never.
    current_at: AtomicU64,
    /// Clients that wait for a read to be confirmed. They get `false` if it could not be confirmed.
    pub reads: Waiters<bool>,
    pub files: StateFiles,
    /// Held while the state's files are replaced or a checkpoint is written.
    pub files_lock: Mutex<()>,
    pub index: IndexMemory,
    /// True once the index is in the state file, so that applying an entry may wait for the disk.
    is_index_paged: AtomicBool,
    held_log: Mutex<HeldLog>,
    pub unsaved: Unsaved,
    pub unsaved_log: UnsavedLog,
    /// The processor time of ordering, applying and checkpoints, and what the kind's host adds.
    pub meter: Arc<Meter>,
    checkpointed: Mutex<Progress>,
    pub checkpointer: Task,
    /// Generates ticks, unless this is the first group: see [`clock`].
    ticker: Task,
}

impl Replica {
    /// Creates a replica. `peers` has the addresses of peers that the state's members table does
    /// not list yet.
    pub fn new(
        id: GroupId,
        node: &Arc<NodeContext>,
        first: Option<&Arc<Replica>>,
        meta: &Meta,
        files: StateFiles,
        peers: PeerAddresses,
    ) -> Self {
        Replica {
            id,
            node: Arc::clone(node),
            first: first.cloned(),
            others: RwLock::default(),
            shutdown: first.map_or_else(|| Arc::clone(&node.shutdown), |_| Arc::default()),
            handles: OnceLock::new(),
            view: ClusterView::new(meta, first.map(|first| &first.view), peers),
            leadership: Leadership::default(),
            fitness: Fitness::default(),
            applied: meta.applied_index.into(),
            committed: meta.applied_index.into(),
            orderer_needs_ticks: true.into(),
            machine_needs_ticks: false.into(),
            changed: Notify::new(),
            current_at: 0.into(),
            reads: Waiters::new(1, MAX_REQUESTS),
            files,
            files_lock: Mutex::new(()),
            index: IndexMemory::new(&node.accounts.indexes),
            is_index_paged: false.into(),
            held_log: Mutex::new(HeldLog::new(&node.accounts.catch_up_log)),
            unsaved: Unsaved::new(&node.accounts.unsaved),
            unsaved_log: UnsavedLog::default(),
            meter: Arc::default(),
            checkpointed: Mutex::new(Progress::of_meta(meta)),
            checkpointer: node.pools.checkpoint.task(),
            ticker: node.pools.consensus.task(),
        }
    }

    pub fn orderer(&self) -> &dyn AnyOrderer {
        &*self.handles.get().expect("the orderer is set before anything is served").0
    }

    /// Returns the machine, or `None` once the replica has stopped.
    pub(crate) fn machine(&self) -> Option<Arc<dyn AnyMachine>> {
        self.handles.get()?.1.upgrade()
    }

    /// Returns this member's id.
    pub fn member(&self) -> u64 {
        self.node.identity.member
    }

    /// Returns the group's kind and name, for messages.
    pub fn name(&self) -> String {
        self.node.groups.name_of(self.id)
    }

    pub fn is_first(&self) -> bool {
        self.first.is_none()
    }

    /// Returns this member's replica of group `id`. Call this on the first group's replica, which tracks all
    /// the others.
    pub fn other(&self, id: GroupId) -> Option<Arc<Replica>> {
        self.others.read().get(&id).cloned()
    }

    pub(crate) fn all_others(&self) -> Vec<Arc<Replica>> {
        self.others.read().values().cloned().collect()
    }

    /// Returns this replica's part of the member's status report, or `None` until the replica has received
    /// its group's state.
    pub fn report(&self) -> Option<ReplicaReport> {
        let mut report = self.view.report(self.leadership.is_leader() && !self.has_failed())?;
        report.lagging.extend((self.is_withdrawn() || self.is_diverged()).then_some(NodeId(self.member())));
        // It acknowledges no entries, so it must not count towards a quorum.
        report.is_repairing |= self.has_failed() || self.node.peers.lacks_room_for_snapshot(self.id);
        Some(report)
    }

    /// Returns true if the group is quiescent here, so that its consensus core gets no ticks.
    pub(crate) fn is_quiescent(&self) -> bool {
        !self.orderer_needs_ticks.load(Ordering::Relaxed)
    }

    /// Returns true if the member or this replica is stopping.
    pub fn is_stopping(&self) -> bool {
        self.shutdown.is_stopping()
    }

    /// Fails all current and future requests.
    pub fn fail_requests(&self) {
        self.shutdown.stop();
        self.node.peers.detector.write().set_diverged(self.id, false);
        self.reads.close();
        self.changed.notify_waiters();
        self.machine().inspect(|machine| machine.fail_requests());
    }

    /// Returns true if the entry with this index is not applied here yet, but is close enough to be applied
    /// soon.
    pub fn is_ahead(&self, entry: u64) -> bool {
        let applied = self.applied.load(Ordering::SeqCst);
        entry > applied && entry - applied <= MAX_LAG
    }

    fn set_applied(&self, index: u64) {
        self.applied.store(index, Ordering::SeqCst);
        self.changed.notify_waiters();
        self.checkpointer.wake_soon();
    }
}
