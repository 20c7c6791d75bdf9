//! The cluster's time, as one member computes it from the clocks of the cluster's voting members (*voters*).
//!
//! An object's age is the current time minus the timestamp of its write. The object expires prematurely if
//! the current time is overestimated, or if the timestamp is underestimated. So each of the two is computed
//! to err on its safe side:
//!
//! | time | is | so a minority of wrong clocks |
//! |---|---|---|
//! | the current time, for expiry | the latest time that a majority has reached | cannot make it too high |
//! | the timestamp of a write | the earliest time that a majority has not yet passed | cannot make it too low |
//!
//! Both are the median if the voters are odd in number and all answer. If two clocks differ and there is no
//! third clock to break the tie, writes get the later time and expiry the earlier, so objects expire late. A
//! lone member has only its own clock. Observers do not count: most members may be in one zone, and its
//! loss must not stop the time.
//!
//! Each voter's clock is stored as a *base*: the voter's time when this member's monotonic clock was zero.
//! The base plus the monotonic time is that voter's current time. So a timestamp can be computed without
//! asking the voters, and a jump of this member's wall clock does not affect the other voters' bases.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_group::Now;

/// Two clocks agree if they differ by at most this much. The tolerance exceeds the timeout for reading
/// another member's clock, so that a slow answer alone does not make a clock look wrong.
const TOLERANCE_MS: u64 = 5_000;

/// If more than this time has passed since the clocks of the cluster's voting members were read, a write
/// waits until the clocks are read again.
const MAX_AGE_MS: u64 = 60_000;

/// The clock of each member, stored as a *base*: the Unix time in ms that the clock showed when this member's
/// monotonic clock was 0.
pub type Bases = BTreeMap<u64, i64>;

pub fn base(wall_ms: u64, monotonic_ms: u64) -> i64 {
    wall_ms.cast_signed().saturating_sub(monotonic_ms.cast_signed())
}

pub fn own_base(now: Now) -> i64 {
    base(now.wall_us / 1000, now.monotonic_ms)
}

/// Returns true if this member was paused, or its clock jumped, while it read the clocks of the cluster's
/// voting members with a timeout of `timeout_ms`. It is then unknown how old the readings are.
pub fn is_interrupted(began: Now, ended: Now, timeout_ms: u64) -> bool {
    ended.monotonic_ms.abs_diff(began.monotonic_ms) > timeout_ms + TOLERANCE_MS
        || own_base(ended).abs_diff(own_base(began)) > TOLERANCE_MS
}

fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

fn ascending(bases: &Bases) -> Vec<i64> {
    let mut sorted: Vec<i64> = bases.values().copied().collect();
    sorted.sort_unstable();
    sorted
}

/// Returns true if the clocks of a majority of `voters` agree within `TOLERANCE_MS`. The remaining clocks
/// then cannot change the cluster's time.
pub fn is_decided(bases: &Bases, voters: usize) -> bool {
    let agree = |some: &[i64]| some[0].abs_diff(some[some.len() - 1]) <= TOLERANCE_MS;
    ascending(bases).windows(majority(voters)).any(agree)
}

/// Returns the base on which the clocks of a majority of `voters` agree, if there is one.
pub fn agreed(bases: &Bases, voters: usize) -> Option<i64> {
    ascending(bases).get(majority(voters) - 1).copied().filter(|_| is_decided(bases, voters))
}

/// Returns the latest time that the clocks of a majority of the cluster's `voters` voting members have
/// reached, expressed as a base (see `Bases`). Returns `None` if fewer than a majority of the clocks were
/// read.
pub fn reached(bases: &Bases, voters: usize) -> Option<i64> {
    ascending(bases).into_iter().nth_back(majority(voters) - 1)
}

/// The cluster's time at one moment, in microseconds since the Unix epoch. Both values are equal while a
/// majority of the clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTime {
    /// The timestamp for a write.
    pub stamp_us: u64,
    /// The current time for the purpose of expiry: deadlines are compared with this value.
    pub reached_us: u64,
}

/// One attempt to read the clocks of all voting members of the cluster.
#[derive(Clone, Copy, Debug)]
struct Round {
    ended: Now,
    has_majority: bool,
}

/// A member's knowledge of the clocks of the cluster's voting members.
#[derive(Debug, Default)]
pub struct Clocks {
    /// The last reading of the clock of each voting member of the cluster. A reading is kept while its member
    /// is down, because it can still break the tie between two other clocks that disagree.
    bases: Bases,
    voters: usize,
    last: Option<Round>,
    /// The voting members whose clocks differed from the cluster's time by more than `TOLERANCE_MS` when last
    /// read.
    far_off: BTreeSet<u64>,
    /// True if a service has asked for the [time](Self::time) since the clocks were last read in the
    /// background.
    pub is_wanted: bool,
}

/// A change in the clocks since they were last read, to be logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// This member's wall clock has jumped: it has advanced `by_ms` more than its monotonic clock.
    Jumped {
        by_ms: i64,
    },
    FarOff {
        member: u64,
        ahead_ms: i64,
    },
    Agrees {
        member: u64,
    },
}

