//! The simulated world that tests an operator's commands. Members stop and lose their disks, and an operator
//! gives random commands, none of them with `--force`. Only the product's guards (its checks that a command
//! is safe) and its recovery plan keep the operator from doing harm.
//!
//! After most steps the world waits, and then runs a *probe*: it records which groups *serve*, that is,
//! accept writes. A group that has lost its majority for good is *rebuilt* from one surviving replica.
//!
//! | property | |
//! |---|---|
//! | StaysAvailable | a group that served at the last probe still serves, unless a member has failed since |
//! | StatusTrue | every group that the status reports as serving does serve |
//! | PlanComplete | after the final recovery, every group serves, unless a recovery plan has declared it lost |
//! | SuccessorCurrent | an observer that becomes a voter has recently caught up |
//! | VotersReplaced | in the end, the first group and the system groups have the chosen voters, and enough of them |
//! | NothingLost | every acknowledged write is kept, unless its group was rebuilt and no surviving replica had the write. Only a group that has lost a disk needs a rebuild |

mod commands;
mod voters;
mod writer;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::cluster::assessment::{State, Survey};
use quorate_group::cluster::report::{MemberReport, ReplicaReport};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_protocol::{NodeId, Random};

use super::cluster::Cluster;
use crate::base::Base;
use crate::base::event::{Event, NodeEvent};
use crate::base::simulation::World;
use crate::cores::CoreType;
use crate::node::Node;
use crate::node::host::Host;
use crate::node::ids::place_of;
use crate::plant::Plant;
use crate::settings::options::Options;
use crate::story::trace::{Trace, log};
use writer::Writer;

/// The world acts at intervals of half an election timeout, here called rounds. It waits `SETTLE_ROUNDS`
/// before a probe (a test of which groups accept writes), and the probe lasts `PROBE_ROUNDS`.
const SETTLE_ROUNDS: u64 = 20;
const PROBE_ROUNDS: u64 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Step,
    BeginProbe,
    EndProbe,
}

/// The simulated world that tests an operator's commands. See the [module](self).
pub struct OperationsWorld {
    cluster: Cluster,
    writer: Writer,
    random: Random,
    /// The number of steps taken. The random steps are followed by two more: the first starts all members,
    /// and the second recovers the cluster from the loss of members.
    steps: usize,
    next: Next,
    wait_rounds: u64,
    /// The groups that accepted writes at the last probe (a period of test writes). The set is cleared when a
    /// member fails.
    must_serve: BTreeSet<GroupId>,
    /// The groups that accepted writes according to the cluster's status, at the start of the probe (the test
    /// of which groups really do).
    said_to_serve: BTreeSet<GroupId>,
    /// The groups that had a replica on a lost disk. `given_up` has the groups that a recovery plan has
    /// declared lost.
    harmed: BTreeSet<GroupId>,
    given_up: BTreeSet<GroupId>,
    /// The last report of each member, for [`Plant::UnknownTakenForHealthy`].
    reports: BTreeMap<u64, MemberReport>,
    promotions: voters::Promotions,
    is_over: bool,
}

