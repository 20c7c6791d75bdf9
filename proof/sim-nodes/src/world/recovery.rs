//! The recovery phase, which checks the property **Liveness**.
//!
//! When the faults end, links are repaired, nodes are started, pauses end, and disks and links become fast.
//! The cluster then has a bounded time to reach these goals: a leader that all members follow; the membership
//! that the operator wants; a successful request through every member; the same applied index and the same
//! state on all members; watchers that have received all events; no leases left. A protocol that is safe
//! because it never does anything fails here.
//!
//! The further keyspaces must reach the same goals, with their replicas where the directory places them. Then
//! they must become quiescent, that is, stop sending heartbeats. When the leader of such a keyspace dies, the
//! keyspace must elect another one, even if no request wakes it.

use quorate_group::{FIRST_GROUP, GroupId};
use quorate_protocol::{NodeId, Role};

use super::cluster::{Cluster, max_damaged};
use super::sickness::Episode;
use crate::base::event::Event;
use crate::base::{SimNode, Stall};
use crate::cores::CoreType;
use crate::faults::Faults;
use crate::load::Load;
use crate::node::ids::{node_id, place_of};
use crate::node::replica::Replica;
use crate::settings::swarm::Timing;
use crate::story::event::TraceEvent;
use crate::story::trace::record;

/// Ticks between two checks of how far the cluster has recovered.
const CHECK_TICKS: u64 = 2;

/// The next goal of the recovery. The discriminants go into the hash of the run's trace, so reordering the
/// variants changes that hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Leader,
    /// Waits for the membership that the operator wants, with every lost member replaced.
    Membership,
    /// Waits until all members have the same state. That must happen without new requests, because a new
    /// request would also make the leader replicate older entries, and so could hide a bug.
    Quiescence,
    /// Waits until a request through every member has succeeded.
    Service,
    /// Waits until all leases have ended.
    Leases,
    /// Waits until all members have the same state again.
    Convergence,
    /// Waits until all replicas of the keyspaces are quiescent.
    Rest,
    /// Waits until every keyspace has a leader again after a leader has died.
    Failover,
    /// Watches a [lasting fault](super::sickness).
    Sickness,
}

#[derive(Debug, Default)]
pub struct Recovery {
    pub has_begun: bool,
    pub is_complete: bool,
    deadline: u64,
    /// The time by which quiescent replicas must have noticed the death of their leader.
    wake_by: u64,
    stage: Stage,
    /// The number of lasting faults so far, and the current one.
    episodes: usize,
    episode: Option<Episode>,
}

impl Recovery {
    /// Returns true once the check has begun to inject faults of its own. Operators then do nothing.
    pub fn is_in_failover(&self) -> bool {
        self.stage == Stage::Failover || self.episodes > 0
    }
}

impl Cluster {
    /// Ends all faults of links, processes and logs.
    pub fn repair(&mut self) {
        self.recovery.has_begun = true;
        let env = &mut self.base.env;
        record!(env, TraceEvent::FaultsEnd);
        env.trace.event(50, env.now, 0, 0);
        env.swarm.timing = Timing::quick();
        env.swarm.faults = Faults::default();
        env.repair_links();
        env.network.stabilize();
        env.slow_disks.clear();
        for node in &mut self.base.nodes {
            *node.stall() = Stall::default();
            node.disk_faults.end();
            node.start_now(env);
            // An fsync that began on a slow disk would still finish late. The deadline of the whole recovery
            // allows for that, but the limit on how long a site of atomic commit may stay in doubt does not.
            // So finish such an fsync early in those runs.
            if env.swarm.is_atomic() {
                node.hasten_fsync(env);
            }
        }
    }

    pub(super) fn end_faults(&mut self, load: &mut dyn Load) {
        self.repair();
        let env = &mut self.base.env;
        load.stop();
        env.commit_checks.faults_ended(env.now);
        let leases_us = if env.swarm.load.leases { 8_000_000 } else { 0 };
        // The bound must allow for replacing a node, which needs a snapshot, two membership changes and the
        // operator's reaction time. Moving a keyspace's replica needs as much.
        let bound_us =
            3_000_000 + (30 + 10 * env.swarm.keyspaces as u64) * env.swarm.election_us() + leases_us;
        self.recovery = Recovery { has_begun: true, deadline: env.now + bound_us, ..Recovery::default() };
        env.schedule(CHECK_TICKS * env.swarm.tick_us, Event::CheckRecovery);
    }

