//! Decides whether an operator's command is safe, for commands that take replicas away.
//!
//! Each function returns the groups for which the command is unsafe. If there are none, every group that is
//! serving now keeps its quorum, and the command makes no outage permanent.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryChange, GroupKind};

use super::assessment::{Health, State, Survey};
use super::placement::{Planner, Situation, Withdrawals};
use super::space::Space;
use crate::{FIRST_GROUP, GroupId};

/// The maximum number of groups that are named in the message of a refused command.
const MAX_NAMED: usize = 10;

/// Formats a list of groups for the message of a refused command. Volumes and shards are only counted, since
/// their names mean nothing to users.
pub fn names<'a>(groups: impl Iterator<Item = (GroupKind, &'a str)>) -> String {
    let (volumes, others): (Vec<_>, Vec<_>) = groups.partition(|(kind, _)| *kind == GroupKind::Volume);
    let (shards, named): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|(kind, _)| *kind == GroupKind::Shard);
    let name = |(kind, name): &(GroupKind, &str)| format!("{} {name}", kind.noun());
    let mut parts: Vec<String> = named.iter().take(MAX_NAMED).map(name).collect();
    if named.len() > MAX_NAMED {
        parts.push(format!("{} more", named.len() - MAX_NAMED));
    }
    let has_catalog = shards.iter().any(|(_, name)| quorate_kv::is_system_group(name));
    parts.extend(has_catalog.then(|| "the catalog of topics".into()));
    match shards.len() - usize::from(has_catalog) {
        0 => {}
        1 => parts.push("1 shard of topics".into()),
        shards => parts.push(format!("{shards} shards of topics")),
    }
    match volumes.len() {
        0 => {}
        1 => parts.push("1 volume".into()),
        volumes => parts.push(format!("{volumes} volumes")),
    }
    parts.join(", ")
}

impl Survey {
    /// Returns the groups and volumes that would have no quorum if these members were stopped together. That
    /// includes groups that have a replica on one of these members and already lack a quorum.
    pub fn against_stop(&self, members: &[u64]) -> Vec<Health> {
        let mut groups = self.assess(members);
        groups
            .retain(|group| group.tolerance.is_none() && group.absent.iter().any(|id| members.contains(id)));
        groups
    }

    /// Returns the groups that could not commit the removal of a member, and the volumes that might lose
    /// blocks through the removal. The first group is not checked here: etcd's rules for membership changes
    /// cover it.
    ///
    /// If the removed member is running, it hands its blocks over to other members, and keeps voting for some
    /// seconds after its removal. In a cluster of two, those seconds are enough for each group to commit the
    /// removal. In a larger cluster they are not enough, because a group keeps the member as a voter until
    /// the data has been copied to the replacement replica.
    pub fn against_removal(&self, member: u64) -> Vec<Health> {
        let voters: Vec<u64> = self.members.full_members().collect();
        let can_shrink =
            |group: &Health| voters.len() == 2 && group.absent.is_empty() && group.current == voters;
        let shrinking: Vec<GroupId> =
            self.assess(&[]).into_iter().filter(can_shrink).map(|it| it.id).collect();
        let mut groups = self.against_stop(&[member]);
        groups.retain(|group| match group.kind.has_consensus() {
            true => group.id != FIRST_GROUP && !shrinking.contains(&group.id),
            // The member's disk may have the fragments that make up for those which others lack.
            false => !self.is_active(member) && (group.state.is_unavailable() || group.is_coded()),
        });
        groups
    }

    /// Returns the groups that would lack the quorum to admit a replacement for `member`, which has lost its
    /// disk.
    pub fn against_replacement(&self, member: u64) -> Vec<Health> {
        let mut groups = self.awaiting_removal(member);
        groups.retain(|group| group.state >= State::NoQuorum);
        groups
    }

    /// Returns the groups that still need the vote of a member which is being removed.
    pub fn awaiting_removal(&self, member: u64) -> Vec<Health> {
        let mut groups = self.against_stop(&[member]);
        groups.retain(|group| group.id != FIRST_GROUP && group.kind.has_consensus());
        groups
    }

    /// Returns the groups and volumes that would lose a replica if a member were drained, because no running
    /// member could take the replica over. A group that is meant to be on every voting member of the cluster
    /// always loses a replica. Such a group is returned only if no majority of its other replicas is up to
    /// date.
    pub fn against_drain(&self, member: u64) -> Vec<Health> {
        let others = |members: &[u64]| members.iter().filter(|id| **id != member).count();
        let is_place = |id: &u64| !self.directory.is_drained(*id) && self.is_active(*id);
        let places: Vec<u64> = self.members.full_members().filter(is_place).collect();
        let stranded = super::placement::stranded_caches(&self.members, &self.directory, member, &places);
        let links = self.links();
        let mut groups = self.assessed(|_, _| true);
        groups.retain(|group| {
            let Some(entry) = self.directory.get(&group.kind.name(&group.name)) else { return false };
            // A replica on a member that is down is not moved, so it still counts as one of the group's
            // replicas.
            let is_kept = |id: &&u64| !places.contains(id) && !self.directory.is_drained(**id);
            let kept: Vec<u64> = entry.replicas.iter().filter(is_kept).copied().collect();
            entry.replicas.contains(&member)
                && match self.directory.wanted_replicas(&group.name, &entry.settings) {
                    _ if stranded.contains(&entry.id) => true,
                    Some(wanted) => others(&places) + others(&kept) < wanted.min(entry.replicas.len()),
                    None => {
                        let staying = links.clique(group.current.iter().copied().filter(|id| *id != member));
                        2 * staying.len() <= others(&group.current) + others(&group.absent)
                    }
                }
        });
        groups
    }

