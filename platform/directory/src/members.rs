//! What the directory does when a member leaves the cluster, and which members it cannot do without.

use alloc::string::String;
use alloc::vec::Vec;

use crate::{Directory, DirectoryEntry};

impl Directory {
    /// Returns the entries whose replicas each have all data. No single replica of a coded volume does.
    fn replicated(&self) -> impl Iterator<Item = &DirectoryEntry> {
        self.keyspaces.values().filter(|entry| self.coded_volume(entry.id).is_none())
    }

    /// Returns true if a member has the only complete replica of some group or volume.
    pub fn depends_on(&self, member: u64) -> bool {
        self.replicated().any(|keyspace| keyspace.serving().eq([member]))
    }

    /// Returns true if a member may have the only complete replica of an entry that is to have one. After a
    /// recall that includes the former target, which may have finished without its report having arrived.
    pub fn may_depend_on(&self, member: u64) -> bool {
        self.replicated().filter(|entry| entry.replicas.len() <= 1).any(|entry| {
            entry.serving().any(|id| id == member)
                || (entry.complete().next().is_none() && entry.leaving.contains(&member))
        })
    }

    /// Like [`continue_alone`](Self::continue_alone), but also removes the groups that are left without a
    /// replica, and returns their names.
    pub fn reduce_to(&mut self, member: u64, has: impl Fn(u32) -> bool) -> Vec<String> {
        self.continue_alone(member, has);
        let removed = self.keyspaces.extract_if(.., |_, entry| entry.replicas.is_empty());
        let names = removed.map(|(name, _)| name).collect();
        self.forget_removed_caches();
        self.forget_removed_trash();
        names
    }

    /// Removes a member from all placements, after it has left the cluster.
    pub fn remove_member(&mut self, member: u64) {
        self.nodes.remove(&member);
        self.outdated.remove(&member);
        self.caches.memory.remove(&member);
        self.keyspaces.values_mut().for_each(|entry| entry.remove_member(member));
        self.assign_positions();
    }

    /// Replaces the id of a member that has lost its data and returns under a new id.
    pub fn replace_member(&mut self, old: u64, new: u64) {
        self.outdated.remove(&old);
        if let Some(bytes) = self.caches.memory.remove(&old) {
            self.caches.memory.insert(new, bytes);
        }
        if let Some(settings) = self.nodes.remove(&old) {
            self.nodes.insert(new, settings);
        }
        for keyspace in self.keyspaces.values_mut() {
            if keyspace.replicas.contains(&old) {
                let replicas =
                    keyspace.replicas.iter().map(|id| if *id == old { new } else { *id }).collect();
                keyspace.place(replicas);
            }
            keyspace.remove_member(old);
        }
        self.assign_positions();
    }
}