    pub(super) fn check_recovery(&mut self, load: &mut dyn Load) {
        let stage = self.recovery.stage;
        self.base.env.trace.event(51, self.base.env.now, stage as u64, 0);
        // With keyspaces there are many logs, so compare them only in the convergence stage.
        if self.base.env.swarm.keyspaces == 0 || stage == Stage::Convergence {
            self.compare_logs();
        }
        let verdict = self.base.env.commit_checks.check_termination(self.base.env.now);
        self.base.env.checks.check(verdict);
        // A removed node can still lead a keyspace and so block the move that the operator waits for. Real
        // members would refuse its connections; here it is stopped instead.
        if stage == Stage::Membership
            && self.base.env.swarm.keyspaces > 0
            && self.settled_membership(0).is_some()
        {
            self.stop_removed(0);
        }
        match stage {
            Stage::Leader if self.all_groups(Self::has_leader) => self.recovery.stage = Stage::Membership,
            Stage::Membership if self.all_groups(Self::has_wanted_membership) => {
                (0..self.operators.len()).for_each(|group| self.stop_removed(group));
                if self.are_keyspaces_settled() {
                    self.recovery.stage = Stage::Quiescence;
                }
            }
            Stage::Quiescence if load.requests_in_flight() == 0 && self.has_converged(load) => {
                self.recovery.stage = Stage::Service;
                load.probe(&self.members(0), &mut self.base.env);
            }
            Stage::Service if load.unserved().is_empty() && load.requests_in_flight() == 0 => {
                self.recovery.stage = Stage::Leases;
                self.recovery.deadline += self.revocation_us();
            }
            Stage::Leases if self.lease_count() == 0 => self.recovery.stage = Stage::Convergence,
            Stage::Convergence if self.has_converged(load) && self.are_all_healthy() => {
                self.after_convergence()
            }
            Stage::Sickness => self.watch_episode(),
            Stage::Rest if self.keyspace_replicas().all(|(_, replica)| replica.orderer.is_resting()) => {
                self.stop_a_leader();
                self.recovery.stage = Stage::Failover;
            }
            Stage::Failover => self.recovery.is_complete = self.has_failed_over(),
            _ => {}
        }
        if self.recovery.is_complete {
            return;
        }
        if self.base.env.now >= self.recovery.deadline {
            return self.fail_recovery(load);
        }
        self.base.env.schedule(CHECK_TICKS * self.base.env.swarm.tick_us, Event::CheckRecovery);
    }

    fn after_convergence(&mut self) {
        let swarm = &self.base.env.swarm;
        if swarm.has_detector() && self.recovery.episodes < swarm.sickness {
            let bound_us = (30 + 10 * swarm.keyspaces as u64) * swarm.election_us();
            let episode = self.begin_episode();
            self.recovery.deadline = episode.ends_at + bound_us;
            self.recovery.episodes += 1;
            self.recovery.episode = Some(episode);
            self.recovery.stage = Stage::Sickness;
        } else {
            self.recovery.is_complete = swarm.keyspaces == 0 || swarm.lease_drift.is_some();
            self.recovery.stage = Stage::Rest;
        }
    }

    fn watch_episode(&mut self) {
        let Some(mut episode) = self.recovery.episode.take() else { return };
        self.forget_deleted_keyspaces();
        match self.check_episode(&mut episode) {
            true => self.recovery.stage = Stage::Convergence,
            false => self.recovery.episode = Some(episode),
        }
    }

    /// The operator no longer reads the directory, but a change of the leader can still complete a deletion.
    fn forget_deleted_keyspaces(&mut self) {
        if self.base.env.keyspaces().into_iter().any(|group| self.is_deleted(group))
            && let Some(present) = self.most_advanced(0).and_then(|it| it.first().meta().directory.clone())
        {
            self.base.env.directory = present;
        }
    }

    fn all_groups(&self, holds: impl Fn(&Self, usize) -> bool) -> bool {
        (0..self.operators.len()).all(|group| holds(self, group))
    }

    /// Returns true if all members of the site `group`, except lost ones, are up and follow the same leader.
    fn has_leader(&self, group: usize) -> bool {
        let members = self.members(group);
        let mut usable = members.iter().map(|at| &self.base.nodes[*at]).filter(|node| !node.is_lost());
        let leader = members.iter().copied().find(|at| self.base.is_leader(*at)).map(node_id);
        leader.is_some() && usable.all(|node| node.host().is_some_and(|host| host.first().leader == leader))
    }

    /// Stops the nodes that are no longer members of the site `group`.
    pub(super) fn stop_removed(&mut self, group: usize) {
        let members = self.members_table(group);
        for node in &mut self.base.nodes {
            if members.is_removed(node.id().0) {
                node.retire(&mut self.base.env);
            }
        }
    }

    fn lease_count(&self) -> usize {
        let members = self.members(0);
        let hosts = members.iter().filter_map(|at| self.base.nodes[*at].host());
        hosts
            .flat_map(|host| host.replicas.values())
            .map(|replica| replica.service.store().leases().count())
            .sum()
    }

    /// Returns the extra time to allow for revoking all leases, which is usually zero. If a node accepts one
    /// proposal at a time, leases that expire together are revoked one by one: all other proposals are
    /// refused, and the leader tries again after two seconds.
    fn revocation_us(&self) -> u64 {
        if self.base.env.swarm.limits.are_tight() { 2_100_000 * self.lease_count() as u64 } else { 0 }
    }

