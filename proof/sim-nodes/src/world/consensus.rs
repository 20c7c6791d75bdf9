//! The world of a consensus protocol: one group of replicas that serves a store.

use super::cluster::Cluster;
use crate::base::Base;
use crate::base::event::Event;
use crate::base::simulation::World;
use crate::load::StoreLoad;
use crate::load::clients::Clients;
use crate::load::watchers::Watchers;
use crate::node::Node;
use crate::settings::options::Options;
use crate::story::trace::Trace;

/// A simulated group of replicas that runs a consensus protocol; see the [module](self).
pub struct ConsensusWorld {
    cluster: Cluster,
    load: StoreLoad,
}

impl ConsensusWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut cluster = Cluster::new(options, trace);
        let env = &mut cluster.base.env;
        let clients = Clients::new(env.swarm.load.clients, env);
        let watchers = Watchers::new(env);
        cluster.start();
        ConsensusWorld { cluster, load: StoreLoad { clients, watchers } }
    }
}

impl World for ConsensusWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Client(event) => self.load.clients.handle(event, &mut self.cluster.base.env),
            Event::Watcher(event) => self.load.watchers.handle(event, &mut self.cluster.base.env),
            event => self.cluster.handle(event, &mut self.load),
        }
    }

    fn has_recovered(&self) -> bool {
        self.cluster.recovery.is_complete
    }

    fn check_history(&mut self) {
        let env = &mut self.cluster.base.env;
        std::mem::take(&mut self.load.watchers).finish(env);
        env.checks.check_history();
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
    }
}
