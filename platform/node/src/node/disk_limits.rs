//! Limits that a service can set, so that the log and the blocks fit on a small or nearly full disk.
//!
//! The space that a member keeps free on each disk, the *reserve*, is enough for groups that write little. A
//! service whose groups write faster must plan the space itself. These limits have no effect until a service
//! sets them.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

pub use quorate_blocks::{Capacity, reserve_bytes};

/// An idle group may *pin* (prevent the reuse of) this many of the log's newest segments. If the group still
/// needs an older segment, its entries are written again at the end of the log.
pub const MAX_PINNED_SEGMENTS: usize = 4;

#[derive(Debug)]
pub struct DiskLimits {
    withheld_bytes: AtomicU64,
    pinned_segments: AtomicUsize,
}

impl Default for DiskLimits {
    fn default() -> Self {
        DiskLimits { withheld_bytes: 0.into(), pinned_segments: MAX_PINNED_SEGMENTS.into() }
    }
}

impl DiskLimits {
    /// Makes the block store leave this many bytes free on its file system, in addition to the reserve that
    /// it always leaves free.
    pub fn withhold(&self, bytes: u64) {
        self.withheld_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn withheld_bytes(&self) -> u64 {
        self.withheld_bytes.load(Ordering::Relaxed)
    }

    /// Overrides [`MAX_PINNED_SEGMENTS`]. A lower count makes the log shorter, but the entries of idle groups
    /// are rewritten more often.
    pub fn set_pinned_segments(&self, count: usize) {
        self.pinned_segments.store(count.clamp(1, MAX_PINNED_SEGMENTS), Ordering::Relaxed);
    }

    pub fn pinned_segments(&self) -> usize {
        self.pinned_segments.load(Ordering::Relaxed)
    }
}
