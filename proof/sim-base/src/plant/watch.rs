//! Bugs in watches.

use super::Plant;

/// Returns the revision from which a watcher resumes: `next`, the first one that it has not received, unless
/// a planted bug skips that.
pub fn resume_from(plant: Option<Plant>, next: u64) -> u64 {
    match plant {
        Some(Plant::WatchResumesOneLate) => next + 1,
        _ => next,
    }
}

/// Returns the revision from which a node serves a watch: the requested `start`, unless a planted bug changes
/// it.
pub fn serve_from(plant: Option<Plant>, start: i64) -> i64 {
    match plant {
        Some(Plant::WatchRepeats) if start > 1 => start - 1,
        Some(Plant::WatchPositionLost) => 0,
        _ => start,
    }
}