impl OperationsWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut cluster = Cluster::new(options, trace);
        let env = &mut cluster.base.env;
        (0..env.node_count).for_each(|place| env.schedule_node(1, place, 0, NodeEvent::Start));
        env.schedule(env.swarm.election_us(), Event::Timer);
        OperationsWorld {
            random: env.random.clients.fork(),
            cluster,
            writer: Writer::default(),
            steps: 0,
            next: Next::BeginProbe,
            wait_rounds: SETTLE_ROUNDS,
            must_serve: BTreeSet::new(),
            said_to_serve: BTreeSet::new(),
            harmed: BTreeSet::new(),
            given_up: BTreeSet::new(),
            reports: BTreeMap::new(),
            promotions: voters::Promotions::default(),
            is_over: false,
        }
    }

    fn round(&mut self) {
        self.complete_cluster();
        self.check_promotions();
        self.writer.round(&mut self.cluster);
        self.wait_rounds -= 1;
        if self.wait_rounds == 0 {
            (self.next, self.wait_rounds) = match self.next {
                Next::Step => match self.step() {
                    true => (Next::Step, self.random.between(1, 4)),
                    false => (Next::BeginProbe, SETTLE_ROUNDS),
                },
                Next::BeginProbe => {
                    self.cluster.stop_removed(0);
                    self.said_to_serve = self.assessed_as_serving();
                    self.writer.served.clear();
                    (Next::EndProbe, PROBE_ROUNDS)
                }
                Next::EndProbe => {
                    self.judge();
                    (Next::Step, 1)
                }
            };
        }
        let env = &mut self.cluster.base.env;
        env.schedule(env.swarm.election_us() / 2, Event::Timer);
    }

    /// Collects the reports of the members that are up. The members table and the directory are taken from
    /// the most advanced member.
    fn survey(&mut self) -> Survey {
        let Some(meta) = self.cluster.most_advanced(0).map(|host| host.first().meta().clone()) else {
            return Survey::default();
        };
        let mut answers = BTreeMap::new();
        for id in meta.members.iter().map(|member| member.id) {
            let now = self.cluster.base.nodes[place_of(NodeId(id))].host().map(report);
            self.reports.extend(now.clone().map(|report| (id, report)));
            let is_planted = self.cluster.base.env.plant == Some(Plant::UnknownTakenForHealthy);
            let earlier = self.reports.get(&id).filter(|_| is_planted).cloned();
            answers.extend(now.or(earlier).map(|report| (id, Some(report))));
        }
        Survey { members: meta.members, directory: meta.directory.unwrap_or_default(), answers }
    }

    fn assessed_as_serving(&mut self) -> BTreeSet<GroupId> {
        let groups = self.survey().assess(&[]).into_iter();
        groups.filter(|group| group.state <= State::UnderReplicated).map(|group| group.id).collect()
    }

    fn judge(&mut self) {
        let served = std::mem::take(&mut self.writer.served);
        log!(self.cluster.base.env, "the groups {served:?} serve");
        let assessed = &self.assessed_as_serving() & &self.said_to_serve;
        self.expect("StatusTrue", &assessed - &served, "are assessed as serving, but do not");
        self.expect("StaysAvailable", &self.must_serve - &served, "no longer serve");
        if let Some((group, round)) = self.writer.first_missing(&self.cluster, &served) {
            self.cluster
                .base
                .env
                .checks
                .fail("NothingLost", format!("group {group} has lost the write of round {round}"));
        }
        self.is_over = self.steps >= self.cluster.base.env.swarm.operations + 2;
        if self.is_over {
            let directory = &self.cluster.base.env.directory;
            let all: BTreeSet<GroupId> = directory.iter().map(|(_, it)| it.id).chain([FIRST_GROUP]).collect();
            self.expect("PlanComplete", &(&all - &served) - &self.given_up, "do not serve in the end");
            self.check_voters();
        }
        self.must_serve = served;
    }

    /// Reports a violation of `property` if there are any `groups`. `what` says what is wrong with them.
    fn expect(&mut self, property: &str, groups: BTreeSet<GroupId>, what: &str) {
        if groups.is_empty() {
            return;
        }
        let survey = self.survey();
        let mut detail = format!("the groups {groups:?} {what}");
        for (name, entry) in survey.directory.iter().filter(|(_, entry)| groups.contains(&entry.id)) {
            detail += &format!("\n{name}: {entry:?}");
        }
        for &group in &groups {
            for (node, replica) in self.cluster.replicas(0, group) {
                detail += &format!("\nnode {node}, group {group}: {:?}", replica.status());
            }
        }
        self.cluster.base.env.checks.fail(property, detail);
    }
}

fn report(host: &Host) -> MemberReport {
    let replicas = host
        .replicas
        .iter()
        .map(|(id, replica)| (*id, ReplicaReport::of(&replica.status(), CoreType::current().caps)));
    let replicas = replicas.filter(|(_, report)| !report.membership.is_empty()).collect();
    MemberReport { replicas, ..MemberReport::default() }
}

impl World for OperationsWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Node { node, life, event } => self.cluster.base.deliver(node, life, event),
            Event::Timer => self.round(),
            _ => {}
        }
    }

    fn has_recovered(&self) -> bool {
        self.is_over
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
    }
}
