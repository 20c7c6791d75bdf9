//! How often each fault occurs in a run.

use quorate_protocol::Random;

use super::{Chance, FaultClass, Group};
use crate::draw::{intensity, one_of};

/// [`Faults::draw`] draws the probabilities of these fault classes first, in this order, and some of them by
/// special rules. It draws the probabilities of all other classes afterwards.
const DRAWN: [FaultClass; 11] = [
    FaultClass::Loss,
    FaultClass::Duplicates,
    FaultClass::Corrupt,
    FaultClass::Strike,
    FaultClass::CrashAfterSync,
    FaultClass::CrashAfterPromise,
    FaultClass::CrashInInstall,
    FaultClass::CrashInRecovery,
    FaultClass::CrashAfterReadIndex,
    FaultClass::Power,
    FaultClass::Answers,
];

/// The actions of the nemesis (the fault injector) to which elections and replication are most sensitive.
/// Half of the runs draw their actions only from this list.
const BASIC: [FaultClass; 9] = [
    FaultClass::Crash,
    FaultClass::Blackout,
    FaultClass::Pause,
    FaultClass::Partition,
    FaultClass::OneWay,
    FaultClass::Isolate,
    FaultClass::Reset,
    FaultClass::Change,
    FaultClass::Transfer,
];

/// The faults that can make clocks drift apart by more than lease reads tolerate.
const UNBOUNDED_CLOCKS: [FaultClass; 3] = [FaultClass::Rate, FaultClass::Jump, FaultClass::Freeze];

#[derive(Clone, Debug)]
pub struct Faults {
    /// The level (weight or probability) of each [`FaultClass`].
    levels: [u64; FaultClass::ALL.len()],
    /// The mean time between two actions of the nemesis (the fault injector); 0 for no actions.
    pub every_us: u64,
    /// The longest delay between an election and a fault that is aimed at the new leader.
    pub strike_within_us: u64,
    /// The longest time that a crashed node stays down. The shortest is a millisecond.
    pub down_us: u64,
}

/// By default, no faults are injected.
impl Default for Faults {
    fn default() -> Self {
        Faults { levels: [0; FaultClass::ALL.len()], every_us: 0, strike_within_us: 0, down_us: 0 }
    }
}

fn draw(class: FaultClass, random: &mut Random) -> u64 {
    let chance = class.chance().filter(|_| !matches!(class.group(), Group::Files | Group::Mirror));
    chance.map_or(0, |Chance { percent, most }| intensity(random, percent, most))
}

impl Faults {
    /// Draws the faults of a run. If `leases` is true, reads rely on clocks, so no faults are drawn that
    /// would make the clocks exceed their drift bound.
    ///
    /// `timeout_us` is the election timeout, and `message_us` is the maximum latency of a message.
    pub fn draw(random: &mut Random, timeout_us: u64, message_us: u64, leases: bool) -> Self {
        // If `storm` is true, one leader after another fails soon after its election, so logs diverge.
        let storm = random.percent(35);
        // With `amnesia`, voters crash as soon as they have voted, and restart while the election for the
        // same term is still going on.
        let amnesia = random.percent(20);
        let mut faults = Faults::default();
        for class in [FaultClass::Loss, FaultClass::Duplicates, FaultClass::Corrupt] {
            faults.set(class, draw(class, random));
        }
        faults.every_us = random.between(timeout_us / 2, 8 * timeout_us);
        faults.draw_actions(random, leases);
        let strike = if storm { random.between(50, 96) } else { draw(FaultClass::Strike, random) };
        faults.set(FaultClass::Strike, strike);
        faults.strike_within_us = if storm { 4 * message_us } else { timeout_us };
        faults.set(FaultClass::CrashAfterSync, draw(FaultClass::CrashAfterSync, random));
        let promise =
            if amnesia { random.between(30, 90) } else { draw(FaultClass::CrashAfterPromise, random) };
        faults.set(FaultClass::CrashAfterPromise, promise);
        for class in
            [FaultClass::CrashInInstall, FaultClass::CrashInRecovery, FaultClass::CrashAfterReadIndex]
        {
            faults.set(class, draw(class, random));
        }
        faults.down_us = match (amnesia, storm) {
            (true, _) => 4_000,
            (_, true) => one_of(random, &[5_000, 20_000, timeout_us]),
            _ => one_of(random, &[20_000, timeout_us, 4 * timeout_us, 2_000_000]),
        };
        faults.set(FaultClass::Power, one_of(random, &[0, 50, 100, 100]));
        faults.set(FaultClass::Answers, draw(FaultClass::Answers, random));
        for class in FaultClass::RATES.iter().filter(|class| !DRAWN.contains(class)) {
            faults.set(*class, draw(*class, random));
        }
        faults
    }

    fn draw_actions(&mut self, random: &mut Random, leases: bool) {
        let basic = random.percent(50);
        for class in FaultClass::ACTIONS {
            let level = draw(*class, random);
            let excluded = leases && UNBOUNDED_CLOCKS.contains(class) || basic && !BASIC.contains(class);
            if !excluded {
                self.set(*class, level);
            }
        }
        self.set(FaultClass::Depose, 0);
        if leases {
            // Reads under a leader's lease are at risk when a leader is cut off without noticing, or
            // transfers its leadership.
            self.set(FaultClass::Isolate, self.level(FaultClass::Isolate) + 6);
            self.set(FaultClass::Depose, random.between(1, 8));
            self.set(FaultClass::Transfer, self.level(FaultClass::Transfer) + 2);
        }
    }

    /// Returns the level of a fault class, or 0 if the run does not have that class. Some classes are
    /// actions, among which the nemesis (the fault injector) chooses; their level is a weight. For the other
    /// classes, the level is the probability of the fault.
    pub fn level(&self, class: FaultClass) -> u64 {
        self.levels[class as usize]
    }

    pub fn set(&mut self, class: FaultClass, level: u64) {
        self.levels[class as usize] = level;
    }

    /// Returns true if clocks can jump or freeze in this run.
    pub fn has_clock_jumps(&self) -> bool {
        self.level(FaultClass::Jump) + self.level(FaultClass::Freeze) > 0
    }

    /// Chooses the class of the next fault to inject, by weight. `below` draws a number below its argument.
    pub fn choose(&self, below: impl FnOnce(u64) -> u64) -> Option<FaultClass> {
        let total: u64 = FaultClass::ACTIONS.iter().map(|class| self.level(*class)).sum();
        if total == 0 {
            return None;
        }
        let mut drawn = below(total);
        FaultClass::ACTIONS.iter().copied().find(|class| {
            let level = self.level(*class);
            let chosen = drawn < level;
            drawn = drawn.saturating_sub(level);
            chosen
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_chosen_by_weight() {
        let mut faults = Faults::default();
        faults.set(FaultClass::Pause, 2);
        faults.set(FaultClass::Reset, 1);
        let chosen: Vec<FaultClass> = (0..3).filter_map(|drawn| faults.choose(|_| drawn)).collect();
        assert_eq!(chosen, [FaultClass::Pause, FaultClass::Pause, FaultClass::Reset]);
        assert!(Faults::default().choose(|_| 0).is_none());
    }

    #[test]
    fn clocks_keep_to_their_bound_where_leases_rely_on_it() {
        for seed in 0..100 {
            let faults = Faults::draw(&mut Random::new(seed), 100_000, 1_000, true);
            assert!(UNBOUNDED_CLOCKS.iter().all(|class| faults.level(*class) == 0));
        }
    }
}
