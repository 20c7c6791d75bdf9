//! Runs the [compaction by key](crate::compaction) of the shards that this member leads.
//!
//! A segment is replaced only if its partition still lists it. So a compaction can stop at any point, and a
//! former leader that continues its compaction does no harm.
//! If retention or a trim raises the partition's start meanwhile, the compaction continues from there.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::levels::RECORD_COUNTS;
use quorate_volumes::Severity;

use super::Streams;
use super::routing::Shard;
use super::schedule::segment_span_ms;
use crate::batch::{self, Header};
use crate::command::Command;
use crate::compaction::{Cleaner, Due, Job, Replacement};
use crate::error::Error;
use crate::limits::MAX_BATCH_BYTES;
use crate::query::{Answer, Data, Found, Query, Read, Segment};
use crate::record::{NO_TIMESTAMP, build_gap};
use crate::topic::{PartitionId, Topic};
use crate::transaction::Aborted;

/// How many times per sweep interval a member looks for partitions that are due for compaction.
const CHECKS_PER_INTERVAL: u64 = 4;

/// The number of sweep intervals for which a partition is skipped after its records have made a compaction
/// fail.
const PAUSED_INTERVALS: u64 = 60;

/// Compaction lists a partition's segments in pages. This is the total size of the segments in one page.
const LISTING_BYTES: u32 = 64 << 20;

/// The maximum number of segments that one command replaces.
const MAX_REPLACED: usize = 256;

/// Segments are merged only within one time window, whose length is `retention.ms` divided by this number. A
/// segment expires with its newest record, so without windows, repeated merging could keep it forever.
const PARTS_OF_RETENTION: u64 = 4;

impl Streams {
    pub(super) async fn run_compactions(self) {
        let has_work = |it: &Arc<Topic>| it.settings.is_compacted() || segment_span_ms(it).is_some();
        // The partitions whose compaction would fail again, each with the time of its next attempt.
        let mut paused: BTreeMap<PartitionId, u64> = BTreeMap::new();
        loop {
            self.sleep(self.options.sweep_ms / CHECKS_PER_INTERVAL).await;
            paused.retain(|_, until_ms| *until_ms > self.volumes.now_ms());
            if !self.known_catalog().is_some_and(|catalog| catalog.topics().any(has_work)) {
                continue;
            }
            for shard in self.led_shards() {
                // Ignore the error: if the shard does not answer, its sweep reports that.
                for due in shard.due_compactions().await.unwrap_or_default() {
                    if !paused.contains_key(&due.partition)
                        && let Err(Error::SegmentTooLarge | Error::MalformedBatch) =
                            shard.compact_or_log(due).await
                    {
                        paused.insert(
                            due.partition,
                            self.volumes.now_ms() + PAUSED_INTERVALS * self.options.sweep_ms,
                        );
                    }
                }
            }
        }
    }
}

impl Shard {
    async fn compact_or_log(&self, due: Due) -> Result<(), Error> {
        let host = self.streams.volumes.host();
        // Check the leadership and the settings again: compacting earlier partitions may have taken long.
        let catalog = self.streams.known_catalog().filter(|_| host.leads(self.id)).unwrap_or_default();
        let Some(topic) = catalog.by_id(due.partition.topic).filter(|it| it.settings.is_compacted()) else {
            return Ok(());
        };
        let is_thorough = topic.settings.max_compaction_lag_ms().is_some();
        let mut result = self.compact(due, topic, is_thorough).await;
        if is_thorough && result == Err(Error::SegmentTooLarge) {
            // A batch that grows too much must not keep the rest of its partition from being compacted.
            result = self.compact(due, topic, false).await;
        }
        match result {
            // Another leader has changed the partition, or the topic has been deleted.
            Ok(()) | Err(Error::StaleOffload | Error::OffsetOutOfRange | Error::NoSuchTopic) => {}
            Err(error) => {
                let Topic { name, .. } = &**topic;
                let index = due.partition.index;
                let message = format_args!("partition {index} of topic {name} cannot be compacted: {error}");
                host.log(Severity::Warning, message);
            }
        }
        result
    }

