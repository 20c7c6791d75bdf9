//! Applies the commands of a shard or of the catalog.
//!
//! Records are removed by four commands only: an offload, which lists their segment in the same revision; a
//! trim, which imports and copies include; the replacement of segments by a compaction; and the closing of a
//! deleted topic.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use quorate_kv::Storage;

use super::keys;
use super::partition::TailBatch;
use super::state::{ShardState, TIME_BYTES};
use super::writes::Writes;
use crate::batch::{self, Header};
use crate::catalog::{CatalogChange, PartitionQuota, Touched, TrashChange, allocate_id};
use crate::command::{Append, Appended, Command, Offload, Outcome};
use crate::error::Error;
use crate::query::Segment;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::Producer;

fn each<T>(items: impl IntoIterator<Item = T>, apply: impl FnMut(T) -> Result<(), Error>) -> Outcome {
    Outcome::Each(items.into_iter().map(apply).map(Result::err).collect())
}

impl<S: Storage> ShardState<S> {
    /// Executes the command of the log entry with this index.
    pub fn apply(&mut self, index: u64, time_ms: u64, command: Command) -> Outcome {
        self.execute(index, time_ms, true, command)
    }

    /// Executes a command. `is_recent` is false if it has waited in a prepared transaction with keys since
    /// `time_ms`. Such a transaction is decided, so its batches pass a fence.
    pub(super) fn execute(&mut self, index: u64, time_ms: u64, is_recent: bool, command: Command) -> Outcome {
        let mut writes = Writes::default();
        let counters = self.counters;
        let tail_weight = self.tail_weight;
        self.note_rebuilds(index, time_ms, is_recent);
        let outcome = self.dispatch(time_ms, is_recent, command, &mut writes);
        if self.counters != counters {
            writes.put([keys::COUNTERS], &self.counters);
        }
        self.commit(writes, self.tail_weight < tail_weight);
        outcome
    }

    fn dispatch(&mut self, time_ms: u64, is_recent: bool, command: Command, writes: &mut Writes) -> Outcome {
        let mut outcome = Outcome::Done;
        match command {
            Command::Append(all) => outcome = self.append_all(&all, time_ms, is_recent, writes),
            Command::Offload(all) => outcome = each(&all, |it| self.offload(it, writes)),
            Command::Trim(all) => outcome = self.trim_all(&all, writes),
            Command::Sweep { now_ms } => self.sweep(now_ms, time_ms, writes),
            Command::CloseTopics(topics) => self.close(&topics, writes),
            Command::Catalog(all) => outcome = each(all, |it| self.change(it, None, time_ms, writes)),
            Command::CatalogWithQuotas(all) => {
                outcome = each(all, |(it, quota)| self.change(it, quota, time_ms, writes));
            }
            Command::Trash(all) => outcome = each(all, |it| self.change_trash(it, time_ms, writes)),
            Command::SetSettings { expected, settings } => {
                outcome = self.set_settings(expected, settings, writes)
            }
            Command::ExpireOffsets { now_ms, unsubscribed } => {
                self.expire_offsets(&unsubscribed, now_ms, time_ms, writes)
            }
            Command::Fence(fences) => self.set_fences(fences, writes),
            Command::NewProducer => outcome = self.new_producer(time_ms),
            Command::StoreGroup { name, record } => self.store_classic_group(&name, record, writes),
            Command::StoreConsumers { name, changes } => self.store_consumers(&name, changes, writes),
            Command::ConfigureGroup { name, edits } => self.configure_group(&name, &edits, writes),
            Command::SetOffsets { group, offsets } => outcome = self.commit_offsets(&group, offsets, writes),
            Command::DeleteGroup(name) => outcome = self.drop_group(&name, None, writes),
            Command::DeleteGroupWithin { name, topics } => {
                outcome = self.drop_group(&name, Some(&topics), writes);
            }
            Command::Import(it) => outcome = Outcome::Each([self.import(&it, time_ms, writes).err()].into()),
            Command::ImportOffsets(offsets) => self.import_offsets(offsets, writes),
            Command::FinishImports(topic) => self.finish_imports(topic, time_ms, writes),
            Command::Copy(range) => outcome = each([range], |it| self.copy(it, time_ms, writes)),
            Command::CopyOffsets { group, offsets } => {
                outcome = Outcome::CopiedOffsets(self.copy_offsets(&group, offsets, writes));
            }
            Command::EndCopies(topic) => self.end_copies(topic, time_ms, writes),
            Command::Transact { id, step } => {
                outcome = Outcome::Transaction(self.step_transaction(id, step, time_ms, writes));
            }
            Command::HoldOffsets { ticket, group, offsets } => {
                outcome = Outcome::Each([self.hold_offsets(&ticket, &group, offsets, writes).err()].into());
            }
            Command::Mark(marker) => self.mark(marker, time_ms, writes),
            Command::Replace(it) => outcome = each([it], |it| self.replace(&it, None, writes)),
            Command::ReplaceCounted { replacement, records } => {
                outcome = each([replacement], |it| self.replace(&it, Some(records), writes));
            }
            Command::Compacted { done, has_tombstones } => {
                self.finish_compaction(&done, has_tombstones, time_ms, writes);
            }
            Command::SetLimits(values) => self.set_limits(&values, writes),
            Command::Upgrade { may_replace } => self.upgrade(may_replace, time_ms, writes),
            Command::MoveOwned(step) => self.move_owned(&step, writes),
        }
        outcome
    }

