//! The keyspaces that this member knows, and where their clients are served. Only the first group holds this
//! table.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use quorate_protocol::NodeId;
use tokio::sync::watch;

use super::Group;
use crate::node::groups::GroupId;

/// A keyspace whose clients are served by other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteKeyspace {
    pub id: GroupId,
    pub name: String,
    /// The members that serve it, in this member's order of preference.
    pub members: Vec<NodeId>,
}

/// The place where the clients of a keyspace are served.
#[derive(Clone)]
pub enum Route {
    Here(Arc<Group>),
    RemoteKeyspace(Arc<RemoteKeyspace>),
}

impl Route {
    pub fn id(&self) -> GroupId {
        match self {
            Route::Here(group) => group.id,
            Route::RemoteKeyspace(elsewhere) => elsewhere.id,
        }
    }
}

#[derive(Default)]
pub struct Keyspaces {
    known: RwLock<Routes>,
    /// Signals every change.
    pub changed: watch::Sender<()>,
}

/// The routes, by keyspace name.
#[derive(Default)]
struct Routes {
    /// The keyspaces with a replica on this member.
    running: HashMap<String, Arc<Group>>,
    /// The keyspaces that other members serve. This includes those whose local replica is joining or leaving.
    elsewhere: HashMap<String, Arc<RemoteKeyspace>>,
}

impl Keyspaces {
    pub fn route(&self, name: &str) -> Option<Route> {
        let known = self.known.read();
        let elsewhere = known.elsewhere.get(name).cloned().map(Route::RemoteKeyspace);
        elsewhere.or_else(|| known.running.get(name).cloned().map(Route::Here))
    }

    /// Returns the replica of a keyspace, if there is one here.
    pub fn get(&self, name: &str) -> Option<Arc<Group>> {
        self.known.read().running.get(name).cloned()
    }

    pub fn by_id(&self, id: GroupId) -> Option<Arc<Group>> {
        self.known.read().running.values().find(|group| group.id == id).cloned()
    }

    /// Returns all groups that run here.
    pub fn all(&self) -> Vec<Arc<Group>> {
        self.known.read().running.values().cloned().collect()
    }

    /// Returns where a keyspace without a replica here can be reached.
    pub fn elsewhere(&self, id: GroupId) -> Option<Arc<RemoteKeyspace>> {
        self.known.read().elsewhere.values().find(|elsewhere| elsewhere.id == id).cloned()
    }

    pub fn insert(&self, name: &str, group: Arc<Group>) {
        self.known.write().running.insert(name.to_owned(), group);
        self.changed.send_replace(());
    }

    /// Sets the members that serve a keyspace. `None` means that its clients are served here.
    pub fn set_elsewhere(&self, name: &str, elsewhere: Option<RemoteKeyspace>) {
        let mut known = self.known.write();
        if known.elsewhere.get(name).map(|known| &**known) == elsewhere.as_ref() {
            return;
        }
        match elsewhere {
            Some(elsewhere) => known.elsewhere.insert(name.to_owned(), Arc::new(elsewhere)),
            None => known.elsewhere.remove(name),
        };
        drop(known);
        self.changed.send_replace(());
    }

    /// Removes a local replica that is stopping.
    pub fn remove(&self, id: GroupId) {
        let removed = self.known.write().running.extract_if(|_, group| group.id == id).next();
        drop(removed);
        self.changed.send_replace(());
    }

    /// Forgets all keyspaces, so that they can be freed: each holds the first group.
    pub fn clear(&self) {
        let removed = std::mem::take(&mut *self.known.write());
        drop(removed);
    }
}