    async fn compact(&self, due: Due, topic: &Topic, is_thorough: bool) -> Result<(), Error> {
        let mut cleaner = Cleaner::new(due, self.streams.options.compaction_bytes);
        cleaner.is_thorough = is_thorough;
        let mut dirty = Segments::new(self, due.partition, due.dirty_offset);
        while let Some((_, data)) = dirty.next(cleaner.due.end_offset).await? {
            cleaner = dirty.pass(cleaner, data, true).await?.cleaner;
        }
        let part_ms = topic.settings.retention_ms().map_or(u64::MAX, |ms| (ms / PARTS_OF_RETENTION).max(1));
        let part_ms = part_ms.min(segment_span_ms(topic).unwrap_or(u64::MAX));
        let max_bytes = self.streams.options.segment_bytes as usize;
        let mut all = Segments::new(self, due.partition, due.start_offset);
        let mut joined = Joined::default();
        while let Some((segment, data)) = all.next(cleaner.due.end_offset).await? {
            let job = all.pass(cleaner, data, false).await?;
            let fits = joined.old.len() < MAX_REPLACED
                && joined.bytes + size_of_all(&job.batches) <= max_bytes
                && joined
                    .old
                    .last()
                    .is_none_or(|it| it.appended_ms / part_ms == segment.appended_ms / part_ms);
            if !fits {
                self.replace(core::mem::take(&mut joined), &job.cleaner.due).await?;
            }
            joined.push(segment, &job);
            cleaner = job.cleaner;
        }
        self.replace(joined, &cleaner.due).await?;
        let Cleaner { due: done, has_tombstones, .. } = cleaner;
        self.execute(Command::Compacted { done, has_tombstones }).await.map(drop)
    }

    async fn start_offset(&self, partition: PartitionId) -> Result<i64, Error> {
        let bounds = ask!(self, Query::Bounds([partition].into()), Answer::Bounds(mut all) => all.pop())?;
        Ok(bounds.ok_or(Error::Internal)??.start_offset)
    }

    /// Replaces those segments in `joined` that have not been trimmed. They must not be skipped, because a
    /// later tombstone may be removed next.
    async fn replace(&self, mut joined: Joined, due: &Due) -> Result<(), Error> {
        loop {
            let result = self.try_replace(&joined, due).await;
            if result != Err(Error::StaleOffload) || !joined.trim(self.start_offset(due.partition).await?) {
                return result;
            }
        }
    }

    /// Merges the segments in `joined` into one segment with their surviving batches. Does nothing if there
    /// is only one segment and no record was dropped from it.
    async fn try_replace(&self, joined: &Joined, due: &Due) -> Result<(), Error> {
        let Joined { old, batches, has_dropped, .. } = joined;
        let Some(&Segment { end_offset, .. }) = old.last().filter(|_| *has_dropped || old.len() > 1) else {
            return Ok(());
        };
        // The last batch must end where the segment ends, or consumers never advance to the next segment. Add
        // an empty batch if necessary.
        let is_short = batches.last().is_none_or(|(last, _)| last.end_offset() < end_offset);
        let gap = build_gap(end_offset - 1..end_offset).filter(|_| is_short);
        let data: Bytes =
            Vec::from_iter(batches.iter().map(|(_, batch)| &batch[..]).chain(gap.as_deref())).concat().into();
        let (blob, hints) = self.write_blob(&data).await?;
        let new = Segment {
            blob,
            end_offset,
            max_timestamp: batches.iter().map(|(it, _)| it.max_timestamp).max().unwrap_or(NO_TIMESTAMP),
            appended_ms: old.iter().map(|segment| segment.appended_ms).max().unwrap_or(0),
        };
        let old = old.iter().map(|segment| segment.blob.id).collect();
        let cleaned_offset = end_offset.min(due.end_offset);
        let replacement = Replacement { partition: due.partition, old, new, cleaned_offset };
        let records = batches.iter().map(|(header, _)| header.data_records()).sum();
        let command = match self.streams.volumes.host().level() >= RECORD_COUNTS {
            true => Command::ReplaceCounted { replacement, records },
            false => Command::Replace(replacement),
        };
        let errors = self.execute_each(command).await;
        self.streams.volumes.send_hints(self.id, &hints, errors == Err(Error::OutcomeUnknown));
        errors?.into_iter().flatten().next().map_or(Ok(()), Err)
    }
}

