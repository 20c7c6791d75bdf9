//! A keyspace on a member: its [`Replica`] and everything that serves etcd's clients. The decision logic is
//! in `quorate-keyspace`.

pub mod authenticator;
pub mod capacity;
pub mod compaction;
pub mod corruption;
pub mod inputs;
pub mod leases;
pub mod levels;
pub mod members;
pub mod object_store;
pub mod quota;
pub mod requests;
pub mod room;
pub mod routes;
mod state_machine;
pub mod transactions;
pub mod watch_stream;
pub mod watches;
pub mod write_limit;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use parking_lot::RwLock;
use quorate_api::convert::Answering;
use quorate_keyspace::transactions::TxnResult;
use quorate_keyspace::{Config, Executor, Keyspace};
use quorate_kv::Applied;
use quorate_storage::Store;
use tokio::sync::Notify;

use crate::node::mailbox::Sender;
use crate::replica::apply::SharedMachine;
use crate::replica::waiters::Waiters;
use crate::replica::{MAX_REQUESTS, Replica};
use authenticator::Authenticator;
use capacity::Capacity;
use inputs::WatchInput;
use object_store::ObjectStore;
use routes::Keyspaces;
use write_limit::WriteLimit;

pub type StateMachine = Keyspace<Store>;

/// Why a proposal was not replicated, or may not have been.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalError {
    NoLeader,
    /// Too many proposals are in progress.
    Overloaded,
    /// The proposal was sent to a leader that has been replaced. It may have been committed.
    Lost,
}

/// The keyspace whose data a group holds.
pub enum Scope {
    /// The default keyspace. Its members table lists the members of the cluster.
    Cluster,
    Keyspace {
        name: String,
        /// The first group.
        cluster: Arc<Group>,
        /// The keyspace's own quota; 0 uses the member's configured quota.
        quota_bytes: u64,
    },
}

pub struct Group {
    pub replica: Arc<Replica>,
    pub scope: Scope,
    pub keyspaces: Keyspaces,
    object_store: RwLock<Option<Arc<ObjectStore>>>,
    /// The replicated state. It is written when entries are applied, and in steps by compaction and
    /// checkpoints.
    pub state: RwLock<StateMachine>,
    pub machine: SharedMachine<Group>,
    revision: AtomicI64,
    /// Identifies callers.
    pub authenticator: Authenticator,
    /// Signals that the lessor may have leases.
    leases_due: Notify,
    /// Clients that wait for their commands to be applied.
    pub proposals: Waiters<Result<Applied, ProposalError>>,
    /// Clients that wait for their transactions across keyspaces.
    transactions: Waiters<TxnResult>,
    pub watches: Sender<WatchInput>,
    /// The number of open watch streams. While it is 0, the watch thread gets no events.
    pub watch_streams: AtomicUsize,
    /// The number of watchers on those streams.
    pub watchers: AtomicI64,
    /// The number of watchers that have fallen behind.
    pub lagging_watchers: AtomicI64,
    pub capacity: Capacity,
    pub write_limit: WriteLimit,
}

impl Deref for Group {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.replica
    }
}

impl Group {
    /// Creates the group. `first_request` is random, so that it differs between members and between their
    /// incarnations.
    pub fn new(
        replica: Arc<Replica>,
        state: StateMachine,
        scope: Scope,
        watches: Sender<WatchInput>,
        first_request: u64,
    ) -> Self {
        let (config, capacity) = (&replica.node.config, Capacity::default());
        capacity.set_limit(match &scope {
            Scope::Cluster => config.quota_bytes(),
            Scope::Keyspace { quota_bytes, .. } => config.keyspace_quota_bytes(*quota_bytes),
        });
        capacity.update(&state);
        Group {
            scope,
            keyspaces: Keyspaces::default(),
            object_store: RwLock::default(),
            machine: SharedMachine::new(
                Executor::new(Config::new(replica.id, config.election_timeout_ms)),
                &state,
            ),
            revision: state.revision().into(),
            authenticator: Authenticator::new(&replica.node, replica.id, Arc::clone(state.auth())),
            state: RwLock::new(state),
            leases_due: Notify::new(),
            proposals: Waiters::new(first_request, MAX_REQUESTS),
            transactions: Waiters::new(first_request, MAX_REQUESTS),
            watches,
            watch_streams: 0.into(),
            watchers: 0.into(),
            lagging_watchers: 0.into(),
            capacity,
            write_limit: WriteLimit::default(),
            replica,
        }
    }

    /// Returns the first group, or `None` if this is the first group.
    pub fn cluster(&self) -> Option<&Arc<Group>> {
        match &self.scope {
            Scope::Cluster => None,
            Scope::Keyspace { cluster, .. } => Some(cluster),
        }
    }

    /// Returns the part of a response header that does not depend on the request.
    pub fn answering(&self) -> Answering {
        Answering {
            cluster_id: self.node.identity.cluster,
            member_id: self.member(),
            raft_term: self.leadership.round(),
        }
    }

    /// Returns the store's current revision.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::SeqCst)
    }
}
