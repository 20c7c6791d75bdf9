//! Keeps a shard from reusing offsets after a recovery.
//!
//! A shard that has lost its majority is rebuilt from one replica, which may lack the last writes. Consumers
//! may have read the lost records, and would skip new records that got the same offsets. So the next batch of
//! each partition begins at a much higher offset, after a gap. Even before that batch exists, a fetch within
//! the gap is not out of range.
//!
//! Kafka's leader epochs serve the same purpose, but only for clients that check them.

use quorate_group::Replicated;
use quorate_kv::{Rebuild, Storage};

use super::state::ShardState;
use super::writes::Writes;
use crate::catalog::allocate_id;
use crate::record::build_gap;
use crate::topic::{PartitionId, TopicId};

/// After a recovery, offsets continue at a multiple of this number. It is greater than the number of records
/// by which any replica can lag.
pub(super) const OFFSET_STEP: i64 = 1_000_000_000_000;

/// The value of `first_new_topic` after a recovery has rebuilt the shard, until a command with a recent time
/// determines the real id.
const UNKNOWN_TOPIC: TopicId = TopicId(u64::MAX);

impl<S: Storage> ShardState<S> {
    /// Records that a recovery has rebuilt the shard. This happens at the first timestamped command after the
    /// rebuild. Topic ids grow with time, so `time_ms` also yields `first_new_topic`: topics from that id on
    /// were created after the rebuild, and have lost nothing. If `is_recent` is false, the time may precede
    /// the rebuild, so the id stays unknown.
    pub(super) fn note_rebuilds(&mut self, index: u64, time_ms: u64, is_recent: bool) {
        let rebuilds = Rebuild::count_before(index);
        if time_ms > 0
            && (rebuilds > self.counters.rebuilds || self.counters.first_new_topic == UNKNOWN_TOPIC)
        {
            self.counters.rebuilds = rebuilds;
            self.counters.first_new_topic =
                if is_recent { TopicId(allocate_id(&mut 0, time_ms)) } else { UNKNOWN_TOPIC };
        }
    }

    /// Returns the offset that a partition's next record gets, as of the last applied entry.
    pub(super) fn next_offset(&self, id: PartitionId) -> i64 {
        self.next_offset_after(id, Rebuild::count_before(self.store().meta().applied_index))
    }

    fn next_offset_after(&self, id: PartitionId, rebuilds: u64) -> i64 {
        let (end_offset, passed) = match self.partitions.get(&id) {
            Some(partition) => (partition.head.end_offset, partition.head.rebuilds),
            None if id.topic >= self.counters.first_new_topic => (0, self.counters.rebuilds),
            None => (0, 0),
        };
        match rebuilds.saturating_sub(passed) as i64 {
            0 => end_offset,
            steps => (end_offset / OFFSET_STEP + steps).saturating_mul(OFFSET_STEP),
        }
    }

    /// Inserts the gap in the offsets before a partition's first batch after a recovery. Otherwise does
    /// nothing.
    pub(super) fn skip_lost_offsets(&mut self, id: PartitionId, time_ms: u64, writes: &mut Writes) {
        let rebuilds = self.counters.rebuilds;
        if self.partitions.get(&id).map_or(0, |partition| partition.head.rebuilds) == rebuilds {
            return;
        }
        let next_offset = self.next_offset_after(id, rebuilds);
        let head = &mut self.partition_mut(id).head;
        head.rebuilds = rebuilds;
        head.save(id, writes);
        if let Some(gap) = build_gap(head.end_offset..next_offset) {
            self.store_placed(id, &gap, time_ms, writes);
        }
    }
}
