//! Compaction by key: removes the records that a later record with the same key has superseded.
//!
//! A shard's leader compacts one partition at a time, in two passes over its segments. The tail is left
//! alone.
//!
//! 1. The first pass reads the *dirty* records, which no earlier compaction has seen, and notes the newest
//!    offset of each key. If the memory for the keys runs out, the remaining records stay dirty.
//! 2. The second pass reads all segments, from the oldest up to where the first pass ended, and replaces them
//!    by their surviving records. Aborted batches are dropped, too. Offsets never change.
//!
//! Segments are replaced in order, so a tombstone or a transaction marker is never removed before the records
//! that it refers to. Both are kept for at least `delete.retention.ms` after their first compaction. That
//! gives a consumer that has read those records time to read the tombstone or marker, too.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::Malformed;
use quorate_protocol::layout;
use quorate_volumes::BlobId;

use crate::batch::{self, CODEC, GZIP, HEADER_BYTES, Header};
use crate::limits::MAX_BATCH_BYTES;
use crate::query::Segment;
use crate::record::{self, NO_TIMESTAMP, Record};
use crate::topic::{PartitionId, TopicId};
use crate::transaction::Aborted;

/// An estimate of the memory that compaction needs to track one record key, in addition to the key's bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// Says when the partitions of a topic are compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub topic: TopicId,
    /// Records that were appended after this time are not compacted.
    pub appended_until_ms: u64,
    /// A partition is due for compaction once at least this percentage of its segments' bytes is uncompacted.
    pub dirty_percent: u8,
    /// Tombstones that were first compacted at this time or later are kept.
    pub tombstones_since_ms: u64,
}

/// A partition that is due for compaction, with the offsets that bound the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    pub partition: PartitionId,
    pub start_offset: i64,
    /// Earlier compactions have already processed the records before this offset.
    pub dirty_offset: i64,
    /// The records from this offset on are left alone. All transactions before it have ended.
    pub end_offset: i64,
    /// The tombstones before this offset have been kept long enough.
    pub tombstones_offset: i64,
}

/// Notes that the compaction at time `since_ms` has kept tombstones before `end_offset`. A transaction marker
/// counts as a tombstone once its transaction has no batches left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstones {
    pub end_offset: i64,
    pub since_ms: u64,
}

/// Replaces consecutive segments by one that ends at the same offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub partition: PartitionId,
    pub old: Vec<BlobId>,
    pub new: Segment,
    /// No aborted batch is left before this offset.
    pub cleaned_offset: i64,
}

/// The codecs with which compaction decompresses a batch's records, and compresses them again.
pub trait Compression {
    /// `codec` is the number in the batch's attributes, which may be 0 for none.
    ///
    /// # Errors
    /// Fails if the data is damaged, or too large after decompression.
    fn decompress<'a>(&self, codec: i16, data: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed>;

    fn gzip(&self, data: &[u8]) -> Vec<u8>;

    /// Compresses with any codec. After `None`, gzip is used.
    fn compress(&self, _codec: i16, _data: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

/// The part of a compaction that looks into batches. It can take long, so the
/// [host](crate::ShardHost::clean) runs it.
#[derive(Debug)]
pub struct Cleaner {
    /// The compaction in progress. Its `end_offset` is lowered if `newest` reaches its memory limit.
    pub(crate) due: Due,
    /// A tombstone or a transaction marker has been kept only because it is too young.
    pub(crate) has_tombstones: bool,
    /// Superseded records are removed even if their batch grows, because the topic has a maximum lag.
    pub(crate) is_thorough: bool,
    /// The newest record of each key, among those that no earlier compaction has seen.
    newest: BTreeMap<Box<[u8]>, Newest>,
    /// The memory that `newest` may still take.
    room_bytes: usize,
    /// The producers that have a surviving batch after their last transaction marker. The next marker of such
    /// a producer must be kept too.
    unmarked: BTreeSet<i64>,
}

#[derive(Clone, Copy, Debug)]
struct Newest {
    offset: i64,
    is_tombstone: bool,
}

/// One step of a [`Cleaner`]: a pass over one segment.
#[derive(Debug)]
pub struct Job {
    pub(crate) cleaner: Cleaner,
    pub(crate) is_first_pass: bool,
    /// The batches of the segment. The compaction's second pass replaces them by their compacted form.
    pub(crate) batches: Vec<(Header, Bytes)>,
    /// The aborted transactions that overlap the segment.
    pub(crate) aborted: Vec<Aborted>,
    /// The compaction's second pass has dropped a record.
    pub(crate) has_dropped: bool,
}

impl Job {
    /// Runs the compaction's pass over this segment. It stops early once the kept batches exceed
    /// `MAX_BATCH_BYTES`, the most that a segment may hold. The caller must check for that case.
    ///
    /// # Errors
    /// Fails if a batch cannot be decompressed or decoded.
    pub fn run(mut self, compression: &dyn Compression) -> Result<Job, Malformed> {
        let is_aborted = batch::aborted_by(&self.aborted);
        let mut bytes = 0;
        for (header, batch) in core::mem::take(&mut self.batches) {
            let cleaner = &mut self.cleaner;
            let kept = if header.base_offset >= cleaner.due.end_offset {
                Some((header, batch))
            } else if is_aborted(&header) {
                None
            } else if self.is_first_pass {
                cleaner.note_keys(&header, &batch, compression).map(|()| None)?
            } else if header.is_control() {
                cleaner.keeps_marker(&header).then_some((header, batch))
            } else {
                cleaner.clean(header, batch, compression)?
            };
            self.has_dropped |= kept.as_ref().map_or(0, |(rest, _)| rest.records) < header.records;
            bytes += kept.as_ref().map_or(0, |(_, batch)| batch.len());
            self.batches.extend(kept);
            if bytes > MAX_BATCH_BYTES {
                break;
            }
        }
        Ok(self)
    }
}

fn open<'a>(
    header: &Header,
    batch: &'a [u8],
    compression: &dyn Compression,
) -> Result<Cow<'a, [u8]>, Malformed> {
    compression.decompress(header.attributes & CODEC, &batch[HEADER_BYTES..])
}

