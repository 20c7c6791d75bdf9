//! How far this member's clock is ahead; negative if it is behind. Its groups subtract that before they
//! forget transactions, because they would otherwise refuse new ones until the other clocks had caught up. So
//! does a keyspace that skips revisions in a recovery.

use std::sync::atomic::{AtomicI64, Ordering};

use quorate_kv::levels;

#[derive(Debug)]
pub struct ClockLead(AtomicI64);

/// This member's clock is distrusted entirely until the clocks of a majority have been read.
impl Default for ClockLead {
    fn default() -> Self {
        ClockLead(AtomicI64::new(i64::MAX))
    }
}

impl ClockLead {
    pub fn set(&self, lead_us: i64) {
        self.0.store(lead_us, Ordering::Relaxed);
    }

    /// Subtracts the lead from a reading of this member's clock, if the cluster's level lets members read
    /// each other's clocks.
    pub fn correct(&self, wall_us: u64, level: u32) -> u64 {
        let lead_us = if level < levels::MAJORITY_CLOCK { 0 } else { self.0.load(Ordering::Relaxed) };
        wall_us.saturating_sub_signed(lead_us)
    }
}
