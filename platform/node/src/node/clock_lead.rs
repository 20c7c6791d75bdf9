//! How far this member's clock may be ahead, while too few clocks are known to tell which one is wrong.

use std::sync::atomic::{AtomicU64, Ordering};

/// A lead outlasts the transaction for which it was set, but not a correction of the clock for long.
const LIFETIME_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub struct ClockLead {
    lead_us: AtomicU64,
    until_ms: AtomicU64,
}

impl ClockLead {
    pub fn set(&self, lead_us: u64, monotonic_ms: u64) {
        self.lead_us.store(lead_us, Ordering::Relaxed);
        self.until_ms.store(monotonic_ms + LIFETIME_MS, Ordering::Release);
    }

    /// Subtracts the lead from a reading of this member's clock.
    pub fn correct(&self, wall_us: u64, monotonic_ms: u64) -> u64 {
        let is_valid = monotonic_ms < self.until_ms.load(Ordering::Acquire);
        if is_valid { wall_us.saturating_sub(self.lead_us.load(Ordering::Relaxed)) } else { wall_us }
    }
}
