//! A shard as a participant in [transactions](crate::transaction): it admits their writes, and applies their
//! markers. Batches are appended at once, and committed offsets are held back until the commit.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::Storage;
use quorate_protocol::layout;

use super::keys;
use super::partition::Partition;
use super::state::ShardState;
use super::writes::Writes;
use crate::error::Error;
use crate::group::Offset;
use crate::limits::{Limit, MAX_PENDING_OFFSET_BYTES, usable_bytes};
use crate::record::build_marker;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::{Aborted, Marker, Producer, Ticket};

/// How long the number of a producer's last transaction is kept, in order to refuse late tickets. Tickets are
/// normally used within seconds. A ticket that arrives after this expiry reopens its transaction without the
/// coordinator's knowledge, and the next sweep aborts that transaction.
const ENDED_EXPIRY_MS: u64 = 60 * 60 * 1000;

/// The size of an offset that an open transaction holds, without its consumer group's name and its metadata.
const OFFSET_BYTES: usize = 40;

/// A transaction that has written to this shard, and whose commit or abort marker has not arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Open {
    pub ticket: Ticket,
    /// The offsets that take effect with the commit, by consumer group and partition.
    offsets: BTreeMap<(String, PartitionId), Offset>,
    /// The size of `offsets`.
    pub bytes: u64,
}

impl Open {
    fn measure(&mut self) {
        let sizes =
            self.offsets.iter().map(|((group, _), it)| OFFSET_BYTES + group.len() + it.metadata.len());
        self.bytes = sizes.sum::<usize>() as u64;
    }

    fn partitions_of<'a>(&'a self, group: &'a str) -> impl Iterator<Item = PartitionId> + 'a {
        let from = self.offsets.range((String::from(group), PartitionId::default())..);
        from.map_while(move |((name, id), _)| (name == group).then_some(*id))
    }
}

/// A producer's most recent transaction that has ended in this shard.
#[derive(Debug)]
pub(super) struct Ended {
    number: u64,
    ended_ms: u64,
}

impl<S: Storage> ShardState<S> {
    /// Opens a ticket's transaction in this shard, unless it is already open. Fails if it has already ended.
    pub(super) fn open_transaction(
        &mut self,
        ticket: &Ticket,
        time_ms: u64,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        let producer = ticket.producer.id;
        let open = self.open.get(&producer).map(|open| open.ticket.number);
        if open == Some(ticket.number) {
            return Ok(());
        }
        if open.max(self.last_ended(producer)) >= Some(ticket.number) {
            return Err(Error::TransactionFenced);
        }
        // The coordinator has completed all earlier transactions. If one is still open here, a recovery has
        // lost its marker. Its outcome is no longer known, so it is aborted, even if it was committed
        // elsewhere.
        self.close_transaction(producer, false, time_ms, writes);
        let open = Open { ticket: ticket.clone(), offsets: BTreeMap::new(), bytes: 0 };
        writes.put(keys::numbered(keys::OPEN, producer as u64), &open);
        self.open.insert(producer, open);
        Ok(())
    }

    fn last_ended(&self, producer: i64) -> Option<u64> {
        self.get::<Ended>(&keys::numbered(keys::ENDED, producer as u64)).map(|ended| ended.number)
    }

    pub(super) fn hold_offsets(
        &mut self,
        ticket: &Ticket,
        group: &str,
        offsets: Vec<(PartitionId, Offset)>,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        offsets.iter().try_for_each(|(id, _)| self.check_unfenced(*id))?;
        // The group coordinator's commands carry no time, so 0 is passed. The time is used only for the
        // marker that aborts an earlier transaction of this producer, if one is still open.
        self.open_transaction(ticket, 0, writes)?;
        let mut open = self.open.get(&ticket.producer.id).ok_or(Error::Internal)?.clone();
        open.offsets.extend(offsets.into_iter().map(|(id, offset)| ((group.into(), id), offset)));
        open.measure();
        let others = self.open.iter().filter(|(producer, _)| **producer != ticket.producer.id);
        let all_bytes = open.bytes + others.map(|(_, other)| other.bytes).sum::<u64>();
        let limit = self.limit(Limit::PendingOffsetBytes);
        let room = if self.has_limits() { usable_bytes(limit, open.bytes) } else { limit };
        if open.bytes > MAX_PENDING_OFFSET_BYTES as u64 || all_bytes > room {
            return Err(Error::TooManyPendingOffsets);
        }
        writes.put(keys::numbered(keys::OPEN, ticket.producer.id as u64), &open);
        self.open.insert(ticket.producer.id, open);
        Ok(())
    }

    /// Removes a consumer group's pending offsets from all open transactions, so that their commits cannot
    /// overwrite the change that is being applied. `None` stands for all partitions.
    pub(super) fn release_offsets(
        &mut self,
        group: &str,
        partitions: Option<&[PartitionId]>,
        writes: &mut Writes,
    ) {
        for (producer, open) in
            self.open.iter_mut().filter(|(_, open)| open.partitions_of(group).next().is_some())
        {
            let count = open.offsets.len();
            match partitions {
                Some(ids) => ids.iter().for_each(|id| drop(open.offsets.remove(&(group.into(), *id)))),
                None => open.offsets.retain(|(name, _), _| name != group),
            }
            if open.offsets.len() < count {
                open.measure();
                writes.put(keys::numbered(keys::OPEN, *producer as u64), open);
            }
        }
    }

