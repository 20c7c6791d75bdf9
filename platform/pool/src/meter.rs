//! Measures the processor time that one user of shared threads takes.
//!
//! Reading a thread's processor time is a system call, which can cost more than the measured work. So only a
//! random sample of the sections is timed, and counts for the others, too. The wall clock is cheaper, but
//! would count the time in which a thread is blocked or preempted.
//!
//! Sections can be nested. The outermost one decides whether all are timed, and time counts only for the
//! innermost.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// The shortest time over which a [`Rate`] is averaged.
const MIN_WINDOW: Duration = Duration::from_secs(20);

thread_local! {
    /// Within a section: the number of sections for which it counts, or 0 if it is not timed.
    static WEIGHT: Cell<Option<u64>> = const { Cell::new(None) };
    /// The time of this thread that has been counted for any meter.
    static COUNTED_NS: Cell<u64> = const { Cell::new(0) };
    static RANDOM: Cell<u64> = const { Cell::new(1) };
}

#[derive(Debug, Default)]
pub struct Meter {
    total_ns: AtomicU64,
    rate: Rate,
}

impl Meter {
    /// Runs `section`, and times it with a chance of 1 in `period`, which must not be 0.
    #[inline]
    pub fn measure<T>(&self, period: u64, section: impl FnOnce() -> T) -> T {
        let outer = WEIGHT.get();
        let weight = outer.unwrap_or_else(|| if draw().is_multiple_of(period) { period } else { 0 });
        WEIGHT.set(Some(weight));
        let began_ns = if weight > 0 { uncounted_ns() } else { 0 };
        let _section = Section { meter: self, outer, weight, began_ns };
        section()
    }

    /// Returns the microseconds of processor time per second. See [`Rate::update`].
    pub fn load(&self) -> u64 {
        self.rate.update(self.total_ns.load(Ordering::Relaxed) / 1000)
    }
}

struct Section<'a> {
    meter: &'a Meter,
    outer: Option<u64>,
    weight: u64,
    began_ns: u64,
}

impl Drop for Section<'_> {
    #[inline]
    fn drop(&mut self) {
        WEIGHT.set(self.outer);
        if self.weight > 0 {
            let own_ns = uncounted_ns().saturating_sub(self.began_ns);
            COUNTED_NS.set(COUNTED_NS.get() + own_ns);
            self.meter.total_ns.fetch_add(own_ns.saturating_mul(self.weight), Ordering::Relaxed);
        }
    }
}

fn uncounted_ns() -> u64 {
    let time = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    (time.as_nanos() as u64).saturating_sub(COUNTED_NS.get())
}

/// Knuth's linear congruential generator. A counter would always pick the same of several alternating users.
#[inline]
fn draw() -> u64 {
    RANDOM.set(RANDOM.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407));
    RANDOM.get() >> 33
}

/// The growth per second of a counter that begins at 0. It needs no timer.
#[derive(Debug)]
pub struct Rate(Mutex<Window>);

#[derive(Debug)]
struct Window {
    began: Instant,
    total: u64,
    last_rate: Option<u64>,
}

impl Default for Rate {
    fn default() -> Self {
        Rate(Mutex::new(Window { began: Instant::now(), total: 0, last_rate: None }))
    }
}

impl Rate {
    /// Ends the current window if it has lasted 20 seconds. Returns the rate in the last complete window or,
    /// until there is one, the rate so far.
    pub fn update(&self, total: u64) -> u64 {
        let mut window = self.0.lock();
        let elapsed = window.began.elapsed();
        let rate = (total.saturating_sub(window.total) as f64 / elapsed.as_secs_f64().max(1.0)) as u64;
        if elapsed >= MIN_WINDOW {
            *window = Window { began: window.began + elapsed, total, last_rate: Some(rate) };
        }
        window.last_rate.unwrap_or(rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spin(micros: u64) {
        let end_ns = uncounted_ns() + 1000 * micros;
        while uncounted_ns() < end_ns {}
    }

    #[test]
    fn a_sample_counts_for_all_and_only_for_the_innermost_section() {
        let [outer, inner] = [Meter::default(), Meter::default()];
        for _ in 0..400 {
            outer.measure(4, || {
                spin(50);
                inner.measure(1, || spin(250));
            });
        }
        outer.measure(1, || std::thread::sleep(Duration::from_millis(100)));
        let [outer_ms, inner_ms] = [outer, inner].map(|meter| meter.total_ns.into_inner() / 1_000_000);
        assert!((14..70).contains(&outer_ms) && (70..250).contains(&inner_ms), "{outer_ms} {inner_ms}");
    }
}
