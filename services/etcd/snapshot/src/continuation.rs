//! Where a keyspace continues after a snapshot is loaded: see [`revision_after_loss`].

use quorate_kv::{Load, revision_after_loss};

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

    /// Raises the revision at which a load ends, and marks all earlier ones as compacted. Watchers then read
    /// again, instead of waiting for revisions that they have seen before.
    pub fn apply_to(self, mut load: Load, first_revision: i64, wall_us: u64) -> Load {
        if let (Load::Finish(loaded), Continuation::Skipped { least }) = (&mut load, self) {
            let asked = loaded.revision.saturating_add(least);
            loaded.revision = revision_after_loss(loaded.revision.max(first_revision), wall_us).max(asked);
            loaded.compact_revision = loaded.revision;
        }
        load
    }
}
