//! The entries of the directory, and the settings of members.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// The number of replicas of a group, if neither the group's settings nor the cluster's specify a number.
pub(crate) const DEFAULT_REPLICAS: u32 = 3;

/// The settings of a group, which an operator chooses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupSettings {
    /// How many members should have a replica. 0 means the cluster's default.
    pub replicas: u32,
    /// A dedicated client port, on which every member serves only this group. 0 means no such port.
    pub port: u16,
    /// Bytes of data above which writes are refused. 0 means each member's configured quota.
    pub quota_bytes: u64,
    /// The number of writes that each member accepts per second. 0 means no limit.
    pub writes_per_second: u32,
}

impl GroupSettings {
    /// Returns the number of replicas that these settings ask for, with the built-in default in place of 0.
    /// To take the cluster's own default into account, use
    /// [`Directory::wanted_replicas`](crate::Directory::wanted_replicas).
    pub fn wanted_replicas(&self) -> usize {
        match self.replicas {
            0 => DEFAULT_REPLICAS as usize,
            replicas => replicas as usize,
        }
    }
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The id of the group. It is never reused, even after this group is deleted: old leases
    /// and log entries must not reappear in a new group of the same name.
    pub id: u32,
    /// The group's initial members. Only they may start with an empty store, and only before they have made a
    /// promise (cast a vote) in the group. All other members must receive a snapshot.
    pub founders: Vec<u64>,
    /// The number of the group's initial members (`founders`) that must accept a write; 0 for a majority.
    pub write_quorum: u32,
    pub settings: GroupSettings,
    /// The members that ought to have a replica, ascending.
    pub replicas: Vec<u64>,
    /// The members of `replicas` that may not have all data yet.
    pub joining: Vec<u64>,
    /// The members outside `replicas` that may still have a replica.
    pub leaving: Vec<u64>,
    /// A counter that is incremented with every move. It stays 0 while the cluster's level is below 5.
    pub generation: u64,
    /// After a recall: the [sources](Self::sources), and then each distinct placement that was recalled. It
    /// is empty otherwise, and while the cluster's level is below 7.
    pub earlier: Vec<Vec<u64>>,
}

/// Omits the field of level 7 while it is not in use, as [`Directory`](crate::Directory) does.
impl fmt::Debug for DirectoryEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("DirectoryEntry");
        out.field("id", &self.id).field("founders", &self.founders).field("write_quorum", &self.write_quorum);
        out.field("settings", &self.settings).field("replicas", &self.replicas);
        out.field("joining", &self.joining).field("leaving", &self.leaving);
        out.field("generation", &self.generation);
        if !self.earlier.is_empty() {
            out.field("earlier", &self.earlier);
        }
        out.finish()
    }
}

impl DirectoryEntry {
    /// Returns true if no move is in progress, so the group's membership equals `replicas`.
    pub fn is_settled(&self) -> bool {
        self.joining.is_empty() && self.leaving.is_empty()
    }

    pub fn last_move(&self) -> Move {
        Move { id: self.id, generation: self.generation }
    }

    /// Returns true if a member has to keep or create a replica.
    pub fn is_held_by(&self, member: u64) -> bool {
        self.replicas.contains(&member) || self.leaving.contains(&member)
    }

    /// Returns the members that should serve clients: those in `replicas` that are not joining or, if all of
    /// them are joining, the [sources](Self::sources).
    pub fn serving(&self) -> impl Iterator<Item = u64> {
        let has_complete = self.complete().next().is_some();
        self.complete().chain((!has_complete).then(|| self.sources()).into_iter().flatten())
    }

    /// Returns the members to which requests go: the [serving](Self::serving) ones and, if none is up,
    /// the other sources. Those may be a quorum until the move ends.
    pub fn contacts(&self, is_up: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut members: Vec<u64> = self.serving().collect();
        if !self.is_settled() && !members.iter().copied().any(is_up) {
            members.extend(self.sources().filter(|member| self.serving().all(|other| other != *member)));
        }
        members
    }

    /// Returns the members in `replicas` that are not joining.
    pub fn complete(&self) -> impl Iterator<Item = u64> {
        self.replicas.iter().copied().filter(|member| !self.joining.contains(member))
    }

    pub(crate) fn settle(&mut self) {
        self.joining.clear();
        self.leaving.clear();
        self.earlier.clear();
    }

    pub(crate) fn remove_member(&mut self, member: u64) {
        let lists = [&mut self.replicas, &mut self.joining, &mut self.leaving];
        lists.into_iter().chain(&mut self.earlier).for_each(|list| list.retain(|id| *id != member));
        if self.is_settled() {
            self.settle();
        }
    }

    pub(crate) fn place(&mut self, mut replicas: Vec<u64>) {
        replicas.sort_unstable();
        replicas.dedup();
        if !self.is_settled() && replicas != self.replicas {
            self.recall();
        }
        let is_new = |member: &u64| !self.replicas.contains(member) || self.joining.contains(member);
        let joining = replicas.iter().copied().filter(is_new).collect();
        let old = self.replicas.iter().chain(&self.leaving).copied();
        let mut leaving: Vec<u64> = old.filter(|member| !replicas.contains(member)).collect();
        leaving.sort_unstable();
        leaving.dedup();
        self.generation += u64::from(self.generation > 0 && replicas != self.replicas);
        (self.replicas, self.joining, self.leaving) = (replicas, joining, leaving);
    }
}

/// The members that hold, or ought to hold, the replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    pub id: u32,
    pub replicas: Vec<u64>,
}

/// Identifies a move of a group's replicas. `generation` is the move's number, as recorded in the group's
/// directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub id: u32,
    pub generation: u64,
}

/// A member's settings for the placement of replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSettings {
    /// The member's zone; empty for none. Members of one zone may fail together.
    pub zone: String,
    /// True if the member should hold no replicas, except its replica of the first group.
    pub is_drained: bool,
}
