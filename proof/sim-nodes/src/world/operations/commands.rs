//! The steps of the simulated world in which an operator gives random commands. A step is a fault of a
//! member, or a command. Commands must pass the server's guards (safety checks).

use std::collections::BTreeSet;

use quorate_group::FIRST_GROUP;
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_group::cluster::placement;
use quorate_group::cluster::recovery::Fate;
use quorate_kv::{
    Command, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, MemberChange, NodeSettings,
    Placement, Rebuild, Recovery,
};
use quorate_protocol::{Levels, NodeId};

use super::OperationsWorld;
use crate::base::SimNode;
use crate::draw::one_of;
use crate::node::Node;
use crate::node::ids::place_of;
use crate::plant::Plant;
use crate::story::trace::log;

/// The replica counts that new keyspaces get in turn; 0 stands for the cluster's default. A group of four can
/// lose its majority and still have two replicas, between which the recovery must choose.
const REPLICAS: [u32; 4] = [0, 4, 0, 2];

/// The cluster grows up to this many members, or by one if it has observers. It shrinks to no fewer than
/// three.
const MAX_MEMBERS: usize = 6;

/// The downtime of a stopped member. It is longer than any run, so the member never restarts by itself.
const STOPPED_US: u64 = u64::MAX / 4;

impl OperationsWorld {
    /// Creates the groups that are missing, and publishes the client URLs of new members.
    pub(super) fn complete_cluster(&mut self) {
        let Some(meta) = self.cluster.most_advanced(0).map(|host| host.first().meta().clone()) else {
            return;
        };
        let directory = meta.directory.unwrap_or_default();
        self.cluster.base.env.directory = directory.clone();
        for command in self.cluster.missing(&meta.members, 0) {
            let Command::Keyspace(DirectoryChange::Create { name, write_quorum, .. }) = command else {
                self.cluster.propose(0, FIRST_GROUP, &command);
                continue;
            };
            let wanted = REPLICAS[directory.len() % REPLICAS.len()];
            let settings = GroupSettings { replicas: wanted, ..GroupSettings::default() };
            let replicas = placement::choose(&meta.members, &directory, settings.wanted_replicas());
            return self.change(DirectoryChange::Create { name, settings, write_quorum, replicas });
        }
        let buckets = self.cluster.base.env.swarm.buckets;
        for (kind, count) in [(GroupKind::Bucket, buckets), (GroupKind::Shard, 1)] {
            if buckets > 0 && meta.level == Levels::OWN.max && directory.of_kind(kind).next().is_none() {
                let replicas = placement::choose_all(&meta.members, &directory, kind, count);
                let groups = (0..count).map(|number| number.to_string()).zip(replicas).collect();
                return self.change(DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
            }
        }
        let kind = GroupKind::Bucket;
        if meta.members.has_observers() && directory.get(&kind.name(".system")).is_none() {
            let groups = vec![(".system".into(), placement::choose_for(&meta.members, &directory, kind, 3))];
            self.change(DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
        }
    }

    /// Takes the next step: a fault of a member, or an operator's command. Returns true if another step may
    /// follow without a probe (a test of which groups accept writes) in between.
    pub(super) fn step(&mut self) -> bool {
        let survey = self.survey();
        let operations = self.cluster.base.env.swarm.operations;
        self.steps += 1;
        let voters: Vec<u64> = survey.members.full_members().collect();
        let has_quorum = survey.assess(&[])[0].tolerance.is_some() && self.has_leader();
        match self.random.below(20) {
            _ if self.steps == operations + 2 => self.recover(&survey),
            _ if self.steps > operations || !has_quorum => voters.iter().for_each(|id| self.start(*id)),
            _ if self.cluster.base.env.swarm.has_observers() && self.random.percent(35) => {
                self.disturb_voters(&survey)
            }
            roll => {
                let member = one_of(&mut self.random, &voters);
                self.draw_step(roll, member, &survey);
                // Always test which groups accept writes after a removal (`roll` 7 or 8), because the removed
                // member keeps running until that test.
                return !(7..9).contains(&roll) && self.steps < operations && self.random.percent(35);
            }
        }
        false
    }

    fn draw_step(&mut self, roll: u64, member: u64, survey: &Survey) {
        let voters: Vec<u64> = survey.members.full_members().collect();
        let swarm = &self.cluster.base.env.swarm;
        let max_members = if swarm.has_observers() { swarm.nodes + 1 } else { MAX_MEMBERS };
        match roll {
            0..2 => self.stop(member, false),
            2..4 if self.passes(survey.against_stop(&[member])) => self.stop(member, true),
            4 | 5 => voters.iter().for_each(|id| self.start(*id)),
            6 => self.lose_disks(survey),
            7 | 8 => self.remove(member, survey),
            9 | 10 if voters.len() < max_members && survey.answers.len() == voters.len() => {
                let id = self.cluster.add_node(0).0;
                let peer_urls = vec![format!("node-{id}")];
                let add =
                    MemberChange::Add { id, peer_urls, is_learner: false, max_learners: 0, strict: true };
                self.cluster.propose(0, FIRST_GROUP, &Command::Member(add));
            }
            11 | 12 => {
                let is_drained = !survey.directory.is_drained(member);
                if !is_drained || self.passes(survey.against_drain(member)) {
                    let settings = NodeSettings { is_drained, ..NodeSettings::default() };
                    self.change(DirectoryChange::Node { member, settings });
                }
            }
            13..16 => self.move_keyspace(survey, voters),
            16 | 17 => {
                let replicas = one_of(&mut self.random, &[3, 3, 4, 5]);
                let follows = |kind: GroupKind, name: &str| {
                    survey.directory.get(&kind.name(name)).is_some_and(|it| it.settings.replicas == 0)
                };
                if self.passes(survey.against_shrinking(replicas as usize, follows)) {
                    self.change(DirectoryChange::DefaultReplicas(replicas));
                }
            }
            18 | 19 => self.recover(survey),
            _ => {}
        }
    }

    fn has_leader(&self) -> bool {
        self.cluster.base.nodes.iter().any(Node::is_leader)
    }

    fn node(&self, member: u64) -> &Node {
        &self.cluster.base.nodes[place_of(NodeId(member))]
    }

    pub(super) fn change(&mut self, change: DirectoryChange) {
        self.cluster.propose(0, FIRST_GROUP, &Command::Keyspace(change));
    }

    /// Returns true if an operator's command passes its guard (safety check). `against` lists the groups that
    /// the command would harm.
    pub(super) fn passes(&mut self, mut against: Vec<Health>) -> bool {
        let env = &mut self.cluster.base.env;
        against.retain(|group| group.id == FIRST_GROUP || env.plant != Some(Plant::GuardSeesDefaultOnly));
        if let Some(group) = against.first() {
            log!(env, "a command is refused for group {}", group.id);
        }
        against.is_empty()
    }

    fn start(&mut self, member: u64) {
        let base = &mut self.cluster.base;
        base.nodes[place_of(NodeId(member))].start_now(&mut base.env);
    }

    /// Stops a member. `is_approved` means that `quorate node can-stop` has allowed it.
    pub(super) fn stop(&mut self, member: u64, is_approved: bool) {
        let base = &mut self.cluster.base;
        log!(base.env, "node {member} stops; approved: {is_approved}");
        if base.nodes[place_of(NodeId(member))].crash(false, STOPPED_US, &mut base.env) && !is_approved {
            self.must_serve.clear();
        }
    }

    /// Destroys the disks of up to three members, but only as long as the first group keeps a quorum.
    fn lose_disks(&mut self, survey: &Survey) {
        let voters: Vec<u64> = survey.members.full_members().collect();
        for _ in 0..3 {
            let member = one_of(&mut self.random, &voters);
            let stays = |NodeId(id)| id != member && !self.node(id).is_lost();
            let mut replicas = self.cluster.replicas(0, FIRST_GROUP);
            let survives =
                replicas.all(|(_, replica)| replica.status().membership.tolerance(stays).is_some());
            drop(replicas);
            if survives {
                let holds = |entry: &&DirectoryEntry| entry.is_held_by(member);
                self.harmed
                    .extend(survey.directory.iter().map(|(_, entry)| entry).filter(holds).map(|it| it.id));
                self.must_serve.clear();
                let base = &mut self.cluster.base;
                log!(base.env, "node {member} loses its disk");
                base.nodes[place_of(NodeId(member))].retire(&mut base.env);
            }
        }
    }

    /// Removes a member if that is safe: by etcd's quorum check for the first group, and by the server's
    /// guard for all other groups.
    fn remove(&mut self, id: u64, survey: &Survey) {
        let others = survey.members.quorum_voters().filter(|voter| *voter != id);
        let (all, up) =
            others.fold((0, 0), |(all, up), id| (all + 1, up + usize::from(self.node(id).is_up())));
        if all >= 3 && 2 * up > all && self.passes(survey.against_removal(id)) {
            self.cluster.propose(0, FIRST_GROUP, &Command::Member(MemberChange::Remove { id, strict: true }));
        }
    }

    fn move_keyspace(&mut self, survey: &Survey, mut replicas: Vec<u64>) {
        let keyspaces: Vec<_> = survey.directory.of_kind(GroupKind::Keyspace).collect();
        let (name, entry) = one_of(&mut self.random, &keyspaces);
        while replicas.len() > survey.directory.replicas_for(&entry.settings) {
            replicas.remove(self.random.below(replicas.len() as u64) as usize);
        }
        if self.passes(survey.against_move(name, &replicas)) {
            self.change(DirectoryChange::Place(vec![Placement { id: entry.id, replicas }]));
        }
    }

    /// Plans and proposes the recovery from the loss of the members whose disks are destroyed.
    fn recover(&mut self, survey: &Survey) {
        let lost: Vec<u64> = survey.members.full_members().filter(|id| self.node(*id).is_lost()).collect();
        let planned = survey.plan_recovery(&lost);
        log!(self.cluster.base.env, "the plan of recovery: {planned:?}");
        let Ok(plan) = planned else { return };
        let affected: BTreeSet<_> = plan.affected.iter().map(|group| group.id).collect();
        self.expect("NothingLost", &affected - &self.harmed, "need a recovery, but have lost no disk");
        for group in &plan.affected {
            self.writer.keep_surviving(&self.cluster, group.id);
            self.given_up.extend((group.fate == Fate::Lost).then_some(group.id));
        }
        let mut recovery = plan.recovery();
        if self.cluster.base.env.plant == Some(Plant::RecoveredFromStaleReplica) {
            choose_stale_replicas(&mut recovery, survey);
        }
        if !recovery.is_empty() {
            self.change(DirectoryChange::Recover(recovery));
        }
    }
}

fn choose_stale_replicas(recovery: &mut Recovery, survey: &Survey) {
    for (group, Rebuild { member, .. }) in &mut recovery.rebuilds {
        let progress = |id: &u64| Some((survey.report(*id)?.replicas.get(group)?.progress(), *id));
        *member = survey.answers.keys().filter_map(progress).min().map_or(*member, |(_, id)| id);
    }
}
