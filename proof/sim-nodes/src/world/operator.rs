//! The simulated operator of a group, who changes the membership, transfers the leadership, and replaces lost
//! members.
//!
//! The operator reads the members table of the node that has applied the most entries, as a person would by
//! asking the cluster. It proposes each desired change as a command, again and again until the table shows
//! the change. A new node joins with an empty disk as a learner and is promoted once it has caught up. A lost
//! node is replaced by a new node with a new id. Removed nodes keep running for a while, as they do in
//! practice.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_group::{FIRST_GROUP, GroupId, Target};
use quorate_kv::{Command, Member, MemberChange, Members, MemoryStorage, State};
use quorate_protocol::{Membership, NodeId, Random, Role};

use super::cluster::{Cluster, max_damaged};
use crate::base::event::{Event, FaultAction, NodeEvent};
use crate::faults::Fault;
use crate::node::Node;
use crate::node::host::Host;
use crate::node::ids::{node_id, place_of};
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

/// The maximum number of members that a cluster (in atomic commit, a site) has at a time.
const MAX_MEMBERS: usize = 7;

/// The maximum number of nodes that a cluster (in atomic commit, a site) has over a whole run.
const MAX_NODES_PER_GROUP: usize = 20;

/// The maximum number of nodes over a whole run.
const MAX_NODES: usize = 60;

/// A learner has caught up when it lacks at most this many entries.
const CAUGHT_UP: u64 = 20;

#[derive(Debug, Default)]
pub struct Operator {
    /// The node indexes of the founding members.
    founders: Range<usize>,
    /// Lost nodes and the nodes that replace them.
    replacements: BTreeMap<NodeId, NodeId>,
    /// Learners that are not to be promoted.
    permanent_learners: BTreeSet<NodeId>,
    /// The membership changes that the operator wants, and that are not in the members table yet.
    pub(super) wanted: Vec<MemberChange>,
    /// A pending exchange of voters: the new nodes, and the old voters that they will replace in one step.
    exchange: Option<(Vec<NodeId>, Vec<NodeId>)>,
}

impl Operator {
    /// Creates the operator of a cluster (in atomic commit, a site) whose founding members are the nodes with
    /// these indexes.
    pub fn new(founders: Range<usize>) -> Self {
        Operator { founders, ..Operator::default() }
    }

    /// Returns the state with which all founding members start. With `is_published`, the members already have
    /// client URLs in that state. A member needs client URLs to be given replicas of keyspaces.
    pub fn initial_state(&self, write_quorum: u32, is_published: bool) -> MemoryStorage {
        let voters: Vec<NodeId> = self.founders.clone().map(node_id).collect();
        let members = voters.iter().map(|id| Member {
            id: id.0,
            name: id.to_string(),
            peer_urls: vec![url(*id)],
            client_urls: is_published.then(|| url(*id)).into_iter().collect(),
            ..Member::default()
        });
        let membership =
            Membership::new(voters.iter().copied(), []).with_write_quorum(write_quorum).to_bytes();
        State::found(MemoryStorage::new(), members, membership).into_storage()
    }

    /// Returns true if all membership changes that the operator wants have been made.
    pub(super) fn is_done(&self) -> bool {
        self.wanted.is_empty() && self.exchange.is_none()
    }
}

fn url(id: NodeId) -> String {
    format!("node-{id}")
}

/// Returns true if the members table shows the result of a change.
fn is_made(change: &MemberChange, members: &Members) -> bool {
    match change {
        MemberChange::Add { id, .. } => members.get(*id).is_some() || members.is_removed(*id),
        MemberChange::Remove { id, .. } => members.is_removed(*id),
        MemberChange::Promote { id, .. } => members.get(*id).is_none_or(|member| !member.is_learner),
        MemberChange::Join { id, .. } => members.get(*id).is_some() || members.is_removed(*id),
        MemberChange::Replace { old, new } => members.is_removed(*old) || members.get(*new).is_some(),
        MemberChange::Policy(policy) => members.voting().policy == *policy,
        MemberChange::Update { .. } | MemberChange::Voters { .. } => true,
    }
}

/// Methods by which the simulated operator inspects the cluster.
impl Cluster {
    pub(super) fn most_advanced(&self, group: usize) -> Option<&Host> {
        self.hosts(group).max_by_key(|host| host.first().meta().applied_index)
    }

    pub(super) fn members_table(&self, group: usize) -> Members {
        self.most_advanced(group)
            .map_or_else(Members::default, |host| Members::clone(&host.first().meta().members))
    }

    /// Returns the node indexes of the members of the site `group` (0 without atomic commit).
    pub(super) fn members(&self, group: usize) -> Vec<usize> {
        self.members_table(group).iter().map(|member| place_of(NodeId(member.id))).collect()
    }

