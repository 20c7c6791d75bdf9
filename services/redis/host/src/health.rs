//! The state of a member's disks, ports and tables.

use quorate_kv::DirectoryEntry;
use quorate_node::groups::GroupId;
use quorate_protocol::layout;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    pub is_disk_full: bool,
    /// The caches for which the member listens, each with the port in its settings.
    pub listening: Vec<(GroupId, u32)>,
    /// The caches whose tables the member has in memory, so that it could lead them without loading.
    pub tables: Vec<GroupId>,
}

layout!(struct Health { listening, tables; flags is_disk_full });

impl Health {
    pub fn listens_for(&self, cache: &DirectoryEntry) -> bool {
        self.listening.contains(&(cache.id, cache.settings.port.into()))
    }
}
