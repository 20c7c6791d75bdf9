//! How far this member's clock may be ahead. The groups that it leads subtract that before they forget
//! transactions, because they would otherwise refuse new ones until the other clocks had caught up.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kv::levels;

#[derive(Debug)]
pub struct ClockLead(AtomicU64);

/// This member's clock is distrusted entirely until the clocks of a majority have been read.
impl Default for ClockLead {
    fn default() -> Self {
        ClockLead(AtomicU64::new(u64::MAX))
    }
}

impl ClockLead {
    pub fn set(&self, lead_us: u64) {
        self.0.store(lead_us, Ordering::Relaxed);
    }

    /// Subtracts the lead from a reading of this member's clock, if the cluster's level lets members read
    /// each other's clocks.
    pub fn correct(&self, wall_us: u64, level: u32) -> u64 {
        let lead_us = if level < levels::MAJORITY_CLOCK { 0 } else { self.0.load(Ordering::Relaxed) };
        wall_us.saturating_sub(lead_us)
    }
}
