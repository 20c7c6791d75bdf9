//! How long sites of atomic commit are in doubt: from their Yes vote until they know the decision.
//!
//! A site in doubt holds locks, so this time measures how long a crash blocks the other sites. It depends on
//! which site crashes and when, and it is where two-phase and three-phase commit differ.

use std::fmt;
use std::ops::AddAssign;

/// The crash that kept a site in doubt. If several variants apply, the one that is declared last counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DoubtCause {
    NoCrash,
    /// The leader of the coordinating site crashed, and some site had recorded the decision.
    CrashAfterDecision,
    /// The leader of the coordinating site crashed, and no site had recorded the decision.
    CrashBeforeDecision,
    /// The site that is in doubt lost its own leader in a crash.
    OwnCrash,
}

impl DoubtCause {
    pub const ALL: [DoubtCause; 4] = [
        DoubtCause::NoCrash,
        DoubtCause::CrashAfterDecision,
        DoubtCause::CrashBeforeDecision,
        DoubtCause::OwnCrash,
    ];

    pub fn name(self) -> &'static str {
        match self {
            DoubtCause::NoCrash => "no crash",
            DoubtCause::CrashAfterDecision => "coordinator, after the decision",
            DoubtCause::CrashBeforeDecision => "coordinator, before the decision",
            DoubtCause::OwnCrash => "the participant itself",
        }
    }
}

/// The number of periods that sites spent in doubt, and their total and longest duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubt {
    pub count: u64,
    pub sum_us: u64,
    pub most_us: u64,
}

impl Doubt {
    pub fn mean_us(&self) -> u64 {
        self.sum_us / self.count.max(1)
    }
}

impl AddAssign<&Doubt> for Doubt {
    fn add_assign(&mut self, other: &Doubt) {
        self.count += other.count;
        self.sum_us += other.sum_us;
        self.most_us = self.most_us.max(other.most_us);
    }
}

/// Prints the durations in milliseconds.
impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mean, most) = (self.mean_us() as f64 / 1000.0, self.most_us as f64 / 1000.0);
        write!(f, "{} times, mean {mean:.1} ms, at most {most:.1} ms", self.count)
    }
}

/// Statistics of the periods that sites spent in doubt, in one or in many runs, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubts {
    by: [Doubt; DoubtCause::ALL.len()],
    /// The longest time that a site stayed in doubt after the faults had ended. Only sites that were already
    /// in doubt when the faults ended are counted.
    pub healed_us: u64,
    /// Sites that had voted Yes and still did not know the decision at the end of the run.
    pub open: u64,
}

impl Doubts {
    pub fn ended(&mut self, cause: DoubtCause, lasted_us: u64) {
        self.by[cause as usize] += &Doubt { count: 1, sum_us: lasted_us, most_us: lasted_us };
    }

    pub fn of(&self, cause: DoubtCause) -> Doubt {
        self.by[cause as usize]
    }

    pub fn all(&self) -> Doubt {
        let mut all = Doubt::default();
        self.by.iter().for_each(|doubt| all += doubt);
        all
    }
}

impl AddAssign<&Doubts> for Doubts {
    fn add_assign(&mut self, other: &Doubts) {
        self.by.iter_mut().zip(&other.by).for_each(|(sum, more)| *sum += more);
        self.healed_us = self.healed_us.max(other.healed_us);
        self.open += other.open;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_keep_the_longest_doubt() {
        let mut doubts = Doubts::default();
        doubts.ended(DoubtCause::NoCrash, 1_000);
        doubts.ended(DoubtCause::OwnCrash, 5_000);
        let mut sum = doubts;
        sum += &doubts;
        assert_eq!(sum.all(), Doubt { count: 4, sum_us: 12_000, most_us: 5_000 });
        assert_eq!(sum.of(DoubtCause::OwnCrash).to_string(), "2 times, mean 5.0 ms, at most 5.0 ms");
        assert_eq!(sum.of(DoubtCause::CrashBeforeDecision).count, 0);
    }
}
