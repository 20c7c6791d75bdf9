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
    period: Duration,
    /// By the index of the primary; `None` while its snapshot is copied.
    primaries: Mutex<BTreeMap<usize, Option<Activity>>>,
    is_announced: AtomicBool,
    is_reached: AtomicBool,
}

impl Quiet {
    pub fn new(count: usize, period: Duration) -> Quiet {
        let primaries = Mutex::new((0..count).map(|index| (index, None)).collect());
        Quiet { period, primaries, is_announced: false.into(), is_reached: false.into() }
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
        if !self.is_announced.swap(true, Ordering::Relaxed) {
            eprintln!(
                "Following the source. Stop its writers; this ends after {:?} without a write",
                self.period
            );
        }
        let written_at = all.iter().map(|it| it.written_at).fold(activity.written_at, Instant::max);
        if all.iter().all(|it| it.current_at.is_some_and(|at| at.duration_since(written_at) >= self.period)) {
            self.is_reached.store(true, Ordering::Relaxed);
        }
        self.is_reached.load(Ordering::Relaxed)
    }
}
