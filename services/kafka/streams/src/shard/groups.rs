//! The stored part of consumer groups: their members, assignments and committed offsets.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::{KeyRange, Storage};
use quorate_protocol::layout;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::command::Outcome;
use crate::copied::unmarked;
use crate::error::Error;
use crate::group::{GroupOffsets, GroupRecord, Offset};
use crate::topic::{PartitionId, TopicId};

#[derive(Debug, Default)]
pub(super) struct StoredGroup {
    record: GroupRecord,
    /// When a sweep first found the consumer group without members; 0 if no sweep has done so since the
    /// group's last change. Only sweeps decide when a group expires, because a sweep's time is confirmed by a
    /// majority of the cluster's clocks.
    idle_since_ms: u64,
}

impl<S: Storage> ShardState<S> {
    pub(crate) fn group(&self, name: &str) -> Option<GroupRecord> {
        self.get::<StoredGroup>(&keys::group(name)).map(|stored| stored.record)
    }

    /// Returns the names of the stored consumer groups, in ascending order.
    pub fn group_names(&self) -> Vec<String> {
        self.keys(&[keys::GROUP], |_| true).iter().map(|key| keys::name_in(key)).collect()
    }

    pub(crate) fn group_count(&self) -> u64 {
        self.count(keys::GROUP)
    }

    pub(super) fn count(&self, prefix: u8) -> u64 {
        let [key, end] = [prefix, prefix + 1].map(|byte| Vec::from([byte]).into());
        self.store.count(&KeyRange { key, end })
    }

    pub(super) fn offsets(&self, group: &str, partitions: Option<&[PartitionId]>) -> GroupOffsets {
        let keys = match partitions {
            Some(partitions) => partitions.iter().map(|id| keys::offset(group, *id)).collect(),
            None => self.keys(&keys::offsets(group), |_| true),
        };
        let committed =
            keys.iter().filter_map(|key| Some((keys::partition_in(key)?, unmarked(self.get(key)?))));
        GroupOffsets { committed: committed.collect(), pending: self.pending_offsets(group).collect() }
    }

    pub(super) fn store_group(&self, name: &str, record: GroupRecord, writes: &mut Writes) {
        writes.put(keys::group(name), &StoredGroup { record, idle_since_ms: 0 });
    }

    /// Executes [`SetOffsets`](crate::Command::SetOffsets).
    pub(super) fn commit_offsets(
        &mut self,
        group: &str,
        offsets: Vec<(PartitionId, Option<Offset>)>,
        writes: &mut Writes,
    ) -> Outcome {
        let partitions = Vec::from_iter(offsets.iter().map(|(id, _)| *id));
        // A rewind to 0 skips no record, so it passes a fence. The reset of a lost shard needs that.
        let mut others = offsets.iter().filter(|(_, offset)| offset.as_ref().is_none_or(|it| it.offset != 0));
        if let Err(error) = others.try_for_each(|(id, _)| self.check_unfenced(*id)) {
            return Outcome::Each([Some(error)].into());
        }
        self.release_offsets(group, Some(&partitions), writes);
        self.set_offsets(group, offsets, writes);
        Outcome::Done
    }

    pub(super) fn set_offsets(
        &self,
        group: &str,
        offsets: Vec<(PartitionId, Option<Offset>)>,
        writes: &mut Writes,
    ) {
        for of_topic in offsets.chunk_by(|a, b| a.0.topic == b.0.topic) {
            self.cancel_expiry(group, of_topic[0].0.topic, writes);
        }
        for (id, offset) in offsets.into_iter().filter(|(id, _)| !self.is_closed(id.topic)) {
            match offset {
                Some(offset) => writes.put(keys::offset(group, id), &offset),
                None => writes.remove(keys::offset(group, id)),
            }
        }
        // Storing the group resets its `idle_since_ms` to 0; skip that if it is 0 already. The field is
        // encoded last, so it can be read without decoding the members.
        let value = self.value(&keys::group(group));
        if value.is_none_or(|value| keys::number_in(&value) != Some(0)) {
            self.store_group(group, self.group(group).unwrap_or_default(), writes);
        }
    }

    /// Deletes a group on request, unless it has committed or pending offsets outside the topics `within`.
    pub(super) fn drop_group(
        &mut self,
        name: &str,
        within: Option<&BTreeSet<TopicId>>,
        writes: &mut Writes,
    ) -> Outcome {
        if within.is_some_and(|topics| !self.offsets(name, None).topics().is_subset(topics)) {
            return Outcome::Each([Some(Error::GroupNotEmpty)].into());
        }
        self.release_offsets(name, None, writes);
        self.delete_group(name, writes);
        Outcome::Done
    }

    pub(super) fn delete_group(&self, name: &str, writes: &mut Writes) {
        for key in self.keys(&keys::offsets(name), |_| true) {
            self.cancel_expiry(name, keys::partition_in(&key).unwrap_or_default().topic, writes);
            writes.remove(key);
        }
        self.remove_consumers(name, writes);
        writes.remove(keys::group(name));
    }

    /// Deletes the consumer groups without members that have been idle for too long, or that have no offsets.
    /// A group stays while it has an offset of a topic in the trash.
    ///
    /// `now_ms` is a time that a majority of the cluster's clocks has reached. It is far too early if that
    /// majority includes a slow clock. An early time is safe for deciding that a group has expired, but not
    /// for starting an idle period. So that period starts no earlier than `time_ms`, when the sweep was
    /// proposed.
    pub(super) fn expire_groups(&self, now_ms: u64, time_ms: u64, writes: &mut Writes) {
        let expiry_ms = self.offset_expiry_ms();
        for name in self.group_names().into_iter().filter(|name| !self.has_consumers(name)) {
            let key = keys::group(&name);
            let Some(stored) = self.get::<StoredGroup>(&key).filter(|it| it.record.members.is_empty()) else {
                continue;
            };
            if stored.idle_since_ms == 0 {
                writes.put(key, &StoredGroup { idle_since_ms: now_ms.max(time_ms), ..stored });
            } else if now_ms.saturating_sub(stored.idle_since_ms) > expiry_ms
                && !self.has_fenced_offsets(&name)
                || !self.has_offsets(&name)
            {
                self.delete_group(&name, writes);
            }
        }
    }

    fn has_offsets(&self, group: &str) -> bool {
        let prefix = keys::offsets(group);
        let mut is_found = false;
        self.store.scan_keys(&prefix, &prefix, self.store.revision(), &mut |_| {
            is_found = true;
            false
        });
        is_found
    }
}

layout!(struct StoredGroup { record, idle_since_ms });
