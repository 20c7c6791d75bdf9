//! Whether a replica may take part in its group, lead it, and serve its clients.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_detector::LocalReplica;

use super::Replica;

/// Copies of what the [failure detector](quorate_detector) knows, so that requests need not lock it.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    needs_space: AtomicBool,
    is_withdrawn: AtomicBool,
    is_diverged: AtomicBool,
}

impl Replica {
    /// Has this replica withdrawn as soon as the disk is low on space. Its service must then relay the
    /// group's requests to other replicas.
    pub fn withdraw_when_low_on_space(&self) {
        self.fitness.needs_space.store(true, Ordering::Relaxed);
    }

    /// Returns true while the replica exchanges no messages with its group, because of this member's disk.
    pub fn is_withdrawn(&self) -> bool {
        self.fitness.is_withdrawn.load(Ordering::Relaxed)
    }

    pub(crate) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.fitness.is_withdrawn.store(is_withdrawn, Ordering::Relaxed);
    }

    pub fn is_diverged(&self) -> bool {
        self.fitness.is_diverged.load(Ordering::Relaxed)
    }

    /// Records whether the replica's state is known to differ from the majority's. Its log is intact, so it
    /// still votes. But it gives up the leadership and sends no snapshots, and its service must not read it.
    pub fn set_diverged(&self, is_diverged: bool) {
        if self.is_diverged() != is_diverged {
            let mut detector = self.node.peers.detector.write();
            self.fitness.is_diverged.store(is_diverged, Ordering::Relaxed);
            detector.set_diverged(self.id, is_diverged && !self.is_stopping());
        }
    }

    pub(crate) fn for_detector(&self) -> LocalReplica {
        let needs_space = self.fitness.needs_space.load(Ordering::Relaxed);
        LocalReplica { group: self.id, membership: self.view.membership(), needs_space }
    }
}
