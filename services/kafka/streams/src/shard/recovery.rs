//! Keeps a shard from reusing offsets after a *loss*: a recovery, the replacement of a lost shard, or the
//! restore of a backup.
//!
//! Consumers may have read the lost records, and would skip new records that got the same offsets. So the
//! next batch of each partition begins at a much higher offset, after a gap. Even before that batch exists, a
//! fetch within the gap is not out of range.
//!
//! From level 8 on, that offset comes from the cluster's time. No counter would do: a replaced shard knows
//! nothing of its predecessor, and a backup can be restored twice. The clock stays ahead of a partition that
//! averages fewer than two million records a second. One that is ahead of the clock skips a fixed step.
//!
//! Kafka's leader epochs serve the same purpose, but only for clients that check them.

use quorate_group::Replicated;
use quorate_kv::{Rebuild, Storage};

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::catalog::{IDS_PER_MS, allocate_id};
use crate::record::build_gap;
use crate::topic::{PartitionId, TopicId};

/// Where the clock is of no use, offsets continue at a multiple of this number. It is greater than the number
/// of records by which any replica can lag.
pub(super) const OFFSET_STEP: i64 = 1_000_000_000_000;

/// The value of `first_new_topic` after a recovery has rebuilt the shard, until a command with a recent time
/// determines the real id.
const UNKNOWN_TOPIC: TopicId = TopicId(u64::MAX);

/// Offsets stay below 2^53, and so exact in JavaScript, until the year 2109.
const OFFSETS_PER_MS: u64 = 2_048;

/// Returns an offset beyond all that a partition can have had before it lost `count` times what followed
/// `end_offset`. `time_ms` is later than the losses.
fn offset_after_losses(end_offset: i64, count: u64, time_ms: Option<u64>) -> i64 {
    let of_clock = time_ms.and_then(|ms| i64::try_from(ms.checked_mul(OFFSETS_PER_MS)?).ok());
    let stepped = || (end_offset / OFFSET_STEP + count as i64).saturating_mul(OFFSET_STEP);
    of_clock.filter(|offset| *offset > end_offset).unwrap_or_else(stepped)
}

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

    /// Executes [`Upgrade`](crate::Command::Upgrade).
    pub(super) fn upgrade(&mut self, may_replace: bool, time_ms: u64, writes: &mut Writes) {
        if core::mem::replace(&mut self.is_upgraded, true) {
            return;
        }
        writes.put([keys::UPGRADED], &true);
        if may_replace && !self.has_limits() && self.partitions.is_empty() {
            self.counters.first_new_topic = TopicId(allocate_id(&mut 0, time_ms));
        }
    }

    /// Answers [`LastLoss`](crate::Query::LastLoss).
    pub(super) fn last_loss_ms(&self) -> Option<u64> {
        self.loss_ms(self.applied_rebuilds())
    }

    /// Returns true from a recovery until a command has told the shard the time. Meanwhile it must not learn
    /// the decision of a [transaction with keys](crate::outbox), whose only time may precede the loss.
    pub(super) fn has_undated_loss(&self) -> bool {
        self.is_upgraded && self.last_loss_ms().is_none()
    }

    fn applied_rebuilds(&self) -> u64 {
        Rebuild::count_before(self.store().meta().applied_index)
    }

    fn loss_ms(&self, rebuilds: u64) -> Option<u64> {
        let first = self.counters.first_new_topic;
        let is_known = self.is_upgraded && rebuilds <= self.counters.rebuilds && first != UNKNOWN_TOPIC;
        is_known.then_some(first.0 / IDS_PER_MS)
    }

    /// Executes [`FinishImports`](crate::Command::FinishImports). The markers come after the gap, because the
    /// original topic may have had records at the offsets that follow the backup.
    pub(super) fn finish_imports(&mut self, topic: TopicId, time_ms: u64, writes: &mut Writes) {
        if self.is_upgraded && !self.is_closed(topic) && !self.restored.contains_key(&topic) {
            let ends = self.partitions.range(topic.all_partitions()).map(|(_, it)| it.head.end_offset);
            let offset = offset_after_losses(ends.max().unwrap_or(0), 1, Some(time_ms));
            writes.put(keys::numbered(keys::RESTORED, topic.0), &offset);
            self.restored.insert(topic, offset);
        }
        self.abort_imported(topic, time_ms, writes);
    }

    /// Returns the highest offset that a partition's next record can get, as of the last applied entry.
    pub(super) fn next_offset(&self, id: PartitionId) -> i64 {
        if self.has_undated_loss() { i64::MAX } else { self.next_offset_after(id, self.applied_rebuilds()) }
    }

    fn next_offset_after(&self, id: PartitionId, rebuilds: u64) -> i64 {
        let (end_offset, losses) = match self.partitions.get(&id) {
            Some(partition) => (partition.head.end_offset, rebuilds.saturating_sub(partition.head.rebuilds)),
            None if id.topic >= self.counters.first_new_topic => {
                (0, rebuilds.saturating_sub(self.counters.rebuilds))
            }
            // Without a rebuild, the shard has replaced a lost one.
            None => (0, rebuilds.max(1)),
        };
        let least = self.restored.get(&id.topic).map_or(end_offset, |offset| end_offset.max(*offset));
        if losses == 0 { least } else { offset_after_losses(least, losses, self.loss_ms(rebuilds)) }
    }

    /// Inserts the gap in the offsets before a partition's first batch after a loss. Otherwise does nothing.
    pub(super) fn skip_lost_offsets(&mut self, id: PartitionId, time_ms: u64, writes: &mut Writes) {
        let rebuilds = self.counters.rebuilds;
        let next_offset = self.next_offset_after(id, rebuilds);
        let reached = self.partitions.get(&id).map_or((0, 0), |it| (it.head.end_offset, it.head.rebuilds));
        if reached == (next_offset, rebuilds) {
            return;
        }
        let is_upgraded = self.is_upgraded;
        let head = &mut self.partition_mut(id).head;
        head.rebuilds = rebuilds;
        head.save(id, writes);
        if is_upgraded {
            // An empty batch could be all that a fetch returns, and KafkaJS would repeat that fetch for ever.
            head.end_offset = next_offset;
        } else if let Some(gap) = build_gap(head.end_offset..next_offset) {
            self.store_placed(id, &gap, time_ms, writes);
        }
    }
}
