//! One replicated state machine of a node, with the consensus core that orders its commands.
//!
//! [`Group`] is what the parts of a group share. What it owns stands in files that do not import it (`cluster_view`,
//! `capacity`, `consensus_client`, `inputs`, `leadership`, `waiters`); the behaviour on top of it is in the others:
//!
//! ```text
//!  clients (tokio) ──┐                        ┌─▶ log thread ── durable ──┐
//!  from a peer ──────┼─▶ consensus core ──────┤       └─▶ to a peer       │
//!  clock, durable ───┘        ▲               ├─▶ to a peer               │
//!                             └───────────────┼───────────────────────────┘
//!                                             └─▶ state machine ──▶ clients
//!                                                   │      └─▶ watch thread ──▶ clients
//!                                                   ▼
//!                                           checkpoint thread ──▶ state file
//! ```
//!
//! The consensus core and the state machine belong to no thread: the thread that has an input runs them (see
//! [`combiner`](crate::node::combiner)).

pub mod apply;
pub mod authenticator;
pub mod capacity;
pub mod checkpoint;
pub mod cluster_view;
pub mod compaction;
mod conditions;
pub mod consensus;
pub mod consensus_client;
pub mod consensus_handle;
pub mod corruption;
pub mod entries;
pub mod image_meta;
pub mod inputs;
pub mod keyspaces;
pub mod leadership;
pub mod leases;
pub mod levels;
pub mod members;
pub mod quiescence;
pub mod quota;
mod reconciler;
pub mod requests;
mod snapshots;
pub mod state_machine;
pub mod ticks;
pub mod transactions;
pub mod waiters;
pub mod watch_stream;
pub mod watches;
pub mod write_limit;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use quorate_api::convert::Answering;
use quorate_group::Lessor;
use quorate_kv::Applied;
use tokio::sync::Notify;

use crate::node::NodeContext;
use crate::node::groups::GroupId;
use crate::node::mailbox::Sender;
use crate::node::parked::Parked;
use crate::node::peers::registry::PeerAddresses;
use crate::node::shutdown::Shutdown;
use authenticator::Authenticator;
use capacity::Capacity;
use cluster_view::{ClusterView, Placement};
use consensus_client::ConsensusClient;
use image_meta::membership;
use inputs::{ApplyInput, WatchInput};
use keyspaces::Keyspaces;
use leadership::Leadership;
use state_machine::StateMachine;
use transactions::PendingTxns;
use waiters::Waiters;
use write_limit::WriteLimit;

/// Requests in progress, at most: writes and reads, each.
const MAX_REQUESTS: usize = 20_000;

/// Entries that a member which works is behind, at most.
const MAX_LAG: u64 = 10_000;

/// Why a proposal was not replicated, or may not have been.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalError {
    NoLeader,
    /// Too many proposals are in progress.
    Overloaded,
    /// It was sent to a leader that has been replaced. It may have been committed.
    Lost,
}

/// The files of a group's state.
pub struct StateFiles {
    pub directory: PathBuf,
    pub options: quorate_storage::Options,
}

/// What a node has of a group.
pub struct GroupData {
    pub id: GroupId,
    pub state: StateMachine,
    pub files: StateFiles,
    /// Peers that the state does not list yet.
    pub unconfirmed_peers: PeerAddresses,
}

/// Whose data a group has.
pub enum Scope {
    /// The default keyspace's. The members table says which nodes belong to the cluster.
    Cluster,
    Keyspace {
        name: String,
        /// The first group.
        cluster: Arc<Group>,
        /// 0 for what the node is configured with.
        quota_bytes: u64,
    },
}

pub struct Group {
    pub id: GroupId,
    pub scope: Scope,
    pub node: Arc<NodeContext>,
    /// The node's, or that of a keyspace alone.
    pub shutdown: Arc<Shutdown>,
    pub keyspaces: Keyspaces,
    pub view: ClusterView,
    /// The state machine. Written by [`apply`], and in steps by compaction and checkpoints.
    pub state: RwLock<StateMachine>,
    /// Runs the state machine, as [`apply`] does.
    apply: OnceLock<Box<dyn Fn(ApplyInput) + Send + Sync>>,
    pub transactions: PendingTxns,
    pub files: StateFiles,
    /// Held while the state's files are replaced or a checkpoint is written.
    pub files_lock: Mutex<()>,
    /// Who callers are.
    pub authenticator: Authenticator,
    /// The deadlines of leases, while this node leads.
    pub lessor: Mutex<Lessor>,
    /// Signals that the lessor may have leases.
    pub leases_due: Notify,
    pub leadership: Leadership,
    /// Index of the last entry applied.
    pub applied: AtomicU64,
    /// Index of the last entry known to be committed.
    pub committed: AtomicU64,
    revision: AtomicI64,
    /// Signals that entries were applied.
    changed: Notify,
    /// When this node's state was last known to be current, in milliseconds of [`ticks::now`], plus one; 0 for never.
    current_at: AtomicU64,
    /// Clients that wait for their commands to be applied.
    pub proposals: Waiters<Result<Applied, ProposalError>>,
    /// Clients that wait for a read to be confirmed; `false`: it could not be.
    pub reads: Waiters<bool>,
    consensus: OnceLock<Box<dyn ConsensusClient>>,
    pub watches: Sender<WatchInput>,
    /// Open watch streams: without any, the watch thread is not told of events.
    pub watch_streams: AtomicUsize,
    /// Watches on them.
    pub watchers: AtomicI64,
    /// Those of them that have fallen behind.
    pub lagging_watchers: AtomicI64,
    pub capacity: Capacity,
    pub write_limit: WriteLimit,
    /// Nobody sends heartbeats: see [`quiescence`].
    pub is_quiescent: AtomicBool,
    /// Writes checkpoints.
    pub checkpointer: Parked,
}

