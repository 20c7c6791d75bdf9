//! The cluster as one member knows it: the directory, the members, the level, and the services that run here.
//!
//! The directory, the members and the level are in the state of the first group, which is the default
//! keyspace. The host of that keyspace implements [`FirstGroup`]. This module uses that trait to propose
//! commands to the first group.

mod announcement;
pub(crate) mod detection;
mod enforcement;
pub mod export;
mod history;
mod levels;
mod members;
mod memory;
mod recovery;
mod room;
mod search;
mod service;
mod space;
mod spans;
mod stopping;
mod survey;
mod usage;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, RwLock};
use quorate_kv::{Applied, Auth, Command, Directory, GroupKind, Members, Meta};
use quorate_protocol::NodeId;
use quorate_volumes::Volumes;
use quorate_wire::{PeerRequest, PeerResponse};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::node::groups::GroupId;
use crate::node::rpc::Rpc;
use crate::node::workers::Worker;
use crate::node::{NodeContext, Task};
use crate::replica::Replica;
pub use enforcement::NotInEffect;
pub use history::{History, Reading};
pub use quorate_group::cluster::refusals::{Cause, Refusals};
pub use recovery::NotRecovered;
pub use room::NoRoom;
pub use search::by_preference;
pub use service::{Hosted, Job, NewReplica, Service, ServiceBuilder};
pub use survey::Assessed;

/// A command was not applied, or may not have been. The text says why.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotApplied(pub &'static str);

/// What `Cluster` needs from the service that runs the first group: proposing commands, and checking users.
pub trait FirstGroup: Send + Sync {
    /// Replicates a command on behalf of the member itself, not of a user, and waits until it is
    /// applied here.
    fn propose<'a>(&'a self, command: &'a Command) -> Task<'a, Result<Applied, NotApplied>>;

    /// Returns the users and roles of the cluster, as applied on this member.
    fn users(&self) -> Arc<Auth>;

    /// Returns true if `auth` has a user with this name and password. The check takes about the same time
    /// whether or not the user exists. Returns `None` if too many callers are waiting for such a check.
    fn is_password<'a>(&'a self, auth: &'a Auth, name: &'a str, password: &'a str) -> Task<'a, Option<bool>>;
}

/// Access to the volumes (the block store) from this member.
#[derive(Clone)]
pub struct VolumeAccess {
    pub volumes: Volumes,
    /// The runtime for work on blocks, whose threads have a low priority.
    pub runtime: Handle,
    pub folders: Arc<quorate_disks::Folders>,
}

pub struct Cluster {
    pub node: Arc<NodeContext>,
    /// This member's replica of the first group.
    pub first: Arc<Replica>,
    pub rpc: Rpc,
    first_group: OnceLock<Weak<dyn FirstGroup>>,
    services: RwLock<Vec<(GroupKind, Arc<dyn Service>)>>,
    /// For each replica that runs on this member, the object that its service keeps for it (`Hosted::host`).
    hosts: RwLock<BTreeMap<GroupId, Arc<dyn Any + Send + Sync>>>,
    volumes: RwLock<Option<VolumeAccess>>,
    surveys: survey::Surveys,
    stop_notices: stopping::Notices,
    enforcement: enforcement::Enforcement,
    samples: Mutex<history::Samples>,
    /// Signals that the failure detector may have changed its verdict on this member.
    condition_changed: Notify,
}

impl Cluster {
    pub fn new(first: &Arc<Replica>) -> Arc<Self> {
        let node = &first.node;
        Arc::new(Cluster {
            node: Arc::clone(node),
            first: Arc::clone(first),
            rpc: Rpc::new(&node.peers, node.request_timeout()),
            first_group: OnceLock::new(),
            services: RwLock::default(),
            hosts: RwLock::default(),
            volumes: RwLock::default(),
            surveys: survey::Surveys::default(),
            stop_notices: stopping::Notices::default(),
            enforcement: enforcement::Enforcement::default(),
            samples: Mutex::default(),
            condition_changed: Notify::new(),
        })
    }

    /// Returns this member's id.
    pub fn member(&self) -> u64 {
        self.first.member()
    }

    /// Returns the members table as applied on this member. Like the directory, it can be stale.
    pub fn members(&self) -> Arc<Members> {
        self.first.view.table()
    }

    /// Returns the directory as applied on this member. It is empty until the first group has started. That
    /// group starts before [`Service::start`] is called.
    pub fn directory(&self) -> Arc<Directory> {
        self.read_meta(|meta| meta.directory.clone()).flatten().unwrap_or_default()
    }

    /// Reads the first group's state under its lock. Returns `None` if that group is not running.
    pub fn read_meta<T>(&self, read: impl FnOnce(&Meta) -> T) -> Option<T> {
        Some(self.first.machine()?.read(|state| read(state.meta())))
    }

    /// Returns true if this member believes that it leads `group`.
    pub fn leads(&self, group: GroupId) -> bool {
        match group == self.first.id {
            true => self.first.leadership.is_leader(),
            false => self.first.other(group).is_some_and(|replica| replica.leadership.is_leader()),
        }
    }