    /// Returns the partitions for which an open transaction holds an offset of this consumer group.
    pub(super) fn pending_offsets<'a>(&'a self, group: &'a str) -> impl Iterator<Item = PartitionId> + 'a {
        self.open.values().flat_map(move |open| open.partitions_of(group))
    }

    pub(super) fn mark(&mut self, marker: Marker, time_ms: u64, writes: &mut Writes) {
        let Marker { producer, number, is_commit } = marker;
        if let Some(open) = self.open.get(&producer.id).map(|open| open.ticket.number)
            && open <= number
        {
            self.close_transaction(producer.id, is_commit && open == number, time_ms, writes);
        }
        if self.last_ended(producer.id) < Some(number) {
            writes.put(keys::numbered(keys::ENDED, producer.id as u64), &Ended { number, ended_ms: time_ms });
        }
    }

    /// Returns the partitions to which the open transaction of a producer has written.
    pub(crate) fn written_by(&self, producer: i64) -> Vec<PartitionId> {
        let has_written = |it: &Partition| it.head.open.get(&producer).is_some_and(|open| !open.is_imported);
        self.partitions.iter().filter(|(_, it)| has_written(it)).map(|(id, _)| *id).collect()
    }

    fn close_transaction(&mut self, producer: i64, is_commit: bool, time_ms: u64, writes: &mut Writes) {
        let Some(Open { ticket, offsets, .. }) = self.open.remove(&producer) else { return };
        writes.remove(keys::numbered(keys::OPEN, producer as u64));
        for id in self.written_by(producer) {
            self.append_marker(id, ticket.producer, is_commit, time_ms, writes);
        }
        let offsets = Vec::from_iter(offsets.into_iter().filter(|_| is_commit));
        for of_group in offsets.chunk_by(|(a, _), (b, _)| a.0 == b.0) {
            let changes = of_group.iter().map(|((_, id), offset)| (*id, Some(offset.clone())));
            self.set_offsets(&of_group[0].0.0, changes.collect(), writes);
        }
    }

    /// Aborts the transactions that were open when a topic was backed up. No coordinator here knows them.
    pub(super) fn abort_imported(&mut self, topic: TopicId, time_ms: u64, writes: &mut Writes) {
        let mut imported = Vec::new();
        for (id, partition) in self.partitions.range(topic.all_partitions()) {
            let open = partition.head.open.iter().filter(|(_, open)| open.is_imported);
            imported
                .extend(open.map(|(producer, open)| (*id, Producer { id: *producer, epoch: open.epoch })));
        }
        for (id, producer) in imported {
            self.append_marker(id, producer, false, time_ms, writes);
        }
    }

    fn append_marker(
        &mut self,
        id: PartitionId,
        producer: Producer,
        is_commit: bool,
        time_ms: u64,
        writes: &mut Writes,
    ) {
        let first_offset = self.first_offset_of(id, producer.id).filter(|_| !is_commit);
        let marker_offset =
            self.store_batch(id, &build_marker(producer, is_commit, time_ms), time_ms, writes);
        if let Some(first_offset) = first_offset {
            self.store_aborted(id, Aborted { producer: producer.id, first_offset, marker_offset }, writes);
        }
    }

    /// Returns the offset at which the open transaction of a producer begins in a partition.
    pub(super) fn first_offset_of(&self, id: PartitionId, producer: i64) -> Option<i64> {
        self.partitions.get(&id)?.head.open.get(&producer).map(|open| open.first_offset)
    }

    pub(super) fn store_aborted(&mut self, id: PartitionId, aborted: Aborted, writes: &mut Writes) {
        writes.put(keys::aborted(id, aborted.marker_offset), &aborted);
        self.partition_mut(id).aborted.push(aborted);
    }

    /// Forgets the aborted transactions whose markers are before `offset`.
    pub(super) fn remove_aborted(&mut self, id: PartitionId, offset: i64, writes: &mut Writes) {
        let removed = self.partition_mut(id).aborted.pop_before(offset);
        removed.iter().for_each(|aborted| writes.remove(keys::aborted(id, aborted.marker_offset)));
    }

    pub(super) fn expire_ended(&self, now_ms: u64, writes: &mut Writes) {
        let is_old = |key: &[u8]| {
            self.get::<Ended>(key).is_some_and(|it| now_ms.saturating_sub(it.ended_ms) > ENDED_EXPIRY_MS)
        };
        self.keys(&[keys::ENDED], is_old).into_iter().for_each(|key| writes.remove(key));
    }
}

layout!(struct Open { ticket, offsets, bytes });
layout!(struct Ended { number, ended_ms });
