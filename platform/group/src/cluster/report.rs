//! What a member reports about itself for the [assessment](super::assessment) of the cluster.
//!
//! A report is built from the status that each replica has last published. The replicas are not asked, so
//! building a report does not wake a quiescent group.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

pub use quorate_detector::Dropout;
use quorate_kv::DirectoryEntry;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{Caps, Index, LogId, Membership, NodeId, PeerStatus, Role, Status, layout};

use super::refusals::Refusals;
use crate::GroupId;

/// The number of log entries by which a follower may be behind its leader and still count as up to date.
const MAX_LAG: u64 = 10_000;

/// Its own encoding is that of level 6, which ends with `undecided`. [`FullReport`] encodes all fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// The replicas that are running and have their group's state.
    pub replicas: BTreeMap<GroupId, ReplicaReport>,
    pub blocks: BlocksReport,
    /// The file system of the data directory.
    pub data_disk: DiskSpace,
    /// The sum of the working file systems that hold blocks. They may include `data_disk`.
    pub files_disk: DiskSpace,
    /// Why some of the folders of blocks cannot be used.
    pub disk_failures: Option<String>,
    /// The groups that take part in any transaction that is still undecided on this member.
    pub undecided: BTreeSet<GroupId>,
    /// The members that this one has no connection to, or that do not answer its pings.
    pub unreached: BTreeSet<u64>,
    /// How much of each snapshot that this member is sending has been sent, by group and receiver.
    pub snapshot_permille: BTreeMap<(GroupId, u64), u32>,
    pub dropout: Option<Dropout>,
    pub refusals: Refusals,
    /// True if the member could not inspect its replicas' states in time. `blocks` and `undecided` are then
    /// those of an earlier report, and none of its replicas counts as up to date.
    pub is_outdated: bool,
    /// The bytes of `files_disk` that blocks must leave free for topics, in addition to the reserve.
    pub withheld_bytes: u64,
    /// The resident memory with the memory limit, each budget, and then the groups that hold most. These have
    /// their kind and name as the name, and a limit of 0.
    pub memory: Vec<MemoryUsage>,
    pub usage: Usage,
    /// `blocks.missing` counts only copies.
    pub fragments: FragmentsReport,
}

/// The state of a member's positions in coded volumes. A volume that is in neither field has not been
/// compared with the owners' lists yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FragmentsReport {
    /// The volumes in which the member has found its position complete, each with its generation at that
    /// time. A volume that the member is leaving stays here until the hand-over begins.
    pub complete: BTreeMap<GroupId, u64>,
    /// The number of fragments that the member lacks, for each volume in which it lacks any.
    pub missing: BTreeMap<GroupId, u64>,
}

impl FragmentsReport {
    /// Like `complete`, but presumes that a position is complete if it has not moved, and is not known to
    /// lack fragments. `member` is the one that has made this report.
    pub fn presumed_complete_at(&self, member: u64, volume: &DirectoryEntry) -> Option<u64> {
        let is_presumed = volume.complete().any(|id| id == member) && !self.missing.contains_key(&volume.id);
        self.complete.get(&volume.id).copied().or(is_presumed.then_some(volume.generation))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    pub name: String,
    pub used_bytes: u64,
    pub limit_bytes: u64,
}

/// What a member's replicas use. A *load* is in microseconds of processor time per second, and is the mean of
/// about half a minute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The bytes of each replica and each volume on the disk, by id. An empty volume may be absent. The map
    /// is empty if nothing has been measured.
    pub bytes: BTreeMap<GroupId, u64>,
    /// The load of each replica that has any.
    pub load: BTreeMap<GroupId, u64>,
    pub process_load: u64,
    /// Folders with the same id share a file system, also those of different members. 0 means not known.
    pub data_disk_id: u64,
    pub files_disk_id: u64,
}

/// A report in the encoding of level 7.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullReport(pub MemberReport);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The membership that the replica's core currently uses, whether or not it is committed.
    pub membership: Membership,
    /// The last entry of the replica's log.
    pub last: LogId,
    /// The commit index if the log can have holes, and otherwise 0. See [`Progress`].
    pub chosen: Index,
    /// The followers that are far behind, if this replica leads.
    pub lagging: Vec<NodeId>,
    pub is_leader: bool,
    /// True if the replica's log has lost entries. The replica does not vote until it has those entries
    /// again. It is also true while the disk has no room for a snapshot that the replica needs.
    pub is_repairing: bool,
}

