//! The settings that only runs of Chord have. A run is *gentle* if it keeps to the assumptions of Zave's
//! theorem on the correctness of Chord, and *rough* otherwise.

use quorate_protocol::Random;

use super::swarm::{FASTEST_PERMILLE, Ring, Swarm, Timing};
use crate::draw::one_of;
use crate::faults::{FaultClass, Faults};

/// Fault classes that violate the assumptions of Zave's correctness theorem for Chord. They occur only in the
/// so-called *rough* runs, which do not check the theorem's invariant.
const ROUGH: [FaultClass; 6] = [
    FaultClass::Partition,
    FaultClass::OneWay,
    FaultClass::Isolate,
    FaultClass::Flap,
    FaultClass::CrashLoop,
    FaultClass::Jump,
];

/// Fault classes that keep to the assumptions of Zave's correctness proof for Chord, so any run may have
/// them.
const GENTLE: [FaultClass; 8] = [
    FaultClass::Crash,
    FaultClass::Change,
    FaultClass::Pause,
    FaultClass::SlowLink,
    FaultClass::SlowNode,
    FaultClass::UnknownMessage,
    FaultClass::Rate,
    FaultClass::Freeze,
];

/// Adapts the settings to Chord; `nodes` overrides the number of nodes.
pub fn adapt(swarm: &mut Swarm, mut random: Random, nodes: Option<usize>) {
    let random = &mut random;
    let ring = Ring { successors: one_of(random, &[1, 1, 2, 3]), gentle: random.percent(70) };
    // A ring of fewer than r + 2 nodes cannot lose a member, where r is the length of a successor list.
    let drawn = random.between(6, 13) as usize;
    swarm.nodes = nodes.unwrap_or(drawn).max(ring.successors + 2);
    // Chord has no elections, but `election_ticks` still matters: the duration of faults is derived from it,
    // and so is the request timeout.
    (swarm.election_ticks, swarm.mixed, swarm.lease_drift, swarm.catch_up) =
        (one_of(random, &[4, 6]), false, None, false);
    let timeout_us = u64::from(swarm.election_ticks) * swarm.tick_us;
    swarm.timing = Timing::draw(random, timeout_us);
    swarm.chaos_us = swarm.tick_us * random.between(1_000, 3_000);
    let mut faults = Faults::default();
    let copy = |faults: &mut Faults, class| faults.set(class, swarm.faults.level(class));
    copy(&mut faults, FaultClass::Duplicates);
    faults.every_us = swarm.tick_us * random.between(8, 80);
    faults.down_us = swarm.tick_us * one_of(random, &[2, 20, 200]);
    GENTLE.into_iter().for_each(|class| copy(&mut faults, class));
    // Chord runs mainly test members that crash or leave, so the weights of these classes are drawn anew.
    faults.set(FaultClass::Crash, random.between(2, 12));
    faults.set(FaultClass::Change, random.between(0, 8));
    if !ring.gentle {
        copy(&mut faults, FaultClass::Loss);
        copy(&mut faults, FaultClass::Corrupt);
        ROUGH.into_iter().for_each(|class| copy(&mut faults, class));
        // Only a quarter of the runs that are not `gentle` have crash loops. A crash loop is the hardest
        // fault for a ring: a node joins, becomes known and fails again.
        let again = if random.percent(25) { random.between(1, 5) } else { 0 };
        faults.set(FaultClass::CrashLoop, again);
    }
    swarm.ring = ring;
    let faultless = swarm.faults.every_us == 0;
    swarm.faults = if faultless { Faults::default() } else { faults };
}

/// Returns the timeout of a request in ticks, and the maximum number of times that the request is sent.
///
/// If `ring.gentle` is set, a request to a live node must never time out. So the timeout, even on the fastest
/// clock, exceeds the longest pauses of both ends plus the delays of slow links.
pub fn request_timeout(swarm: &Swarm) -> (u32, u32) {
    let election_us = swarm.election_us();
    let slowest_us = swarm.timing.network_us.1 + swarm.timing.tail_us + election_us + 1_000;
    let pause_us = 2 * election_us + 5 * swarm.tick_us;
    let ticks = |us: u64| (us * 1_000).div_ceil(swarm.tick_us * FASTEST_PERMILLE) as u32;
    match swarm.ring.gentle {
        true => (ticks(2 * slowest_us + 3 * pause_us), 1),
        false => (ticks(2 * swarm.timing.network_us.1) + 3, 3),
    }
}
