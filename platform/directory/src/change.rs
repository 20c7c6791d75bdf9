//! The changes of the directory, which are commands of the first group.

use alloc::string::String;
use alloc::vec::Vec;

use crate::{
    BalancingChange, CacheSettings, GroupKind, GroupSettings, Move, NodeSettings, Placement, Recovery,
    TrashChange,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryChange {
    Create {
        name: String,
        settings: GroupSettings,
        /// The cluster's write quorum.
        write_quorum: u32,
        /// The members that get a replica. Members that do not vote in the cluster are ignored; if none
        /// remains, all voters get a replica.
        replicas: Vec<u64>,
    },
    Set {
        name: String,
        settings: GroupSettings,
    },
    Delete {
        name: String,
    },
    /// Sets where the replicas of these directory entries (groups or volumes) ought to be, which starts a
    /// move. Entries that are pinned or no longer exist are skipped.
    Place(Vec<Placement>),
    /// Reports that the groups now have exactly these members, which ends their moves. A report is ignored if
    /// its placement is no longer wanted. From level 5 on, all these reports are ignored, because
    /// `SettleMoves` replaces this variant.
    Settle(Vec<Placement>),
    /// Reports that these moves are complete. A report is ignored if another move has begun since. Requires
    /// level 5.
    SettleMoves(Vec<Move>),
    Node {
        member: u64,
        settings: NodeSettings,
    },
    /// Like [`Create`](Self::Create) with default settings, but creates several groups or volumes atomically:
    /// either all or none. `groups` has the name and the replicas of each. Requires level 5.
    CreateAll {
        kind: GroupKind,
        write_quorum: u32,
        groups: Vec<(String, Vec<u64>)>,
    },
    /// Deletes an entry of any kind, if it still exists. The entry is named by id, because its name may have
    /// been reused. Requires level 5.
    Remove {
        id: u32,
    },
    /// Gives the object store this random id, unless it has one. Requires level 6.
    IdentifyStore {
        id: u64,
    },
    /// Requires level 8.
    Lineage(crate::LineageChange),
    /// Like [`DefaultReplicas`](Self::DefaultReplicas), but ignored unless
    /// [`can_raise_replicas`](crate::Directory::can_raise_replicas). Requires level 8.
    AutomaticReplicas(u32),
    /// Sets the default number of replicas, for groups and volumes that do not set their own. Requires level
    /// 6.
    DefaultReplicas(u32),
    /// See [`Directory::recover`](crate::Directory::recover). The lost members are also removed from the
    /// cluster's table of members. Requires level 6.
    Recover(Recovery),
    /// Sets whether keyspaces without users of their own require clients to log in as users of the cluster.
    /// Requires level 6.
    CloseKeyspaces(bool),
    /// Like [`Create`](Self::Create), for a directory entry of any kind. Requires level 6.
    CreateGroup {
        kind: GroupKind,
        name: String,
        settings: GroupSettings,
        write_quorum: u32,
        replicas: Vec<u64>,
    },
    /// Sets the number of replicas for a group or volume. A value of 0 selects the cluster's default.
    /// Requires level 6.
    SetReplicas {
        id: u32,
        replicas: u32,
    },
    /// Like [`Create`](Self::Create), for a cache. It is refused if a member lacks the memory. Requires level
    /// 6.
    CreateCache {
        name: String,
        settings: GroupSettings,
        cache: CacheSettings,
        write_quorum: u32,
        replicas: Vec<u64>,
    },
    /// Replaces the settings of a cache. It is refused if the cache grows beyond a member's memory. Requires
    /// level 6.
    SetCache {
        id: u32,
        settings: GroupSettings,
        cache: CacheSettings,
    },
    /// Records how much memory a member gives to all its caches. Requires level 6.
    CacheMemory {
        member: u64,
        bytes: u64,
    },
    /// Sets the zone of a member, which may be a learner, and keeps its other settings. Requires level 7.
    Zone {
        member: u64,
        zone: String,
    },
    /// Like [`Place`](Self::Place), and keeps the entry on these members until it is unpinned. Requires level
    /// 7.
    Pin(Placement),
    /// Lets the balancer move these entries again. An entry stays pinned if another move has begun since.
    /// Requires level 7.
    Unpin(Vec<Move>),
    /// Requires level 7.
    Balancing(BalancingChange),
    /// Reports that a group had changed its voters before it learned of a recall, so that these are the
    /// sources. It is ignored once the move `during` is over. Requires level 7.
    Sources {
        during: Move,
        voters: Vec<u64>,
    },
    /// Records that members have not confirmed the first group's log up to `index`. Requires level 8.
    Outdated {
        members: Vec<u64>,
        index: u64,
    },
    /// Records that an outdated member has applied that log up to `index`. Requires level 8.
    UpToDate {
        member: u64,
        index: u64,
    },
    /// Requires level 7.
    Sharding(crate::ShardingChange),
    /// Requires level 7.
    Trash(TrashChange),
    /// Requires level 8.
    Trust(crate::trust::TrustChange),
    /// Requires level 7.
    Erasure(crate::ErasureChange),
    /// Records that the cluster has been given the defaults of `quorate init`. Requires level 7.
    Initialized,
    /// Records a complete backup of the whole cluster. Requires level 7.
    BackedUp {
        begun_ms: u64,
    },
    /// Sets the replicas and the quota of a group that is not a cache. Requires level 7.
    SetGroup {
        id: u32,
        replicas: u32,
        quota_bytes: u64,
    },
}
