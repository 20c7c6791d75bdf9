//! What a shard keeps in memory of one partition: its offsets, its segments, and where the batches of its
//! tail are. The batches themselves are only in the store.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use quorate_protocol::layout;

use super::producers::Producers;
use crate::batch::Header;
use crate::query::{Bounds, Retention, Segment};

/// The number of segments in one key of the store.
pub const PAGE_SEGMENTS: u64 = 64;

/// The memory that a batch of the tail takes besides its bytes, mostly for its key in the store's index.
const BATCH_OVERHEAD_BYTES: u64 = 300;

/// The part of a partition that cannot be derived from its tail and its segments. It is not written with each
/// append: a restore catches up by reading the batches from `end_offset` on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    pub start_offset: i64,
    pub end_offset: i64,
    /// The number of segments that have been removed. The oldest remaining segment has this number.
    pub first_segment: u64,
    pub producers: Producers,
}

/// A batch of the tail, without its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TailBatch {
    pub base_offset: i64,
    pub end_offset: i64,
    pub max_timestamp: i64,
    pub appended_ms: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub head: Head,
    segments: VecDeque<Segment>,
    tail: VecDeque<TailBatch>,
    /// The size of all segments and batches.
    bytes: u64,
    /// The sum of the [weights](TailBatch::weight) in `tail`.
    tail_weight: u64,
}

impl TailBatch {
    /// Returns the memory that the batch takes.
    pub fn weight(&self) -> u64 {
        self.bytes + BATCH_OVERHEAD_BYTES
    }
}

impl Partition {
    pub const fn new() -> Self {
        let head = Head { start_offset: 0, end_offset: 0, first_segment: 0, producers: Producers::new() };
        Partition { head, segments: VecDeque::new(), tail: VecDeque::new(), bytes: 0, tail_weight: 0 }
    }

    pub fn bounds(&self) -> Bounds {
        Bounds { start_offset: self.head.start_offset, end_offset: self.head.end_offset, bytes: self.bytes }
    }

    pub fn tail_weight(&self) -> u64 {
        self.tail_weight
    }

    /// Returns the segments that have records at or after `offset`.
    pub fn segments_from(&self, offset: i64) -> impl Iterator<Item = &Segment> + Clone {
        self.segments.range(self.segments.partition_point(|segment| segment.end_offset <= offset)..)
    }

    /// Returns the batches of the tail that have records at or after `offset`.
    pub fn tail_from(&self, offset: i64) -> impl Iterator<Item = &TailBatch> + Clone {
        self.tail.range(self.tail.partition_point(|batch| batch.end_offset <= offset)..)
    }

    /// Adds a batch that has its base offset to the tail, and returns its weight. `head` is updated unless it
    /// includes the batch already, as it can during a restore.
    pub fn push_batch(&mut self, header: &Header, appended_ms: u64) -> u64 {
        let batch = TailBatch {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            max_timestamp: header.max_timestamp,
            appended_ms,
            bytes: header.bytes as u64,
        };
        if batch.end_offset > self.head.end_offset {
            self.head.end_offset = batch.end_offset;
            self.head.producers.record(header, appended_ms);
        }
        self.bytes += batch.bytes;
        self.tail_weight += batch.weight();
        self.tail.push_back(batch);
        batch.weight()
    }

    /// Removes the batches that end at or before `offset` from the tail, and returns them.
    pub fn pop_batches(&mut self, offset: i64) -> Vec<TailBatch> {
        let count = self.tail.partition_point(|batch| batch.end_offset <= offset);
        let removed: Vec<TailBatch> = self.tail.drain(..count).collect();
        self.bytes -= removed.iter().map(|batch| batch.bytes).sum::<u64>();
        self.tail_weight -= removed.iter().map(TailBatch::weight).sum::<u64>();
        if self.tail.capacity() > 4 * self.tail.len().max(16) {
            self.tail.shrink_to_fit();
        }
        removed
    }

    /// Adds a segment, and returns the number of its page.
    pub fn push_segment(&mut self, segment: Segment) -> u64 {
        self.bytes += segment.blob.size;
        self.segments.push_back(segment);
        (self.head.first_segment + self.segments.len() as u64 - 1) / PAGE_SEGMENTS
    }

    /// Removes the segments that end at or before `offset`, and returns them.
    pub fn pop_segments(&mut self, offset: i64) -> Vec<Segment> {
        let count = self.segments.partition_point(|segment| segment.end_offset <= offset);
        let removed: Vec<Segment> = self.segments.drain(..count).collect();
        self.bytes -= removed.iter().map(|segment| segment.blob.size).sum::<u64>();
        self.head.first_segment += count as u64;
        removed
    }

    /// Returns the segments in the page with this number.
    pub fn page(&self, number: u64) -> Vec<Segment> {
        let position = |page: u64| {
            ((page * PAGE_SEGMENTS).saturating_sub(self.head.first_segment) as usize).min(self.segments.len())
        };
        self.segments.range(position(number)..position(number + 1)).copied().collect()
    }

    /// Returns the offset up to which records have expired, if any have.
    ///
    /// Only whole segments and batches expire. Their age counts from the later of their append and their
    /// greatest timestamp, so records with old timestamps are kept for the whole retention time, too. By
    /// size, at least `max_bytes` are kept.
    pub fn expired(&self, retention: &Retention) -> Option<i64> {
        let segments =
            self.segments.iter().map(|it| (it.end_offset, it.blob.size, it.max_timestamp, it.appended_ms));
        let batches = self.tail.iter().map(|it| (it.end_offset, it.bytes, it.max_timestamp, it.appended_ms));
        let mut left = self.bytes;
        let expired = segments.chain(batches).take_while(|&(_, bytes, max_timestamp, appended_ms)| {
            left -= bytes;
            appended_ms.max(max_timestamp.try_into().unwrap_or(0)) < retention.since_ms
                || left >= retention.max_bytes
        });
        expired.last().map(|(end_offset, ..)| end_offset)
    }
}

layout!(struct Head { start_offset, end_offset, first_segment, producers });