    /// Returns the groups and volumes whose replicas would stay on a drained member only because the others
    /// lack disk space. `withdrawn` is as for [`Balancer::set_withdrawn`](super::Balancer::set_withdrawn).
    pub fn without_room(&self, member: u64, space: &Space, withdrawn: &[(u64, GroupId)]) -> Vec<Health> {
        let mut directory = Directory::clone(&self.directory);
        let mut settings = directory.nodes().get(&member).cloned().unwrap_or_default();
        settings.is_drained = true;
        // An entry that is moving is drained afterwards. `space` accounts for the room that its move takes.
        let moves = directory.iter().map(|(_, entry)| entry.last_move()).collect();
        let changes = [DirectoryChange::SettleMoves(moves), DirectoryChange::Node { member, settings }];
        let voters = Vec::from_iter(self.members.full_members());
        if changes.iter().any(|change| directory.change(change, &voters).is_err()) {
            // The directory itself refuses this drain.
            return Vec::new();
        }
        let moved = |space, withdrawals: &Withdrawals| {
            let is_up = &|id| self.is_active(id);
            let mut planner = Planner::new(Situation {
                members: &self.members,
                directory: &directory,
                is_up,
                is_dead: &|_| false,
                space,
                withdrawals,
            });
            let moves = GroupKind::ALL.into_iter().flat_map(|kind| planner.plan(kind));
            BTreeSet::from_iter(moves.filter(|it| !it.replicas.contains(&member)).map(|it| it.id))
        };
        let wanted = moved(None, &Withdrawals::default());
        let possible = moved(Some(space), &Withdrawals::new(&directory, withdrawn.iter().copied()));
        self.assessed(|kind, name| {
            self.directory.get(&kind.name(name)).is_some_and(|entry| {
                // A move to this member can be recalled to its source.
                let is_complete = entry.complete().any(|id| id == member);
                is_complete && wanted.contains(&entry.id) && !possible.contains(&entry.id)
            })
        })
    }

    /// Returns the keyspace's health if it is unsafe to move the keyspace to the members `to`, and nothing
    /// otherwise. The move is unsafe if at least half of those members already vote in the keyspace but lack
    /// an up-to-date replica. New members that are down do no harm: they become voters only once they have
    /// caught up. It is also unsafe if broken links leave the others without a majority.
    pub fn against_move(&self, keyspace: &str, to: &[u64]) -> Vec<Health> {
        let mut groups = self.assessed(|kind, name| kind == GroupKind::Keyspace && name == keyspace);
        let links = self.links();
        groups.retain(|group| {
            let usable = to.iter().copied().filter(|member| !group.absent.contains(member));
            2 * links.clique(usable).len() <= to.len()
        });
        groups
    }

    /// Returns the selected groups and volumes that cannot safely shrink to this number of replicas.
    /// Shrinking is safe only if all replicas are up to date, because the placement algorithm chooses which
    /// replicas stay, and may choose replicas that are down, lag, or do not reach each other.
    pub fn against_shrinking(
        &self,
        replicas: usize,
        is_selected: impl Fn(GroupKind, &str) -> bool,
    ) -> Vec<Health> {
        let mut groups = self.assessed(is_selected);
        let links = self.links();
        groups.retain(|group| {
            let voters = group.current.len() + group.absent.len();
            replicas < voters && links.clique(group.current.iter().copied()).len() < voters
        });
        groups
    }

    /// Returns the groups that make it unsafe to delete a keyspace that may still take part in transactions
    /// across groups. The keyspace itself is returned if it has the quorum to begin a transaction, or if one
    /// of its transactions is undecided. Any other keyspace or shard is returned if it has no quorum, because
    /// it might hold such a transaction without being able to report it. Groups without any replica do not
    /// count, because they will never decide anything.
    pub fn against_deletion(&self, keyspace: &str) -> Vec<Health> {
        let Some(entry) = self.directory.get(keyspace).filter(|it| !self.has_no_replica(it)) else {
            return Vec::new();
        };
        let mut groups = self.assessed(|kind, name| {
            kind.is_transactional()
                && self.directory.get(&kind.name(name)).is_some_and(|it| !self.has_no_replica(it))
        });
        groups.retain(|group| match group.id == entry.id {
            true => {
                group.state < State::NoQuorum
                    || self.reports().any(|(_, it)| it.is_outdated || it.undecided.contains(&entry.id))
            }
            false => group.state >= State::NoQuorum,
        });
        groups
    }

    /// Returns the current health of the selected groups and volumes. The first group is left out.
    fn assessed(&self, is_selected: impl Fn(GroupKind, &str) -> bool) -> Vec<Health> {
        let mut groups = self.assess(&[]);
        groups.retain(|group| group.id != FIRST_GROUP && is_selected(group.kind, &group.name));
        groups
    }
}
