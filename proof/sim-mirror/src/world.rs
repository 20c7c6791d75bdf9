//! A seeded run: nodes form a ring and serve clients under faults. Then the faults end, and the ring and the
//! store must converge.

use quorate_mirror::{PIECE_BYTES, Status};
use quorate_protocol::Random;
use quorate_sim_base::base::event::{ClientEvent, Event, FaultAction, NodeEvent};
use quorate_sim_base::base::simulation::{World, simulate};
use quorate_sim_base::base::{Base, SimNode};
use quorate_sim_base::draw::one_of;
use quorate_sim_base::faults::{Fault, FaultClass, Faults};
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::settings::swarm::Timing;
use quorate_sim_base::story::event::TraceEvent;
use quorate_sim_base::story::trace::{Sink, log, record};
use quorate_sim_base::verdict::report::Report;
use quorate_sim_base::{panics, plant};

use crate::SECOND_US;
use crate::clients::name;
use crate::disk::Disk;
use crate::fleet::Fleet;
use crate::node::{Node, address};
use crate::request::Client;

const STEP_US: u64 = 20_000;

/// A link carries 50 MB/s.
const LINK_BYTES_PER_STEP: u64 = 50 * STEP_US;

/// The time after the last fault within which the ring and the store must have converged.
const RECOVERY_US: u64 = 180 * SECOND_US;

/// The time between two checks of the recovery.
const CHECK_US: u64 = 2 * SECOND_US;

/// The fault classes that can destroy an acknowledged value, or leave no room for a new one.
const DESTRUCTIVE: [FaultClass; 6] = [
    FaultClass::SmallCache,
    FaultClass::DiskFull,
    FaultClass::BitFlip,
    FaultClass::Wipe,
    FaultClass::Power,
    FaultClass::Blackout,
];

