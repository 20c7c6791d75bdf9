//! What a shard keeps in memory of one partition: its offsets, its segments, and where the batches of its
//! tail are. The batches themselves are only in the store.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorate_protocol::layout;
use quorate_volumes::BlobId;

use super::aborted::AbortedIndex;
use super::keys;
use super::producers::Producers;
use super::writes::Writes;
use crate::batch::Header;
use crate::compaction::Tombstones;
use crate::query::{Bounds, Retention, Segment};
use crate::topic::PartitionId;

/// The maximum number of segments in one page of a partition's segment list. Each page is stored under one
/// key.
const PAGE_SEGMENTS: usize = 64;

/// The memory that a batch of the tail takes besides its bytes, mostly for its key in the store's index.
const BATCH_OVERHEAD_BYTES: u64 = 300;

/// The part of a partition that cannot be derived from its tail and its segments. The head is not written
/// with each append. Instead, loading the state replays the batches after the stored `end_offset`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    pub start_offset: i64,
    pub end_offset: i64,
    pub producers: Producers,
    /// The transactions that have batches here but no commit or abort marker, by producer id.
    pub open: BTreeMap<i64, Unmarked>,
    /// The records before this offset have been compacted.
    pub cleaned_offset: i64,
    pub tombstones: Option<Tombstones>,
    /// After each [rebuild](super::recovery) of the shard, the partition skips a range of offsets. This is
    /// the number of rebuilds for which it has done so.
    pub rebuilds: u64,
}

/// A transaction that has no commit or abort marker in a partition yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unmarked {
    pub first_offset: i64,
    pub epoch: i16,
    /// The batches come from a backup, so no marker of this cluster's coordinators applies to them.
    pub is_imported: bool,
}

impl Head {
    pub(super) fn save(&mut self, id: PartitionId, writes: &mut Writes) {
        self.producers.save(id, writes);
        writes.put(keys::head(id), self);
    }

    /// Updates `open` for an appended batch: a transactional batch opens its producer's transaction, and a
    /// marker ends it. The batch's base offset must already be assigned.
    pub fn track_transaction(&mut self, batch: &Header, is_imported: bool) {
        if batch.is_control() {
            self.open.remove(&batch.producer);
        } else if batch.is_transactional() {
            let first =
                Unmarked { first_offset: batch.base_offset, epoch: batch.producer_epoch, is_imported };
            self.open.entry(batch.producer).or_insert(first);
        }
    }
}

