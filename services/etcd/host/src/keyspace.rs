//! A keyspace on a member: its [`Replica`] and everything that serves etcd's clients. The decision logic is
//! in `quorate-keyspace`.

pub mod access;
pub mod capacity;
pub mod compaction;
pub mod corruption;
pub mod inputs;
pub mod leases;
pub mod members;
pub mod moved;
pub mod quota;
pub mod requests;
pub mod rights;
pub mod routes;
pub mod shared;
mod state_machine;
pub mod transactions;
pub mod users;
mod waits;
pub mod watch_stream;
pub mod watches;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use parking_lot::RwLock;
use quorate_api::convert::Answering;
use quorate_keyspace::transactions::TxnResult;
use quorate_keyspace::{Config, Executor, Keyspace};
use quorate_kv::Applied;
use quorate_storage::Store;
use tokio::sync::Notify;

use authenticator::Authenticator;
use capacity::Capacity;
use inputs::WatchInput;
pub use quorate_admin::api_error;
pub use quorate_authenticator as authenticator;
use quorate_etcd_memory::{KeyspaceMemory, WriteLimit};
use quorate_node::mailbox::Sender;
use quorate_node::replica::apply::SharedMachine;
use quorate_node::replica::proposals::Proposer;
use quorate_node::replica::waiters::Waiters;
use quorate_node::replica::{MAX_REQUESTS, Replica};
use quorate_node::{Cluster, NodeContext, entropy};
use shared::Shared;

pub type StateMachine = Keyspace<Store>;

/// Which keyspace a replica belongs to: the default keyspace, or a named one.
pub enum Scope {
    /// The default keyspace, which is the first group.
    Default,
    Keyspace {
        name: String,
        default: Arc<KeyspaceReplica>,
        /// The keyspace's own quota; 0 uses the member's configured quota.
        quota_bytes: u64,
    },
}

pub struct KeyspaceReplica {
    pub replica: Arc<Replica>,
    pub scope: Scope,
    pub node: Arc<NodeContext>,
    pub cluster: Arc<Cluster>,
    pub shared: Arc<Shared>,
    /// The replicated state. The write lock is taken to apply entries, and for each step of a
    /// compaction or checkpoint.
    pub state: RwLock<StateMachine>,
    pub machine: SharedMachine<KeyspaceReplica>,
    revision: AtomicI64,
    /// Identifies callers.
    pub authenticator: Authenticator,
    /// True if keyspaces without users of their own are closed. It is a copy of `State::closes_keyspaces`
    /// that can be read without a lock.
    is_closing: AtomicBool,
    pub(crate) is_trashed: AtomicBool,
    read_refusal: tokio::sync::watch::Sender<Option<quorate_api::ApiError>>,
    /// Wakes the task that expires leases, which sleeps while there are none.
    leases_due: Notify,
    /// Clients that wait for their commands to be applied.
    pub proposer: Proposer<Applied>,
    /// Clients that wait for their transactions across keyspaces.
    transactions: Waiters<TxnResult>,
    pub watches: Sender<WatchInput>,
    /// The number of open watch streams. While it is 0, the watch task gets no events.
    pub watch_streams: AtomicUsize,
    /// The number of watchers on those streams.
    pub watchers: AtomicI64,
    /// The number of watchers that have fallen behind.
    pub lagging_watchers: AtomicI64,
    pub capacity: Capacity,
    pub write_limit: WriteLimit,
    pub memory: Arc<KeyspaceMemory>,
}

impl KeyspaceReplica {
    pub fn new(
        cluster: &Arc<Cluster>,
        shared: &Arc<Shared>,
        replica: &Arc<Replica>,
        state: StateMachine,
        scope: Scope,
        watches: Sender<WatchInput>,
    ) -> Self {
        let (config, capacity) = (&replica.node.config, Capacity::default());
        capacity.set_limit(match &scope {
            Scope::Default => config.quota_bytes(),
            Scope::Keyspace { quota_bytes, .. } => config.keyspace_quota_bytes(*quota_bytes),
        });
        capacity.update(&state);
        corruption::follow_alarm(replica, state.meta());
        KeyspaceReplica {
            scope,
            node: Arc::clone(&replica.node),
            cluster: Arc::clone(cluster),
            shared: Arc::clone(shared),
            machine: SharedMachine::new(
                Executor::new(Config::new(replica.id, config.election_timeout_ms)),
                &state,
            ),
            revision: state.revision().into(),
            authenticator: Authenticator::new(
                config,
                shared.signer.as_ref(),
                replica.id,
                Arc::clone(state.auth()),
            ),
            is_closing: state.closes_keyspaces().into(),
            read_refusal: tokio::sync::watch::Sender::new(moved::refusal(state.meta())),
            state: RwLock::new(state),
            is_trashed: false.into(),
            leases_due: Notify::new(),
            proposer: Proposer::new(replica),
            transactions: Waiters::new(entropy() | 1, MAX_REQUESTS),
            watches,
            watch_streams: 0.into(),
            watchers: 0.into(),
            lagging_watchers: 0.into(),
            capacity,
            write_limit: WriteLimit::default(),
            memory: KeyspaceMemory::new(&shared.memory),
            replica: Arc::clone(replica),
        }
    }

    /// Returns the default keyspace, or `None` if this is the default keyspace.
    pub fn default_keyspace(&self) -> Option<&Arc<KeyspaceReplica>> {
        match &self.scope {
            Scope::Default => None,
            Scope::Keyspace { default, .. } => Some(default),
        }
    }

    /// Returns the keyspace's name, or `None` if this is the default keyspace.
    pub fn name(&self) -> Option<&str> {
        match &self.scope {
            Scope::Default => None,
            Scope::Keyspace { name, .. } => Some(name),
        }
    }

    pub fn is_trashed(&self) -> bool {
        self.is_trashed.load(Ordering::SeqCst)
    }

    /// Returns the part of a response header that does not depend on the request.
    pub fn answering(&self) -> Answering {
        Answering {
            cluster_id: self.node.identity.cluster,
            member_id: self.replica.member(),
            raft_term: self.replica.leadership.round(),
        }
    }

    /// Returns the store's current revision.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::SeqCst)
    }
}
