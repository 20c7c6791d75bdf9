//! What a member reports about itself for the [assessment](super::assessment) of the cluster.
//!
//! A report is made of values that the replicas have published already, so it wakes no quiescent group.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{Index, LogId, Membership, NodeId, PeerStatus, layout};

use crate::GroupId;

/// The number of entries by which a follower may be behind its leader and still count as current.
const MAX_LAG: u64 = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// The replicas that run and have their group's state.
    pub replicas: BTreeMap<GroupId, ReplicaReport>,
    pub blocks: BlocksReport,
    /// The file system of the data directory.
    pub data_disk: DiskSpace,
    /// The file system of the blocks, which may be the same.
    pub files_disk: DiskSpace,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The membership in force, committed or not.
    pub membership: Membership,
    /// The last entry of the replica's log.
    pub last: LogId,
    /// The followers that are far behind, if this replica leads.
    pub lagging: Vec<NodeId>,
    pub is_leader: bool,
    /// The replica's log has lost entries, and it does not vote until it has them again.
    pub is_repairing: bool,
}

impl ReplicaReport {
    /// Returns the followers that are far behind, or need a snapshot. The leader's log begins after `base`,
    /// and ends at `last`.
    pub fn lagging(followers: &[PeerStatus], base: Index, last: Index) -> Vec<NodeId> {
        let is_behind =
            |peer: &&PeerStatus| peer.matched < base || peer.matched.0.saturating_add(MAX_LAG) < last.0;
        followers.iter().filter(is_behind).map(|peer| peer.node).collect()
    }
}

/// The state of a member's blocks, in all its volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlocksReport {
    /// The number of blocks that the member should have but lacks. It is a lower bound unless `is_counted`.
    pub missing: u64,
    /// The members that this member's uploads have skipped, and that do not know it yet.
    pub left_out: Vec<u64>,
    pub is_counted: bool,
    /// False if the disk has failed.
    pub is_usable: bool,
    pub is_full: bool,
}

/// The space of a file system; 0 if it is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub used_bytes: u64,
    /// The bytes that the member's user may still write.
    pub free_bytes: u64,
}

layout!(struct MemberReport { replicas, blocks, data_disk, files_disk });
layout!(struct ReplicaReport { membership, last, lagging; flags is_leader, is_repairing });
layout!(struct BlocksReport { missing, left_out; flags is_counted, is_usable, is_full });
layout!(struct DiskSpace { used_bytes, free_bytes });
