//! Limits by which a service keeps the log and the blocks within a disk that is small or nearly full.
//!
//! The reserve of a disk suits groups that write little. A service whose groups write faster than that can
//! cover plans the space itself. Until it sets a limit here, none has an effect.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

pub use quorate_blocks::Capacity;

/// An idle group may keep this many of the log's newest segments from being reused. If it still needs an
/// older segment, its entries are written again at the end of the log.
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
    /// Makes blocks leave this much free on their file system, in addition to its reserve.
    pub fn withhold(&self, bytes: u64) {
        self.withheld_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn withheld_bytes(&self) -> u64 {
        self.withheld_bytes.load(Ordering::Relaxed)
    }

    /// Replaces [`MAX_PINNED_SEGMENTS`]. With fewer, the log is shorter, and is written again more often.
    pub fn set_pinned_segments(&self, count: usize) {
        self.pinned_segments.store(count.clamp(1, MAX_PINNED_SEGMENTS), Ordering::Relaxed);
    }

    pub fn pinned_segments(&self) -> usize {
        self.pinned_segments.load(Ordering::Relaxed)
    }
}