impl Clocks {
    /// Records the result of one attempt to read the clocks of the cluster's voting members, which ends at
    /// `now`, and returns the changes worth logging.
    pub fn record(&mut self, voters: &[u64], read: &Bases, now: Now) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.jump_ms(now).map(|by_ms| Finding::Jumped { by_ms }));
        self.bases.extend(read);
        self.bases.retain(|member, _| voters.contains(member));
        self.far_off.retain(|member| voters.contains(member) || read.contains_key(member));
        self.voters = voters.len();
        let has_majority =
            read.keys().filter(|member| voters.contains(member)).count() >= majority(voters.len());
        self.last = Some(Round { ended: now, has_majority });
        let Some(agreed) = self.not_passed().filter(|_| has_majority) else { return findings };
        for (&member, base) in read {
            if base.abs_diff(agreed) <= TOLERANCE_MS {
                findings.extend(self.far_off.remove(&member).then_some(Finding::Agrees { member }));
            } else if self.far_off.insert(member) {
                findings.push(Finding::FarOff { member, ahead_ms: base.saturating_sub(agreed) });
            }
        }
        findings
    }

    /// Returns true if a majority answered when the clocks were last read, and no clock differed from the
    /// cluster's time by more than `TOLERANCE_MS`.
    pub fn is_calm(&self) -> bool {
        self.last.is_some_and(|last| last.has_majority) && self.far_off.is_empty()
    }

    /// Returns how far this member's clock is ahead of the cluster's time, or `None` until the clocks of a
    /// majority have been read.
    pub fn offset_ms(&self, now: Now) -> Option<i64> {
        Some(own_base(now).saturating_sub(self.not_passed()?))
    }

    /// Returns the timestamp for a write, or `None` if the clocks of the cluster's voting members must be
    /// read first. That is so if the readings are missing or too old, or if this member's clock has jumped
    /// since: the other clocks may have jumped too, or this machine may have been suspended.
    pub fn stamp_ms(&self, now: Now) -> Option<u64> {
        let is_recent = |last: &Round| now.monotonic_ms.abs_diff(last.ended.monotonic_ms) <= MAX_AGE_MS;
        let last = self.last.filter(|last| is_recent(last) && self.jump_ms(now).is_none())?;
        let (wall_ms, ahead_ms) = (now.wall_us / 1000, self.offset_ms(now)?);
        // Use this member's own clock if it is close to the cluster's time. Also use it if it is ahead and no
        // majority answered when the clocks were last read: the offset may then be outdated, and a timestamp
        // that is too late is harmless, since it only delays expiry.
        let is_own_used = ahead_ms.unsigned_abs() <= TOLERANCE_MS || (ahead_ms > 0 && !last.has_majority);
        Some(if is_own_used { wall_ms } else { wall_ms.saturating_sub_signed(ahead_ms) })
    }

    /// Returns the cluster's time according to the last readings of the clocks. Returns `None` whenever
    /// [`stamp_ms`](Self::stamp_ms) returns `None`.
    pub fn time(&self, now: Now) -> Option<ClusterTime> {
        let stamp_ms = self.stamp_ms(now)?;
        let reached_ms = now.monotonic_ms.saturating_add_signed(reached(&self.bases, self.voters)?);
        let is_disputed = stamp_ms.saturating_sub(reached_ms) > TOLERANCE_MS;
        let precise = |ms: u64| ms.saturating_mul(1000).saturating_add(now.wall_us % 1000);
        let reached_us = precise(if is_disputed { reached_ms } else { stamp_ms });
        Some(ClusterTime { stamp_us: precise(stamp_ms), reached_us })
    }

    /// Returns the earliest time that the clocks of a majority have not passed, expressed as a base (see
    /// `Bases`). Writes are stamped with this time.
    fn not_passed(&self) -> Option<i64> {
        ascending(&self.bases).get(majority(self.voters) - 1).copied()
    }

    fn jump_ms(&self, now: Now) -> Option<i64> {
        let by_ms = own_base(now).saturating_sub(own_base(self.last?.ended));
        (by_ms.unsigned_abs() > TOLERANCE_MS).then_some(by_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_of_an_observer_is_judged_but_does_not_count() {
        let now = Now { monotonic_ms: 0, wall_us: 900_000_000 };
        let mut clocks = Clocks::default();
        let mut record =
            |read: &[(u64, i64)]| clocks.record(&[1, 2, 3], &read.iter().copied().collect(), now);
        assert_eq!(record(&[(1, 0), (4, 900_000)]), []);
        let all = [(1, 0), (2, 0), (4, 900_000)];
        assert_eq!(record(&all), [Finding::FarOff { member: 4, ahead_ms: 900_000 }]);
        assert_eq!(record(&all), []);
        assert_eq!(clocks.stamp_ms(now), Some(0));
    }

    #[test]
    fn a_wrong_clock_is_outvoted_or_prevents_an_agreement() {
        let of_three = |bases: &[i64]| agreed(&(1..).zip(bases.iter().copied()).collect(), 3);
        for wrong in [-900_000, 900_000] {
            assert_eq!(of_three(&[wrong, 7, 7]), Some(7));
            assert_eq!(of_three(&[wrong, 7]), None);
        }
        assert_eq!(of_three(&[4_000, 7, 7]), Some(7));
        assert_eq!(of_three(&[7, 7]), Some(7));
        assert_eq!(of_three(&[7]), None);
    }

    #[test]
    fn a_clock_that_is_ahead_makes_nothing_expire() {
        let time = |seconds: &[u64]| {
            let now = Now { monotonic_ms: 0, wall_us: seconds[0] * 1_000_000 };
            let mut clocks = Clocks::default();
            clocks.record(&[1, 2, 3], &(1..).zip(seconds.iter().map(|it| base(it * 1000, 0))).collect(), now);
            clocks.time(now).map(|time| [time.stamp_us / 1_000_000, time.reached_us / 1_000_000])
        };
        assert_eq!(time(&[101, 100, 100]), Some([101, 101]));
        assert_eq!(time(&[900, 100, 100]), Some([100, 100]));
        assert_eq!(time(&[900, 100]), Some([900, 100]));
        assert_eq!(time(&[100, 900]), Some([900, 100]));
        assert_eq!(time(&[900]), None);
    }
}
