//! Finds the records whose segments have lost blocks.

use alloc::vec::Vec;
use core::ops::Range;

use super::Streams;
use super::routing::Shard;
use crate::error::Error;
use crate::query::{Data, Read, Segment};
use crate::topic::PartitionId;

/// The total size of the segments that one call of `lost_records` examines.
const PAGE_BYTES: u32 = 1 << 30;

impl Streams {
    /// Examines some segments of a partition, from `offset` on. Returns the offsets of the records that no
    /// member can read, and the offset at which to continue, or `None` after the last segment.
    ///
    /// # Errors
    /// Fails if the shard does not answer, if the partition does not have this offset, or if a member cannot
    /// tell yet whether it has a block.
    pub async fn lost_records(
        &self,
        number: u8,
        partition: PartitionId,
        mut offset: i64,
    ) -> Result<(Vec<Range<i64>>, Option<i64>), Error> {
        let shard = self.shard(number)?;
        // First check whether `offset` is in a segment. A read that is limited to one byte can return a
        // segment but no batch, so it avoids copying the tail.
        if shard.segments_of(Read { partition, offset, max_bytes: 1, is_committed: false }).await?.is_empty()
        {
            return Ok((Vec::new(), None));
        }
        let read = Read { partition, offset, max_bytes: PAGE_BYTES, is_committed: false };
        let segments = shard.segments_of(read).await?;
        let unreadable =
            self.volumes.unreadable(shard.id, segments.iter().map(|segment| segment.blob), &[]).await?;
        if !unreadable.is_empty() {
            // Retention may have removed the segments meanwhile. This read then fails, so they are not
            // reported as lost.
            shard.segments_of(Read { max_bytes: 1, ..read }).await?;
        }
        let mut lost = Vec::new();
        for segment in &segments {
            lost.extend(unreadable.contains(&segment.blob.id).then_some(offset..segment.end_offset));
            offset = segment.end_offset;
        }
        Ok((lost, segments.last().map(|last| last.end_offset)))
    }
}

impl Shard {
    async fn segments_of(&self, read: Read) -> Result<Vec<Segment>, Error> {
        match self.find(read).await?.data {
            Data::Segments(segments) => Ok(segments),
            Data::Batches(_) => Ok(Vec::new()),
        }
    }
}
