//! Joins the caches and their clients to a cluster of simulated nodes.

use quorate_group::FIRST_GROUP;
use quorate_sim_base::base::event::{Event, NodeEvent};
use quorate_sim_base::base::{Base, SimNode, simulation};
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::story::trace::Trace;
use quorate_sim_nodes::node::Node;
use quorate_sim_nodes::node::service::Cx;
use quorate_sim_nodes::world::cluster::Cluster;

use crate::journal::JournalService;
use crate::world::World;

/// The simulated world of a cache, which `--protocol caches` selects.
pub struct CachesWorld {
    cluster: Cluster,
    world: World,
}

impl CachesWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut cluster = Cluster::new(options, trace);
        for node in &mut cluster.base.nodes {
            node.first_service = Some(JournalService::boxed);
        }
        let world = World::new(&mut cluster.base.env);
        cluster.start();
        CachesWorld { cluster, world }
    }

    fn with_journal(&mut self, place: usize, act: &mut dyn FnMut(&mut JournalService, &mut Cx<'_>)) {
        let Base { env, nodes } = &mut self.cluster.base;
        nodes[place].operate(env, |host, env| {
            host.with(FIRST_GROUP, env, |replica, cx| act(replica.service_mut().expect("a journal"), cx));
        });
    }

    /// Tells `self.world` whether node `place` is up, and passes on the notices of that node's journal.
    fn observe(&mut self, place: usize) {
        let mut notices = Vec::new();
        self.with_journal(place, &mut |journal, _| notices = std::mem::take(&mut journal.notices));
        let Base { env, nodes } = &mut self.cluster.base;
        let node = &mut nodes[place];
        self.world.set_life(place, node.is_up().then_some(node.life), env);
        for notice in notices {
            self.world.on_notice(place, notice, node.stall(), env);
        }
    }

    fn on_timer(&mut self) {
        let Base { env, nodes } = &mut self.cluster.base;
        let Some(place) = self.world.on_timer(env) else { return };
        let mut outputs = self.world.run(place, nodes[place].stall().paused_until, env);
        if !outputs.is_empty() {
            // A core with read leases must first get the ticks that it has missed, as it does with any event.
            if env.swarm.lease_drift.is_some() {
                nodes[place].handle(NodeEvent::Apply, env);
            }
            self.with_journal(place, &mut |journal, cx| {
                outputs.drain(..).for_each(|it| journal.serve(it, cx))
            });
            self.observe(place);
        }
    }
}

impl simulation::World for CachesWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        let affected = match event {
            Event::Timer => return self.on_timer(),
            Event::Node { node, .. } => node..node + 1,
            _ => 0..self.cluster.base.nodes.len(),
        };
        self.cluster.handle(event, &mut self.world);
        affected.for_each(|place| self.observe(place));
    }

    fn has_recovered(&self) -> bool {
        self.cluster.recovery.is_complete
    }

    fn check_history(&mut self) {
        let Base { env, nodes } = &mut self.cluster.base;
        self.world.check_history(env);
        for host in nodes.iter().filter_map(Node::host) {
            self.world.check_replica(host.process.place, host.first().service().expect("a journal"), env);
        }
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
    }
}
