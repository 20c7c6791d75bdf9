//! The simulated operator who manages keyspaces: creates, deletes and moves them, drains nodes, sets quotas,
//! and changes the permissions of users.
//!
//! The operator may act at any moment, even in the middle of a move. But it preserves redundancy, as the
//! manual asks: it moves nothing while a disk is damaged or the cluster is below level 5 (the first level at
//! which moves have generations). It removes a member only if the member's keyspaces keep their quorums.

use std::sync::Arc;

use quorate_group::cluster::placement;
use quorate_group::{FIRST_GROUP, GroupId, membership};
use quorate_kv::{
    AuthChange, Command, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, KeyRange, Members,
    NodeSettings, Permission, PermissionKind, Placement, Publish,
};
use quorate_protocol::{Random, Role, Status};

use super::cluster::{Cluster, max_damaged};
use crate::base::routes::SCRATCH;
use crate::draw::one_of;
use crate::node::directory::may_move_freely;
use crate::story::event::TraceEvent;
use crate::story::trace::record;
use crate::verdict::rights::{GUEST, ROOT};

impl Cluster {
    pub(super) fn operate_keyspaces(&mut self) {
        let Some(meta) = self.most_advanced(0).map(|host| host.first().meta().clone()) else { return };
        let env = &mut self.base.env;
        // A restart can lower a node's applied index. So even the most advanced node may have an older
        // directory than the operator has already read.
        if meta.applied_index < self.directory_index {
            return;
        }
        (env.directory, self.directory_index) =
            (meta.directory.clone().unwrap_or_default(), meta.applied_index);
        let id = env.actions.next_triggered();
        let mut random = env.actions.random(id);
        let is_enabled = env.actions.is_enabled(id) && !self.recovery.has_begun;
        for command in self.missing(&meta.members, membership(&meta).write_quorum()) {
            self.propose(0, FIRST_GROUP, &command);
        }
        let directory = Arc::clone(&self.base.env.directory);
        let drawn = directory.iter().nth(random.below(directory.len().max(1) as u64) as usize);
        if let Some((name, listed)) = drawn.filter(|_| is_enabled) {
            record!(self.base.env, TraceEvent::Fault { id, what: "the operator changes a keyspace" });
            match self.draw_change(name, listed, &meta.members, &mut random) {
                Some(change) => self.propose(0, FIRST_GROUP, &Command::Keyspace(change)),
                None => self.change_rights(listed.id, &mut random),
            }
        }
    }

    /// Returns the commands that are still needed to publish the client URLs of all members and to create all
    /// keyspaces. Once the faults have ended, adds commands that reset the keyspaces' settings, which lifts
    /// their quotas.
    pub(super) fn missing(&self, members: &Members, write_quorum: u32) -> Vec<Command> {
        let (directory, settings) = (&self.base.env.directory, GroupSettings::default());
        let publish = |member| {
            Command::Publish(Publish { member, name: String::new(), client_urls: vec![String::new()] })
        };
        let unpublished =
            members.iter().filter(|member| !member.is_started()).map(|member| publish(member.id));
        let names = (0..self.base.env.swarm.keyspaces).map(|number| format!("k{number}"));
        let changes = names.filter_map(|name| match directory.get(&name) {
            None if self.base.env.damaged.is_empty() && self.pending_removals(0) == 0 => {
                let replicas = placement::choose(members, directory, settings.wanted_replicas());
                Some(DirectoryChange::Create { name, settings, write_quorum, replicas })
            }
            Some(listed) if self.recovery.has_begun && listed.settings != settings => {
                Some(DirectoryChange::Set { name, settings })
            }
            _ => None,
        });
        unpublished.chain(changes.map(Command::Keyspace)).collect()
    }

    fn draw_change(
        &self,
        name: &str,
        listed: &DirectoryEntry,
        members: &Members,
        random: &mut Random,
    ) -> Option<DirectoryChange> {
        let may_move = self.base.env.damaged.is_empty()
            && self.pending_removals(0) == 0
            && may_move_freely(&self.base.env.directory, &self.base.env)
            && random.percent(self.base.env.swarm.load.move_percent);
        let mut voters: Vec<u64> = members.full_members().collect();
        Some(match random.below(20) {
            0..3 if may_move => {
                while voters.len() > listed.settings.wanted_replicas() {
                    voters.remove(random.below(voters.len() as u64) as usize);
                }
                DirectoryChange::Place(vec![Placement { id: listed.id, replicas: voters }])
            }
            3..5 if may_move => {
                let settings = NodeSettings { is_drained: random.percent(40), ..NodeSettings::default() };
                DirectoryChange::Node { member: one_of(random, &voters), settings }
            }
            5 if may_move => {
                let settings = GroupSettings { replicas: one_of(random, &[1, 3, 3, 5]), ..listed.settings };
                DirectoryChange::Set { name: name.into(), settings }
            }
            6..8 => {
                let settings =
                    GroupSettings { quota_bytes: one_of(random, &[0, 0, 500, 1_500]), ..listed.settings };
                DirectoryChange::Set { name: name.into(), settings }
            }
            8..10 if name == SCRATCH => DirectoryChange::Delete { name: name.into() },
            _ => return None,
        })
    }