    pub fn set_first_group(&self, host: Weak<dyn FirstGroup>) {
        assert!(self.first_group.set(host).is_ok(), "there is one first group");
    }

    /// Replicates a command in the first group; see [`FirstGroup::propose`].
    ///
    /// # Errors
    /// Fails if the command was not applied, or if it is unknown whether it was. If the command was applied
    /// and failed, the error is in [`Applied::outcome`] instead.
    pub async fn propose(&self, command: &Command) -> Result<Applied, NotApplied> {
        let host = self.first_group.get().and_then(Weak::upgrade).ok_or(NotApplied("the member stops"))?;
        host.propose(command).await
    }

    /// Returns the cluster's users and roles (see [`FirstGroup::users`]), or `None` once the member is
    /// stopping.
    pub fn users(&self) -> Option<Arc<Auth>> {
        Some(self.first_group.get()?.upgrade()?.users())
    }

    /// Checks a user's name and password against `auth`. See [`FirstGroup::is_password`].
    pub async fn is_password(&self, auth: &Auth, name: &str, password: &str) -> Option<bool> {
        self.first_group.get()?.upgrade()?.is_password(auth, name, password).await
    }

    /// Answers another member's question about the cluster.
    pub fn answer(self: &Arc<Self>, request: &PeerRequest) -> PeerResponse {
        match request {
            PeerRequest::Members => PeerResponse::Members(self.first.roster()),
            PeerRequest::InSync { id } => self.in_sync_here(*id),
            PeerRequest::ReplaceLost { old, peer_urls } => {
                self.node.runtime.block_on(self.replace_lost(*old, peer_urls))
            }
            PeerRequest::Levels => PeerResponse::Levels(self.levels()),
            PeerRequest::Room => self.room_here(),
            PeerRequest::Progress => self.progress_here(),
            _ => PeerResponse::Unsupported,
        }
    }

    /// Begins to answer the other members' calls: for reports, metrics, stop notices and confirmations.
    pub fn serve_peers(self: &Arc<Self>) {
        self.serve_reports();
        self.serve_history();
        self.serve_stop_notices();
        self.serve_confirmations();
    }

    /// Returns the cluster's own background tasks.
    pub fn workers(self: &Arc<Self>) -> Vec<Worker> {
        vec![
            ("promotions", Box::pin(members::run_promotions(Arc::clone(self)))),
            ("announcement", Box::pin(announcement::run(Arc::clone(self)))),
            ("disk-probes", Box::pin(detection::run_probes(Arc::clone(self)))),
            ("handovers", Box::pin(detection::run_handovers(Arc::clone(self)))),
            ("history", Box::pin(history::run(Arc::clone(self)))),
            ("levels", Box::pin(levels::run(Arc::clone(self)))),
            ("spans", Box::pin(spans::run(Arc::clone(self)))),
        ]
    }

    pub fn add_service(&self, kind: GroupKind, service: Arc<dyn Service>) {
        self.services.write().push((kind, service));
    }

    pub fn services(&self) -> Vec<Arc<dyn Service>> {
        self.services.read().iter().map(|(_, service)| Arc::clone(service)).collect()
    }

    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.first.all_others().into_iter().chain([Arc::clone(&self.first)]).collect()
    }

    /// Asks a replica to transfer its group's leadership, as soon as its service is ready for that.
    pub fn transfer_leadership(&self, replica: &Replica, to: NodeId) {
        if !self.services().iter().any(|service| service.takes_over_transfer(replica.id, to)) {
            replica.orderer().transfer_leadership(to);
        }
    }

    /// Returns the service that runs groups of this kind, or `None` once the member is stopping.
    pub fn service(&self, kind: GroupKind) -> Option<Arc<dyn Service>> {
        self.services.read().iter().find(|(own, _)| *own == kind).map(|(_, service)| Arc::clone(service))
    }

    /// Returns the host of a group, if a replica of the group runs here and its host has the type `H`.
    pub fn host<H: Any + Send + Sync>(&self, group: GroupId) -> Option<Arc<H>> {
        Arc::clone(self.hosts.read().get(&group)?).downcast().ok()
    }

    pub fn add_host(&self, group: GroupId, host: Arc<dyn Any + Send + Sync>) {
        self.hosts.write().insert(group, host);
    }

    pub fn remove_host(&self, group: GroupId) {
        let removed = self.hosts.write().remove(&group);
        drop(removed);
    }

    /// Returns the volumes, or `None` once the member is stopping.
    pub fn volumes(&self) -> Option<VolumeAccess> {
        self.volumes.read().clone()
    }

    pub(crate) fn set_volumes(&self, volumes: Option<VolumeAccess>) {
        *self.volumes.write() = volumes;
    }

    /// Stops the services, and then drops them and the replicas' hosts. Both hold references to the cluster,
    /// so dropping them breaks the reference cycles.
    pub fn stop(&self) {
        let services = std::mem::take(&mut *self.services.write());
        services.iter().for_each(|(_, service)| service.stop());
        let hosts = std::mem::take(&mut *self.hosts.write());
        drop(hosts);
    }
}
