//! The replicas that wait to start, for a file descriptor or until their states are [read](super::unread).
//!
//! To its group, a waiting replica looks like a member that is down. None of its data is removed, and it
//! starts as soon as it can.

use std::collections::BTreeMap;

use quorate_group::cluster::Origin;

use quorate_node::Shortage;
use quorate_node::groups::GroupId;

#[derive(Default)]
pub struct Waiting {
    /// The waiting replicas, and whether each is suspended. A suspended replica must ignore its peers, and so
    /// does not start.
    replicas: BTreeMap<GroupId, (Origin, bool)>,
    /// The number of waiting replicas that was last logged.
    logged: usize,
}

impl Waiting {
    pub fn insert(&mut self, id: GroupId, origin: Origin) {
        self.replicas.insert(id, (origin, false));
    }

    pub fn remove(&mut self, id: GroupId) {
        self.replicas.remove(&id);
    }

    pub fn suspend(&mut self, id: GroupId, is_suspended: bool) {
        self.replicas.entry(id).and_modify(|(_, known)| *known = is_suspended);
    }

    pub fn contains(&self, id: GroupId) -> bool {
        self.replicas.contains_key(&id)
    }

    pub fn count(&self) -> usize {
        self.replicas.len()
    }

    /// Returns the waiting replicas that are not suspended, the oldest group first.
    pub fn startable(&self) -> Vec<(GroupId, Origin)> {
        let awake = self.replicas.iter().filter(|(_, (_, is_suspended))| !is_suspended);
        awake.map(|(id, (origin, _))| (*id, origin.clone())).collect()
    }

    /// Logs why replicas are waiting to start, if the number of such replicas has changed.
    pub fn log(&mut self, shortage: Option<Shortage>) {
        let replicas = if shortage.is_some() { self.count() } else { 0 };
        match (std::mem::replace(&mut self.logged, replicas), shortage) {
            (before, _) if before == replicas => {}
            (_, Some(shortage)) => {
                tracing::error!(replicas, "this member cannot start all its replicas: {shortage}")
            }
            (_, None) => tracing::info!("all replicas that waited have started"),
        }
    }
}