    fn change_rights(&mut self, group: GroupId, random: &mut Random) {
        let range = KeyRange {
            key: format!("k{}", random.below(self.base.env.swarm.load.keys)).into(),
            ..KeyRange::default()
        };
        let user = |name: &str| {
            let add = AuthChange::UserAdd { name: name.into(), password: None };
            [
                add,
                AuthChange::RoleAdd { name: name.into() },
                AuthChange::UserGrantRole { user: name.into(), role: name.into() },
            ]
        };
        let role = GUEST.into();
        let changes = match random.below(12) {
            0..2 => [ROOT, GUEST].into_iter().flat_map(user).chain([AuthChange::Enable]).collect(),
            2..6 => vec![AuthChange::RoleGrantPermission {
                role,
                permission: Permission { kind: PermissionKind::ReadWrite, range },
            }],
            6 => vec![AuthChange::RoleRevokePermission { role, range }],
            7 if random.percent(50) => vec![AuthChange::UserRevokeRole { user: GUEST.into(), role }],
            7 => vec![AuthChange::Disable],
            _ => Vec::new(),
        };
        changes.into_iter().for_each(|change| self.propose(0, group, &Command::Auth(Box::new(change))));
    }

    /// Returns true if every keyspace has settled: its replicas are on exactly the members that the directory
    /// names, no replica is repairing its log, all replicas follow the same leader, and no further move is
    /// planned.
    pub(super) fn are_keyspaces_settled(&self) -> bool {
        let (env, members) = (&self.base.env, self.members_table(0));
        let is_complete = |listed: &DirectoryEntry| {
            let running = || self.replicas(0, listed.id).filter(|(id, _)| !members.is_removed(id.0));
            let leader = running().find(|(_, replica)| replica.role == Role::Leader).map(|(id, _)| id);
            let is_whole = |status: Status| {
                !status.repairing
                    && status.leader == leader
                    && status.membership.nodes().iter().map(|id| &id.0).eq(&listed.replicas)
            };
            listed.is_settled()
                && leader.is_some()
                && running().map(|(id, _)| id.0).eq(listed.replicas.iter().copied())
                && running().all(|(_, replica)| is_whole(replica.status()))
        };
        let is_current = || {
            let mut hosts = self.hosts(0).filter(|host| members.get(host.process.id().0).is_some());
            let groups = env.keyspaces();
            hosts.all(|host| {
                host.first().meta().directory.clone().unwrap_or_default() == env.directory
                    && host.replicas.keys().all(|group| groups.contains(group))
            })
        };
        env.swarm.keyspaces == 0
            || env.directory.iter().all(|(_, listed)| is_complete(listed))
                && is_current()
                && self.missing(&members, 0).is_empty()
                && placement::plan(&members, &env.directory, GroupKind::Keyspace, |_| false).is_empty()
    }

    /// Returns true if every keyspace can tolerate the loss of one more member.
    pub(super) fn have_keyspaces_redundancy(&self) -> bool {
        let env = &self.base.env;
        let has_spare = |group| {
            self.replicas(0, group).all(|(_, replica)| max_damaged(&replica.status().membership, 0) > 0)
        };
        env.swarm.keyspaces == 0
            || env.damaged.is_empty()
                && env.directory.iter().all(|(_, listed)| has_spare(listed.id))
                && self.are_keyspaces_settled()
    }

    /// Returns true if a member can be removed now. Otherwise proposes to drain it, and returns false.
    pub(super) fn prepare_removal(&mut self, member: u64, members: &Members) -> bool {
        let directory = Arc::clone(&self.base.env.directory);
        let is_empty = directory.iter().all(|(_, listed)| !listed.is_held_by(member));
        let is_drained = directory.nodes().contains_key(&member);
        if self.base.env.swarm.keyspaces == 0
            || is_empty && is_drained
            || self.pending_removals(0) == 1 && self.have_keyspaces_redundancy()
        {
            return true;
        }
        // Drain only the members that are to be removed, and undrain all others so that they can take the
        // replicas.
        for member in members.full_members() {
            let settings =
                NodeSettings { is_drained: self.is_to_be_removed(member), ..NodeSettings::default() };
            if settings.is_drained != directory.nodes().contains_key(&member) {
                self.propose(0, FIRST_GROUP, &Command::Keyspace(DirectoryChange::Node { member, settings }));
            }
        }
        false
    }
}