/// A batch of the tail, without its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TailBatch {
    pub base_offset: i64,
    pub end_offset: i64,
    pub max_timestamp: i64,
    pub appended_ms: u64,
    pub bytes: u64,
    pub records: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub head: Head,
    pub aborted: AbortedIndex,
    /// The [counts](super::counts) of segments, by their end offsets.
    pub counts: BTreeMap<i64, u64>,
    /// The partition's segments. This list is stored in pages, and each segment is paired with its page
    /// number.
    segments: VecDeque<(u64, Segment)>,
    tail: VecDeque<TailBatch>,
    /// The size of all segments and batches.
    bytes: u64,
    /// The memory that the batches in `tail` take: the sum of their [weights](TailBatch::weight).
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
        let head = Head {
            start_offset: 0,
            end_offset: 0,
            producers: Producers::new(),
            open: BTreeMap::new(),
            cleaned_offset: 0,
            tombstones: None,
            rebuilds: 0,
        };
        Partition {
            head,
            aborted: AbortedIndex::new(),
            counts: BTreeMap::new(),
            segments: VecDeque::new(),
            tail: VecDeque::new(),
            bytes: 0,
            tail_weight: 0,
        }
    }

    pub fn bounds(&self) -> Bounds {
        let Head { start_offset, end_offset, ref open, .. } = self.head;
        let first_open = open.values().map(|it| it.first_offset.max(start_offset)).min();
        Bounds {
            start_offset,
            end_offset,
            stable_offset: first_open.unwrap_or(end_offset),
            bytes: self.bytes,
        }
    }

    pub fn tail_weight(&self) -> u64 {
        self.tail_weight
    }

    /// Returns the segments that have records at or after `offset`.
    pub fn segments_from(&self, offset: i64) -> impl Iterator<Item = &Segment> + Clone {
        self.segments.range(self.segments_until(offset)..).map(|(_, segment)| segment)
    }

    /// Returns the offset at which the last segment ends, or else the start offset.
    pub fn segments_end(&self) -> i64 {
        self.segments.back().map_or(self.head.start_offset, |(_, last)| last.end_offset)
    }

    /// Returns the number of segments that end at or before `offset`.
    fn segments_until(&self, offset: i64) -> usize {
        self.segments.partition_point(|(_, segment)| segment.end_offset <= offset)
    }

    /// Returns the batches of the tail that have records at or after `offset`.
    pub fn tail_from(&self, offset: i64) -> impl Iterator<Item = &TailBatch> + Clone {
        self.tail.range(self.tail.partition_point(|batch| batch.end_offset <= offset)..)
    }

    /// Adds a batch to the tail, and returns its weight. Its base offset must already be assigned. Updates
    /// `head` unless that covers the batch already, which can happen while the state is loaded from the
    /// store.
    pub fn push_batch(&mut self, header: &Header, appended_ms: u64) -> u64 {
        let batch = TailBatch {
            base_offset: header.base_offset,
            end_offset: header.end_offset(),
            max_timestamp: header.max_timestamp,
            appended_ms,
            bytes: header.bytes as u64,
            records: header.data_records(),
        };
        if batch.end_offset > self.head.end_offset {
            self.head.end_offset = batch.end_offset;
            self.head.producers.record(header, appended_ms);
            self.head.track_transaction(header, false);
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

    /// The list of segments is stored in pages. Returns the number of the page for the next segment.
    pub fn next_page(&self) -> u64 {
        let last = self.segments.back().map_or(0, |(page, _)| *page);
        last + u64::from(self.page(last).len() >= PAGE_SEGMENTS)
    }

    pub fn push_segment(&mut self, page: u64, segment: Segment) {
        self.bytes += segment.blob.size;
        self.segments.push_back((page, segment));
    }

    /// Removes the segments that end at or before `offset`. Returns their page numbers in the segment list,
    /// and the segments.
    pub fn pop_segments(&mut self, offset: i64) -> (BTreeSet<u64>, Vec<Segment>) {
        let removed: (_, Vec<Segment>) = self.segments.drain(..self.segments_until(offset)).unzip();
        self.bytes -= removed.1.iter().map(|segment| segment.blob.size).sum::<u64>();
        removed
    }

    /// Replaces the consecutive segments whose blobs are `old` by `new`, which must end at the same offset.
    /// Returns the numbers of the segment list's pages that have changed and the old segments, or `None` if
    /// there are no such segments.
    pub fn replace_segments(
        &mut self,
        old: &[BlobId],
        new: Segment,
    ) -> Option<(BTreeSet<u64>, Vec<Segment>)> {
        let end = self.segments_until(new.end_offset);
        let start = end.checked_sub(old.len())?;
        let replaced = self.segments.range(start..end);
        let &(page, last) = replaced.clone().next_back()?;
        if last.end_offset != new.end_offset || !replaced.map(|(_, it)| &it.blob.id).eq(old) {
            return None;
        }
        let (pages, removed): (_, Vec<Segment>) = self.segments.drain(start..end).unzip();
        self.segments.insert(start, (page, new));
        self.bytes = self.bytes + new.blob.size - removed.iter().map(|it| it.blob.size).sum::<u64>();
        Some((pages, removed))
    }

    fn page(&self, number: u64) -> Vec<Segment> {
        let from = self.segments.range(self.segments.partition_point(|(page, _)| *page < number)..);
        from.map_while(|(page, segment)| (*page == number).then_some(*segment)).collect()
    }

    pub(super) fn write_pages(
        &self,
        id: PartitionId,
        numbers: impl IntoIterator<Item = u64>,
        writes: &mut Writes,
    ) {
        for number in numbers {
            match self.page(number) {
                page if page.is_empty() => writes.remove(keys::page(id, number)),
                page => writes.put(keys::page(id, number), &page),
            }
        }
    }

    /// Returns the offset up to which records have expired, if any have.
    ///
    /// Only whole segments and batches expire. Their age counts from their append time or their greatest
    /// timestamp, whichever is later. So records with old timestamps are kept for the whole retention time,
    /// too. The size limit never shrinks a partition below `max_bytes`.
    pub fn expired(&self, retention: &Retention) -> Option<i64> {
        let segments = self
            .segments
            .iter()
            .map(|(_, it)| (it.end_offset, it.blob.size, it.max_timestamp, it.appended_ms));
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

layout!(struct Head { start_offset, end_offset, producers, open, cleaned_offset, tombstones, rebuilds });
layout!(struct Unmarked { first_offset, epoch, is_imported });
