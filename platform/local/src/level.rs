//! The cluster's [level](quorate_protocol::level), as far as this member knows it.
//!
//! The level is stored in the state of the first group. Before this member proposes a command that needs a
//! new level, it also records that level durably in its log. If an earlier release is then started on the
//! data directory, that release refuses to start instead of misreading the data.

use std::sync::atomic::{AtomicU32, Ordering};

#[derive(Debug)]
pub struct Level(AtomicU32);

impl Level {
    pub fn new(level: u32) -> Self {
        Level(AtomicU32::new(level))
    }

    pub fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn raise(&self, level: u32) {
        self.0.fetch_max(level, Ordering::Relaxed);
    }
}
