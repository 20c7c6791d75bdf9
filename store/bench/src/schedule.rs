//! Decides when each operation of a phase is due, and when the phase is over.
//!
//! At a fixed rate the times are set in advance. An operation that finds no free client starts late, but
//! keeps its time and is never dropped. A stall therefore shows in the latency of every operation that was
//! due during it, and not only in the few that were in flight ("coordinated omission").

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

#[derive(Clone, Copy)]
pub(crate) enum Length {
    Operations(u64),
    Time(Duration),
}

pub(crate) struct Schedule {
    begun: Instant,
    length: Length,
    /// Operations per second. Without a rate, an operation is due whenever a client is free.
    rate: Option<u32>,
    taken: Cell<u64>,
    alarm: Arc<Notify>,
}

impl Schedule {
    pub(crate) fn new(begun: Instant, mut length: Length, rate: Option<u32>) -> Schedule {
        let alarm = Arc::new(Notify::new());
        if let Some(rate) = rate {
            if let Length::Time(time) = length {
                length = Length::Operations(((time.as_secs_f64() * f64::from(rate)).round() as u64).max(1));
            }
            // Tokio's timers are a millisecond late, which would count as latency. A thread is more punctual.
            let alarm = Arc::downgrade(&alarm);
            std::thread::spawn(move || {
                for number in (0..).step_by((rate as usize / 1000).max(1)) {
                    std::thread::sleep(offset(number, rate).saturating_sub(begun.elapsed()));
                    let Some(alarm) = alarm.upgrade() else { return };
                    alarm.notify_one();
                }
            });
        }
        Schedule { begun, length, rate, taken: Cell::new(0), alarm }
    }

    /// Returns true if no more operations are to begin.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        match self.length {
            Length::Operations(total) => self.taken.get() >= total,
            Length::Time(time) => now.duration_since(self.begun) >= time,
        }
    }

    fn due(&self, now: Instant) -> Option<Instant> {
        let due = self.rate.map_or(now, |rate| self.begun + offset(self.taken.get(), rate));
        (due <= now && !self.is_over(now)).then_some(due)
    }

    /// Reserves the next operation if it is due. Returns the time from which its latency counts.
    pub(crate) fn take(&self, now: Instant) -> Option<Instant> {
        let due = self.due(now)?;
        self.taken.set(self.taken.get() + 1);
        if self.is_over(now) {
            self.alarm.notify_waiters();
        }
        Some(due)
    }

    /// Wakes another connection if operations are still due.
    pub(crate) fn pass_on(&self, now: Instant) {
        if self.rate.is_some() && self.due(now).is_some() {
            self.alarm.notify_one();
        }
    }

    /// Waits until an operation may be due, or the phase is over. Connections are woken in turn.
    pub(crate) async fn wait(&self) {
        self.alarm.notified().await;
    }
}

/// Returns how long after the start operation `number` is due, at `rate` operations per second. It is rounded
/// up to whole milliseconds, which bounds the number of wake-ups.
fn offset(number: u64, rate: u32) -> Duration {
    Duration::from_millis((number + 1).saturating_mul(1000).div_ceil(rate.into()))
}