/// Runs one world of mirrors. `sink` receives every event.
pub fn run(options: &Options, sink: Option<Sink<'_>>) -> Report {
    let run = || simulate(MirrorWorld::new(options, sink.is_some()), options, sink);
    panics::keeping(|| match options.plant {
        Some(plant) => plant::with(plant, run),
        None => run(),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// In a run without faults, the clients wait until the ring has formed.
    Forming,
    Serving,
    /// No fault begins or ends, and no node restarts. The running requests must end nevertheless.
    Draining,
    /// The faults have ended. Holds the number of names on whose value all nodes have agreed so far.
    Recovering(u64),
    /// Every node is asked for the name with this number.
    Asking(u64),
    Recovered,
}

struct MirrorWorld {
    fleet: Fleet,
    phase: Phase,
    faults_ended_at: u64,
    /// Why the last check of the recovery failed: the name of the unmet property, and a description.
    obstacle: (&'static str, String),
}

impl World for MirrorWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.fleet.base
    }

    fn handle(&mut self, event: Event) {
        let has_faults = matches!(self.phase, Phase::Forming | Phase::Serving);
        match event {
            Event::Node { event: NodeEvent::Start, .. } if self.phase == Phase::Draining => {}
            Event::Node { node, life, event } => {
                self.base().deliver(node, life, event);
                self.fleet.host(node).settle();
            }
            Event::Timer => self.step(),
            Event::Client(ClientEvent::NextRequest { client }) if has_faults => self.wake_client(client),
            Event::Nemesis(action) if has_faults => self.perform(action),
            Event::EndFaults => self.phase = Phase::Draining,
            Event::CheckRecovery => self.check_recovery(),
            Event::Nemesis(_) | Event::Client(_) | Event::Watcher(_) => {}
        }
    }

    fn has_recovered(&self) -> bool {
        self.phase == Phase::Recovered
    }

    fn check_history(&mut self) {
        let Base { env, nodes } = &mut self.fleet.base;
        for (node, status) in nodes.iter().filter_map(|node| Some((node, status(node)?))) {
            let actual = (node.disk.pieces().len(), node.disk.records.len(), node.process.requests.len());
            if (status.cached_pieces, status.records, status.requests) != actual {
                let detail = format!("the pieces, records and requests number {actual:?}, but: {status:?}");
                env.checks.fail("HostContract", detail);
            }
        }
    }
}

fn status(node: &Node) -> Option<Status> {
    node.process.mirror.as_ref().map(|mirror| mirror.status())
}

impl MirrorWorld {
    fn new(options: &Options, is_recording: bool) -> Self {
        let mut fleet = Fleet::new(options, options.swarm(), is_recording);
        let Base { env, nodes } = &mut fleet.base;
        let is_faultless = env.swarm.is_faultless();
        fleet.origin.expects_one_fetch = is_faultless;
        fleet.history.expects_newest = is_faultless;
        fleet.history.may_lose_values = DESTRUCTIVE.iter().any(|class| env.swarm.has(*class));
        let random = &mut env.random.host.fork();
        let seeds = one_of(random, &[1, 3, nodes.len()]).min(nodes.len());
        for node in nodes {
            node.seeds = (0..seeds).map(address).collect();
            if random.percent(env.swarm.faults.level(FaultClass::SmallCache)) {
                env.stats.count(Fault::SmallCache);
                // Even the smallest cache has room for a value. Otherwise the nodes could not agree on it.
                node.max_bytes = one_of(random, &[3, 4, 6, 12]) * PIECE_BYTES;
            }
            env.schedule_node(random.below(SECOND_US), node.place, 0, NodeEvent::Start);
        }
        for client in 0..env.swarm.load.clients {
            env.schedule(SECOND_US, Event::Client(ClientEvent::NextRequest { client }));
        }
        env.schedule(0, Event::Timer);
        env.schedule(env.swarm.chaos_us, Event::EndFaults);
        fleet.base.schedule_next_fault();
        let phase = if is_faultless { Phase::Forming } else { Phase::Serving };
        MirrorWorld {
            fleet,
            phase,
            faults_ended_at: 0,
            obstacle: ("Liveness", "the last gets do not end".into()),
        }
    }

    fn step(&mut self) {
        self.fleet.step(LINK_BYTES_PER_STEP);
        if self.phase == Phase::Draining && !self.fleet.has_requests() {
            self.end_faults();
        }
        let Base { env, nodes } = &mut self.fleet.base;
        env.schedule(STEP_US, Event::Timer);
        // The check reads a node's whole state, so it runs only once a second.
        let Some(node) = nodes.get((env.now % SECOND_US / STEP_US) as usize) else { return };
        if let Some(Err(violation)) =
            node.process.mirror.as_ref().filter(|_| env.plant.is_none()).map(|it| it.check())
        {
            env.checks.fail("CoreInvariant", format!("node {}: {}", node.place + 1, violation.0));
        }
    }

    fn wake_client(&mut self, client: usize) {
        if self.phase == Phase::Forming && self.check_ring().is_ok() {
            self.phase = Phase::Serving;
        }
        if self.phase == Phase::Serving {
            self.fleet.begin_request(client);
        }
        // Half of the requests begin exactly at the start of a period, because a fleet's requests come in
        // bursts.
        let env = &mut self.fleet.base.env;
        let period = env.swarm.load.think_us.max(STEP_US);
        let delay = if env.random.clients.percent(50) { 0 } else { env.random.clients.below(period) };
        env.schedule(period - env.now % period + delay, Event::Client(ClientEvent::NextRequest { client }));
    }

    fn perform(&mut self, action: FaultAction) {
        let Some(FaultAction::Next) = self.base().perform(action) else { return };
        if let Some((class, place, mut random)) = self.base().choose_fault()
            && !self.base().inject(class, place, &mut random)
        {
            self.inject(class, place, &mut random);
        }
        self.base().schedule_next_fault();
    }

    fn inject(&mut self, class: FaultClass, place: usize, random: &mut Random) {
        let object = self.fleet.draw_object(random);
        let Fleet { base: Base { env, nodes }, origin, .. } = &mut self.fleet;
        let node = &mut nodes[place];
        let lasts_us = random.below(2 * env.swarm.election_us());
        let until = env.now + lasts_us;
        log!(env, "the fault is drawn for node {}, object {object} and {lasts_us} us", place + 1);
        match class {
            FaultClass::Replace => origin.replace(object),
            FaultClass::Throttle if random.percent(30) => node.fetches_slowly_until = env.now + 5 * lasts_us,
            FaultClass::Throttle => origin.throttles_until = until,
            FaultClass::WrongBytes => origin.forges_until = until,
            FaultClass::Revoke => {
                let client = random.below(env.swarm.load.clients.max(1) as u64);
                origin.revoked_until.insert(client as usize, until);
            }
            FaultClass::SlowUpload => node.uploads_slowly_until = env.now + 5 * lasts_us,
            FaultClass::WrongClock => {
                node.wall_clock_offset_us = one_of(random, &[0, 1, 10, 365 * 86_400]) * SECOND_US;
            }
            FaultClass::BitFlip => node.disk.flip_bits(random),
            FaultClass::DiskFull => node.disk.full_until = until,
            FaultClass::Wipe => {
                node.crash(false, lasts_us, env);
                node.disk = Disk::default();
            }
            FaultClass::Change => {
                node.step(quorate_mirror::Event::Leave, env);
                node.crash(false, lasts_us, env);
            }
            _ => return,
        }
        env.stats.count(class.counters()[0]);
    }

    fn end_faults(&mut self) {
        self.phase = Phase::Recovering(0);
        let Base { env, nodes } = &mut self.fleet.base;
        record!(env, TraceEvent::FaultsEnd);
        self.faults_ended_at = env.now;
        env.swarm.faults = Faults::default();
        env.swarm.timing = Timing::quick();
        env.repair_links();
        env.network.stabilize();
        for node in nodes {
            node.disk.full_until = 0;
            node.uploads_slowly_until = 0;
            node.fetches_slowly_until = 0;
            env.schedule_node(0, node.place, node.life(), NodeEvent::Start);
        }
        env.schedule(CHECK_US, Event::CheckRecovery);
    }

    /// Checks that all nodes run, and that each knows its true predecessor and its next two successors.
    fn check_ring(&self) -> Result<(), String> {
        let Base { env, nodes } = &self.fleet.base;
        let ring = nodes.iter().map(|node| status(node).filter(|_| node.is_running(env.now)));
        let mut ring: Vec<Status> = ring.collect::<Option<_>>().ok_or("a node does not run")?;
        ring.sort_by_key(|status| status.own.id);
        for (at, status) in ring.iter().enumerate() {
            let mut others = (1..ring.len()).map(|distance| ring[(at + distance) % ring.len()].own);
            let successors = status.successors.iter().copied().filter(|peer| *peer != status.own);
            let is_right = status.is_member
                && successors.take(2).eq(others.clone().take(2))
                && status.predecessor.filter(|peer| *peer != status.own) == others.next_back();
            if !is_right {
                return Err(format!("a node has wrong neighbours: {status:?}"));
            }
        }
        Ok(())
    }

    fn check_recovery(&mut self) {
        let mut delay = STEP_US;
        if !self.fleet.has_requests() {
            self.phase = self.next_phase().unwrap_or_else(|obstacle| {
                self.obstacle = obstacle;
                delay = CHECK_US;
                if let Phase::Asking(number) = self.phase { Phase::Recovering(number) } else { self.phase }
            });
        }
        let env = &mut self.fleet.base.env;
        if env.now > self.faults_ended_at + RECOVERY_US {
            env.checks.fail(self.obstacle.0, &self.obstacle.1);
        }
        env.schedule(delay, Event::CheckRecovery);
    }

    /// Advances the check of the recovery, which goes through the store's names one by one: checks the nodes'
    /// answers for the current name, and sends every node a get for the next.
    fn next_phase(&mut self) -> Result<Phase, (&'static str, String)> {
        self.check_ring().map_err(|detail| ("OneRing", detail))?;
        let number = match self.phase {
            Phase::Asking(number) => self.fleet.history.check_answers().map(|()| number + 1)?,
            Phase::Recovering(number) => number,
            _ => unreachable!("the faults have ended"),
        };
        if number == self.base().env.swarm.load.keys {
            return Ok(Phase::Recovered);
        }
        self.fleet.history.answers.clear();
        for place in 0..self.base().nodes.len() {
            self.fleet.host(place).begin_get(Client::default(), name(number));
        }
        Ok(Phase::Asking(number))
    }
}
