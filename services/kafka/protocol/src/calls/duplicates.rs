//! Tells a retry from a batch that only has the sequence numbers of an earlier one.
//!
//! KafkaJS uses the numbers of a failed send again, although that may have been stored. A shard knows only
//! the numbers, and would acknowledge records that it lacks. Duplicates are rare, so the earlier batch is
//! read and compared. Timestamps and the encoding may differ in a retry.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use quorate_streams::batch::HEADER_BYTES;
use quorate_streams::{Append, Appended, Error, Seek};

use super::Call;
use crate::records::{self, MAX_OPENED_BYTES, Record};

impl Call<'_> {
    /// Appends batches, and refuses a duplicate whose records differ from the stored ones.
    pub(super) async fn append_checked(&self, appends: Vec<(u8, Append)>) -> Vec<Result<Appended, Error>> {
        let sent = Vec::from_iter(appends.iter().map(|(shard, it)| (*shard, it.partition, it.batch.clone())));
        let mut results = self.service.streams.append(appends).await;
        // After a failure, the other batches of that shard do not wait for it again.
        let mut failed_shards = Vec::new();
        for (result, (shard, partition, batch)) in results.iter_mut().zip(sent) {
            let Ok(Appended { base_offset: offset, is_duplicate: true, .. }) = *result else { continue };
            if failed_shards.contains(&shard) {
                *result = Err(Error::OutcomeUnknown);
                continue;
            }
            match self.is_stored(shard, Seek { partition, offset, timestamp: Some(i64::MIN) }, batch).await {
                Ok(true) => {}
                Ok(false) => *result = Err(Error::OutOfOrderSequence),
                Err(_) => {
                    failed_shards.push(shard);
                    *result = Err(Error::OutcomeUnknown);
                }
            }
        }
        results
    }

    async fn is_stored(&self, shard: u8, seek: Seek, sent: Bytes) -> Result<bool, Error> {
        let first = self.service.streams.seek(shard, seek).await?.batches.into_iter().next();
        let Some(stored) = first.filter(|it| it.get(HEADER_BYTES..) != sent.get(HEADER_BYTES..)) else {
            return Ok(true);
        };
        let compare = move || has_same_records(&sent, &stored, seek.offset);
        let compared = self.decompressing(&self.service.budgets.bulk, MAX_OPENED_BYTES, compare).await?;
        compared.ok_or(Error::MalformedBatch)
    }
}

/// Compares `sent` with what retention and compaction have left of the batch at `base_offset`. Returns `None`
/// if a batch is malformed.
fn has_same_records(sent: &[u8], stored: &[u8], base_offset: i64) -> Option<bool> {
    let state = RandomState::new();
    let hash = |record: &Record<'_>| state.hash_one((record.key, record.value, &record.headers));
    let mut hashes = Vec::new();
    records::for_each(sent, |record| hashes.push(hash(&record))).ok()?;
    let mut is_same = true;
    let compare = |record: Record<'_>| {
        let index = usize::try_from(record.offset.saturating_sub(base_offset)).ok();
        is_same &= index.and_then(|at| hashes.get(at)).is_none_or(|sent| *sent == hash(&record));
    };
    records::for_each(stored, compare).ok()?;
    Some(is_same)
}
