//! The aborted transactions of one partition. A consumer that reads only committed records is told which of
//! them overlap the batches that it gets, and drops their batches itself.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

use crate::transaction::Aborted;

#[derive(Clone, Debug, Default)]
pub struct AbortedIndex {
    /// The aborted transactions, ordered by the offsets of their abort markers.
    all: VecDeque<Aborted>,
    /// An upper bound of the number of offsets that one transaction spans. It limits how far a search must
    /// look past its range.
    longest: i64,
}

impl AbortedIndex {
    pub const fn new() -> Self {
        AbortedIndex { all: VecDeque::new(), longest: 0 }
    }

    pub fn push(&mut self, aborted: Aborted) {
        self.longest = self.longest.max(aborted.marker_offset.saturating_sub(aborted.first_offset));
        self.all.push_back(aborted);
    }

    /// Removes the transactions whose markers are before `offset`, and returns them.
    pub fn pop_before(&mut self, offset: i64) -> Vec<Aborted> {
        self.all.drain(..self.all.partition_point(|it| it.marker_offset < offset)).collect()
    }

    pub fn overlapping(&self, offsets: Range<i64>) -> Vec<Aborted> {
        let from = self.all.range(self.all.partition_point(|it| it.marker_offset < offsets.start)..);
        let near = from.take_while(|it| it.marker_offset.saturating_sub(self.longest) < offsets.end);
        near.filter(|it| it.first_offset < offsets.end && !offsets.is_empty()).copied().collect()
    }
}

/// Compares only the transactions. `longest` is ignored, because it also reflects ones that were removed.
impl PartialEq for AbortedIndex {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for AbortedIndex {}