    /// Returns the consensus membership in force at the site `group`. Returns `None` if its first group has
    /// no leader, if the leader has uncommitted entries, or if the membership does not match the members
    /// table.
    pub(super) fn settled_membership(&self, group: usize) -> Option<Membership> {
        let leader = self.hosts(group).find(|host| self.base.is_leader(host.process.place))?;
        let status = leader.first().status();
        let target = Target::of_members(&self.members_table(group)).membership(&status.membership);
        (status.membership == target && status.commit == status.last.index).then_some(target)
    }

    /// Counts the voters that are to be removed and are still in the members table.
    pub(super) fn pending_removals(&self, group: usize) -> usize {
        let removal = |change: &&MemberChange| matches!(change, MemberChange::Remove { .. });
        self.operators[group].wanted.iter().filter(removal).count()
    }

    pub(super) fn is_to_be_removed(&self, id: u64) -> bool {
        self.operators[0].wanted.contains(&MemberChange::Remove { id, strict: false })
    }

    /// Picks one of the nodes of the site `group` that believe that they lead its first group.
    pub(super) fn any_leader_of(&self, group: usize, random: &mut Random) -> Option<usize> {
        let places = self.hosts(group).map(|host| host.process.place);
        let leaders: Vec<usize> = places.filter(|&place| self.base.is_leader(place)).collect();
        let drawn = random.below(leaders.len().max(1) as u64) as usize;
        leaders.get(drawn).copied()
    }

    /// Returns true if the site `group` has the membership that the operator wants, and none of its members
    /// is lost.
    pub(super) fn has_wanted_membership(&self, group: usize) -> bool {
        let members = self.members_table(group);
        let usable = |id: u64| self.base.nodes.get(place_of(NodeId(id))).is_some_and(|node| !node.is_lost());
        let permanent = |id: u64| self.operators[group].permanent_learners.contains(&NodeId(id));
        self.operators[group].is_done()
            && self.settled_membership(group).is_some()
            && members.iter().all(|member| usable(member.id))
            && members.learners().all(permanent)
    }
}

/// The operator's periodic work.
impl Cluster {
    pub(super) fn schedule_operators(&mut self) {
        let delay = self.base.env.swarm.election_us() / 2;
        self.base.env.schedule(delay, Event::Nemesis(FaultAction::Operate));
    }

    pub(super) fn operate(&mut self) {
        if self.base.env.swarm.keyspaces > 0 {
            self.operate_keyspaces();
        }
        (0..self.operators.len()).for_each(|group| self.reconcile_members(group));
        self.schedule_operators();
    }

    fn reconcile_members(&mut self, group: usize) {
        let members = self.members_table(group);
        self.replace_lost(group, &members);
        self.promote_learners(group, &members);
        self.complete_exchange(group, &members);
        self.operators[group].wanted.retain(|change| !is_made(change, &members));
        let wanted = self.operators[group].wanted.clone();
        for change in wanted {
            if !matches!(change, MemberChange::Remove { id, .. } if !self.prepare_removal(id, &members)) {
                self.propose(group, FIRST_GROUP, &Command::Member(change));
            }
        }
        // Rotate the list, so that each change comes first in turn. If a node accepts one proposal at a time,
        // only the first change gets through, and that change may depend on a later change in the list.
        let count = self.operators[group].wanted.len();
        self.operators[group].wanted.rotate_left(count.min(1));
        self.update_endpoints(group, &members);
    }

    /// Proposes a command at a leader of `group` among the nodes of `site`. Does nothing if there is none.
    pub(super) fn propose(&mut self, site: usize, group: GroupId, command: &Command) {
        let Some((to, _)) = self.replicas(site, group).find(|(_, replica)| replica.role == Role::Leader)
        else {
            return;
        };
        log!(self.base.env, "the operator asks node {to}: {command:?}");
        self.base.nodes[place_of(to)]
            .operate(&mut self.base.env, |host, env| host.propose(group, command, env));
    }

    /// Starts a new node with an empty disk.
    pub(super) fn add_node(&mut self, group: usize) -> NodeId {
        let place = self.base.nodes.len();
        let mut new = Node::new(place, group, MemoryStorage::new(), &mut self.base.env);
        new.first_service = self.base.nodes[0].first_service;
        self.base.nodes.push(new);
        self.base.env.node_count = self.base.nodes.len();
        self.base.env.schedule_node(1_000, place, 0, NodeEvent::Start);
        node_id(place)
    }