    /// Returns true if the members of each group have the same state, and the watchers have received all
    /// events.
    fn has_converged(&mut self, load: &mut dyn Load) -> bool {
        self.logs().into_iter().all(|(site, group)| self.has_one_state(site, group))
            && load.lagging_watchers(&mut self.base.env) == 0
    }

    fn has_one_state(&mut self, site: usize, group: GroupId) -> bool {
        let members = if group == FIRST_GROUP { self.members(site) } else { self.base.env.serving(group) };
        let applied = |at: &usize| {
            let replica = self.base.nodes[*at].host()?.replicas.get(&group)?;
            let (status, index) = (replica.status(), replica.meta().applied_index);
            // In a sparse log, a replica need not have applied its last entry: after the last chosen slot, an
            // acceptor may forever keep a value that no other acceptor has accepted.
            let is_done = index == status.commit.0
                && (index == status.last.index.0 || CoreType::current().caps.sparse_log);
            (is_done && !replica.service.is_active()).then_some(index)
        };
        let first = members.first().and_then(applied);
        if first.is_none() || members.iter().any(|at| applied(at) != first) {
            return false;
        }
        for at in members {
            self.base.nodes[at]
                .operate(&mut self.base.env, |host, env| host.with(group, env, Replica::compare_state));
        }
        true
    }

    fn keyspace_replicas(&self) -> impl Iterator<Item = (NodeId, &Replica)> {
        self.base.env.directory.iter().flat_map(|(_, listed)| self.replicas(0, listed.id))
    }

    /// Permanently stops the node that leads a keyspace, if every keyspace can tolerate the loss of a node.
    fn stop_a_leader(&mut self) {
        let can_spare =
            self.keyspace_replicas().all(|(_, replica)| max_damaged(&replica.status().membership, 0) > 0);
        let leader = self.keyspace_replicas().find_map(|(_, replica)| replica.leader);
        if let Some(leader) = leader.filter(|_| can_spare) {
            self.base.nodes[place_of(leader)].retire(&mut self.base.env);
        }
        // Quiescent replicas must notice the dead leader by themselves. The balancer would also wake them
        // when it moves the dead node's replicas, so the deadline expires before the balancer acts.
        self.recovery.wake_by = self.base.env.now + self.base.env.swarm.election_us();
    }

    fn has_failed_over(&mut self) -> bool {
        let is_dead = |leader: NodeId| !self.base.nodes[place_of(leader)].is_up();
        let sleeper = self
            .keyspace_replicas()
            .find(|(_, replica)| replica.orderer.is_resting() && replica.leader.is_some_and(is_dead));
        if let Some((id, _)) = sleeper.filter(|_| self.base.env.now > self.recovery.wake_by) {
            self.base.env.checks.fail("Liveness", format!("node {id} rests although its leader is down"));
        }
        let has_leader = |group| self.replicas(0, group).any(|(_, replica)| replica.role == Role::Leader);
        self.base.env.directory.iter().all(|(_, listed)| has_leader(listed.id) || self.is_deleted(listed.id))
    }

    /// Under Multi-Paxos a deletion can be committed after the recovery: a single node accepted the command
    /// long ago, and commits it once it has become the leader of the first group.
    pub(super) fn is_deleted(&self, group: GroupId) -> bool {
        let present = self.most_advanced(0).and_then(|host| host.first().meta().directory.as_deref());
        group != FIRST_GROUP
            && present
                .is_some_and(|now| group <= now.last_id() && now.iter().all(|(_, listed)| listed.id != group))
    }

    fn fail_recovery(&mut self, load: &mut dyn Load) {
        let unserved = load.unserved();
        let lagging = load.lagging_watchers(&mut self.base.env);
        let mut detail = format!(
            "not recovered in time: {:?}\nunserved {unserved:?}, requests in flight {}, leases {}, lagging watchers {lagging}",
            self.recovery.stage,
            load.requests_in_flight(),
            self.lease_count()
        );
        for node in &self.base.nodes {
            let Some(host) = node.host() else {
                detail.push_str(&format!("\nnode {} is down", node.id()));
                continue;
            };
            for (group, replica) in &host.replicas {
                let (id, applied, status) = (node.id(), replica.meta().applied_index, replica.status());
                let (rests, is_active) = (replica.orderer.is_resting(), replica.service.is_active());
                detail.push_str(&format!("\nnode {id}, group {group}: applied {applied}, rests {rests}, in transactions {is_active}, {status:?}"));
            }
        }
        self.base
            .env
            .directory
            .iter()
            .for_each(|(name, listed)| detail.push_str(&format!("\n{name}: {listed:?}")));
        self.base.env.checks.fail("Liveness", detail);
    }
}
