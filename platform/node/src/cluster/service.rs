//! What a service provides, so that a member can run the groups of its kind and serve their clients.
//!
//! | method | when it is called |
//! |---|---|
//! | [`ServiceBuilder::listeners`] | before any peer is contacted or any file is written |
//! | [`ServiceBuilder::replay`] | before the member runs, and only with `--force-new-cluster` |
//! | [`ServiceBuilder::build`] | before any replica runs |
//! | [`Service::start_replica`] | once for each replica, before that replica runs |
//! | [`Service::start`] | before any replica is started, except that of the first group |
//! | [`Service::stop`] | before the member's threads are joined |

use std::any::Any;
use std::sync::Arc;

use quorate_config::Config;
use quorate_kv::{Directory, GroupSettings, State};
use quorate_protocol::NodeId;
use quorate_storage::{StorageError, Store};
use quorate_volumes::Owner;

use super::{Cluster, Refusals};
use crate::node::Task;
use crate::node::groups::GroupId;
use crate::node::metrics::family::Family;
use crate::node::workers::Worker;
use crate::ports::{Listener, Port, PortOpener};
use crate::replica::Replica;
use crate::replica::apply::{self, KindHost};
use crate::replica::handles::AnyMachine;
use crate::replica::replay::{Replay, ReplayResult};

pub type Job = Box<dyn FnOnce() + Send>;

/// Builds a service while its member is starting.
pub trait ServiceBuilder {
    fn listeners(&self, config: &Config) -> Vec<Listener>;

    /// Applies the entries of a group's log, by [running](Replay::run) them through this service's state
    /// machine.
    fn replay(&self, replay: Replay<'_>) -> ReplayResult;

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service>;
}

/// A service of a running member.
pub trait Service: Any + Send + Sync {
    /// Opens the ports, and starts the service's workers. `ports` has one list of ports for each
    /// [listener](ServiceBuilder::listeners), in the order of the listeners. Returns the threads to run,
    /// with their names.
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)>;

    /// Creates the state machine of a replica, and whatever serves its clients.
    ///
    /// # Errors
    /// Fails if the stored state is not valid for this kind of group.
    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError>;

    /// Runs the service's startup check; an error stops the member. Called once, when the member has caught
    /// up and before it serves clients.
    fn check_before_serving(&self) -> Task<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Called before replicas are started and stopped to match the directory. That happens after each change
    /// of the directory, and every few seconds.
    fn before_replicas_change(&self, _directory: &Directory) {}

    /// Called before a replica is stopped while the member keeps running.
    fn before_replica_stops(&self, _group: GroupId) {}

    /// Called after the replicas have changed. `is_waiting` returns true for a group whose replica cannot
    /// start yet, because it lacks a file descriptor or its state is being read, or that has failed.
    fn after_replicas_change(&self, _directory: &Directory, _is_waiting: &dyn Fn(GroupId) -> bool) {}

    /// Returns the number of listening sockets that the service has open for groups with a port of their own.
    fn group_sockets(&self) -> usize {
        0
    }

    /// Returns the handle through which the volumes ask a group which blobs it still uses. Every kind that
    /// [owns blobs](quorate_kv::GroupKind::owns_blobs) must provide this handle. If its service returns
    /// `None` instead, the volumes stop deleting garbage, even that of other groups.
    fn owner(&self, _name: &str, _group: GroupId) -> Option<Box<dyn Owner>> {
        None
    }

    /// Returns the groups whose replicas on this member run, but lack the data that they need to serve.
    fn unloaded_groups(&self) -> Vec<GroupId> {
        Vec::new()
    }

    /// Adds what makes this service's groups refuse clients although they have a quorum. `leads` returns
    /// true for the groups that this member leads; the others need no inspection. This method may read from
    /// the disk, but must not wake a quiescent group.
    fn report_refusals(&self, _leads: &dyn Fn(GroupId) -> bool, _refusals: &mut Refusals) {}

    /// Returns the memory that groups take on this member beside their index and their unsaved changes.
    fn memory_of_groups(&self) -> Vec<(GroupId, u64)> {
        Vec::new()
    }

    /// Returns what the operator should fix although everything is served, each as a sentence.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Forgets the tokens of logins, which the logs of former members have, too. Their clients log in again.
    fn end_logins(&self) -> Task<'_, ()> {
        Box::pin(async {})
    }

    /// Deletes the garbage of the service's groups now, ahead of a sweep of the buckets. Returns false if a
    /// group does not answer.
    fn sweep(&self) -> Task<'_, bool> {
        Box::pin(async { true })
    }

    fn metrics(&self) -> Vec<Family> {
        Vec::new()
    }

    /// Returns the few metrics whose past values the member keeps in its [history](super::History). Called
    /// every two seconds, so it must be cheap.
    fn readings(&self) -> Vec<super::Reading> {
        Vec::new()
    }

    /// Returns true if the service will start this leadership transfer itself. A service does so if it must
    /// first propose writes that it has already acknowledged. This method is called for groups of every kind,
    /// and must not block.
    fn takes_over_transfer(&self, _group: GroupId, _to: NodeId) -> bool {
        false
    }

    /// Called when the member stops gracefully, once its clients have had their time to leave. Proposals
    /// still work, and the service may block to make those that the end of a connection needs.
    fn end_sessions(&self) {}

    /// Called when the member stops gracefully, once it has transferred its leaderships and closed its ports.
    /// The service may block briefly, to finish what it has begun as a leader.
    fn hand_over(&self) {}

    /// Stops the service's threads, and drops everything that holds a reference to the service.
    fn stop(&self) {}
}

/// A replica that is about to start.
pub struct NewReplica<'a> {
    /// The group's full name in the directory, including the prefix that identifies the group's kind.
    pub name: &'a str,
    pub settings: GroupSettings,
    pub replica: &'a Arc<Replica>,
    pub store: State<Store>,
}

/// What a service supplies to run one replica: its state machine, its tasks, and start and stop callbacks.
pub struct Hosted {
    /// The object that the service keeps for this replica. [`Cluster::host`] returns it.
    pub host: Arc<dyn Any + Send + Sync>,
    pub machine: Arc<dyn AnyMachine>,
    /// The kind's tasks in the member's [pools](crate::pools). They are stopped with the replica.
    pub tasks: Vec<quorate_pool::Task>,
    /// The kind's background tasks, which are aborted when the replica stops.
    pub workers: Vec<Worker>,
    /// Called once the replica runs, to make it visible to clients.
    pub on_start: Job,
    /// Called when the replica stops.
    pub on_stop: Box<dyn Fn() + Send>,
}

impl Hosted {
    pub fn new<H: KindHost>(host: &Arc<H>) -> Self {
        Hosted {
            host: Arc::clone(host) as _,
            machine: apply::start(host),
            tasks: Vec::new(),
            workers: Vec::new(),
            on_start: Box::new(|| {}),
            on_stop: Box::new(|| {}),
        }
    }
}
