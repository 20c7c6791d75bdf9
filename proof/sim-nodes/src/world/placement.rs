//! The world of placement: the product's balancer and directory, on a model of up to 100 members with zones
//! and disks. No consensus runs here. A replica is a copy that takes some rounds to complete.
//!
//! A run has four phases. First, random steps change the cluster while replicas move. Then the faults stay
//! until nothing moves any more. Next, all members return with large disks, until again nothing moves. At
//! last their disks get unequal sizes.
//!
//! | property | |
//! |---|---|
//! | CopyKept | no member removes a replica before other members have taken its place |
//! | SourcesKnown | every member that the directory lists as a source has a complete replica |
//! | SpaceKept | moves never put more on a disk than it holds |
//! | Repaired | despite stalled moves, all that can be repaired, drained or moved off a full disk is, while the faults stay |
//! | BestSpread | in the end, each entry that is not pinned has the best spread over the zones, and the members of a zone have equally many volumes |
//! | EvenDisks | unequal disks of one zone end within ten percentage points, if a replica can move between them |
//! | Liveness | the moves end, and then a new leader plans none |

mod checks;
mod replicas;
mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_group::FIRST_GROUP;
use quorate_group::cluster::space::Space;
use quorate_group::cluster::{Balancer, Cluster, Timing};
use quorate_kv::{Command, Directory, DirectoryChange, Member, MemoryStorage, Move, State};
use quorate_protocol::{NodeId, Random};

use crate::base::Base;
use crate::base::env::Env;
use crate::base::event::Event;
use crate::base::simulation::World;
use crate::cores::CoreType;
use crate::node::Node;
use crate::settings::options::Options;
use crate::story::trace::{Trace, log};
use replicas::{Copies, Host};

/// A round is one tick. Leaderships are not modelled.
const TIMING: Timing = Timing { busy_ticks: 1, idle_ticks: 2, transfer_ticks: u64::MAX, dead_ticks: 4 };

/// A phase ends after this many rounds without a change.
const QUIET_ROUNDS: u64 = TIMING.dead_ticks + 4;

/// The most rounds that may follow the last step.
const MAX_ROUNDS: u64 = 400;

const MAX_MEMBERS: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Faulty,
    Healed,
    Unequal,
    Over,
}

/// See the [module](self).
pub struct PlacementWorld {
    base: Base<Node>,
    random: Random,
    /// The state of the first group.
    state: State<MemoryStorage>,
    balancer: Balancer,
    hosts: BTreeMap<u64, Host>,
    copies: BTreeMap<u32, Copies>,
    /// The reports of finished moves that are on their way.
    reports: Vec<Move>,
    /// The measurement that reaches the balancer in the next round.
    measured: Option<Space>,
    zones: u64,
    last_member: u64,
    phase: Phase,
    steps_left: usize,
    now: u64,
    changed_at: u64,
    stepped_at: u64,
}

impl PlacementWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut env = Env::new(options.random(), options.swarm(), options, CoreType::current().caps, trace);
        env.schedule(1, Event::Timer);
        let mut random = env.random.clients.fork();
        let most = if random.percent(10) { MAX_MEMBERS } else { 12 };
        let founders = options.nodes.map_or(random.between(3, most), |nodes| nodes as u64);
        let member = |id| Member { id, client_urls: vec![String::new()], ..Member::default() };
        let mut world = PlacementWorld {
            state: State::found(MemoryStorage::new(), (1..=founders).map(member), Bytes::new()),
            balancer: Balancer::measuring(TIMING),
            hosts: (1..=founders).map(|id| (id, Host::LARGE)).collect(),
            copies: BTreeMap::new(),
            reports: Vec::new(),
            measured: None,
            zones: random.between(2, 5),
            last_member: founders,
            phase: Phase::Faulty,
            steps_left: env.swarm.placement,
            now: 0,
            changed_at: 0,
            stepped_at: 0,
            random,
            base: Base { env, nodes: Vec::new() },
        };
        world.found();
        world
    }

    fn directory(&self) -> Arc<Directory> {
        self.state.meta().directory.clone().unwrap_or_default()
    }

    /// Applies a command to the first group. Returns false if it is refused.
    fn apply(&mut self, command: &Command) -> bool {
        log!(self.base.env, "round {}: {command:?}", self.now);
        self.changed_at = self.now;
        self.state.apply(self.state.meta().applied_index + 1, (1, 1), command).outcome.is_ok()
    }

    fn change(&mut self, change: DirectoryChange) {
        self.apply(&Command::Keyspace(change));
    }

    fn round(&mut self) {
        self.now += 1;
        while self.steps_left > 0 && self.random.percent(35) {
            self.steps_left -= 1;
            self.stepped_at = self.now;
            self.changed_at = self.now;
            self.step();
        }
        self.balance();
        self.check_sources();
        self.deliver_reports();
        self.copy_and_remove();
        if self.steps_left == 0 && self.reports.is_empty() && self.now >= self.changed_at + QUIET_ROUNDS {
            self.end_phase();
        }
        let env = &mut self.base.env;
        if self.now > self.stepped_at + MAX_ROUNDS {
            env.checks.fail("Liveness", "replicas keep moving");
        }
        env.trace.event(0, env.now, self.state.meta().applied_index, env.stats.moves);
        env.schedule(env.swarm.tick_us, Event::Timer);
    }

    fn end_phase(&mut self) {
        match self.phase {
            Phase::Faulty => {
                self.check_repair();
                log!(self.base.env, "all members return, with large disks");
                self.phase = Phase::Healed;
                self.hosts.values_mut().for_each(|host| *host = Host::LARGE);
            }
            Phase::Healed => {
                self.check_result();
                log!(self.base.env, "the disks get unequal sizes");
                self.phase = Phase::Unequal;
                for (host, used) in self.used_bytes() {
                    let capacity_bytes = used + self.random.between(30, 100) * replicas::REPLICA_BYTES;
                    self.hosts.insert(host, Host { capacity_bytes, ..Host::LARGE });
                }
            }
            Phase::Unequal | Phase::Over => {
                self.check_disks();
                self.phase = Phase::Over;
            }
        }
        // Skip the time for which the balancer avoids a member that has been full.
        self.measured = None;
        self.now += 100 * TIMING.dead_ticks;
        self.stepped_at = self.now;
        self.changed_at = self.now;
    }

    fn is_up(&self, member: u64) -> bool {
        self.hosts.get(&member).is_some_and(|host| host.is_up)
    }

    fn balance(&mut self) {
        self.balancer.set_level(self.state.meta().level);
        self.balancer.set_withdrawn(self.reported_withdrawals(), self.now);
        if let Some(space) = self.measured.take() {
            self.balancer.set_space(space, self.now);
        }
        let Some(leader) = self.hosts.keys().copied().find(|member| self.is_up(*member)) else { return };
        let cluster = Cluster {
            own: NodeId(leader),
            members: &self.state.meta().members,
            directory: &self.directory_for_balancer(),
            is_connected: &|member| self.hosts[&member.0].is_up,
            leads: &|group| group == FIRST_GROUP,
        };
        let moves = self.balancer.balance(&cluster, self.now);
        self.measured = (!moves.to_measure.is_empty()).then(|| self.measure(&moves.to_measure));
        if let Some(change) = moves.change() {
            self.plant_in_recalls(&change);
            self.change(change);
        }
    }
}

impl World for PlacementWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.base
    }

    fn handle(&mut self, _: Event) {
        self.round();
    }

    fn has_recovered(&self) -> bool {
        self.phase == Phase::Over
    }
}
