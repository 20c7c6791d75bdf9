//! Decides when a tick of the consensus core is due.
//!
//! The [clock](super::clock) runs the core for its ticks, but any thread that has an input for the core may
//! also run the core. So the core can run while ticks are overdue: the processors may be busy, or the process
//! may have been suspended (SIGSTOP, a paused virtual machine) and resume with a message that it has already
//! received. With read leases, running the core before the overdue ticks would be unsafe: a leader that slept
//! past the end of its lease would answer from an outdated state. So with leases, a thread that runs the core
//! first takes the queued inputs, and *then* reads the clock. It processes the due ticks before those inputs.
//! A read among those inputs was requested before that clock reading, and is answered after it. So if the
//! lease is valid at that clock reading, the read is linearizable.
//!
//! Without leases, ticks only pace elections and heartbeats. Then the clock is read when a timer
//! expires, and all but a few missed ticks are dropped: after a suspension a whole election timeout must not
//! pass in one step.
//!
//! On Linux, the clock used here keeps counting while the computer is suspended.

use std::time::Duration;

/// The length of a tick.
pub const TICK: Duration = Duration::from_millis(10);

/// Without read leases, at most this many overdue ticks are processed at once, and the rest are dropped.
/// `Ticks::begin` raises the limit for a core that gets its ticks in batches.
const MAX_TICKS: u32 = 3;

/// The maximum number of ticks processed at once when read leases are on. It is many times the longest
/// election timeout, so further ticks would make no difference.
const MAX_TICKS_WITH_LEASES: u32 = 100_000;

#[derive(Debug)]
pub struct Ticks {
    next_at: Duration,
    leases: bool,
    /// The maximum number of ticks processed at once.
    max: u32,
}

impl Ticks {
    /// Starts counting ticks for a core that normally gets up to `batch` of them at once. `leases` is true if
    /// read leases are on.
    pub fn begin(leases: bool, batch: u32) -> Self {
        let max = if leases { MAX_TICKS_WITH_LEASES } else { MAX_TICKS + batch - 1 };
        Ticks { next_at: now() + TICK, leases, max }
    }

    /// Returns the number of ticks to process before the current inputs. `woken` is true if the group's
    /// timer has expired.
    pub fn due(&mut self, woken: bool) -> u32 {
        match woken || self.leases {
            true => self.due_at(now()),
            false => 0,
        }
    }

    fn due_at(&mut self, now: Duration) -> u32 {
        let Some(late) = now.checked_sub(self.next_at) else { return 0 };
        let due = u32::try_from(late.as_nanos() / TICK.as_nanos()).unwrap_or(u32::MAX).saturating_add(1);
        self.next_at += TICK * due;
        due.min(self.max)
    }
}

/// Returns the time since a fixed moment in the past.
pub fn now() -> Duration {
    #[cfg(target_os = "linux")]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(CLOCK);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the microseconds since 1970.
pub fn wall_us() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(leases: bool) -> Ticks {
        Ticks { next_at: TICK, ..Ticks::begin(leases, 1) }
    }

    #[test]
    fn every_tick_is_due_once() {
        for leases in [false, true] {
            let mut ticks = ticks(leases);
            let at = |tenths: u32| TICK * tenths / 10;
            let due = [5, 9, 10, 11, 19, 25, 30, 59].map(|tenths| ticks.due_at(at(tenths)));
            assert_eq!(due, [0, 0, 1, 0, 0, 1, 1, 2]);
        }
    }

    #[test]
    fn missed_ticks_count_only_with_leases() {
        assert_eq!(ticks(true).due_at(TICK * 500), 500);
        let mut without = ticks(false);
        assert_eq!((without.due_at(TICK * 500), without.due_at(TICK * 501)), (MAX_TICKS, 1));
    }

    #[test]
    fn without_leases_only_the_cores_thread_reads_the_clock() {
        let mut without = Ticks { next_at: now(), ..ticks(false) };
        std::thread::sleep(TICK);
        assert_eq!(without.due(false), 0);
        assert!(without.due(true) > 0);
        let mut with_leases = Ticks { next_at: now(), ..ticks(true) };
        assert!(with_leases.due(false) > 0);
    }
}
