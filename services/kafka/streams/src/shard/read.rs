//! Answers queries from the state of a shard or of the catalog.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Bound;

use bytes::Bytes;
use quorate_kv::Storage;
use quorate_volumes::{BlobId, Position};

use super::keys;
use super::partition::{Partition, TailBatch};
use super::state::{ShardState, TIME_BYTES};
use crate::error::Error;
use crate::query::{Answer, Bounds, Data, Found, Query, Read, Retention, Seek, Tail};
use crate::topic::PartitionId;
use crate::transaction::ActiveProducer;

/// The number of blobs in one page of [`Query::Blobs`].
const PAGE_BLOBS: usize = 4096;

static EMPTY: Partition = Partition::new();

impl<S: Storage> ShardState<S> {
    pub fn query(&self, query: &Query) -> Answer {
        let epoch = self.counters.epoch;
        match query {
            Query::Catalog => Answer::Catalog(Arc::clone(&self.catalog)),
            Query::Read { reads, max_bytes, has_minimum } => {
                let mut budget = Budget { bytes: (*max_bytes).into(), has_minimum: *has_minimum };
                Answer::Data(reads.iter().map(|read| self.read(read, &mut budget)).collect())
            }
            Query::Seek(seek) => Answer::Data([self.seek(seek)].into()),
            Query::Bounds(ids) => Answer::Bounds(ids.iter().map(|id| self.bounds(*id)).collect()),
            Query::Cursors(ids) => Answer::Cursors(ids.iter().map(|id| self.cursor(*id)).collect()),
            Query::Counts(from) => Answer::Counts(
                from.iter().map(|&(id, at)| Ok((self.bounds(id)?, self.records_from(id, at)?))).collect(),
            ),
            Query::Expired(rules) => {
                Answer::Expired(rules.iter().flat_map(|rule| self.expired(rule)).collect())
            }
            Query::Tails { count, segment_bytes, total_bytes } => {
                Answer::Tails(self.due_tails(*count as usize, *segment_bytes, *total_bytes))
            }
            Query::Summary => {
                Answer::Summary { tail_bytes: self.tail_weight, epoch, changes: self.counters.changes }
            }
            Query::Offsets { group, partitions } => {
                Answer::Offsets(self.offsets(group, partitions.as_deref()))
            }
            Query::TopicOffsets { topic, from } => self.topic_offsets(*topic, from),
            Query::Blobs { volumes, after } => Answer::Blobs(self.blobs_in(volumes, *after)),
            Query::BlobChanges(asked) => {
                let rebuilds = quorate_kv::Rebuild::count_before(self.store.meta().applied_index);
                let now = Position { rebuilds, revision: self.counters.changes, epoch };
                Answer::BlobChanges(self.blob_changes.page(asked, now, now.revision))
            }
            Query::Unlisted(blobs) => {
                let blobs = blobs.iter().copied().filter(|id| !self.blobs.contains_key(id)).collect();
                Answer::Unlisted { blobs, epoch }
            }
            Query::Enlisted(enlistment) => Answer::Enlisted(self.enlisted(enlistment)),
            Query::Transaction(id) => Answer::Transaction(
                self.transaction(id).map(|(it, partitions)| (it, Vec::from_iter(partitions))),
            ),
            Query::Transactions { after } => self.transactions_after(after),
            Query::ActiveTransactions => Answer::Transactions(Vec::from_iter(self.active.clone())),
            Query::OpenTransactions => {
                Answer::Tickets(self.open.values().map(|it| it.ticket.clone()).collect())
            }
            Query::Producers(id) => Answer::Producers(self.producers(*id)),
            Query::DueCompactions(rules) => Answer::DueCompactions(self.due_compactions(rules)),
            Query::OldTails { rules, segment_bytes } => Answer::Tails(self.old_tails(rules, *segment_bytes)),
            Query::Unsubscribed { catalog, now_ms } => self.unsubscribed(catalog, *now_ms),
            Query::Limits => Answer::Limits(self.limits.clone()),
            Query::LastLoss => Answer::LastLoss(self.last_loss_ms()),
            // Only a `ShardSite` has transactions with keys.
            Query::Prepared => Answer::Prepared(Vec::new()),
            Query::Fences => Answer::Fences(self.fences.values().map(|stored| stored.fence).collect()),
        }
    }

    /// # Errors
    /// Returns [`Error::NoSuchTopic`] if the topic has been deleted, unless it is in the trash.
    pub fn bounds(&self, id: PartitionId) -> Result<Bounds, Error> {
        self.partition(id).map(Partition::bounds)
    }

    pub(super) fn partition(&self, id: PartitionId) -> Result<&Partition, Error> {
        match self.partitions.get(&id) {
            Some(partition) => Ok(partition),
            None if self.is_closed(id.topic) => Err(Error::NoSuchTopic),
            None => Ok(&EMPTY),
        }
    }

    pub(super) fn batch(&self, id: PartitionId, batch: &TailBatch) -> Bytes {
        let value = self.value(&keys::batch(id, batch.base_offset));
        value.expect("every batch of a tail has a key").slice(TIME_BYTES..)
    }

    fn producers(&self, id: PartitionId) -> Result<Vec<ActiveProducer>, Error> {
        let with_transaction = |it: ActiveProducer| ActiveProducer {
            transaction_offset: self.first_offset_of(id, it.producer.id),
            ..it
        };
        Ok(self.partition(id)?.head.producers.list().map(with_transaction).collect())
    }

