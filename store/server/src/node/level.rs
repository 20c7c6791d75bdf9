//! The cluster's [level](quorate_protocol::level), as far as this node has heard of it.
//!
//! It is in the state of the first group. Before this node proposes anything of a new level, its log says so on disk; so an earlier
//! release that is started again refuses the directory, and does not misread it.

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

    /// What this node says in a greeting: nothing as long as there may be members that do not know of levels.
    pub fn greeting(&self) -> Option<Levels> {
        (self.get() > Levels::UNSAID.max).then_some(Levels::OWN)
    }
}
