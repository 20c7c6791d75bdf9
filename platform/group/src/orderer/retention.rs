//! Retains the end of the applied log for followers that fall behind for a moment.
//!
//! A follower needs a snapshot if the leader has already compacted the next entry that the follower needs.
//! Retaining a tail, bounded in entries and in bytes, makes that rare. The tail takes memory, so while all
//! replicas keep up, only its newest part is retained.
//!
//! A fast writer fills that tail within moments, while a snapshot can take far longer. So a leader retains
//! some more bytes for a follower that is running and lacks them.

use alloc::collections::VecDeque;

use quorate_protocol::{Entry, Index};

/// `shed` never trims to a limit below this size. Otherwise a busy group that fills the shared log would cost
/// a quiet group its few retained entries, and that group's followers would need snapshots.
const MIN_SHED_BYTES: usize = 64 << 10;

/// Entries that take this much memory are retained even if nobody needs them. So a small group keeps its
/// whole log, from which a new replica starts without a snapshot.
const MIN_UNNEEDED_BYTES: usize = 256 << 10;

/// The memory that an entry takes besides its data.
pub(crate) const ENTRY_BYTES: usize = 128;

#[derive(Debug)]
pub(crate) struct Retention {
    max_entries: usize,
    max_bytes: usize,
    /// The bytes beyond `max_bytes` that are retained if a running follower lacks them.
    extra_bytes: usize,
    /// The index and size of the newest applied entries within these limits, with the extra bytes.
    kept: VecDeque<(Index, usize)>,
    bytes: usize,
    /// The index before the first of `kept`.
    lowest_floor: Index,
    /// The tick and the applied index of recent calls of `unneeded_up_to`.
    marks: VecDeque<(u64, Index)>,
}

impl Retention {
    pub fn new(max_entries: usize, max_bytes: usize, extra_bytes: usize) -> Self {
        Retention {
            max_entries,
            max_bytes,
            extra_bytes,
            kept: VecDeque::new(),
            bytes: 0,
            lowest_floor: Index(0),
            marks: VecDeque::new(),
        }
    }

    pub fn applied(&mut self, entry: &Entry) {
        self.kept.push_back((entry.id.index, entry.data.len()));
        self.bytes += entry.data.len();
        self.trim(self.max_bytes + self.extra_bytes);
    }

    pub fn set_max_bytes(&mut self, max_bytes: usize, extra_bytes: usize) {
        self.max_bytes = max_bytes;
        self.extra_bytes = extra_bytes;
        self.trim(self.max_bytes + self.extra_bytes);
    }

    pub fn shed(&mut self) {
        self.trim(MIN_SHED_BYTES.max(self.bytes.min(self.max_bytes) / 4));
    }

    fn trim(&mut self, max_bytes: usize) {
        while self.kept.len() > self.max_entries || self.bytes > max_bytes {
            let Some((index, bytes)) = self.kept.pop_front() else { return };
            self.bytes -= bytes;
            self.lowest_floor = index;
        }
    }

    /// Returns the index up to which the log may be compacted, unless a running follower lacks the entries.
    pub fn floor(&self) -> Index {
        let mut bytes = self.bytes;
        let is_extra = |(_, size): &&(Index, usize)| {
            let is_extra = bytes > self.max_bytes;
            bytes -= size;
            is_extra
        };
        self.kept.iter().take_while(is_extra).last().map_or(self.lowest_floor, |(index, _)| *index)
    }

    /// Returns the size of the entries after `base` that are beyond `max_bytes`.
    pub fn extra_bytes_after(&self, base: Index) -> usize {
        let floor = self.floor();
        let extra = self.kept.iter().take_while(|(index, _)| *index <= floor);
        extra.filter(|(index, _)| *index > base).map(|(_, size)| size).sum()
    }

    /// Returns the index up to which the log may be compacted even if a follower lacks the entries.
    pub fn lowest_floor(&self) -> Index {
        self.lowest_floor
    }

    /// Returns the index up to which entries may go if no replica lacks them: those that were applied at
    /// least `ticks` before `now`, as far as earlier calls tell.
    pub fn unneeded_up_to(&mut self, now: u64, applied: Index, ticks: u64) -> Index {
        let floor = self.floor();
        let mut bytes = 0;
        let is_beyond_minimum = |(_, size): &&(Index, usize)| {
            bytes += size + ENTRY_BYTES;
            bytes > MIN_UNNEEDED_BYTES
        };
        let Some(&(most, _)) = self.kept.iter().rev().find(is_beyond_minimum) else { return floor };
        self.marks.push_back((now, applied));
        let old_marks = self.marks.partition_point(|(tick, _)| now - tick >= ticks);
        self.marks.drain(..old_marks.saturating_sub(1));
        if old_marks == 0 { floor } else { self.marks[0].1.min(most).max(floor) }
    }
}
