//! The settings of simulator runs with a virtual host (`--protocol queues`).

use quorate_protocol::Random;

use super::swarm::Swarm;
use crate::draw::one_of;

impl Swarm {
    /// Draws the settings of a run with a virtual host. `nodes` overrides the number of nodes.
    ///
    /// As with a cache, leaders must last for a while: a client needs several commits before it can work.
    pub(super) fn with_queues(mut random: Random, nodes: Option<usize>) -> Self {
        let mut swarm = Swarm::with_cache(random.fork(), nodes);
        swarm.chaos_us = random.between(2_000_000, 5_000_000);
        swarm.load.think_us = one_of(&mut random, &[20_000, 60_000, 150_000]);
        swarm
    }
}