    fn replace_lost(&mut self, group: usize, members: &Members) {
        for id in members.iter().map(|member| NodeId(member.id)) {
            let lost = self.base.nodes.get(place_of(id)).is_some_and(Node::is_lost);
            if lost && !self.operators[group].replacements.contains_key(&id) {
                let new = self.add_node(group);
                self.base.env.stats.count(Fault::Replace);
                self.operators[group].replacements.insert(id, new);
                self.operators[group].permanent_learners.remove(&id);
                self.operators[group].wanted.push(MemberChange::Replace { old: id.0, new: new.0 });
            }
        }
    }

    fn applied_index(&self, id: NodeId) -> u64 {
        self.base.nodes[place_of(id)].host().map_or(0, |host| host.first().meta().applied_index)
    }

    fn promote_learners(&mut self, group: usize, members: &Members) {
        let newest = self.most_advanced(group).map_or(0, |host| host.first().meta().applied_index);
        for id in members.learners().collect::<Vec<_>>() {
            let applied = self.applied_index(NodeId(id));
            let operator = &mut self.operators[group];
            let exchanged = operator.exchange.as_ref().is_some_and(|(new, _)| new.contains(&NodeId(id)));
            let stays = exchanged || operator.permanent_learners.contains(&NodeId(id));
            let change = MemberChange::Promote { id, strict: false };
            let caught_up = applied > 0 && applied + CAUGHT_UP >= newest;
            if !stays && caught_up && !operator.wanted.contains(&change) {
                operator.wanted.push(change);
            }
        }
    }

    /// Replaces the old voters by the new nodes, once all new nodes have caught up. This function may then
    /// schedule a network partition between the nodes that know the new membership and those that do not.
    fn complete_exchange(&mut self, group: usize, members: &Members) {
        let Some((new, old)) = &self.operators[group].exchange else { return };
        let ready = |id: &NodeId| members.get(id.0).is_some() && self.applied_index(*id) > 0;
        let lost = |id: &NodeId| self.base.nodes[place_of(*id)].is_lost();
        let give_up = new.iter().chain(old).any(lost) || self.base.env.damaged_in(group) > 0;
        if !give_up && !new.iter().all(ready) {
            return;
        }
        let Some((new, old)) = self.operators[group].exchange.take() else { return };
        if give_up {
            return;
        }
        let promoted = new.iter().map(|id| MemberChange::Promote { id: id.0, strict: false });
        let removed = old.iter().map(|id| MemberChange::Remove { id: id.0, strict: false });
        self.operators[group].wanted.extend(promoted.chain(removed));
        let env = &mut self.base.env;
        let id = env.actions.next_triggered();
        let mut random = env.actions.random(id);
        if env.actions.is_enabled(id) && random.percent(60) {
            record!(env, TraceEvent::Fault { id, what: "the new voters will be separated from the others" });
            let soon = random.below(6 * env.swarm.timing.network_us.1 + 4 * env.swarm.timing.disk_us.1);
            env.schedule(soon, Event::Nemesis(FaultAction::SeparateVoters { new, random }));
        }
    }

    /// Updates the list of nodes that clients connect to. Also removes a lost node from `env.damaged` once
    /// its replacement has become a voter.
    fn update_endpoints(&mut self, group: usize, members: &Members) {
        let endpoints = members.iter().map(|member| place_of(NodeId(member.id)));
        let endpoints: Vec<usize> = endpoints.filter(|at| *at < self.base.nodes.len()).collect();
        if !endpoints.is_empty() {
            self.base.env.endpoints[group] = endpoints;
        }
        if let Some(membership) = self
            .settled_membership(group)
            .filter(|_| !self.base.env.damaged.is_empty() && self.are_keyspaces_settled())
        {
            let is_voter = |id: &NodeId| membership.voters().contains(*id);
            let replacements = &self.operators[group].replacements;
            let replaced: Vec<usize> = replacements
                .iter()
                .filter(|(old, new)| members.is_removed(old.0) && is_voter(new))
                .map(|(old, _)| place_of(*old))
                .collect();
            self.base.env.damaged.retain(|at, _| !replaced.contains(at));
        }
    }
}

