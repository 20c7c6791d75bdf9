//! The settings of simulator runs with a cache (`--protocol caches`).

use quorate_protocol::Random;

use super::swarm::{QueueLimits, Swarm};
use crate::draw::one_of;
use crate::faults::FaultClass;

impl Swarm {
    /// Draws the settings of a run with a cache. `nodes` overrides the number of nodes.
    pub(super) fn with_cache(mut random: Random, nodes: Option<usize>) -> Self {
        let mut drawn = std::iter::repeat_with(|| Swarm::draw(random.fork(), nodes));
        let mut swarm = drawn
            .find(|swarm| swarm.stretch() == 1 && swarm.election_ticks <= 20)
            .expect("many runs are such");
        swarm.chaos_us = random.between(3_000_000, 6_000_000);
        swarm.segment_bytes = 64 << 10;
        swarm.max_message_bytes *= 8;
        // Make the queues large enough to refuse no proposal. A cache waits for seconds before it retries a
        // refused proposal, which is too slow for the recovery phase.
        swarm.limits = QueueLimits { patience_tenths: swarm.limits.patience_tenths, ..QueueLimits::ample() };
        swarm.load.clients += 1;
        swarm.load.think_us = one_of(&mut random, &[30_000, 80_000, 150_000]);
        swarm.load.patience_us = one_of(&mut random, &[200_000, 600_000, 2_000_000]);
        swarm.load.leases = false;
        // A new leader cannot serve until its predecessor's lease has ended. So delay the faults, to let
        // leaders survive longer than in other runs.
        let faults = &mut swarm.faults;
        if faults.every_us > 0 {
            faults.every_us += 200_000;
            faults.strike_within_us += one_of(&mut random, &[0, 400_000, 800_000]);
            faults.set(FaultClass::Transfer, faults.level(FaultClass::Transfer) + random.below(3));
        }
        swarm
    }
}
