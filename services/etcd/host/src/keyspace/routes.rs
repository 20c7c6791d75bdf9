//! The routing table of keyspaces. For each keyspace that this member knows, it says whether clients are
//! served here or by other members. The default keyspace is not in this table.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLock;
use quorate_kv::Directory;
use quorate_protocol::NodeId;
use tokio::sync::watch;

use super::KeyspaceReplica;
use quorate_node::groups::GroupId;

/// A keyspace whose clients are served by other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteKeyspace {
    pub id: GroupId,
    pub name: String,
    /// The members that serve the keyspace, in this member's order of preference.
    pub members: Vec<NodeId>,
}

/// Where the clients of a keyspace are served: on this member, or on others.
#[derive(Clone)]
pub enum Route {
    Here(Arc<KeyspaceReplica>),
    RemoteKeyspace(Arc<RemoteKeyspace>),
}

impl Route {
    pub fn id(&self) -> GroupId {
        match self {
            Route::Here(group) => group.replica.id,
            Route::RemoteKeyspace(remote) => remote.id,
        }
    }
}

#[derive(Default)]
pub struct Keyspaces {
    known: RwLock<Routes>,
    /// Signals every change of the routes.
    pub changed: watch::Sender<()>,
}

/// The routes, by keyspace name.
#[derive(Default)]
struct Routes {
    /// The keyspaces with a replica on this member.
    running: HashMap<String, Arc<KeyspaceReplica>>,
    /// The keyspaces that other members serve. This includes those whose local replica is joining or leaving.
    remote: HashMap<String, Arc<RemoteKeyspace>>,
}

impl Keyspaces {
    /// Returns the route of a keyspace that is not in the trash.
    pub fn route(&self, name: &str) -> Option<Route> {
        let known = self.known.read();
        let remote = known.remote.get(name).cloned().map(Route::RemoteKeyspace);
        remote.or_else(|| known.running.get(name).filter(|it| !it.is_trashed()).cloned().map(Route::Here))
    }

    /// Returns the replica of a keyspace, if there is one here.
    pub fn get(&self, name: &str) -> Option<Arc<KeyspaceReplica>> {
        self.known.read().running.get(name).cloned()
    }

    /// Returns the local replicas of all keyspaces except the default one.
    pub fn all(&self) -> Vec<Arc<KeyspaceReplica>> {
        self.known.read().running.values().cloned().collect()
    }

    /// Returns the route to a keyspace that other members serve.
    pub fn remote(&self, id: GroupId) -> Option<Arc<RemoteKeyspace>> {
        self.known.read().remote.values().find(|remote| remote.id == id).cloned()
    }

    pub fn insert(&self, name: &str, group: Arc<KeyspaceReplica>) {
        self.known.write().running.insert(name.to_owned(), group);
        self.changed.send_replace(());
    }

    /// Sets the members that serve a keyspace. `None` means that its clients are served here.
    pub fn set_remote(&self, name: &str, remote: Option<RemoteKeyspace>) {
        let mut known = self.known.write();
        if known.remote.get(name).map(|known| &**known) == remote.as_ref() {
            return;
        }
        match remote {
            Some(remote) => known.remote.insert(name.to_owned(), Arc::new(remote)),
            None => known.remote.remove(name),
        };
        drop(known);
        self.changed.send_replace(());
    }

    /// Renames the replicas that have entered or left the trash, as the directory has.
    pub fn follow_trash(&self, directory: &Directory) {
        let names = HashMap::<_, _>::from_iter(directory.iter().map(|(name, entry)| (entry.id, name)));
        let mut known = self.known.write();
        let moved =
            known.running.extract_if(|name, it| names.get(&it.replica.id).is_some_and(|new| new != name));
        for (_, keyspace) in Vec::from_iter(moved) {
            let id = keyspace.replica.id;
            keyspace.is_trashed.store(directory.is_trashed(id), Ordering::SeqCst);
            known.running.insert(names[&id].to_owned(), keyspace);
        }
    }

    /// Removes a local replica that is stopping.
    pub fn remove(&self, id: GroupId) {
        let removed = self.known.write().running.extract_if(|_, group| group.replica.id == id).next();
        drop(removed);
        self.changed.send_replace(());
    }

    /// Forgets all keyspaces, so that they can be freed. Each keyspace refers back to this table, so the two
    /// form a reference cycle.
    pub fn clear(&self) {
        let removed = std::mem::take(&mut *self.known.write());
        drop(removed);
    }
}
