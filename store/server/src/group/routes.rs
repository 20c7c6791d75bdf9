//! The keyspaces that this node knows, and who serves their clients. Only the first group has any.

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
    /// In this node's order of preference.
    pub members: Vec<NodeId>,
}

/// Who serves the clients of a keyspace.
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

/// By name.
#[derive(Default)]
struct Routes {
    /// Those with a replica here.
    running: HashMap<String, Arc<Group>>,
    /// A replica that joins or leaves can be among them.
    elsewhere: HashMap<String, Arc<RemoteKeyspace>>,
}

impl Keyspaces {
    pub fn route(&self, name: &str) -> Option<Route> {
        let known = self.known.read();
        let elsewhere = known.elsewhere.get(name).cloned().map(Route::RemoteKeyspace);
        elsewhere.or_else(|| known.running.get(name).cloned().map(Route::Here))
    }

    /// The replica of a keyspace, if there is one here.
    pub fn get(&self, name: &str) -> Option<Arc<Group>> {
        self.known.read().running.get(name).cloned()
    }

    pub fn by_id(&self, id: GroupId) -> Option<Arc<Group>> {
        self.known.read().running.values().find(|group| group.id == id).cloned()
    }

    /// All groups that run here.
    pub fn all(&self) -> Vec<Arc<Group>> {
        self.known.read().running.values().cloned().collect()
    }

    /// Where a keyspace without a replica here can be reached.
    pub fn elsewhere(&self, id: GroupId) -> Option<Arc<RemoteKeyspace>> {
        self.known.read().elsewhere.values().find(|elsewhere| elsewhere.id == id).cloned()
    }

    pub fn insert(&self, name: &str, group: Arc<Group>) {
        self.known.write().running.insert(name.to_owned(), group);
        self.changed.send_replace(());
    }

    /// `None`: clients are served here.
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

    /// The replica here ends.
    pub fn remove(&self, id: GroupId) {
        let removed = self.known.write().running.extract_if(|_, group| group.id == id).next();
        drop(removed);
        self.changed.send_replace(());
    }

    /// Forget all, so that they can be freed: each holds the first group.
    pub fn clear(&self) {
        let removed = std::mem::take(&mut *self.known.write());
        drop(removed);
    }
}
