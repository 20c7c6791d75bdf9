//! Limits that a service can set, so that the log and the blocks fit on a small or nearly full disk.
//!
//! The space that a member keeps free on each disk, the *reserve*, is enough for groups that write little. A
//! service whose groups write faster must plan the space itself. These limits have no effect until a service
//! sets them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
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

/// Returns the allocated disk space of a directory's files. State files are sparse, so lengths would mislead.
pub fn allocated_bytes(directory: &Path) -> u64 {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.blocks() * 512).sum()
}

/// Returns the device of `path`, or of its nearest existing ancestor.
pub fn device(path: &Path) -> u64 {
    let mut ancestors = path.ancestors().chain([Path::new(".")]);
    ancestors.find_map(|ancestor| fs::metadata(ancestor).ok()).map_or(0, |metadata| metadata.dev())
}
