//! Sets of simulated nodes, each with its simulated operator. In this module's code, "group" has two
//! meanings. A group that is numbered by a `usize` is such a set of nodes, also called a *site*. Only worlds
//! that test atomic commit have several sites. A group that has a `GroupId` is a replicated state machine,
//! whose replicas are on the nodes of one site.

use quorate_group::GroupId;
use quorate_protocol::{Membership, NodeId, Random};

use super::operator::Operator;
use super::recovery::Recovery;
use crate::base::Base;
use crate::base::env::Env;
use crate::base::event::{Event, FaultAction, NodeEvent};
use crate::base::notice::Notice;
use crate::cores::CoreType;
use crate::faults::{FaultClass, Group, with_fault_classes};
use crate::load::Load;
use crate::node::Node;
use crate::node::host::Host;
use crate::node::ledger::kind::with_account;
use crate::node::replica::Replica;
use crate::settings::options::Options;
use crate::settings::swarm::Swarm;
use crate::story::trace::Trace;

/// The simulated nodes that hold replicas, and their operators. See the [module](self).
pub struct Cluster {
    pub base: Base<Node>,
    /// The simulated operator of each site. Without atomic commit, all nodes form one site.
    pub operators: Vec<Operator>,
    pub recovery: Recovery,
    /// The first group's applied index at the time when the operator last read the directory.
    pub directory_index: u64,
}

/// Returns how many voters may be damaged at a time, assuming that `removals` voters are removed first. The
/// undamaged voters must be able to elect a leader and to accept its proposals. Also, every accepted value
/// must still be held by at least one of them.
pub fn max_damaged(membership: &Membership, removals: usize) -> usize {
    let voters = membership.voters().nodes().len().saturating_sub(removals);
    let accept = match membership.write_quorum() as usize {
        0 => voters / 2 + 1,
        write => write.min(voters),
    };
    accept.min((voters + 1).saturating_sub(accept)).saturating_sub(1)
}

macro_rules! on_replica {
    (replica $call:expr) => {
        $call
    };
    ($other:ident $call:expr) => {
        ()
    };
}

macro_rules! inject {
    (
        rates $rates:tt
        actions { $($class:ident $name:literal $group:ident $chance:tt $target:ident $function:ident
            $text:literal $counters:tt;)* }
        settings $settings:tt
    ) => {
        impl Cluster {
            /// Injects a fault that applies only to nodes with replicas, and not to nodes of Chord.
            fn inject(&mut self, class: FaultClass, node: usize, random: &mut Random) {
                match class {
                    $(FaultClass::$class => on_replica!($target self.$function(node, random)),)*
                    _ => {}
                }
            }
        }
    };
}
with_fault_classes!(inject);

impl Cluster {
    pub fn new(options: &Options, trace: Trace) -> Self {
        Cluster::with_swarm(options, options.swarm(), trace)
    }

    pub(super) fn with_swarm(options: &Options, swarm: Swarm, trace: Trace) -> Self {
        let mut env = Env::new(options.random(), swarm, options, CoreType::current().caps, trace);
        let size = env.swarm.nodes / env.swarm.groups;
        let mut nodes: Vec<Node> = Vec::new();
        let mut operators = Vec::new();
        for group in 0..env.swarm.groups {
            let places = nodes.len()..nodes.len() + size;
            let operator = Operator::new(places.clone());
            let state =
                operator.initial_state(env.swarm.write_quorum.min(size as u32), env.swarm.keyspaces > 0);
            let state = if env.swarm.is_atomic() { with_account(state, group) } else { state };
            nodes.extend(places.map(|place| Node::new(place, group, state.clone(), &mut env)));
            operators.push(operator);
        }
        Cluster { base: Base { env, nodes }, operators, recovery: Recovery::default(), directory_index: 0 }
    }