impl Group {
    /// `first_request` should differ between the lives of a node.
    pub fn new(
        data: GroupData,
        scope: Scope,
        node: Arc<NodeContext>,
        watches: Sender<WatchInput>,
        first_request: u64,
    ) -> Self {
        let GroupData { id, state, files, unconfirmed_peers } = data;
        let (revision, applied) = (state.revision(), state.meta().applied_index);
        let authenticator = Authenticator::new(&node, id, Arc::clone(state.auth()));
        let (table, shutdown, quota) = match &scope {
            Scope::Cluster => {
                (Arc::clone(&state.meta().members), Arc::clone(&node.shutdown), node.config.quota_bytes())
            }
            Scope::Keyspace { cluster, quota_bytes, .. } => {
                (cluster.view.table(), Arc::default(), node.config.keyspace_quota_bytes(*quota_bytes))
            }
        };
        let capacity = Capacity::new(quota, &state);
        let view = ClusterView::new(Arc::clone(&table), membership(state.meta()), unconfirmed_peers);
        if matches!(scope, Scope::Keyspace { .. }) {
            view.set_placement(Placement { table, ..Placement::default() });
        }
        Group {
            id,
            scope,
            node,
            shutdown,
            keyspaces: Keyspaces::default(),
            view,
            state: RwLock::new(state),
            apply: OnceLock::new(),
            transactions: PendingTxns::default(),
            files,
            files_lock: Mutex::new(()),
            authenticator,
            lessor: Mutex::new(Lessor::new()),
            leases_due: Notify::new(),
            leadership: Leadership::default(),
            applied: applied.into(),
            committed: applied.into(),
            revision: revision.into(),
            changed: Notify::new(),
            current_at: 0.into(),
            proposals: Waiters::new(first_request, MAX_REQUESTS),
            reads: Waiters::new(1, MAX_REQUESTS),
            consensus: OnceLock::new(),
            watches,
            watch_streams: 0.into(),
            watchers: 0.into(),
            lagging_watchers: 0.into(),
            capacity,
            write_limit: WriteLimit::default(),
            is_quiescent: false.into(),
            checkpointer: Parked::default(),
        }
    }

    pub fn set_consensus(&self, client: Box<dyn ConsensusClient>) {
        assert!(self.consensus.set(client).is_ok(), "a group has one core");
    }

    pub fn set_apply(&self, apply: Box<dyn Fn(ApplyInput) + Send + Sync>) {
        assert!(self.apply.set(apply).is_ok(), "a group has one state machine");
    }

    /// Give an input to the state machine. It is lost before the group runs, and after it has ended.
    pub fn apply(&self, input: ApplyInput) {
        if let Some(apply) = self.apply.get() {
            apply(input);
        }
    }

    pub fn consensus(&self) -> &dyn ConsensusClient {
        &**self.consensus.get().expect("the core is set before anything is served")
    }

    /// The id of this node as a member.
    pub fn member(&self) -> u64 {
        self.node.identity.member
    }

    /// The first group, if this is that of a keyspace.
    pub fn cluster(&self) -> Option<&Arc<Group>> {
        match &self.scope {
            Scope::Cluster => None,
            Scope::Keyspace { cluster, .. } => Some(cluster),
        }
    }

    /// The node stops, or the keyspace is being deleted.
    pub fn is_stopping(&self) -> bool {
        self.shutdown.is_stopping()
    }

    /// End all requests with an error, now and later.
    pub fn fail_requests(&self) {
        self.shutdown.stop();
        self.proposals.close();
        self.reads.close();
    }

    /// The part of a response header that does not depend on the request.
    pub fn answering(&self) -> Answering {
        Answering {
            cluster_id: self.node.identity.cluster,
            member_id: self.member(),
            raft_term: self.leadership.round(),
        }
    }

    /// The store's revision now.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::SeqCst)
    }

    /// Returns true if an entry has yet to be applied here, and that is a matter of moments.
    pub fn is_ahead(&self, entry: u64) -> bool {
        let applied = self.applied.load(Ordering::SeqCst);
        entry > applied && entry - applied <= MAX_LAG
    }

    /// The state has changed: it now stands at this index and revision.
    pub fn set_applied(&self, index: u64, revision: i64) {
        self.revision.store(revision, Ordering::SeqCst);
        self.applied.store(index, Ordering::SeqCst);
        self.changed.notify_waiters();
        self.checkpointer.wake();
    }
}
