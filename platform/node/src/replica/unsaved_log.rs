//! Counts the bytes of a group's log that no checkpoint covers, for a service that has to bound them. They
//! can be far more than the unsaved changes of the state, because later entries may undo earlier ones.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const MIN_URGENT_BYTES: u64 = 256 << 10;

#[derive(Debug)]
pub struct UnsavedLog {
    /// The size of the entries that were applied since the replica started.
    applied_bytes: AtomicU64,
    /// The part of `applied_bytes` that a checkpoint covers.
    saved_bytes: AtomicU64,
    due_bytes: AtomicU64,
    is_urgent: AtomicBool,
}

impl Default for UnsavedLog {
    fn default() -> Self {
        UnsavedLog {
            applied_bytes: 0.into(),
            saved_bytes: 0.into(),
            due_bytes: u64::MAX.into(),
            is_urgent: false.into(),
        }
    }
}

impl UnsavedLog {
    pub fn bytes(&self) -> u64 {
        self.applied_bytes().saturating_sub(self.saved_bytes.load(Ordering::Relaxed))
    }

    /// Makes a checkpoint due whenever this many bytes are unsaved, whatever the kind's schedule says.
    pub fn set_due_bytes(&self, bytes: u64) {
        self.due_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Makes the next checkpoint due now, because the log is short of room, unless it would free little.
    pub(super) fn urge(&self) {
        self.is_urgent.store(self.bytes() >= MIN_URGENT_BYTES, Ordering::Relaxed);
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_urgent.load(Ordering::Relaxed) || self.bytes() >= self.due_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, bytes: usize) {
        self.applied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn applied_bytes(&self) -> u64 {
        self.applied_bytes.load(Ordering::Relaxed)
    }

    /// Records a checkpoint that began when `applied_bytes` returned this value.
    pub(super) fn set_saved(&self, applied_bytes: u64) {
        self.is_urgent.store(false, Ordering::Relaxed);
        self.saved_bytes.store(applied_bytes, Ordering::Relaxed);
    }
}
