//! The options that identify a run: the seed, and the flags that override settings drawn from the seed.

use quorate_protocol::Random;

use super::files::Store;
use super::plan::Plan;
use super::swarm::Swarm;
use crate::draw::one_of;
use crate::plant::Plant;
use crate::protocol::{Protocol, Sites};

/// The options of a run. Equal options give equal runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub protocol: Protocol,
    /// The seed, which decides everything that the other options leave open.
    pub seed: u64,
    /// The number of replicas, or of sites of atomic commit; by default drawn from the seed.
    pub nodes: Option<usize>,
    /// In a world of atomic commit, this says whether each site is a single process or a replicated group. In
    /// the world of a service, it selects the consensus protocol of all groups. By default it is drawn
    /// from the seed.
    pub sites: Option<Sites>,
    /// The planted bug, if any.
    pub plant: Option<Plant>,
    /// Overrides for the settings that would otherwise be drawn from the seed.
    pub plan: Plan,
}

impl Options {
    /// Returns the command line that reproduces this run.
    pub fn command(&self) -> String {
        let nodes = self.nodes.map_or(String::new(), |nodes| format!(" --nodes {nodes}"));
        let plant = self.plant.map_or(String::new(), |plant| format!(" --plant {}", plant.name()));
        let protocol = match self.protocol == Protocol::default() {
            true => String::new(),
            false => format!(" --protocol {}", self.protocol.name()),
        };
        let sites = self.sites.map_or(String::new(), |sites| format!(" --groups {}", sites.name()));
        let plan = match self.protocol.has_files() {
            true => self.plan.flags_for_files(),
            false => self.plan.to_string(),
        };
        let flags = format!("--seed {}{protocol}{sites}{nodes}{plant}{plan}", self.seed);
        format!("cargo lab sim {flags}")
    }

    pub fn swarm(&self) -> Swarm {
        if self.protocol.has_files() {
            let mut swarm = Swarm::with_files(Random::new(self.seed).fork(), self.nodes);
            if self.protocol == Protocol::Topics {
                swarm.add_topics();
            }
            self.plan.apply(&mut swarm);
            swarm.restrict_to_files();
            return swarm;
        }
        let draw = match self.protocol {
            Protocol::Caches => Swarm::with_cache,
            Protocol::Queues => Swarm::with_queues,
            Protocol::Mirror => Swarm::with_mirrors,
            _ => Swarm::draw,
        };
        let mut swarm = draw(Random::new(self.seed).fork(), self.nodes);
        if self.protocol == Protocol::Chord {
            super::chord::adapt(&mut swarm, Random::new(!self.seed), self.nodes);
        }
        if let Some(sites) = self.sites() {
            swarm = swarm.with_sites(&mut Random::new(!self.seed).fork(), sites, self.nodes);
        }
        swarm.keyspaces = if self.plant.is_some_and(Plant::needs_keyspaces) { 3 } else { 0 };
        swarm.operations = if self.plant.is_some_and(Plant::needs_operations) { 30 } else { 0 };
        swarm.placement = if self.plant.is_some_and(Plant::needs_placement) { 20 } else { 0 };
        self.plan.apply(&mut swarm);
        if !Protocol::CONSENSUS.contains(&self.protocol) {
            swarm.keyspaces = 0;
            swarm.operations = 0;
            swarm.placement = 0;
        } else if swarm.operations > 0 {
            let nodes = self.nodes.or(self.plant.is_some_and(Plant::needs_observers).then_some(8));
            swarm = Swarm::with_operations(Random::new(!self.seed), swarm.operations, nodes);
            self.plan.apply(&mut swarm);
        } else if swarm.keyspaces > 0 || swarm.sickness > 0 {
            let keyspaces = if swarm.keyspaces > 0 { swarm.keyspaces } else { 3 };
            swarm = Swarm::with_keyspaces(Random::new(!self.seed), keyspaces, self.nodes);
            swarm.sickness = if self.plant.is_some_and(Plant::needs_sickness) { 3 } else { 0 };
            self.plan.apply(&mut swarm);
        }
        if !self.consensus().has_flexible_quorums() || self.sites() == Some(Sites::Processes) {
            swarm.write_quorum = 0;
        }
        swarm.files = Store::default();
        swarm
    }

    /// Returns what the sites consist of, or `None` if the protocol is not an atomic commit protocol.
    pub fn sites(&self) -> Option<Sites> {
        let drawn = || Sites::draw(&mut Random::new(!self.seed));
        self.protocol.is_atomic().then(|| self.sites.unwrap_or_else(drawn))
    }

    /// Returns the consensus protocol that replicates each group.
    pub fn consensus(&self) -> Protocol {
        match self.protocol {
            Protocol::Files | Protocol::Topics | Protocol::Caches | Protocol::Queues => {
                let drawn = || one_of(&mut Random::new(!self.seed), &Protocol::CONSENSUS);
                self.sites.map_or_else(drawn, Sites::consensus)
            }
            protocol => self.sites().map_or(protocol, Sites::consensus),
        }
    }

    /// Returns the source of randomness for everything that happens during the run.
    pub fn random(&self) -> Random {
        let mut random = Random::new(self.plan.random_seed(self.seed));
        // Skip the first fork of the generator: the run's settings are drawn from that fork.
        random.fork();
        random
    }
}
