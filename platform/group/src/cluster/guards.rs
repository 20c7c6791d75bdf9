//! Decides whether an operator's command that takes replicas away is safe.
//!
//! Each function returns the groups that stand in the command's way. If there are none, the command leaves
//! every group that serves with a quorum, and makes no outage permanent.

use alloc::vec::Vec;

use quorate_kv::GroupKind;

use super::assessment::{Health, Survey};
use crate::{FIRST_GROUP, GroupId};

impl Survey {
    /// Returns the groups and volumes that need one of these members, and so keep them from being stopped
    /// together. That includes those which do not serve even now.
    pub fn against_stop(&self, members: &[u64]) -> Vec<Health> {
        let mut groups = self.assess(members);
        groups
            .retain(|group| group.tolerance.is_none() && group.absent.iter().any(|id| members.contains(id)));
        groups
    }

    /// Returns the groups that could not commit the removal of a member.
    ///
    /// A member that runs keeps voting in each group until that has removed it. So a group of two may lose
    /// one, if both are current. Two kinds of entries are left to checks of their own: the first group to
    /// etcd's, and the volumes to the confirmation of each block.
    pub fn against_removal(&self, member: u64) -> Vec<Health> {
        let is_whole = |group: &Health| group.absent.is_empty() && group.current.len() > 1;
        let whole: Vec<GroupId> = self.assess(&[]).into_iter().filter(is_whole).map(|it| it.id).collect();
        let mut groups = self.awaiting_removal(member);
        groups.retain(|group| !whole.contains(&group.id));
        groups
    }

    /// Returns the groups that still need the vote of a member which is being removed.
    pub fn awaiting_removal(&self, member: u64) -> Vec<Health> {
        let mut groups = self.against_stop(&[member]);
        groups.retain(|group| group.id != FIRST_GROUP && group.kind.has_consensus());
        groups
    }

    /// Returns the groups and volumes that would lose a replica if a member were drained, because no other
    /// member could take it.
    pub fn against_drain(&self, member: u64) -> Vec<Health> {
        let is_place = |id: &u64| *id != member && !self.directory.is_drained(*id);
        let started = self.members.iter().filter(|member| !member.is_learner && member.is_started());
        let places = started.map(|member| member.id).filter(is_place).count();
        self.assessed(|kind, name| {
            let Some(entry) = self.directory.get(&kind.name(name)) else { return false };
            let wanted = self.directory.wanted_replicas(name, &entry.settings);
            let kept = wanted.map_or(0, |wanted| wanted.min(entry.replicas.len()));
            entry.replicas.contains(&member) && places < kept
        })
    }

    /// Returns the keyspace, if half of the members to which it is to move are voters that are absent. New
    /// members that are down do no harm: they become voters only once they have caught up.
    pub fn against_move(&self, keyspace: &str, to: &[u64]) -> Vec<Health> {
        let mut groups = self.assessed(|kind, name| kind == GroupKind::Keyspace && name == keyspace);
        groups
            .retain(|group| 2 * to.iter().filter(|member| group.absent.contains(member)).count() >= to.len());
        groups
    }

    /// Returns those of the selected groups and volumes that cannot safely shrink to this number of replicas.
    /// Placement decides which replicas stay, and it may keep the absent ones, so all must be current.
    pub fn against_shrinking(
        &self,
        replicas: usize,
        is_selected: impl Fn(GroupKind, &str) -> bool,
    ) -> Vec<Health> {
        let mut groups = self.assessed(is_selected);
        groups
            .retain(|group| !group.absent.is_empty() && replicas < group.current.len() + group.absent.len());
        groups
    }

    /// Returns the present assessment of the selected entries of the directory.
    fn assessed(&self, is_selected: impl Fn(GroupKind, &str) -> bool) -> Vec<Health> {
        let mut groups = self.assess(&[]);
        groups.retain(|group| group.id != FIRST_GROUP && is_selected(group.kind, &group.name));
        groups
    }
}
