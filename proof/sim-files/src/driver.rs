//! Connects the async tasks of the simulated object store to the simulated nodes.
//!
//! Tasks share their state behind a lock and cannot borrow the nodes. So nodes queue [`Notice`]s for the
//! tasks, tasks queue [`Order`]s for the nodes, and both queues are emptied before the simulator's next
//! event.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_files::folder::Origin;
use quorate_files::{Error, Task};
use quorate_protocol::codec::Reader;
use quorate_protocol::{NodeId, Random};
use quorate_sim_base::cores::CoreType;
use quorate_sim_base::settings::options::Options;
use quorate_sim_nodes::node::Node;
use quorate_sim_nodes::node::bucket::BucketService;
use quorate_sim_nodes::node::ids::{FILES, node_id, place_of};
use quorate_sim_nodes::node::process::frame;
use quorate_sim_nodes::node::replica::Replica;
use quorate_sim_nodes::node::service::{Cx, Service};
use quorate_sim_nodes::node::shard::ShardService;
use quorate_sim_nodes::world::cluster::Cluster;
use quorate_streams as streams;

use super::executor::Executor;
use super::host::NO_START;
use super::member::Member;
use super::settings::Settings;
use super::world::{Order, Sim, complete, note};
use super::{recovery, refounding};
use crate::base::env::Env;
use crate::base::event::{ClientEvent, Event, FaultAction, NodeEvent};
use crate::base::network::PacketState;
use crate::base::notice::{Notice, View};
use crate::base::simulation::{World, simulate};
use crate::base::{Base, SimNode};
use crate::faults::{FaultClass, Faults};
use crate::story::trace::{Trace, log};

/// The number that stands for the event "a task was polled" in the trace hash.
const POLL: u8 = 70;

/// How long a process stays down during an immediate restart.
const RESTART_US: u64 = 1_000;

/// The time after which the pings between servers reveal that a member hangs.
const SILENT_US: u64 = 1_000_000;

/// The simulated world of the object store, which `--protocol files` and `--protocol topics` select.
pub struct FilesWorld {
    cluster: Cluster,
    sim: Sim,
    executor: Executor,
    /// The main task, which directs the run. It is held here until the first member has started, and then
    /// spawned.
    director: Option<Task<'static, ()>>,
    /// The times in milliseconds for which an [`Event::Timer`] is scheduled.
    timers: BTreeSet<u64>,
    /// The current network partition: its number (the counter `Network::cuts`), and whether the members
    /// notice it.
    partition: (u64, bool),
    has_recovered: bool,
}

