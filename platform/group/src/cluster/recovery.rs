//! Plans the recovery from members that are lost for good: which groups must be rebuilt, from which replica,
//! and what cannot be brought back.
//!
//! A rebuild gives up the writes that only lost members had, so it is planned only if the group certainly
//! cannot elect a leader. To be certain, the plan needs a report from every surviving member that holds
//! replicas. It counts a voter as missing only if that member is gone, or has no replica of the group. A
//! group is rebuilt from its most advanced replica, as in CockroachDB's loss-of-quorum recovery and TiKV's
//! online unsafe recovery.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind, Rebuild, Recovery};
use quorate_protocol::NodeId;

use super::assessment::Survey;
use super::report::ReplicaReport;
use crate::GroupId;

/// Why no plan for the recovery from lost members can be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The member with this id is declared lost, but still answers.
    Running(u64),
    /// The member with this id is not declared lost, but has sent no report.
    Silent(u64),
    /// A group has lost its majority, and this member should have a replica of it, but is not running one.
    /// That replica may be the most advanced, or the only one left.
    Idle(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The group is rebuilt from one of its surviving replicas.
    Rebuilt(Rebuild),
    /// The volume continues, but may lack blocks that only the lost members had.
    Incomplete,
    /// No replica is left. The group or volume stays in the directory until the operator deletes it.
    Lost,
}

/// A group or a volume that is damaged by the loss of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Affected {
    pub id: GroupId,
    pub kind: GroupKind,
    /// The name, without a prefix such as `bucket/` that marks its kind in the directory.
    pub name: String,
    pub fate: Fate,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The members that were declared lost. This also includes former members of the cluster that are still
    /// in the membership of a group to be rebuilt.
    pub lost: BTreeSet<u64>,
    pub affected: Vec<Affected>,
}

impl Plan {
    /// Returns the command that carries out this recovery plan.
    pub fn recovery(&self) -> Recovery {
        let rebuild = |group: &Affected| match group.fate {
            Fate::Rebuilt(rebuild) => Some((group.id, rebuild)),
            Fate::Incomplete | Fate::Lost => None,
        };
        Recovery { lost: self.lost.clone(), rebuilds: self.affected.iter().filter_map(rebuild).collect() }
    }
}

impl Survey {
    /// Plans the recovery from the loss of the `declared` members, and of any that have already been removed
    /// from the cluster. The plan does not cover the first group, which must have a quorum.
    pub fn plan_recovery(&self, declared: &[u64]) -> Result<Plan, Obstacle> {
        if let Some(member) = declared.iter().find(|member| self.answers.contains_key(member)) {
            return Err(Obstacle::Running(*member));
        }
        let holds_any = |member| self.directory.iter().any(|(_, entry)| entry.is_held_by(member));
        let mut others = self.members.iter().map(|member| member.id).filter(|id| !declared.contains(id));
        if let Some(member) = others.find(|id| self.report(*id).is_none() && holds_any(*id)) {
            return Err(Obstacle::Silent(member));
        }
        let mut plan = Plan { lost: declared.iter().copied().collect(), affected: Vec::new() };
        for kind in GroupKind::ALL {
            for (name, entry) in self.directory.of_kind(kind) {
                let fate = match kind.has_consensus() {
                    true => self.fate_of_group(entry, &mut plan.lost),
                    false => self.fate_of_volume(entry),
                };
                let is_idle =
                    |id: &u64| self.report(*id).is_some_and(|it| !it.replicas.contains_key(&entry.id));
                let mut complete = entry.complete();
                if let Some(member) =
                    complete.find(is_idle).filter(|_| fate.is_some() && kind.has_consensus())
                {
                    return Err(Obstacle::Idle(member));
                }
                plan.affected.extend(fate.map(|fate| Affected {
                    id: entry.id,
                    kind,
                    name: name.into(),
                    fate,
                }));
            }
        }
        Ok(plan)
    }

    /// Returns true if no replica of a group is left: all members that had its data are gone, and every
    /// member that is or was joining the group reports that it runs no replica of it.
    pub fn has_no_replica(&self, entry: &DirectoryEntry) -> bool {
        let has_nothing = |member: &u64| {
            !entry.is_source(*member)
                && self.report(*member).is_some_and(|report| !report.replicas.contains_key(&entry.id))
        };
        entry.replicas.iter().chain(&entry.leaving).all(has_nothing)
    }

    /// Returns what the recovery does with a group, or `None` if the group can still elect a leader. If the
    /// group must be rebuilt, its membership may still list members that the cluster has removed. These are
    /// added to `lost`.
    fn fate_of_group(&self, entry: &DirectoryEntry, lost: &mut BTreeSet<u64>) -> Option<Fate> {
        let holders = entry.replicas.iter().chain(&entry.leaving);
        let reported = |member: &u64| Some((*member, self.report(*member)?.replicas.get(&entry.id)?));
        let left: BTreeMap<u64, &ReplicaReport> = holders.filter_map(reported).collect();
        let Some((&member, best)) = left.iter().max_by_key(|(_, replica)| replica.progress()) else {
            return Some(Fate::Lost);
        };
        let can_be_elected = |candidate: &&ReplicaReport| {
            let grants = |NodeId(voter)| match left.get(&voter) {
                Some(replica) => replica.progress() <= candidate.progress(),
                // The voter's member runs but reports no replica, for lack of file descriptors or threads.
                // The replica's progress is unknown, so it is assumed to grant its vote once it starts.
                None => {
                    self.report(voter).is_some() && entry.is_held_by(voter) && !entry.joining.contains(&voter)
                }
            };
            candidate.membership.tolerance(grants).is_some()
        };
        if left.values().any(can_be_elected) {
            return None;
        }
        let nodes = left.values().flat_map(|replica| replica.membership.nodes());
        lost.extend(nodes.map(|node| node.0).filter(|id| self.members.is_removed(*id)));
        Some(Fate::Rebuilt(Rebuild::after(member, best.last.index.0)))
    }

    /// Returns the damage to a volume. Returns `None` if a majority of its replicas is left: every
    /// acknowledged block is on a majority, so one of the remaining replicas has it. Without a majority, the
    /// remaining replicas may all have missed some uploads. During a move, each of its placements needs a
    /// majority. A coded volume needs `k` positions that lack nothing.
    fn fate_of_volume(&self, entry: &DirectoryEntry) -> Option<Fate> {
        let is_left = |member: u64| self.report(member).is_some();
        if let Some(coded) = self.directory.coded_volume(entry.id) {
            let known = |member| self.report(member)?.fragments.complete.get(&entry.id).copied();
            let complete = coded.complete_holders(entry, is_left, known);
            return (complete.len() < coded.code.data().into()).then_some(Fate::Incomplete);
        }
        let has_majority = |all: &Vec<u64>| 2 * all.iter().filter(|id| is_left(**id)).count() > all.len();
        match entry.sources().any(is_left) {
            true => (!entry.placements().iter().all(has_majority)).then_some(Fate::Incomplete),
            false => Some(Fate::Lost),
        }
    }
}