/// A measure of how advanced a replica is. Among several replicas, the most advanced one has every entry that
/// any of them knows to be committed.
///
/// If the log has no holes, replicas are compared by their last entry, as in an election. In a log with
/// holes, the last entry says nothing about earlier ones, so the commit index is compared first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    pub chosen: u64,
    pub round: u64,
    pub last: u64,
}

impl Progress {
    pub fn new(chosen: Index, last: LogId) -> Self {
        Progress { chosen: chosen.0, round: last.ballot.round, last: last.index.0 }
    }
}

impl ReplicaReport {
    /// Returns the report of a replica whose consensus core has this status and these capabilities.
    pub fn of(status: &Status, caps: Caps) -> Self {
        let is_leader = status.role == Role::Leader;
        let followers = if is_leader { &status.peers[..] } else { &[] };
        ReplicaReport {
            membership: status.membership.clone(),
            last: status.last,
            chosen: Self::chosen(status.commit, caps),
            lagging: Self::lagging(followers, status.base.index, status.last.index),
            is_leader,
            is_repairing: status.repairing,
        }
    }

    /// Returns the value for the report's field `chosen`: the commit index if the log can have holes, else 0.
    pub fn chosen(commit: Index, caps: Caps) -> Index {
        if caps.sparse_log { commit } else { Index(0) }
    }

    pub fn progress(&self) -> Progress {
        Progress::new(self.chosen, self.last)
    }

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
    /// The number of blocks that the member should have but lacks. It is only a lower bound unless
    /// `is_counted` is true.
    pub missing: u64,
    /// The members that have missed blocks of this member's uploads, and have not been told yet.
    pub left_out: Vec<u64>,
    pub is_counted: bool,
    /// False if the disk that holds the blocks has failed.
    pub is_usable: bool,
    pub is_full: bool,
}

/// The used and the free space of a file system. Both are 0 if they are not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub used_bytes: u64,
    /// The free bytes that the member may use. Space that is reserved for root does not count.
    pub free_bytes: u64,
}

impl Encode for MemberReport {
    fn encode(&self, out: &mut Writer) {
        self.replicas.encode(out);
        self.blocks.encode(out);
        self.data_disk.encode(out);
        self.files_disk.encode(out);
        self.undecided.encode(out);
    }
}

impl Decode for MemberReport {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(MemberReport {
            replicas: Decode::decode(input)?,
            blocks: Decode::decode(input)?,
            data_disk: Decode::decode(input)?,
            files_disk: Decode::decode(input)?,
            undecided: Decode::decode(input)?,
            ..MemberReport::default()
        })
    }
}

impl Encode for FullReport {
    fn encode(&self, out: &mut Writer) {
        self.0.encode(out);
        self.0.unreached.encode(out);
        self.0.snapshot_permille.encode(out);
        self.0.dropout.encode(out);
        self.0.refusals.encode(out);
        out.flags([self.0.is_outdated]);
        out.u64(self.0.withheld_bytes);
        self.0.memory.encode(out);
        self.0.usage.encode(out);
        self.0.disk_failures.encode(out);
        self.0.fragments.encode(out);
    }
}

impl Decode for FullReport {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let mut report = MemberReport::decode(input)?;
        report.unreached = Decode::decode(input)?;
        report.snapshot_permille = Decode::decode(input)?;
        report.dropout = Decode::decode(input)?;
        report.refusals = Decode::decode(input)?;
        [report.is_outdated] = input.flags()?;
        report.withheld_bytes = input.u64()?;
        report.memory = Decode::decode(input)?;
        report.usage = Decode::decode(input)?;
        report.disk_failures = Decode::decode(input)?;
        report.fragments = Decode::decode(input)?;
        Ok(FullReport(report))
    }
}

layout!(struct ReplicaReport { membership, last, chosen, lagging; flags is_leader, is_repairing });
layout!(struct BlocksReport { missing, left_out; flags is_counted, is_usable, is_full });
layout!(struct FragmentsReport { complete, missing });
layout!(struct Usage { bytes, load, process_load, data_disk_id, files_disk_id });
layout!(struct DiskSpace { used_bytes, free_bytes });
layout!(struct MemoryUsage { name, used_bytes, limit_bytes });