    fn append_all(&mut self, all: &[Append], time_ms: u64, is_recent: bool, writes: &mut Writes) -> Outcome {
        Outcome::Appended(all.iter().map(|it| self.append(it, time_ms, is_recent, writes)).collect())
    }

    fn trim_all(&mut self, all: &[(PartitionId, i64)], writes: &mut Writes) -> Outcome {
        Outcome::Trimmed(all.iter().map(|&(id, to)| self.trim(id, to, writes)).collect())
    }

    fn new_producer(&mut self, time_ms: u64) -> Outcome {
        Outcome::Producer(allocate_id(&mut self.counters.next_producer, time_ms) as i64)
    }

    fn append(
        &mut self,
        append: &Append,
        time_ms: u64,
        is_recent: bool,
        writes: &mut Writes,
    ) -> Result<Appended, Error> {
        let Append { partition: id, batch, first_new_producer, ticket } = append;
        if is_recent {
            self.check_unfenced(*id)?;
        }
        let is_valid = |header: &Header| {
            let producer = Producer { id: header.producer, epoch: header.producer_epoch };
            header.bytes == batch.len()
                && !header.is_control()
                && header.is_transactional().then_some(producer) == ticket.as_ref().map(|it| it.producer)
        };
        let header = Header::parse(batch).filter(is_valid).ok_or(Error::MalformedBatch)?;
        if let Some(ticket) = ticket {
            self.open_transaction(ticket, time_ms, writes)?;
        }
        let head = &self.partition(*id)?.head;
        let start_offset = head.start_offset;
        let duplicate = match head.producers.check(&header, *first_new_producer) {
            Err(Error::OutOfOrderSequence) if self.can_skip_ahead(*id, &header) => None,
            result => result?,
        };
        let opened_at = head.open.get(&header.producer).map(|open| open.first_offset);
        let base_offset = match duplicate {
            // The earlier batch has ended with its transaction, so it cannot stand for this one.
            Some(offset) if ticket.is_some() && opened_at.is_none_or(|first| offset < first) => {
                return Err(Error::OutOfOrderSequence);
            }
            Some(earlier_offset) => earlier_offset,
            // The batch is not transactional, but its producer has an open transaction here. Consumers would
            // mistake the batch for a part of that transaction.
            None if ticket.is_none() && head.open.contains_key(&header.producer) => {
                return Err(Error::NotInTransaction);
            }
            None if !self.can_remember(*id, header.producer) => return Err(Error::TooManyProducers),
            None => self.store_batch(*id, batch, time_ms, writes),
        };
        Ok(Appended { base_offset, start_offset, is_duplicate: duplicate.is_some() && self.is_upgraded })
    }

    /// Adds a well-formed batch to a tail, and returns its base offset.
    pub(super) fn store_batch(
        &mut self,
        id: PartitionId,
        batch: &[u8],
        time_ms: u64,
        writes: &mut Writes,
    ) -> i64 {
        self.skip_lost_offsets(id, time_ms, writes);
        let base_offset = self.partition_mut(id).head.end_offset;
        let mut value = BytesMut::with_capacity(TIME_BYTES + batch.len());
        value.extend_from_slice(&time_ms.to_le_bytes());
        batch::place(batch, base_offset, &mut value);
        self.store_value(id, value.freeze(), time_ms, writes);
        base_offset
    }

