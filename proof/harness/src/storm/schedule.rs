//! The faults of a storm (the test that inflicts faults on real processes), and their durations. Both depend
//! only on the seed: on a busy machine the storm takes longer, but no fault is left out.
//!
//! Fault classes come in rounds: every class once, in a new random order each round. A fault lasts up to a
//! few seconds; then everything is healed, and a pause of similar length follows. One fault in four is
//! accompanied by a slow or delayed link.

use std::time::Duration;

use quorate_protocol::Random;

/// The ranges of the duration of a fault and of the pause after it, in milliseconds. A run shorter than
/// [`LONG`] uses a third of these durations, so that it has time for every fault class.
const LASTS_MS: (u64, u64) = (800, 4_500);
const CALM_MS: (u64, u64) = (500, 3_500);
/// How long a disk stays full: long enough for a checkpoint to fall into that time.
const FULL_MS: u64 = 7_000;
const LONG: Duration = Duration::from_secs(120);

/// The fault classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    KillLeader,
    KillFollower,
    KillTwo,
    KillAll,
    CrashLoop,
    PauseLeader,
    PauseFollower,
    PauseTwo,
    IsolateLeader,
    IsolateFollower,
    LeaderMute,
    LeaderDeaf,
    OneWay,
    Delay,
    Slow,
    Flap,
    DiskFull,
}

/// All classes, with their names in reports.
const CLASSES: [(Class, &str); 17] = [
    (Class::KillLeader, "kill the leader"),
    (Class::KillFollower, "kill a follower"),
    (Class::KillTwo, "kill two"),
    (Class::KillAll, "kill all"),
    (Class::CrashLoop, "crash loop"),
    (Class::PauseLeader, "stop the leader"),
    (Class::PauseFollower, "stop a follower"),
    (Class::PauseTwo, "stop two"),
    (Class::IsolateLeader, "cut off the leader"),
    (Class::IsolateFollower, "cut off a follower"),
    (Class::LeaderMute, "leader unheard"),
    (Class::LeaderDeaf, "leader hears nobody"),
    (Class::OneWay, "one link cut"),
    (Class::Delay, "late links"),
    (Class::Slow, "slow links"),
    (Class::Flap, "flapping links"),
    (Class::DiskFull, "disk full"),
];

impl Class {
    pub fn name(self) -> &'static str {
        CLASSES.into_iter().find(|(listed, _)| *listed == self).expect("all are listed").1
    }
}

/// One step of the fault schedule: faults that begin together and last `lasts_ms`, then `calm_ms` without
/// any.
#[derive(Debug)]
pub struct Step {
    pub classes: Vec<Class>,
    pub lasts_ms: u64,
    pub calm_ms: u64,
}

/// Draws steps that add up to `duration`. `has_disk` is true if there is a disk that can be filled.
pub fn draw(random: &mut Random, duration: Duration, has_disk: bool) -> Vec<Step> {
    let hurry = if duration < LONG { 3 } else { 1 };
    let (mut steps, mut left, mut planned) = (Vec::new(), Vec::new(), Duration::ZERO);
    while planned < duration {
        if left.is_empty() {
            left.extend(CLASSES.map(|(class, _)| class));
            left.retain(|class| has_disk || *class != Class::DiskFull);
        }
        let mut classes = vec![left.swap_remove(random.below(left.len() as u64) as usize)];
        let lasts_ms = match classes[0] {
            Class::DiskFull => FULL_MS,
            _ => random.between(LASTS_MS.0, LASTS_MS.1) / hurry,
        };
        if random.percent(25) {
            classes.push(if random.percent(50) { Class::Delay } else { Class::Slow });
        }
        let calm_ms = random.between(CALM_MS.0, CALM_MS.1) / hurry;
        planned += Duration::from_millis(lasts_ms + calm_ms);
        steps.push(Step { classes, lasts_ms, calm_ms });
    }
    steps
}
