//! A shard's part in following a topic of another cluster: it takes that topic's batches at their own
//! offsets, and the offsets that consumer groups have committed there.
//!
//! A range is applied only if the partition still ends where its sender saw it end. So several followers can
//! run at once, and a delayed command does no harm. All shards refuse ranges before the catalog admits
//! producers to the topic.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::Storage;

use super::import::batches_of;
use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::command::Import;
use crate::copied::{COPIED_EPOCH, CopiedOffset, CopiedRange};
use crate::error::Error;
use crate::group::Offset;
use crate::limits::Limit;
use crate::query::Bounds;
use crate::topic::{PartitionId, TopicId};

impl<S: Storage> ShardState<S> {
    pub(super) fn copy(
        &mut self,
        range: CopiedRange,
        time_ms: u64,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        let CopiedRange { partition, from_offset, start_offset, end_offset, batches, cursor } = range;
        self.check_unfenced(partition)?;
        if self.value(&keys::numbered(keys::CURSOR, partition.topic.0)).is_some() {
            return Err(Error::FollowingHasEnded);
        }
        if self.bounds(partition)?.end_offset != from_offset {
            return Err(Error::OffsetOutOfRange);
        }
        let first_offset = from_offset.max(start_offset);
        let is_start = start_offset > from_offset;
        let import = Import { partition, first_offset, end_offset, is_start, batches };
        let reached = batches_of(&import)?.last().map_or(first_offset, |(last, _)| last.end_offset());
        if reached != end_offset || start_offset < 0 {
            return Err(Error::MalformedBatch);
        }
        if is_start {
            // The markers of these transactions may be among the records that were never copied.
            self.partition_mut(partition).head.open.clear();
        }
        self.import(&import, time_ms, writes)?;
        writes.put_bytes(keys::cursor(partition), Bytes::copy_from_slice(&cursor));
        self.trim(partition, start_offset, writes).map(drop)
    }

    pub(super) fn cursor(&self, id: PartitionId) -> Result<(Bounds, Bytes), Error> {
        Ok((self.bounds(id)?, self.value(&keys::cursor(id)).unwrap_or_default()))
    }

    pub(super) fn end_copies(&mut self, topic: TopicId, time_ms: u64, writes: &mut Writes) {
        if !self.is_closed(topic) {
            writes.put(keys::numbered(keys::CURSOR, topic.0), &time_ms);
            self.abort_imported(topic, time_ms, writes);
        }
    }

    pub(super) fn copy_offsets(
        &self,
        group: &str,
        offsets: Vec<CopiedOffset>,
        writes: &mut Writes,
    ) -> Result<Vec<(i64, bool)>, Error> {
        let record = self.group(group);
        let has_members =
            record.as_ref().is_some_and(|it| !it.members.is_empty()) || self.has_consumers(group);
        let mut changes = Vec::new();
        let mut current = Vec::new();
        for CopiedOffset { partition, offset, previous } in offsets {
            self.check_unfenced(partition)?;
            let new = Offset { leader_epoch: COPIED_EPOCH, ..offset };
            current.push(match self.get::<Offset>(&keys::offset(group, partition)) {
                Some(old) if old.leader_epoch != COPIED_EPOCH => (old.offset, true),
                Some(old) if old.offset > new.offset && has_members => (old.offset, true),
                Some(old) if old.offset > new.offset && old.offset != previous => (old.offset, false),
                old => {
                    changes.extend((old.as_ref() != Some(&new)).then(|| (partition, new.clone())));
                    (new.offset, false)
                }
            });
        }
        let may_exist = record.is_some() || self.group_count() < self.limit(Limit::Groups);
        if !may_exist || !self.has_room_for_offsets(group, &changes) {
            return Err(Error::TooManyGroups);
        }
        self.set_offsets(group, changes.into_iter().map(|(id, it)| (id, Some(it))).collect(), writes);
        Ok(current)
    }
}