impl FilesWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let env = Env::new(options.random(), options.swarm(), options, CoreType::current().caps, trace);
        let founders = 0..env.swarm.nodes;
        Self::found(env, founders, |sim| Box::pin(recovery::direct(sim)))
    }

    fn found(mut env: Env, founders: Range<usize>, direct: fn(Sim) -> Task<'static, ()>) -> Self {
        let ids = node_id(founders.start).0..node_id(founders.end).0;
        let sim = Sim::new(Settings::of(&env.swarm), env.plant, env.random.watchers.fork(), ids);
        sim.world().is_recording = env.trace.is_recording();
        let mut cluster = Cluster::for_files(env, founders);
        cluster.start();
        FilesWorld {
            cluster,
            executor: Executor::new(sim.runtime.clone()),
            director: Some(direct(sim.clone())),
            sim,
            timers: BTreeSet::new(),
            partition: (0, false),
            has_recovered: false,
        }
    }

    /// Delivers the nodes' notices, carries out the tasks' orders to the nodes, and polls woken tasks, until
    /// nothing is left to do.
    fn settle(&mut self) {
        while self.cluster.base.env.checks.failure.is_none() {
            for (place, notice) in std::mem::take(&mut self.cluster.base.env.notices) {
                self.receive(node_id(place).0, notice);
            }
            let polled = self.with_faults(|world| world.executor.poll_next());
            let env = &mut self.cluster.base.env;
            let mut world = self.sim.world();
            let orders = std::mem::take(&mut world.orders);
            env.checks.check(world.violation.take().map_or(Ok(()), Err));
            self.has_recovered = world.has_recovered;
            drop(world);
            match polled {
                Some(task) => env.trace.event(POLL, env.now, task as u64, 0),
                None if orders.is_empty() && env.notices.is_empty() => break,
                None => {}
            }
            if env.trace.events() > env.swarm.max_events() {
                break;
            }
            orders.into_iter().for_each(|order| self.carry_out(order));
        }
        let env = &mut self.cluster.base.env;
        if let Some(at_ms) = self.executor.next_timer().filter(|at_ms| self.timers.insert(*at_ms)) {
            env.schedule((at_ms * 1000).saturating_sub(env.now), Event::Timer);
        }
    }

    /// Copies the run's fault counters into the tasks' shared state, calls `act`, and copies the counters
    /// back. The tasks both read and increment them.
    fn with_faults<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        self.sim.world().faults = self.cluster.base.env.stats.faults;
        let result = act(self);
        self.cluster.base.env.stats.faults = self.sim.world().faults;
        result
    }

    fn receive(&mut self, id: u64, notice: Notice) {
        let sim = self.sim.clone();
        match notice {
            Notice::View(view) => self.follow(id, &view),
            Notice::Snapshot(group) => sim.world().observe_snapshot(group, id),
            Notice::Ended { power } => sim.with(|world| {
                if world.members.contains_key(&id) {
                    world.crash(id, power);
                }
            }),
            Notice::Role { group, is_leader } => {
                if let Some(member) = sim.world().members.get_mut(&id) {
                    _ = if is_leader { member.leads.insert(group) } else { member.leads.remove(&group) };
                }
            }
            Notice::Committed { group, proposal, is_ok, state } => {
                sim.world().observe_command(group, *proposal, is_ok, *state)
            }
            Notice::Executed { request, outcome } => {
                complete(&mut sim.world().waiting.commands, request, outcome)
            }
            Notice::Answered { request, answer } => {
                complete(&mut sim.world().waiting.queries, request, *answer)
            }
            Notice::Shard { group, notice } => sim.world().observe_shard(id, group, *notice),
            Notice::Message { from, body } => sim.receive(
                id,
                node_id(from).0,
                Reader::whole(body).expect("what was encoded can be decoded"),
            ),
            Notice::Fault { class, random } => self.inject(class, id, random),
        }
    }

    /// Passes a node's `view` of the first group's state to the object store on that node. Starts the object
    /// store once the node is a member.
    fn follow(&mut self, id: u64, view: &View) {
        let mut world = self.sim.world();
        world.observe_view(view);
        if world.gone.contains(&id) || view.members.get(id).is_none() {
            return;
        }
        world.members.entry(id).or_insert_with(|| Member::new(Origin::Joined));
        drop(world);
        self.sim.follow(id, view.index);
        self.sim.start(id);
        if let Some(director) = self.director.take() {
            self.sim.runtime.spawn(None, director);
        }
    }

    /// Injects a fault into the object store. All random choices come from `random`, a generator that belongs
    /// to this fault alone.
    fn inject(&mut self, class: FaultClass, id: u64, mut random: Random) {
        let sim = self.sim.clone();
        let id = sim.settings.victim.unwrap_or(id);
        if !sim.world().is_up(id) {
            return;
        }
        std::mem::swap(&mut sim.world().random, &mut random);
        let caused = match class {
            FaultClass::Refound => self.refound(id),
            _ => sim.cause(class, id),
        };
        sim.world().random = random;
        if caused.is_some() {
            self.cluster.base.env.stats.count(class.counters()[0]);
        }
    }

    /// Restarts a member in a separate simulated world, where it has its existing blocks but a new data
    /// directory. Checks that it loses none of these blocks. Returns `None` if the member has no blocks or
    /// cannot be crashed now.
    fn refound(&mut self, id: u64) -> Option<()> {
        let place = place_of(NodeId(id));
        let Base { env, nodes } = &mut self.cluster.base;
        let mut world = self.sim.world();
        let mut held = Some(world.member(id).block_ids()).filter(|held| !held.is_empty())?;
        nodes[place].crash(false, RESTART_US, env).then_some(())?;
        world.crash(id, false);
        note!(world, "member {id} gets a new data directory, and then its own again");
        held.retain(|block| world.members[&id].has_sound(*block));
        let mut swarm = env.swarm.clone();
        swarm.faults = Faults::default();
        swarm.timing.tail_percent = 0;
        swarm.nodes = place + 1;
        let options = Options { plant: env.plant, ..Options::default() };
        let other = Env::new(
            world.random.fork(),
            swarm,
            &options,
            CoreType::current().caps,
            Trace::new(false, |_| None),
        );
        let other = Self::found(other, place..place + 1, |sim| Box::pin(refounding::direct(sim)));
        let folder = refounding::beside(world.member(id).folder.clone(), &mut world.random);
        other.sim.world().member(id).folder = folder;
        other.sim.world().member(id).disk = world.member(id).disk.clone();
        let report = simulate(other, &options, None);
        let has_started = report.stats.files.contains_key("stores started");
        world.count(if has_started { "folders taken" } else { "folders refused" });
        world.check_foreign(id, &held);
        env.checks.check(world.violation.take().map_or(Ok(()), Err));
        if let Some(failure) = report.failure
            && !(failure.property == "Available" && failure.detail.contains(NO_START))
        {
            let detail = format!("with a new data directory at member {id}: {}", failure.detail);
            env.checks.fail(&failure.property, detail);
        }
        Some(())
    }

    fn carry_out(&mut self, order: Order) {
        let Base { env, nodes } = &mut self.cluster.base;
        let place = |member| place_of(NodeId(member));
        match order {
            Order::Note(text) => log!(env, "{text}"),
            Order::Request { member, number, request } => {
                let event = NodeEvent::Request { client: 0, number, request: *request };
                nodes[place(member)].operate(env, |host, env| host.handle(event, env));
            }
            Order::Execute { group, proposal } => {
                let execute = |bucket: &mut BucketService, cx: &mut Cx<'_>| bucket.execute(&proposal, cx);
                if !self.with_service(proposal.origin, group, execute) {
                    complete(&mut self.sim.world().waiting.commands, proposal.request, Err(Error::NotHere));
                }
            }
            Order::Query { member, group, number, query } => {
                let ask = |bucket: &mut BucketService, cx: &mut Cx<'_>| bucket.query(number, query, cx);
                if !self.with_service(member, group, ask) {
                    complete(&mut self.sim.world().waiting.queries, number, Err(Error::NotHere));
                }
            }
            Order::Shard { member, group, number, request } => {
                let serve = |shard: &mut ShardService, cx: &mut Cx<'_>| shard.serve(number, *request, cx);
                if !self.with_service(member, group, serve) {
                    complete(&mut self.sim.world().waiting.shards, number, Err(streams::Error::NotHere));
                }
            }
            Order::Send { from, to, call } => {
                env.transmit(place(from), place(to), frame(FILES, &*call), PacketState::Intact)
            }
            Order::Restart { member, power } => _ = nodes[place(member)].crash(power, RESTART_US, env),
            Order::Stop { member, for_ms } => _ = nodes[place(member)].crash(false, for_ms * 1000, env),
            Order::Pause { member, until_ms } => {
                nodes[place(member)].stall().paused_until = until_ms * 1000;
                env.silent.insert(NodeId(member), env.now + SILENT_US..until_ms * 1000);
                self.sim.runtime.pause(member, until_ms);
            }
            Order::Add => self.cluster.add_member(),
            Order::Remove(member) => self.cluster.remove_member(member),
            Order::Destroy(member) => nodes[place(member)].retire(env),
        }
    }

    /// Acts on a member's replica of a bucket or a shard. Returns false if the member has none.
    fn with_service<S: Service>(
        &mut self,
        member: u64,
        group: u32,
        act: impl FnOnce(&mut S, &mut Cx<'_>),
    ) -> bool {
        let Base { env, nodes } = &mut self.cluster.base;
        let mut is_here = false;
        nodes[place_of(NodeId(member))].operate(env, |host, env| {
            host.with(group, env, |replica, cx| {
                is_here = true;
                act(replica.service_mut().expect("the group is of this kind"), cx);
            })
        });
        is_here
    }

    /// Applies the simulator's process pauses and network partitions to the object store. In a random 60 % of
    /// the partitions, the members at both ends of a cut link know that it is down.
    fn follow_nemesis(&mut self) {
        let Base { env, nodes } = &mut self.cluster.base;
        let mut world = self.sim.world();
        for node in nodes.iter_mut() {
            let until_ms = node.stall().paused_until / 1000;
            world.runtime.pause(node.id().0, until_ms);
            world.late_until = world.late_until.max(until_ms);
        }
        if self.partition.0 != env.network.cuts {
            self.partition = (env.network.cuts, env.random.watchers.percent(60));
        }
        let links = (0..nodes.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
        let cut = links
            .filter(|&(a, b)| self.partition.1 && (env.network.is_cut(a, b) || env.network.is_cut(b, a)));
        world.noticed_cuts = cut.map(|(a, b)| (node_id(a).0, node_id(b).0)).collect();
    }
}

impl World for FilesWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        let now_ms = self.cluster.base.env.now / 1000;
        if let Event::Node { node, life, event } = event {
            self.cluster.base.deliver(node, life, event);
            if !self.cluster.base.env.notices.is_empty() {
                self.executor.advance(now_ms);
                self.settle();
            }
            return;
        }
        self.executor.advance(now_ms);
        match event {
            Event::Timer => _ = self.timers.remove(&now_ms),
            Event::Client(ClientEvent::Reply { number, reply, .. }) => {
                complete(&mut self.sim.world().waiting.requests, number, reply)
            }
            Event::Nemesis(FaultAction::Operate) => {
                let is_done = self.cluster.operate_files();
                self.sim.world().is_changing &= !is_done;
            }
            Event::Nemesis(action) if !self.cluster.recovery.has_begun => {
                self.cluster.perform(action);
                self.follow_nemesis();
            }
            Event::EndFaults => {
                self.cluster.repair();
                self.follow_nemesis();
                self.with_faults(|world| recovery::end_faults(&mut world.sim.world()));
            }
            _ => {}
        }
        self.settle();
    }

    fn has_recovered(&self) -> bool {
        self.has_recovered
    }

    /// Compares the logs and the states of all replicas. The run's main task, `director`, has already checked
    /// the clients' history.
    fn check_history(&mut self) {
        self.cluster.base.env.directory = self.sim.world().view().directory.clone();
        self.cluster.compare_logs();
        let Base { env, nodes } = &mut self.cluster.base;
        for node in nodes {
            node.operate(env, |host, env| host.each(env, Replica::compare_state));
        }
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
        self.cluster.base.env.stats.files.append(&mut self.sim.world().counts);
    }
}

/// Breaks the reference cycles: tasks and members refer to the world that holds them.
impl Drop for FilesWorld {
    fn drop(&mut self) {
        self.executor.clear();
        self.sim.world().members.clear();
    }
}