    /// Like `store_batch`, for a batch whose base offset is already assigned.
    pub(super) fn store_placed(&mut self, id: PartitionId, batch: &[u8], time_ms: u64, writes: &mut Writes) {
        self.store_value(id, [&time_ms.to_le_bytes()[..], batch].concat().into(), time_ms, writes);
    }

    fn store_value(&mut self, id: PartitionId, value: Bytes, time_ms: u64, writes: &mut Writes) {
        let header = Header::parse(&value[TIME_BYTES..]).expect("the batch is well-formed");
        let partition = self.partition_mut(id);
        let producers_before = partition.head.producers.count();
        let weight = partition.push_batch(&header, time_ms);
        let producers = partition.head.producers.count();
        self.producer_count = self.producer_count + producers - producers_before;
        self.tail_weight += weight;
        writes.put_bytes(keys::batch(id, header.base_offset), value);
    }

    fn offload(&mut self, offload: &Offload, writes: &mut Writes) -> Result<(), Error> {
        let &Offload { partition: id, base_offset, end_offset, blob } = offload;
        let batches = self.partition(id)?.tail_from(0).take_while(|batch| batch.end_offset <= end_offset);
        let is_current = batches.clone().next().is_some_and(|first| first.base_offset == base_offset)
            && batches.clone().last().is_some_and(|last| last.end_offset == end_offset)
            && batches.clone().map(|batch| batch.bytes).sum::<u64>() == blob.size;
        if !is_current || blob.id.is_fenced(self.counters.epoch) {
            return Err(Error::StaleOffload);
        }
        let records: u64 = batches.clone().map(|batch| batch.records).sum();
        let has_gaps = records < end_offset.abs_diff(base_offset.min(self.partition(id)?.segments_end()));
        let segment = Segment {
            blob,
            end_offset,
            max_timestamp: batches.clone().map(|batch| batch.max_timestamp).max().unwrap_or(-1),
            appended_ms: batches.map(|batch| batch.appended_ms).max().unwrap_or(0),
        };
        self.set_count(id, end_offset, (has_gaps && self.has_limits()).then_some(records), writes);
        self.remove_batches(id, end_offset, writes);
        let partition = self.partition_mut(id);
        let page = partition.next_page();
        partition.push_segment(page, segment);
        partition.write_pages(id, [page], writes);
        partition.head.save(id, writes);
        self.replace_blobs(&[], Some(blob));
        Ok(())
    }

    pub(super) fn trim(&mut self, id: PartitionId, offset: i64, writes: &mut Writes) -> Result<i64, Error> {
        self.check_unfenced(id)?;
        let bounds = self.partition(id)?.bounds();
        let offset = if offset == -1 { bounds.end_offset } else { offset };
        if !(0..=bounds.end_offset).contains(&offset) {
            return Err(Error::OffsetOutOfRange);
        }
        if offset <= bounds.start_offset {
            return Ok(bounds.start_offset);
        }
        self.remove_records(id, offset, writes);
        let head = &mut self.partition_mut(id).head;
        head.start_offset = offset;
        head.save(id, writes);
        Ok(offset)
    }

    /// Removes the batches that end at or before `offset` from a tail. The caller must then write the
    /// partition's `Head`.
    fn remove_batches(&mut self, id: PartitionId, offset: i64, writes: &mut Writes) {
        let removed = self.partition_mut(id).pop_batches(offset);
        self.tail_weight -= removed.iter().map(TailBatch::weight).sum::<u64>();
        removed.iter().for_each(|batch| writes.remove(keys::batch(id, batch.base_offset)));
    }

    /// Removes the segments, batches and aborted transactions that end at or before `offset`. The caller must
    /// then write the partition's `Head`.
    fn remove_records(&mut self, id: PartitionId, offset: i64, writes: &mut Writes) {
        self.remove_batches(id, offset, writes);
        self.remove_aborted(id, offset, writes);
        let partition = self.partition_mut(id);
        let (pages, removed) = partition.pop_segments(offset);
        partition.write_pages(id, pages, writes);
        removed.iter().for_each(|segment| self.set_count(id, segment.end_offset, None, writes));
        self.replace_blobs(&Vec::from_iter(removed.iter().map(|segment| segment.blob.id)), None);
    }

