//! The settings of simulator runs with a ring of mirrors (`--protocol mirror`).

use quorate_protocol::Random;

use super::swarm::{Swarm, Timing};
use crate::draw::{intensity, one_of};
use crate::faults::{FaultClass, Faults};

/// The fault classes of runs with mirrors. Each tuple has a class, the percentage of runs that enable it, and
/// its maximum strength.
const CLASSES: [(FaultClass, u64, u64); 28] = [
    (FaultClass::Loss, 40, 200),
    (FaultClass::Duplicates, 30, 100),
    (FaultClass::Corrupt, 25, 400),
    (FaultClass::Power, 30, 100),
    (FaultClass::Stall, 40, 40),
    (FaultClass::SmallCache, 40, 100),
    (FaultClass::Vanish, 40, 40),
    (FaultClass::Crash, 60, 10),
    (FaultClass::CrashLoop, 15, 2),
    (FaultClass::Blackout, 10, 1),
    (FaultClass::Change, 25, 4),
    (FaultClass::Pause, 35, 5),
    (FaultClass::SlowNode, 15, 3),
    (FaultClass::Partition, 50, 6),
    (FaultClass::OneWay, 20, 3),
    (FaultClass::Flap, 15, 3),
    (FaultClass::Reset, 20, 6),
    (FaultClass::SlowLink, 25, 4),
    (FaultClass::SlowUpload, 30, 4),
    (FaultClass::BitFlip, 30, 10),
    (FaultClass::DiskFull, 25, 4),
    (FaultClass::Wipe, 15, 2),
    (FaultClass::Jump, 15, 3),
    (FaultClass::WrongClock, 30, 3),
    (FaultClass::Replace, 40, 10),
    (FaultClass::Throttle, 30, 4),
    (FaultClass::Revoke, 30, 8),
    (FaultClass::WrongBytes, 30, 4),
];

impl Swarm {
    /// Draws the settings of a run with mirrors. `nodes` overrides their number.
    pub(super) fn with_mirrors(mut random: Random, nodes: Option<usize>) -> Self {
        let drawn = one_of(&mut random, &[1, 2, 3, 3, 4, 4, 5, 5, 6, 7, 9]);
        let mut swarm = Swarm::draw(random.fork(), nodes.or(Some(drawn)));
        let random = &mut random;
        swarm.tick_us = 100_000;
        swarm.chaos_us = random.between(15_000_000, 45_000_000);
        // Mirrors hold no elections, but the nemesis derives the duration of faults from the election
        // timeout.
        swarm.election_ticks = one_of(random, &[4, 10, 25]);
        swarm.mixed = false;
        swarm.skew = false;
        swarm.load.clients = random.between(3, 11) as usize;
        swarm.load.think_us = one_of(random, &[1_000_000, 2_000_000, 4_000_000]);
        swarm.load.read_percent = one_of(random, &[30, 70, 100]);
        swarm.load.watchers = 0;
        swarm.timing = Timing { network_us: (100, one_of(random, &[500, 5_000, 20_000])), ..Timing::quick() };
        swarm.faults = Faults::default();
        if random.percent(10) {
            return swarm;
        }
        swarm.timing.fifo = random.percent(40);
        swarm.timing.tail_percent = intensity(random, 30, 15);
        swarm.timing.tail_us = one_of(random, &[200_000, 1_000_000, 3_000_000]);
        swarm.faults.every_us = one_of(random, &[300_000, 1_000_000, 3_000_000]);
        swarm.faults.down_us = one_of(random, &[100_000, 3_000_000, 20_000_000]);
        for (class, percent, most) in CLASSES {
            swarm.faults.set(class, intensity(random, percent, most));
        }
        swarm
    }
}
