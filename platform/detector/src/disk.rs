//! Judges the disks that hold a member's log and states.

use crate::condition::Dropout;
use crate::timing::{Debounced, Timing};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    #[default]
    Ample,
    /// There is room only for groups that write little.
    Low,
    /// Further writes might fail, which would end the member.
    Full,
}

/// What the host observes of its disks at a tick.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskSample {
    /// A number that identifies the oldest write in progress.
    pub pending_write: Option<u64>,
    pub space: Space,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub sample: DiskSample,
    pending_since_ms: u64,
    pub slow: Debounced,
    stalled: Debounced,
    pub low: Debounced,
    /// Follows `low` after a delay, in which leaderships move and other members announce the same fault.
    pub lastingly_low: Debounced,
    full: Debounced,
}

impl Disk {
    pub fn observe(&mut self, sample: DiskSample, now_ms: u64, timing: Timing) {
        if sample.pending_write.is_none() || sample.pending_write != self.sample.pending_write {
            self.pending_since_ms = now_ms;
        }
        self.sample = sample;
        let waited_ms = self.waited_ms(now_ms);
        let is_slow = waited_ms >= timing.timeout_ms;
        let is_stalled = waited_ms >= timing.failure_ms() || self.stalled.is_set && is_slow;
        let is_low = sample.space >= Space::Low;
        self.stalled.observe(is_stalled, now_ms, 0, timing);
        self.lastingly_low.observe(is_low, now_ms, timing.timeout_ms, timing);
        // A handicap outlasts a withdrawal, so that replicas catch up before they lead again.
        self.slow.observe(is_slow || self.stalled.is_set, now_ms, 0, timing);
        self.low.observe(is_low || self.lastingly_low.is_set, now_ms, 0, timing);
        self.full.observe(sample.space == Space::Full, now_ms, timing.timeout_ms, timing);
    }

    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms - self.pending_since_ms
    }

    pub fn failure(&self) -> Option<Dropout> {
        self.stalled.is_set.then_some(Dropout::DiskStalled).or(self.full.is_set.then_some(Dropout::DiskFull))
    }
}