fn size_of_all(batches: &[(Header, Bytes)]) -> usize {
    batches.iter().map(|(_, batch)| batch.len()).sum()
}

/// Consecutive segments, and those of their batches that survive the compaction.
#[derive(Default)]
struct Joined {
    old: Vec<Segment>,
    batches: Vec<(Header, Bytes)>,
    bytes: usize,
    has_dropped: bool,
}

impl Joined {
    /// Removes the segments that end at or before `offset`. Returns true if there were any.
    fn trim(&mut self, offset: i64) -> bool {
        let count = self.old.partition_point(|segment| segment.end_offset <= offset);
        let Some(last) = self.old.drain(..count).next_back() else { return false };
        self.batches.retain(|(header, _)| header.end_offset() > last.end_offset);
        true
    }

    fn push(&mut self, segment: Segment, Job { batches, has_dropped, .. }: &Job) {
        self.old.push(segment);
        self.bytes += size_of_all(batches);
        self.has_dropped |= has_dropped;
        // Copy the batches: each is a slice of its segment, and would keep the whole segment in memory.
        self.batches.extend(batches.iter().map(|(header, batch)| (*header, Bytes::copy_from_slice(batch))));
    }
}

/// Walks through the segments of a partition.
struct Segments<'a> {
    shard: &'a Shard,
    partition: PartitionId,
    /// The end of the segment that was returned last.
    offset: i64,
    listed: VecDeque<Segment>,
    /// The aborted transactions that overlapped the segments when those were listed.
    aborted: Vec<Aborted>,
}

impl<'a> Segments<'a> {
    fn new(shard: &'a Shard, partition: PartitionId, offset: i64) -> Self {
        Segments { shard, partition, offset, listed: VecDeque::new(), aborted: Vec::new() }
    }

    /// Returns the next segment that has not been trimmed, unless it begins at or after `end_offset`.
    async fn next(&mut self, end_offset: i64) -> Result<Option<(Segment, Bytes)>, Error> {
        while self.offset < end_offset {
            let error = match self.read().await {
                Ok(next) => return Ok(Some(next)),
                Err(error) => error,
            };
            let start_offset = self.shard.start_offset(self.partition).await?;
            if start_offset <= self.offset {
                return Err(error);
            }
            self.offset = start_offset;
            self.listed.clear();
        }
        Ok(None)
    }

    async fn read(&mut self) -> Result<(Segment, Bytes), Error> {
        if self.listed.is_empty() {
            let Segments { partition, offset, .. } = *self;
            let read = Read { partition, offset, max_bytes: LISTING_BYTES, is_committed: true };
            let Found { data: Data::Segments(listed), aborted, .. } = self.shard.find(read).await? else {
                return Err(Error::StaleOffload);
            };
            self.listed = listed.into();
            self.aborted = aborted;
        }
        let segment = self.listed.pop_front().ok_or(Error::Internal)?;
        let data = self.shard.streams.download_segment(self.shard.id, segment.blob).await?;
        if data.len() as u64 != segment.blob.size {
            return Err(Error::MalformedBatch);
        }
        self.offset = segment.end_offset;
        Ok((segment, data))
    }

    async fn pass(&self, cleaner: Cleaner, data: Bytes, is_first_pass: bool) -> Result<Job, Error> {
        let streams = &self.shard.streams;
        let batches = Vec::from_iter(batch::split(data.clone()));
        if size_of_all(&batches) != data.len() {
            return Err(Error::MalformedBatch);
        }
        let aborted = self.aborted.clone();
        let job =
            streams.host.clean(Job { cleaner, is_first_pass, batches, aborted, has_dropped: false }).await?;
        if size_of_all(&job.batches) > MAX_BATCH_BYTES { Err(Error::SegmentTooLarge) } else { Ok(job) }
    }
}
