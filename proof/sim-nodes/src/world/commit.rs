//! The world of atomic commit: sites that coordinate transactions and take part in them.
//!
//! A site is a group of replicas with one log, or a single process, which is a group with one member. So
//! sites run on the same kind of simulated node as keyspaces do, and use the same code for the log, recovery,
//! snapshots and the simulated operator. The records of a site go through the log like any command, and its
//! state is part of checkpoints and snapshots.

use super::cluster::Cluster;
use crate::base::Base;
use crate::base::event::Event;
use crate::base::simulation::World;
use crate::load::transactions::TransactionClients;
use crate::node::Node;
use crate::node::ledger::LedgerService;
use crate::node::ledger::data::{BALANCE, KeyHistories};
use crate::settings::options::Options;
use crate::story::trace::Trace;

/// The simulated world in which sites run atomic commit. See the [module](self).
pub struct CommitWorld {
    cluster: Cluster,
    clients: TransactionClients,
}

impl CommitWorld {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut cluster = Cluster::new(options, trace);
        let env = &mut cluster.base.env;
        let clients = TransactionClients::new(env.swarm.load.clients, env);
        cluster.start();
        CommitWorld { cluster, clients }
    }
}

impl World for CommitWorld {
    type Node = Node;

    fn base(&mut self) -> &mut Base<Node> {
        &mut self.cluster.base
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Client(event) => self.clients.handle(event, &mut self.cluster.base.env),
            event => self.cluster.handle(event, &mut self.clients),
        }
    }

    fn has_recovered(&self) -> bool {
        self.cluster.recovery.is_complete
    }

    /// Compares the final state of the sites with what clients read. By now all replicas of a site have the
    /// same state.
    fn check_history(&mut self) {
        let (mut state, mut accounts) = (KeyHistories::new(), Vec::new());
        let groups = self.cluster.operators.len();
        for group in 0..groups {
            let site = self.cluster.hosts(group).find_map(|host| host.first().service::<LedgerService>());
            let Some(data) = site.map(|site| site.data()) else { continue };
            state.extend(data.all(&b"l"[..].into()));
            state.extend(data.all(&b"r"[..].into()));
            let last = |(_, versions): (_, Vec<i64>)| versions.last().copied();
            accounts.extend(data.all(&b"a"[..].into()).into_iter().filter_map(last));
        }
        let env = &mut self.cluster.base.env;
        let now = env.checks.next_timestamp();
        let verdict = env.commit_checks.check_history(now, state, accounts, BALANCE * groups as i64);
        env.checks.check(verdict);
    }

    fn complete_stats(&mut self) {
        self.cluster.complete_stats();
    }
}
