//! Finds the groups that refuse their clients although they may have a quorum.
//!
//! A refusal is not part of a group's [state](super::assessment::State), and the [guards](super::guards)
//! ignore it. Its remedy is often to restart or drain a member, which they would otherwise forbid.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_protocol::layout;

use super::assessment::Survey;
use crate::GroupId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A keyspace has the alarm `CORRUPT`.
    Corrupt,
    /// A keyspace has the alarm `NOSPACE`.
    NoSpace,
    /// The disks of the replicas have no room for new data.
    DiskFull,
    /// A member lacks the key with which the group's data are encrypted.
    NoMasterKey,
    /// The leader is still loading the data, or cannot load them.
    NotLoaded,
    /// No member listens on the group's only port.
    PortClosed,
    /// An import has begun and not ended.
    Importing,
    /// The group has used nearly all the space that its settings allow.
    AtLimit,
    /// A keyspace is closed because its clients have moved to another cluster.
    Moved,
    /// The state machine of a replica has panicked. The group's state shows whether the others suffice.
    ReplicaFailed,
    /// The group's clients have recently used up their share of a member's memory.
    ShortOfMemory,
    /// A replica takes no part in its group, because its member is low on space.
    Withdrawn,
    /// The group's index has most of the memory that it can get on a member.
    LargeIndex,
    /// The leader's index has all of it.
    IndexFull,
}

impl Cause {
    pub const ALL: [Cause; 14] = [
        Cause::Corrupt,
        Cause::NoSpace,
        Cause::DiskFull,
        Cause::NoMasterKey,
        Cause::NotLoaded,
        Cause::PortClosed,
        Cause::Importing,
        Cause::AtLimit,
        Cause::Moved,
        Cause::ReplicaFailed,
        Cause::ShortOfMemory,
        Cause::Withdrawn,
        Cause::LargeIndex,
        Cause::IndexFull,
    ];

    /// Returns true if health checks fail for this cause. With the others a group works as it was told to.
    /// `NOSPACE` is a failure as in etcd, since it stops even the writes that would fit.
    pub fn is_failure(self) -> bool {
        !matches!(self, Cause::Importing | Cause::AtLimit | Cause::Moved) && !self.is_local()
    }

    /// Returns true if the cause concerns one member, which reports it whether or not it leads.
    fn is_local(self) -> bool {
        matches!(self, Cause::ReplicaFailed | Cause::ShortOfMemory | Cause::Withdrawn | Cause::LargeIndex)
    }

    /// Returns the name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Corrupt => "alarm-corrupt",
            Cause::NoSpace => "alarm-nospace",
            Cause::DiskFull => "disk-full",
            Cause::NoMasterKey => "no-master-key",
            Cause::NotLoaded => "not-loaded",
            Cause::PortClosed => "port-closed",
            Cause::Importing => "importing",
            Cause::AtLimit => "at-limit",
            Cause::Moved => "moved",
            Cause::ReplicaFailed => "replica-failed",
            Cause::ShortOfMemory => "short-of-memory",
            Cause::Withdrawn => "withdrawn",
            Cause::LargeIndex => "large-index",
            Cause::IndexFull => "index-full",
        }
    }
}

/// What the services of one member know about refusals. Only a group's leader is believed about the group,
/// because a follower that is behind may still have an alarm that was cleared long ago.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    pub groups: BTreeSet<(GroupId, Cause)>,
    /// The id of the master key that each encrypted group needs, on every member that serves its clients.
    pub needed_keys: BTreeMap<GroupId, String>,
    /// The ids of this member's master keys; `None` if it serves no clients that need any.
    pub master_keys: Option<Vec<String>>,
    /// The groups on whose only port this member does not listen.
    pub closed_ports: BTreeSet<GroupId>,
}

/// Why a group refuses. Each cause has the members at which it does; none means the group as a whole.
pub type Causes = BTreeMap<Cause, Vec<u64>>;

impl Survey {
    /// Returns the groups that refuse some or all requests.
    pub fn refusals(&self) -> BTreeMap<GroupId, Causes> {
        let mut found: BTreeMap<GroupId, Causes> = BTreeMap::new();
        for (member, report) in self.reports().filter(|(_, report)| report.dropout.is_none()) {
            let leads = |group: &GroupId| report.replicas.get(group).is_some_and(|it| it.is_leader);
            for (group, cause) in report.refusals.groups.iter().filter(|(id, it)| it.is_local() || leads(id))
            {
                let members = found.entry(*group).or_default().entry(*cause).or_default();
                members.extend(cause.is_local().then_some(member));
            }
            for (group, key) in report.refusals.needed_keys.iter().filter(|(group, _)| leads(group)) {
                let lacks = |it: &Refusals| it.master_keys.as_ref().is_some_and(|keys| !keys.contains(key));
                let lacking = self.reports().filter(|(_, other)| lacks(&other.refusals));
                let members = Vec::from_iter(lacking.map(|(member, _)| member));
                if !members.is_empty() {
                    found.entry(*group).or_default().insert(Cause::NoMasterKey, members);
                }
            }
            // Members that share a host cannot all have a port, so one listener is enough.
            for group in report.refusals.closed_ports.iter().filter(|group| leads(group)) {
                if self.reports().all(|(_, other)| other.refusals.closed_ports.contains(group)) {
                    found.entry(*group).or_default().insert(Cause::PortClosed, Vec::new());
                }
            }
        }
        found
    }
}

layout!(struct Refusals { groups, needed_keys, master_keys, closed_ports });
layout!(enum Cause "cause of a refusal: unknown" {
    1 => Corrupt, 2 => NoSpace, 3 => DiskFull, 4 => NoMasterKey, 5 => NotLoaded, 6 => PortClosed,
    7 => Importing, 8 => AtLimit, 9 => Moved, 10 => ReplicaFailed, 11 => ShortOfMemory, 12 => Withdrawn,
    13 => LargeIndex, 14 => IndexFull,
});