    fn sweep(&mut self, now_ms: u64, time_ms: u64, writes: &mut Writes) {
        self.counters.epoch = self.counters.epoch.saturating_add(1);
        self.expire_producers(now_ms, writes);
        self.expire_groups(now_ms, time_ms, writes);
        self.expire_transactions(now_ms, writes);
        self.expire_ended(now_ms, writes);
    }

    /// Adds a range to `closed`, the ids of deleted topics, and merges it with the ranges that overlap or
    /// touch it.
    fn close_ids(&mut self, mut first: u64, mut last: u64) {
        while let Some((&start, &end)) = self.closed.range(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            self.closed.remove(&start);
            first = first.min(start);
            last = last.max(end);
        }
        self.closed.insert(first, last);
    }

    fn close(&mut self, ranges: &[(TopicId, TopicId)], writes: &mut Writes) {
        for &(first, topic) in ranges {
            self.close_ids(first.min(topic).0, topic.0);
            let cursors = self.keys(&keys::numbered(keys::CURSOR, topic.0), |_| true);
            cursors.into_iter().for_each(|key| writes.remove(key));
            self.cancel_expiries(topic, writes);
            if self.restored.remove(&topic).is_some() {
                writes.remove(keys::numbered(keys::RESTORED, topic.0));
            }
            if self.fences.remove(&topic).is_some() {
                writes.remove(keys::numbered(keys::FENCE, topic.0));
            }
            for id in self.partitions.range(topic.all_partitions()).map(|(id, _)| *id).collect::<Vec<_>>() {
                self.remove_records(id, i64::MAX, writes);
                let mut producers = self.partitions.remove(&id).unwrap_or_default().head.producers;
                self.producer_count -= producers.count();
                producers.expire(&|_, _| true);
                producers.save(id, writes);
                writes.remove(keys::head(id));
            }
        }
        writes.put([keys::CLOSED], &self.closed);
        let is_closed = |key: &[u8]| keys::partition_in(key).is_some_and(|id| self.is_closed(id.topic));
        self.keys(&[keys::OFFSET], is_closed).into_iter().for_each(|key| writes.remove(key));
    }

    fn change(
        &mut self,
        change: CatalogChange,
        quota: Option<PartitionQuota>,
        time_ms: u64,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        if let Some(quota) = quota {
            self.catalog.check_quota(&change, &quota)?;
        }
        let catalog = Arc::make_mut(&mut self.catalog);
        let touched = catalog.change(change, self.counters.next_producer as i64, time_ms)?;
        self.save_catalog(touched, writes);
        Ok(())
    }

    fn change_trash(&mut self, change: TrashChange, time_ms: u64, writes: &mut Writes) -> Result<(), Error> {
        let catalog = Arc::make_mut(&mut self.catalog);
        let touched = catalog.change_trash(change, self.counters.next_producer as i64, time_ms)?;
        self.save_catalog(Touched::Topics(touched), writes);
        Ok(())
    }

    pub(super) fn save_topic(&self, id: TopicId, writes: &mut Writes) {
        match self.catalog.entry(id) {
            Some(entry) => writes.put(keys::numbered(keys::TOPIC, id.0), entry),
            None => writes.remove(keys::numbered(keys::TOPIC, id.0)),
        }
        let key = keys::numbered(keys::MOVE, id.0);
        match self.catalog.moves.get(&id) {
            Some(last) => writes.put(key, last),
            None if self.value(&key).is_some() => writes.remove(key),
            None => {}
        }
    }

    fn save_catalog(&self, touched: Touched, writes: &mut Writes) {
        let catalog = &self.catalog;
        match touched {
            Touched::Topics(ids) => ids.into_iter().for_each(|id| self.save_topic(id, writes)),
            Touched::Broker(member) => {
                writes.put(keys::numbered(keys::BROKER, member), &catalog.brokers[&member])
            }
        }
        writes.put([keys::CATALOG_COUNTERS], &catalog.counters);
    }
}
