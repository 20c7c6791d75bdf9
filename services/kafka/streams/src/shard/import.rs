//! What a shard does for backups: it lists the committed offsets of a topic, and imports records and offsets.
//!
//! Imports go only to a topic that the catalog still [hides](crate::Catalog::unfinished), or that
//! [follows](super::follow) another, so nothing else writes to its partitions. An import that has been
//! applied before changes nothing, however late it comes.
//!
//! The producers of imported batches are not remembered. Their ids come from another cluster, and this one
//! may give the same id to a new producer, whose first batches would then be dropped as duplicates. The
//! transactions of imported batches are tracked, so aborted ones stay aborted.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::batch::{self, Header};
use crate::command::{GroupOffset, Import};
use crate::copied::unmarked;
use crate::error::Error;
use crate::group::Offset;
use crate::query::Answer;
use crate::record::{build_gap, build_marker, is_abort_marker};
use crate::topic::TopicId;
use crate::transaction::{Aborted, Producer};

/// A page of committed offsets ends after this many stored offsets of any topic have been scanned, or once
/// its offsets take this many bytes.
const PAGE_KEYS: usize = 50_000;
const PAGE_BYTES: usize = 128 << 10;

/// The bytes that a committed offset counts towards a page of a backup, besides its group name and metadata.
const OFFSET_BYTES: usize = 40;

/// Returns the batches that have records in the range of an import. Fails unless all batches are whole and in
/// order, and fit that range.
pub(super) fn batches_of(import: &Import) -> Result<Vec<(Header, Bytes)>, Error> {
    let &Import { first_offset, end_offset, is_start, .. } = import;
    let mut batches: Vec<(Header, Bytes)> = batch::split(import.batches.clone()).collect();
    let is_whole = batches.iter().map(|(header, _)| header.bytes).sum::<usize>() == import.batches.len();
    let is_ordered = batches.windows(2).all(|pair| pair[0].0.end_offset() <= pair[1].0.base_offset);
    batches.retain(|(header, _)| header.end_offset() > first_offset);
    // A batch may begin before `first_offset` only at the partition's start, which a trim can leave in the
    // middle of a batch.
    let least = if is_start { 0 } else { first_offset };
    let fits =
        |(header, _): &(Header, Bytes)| header.base_offset >= least && header.end_offset() <= end_offset;
    let is_valid =
        is_whole && is_ordered && (0..=end_offset).contains(&first_offset) && batches.iter().all(fits);
    is_valid.then_some(batches).ok_or(Error::MalformedBatch)
}

impl<S: Storage> ShardState<S> {
    pub(super) fn import(&mut self, import: &Import, time_ms: u64, writes: &mut Writes) -> Result<(), Error> {
        let &Import { partition: id, first_offset, end_offset, is_start, .. } = import;
        let reached = self.bounds(id)?.end_offset;
        let batches =
            if import.batches.is_empty() { self.fill_gap(import, time_ms)? } else { batches_of(import)? };
        if end_offset <= reached {
            return Ok(());
        }
        if first_offset < reached || first_offset > reached && !is_start {
            return Err(Error::OffsetOutOfRange);
        }
        if is_start {
            self.trim(id, reached, writes)?;
            self.partition_mut(id).head.start_offset = first_offset;
        }
        // Advance the end offset first, so that `push_batch` does not record the batches' producers.
        let rebuilds = self.counters.rebuilds;
        let head = &mut self.partition_mut(id).head;
        head.end_offset = end_offset;
        // The topic is hidden during its restore and no consumer has read it, so no offsets need to be
        // skipped after a recovery. A followed topic gets the lost records again.
        head.rebuilds = rebuilds;
        for (header, batch) in batches {
            if let Some(first_offset) = self.first_offset_of(id, header.producer)
                && is_abort_marker(&header, &batch)
            {
                let aborted =
                    Aborted { producer: header.producer, first_offset, marker_offset: header.base_offset };
                self.store_aborted(id, aborted, writes);
            }
            self.partition_mut(id).head.track_transaction(&header, true);
            self.store_placed(id, &batch, time_ms, writes);
        }
        self.partition_mut(id).head.save(id, writes);
        Ok(())
    }

    /// Returns placeholders for batches that the backup has lost. First comes an abort marker for each open
    /// transaction. The real marker may be among the lost batches, and without a marker, the producer's next
    /// commit would commit the open transaction too. An empty batch then spans the remaining offsets, so that
    /// consumers skip them.
    fn fill_gap(&self, import: &Import, time_ms: u64) -> Result<Vec<(Header, Bytes)>, Error> {
        let mut offsets = import.first_offset..import.end_offset;
        let mut batches = BytesMut::new();
        for ((&id, open), offset) in self.partition(import.partition)?.head.open.iter().zip(&mut offsets) {
            batch::place(
                &build_marker(Producer { id, epoch: open.epoch }, false, time_ms),
                offset,
                &mut batches,
            );
        }
        batches.extend_from_slice(&build_gap(offsets).unwrap_or_default());
        batches_of(&Import { batches: batches.freeze(), ..*import })
    }

    pub(super) fn import_offsets(&self, offsets: Vec<GroupOffset>, writes: &mut Writes) {
        for GroupOffset { group, partition, offset } in offsets {
            if !self.is_closed(partition.topic) && self.value(&keys::offset(&group, partition)).is_none() {
                self.set_offsets(&group, [(partition, Some(offset))].into(), writes);
            }
        }
    }

    pub(super) fn topic_offsets(&self, topic: TopicId, from: &[u8]) -> Answer {
        let mut offsets = Vec::new();
        let mut next = None;
        let mut visited = 0;
        let mut bytes = 0;
        self.store.scan_keys(from, &[keys::OFFSET], self.store.revision(), &mut |key| {
            if visited == PAGE_KEYS || bytes >= PAGE_BYTES {
                next = Some(Bytes::copy_from_slice(key));
                return false;
            }
            visited += 1;
            if let Some(partition) = keys::partition_in(key).filter(|id| id.topic == topic)
                && let Some((group, offset)) = keys::group_in(key).zip(self.get::<Offset>(key).map(unmarked))
            {
                bytes += OFFSET_BYTES + group.len() + offset.metadata.len();
                offsets.push(GroupOffset { group: String::from_utf8_lossy(group).into(), partition, offset });
            }
            true
        });
        Answer::TopicOffsets { offsets, next }
    }
}
