//! How far this member's clock may be ahead. The groups that it leads subtract that before they forget
//! transactions, because they would otherwise refuse new ones until the other clocks had caught up.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct ClockLead(AtomicU64);

impl ClockLead {
    pub fn set(&self, lead_us: u64) {
        self.0.store(lead_us, Ordering::Relaxed);
    }

    /// Distrusts this member's clock entirely, until the clocks of a majority have been read.
    pub fn set_unknown(&self) {
        self.set(u64::MAX);
    }

    /// Subtracts the lead from a reading of this member's clock.
    pub fn correct(&self, wall_us: u64) -> u64 {
        wall_us.saturating_sub(self.0.load(Ordering::Relaxed))
    }
}
