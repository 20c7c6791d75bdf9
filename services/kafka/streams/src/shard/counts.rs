//! Counts records. Offsets do not tell their number, because markers take offsets too, and compactions,
//! recoveries and restores leave gaps. So a count is stored for each segment that has fewer records than
//! offsets. The records of aborted transactions count until they are removed.

use quorate_kv::Storage;

use super::keys;
use super::recovery::OFFSET_STEP;
use super::state::ShardState;
use super::writes::Writes;
use crate::error::Error;
use crate::topic::PartitionId;

impl<S: Storage> ShardState<S> {
    /// Returns the number of records at or after `offset`. If that lies inside a segment or a batch with
    /// gaps, as many of its records count as fit into its remaining offsets.
    pub fn records_from(&self, id: PartitionId, offset: i64) -> Result<u64, Error> {
        let partition = self.partition(id)?;
        let mut from = offset.max(partition.head.start_offset);
        let segments = partition.segments_from(from).map(|it| it.end_offset);
        let segments = segments.map(|end| (end, partition.counts.get(&end).copied()));
        let batches = partition.tail_from(from).map(|it| (it.end_offset, Some(it.records)));
        let mut sum = 0;
        for (end, count) in segments.chain(batches) {
            let span = end.abs_diff(from);
            // Level 6 stores no counts. No segment has 2^32 records, so such a span is a recovery's gap.
            let assumed = if span > u64::from(u32::MAX) { (end % OFFSET_STEP) as u64 } else { span };
            sum += count.unwrap_or(assumed).min(span);
            from = end;
        }
        Ok(sum)
    }

    /// Sets or removes the count of the segment that ends at `end_offset`.
    pub(super) fn set_count(
        &mut self,
        id: PartitionId,
        end_offset: i64,
        count: Option<u64>,
        writes: &mut Writes,
    ) {
        if let Some(count) = count {
            self.partition_mut(id).counts.insert(end_offset, count);
            writes.put(keys::count(id, end_offset), &count);
        } else if self.partition_mut(id).counts.remove(&end_offset).is_some() {
            writes.remove(keys::count(id, end_offset));
        }
    }
}
