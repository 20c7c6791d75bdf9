//! The cluster's time, kept as a distance from the monotonic clock. So reading it takes no lock, and a jump
//! of this member's wall clock has no effect until the other members' clocks have been compared with it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;
use std::time::Duration;

use quorate_cache::Clock;
use quorate_commands::UnixTime;
use quorate_node::next_period;
use quorate_node::replica::ticks;
use quorate_volumes::Volumes;
use tokio::time::{Sleep, sleep};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The error in measuring the cluster's time. Smaller changes are ignored, or the time would keep stepping
/// back and forth.
const PRECISION_US: u64 = 500;

/// An alarm goes off after this time at the latest, so a client's huge timeout cannot overflow a deadline.
const MAX_ALARM_MS: u64 = 3_600_000;

pub fn monotonic_us() -> u64 {
    ticks::now().as_micros() as u64
}

pub fn monotonic_ms() -> u64 {
    ticks::now().as_millis() as u64
}

/// The cluster's time, stored as offsets from this member's monotonic clock. They are 0 while it is unknown.
#[derive(Default)]
pub struct Time {
    stamp_us: AtomicU64,
    reached_us: AtomicU64,
}

impl Time {
    pub fn clock(&self) -> Clock {
        let now_us = monotonic_us();
        let read = |base: &AtomicU64| match base.load(Ordering::Relaxed) {
            0 => None,
            base_us => Some(base_us.wrapping_add(now_us)),
        };
        let times = read(&self.stamp_us).zip(read(&self.reached_us));
        let unix = times.map(|(now_us, reached_us)| UnixTime { now_us, expiry_ms: reached_us / 1000 });
        Clock { monotonic_ms: now_us / 1000, unix }
    }

    pub async fn follow(self: Arc<Self>, volumes: Volumes) {
        loop {
            let is_known = volumes.stamp_ms().await.is_ok() && self.measure(&volumes);
            next_period(if is_known { REFRESH_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    /// Updates the offsets from the monotonic clock. Returns false if the cluster's time is unknown, or if
    /// the thread was interrupted between reading the two clocks.
    fn measure(&self, volumes: &Volumes) -> bool {
        let now_us = monotonic_us();
        let Some(time) = volumes.time().filter(|_| monotonic_us() - now_us <= PRECISION_US) else {
            return false;
        };
        for (base, time_us) in [(&self.stamp_us, time.stamp_us), (&self.reached_us, time.reached_us)] {
            let base_us = time_us.wrapping_sub(now_us);
            if base.load(Ordering::Relaxed).abs_diff(base_us) > PRECISION_US {
                base.store(base_us, Ordering::Relaxed);
            }
        }
        true
    }
}

/// A timer that may go off early. It is never postponed, so a deadline that keeps moving costs nothing.
#[derive(Default)]
pub struct Alarm(Option<(u64, Pin<Box<Sleep>>)>);

impl Alarm {
    /// Returns true if the alarm has gone off. Otherwise the task is woken by the monotonic time `at_ms`.
    pub fn poll(&mut self, at_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        let Some(at_ms) = at_ms else { return false };
        self.0.take_if(|(set_ms, _)| at_ms < *set_ms);
        let delay = || Duration::from_millis(at_ms.saturating_sub(monotonic_ms()).min(MAX_ALARM_MS));
        self.0.get_or_insert_with(|| (at_ms, Box::pin(sleep(delay()))));
        self.0.take_if(|(_, timer)| timer.as_mut().poll(context).is_ready()).is_some()
    }
}
