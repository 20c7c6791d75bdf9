//! Where a keyspace continues after a snapshot is loaded: see [`revision_by_clock`].

use quorate_kv::{BLIND_REVISION_STEP, revision_by_clock};

#[derive(Clone, Copy, Debug)]
pub enum Continuation {
    /// At the snapshot's revision.
    Kept,
    /// Above all that clients may have seen, and at least this much above the snapshot's.
    Skipped { least: i64 },
}

impl Continuation {
    pub fn new(keeps_history: bool, least: i64) -> Self {
        if keeps_history { Continuation::Kept } else { Continuation::Skipped { least } }
    }

    /// Returns the revision that follows a snapshot at `saved`, if at least `least` are to be skipped.
    /// Returns `None` if the clock is behind the snapshot and `least` is 0, because each load would then end
    /// at the same revision.
    pub fn revision_after(saved: i64, least: i64, wall_us: u64) -> Option<i64> {
        let asked = saved.saturating_add(least);
        match revision_by_clock(saved, wall_us) {
            Some(revision) => Some(revision.max(asked)),
            None => (least > 0).then_some(asked.saturating_add(BLIND_REVISION_STEP)),
        }
    }
}
