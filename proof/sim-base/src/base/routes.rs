//! Routes clients to keyspaces, using the copy of the directory that the operator last read.

use quorate_group::{FIRST_GROUP, GroupId};

use super::env::Env;

/// The keyspace that the operator deletes and creates again. It takes no part in transactions across
/// keyspaces.
pub const SCRATCH: &str = "k2";

impl Env {
    /// Returns all keyspaces, including the default one.
    pub fn keyspaces(&self) -> Vec<GroupId> {
        [FIRST_GROUP].into_iter().chain(self.directory.iter().map(|(_, listed)| listed.id)).collect()
    }

    /// Returns the keyspaces that are never deleted.
    pub fn lasting_keyspaces(&self) -> Vec<GroupId> {
        let scratch = self.directory.get(SCRATCH).map(|listed| listed.id);
        self.keyspaces().into_iter().filter(|group| Some(*group) != scratch).collect()
    }

    /// Returns the nodes that serve a keyspace, or all nodes if the directory names none.
    pub fn serving(&self, group: GroupId) -> Vec<usize> {
        let listed = self.directory.iter().filter(|(_, listed)| listed.id == group);
        let nodes: Vec<usize> =
            listed.flat_map(|(_, listed)| listed.serving()).map(|id| id as usize - 1).collect();
        if nodes.is_empty() { self.endpoints[0].clone() } else { nodes }
    }
}
