//! Joins the clients to a cluster of simulated nodes, and carries the reports of feeds between these.

use quorate_group::FIRST_GROUP;
use quorate_sim_base::base::event::Event;
use quorate_sim_base::base::{Base, SimNode, simulation};
use quorate_sim_base::draw::one_of;
use quorate_sim_base::faults::FaultClass;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::story::trace::Trace;
use quorate_sim_nodes::node::Node;
use quorate_sim_nodes::node::ids::place_of;
use quorate_sim_nodes::node::service::Cx;
use quorate_sim_nodes::world::cluster::Cluster;

use crate::client::{Role, Session, Stage};
use crate::replica::VirtualHostService;
use crate::world::{Client, Phase, World};

/// In runs that lose answers. So a leader ends the feeds of members that still serve clients.
const LOST_REPORTS_PERCENT: u64 = 70;

/// The simulated world of a virtual host, which `--protocol queues` selects.
pub struct QueuesWorld {
    cluster: Cluster,
    world: World,
    /// The last entry that any replica has applied.
    highest_applied: u64,
}

/// Acts on a node's replica, unless the node is down.
fn with_service<T>(
    Base { env, nodes }: &mut Base<Node>,
    place: usize,
    act: impl FnOnce(&mut VirtualHostService, &mut Cx<'_>) -> T,
) -> Option<T> {
    let mut result = None;
    nodes[place].operate(env, |host, env| {
        host.with(FIRST_GROUP, env, |replica, cx| {
            result = Some(act(replica.service_mut().expect("a virtual host"), cx))
        });
    });
    result
}

fn services(nodes: &[Node]) -> impl Iterator<Item = &VirtualHostService> {
    nodes.iter().filter_map(Node::host).map(|host| host.first().service().expect("a virtual host"))
}

fn is_paused(base: &mut Base<Node>, place: usize) -> bool {
    base.nodes[place].stall().paused_until > base.env.now
}

impl QueuesWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut cluster = Cluster::new(options, trace);
        for node in &mut cluster.base.nodes {
            node.first_service = Some(VirtualHostService::boxed);
        }
        let world = World::new(&mut cluster.base.env);
        cluster.start();
        QueuesWorld { cluster, world, highest_applied: 0 }
    }

    /// Follows an event on a node.
    fn observe(&mut self, place: usize) {
        let base = &mut self.cluster.base;
        let found = with_service(base, place, |service, _| (service.applied(), service.member.report.take()));
        let Some((applied, report)) = found else { return };
        self.highest_applied = self.highest_applied.max(applied);
        if let Some((leader, feed)) = report.map(|(leader, feed)| (place_of(leader), feed))
            && !base.env.network.is_cut(place, leader)
            && !is_paused(base, leader)
            && !(base.env.swarm.has(FaultClass::Answers)
                && base.env.random.network.percent(LOST_REPORTS_PERCENT))
        {
            with_service(base, leader, |service, cx| service.on_report(feed, cx));
        }
    }

    fn take_turn(&mut self) {
        let Some(index) = self.world.next_turn(&mut self.cluster.base.env) else { return };
        if self.world.clients[index].session.is_none() {
            self.connect(index);
        }
        self.exchange(index);
        if !self.world.clients[index].is_done {
            self.world.schedule(index, &mut self.cluster.base.env);
        }
    }

    fn connect(&mut self, index: usize) {
        let base = &mut self.cluster.base;
        let World { shared, clients, .. } = &mut self.world;
        let client = &mut clients[index];
        let place = match (client.role, shared.phase) {
            (Role::Probe(place), _) => place,
            (_, Phase::Drained) => return client.is_done = true,
            _ => one_of(&mut base.env.random.clients, &base.env.endpoints[0]),
        };
        if base.nodes[place].is_up() && !is_paused(base, place) {
            let session = Session::open(client.role, shared, &mut base.env);
            with_service(base, place, |service, cx| service.accept(session.id, cx));
            client.session = Some((place, session));
            client.heard_at = base.env.now;
        }
    }

    /// Lets a client read and write. While there are faults, it hangs up if its member is silent for too
    /// long.
    fn exchange(&mut self, index: usize) {
        let base = &mut self.cluster.base;
        let World { shared, clients, .. } = &mut self.world;
        let Client { role, session: slot, heard_at, is_done } = &mut clients[index];
        let Some((place, mut session)) = slot.take() else { return };
        if is_paused(base, place) {
            return *slot = Some((place, session));
        }
        let id = session.id;
        let Some(output) = with_service(base, place, |service, _| service.member.read(id)).flatten() else {
            return;
        };
        let env = &mut base.env;
        *heard_at = if output.is_empty() { *heard_at } else { env.now };
        session.replies.input.extend_from_slice(&output);
        session.read(shared, env);
        session.act(shared, env);
        let gives_up = shared.phase == Phase::Faults && env.now > *heard_at + env.swarm.load.patience_us;
        let hangs_up = gives_up || matches!(session.stage, Stage::Closed | Stage::Broken);
        let requests = std::mem::take(&mut session.requests.0);
        with_service(base, place, |service, cx| service.receive(id, &requests, hangs_up, cx));
        *is_done = matches!(role, Role::Probe(_)) && session.stage == Stage::Closed;
        *slot = (!hangs_up).then_some((place, session));
    }

    fn check_drained(&mut self) {
        let nodes = &self.cluster.base.nodes;
        let latest = services(nodes).find(|service| service.applied() >= self.highest_applied);
        if latest.is_some_and(|service| self.world.is_drained(service.state()))
            && services(nodes).all(|service| service.member.is_idle())
        {
            self.world.shared.phase = Phase::Drained;
        }
    }
}

impl simulation::World for QueuesWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        let affected = match event {
            Event::Timer => return self.take_turn(),
            Event::Node { node, .. } => Some(node),
            Event::CheckRecovery if self.world.shared.phase == Phase::Draining => {
                self.check_drained();
                None
            }
            _ => None,
        };
        self.cluster.handle(event, &mut self.world);
        affected.into_iter().for_each(|place| self.observe(place));
        let Base { env, nodes } = &mut self.cluster.base;
        if let Some((_, detail)) = env.checks.failure.as_mut().filter(|(property, _)| property == "Liveness")
            && let Some(latest) = services(nodes).max_by_key(|service| service.applied())
        {
            detail.push_str(&self.world.describe(latest.state()));
        }
    }

    fn has_recovered(&self) -> bool {
        self.cluster.recovery.is_complete
    }

    fn check_history(&mut self) {
        let Base { env, nodes } = &mut self.cluster.base;
        let latest = services(nodes).max_by_key(|service| service.applied()).expect("a member is up");
        services(nodes).for_each(|service| service.compare_with_restored(env));
        self.world.check_history(latest.state(), env);
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
    }
}
