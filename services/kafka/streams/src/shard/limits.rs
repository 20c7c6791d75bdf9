//! Divides a shard's room for producers and committed offsets, so that the clients that take most of it are
//! refused first. Known producers can always write, and existing offsets can always advance.

use alloc::vec::Vec;

use quorate_kv::{KeyRange, Storage};
use quorate_protocol::codec::Writer;

use super::keys;
use super::partition::Partition;
use super::state::{OFFSET_OVERHEAD_BYTES, ShardState, offset_weight};
use super::writes::Writes;
use crate::group::Offset;
use crate::limits::{EARLY_PRODUCER_EXPIRY_MS, Limit, is_nearly_reached};
use crate::topic::{PartitionId, TopicId};

/// A topic may hold this many producers for each one that the shard still has room for. So one topic can take
/// seven eighths of the room, the next one seven eighths of the rest, and so on.
const PRODUCERS_PER_FREE: u64 = 7;

/// Each partition can remember this many producers for the full time, even if the shard has no room left.
const ASSURED_PRODUCERS: u64 = 16;

/// An existing offset can always be committed with this much metadata.
const ASSURED_METADATA_BYTES: usize = 64;

/// A new consumer group counts as small if its first offsets take at most this much: about 150 partitions.
const SMALL_GROUP_BYTES: u64 = 16 << 10;

impl<S: Storage> ShardState<S> {
    pub fn limit(&self, limit: Limit) -> u64 {
        self.limits.as_ref().map_or(limit.default_value(), |limits| limits.get(limit))
    }

    /// Returns true if the shard follows the rules of [`LIMITS_LEVEL`](crate::limits::LIMITS_LEVEL).
    pub(crate) fn has_limits(&self) -> bool {
        self.limits.is_some()
    }

    pub(super) fn set_limits(&mut self, values: &[(Limit, u64)], writes: &mut Writes) {
        if !self.has_limits() {
            // Save every head, so that a restart replays no earlier batch under the new rules.
            for (id, Partition { head, .. }) in &mut self.partitions {
                head.producers.use_own_keys();
                head.save(*id, writes);
            }
        }
        let limits = self.limits.get_or_insert_default();
        values.iter().for_each(|&(limit, value)| limits.set(limit, value));
        writes.put([keys::LIMITS], limits);
    }

    /// Returns true if the shard is short of room for producers, and the topic holds at least `factor` times
    /// as many as there is room left.
    fn is_crowded(&self, topic: TopicId, factor: u64) -> bool {
        let limit = self.limit(Limit::Producers);
        let held = self.partitions.range(topic.all_partitions()).map(|(_, it)| it.head.producers.count());
        self.has_limits()
            && is_nearly_reached(self.producer_count, limit)
            && held.sum::<u64>() / factor >= limit.saturating_sub(self.producer_count)
    }

    /// Returns true if a partition takes a producer's batch however little room is left.
    pub(super) fn is_assured(&self, id: PartitionId, producer: i64) -> bool {
        producer < 0
            || self
                .partitions
                .get(&id)
                .map(|it| &it.head.producers)
                .is_none_or(|it| it.count() < ASSURED_PRODUCERS || it.has(producer))
    }

    pub(super) fn can_remember(&self, id: PartitionId, producer: i64) -> bool {
        self.is_assured(id, producer) || !self.is_crowded(id.topic, PRODUCERS_PER_FREE)
    }

    /// Forgets idle producers. Below level 8, those of crowded topics expire early, so their retries can be
    /// stored twice. Refusing a forgotten producer would not help: clients repeat the batch with a new epoch.
    pub(super) fn expire_producers(&mut self, now_ms: u64, writes: &mut Writes) {
        let mut crowded = Vec::from_iter(self.partitions.keys().map(|id| id.topic));
        crowded.dedup();
        crowded.retain(|topic| !self.is_upgraded && self.is_crowded(*topic, 1));
        let full_ms = self.cluster_settings().number("producer.id.expiration.ms");
        let keeps_open = self.has_limits();
        for (id, Partition { head, .. }) in &mut self.partitions {
            let before = head.producers.count();
            let is_early = before > ASSURED_PRODUCERS && crowded.contains(&id.topic);
            let expiry_ms = if is_early { EARLY_PRODUCER_EXPIRY_MS.min(full_ms) } else { full_ms };
            let is_expired = |producer, appended_ms| {
                now_ms.saturating_sub(appended_ms) > expiry_ms
                    && !(keeps_open && self.open.contains_key(&producer))
            };
            if head.producers.expire(&is_expired) {
                self.producer_count -= before - head.producers.count();
                head.save(*id, writes);
            }
        }
    }

    /// Returns the room that the commit of an offset needs.
    pub(crate) fn offset_growth(&self, group: &str, (id, offset): &(PartitionId, Offset)) -> u64 {
        let key = keys::offset(group, *id);
        match self.value(&key) {
            Some(_) if offset.metadata.len() <= ASSURED_METADATA_BYTES => 0,
            Some(old) => Writer::whole(offset).len().saturating_sub(old.len()) as u64,
            None => offset_weight(&key, &Writer::whole(offset)),
        }
    }

    /// Returns true if there is room for a commit. The last eighth of the room is for groups that have
    /// offsets, each of which leaves about as much as it holds. Half of it is also for small new groups.
    pub(crate) fn has_room_for_offsets(&self, group: &str, offsets: &[(PartitionId, Offset)]) -> bool {
        let limit = self.limit(Limit::OffsetBytes);
        let weight = |(id, offset): &(PartitionId, Offset)| {
            offset_weight(&keys::offset(group, *id), &Writer::whole(offset))
        };
        if self.offset_bytes + offsets.iter().map(weight).sum::<u64>() <= limit - limit / 8 {
            return true;
        }
        let added: u64 = offsets.iter().map(|it| self.offset_growth(group, it)).sum();
        let last = PartitionId { topic: TopicId(u64::MAX), index: u32::MAX };
        let of_group = KeyRange { key: keys::offsets(group).into(), end: keys::offset(group, last).into() };
        let held = self.store.count(&of_group) * OFFSET_OVERHEAD_BYTES as u64;
        let kept_free = match added {
            0 => return true,
            _ if held > 0 => (held + added).min(limit / 8),
            1..=SMALL_GROUP_BYTES => limit / 16,
            _ => limit / 8,
        };
        self.offset_bytes + added <= limit - kept_free
    }
}
