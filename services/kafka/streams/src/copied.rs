//! What a follower copies from another cluster: ranges of batches, and committed offsets.

use bytes::Bytes;
use quorate_protocol::layout;

use crate::group::Offset;
use crate::topic::PartitionId;

/// The leader epoch that marks a stored offset as copied. Any commit replaces it.
pub(crate) const COPIED_EPOCH: i32 = i32::MIN;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedRange {
    pub partition: PartitionId,
    /// Where the partition must end before the command.
    pub from_offset: i64,
    /// The partition's new start. If it is past `from_offset`, all earlier records are removed.
    pub start_offset: i64,
    pub end_offset: i64,
    pub batches: Bytes,
    /// What a follower needs to resume. The shard does not interpret it.
    pub cursor: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedOffset {
    pub partition: PartitionId,
    pub offset: Offset,
    /// The offset here before the source was read. Only that one is lowered, so a stale copy moves no group
    /// back.
    pub previous: i64,
}

/// Returns a stored offset as clients and backups get it.
pub(crate) fn unmarked(offset: Offset) -> Offset {
    if offset.leader_epoch == COPIED_EPOCH { Offset { leader_epoch: -1, ..offset } } else { offset }
}

layout!(struct CopiedRange { partition, from_offset, start_offset, end_offset, batches, cursor });
layout!(struct CopiedOffset { partition, offset, previous });
