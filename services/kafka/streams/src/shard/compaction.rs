//! A shard's part in [compaction by key](crate::compaction): it finds the partitions that are due, and
//! replaces their segments.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::Storage;

use super::partition::Partition;
use super::state::ShardState;
use super::writes::Writes;
use crate::compaction::{Due, Replacement, Rule, Tombstones};
use crate::error::Error;
use crate::limits::MAX_BATCH_BYTES;
use crate::query::Tail;
use crate::topic::PartitionId;

/// The maximum number of tails in an answer to [`Query::OldTails`](crate::Query::OldTails).
const MAX_OLD_TAILS: usize = 8;

impl Partition {
    fn has_old_tail(&self, rule: &Rule) -> bool {
        let Some(first) = self.tail_from(0).next() else { return false };
        let bounds = self.bounds();
        let clean = self.segments_from(0).take_while(|it| it.end_offset <= self.head.cleaned_offset);
        first.appended_ms <= rule.appended_until_ms
            && first.base_offset < bounds.stable_offset
            && (bounds.bytes - clean.map(|it| it.blob.size).sum::<u64>()) * 100
                >= bounds.bytes * u64::from(rule.dirty_percent)
    }

    fn due(&self, partition: PartitionId, rule: &Rule) -> Option<Due> {
        let head = &self.head;
        let stable_offset = self.bounds().stable_offset;
        let mut end_offset = head.start_offset;
        let mut all_bytes = 0;
        let mut dirty_bytes = 0;
        for segment in self.segments_from(0) {
            let is_dirty = segment.end_offset > head.cleaned_offset;
            if is_dirty
                && (segment.end_offset > stable_offset || segment.appended_ms > rule.appended_until_ms)
            {
                break;
            }
            end_offset = segment.end_offset;
            all_bytes += segment.blob.size;
            dirty_bytes += if is_dirty { segment.blob.size } else { 0 };
        }
        let is_dirty = dirty_bytes > 0 && dirty_bytes * 100 >= all_bytes * u64::from(rule.dirty_percent);
        let expired = head.tombstones.filter(|it| it.since_ms < rule.tombstones_since_ms);
        (is_dirty || expired.is_some() && all_bytes > 0).then(|| Due {
            partition,
            start_offset: head.start_offset,
            dirty_offset: head.cleaned_offset.max(head.start_offset),
            end_offset: end_offset.max(head.cleaned_offset),
            tombstones_offset: expired.map_or(0, |it| it.end_offset),
        })
    }
}

impl<S: Storage> ShardState<S> {
    pub(super) fn due_compactions(&self, rules: &[Rule]) -> Vec<Due> {
        let of_topic = |&rule: &Rule| {
            self.partitions.range(rule.topic.all_partitions()).filter_map(move |(id, it)| it.due(*id, &rule))
        };
        rules.iter().flat_map(of_topic).collect()
    }

    pub(super) fn old_tails(&self, rules: &[Rule], segment_bytes: u64) -> Vec<Tail> {
        let of_topic = |&rule: &Rule| {
            self.partitions.range(rule.topic.all_partitions()).filter(move |(_, it)| it.has_old_tail(&rule))
        };
        let mut tails = Vec::new();
        for (&id, partition) in BTreeMap::from_iter(rules.iter().flat_map(of_topic).take(MAX_OLD_TAILS)) {
            // A batch of an open transaction would keep the whole segment from being compacted.
            let stable_offset = partition.bounds().stable_offset;
            let mut bytes = 0;
            let taken = Vec::from_iter(partition.tail_from(0).take_while(|it| {
                bytes += it.bytes;
                it.base_offset < stable_offset && bytes <= segment_bytes.max(it.bytes)
            }));
            tails.extend(taken.first().zip(taken.last()).map(|(first, last)| Tail {
                partition: id,
                base_offset: first.base_offset,
                end_offset: last.end_offset,
                batches: taken.iter().map(|it| self.batch(id, it)).collect(),
            }));
        }
        tails
    }

    pub(super) fn replace(
        &mut self,
        replacement: &Replacement,
        records: Option<u64>,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        let &Replacement { partition: id, ref old, new, cleaned_offset } = replacement;
        self.check_unfenced(id)?;
        let partition = self.partitions.get_mut(&id).ok_or(Error::NoSuchTopic)?;
        if new.blob.size > MAX_BATCH_BYTES as u64 {
            return Err(Error::SegmentTooLarge);
        }
        if new.blob.id.is_fenced(self.counters.epoch) || self.blobs.contains_key(&new.blob.id) {
            return Err(Error::StaleOffload);
        }
        let (pages, removed) = partition.replace_segments(old, new).ok_or(Error::StaleOffload)?;
        partition.write_pages(id, pages, writes);
        removed.iter().for_each(|segment| self.set_count(id, segment.end_offset, None, writes));
        self.set_count(id, new.end_offset, records, writes);
        self.replace_blobs(old, Some(new.blob));
        // Forget the aborted transactions in the compacted range. The compaction may have removed their
        // markers, and a consumer that is told of an aborted transaction must find its marker.
        self.remove_aborted(id, cleaned_offset, writes);
        Ok(())
    }

    /// Marks the compaction that `done` describes as finished, and notes whether it left tombstones for a
    /// later compaction to remove.
    pub(super) fn finish_compaction(
        &mut self,
        done: &Due,
        has_tombstones: bool,
        time_ms: u64,
        writes: &mut Writes,
    ) {
        let Some(Partition { head, .. }) = self.partitions.get_mut(&done.partition) else { return };
        head.cleaned_offset = head.cleaned_offset.max(done.end_offset);
        let waiting = head.tombstones.filter(|it| it.end_offset > done.tombstones_offset);
        let newer = has_tombstones.then_some(Tombstones { end_offset: done.end_offset, since_ms: time_ms });
        head.tombstones = waiting.or(newer);
        head.save(done.partition, writes);
    }
}
