//! Tracks the disk space that pack files use, and keeps a reserve of free space on their file system.
//!
//! The folder of pack files usually shares its disk with the member's log, and the log must never run out of
//! space.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::blocks::lock;

/// The disk space that each pack file used when the folder was listed or the file was last synced.
#[derive(Debug, Default)]
pub(crate) struct Space(Mutex<BTreeMap<PathBuf, u64>>);

impl Space {
    pub fn set(&self, pack: &Path, bytes: u64) {
        lock(&self.0).insert(pack.into(), bytes);
    }

    pub fn remove(&self, pack: &Path) {
        lock(&self.0).remove(pack);
    }

    pub fn used_bytes(&self) -> u64 {
        lock(&self.0).values().sum()
    }
}

/// Returns false if the file system of `path` has less free space than its reserve. The reserve is 5 % of its
/// size, but at least 16 MiB and at most 2 GiB. If `path` does not exist, its nearest existing ancestor is
/// used. A file system that does not report its size counts as having room.
pub fn has_room(path: &Path) -> bool {
    Capacity::of(path).is_none_or(|capacity| capacity.spare_bytes.is_some())
}

/// Returns true if `bytes` more would leave half of the [reserve](has_room) free.
pub fn has_room_in_reserve(path: &Path, bytes: u64) -> bool {
    total_and_free_bytes(path)
        .is_none_or(|(total, free)| free.saturating_sub(bytes) >= reserve_bytes(total) / 2)
}

/// Returns true if less than a quarter of the [reserve](has_room) is free on the file system of `path`.
pub fn is_nearly_exhausted(path: &Path) -> bool {
    total_and_free_bytes(path).is_some_and(|(total, free)| free < reserve_bytes(total) / 4)
}

/// The size and the free space of a file system. The [reserve](has_room) is subtracted from both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    pub usable_bytes: u64,
    /// The free bytes minus the reserve (space that must stay free); `None` if less than the reserve is free.
    pub spare_bytes: Option<u64>,
}

impl Capacity {
    /// Measures the file system of `path`, or of its nearest existing ancestor. Returns `None` if it does not
    /// report its size.
    pub fn of(path: &Path) -> Option<Capacity> {
        let (total, free) = total_and_free_bytes(path)?;
        let reserve = reserve_bytes(total);
        Some(Capacity { usable_bytes: total.saturating_sub(reserve), spare_bytes: free.checked_sub(reserve) })
    }
}

fn total_and_free_bytes(path: &Path) -> Option<(u64, u64)> {
    let mut ancestors = path.ancestors().chain([Path::new(".")]);
    let space = ancestors.find_map(|ancestor| rustix::fs::statvfs(ancestor).ok())?;
    let bytes = |fragments: u64| fragments.saturating_mul(space.f_frsize);
    (space.f_blocks > 0).then(|| (bytes(space.f_blocks), bytes(space.f_bavail)))
}

/// Returns the space that must stay free on a file system of this size.
pub fn reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 20).clamp(16 << 20, 2 << 30)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_twentieth_within_bounds() {
        assert_eq!([100 << 20, 20 << 30, 1 << 40].map(reserve_bytes), [16 << 20, 1 << 30, 2 << 30]);
    }
}