impl Cleaner {
    pub(crate) fn new(due: Due, room_bytes: usize) -> Self {
        Cleaner {
            due,
            has_tombstones: false,
            is_thorough: false,
            newest: BTreeMap::new(),
            room_bytes,
            unmarked: BTreeSet::new(),
        }
    }

    fn note_keys(
        &mut self,
        header: &Header,
        batch: &[u8],
        compression: &dyn Compression,
    ) -> Result<(), Malformed> {
        if header.is_control() || header.end_offset() <= self.due.dirty_offset {
            return Ok(());
        }
        record::for_each(
            header,
            &open(header, batch, compression)?,
            |Record { offset, key, value, .. }, _| {
                let is_dirty = (self.due.dirty_offset..self.due.end_offset).contains(&offset);
                let Some(key) = key.filter(|_| is_dirty) else { return };
                let found = Newest { offset, is_tombstone: value.is_none() };
                match self.newest.get_mut(key) {
                    Some(newest) => *newest = found,
                    None if self.room_bytes == 0 => self.due.end_offset = offset,
                    None => {
                        self.room_bytes = self.room_bytes.saturating_sub(KEY_OVERHEAD_BYTES + key.len());
                        self.newest.insert(key.into(), found);
                    }
                }
            },
        )
    }

    /// Returns true if a record survives compaction. A record without a key always does: it was written
    /// before compaction was enabled, and nothing supersedes it.
    fn keeps(&mut self, record: &Record<'_>) -> bool {
        let Some(key) = record.key.filter(|_| record.offset < self.due.end_offset) else { return true };
        let is_superseded = self.newest.get(key).is_some_and(|newest| newest.offset > record.offset);
        !is_superseded && (record.value.is_some() || self.keeps_tombstone(record.offset))
    }

    fn is_deleted(&self, record: &Record<'_>) -> bool {
        let newest = record.key.and_then(|key| self.newest.get(key));
        newest.is_some_and(|newest| newest.is_tombstone && newest.offset > record.offset)
    }

    fn keeps_tombstone(&mut self, offset: i64) -> bool {
        let is_young = offset >= self.due.tombstones_offset;
        self.has_tombstones |= is_young;
        is_young
    }

    /// Returns true if compaction must keep this commit or abort marker. Once its transaction has no batches
    /// left, a marker expires like a tombstone.
    fn keeps_marker(&mut self, marker: &Header) -> bool {
        self.unmarked.remove(&marker.producer) || self.keeps_tombstone(marker.base_offset)
    }

    /// Returns what is left of a batch. It keeps its codec unless it would grow, and otherwise gets gzip,
    /// which every client reads. If the result is still larger, the original batch is kept, unless it
    /// has a record of a deleted key: that record would bring the key back once the tombstone is gone.
    fn clean(
        &mut self,
        header: Header,
        batch: Bytes,
        compression: &dyn Compression,
    ) -> Result<Option<(Header, Bytes)>, Malformed> {
        let mut rest = Header { records: 0, max_timestamp: NO_TIMESTAMP, ..header };
        let mut records = Vec::new();
        let mut has_deleted = false;
        record::for_each(&header, &open(&header, &batch, compression)?, |record, encoded| {
            if self.keeps(&record) {
                rest.records += 1;
                rest.max_timestamp = rest.max_timestamp.max(record.timestamp);
                records.extend_from_slice(encoded);
            } else {
                has_deleted |= self.is_deleted(&record);
            }
        })?;
        if rest.records == 0 {
            return Ok(None);
        }
        self.unmarked.extend(header.is_transactional().then_some(header.producer));
        if rest.records == header.records {
            return Ok(Some((header, batch)));
        }
        if header.attributes & CODEC != 0 {
            let alike = compression.compress(header.attributes & CODEC, &records);
            records = alike.filter(|it| HEADER_BYTES + it.len() <= batch.len()).unwrap_or_else(|| {
                rest.attributes = header.attributes & !CODEC | GZIP;
                compression.gzip(&records)
            });
        }
        if HEADER_BYTES + records.len() > batch.len() && !has_deleted && !self.is_thorough {
            return Ok(Some((header, batch)));
        }
        let batch = batch::assemble(&rest, &records);
        Ok(Some((Header { bytes: batch.len(), ..rest }, batch)))
    }
}

layout!(struct Rule { topic, appended_until_ms, dirty_percent, tombstones_since_ms });
layout!(struct Due { partition, start_offset, dirty_offset, end_offset, tombstones_offset });
layout!(struct Tombstones { end_offset, since_ms });
layout!(struct Replacement { partition, old, new, cleaned_offset });
