//! The cluster's [level](quorate_protocol::level), as far as this member knows it.
//!
//! The level is stored in the state of the first group. Before this member proposes a command that needs a
//! new level, it also records that level durably in its log. If an earlier release is then started on the
//! data directory, that release refuses to start instead of misreading the data.

use std::sync::atomic::{AtomicU32, Ordering};

use quorate_protocol::Levels;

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

    /// Returns the levels that this member announces in a hello, the first frame of a peer connection.
    /// Returns `None` while the cluster is at level 3, because releases of that level refuse a hello that
    /// contains levels.
    pub fn greeting(&self) -> Option<Levels> {
        (self.get() > Levels::UNSAID.max).then_some(Levels::OWN)
    }
}
