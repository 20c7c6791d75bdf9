//! Retains the end of the applied log for followers that fall behind for a moment.
//!
//! A follower needs a snapshot if the leader has already compacted the next entry that the follower needs.
//! Retaining a tail, bounded in entries and in bytes, makes that rare.

use alloc::collections::VecDeque;

use quorate_protocol::{Entry, Index};

/// `shed` never trims to a limit below this size. Otherwise a busy group that fills the shared log would cost
/// a quiet group its few retained entries, and that group's followers would need snapshots.
const MIN_SHED_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Retention {
    max_entries: usize,
    max_bytes: usize,
    /// The index and size of each retained entry. These are the newest applied entries within both limits.
    kept: VecDeque<(Index, usize)>,
    bytes: usize,
    /// The log may be compacted up to this index.
    floor: Index,
}

impl Retention {
    pub fn new(max_entries: usize, max_bytes: usize) -> Self {
        Retention { max_entries, max_bytes, kept: VecDeque::new(), bytes: 0, floor: Index(0) }
    }

    pub fn applied(&mut self, entry: &Entry) {
        self.kept.push_back((entry.id.index, entry.data.len()));
        self.bytes += entry.data.len();
        self.trim(self.max_bytes);
    }

    pub fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        self.trim(self.max_bytes);
    }

    pub fn shed(&mut self) {
        self.trim(MIN_SHED_BYTES.max(self.bytes / 4));
    }

    fn trim(&mut self, max_bytes: usize) {
        while self.kept.len() > self.max_entries || self.bytes > max_bytes {
            let Some((index, bytes)) = self.kept.pop_front() else { return };
            self.bytes -= bytes;
            self.floor = index;
        }
    }

    pub fn floor(&self) -> Index {
        self.floor
    }
}
