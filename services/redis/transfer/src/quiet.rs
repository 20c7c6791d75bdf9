//! Decides when all primaries of a source have been without a write for the same period.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

#[derive(Clone, Copy)]
pub(crate) struct Activity {
    pub written_at: Instant,
    /// All that the primary had at this time has been applied. `None` while the copy lags.
    pub current_at: Option<Instant>,
}

pub(crate) struct Quiet {
    /// `None` until a switch is requested.
    period: Mutex<Option<Duration>>,
    /// By the index of the primary; `None` while its snapshot is copied.
    primaries: Mutex<BTreeMap<usize, Option<Activity>>>,
    is_announced: AtomicBool,
    is_reached: AtomicBool,
}

impl Quiet {
    pub fn new(count: usize, period: Option<Duration>) -> Quiet {
        let primaries = Mutex::new((0..count).map(|index| (index, None)).collect());
        Quiet { period: period.into(), primaries, is_announced: false.into(), is_reached: false.into() }
    }

    pub fn set_period(&self, period: Option<Duration>) {
        *self.period.lock() = period;
    }

    /// Stops waiting for a primary that has no stream of writes.
    pub fn leave(&self, index: usize) {
        self.primaries.lock().remove(&index);
    }

    /// Records a primary's activity. Once this has returned true, it does so for all primaries.
    pub fn is_reached(&self, index: usize, activity: Activity) -> bool {
        let mut primaries = self.primaries.lock();
        primaries.insert(index, Some(activity));
        let Some(all) = primaries.values().copied().collect::<Option<Vec<_>>>() else { return false };
        let period = *self.period.lock();
        if !self.is_announced.swap(true, Ordering::Relaxed) {
            match period {
                Some(period) => eprintln!("Following the source, until it has had no write for {period:?}"),
                None => eprintln!("Following the source. Stop its writers, and run this again with --switch"),
            }
        }
        let written_at = all.iter().map(|it| it.written_at).fold(activity.written_at, Instant::max);
        let is_quiet = |at: Instant| period.is_some_and(|period| at.duration_since(written_at) >= period);
        if all.iter().all(|it| it.current_at.is_some_and(is_quiet)) {
            self.is_reached.store(true, Ordering::Relaxed);
        }
        self.is_reached.load(Ordering::Relaxed)
    }
}
