//! Lasting faults of one node or link, which check the property **Containment**.
//!
//! The nemesis ends its faults before the recovery is checked, so a cluster that just waits for their end
//! would pass. Here a recovered cluster gets one fault that stays. After a grace period, in every group that
//! has a quorum without the sick node, no afflicted node may lead, and all replicas that can be reached must
//! follow the same leader. A node may withdraw only from such groups. Then the cluster must recover again.

use quorate_detector::Space;
use quorate_group::GroupId;
use quorate_kv::{Alarm, AlarmChange, AlarmKind, Command};
use quorate_protocol::{NodeId, Role};

use super::cluster::Cluster;
use crate::base::SimNode;
use crate::draw::one_of;
use crate::node::ids::{node_id, place_of};
use crate::story::trace::log;

/// The election timeouts after which a fault must be contained. It is then watched for as long again.
const GRACE_TIMEOUTS: u64 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sickness {
    Hang,
    StalledDisk,
    Space(Space),
    Link { to: usize, is_two_way: bool },
}

#[derive(Debug)]
pub struct Episode {
    node: usize,
    sickness: Sickness,
    checked_from: u64,
    pub ends_at: u64,
    /// The groups that must be served.
    groups: Vec<GroupId>,
    /// Those of them whose replicas have not agreed on a leader since the grace period.
    unserved: Vec<GroupId>,
}

impl Episode {
    fn afflicts(&self, node: NodeId) -> bool {
        node == node_id(self.node)
            || matches!(self.sickness, Sickness::Link { to, .. } if node_id(to) == node)
    }
}

impl Cluster {
    /// Returns true once no failure detector remembers a fault.
    pub(super) fn are_all_healthy(&self) -> bool {
        self.hosts(0).all(|host| host.process.ask(|it| it.condition().handicap.is_none()) != Some(false))
    }

    pub(super) fn begin_episode(&mut self) -> Episode {
        let members = self.members(0);
        let env = &mut self.base.env;
        let node = one_of(&mut env.random.host, &members);
        let to = one_of(&mut env.random.host, &members);
        let mut choices = vec![Sickness::Hang, Sickness::StalledDisk];
        choices.extend([Space::Low, Space::Full].map(Sickness::Space));
        if to != node {
            choices.extend([false, true].map(|is_two_way| Sickness::Link { to, is_two_way }));
        }
        let sickness = one_of(&mut env.random.host, &choices);
        log!(env, "node {} falls sick: {sickness:?}", node_id(node));
        let checked_from = env.now + GRACE_TIMEOUTS * env.swarm.election_us();
        let ends_at = checked_from + GRACE_TIMEOUTS * env.swarm.election_us();
        let mut groups = env.keyspaces();
        groups.retain(|group| self.can_do_without(*group, node));
        let episode = Episode { node, sickness, checked_from, ends_at, unserved: groups.clone(), groups };
        self.set_sick(&episode, true);
        self.write_to_some_groups(to);
        episode
    }

    /// Checks an episode. Returns true, and ends its fault, once it is over.
    pub(super) fn check_episode(&mut self, episode: &mut Episode) -> bool {
        let is_over = self.base.env.now >= episode.ends_at;
        if self.base.env.now >= episode.checked_from {
            let unserved = episode.unserved.iter().copied().filter(|it| !self.is_served(*it, episode));
            episode.unserved = unserved.filter(|it| !self.is_deleted(*it)).collect();
            let late = episode.unserved.first().filter(|_| is_over);
            if let Some(what) = self.find_harm(episode).or(late.map(|it| format!("group {it} is not served")))
            {
                let detail = format!("node {} has {:?}: {what}", node_id(episode.node), episode.sickness);
                self.base.env.checks.fail("Containment", detail);
            }
        }
        if is_over {
            self.set_sick(episode, false);
        }
        is_over
    }

    fn can_do_without(&self, group: GroupId, node: usize) -> bool {
        let is_other = |voter| place_of(voter) != node;
        self.replicas(0, group).all(|(_, replica)| replica.status().membership.tolerance(is_other).is_some())
    }

    fn find_harm(&self, episode: &Episode) -> Option<String> {
        let hosts = self.hosts(0).filter(|host| episode.afflicts(host.process.id()));
        for host in hosts.filter(|_| episode.sickness != Sickness::Hang) {
            let id = host.process.id();
            for (&group, replica) in &host.replicas {
                let is_dispensable = self.can_do_without(group, place_of(id));
                let could_serve = episode.sickness != Sickness::StalledDisk;
                if !is_dispensable && could_serve && host.process.is_withdrawn(group) {
                    return Some(format!("node {id} has withdrawn from group {group}, which needs it"));
                }
                if is_dispensable && episode.groups.contains(&group) && replica.role == Role::Leader {
                    return Some(format!("node {id} leads group {group}"));
                }
            }
        }
        None
    }

    fn is_served(&self, group: GroupId, episode: &Episode) -> bool {
        let can_follow = |id| matches!(episode.sickness, Sickness::Link { .. }) || !episode.afflicts(id);
        let replicas = || self.replicas(0, group).filter(|(id, _)| can_follow(*id));
        replicas().find(|(_, replica)| replica.role == Role::Leader).is_some_and(|(id, leader)| {
            let status = leader.status();
            status.commit == status.last.index
                && replicas().all(|(_, it)| it.leader == Some(id) && it.status().commit == status.commit)
        })
    }

    /// Proposes a command without effect in about half of a node's groups. The others may be quiescent.
    fn write_to_some_groups(&mut self, node: usize) {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member: 0 };
        let command = Command::Alarm(AlarmChange { alarm, raise: false, automatic: false });
        self.base.nodes[node].operate(&mut self.base.env, |host, env| {
            for group in Vec::from_iter(host.replicas.keys().copied()) {
                if env.random.host.percent(50) {
                    host.propose(group, &command, env);
                }
            }
        });
    }

    fn set_sick(&mut self, episode: &Episode, is_sick: bool) {
        let node = &mut self.base.nodes[episode.node];
        let env = &mut self.base.env;
        match episode.sickness {
            Sickness::Hang => node.stall().paused_until = episode.ends_at,
            Sickness::StalledDisk => node.operate(env, |host, _| host.process.is_disk_stalled = is_sick),
            Sickness::Space(space) => {
                node.operate(env, |host, _| host.process.space = if is_sick { space } else { Space::Ample });
            }
            Sickness::Link { .. } if !is_sick => env.repair_links(),
            Sickness::Link { to, is_two_way } => {
                env.network.cut(episode.node, to);
                if is_two_way {
                    env.network.cut(to, episode.node);
                }
            }
        }
    }
}