    /// Schedules the start of all nodes, the operators and the nemesis, which injects the faults. Also
    /// schedules the end of the faults.
    pub fn start(&mut self) {
        for place in 0..self.base.nodes.len() {
            let delay = self.base.env.random.host.below(50_000);
            self.base.env.schedule_node(delay, place, 0, NodeEvent::Start);
        }
        let chaos_us = self.base.env.swarm.chaos_us;
        self.base.env.schedule(chaos_us, Event::EndFaults);
        self.base.schedule_next_fault();
        self.schedule_operators();
    }

    /// Handles all events except those of clients and watchers.
    pub fn handle(&mut self, event: Event, load: &mut dyn Load) {
        match event {
            Event::Node { node, life, event } => self.base.deliver(node, life, event),
            Event::Nemesis(FaultAction::Operate) if !self.recovery.is_in_failover() => self.operate(),
            Event::Nemesis(action) if !self.recovery.has_begun => self.perform(action),
            Event::EndFaults => self.end_faults(load),
            Event::CheckRecovery => self.check_recovery(load),
            Event::Nemesis(_) | Event::Client(_) | Event::Watcher(_) | Event::Timer => {}
        }
    }

    pub fn perform(&mut self, action: FaultAction) {
        match self.base.perform(action) {
            Some(FaultAction::Next) => self.inject_next(),
            Some(FaultAction::FreeDisk { node }) => self.free_disk(node),
            Some(FaultAction::SeparateVoters { new, random }) => self.separate_voters(&new, random),
            Some(FaultAction::DamageLog { victim, holders, random }) => {
                self.damage_log(victim, &holders, random);
            }
            _ => {}
        }
    }

    fn inject_next(&mut self) {
        self.note_repaired();
        if let Some((class, node, mut random)) = self.base.choose_fault()
            && !self.base.inject(class, node, &mut random)
        {
            // If the world has an object store, let the store handle `FaultClass::Wipe` (a lost disk): only
            // the store knows whether the blocks on that disk can be lost safely.
            match class.group() == Group::Files
                || class == FaultClass::Wipe && self.base.env.swarm.has_files()
            {
                true => self.base.env.notify(node, || Notice::Fault { class, random }),
                false => self.inject(class, node, &mut random),
            }
        }
        self.compare_logs();
        self.base.schedule_next_fault();
    }

    /// Returns the running processes of one site. `group` is the number of the site, not a `GroupId`.
    pub fn hosts(&self, group: usize) -> impl Iterator<Item = &Host> {
        let env = &self.base.env;
        let members = self.base.nodes.iter().filter(move |node| env.group_of(node.place) == group);
        members.filter_map(Node::host)
    }

    /// Returns the running replicas of `group` on the nodes of `site`. For the site's main log, pass
    /// [`FIRST_GROUP`](quorate_group::FIRST_GROUP).
    pub fn replicas(&self, site: usize, group: GroupId) -> impl Iterator<Item = (NodeId, &Replica)> {
        self.hosts(site).filter_map(move |host| Some((host.process.id(), host.replicas.get(&group)?)))
    }

    /// Lists all replicated logs, each as a site number and a group id.
    pub fn logs(&self) -> Vec<(usize, GroupId)> {
        let of = |site| self.base.env.keyspaces().into_iter().map(move |group| (site, group));
        (0..self.operators.len()).flat_map(of).collect()
    }

    pub fn compare_logs(&mut self) {
        for (site, group) in self.logs() {
            let Base { env, nodes } = &mut self.base;
            let members = nodes.iter().filter(|node| env.checks.group_of(node.place) == site);
            let cores: Vec<_> = members
                .filter_map(|node| Some((node.id().0, node.host()?.replicas.get(&group)?.orderer.core())))
                .collect();
            env.checks.compare_logs(cores.into_iter());
        }
    }

    /// Copies the counts that the checks have kept into the run's statistics.
    pub fn complete_stats(&mut self) {
        let Env { checks, stats, commit_checks, .. } = &mut self.base.env;
        (stats.elections, stats.committed) = checks.counts();
        let (committed, aborted) = commit_checks.counts();
        stats.transactions_committed += committed;
        stats.transactions_aborted += aborted;
        stats.doubts = commit_checks.doubts;
        stats.doubts.open = commit_checks.in_doubt();
    }
}
