//! Decides whether the target cluster is close enough to the source cluster for `--switch`, and notices a
//! target that does not catch up.
//!
//! The source refuses writes while the last revisions are copied, so what matters is how long that takes. A
//! limit on their number alone would not do: a target that keeps up with 5,000 writes per second, 20 ms
//! later, is always 100 revisions behind.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A lag of this many revisions is always small.
const FEW_REVISIONS: i64 = 64;

/// A lag of more revisions is small if copying them is expected to take at most this long.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The period over which rates are measured.
pub(super) const PERIOD: Duration = Duration::from_secs(5);

/// A target that takes no revision for this long is not merely slow.
const STALL_TIME: Duration = Duration::from_secs(2);

/// A longer gap between two samples is an outage, across which no rate is measured.
const MAX_GAP: Duration = Duration::from_secs(2);

/// The revisions of both clusters at one time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) source: i64,
    pub(super) target: i64,
}

impl Sample {
    pub(super) fn now(source: i64, target: i64) -> Sample {
        Sample { at: Instant::now(), source, target }
    }

    pub(super) fn behind(&self) -> i64 {
        (self.source - self.target).max(0)
    }
}

/// Revisions per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Rates {
    pub(super) source: f64,
    pub(super) target: f64,
}

pub(super) struct Lag {
    latest: Sample,
    /// The earlier samples, oldest first. At most one of them is older than [`PERIOD`].
    earlier: VecDeque<Sample>,
}

impl Lag {
    pub(super) fn new(first: Sample) -> Lag {
        Lag { latest: first, earlier: VecDeque::new() }
    }

    pub(super) fn observe(&mut self, sample: Sample) {
        let previous = std::mem::replace(&mut self.latest, sample);
        if self.age(&previous) > MAX_GAP {
            return self.earlier.clear();
        }
        self.earlier.push_back(previous);
        while self.earlier.get(1).is_some_and(|second| self.age(second) >= PERIOD) {
            self.earlier.pop_front();
        }
    }

    /// Returns true if the rest can be copied within a short pause, and waiting would not shorten it much.
    pub(super) fn is_small(&self) -> bool {
        let behind = self.latest.behind();
        let recent = self.earlier.iter().find(|sample| self.age(sample) <= MAX_PAUSE);
        behind <= FEW_REVISIONS
            || recent.is_some_and(|recent| {
                // Revisions differ in size, so the target's rate says little about an old backlog.
                let lacks_only_new_revisions = self.latest.target >= recent.source;
                let is_fast_enough = self.latest.target - recent.target >= behind;
                let has_halved = 2 * behind <= recent.behind();
                lacks_only_new_revisions && is_fast_enough && !has_halved
            })
    }

    /// Returns true if the lag is not small, and has not shrunk during a whole [`PERIOD`].
    pub(super) fn is_persistent(&self) -> bool {
        let Some(oldest) = self.earlier.front() else { return false };
        self.age(oldest) >= PERIOD && self.latest.behind() >= oldest.behind() && !self.is_small()
    }

    /// Returns true if the target has taken no revision for [`STALL_TIME`].
    pub(super) fn is_stalled(&self) -> bool {
        let is_unchanged = |sample: &&Sample| sample.target == self.latest.target;
        self.earlier.iter().find(is_unchanged).is_some_and(|since| self.age(since) >= STALL_TIME)
    }

    pub(super) fn rates(&self) -> Rates {
        let oldest = self.earlier.front().unwrap_or(&self.latest);
        let seconds = self.age(oldest).as_secs_f64().max(0.001);
        Rates {
            source: (self.latest.source - oldest.source) as f64 / seconds,
            target: (self.latest.target - oldest.target) as f64 / seconds,
        }
    }

    fn age(&self, sample: &Sample) -> Duration {
        self.latest.at.saturating_duration_since(sample.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples two clusters five times a second. Their revisions are functions of the time in milliseconds.
    fn after(millis: i64, source: impl Fn(i64) -> i64, target: impl Fn(i64) -> i64) -> Lag {
        let start = Instant::now();
        let sample = |time: i64| Sample {
            at: start + Duration::from_millis(time as u64),
            source: source(time),
            target: target(time),
        };
        let mut lag = Lag::new(sample(0));
        (200..=millis).step_by(200).for_each(|time| lag.observe(sample(time)));
        lag
    }

    #[test]
    fn a_few_revisions_are_a_small_lag_at_once() {
        assert!(after(0, |_| 64, |_| 0).is_small());
        assert!(!after(0, |_| 65, |_| 0).is_small());
    }

    #[test]
    fn a_target_that_keeps_up_with_a_busy_source_has_a_small_lag() {
        let delayed = |delay: i64| after(6000, |time| 5 * (time + delay), |time| 5 * time);
        assert!(delayed(100).is_small() && !delayed(100).is_persistent());
        assert!(delayed(1000).is_small());
        assert!(!delayed(1100).is_small() && delayed(1100).is_persistent());
    }

    #[test]
    fn a_backlog_that_is_shrinking_is_waited_for() {
        assert!(!after(6000, |_| 30_100, |time| 5 * time).is_small());
        assert!(!after(6000, |time| 24_500 + time, |time| 5 * time).is_small());
        assert!(!after(6000, |_| 1_000_000, |time| 5 * time).is_persistent());
    }

    #[test]
    fn an_old_backlog_is_waited_for_although_the_target_is_fast() {
        // In the last second the target has copied 2,000 revisions, and the lag has fallen to 1,900.
        assert!(!after(6000, |time| 7900 + time, |time| 2 * time).is_small());
    }

    #[test]
    fn a_hung_target_is_told_from_a_slow_one() {
        assert!(after(6000, |time| time, |time| time.min(3000)).is_stalled());
        assert!(!after(6000, |time| time, |time| time / 1000).is_stalled());
    }

    #[test]
    fn an_outage_is_not_taken_for_a_slow_target() {
        let mut lag = after(6000, |time| time, |time| time);
        lag.observe(Sample { at: lag.latest.at + 2 * PERIOD, source: 16_000, target: 6000 });
        assert!(!lag.is_persistent() && !lag.is_small());
    }

    #[test]
    fn a_burst_that_the_target_cannot_copy_in_a_second_is_waited_for() {
        assert!(!after(6000, |time| if time < 6000 { time } else { 8000 }, |time| time).is_small());
    }

    #[test]
    fn a_slower_target_is_noticed_after_one_period() {
        assert!(!after(4800, |time| 2 * time, |time| time).is_persistent());
        let lag = after(60_000, |time| 2 * time, |time| time);
        assert!(lag.is_persistent());
        assert_eq!(lag.rates(), Rates { source: 2000.0, target: 1000.0 });
        assert_eq!(lag.earlier.len(), 25);
    }
}