    fn read(&self, read: &Read, budget: &mut Budget) -> Result<Found, Error> {
        self.check_unfenced(read.partition)?;
        let partition = self.partition(read.partition)?;
        let bounds = partition.bounds();
        if !(bounds.start_offset..=self.next_offset(read.partition)).contains(&read.offset) {
            return Err(Error::OffsetOutOfRange);
        }
        let limit = bounds.readable_offset(read.is_committed);
        let mut left = u64::from(read.max_bytes);
        // The offset after the last record that is returned.
        let mut end = read.offset;
        let mut segments = partition.segments_from(read.offset).peekable();
        let data = if segments.peek().is_some() {
            let wanted = segments.take_while(|segment| {
                // A segment is read whole, however little of it the caller needs, so its full size counts.
                // The first segment may exceed the budget, unless the budget is already used up.
                let take = if end == read.offset { Budget::overdraw } else { Budget::take };
                let is_taken = end < limit && take(budget, &mut left, segment.blob.size);
                end = if is_taken { segment.end_offset } else { end };
                is_taken
            });
            Data::Segments(wanted.copied().collect())
        } else {
            let batches = partition.tail_from(read.offset).take_while(|_| read.offset < limit);
            let wanted = batches.take_while(|it| it.base_offset < limit && budget.take(&mut left, it.bytes));
            let wanted = wanted.inspect(|batch| end = batch.end_offset);
            Data::Batches(wanted.map(|batch| self.batch(read.partition, batch)).collect())
        };
        let aborted =
            if read.is_committed { partition.aborted.overlapping(read.offset..end) } else { Vec::new() };
        Ok(Found { bounds, data, aborted })
    }

    fn seek(&self, seek: &Seek) -> Result<Found, Error> {
        self.check_unfenced(seek.partition)?;
        let partition = self.partition(seek.partition)?;
        let offset = seek.offset.max(partition.head.start_offset);
        let mut segments = partition.segments_from(offset);
        let mut batches = partition.tail_from(offset);
        let timestamp = seek.timestamp.unwrap_or_else(|| {
            let of_segments = segments.clone().map(|segment| segment.max_timestamp);
            of_segments.chain(batches.clone().map(|batch| batch.max_timestamp)).max().unwrap_or(0)
        });
        let data = match segments.find(|segment| segment.max_timestamp >= timestamp) {
            Some(segment) => Data::Segments([*segment].into()),
            None => {
                let found = batches.find(|batch| batch.max_timestamp >= timestamp);
                Data::Batches(found.into_iter().map(|batch| self.batch(seek.partition, batch)).collect())
            }
        };
        Ok(Found { bounds: partition.bounds(), data, aborted: Vec::new() })
    }

    fn expired(&self, rule: &Retention) -> impl Iterator<Item = (PartitionId, i64)> {
        let partitions = self.partitions.range(rule.topic.all_partitions());
        partitions.filter_map(|(id, partition)| Some((*id, partition.expired(rule)?)))
    }

    fn due_tails(&self, count: usize, segment_bytes: u64, total_bytes: u64) -> Vec<Tail> {
        let least = if self.tail_weight > total_bytes { 1 } else { segment_bytes };
        if self.tail_weight < least {
            return Vec::new();
        }
        let mut due: Vec<_> = self.partitions.iter().filter(|(_, it)| it.tail_weight() >= least).collect();
        due.sort_by_key(|(_, partition)| Reverse(partition.tail_weight()));
        let mut tails = Vec::new();
        for (id, partition) in due {
            let mut batches = partition.tail_from(0).peekable();
            let mut weight = partition.tail_weight();
            // A long tail yields several segments, but a short remainder waits for more batches.
            while let Some(first) = batches.next().filter(|_| tails.len() < count) {
                let mut taken = Vec::from([first]);
                let mut bytes = first.bytes;
                while let Some(batch) = batches.next_if(|batch| bytes + batch.bytes <= segment_bytes) {
                    bytes += batch.bytes;
                    taken.push(batch);
                }
                tails.push(Tail {
                    partition: *id,
                    base_offset: first.base_offset,
                    end_offset: taken[taken.len() - 1].end_offset,
                    batches: taken.iter().map(|batch| self.batch(*id, batch)).collect(),
                });
                weight -= taken.iter().map(|batch| batch.weight()).sum::<u64>();
                if weight < segment_bytes {
                    break;
                }
            }
        }
        tails
    }

    fn blobs_in(&self, volumes: &[u32], after: Option<BlobId>) -> Vec<(BlobId, u32)> {
        let of_volume = |&volume: &u32| {
            let first = BlobId { volume, ..BlobId::default() };
            let from = after.filter(|after| *after >= first).map_or(Bound::Included(first), Bound::Excluded);
            self.blobs.range((from, Bound::Unbounded)).take_while(move |(id, _)| id.volume == volume)
        };
        volumes.iter().flat_map(of_volume).map(|(id, blocks)| (*id, *blocks)).take(PAGE_BLOBS).collect()
    }
}

/// How many more bytes a [`Query::Read`] may return.
struct Budget {
    bytes: u64,
    /// True if the next batch is returned even if it exceeds the limits. This applies only to the first
    /// batch.
    has_minimum: bool,
}

impl Budget {
    /// Takes `bytes` from the budget and from `left`, the rest of one partition's limit. Returns false if
    /// they do not fit.
    fn take(&mut self, left: &mut u64, bytes: u64) -> bool {
        let fits = core::mem::take(&mut self.has_minimum) || bytes <= self.bytes.min(*left);
        if fits {
            self.bytes = self.bytes.saturating_sub(bytes);
            *left = left.saturating_sub(bytes);
        }
        fits
    }

    /// Like `take`, but succeeds even if `bytes` does not fit, unless the budget or `left` is already 0.
    fn overdraw(&mut self, left: &mut u64, bytes: u64) -> bool {
        self.has_minimum |= self.bytes.min(*left) > 0;
        self.take(left, bytes)
    }
}
