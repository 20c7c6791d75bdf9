//! Counts the bytes of a group's log that no checkpoint covers yet, so that a service can limit them. This
//! count can far exceed the size of the state's unsaved changes, because later entries may undo earlier ones.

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

    /// Makes a checkpoint due whenever this many bytes of the group's log are not covered by one, whatever
    /// the kind's schedule says.
    pub fn set_due_bytes(&self, bytes: u64) {
        self.due_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Makes a checkpoint due now, if at least `MIN_URGENT_BYTES` of the group's log are not covered by a
    /// checkpoint. Called when the log is short of space.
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

    /// Records a finished checkpoint. `applied_bytes` is the counter's value when that checkpoint began.
    pub(super) fn set_saved(&self, applied_bytes: u64) {
        self.is_urgent.store(false, Ordering::Relaxed);
        self.saved_bytes.store(applied_bytes, Ordering::Relaxed);
    }
}