/// The operator's actions that are triggered by the nemesis, the simulator's fault injector.
impl Cluster {
    pub(super) fn change_membership(&mut self, node: usize, random: &mut Random) {
        let group = self.base.env.group_of(node);
        let settled = self.settled_membership(group).filter(|_| self.operators[group].is_done());
        let is_at_risk = self.base.env.swarm.keyspaces > 0 && !self.base.env.damaged.is_empty();
        let Some(settled) = settled.filter(|_| !is_at_risk) else { return };
        let voters: Vec<NodeId> = settled.voters().nodes().to_vec();
        let size = settled.nodes().len();
        let max_nodes = (MAX_NODES_PER_GROUP * self.operators.len()).min(MAX_NODES);
        let may_grow = size < MAX_MEMBERS && self.base.nodes.len() < max_nodes;
        self.base.env.stats.count(Fault::Change);
        match random.below(7) {
            0 | 1 if may_grow => {
                let id = self.add_node(group);
                if random.percent(30) {
                    self.operators[group].permanent_learners.insert(id);
                }
                self.want_learner(group, id);
            }
            2 | 3 => self.want_removal(group, &settled, random),
            // Replace one or more voters with new nodes in a single change, through a joint membership.
            4 | 5 if self.base.nodes.len() + 1 < max_nodes && self.base.env.damaged_in(group) == 0 => {
                let mut old = voters;
                let count = random.between(1, old.len() as u64 / 2 + 2) as usize;
                while old.len() > count {
                    old.remove(random.below(old.len() as u64) as usize);
                }
                let new: Vec<NodeId> = old.iter().map(|_| self.add_node(group)).collect();
                new.iter().for_each(|id| self.want_learner(group, *id));
                self.operators[group].exchange = Some((new, old));
            }
            _ => {
                self.operators[group].permanent_learners.clear();
                if voters.len() > 3 {
                    self.want_removal(group, &settled, random);
                }
            }
        }
    }

    pub(super) fn want_learner(&mut self, group: usize, id: NodeId) {
        self.operators[group].wanted.push(MemberChange::Add {
            id: id.0,
            peer_urls: vec![url(id)],
            is_learner: true,
            max_learners: 10,
            strict: false,
        });
    }

    /// Requests the removal of a voter, often the leader, if enough undamaged voters would remain.
    fn want_removal(&mut self, group: usize, settled: &Membership, random: &mut Random) {
        let voters = settled.voters().nodes();
        let left = voters.len() - 1;
        if left < 2 || self.base.env.damaged_in(group) > max_damaged(settled, 1) {
            return;
        }
        let leader = self.any_leader_of(group, random).map(node_id).filter(|id| voters.contains(id));
        let drawn = voters[random.below(voters.len() as u64) as usize];
        let id = leader.filter(|_| random.percent(40)).unwrap_or(drawn);
        self.operators[group].wanted.push(MemberChange::Remove { id: id.0, strict: false });
    }

    /// Transfers the leadership, and often isolates the old leader meanwhile.
    pub(super) fn transfer_leadership(&mut self, node: usize, random: &mut Random) {
        let group = self.base.env.group_of(node);
        let Some(leader) = self.any_leader_of(group, random) else { return };
        let voters: Vec<u64> = self.members_table(group).full_members().collect();
        if voters.is_empty() {
            return;
        }
        let to = NodeId(voters[random.below(voters.len() as u64) as usize]);
        self.base.env.stats.count(Fault::Transfer);
        log!(self.base.env, "the operator asks node {} to transfer the leadership to {to}", leader + 1);
        let transfer = quorate_protocol::Event::Transfer(to).into();
        self.base.nodes[leader]
            .operate(&mut self.base.env, |host, env| host.step(FIRST_GROUP, transfer, env));
        match random.below(4) {
            // Cut the old leader off, so that it never learns that the transfer has succeeded. Only its
            // messages to its successor still get through. With five voters or more, one more node may stay
            // on the old leader's side and ask it for read indexes.
            0 | 1 => {
                let companion = place_of(NodeId(voters[random.below(voters.len() as u64) as usize]));
                let target = place_of(to);
                let companion = (voters.len() >= 5 && companion != target).then_some(companion);
                let old_side = |at: usize| at == leader || companion == Some(at);
                self.base.env.stats.count(Fault::OneWay);
                self.base.cut("an old leader, except for its last message", random, |from, to| {
                    old_side(from) != old_side(to) && (from, to) != (leader, target)
                });
            }
            2 => {
                let soon = random.below(4 * self.base.env.swarm.timing.network_us.1);
                let random = random.fork();
                self.base.env.schedule(soon, Event::Nemesis(FaultAction::Isolate { node: leader, random }));
            }
            _ => {}
        }
    }

    /// Partitions the network, with the leader and the new voters on one side and all other nodes on the
    /// other.
    pub(super) fn separate_voters(&mut self, new: &[NodeId], mut random: Random) {
        let group = self.base.env.group_of(place_of(new[0]));
        let leader = self.any_leader_of(group, &mut random);
        let new_side = |at: usize| new.contains(&node_id(at)) || leader == Some(at);
        self.base.env.stats.count(Fault::Partition);
        self.base.cut("new voters and the leader", &mut random, |from, to| new_side(from) != new_side(to));
    }
}
