//! Removes the blocks of deleted objects, of uploads that were never committed, and of deleted buckets.
//!
//! A blob is garbage if its bucket does not list it and has [fenced](crate::BlobId::is_fenced) it: then it never will. Both are read
//! in one linearizable query. It is kept for another two epochs after it was first found unlisted, for downloads that are under way.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::buckets::Bucket;
use super::files::Files;
use crate::blob::{BlobId, BlockId};
use crate::error::Error;
use crate::query::{Answer, Query};

/// Blocks that are looked at in one step.
const PAGE_BLOCKS: usize = 4096;

const GRACE_EPOCHS: u32 = 2;

/// Blobs that the last round found unlisted, by bucket, each with the epoch since which it is.
pub(super) type Unlisted = BTreeMap<(u32, BlobId), u32>;

impl Files {
    /// Returns true if all buckets have answered.
    pub(super) async fn remove_garbage(&self, unlisted: &mut Unlisted) -> bool {
        // In this order: an id that is given out, and not listed afterwards, is deleted.
        let last_id = self.host.directory().last_id();
        let mut buckets: BTreeMap<u32, Option<Bucket>> =
            self.known_buckets().into_iter().map(|(_, bucket)| (bucket.id, Some(bucket))).collect();
        let (before, mut from, mut is_done) = (core::mem::take(unlisted), BlockId::default(), true);
        loop {
            let mut page = self.host.blocks(from, PAGE_BLOCKS);
            let Some(last) = page.last() else { break };
            from = last.next();
            page.sort_by_key(|block| block.bucket);
            let mut garbage = Vec::new();
            for blocks in page.chunk_by(|a, b| a.bucket == b.bucket) {
                let id = blocks[0].bucket;
                match buckets.get_mut(&id) {
                    Some(Some(bucket)) => match garbage_in(bucket, blocks, &before, unlisted).await {
                        Ok(found) => garbage.extend(found),
                        // It is not waited for again in this round.
                        Err(_) => _ = buckets.insert(id, None),
                    },
                    None if id <= last_id => garbage.extend(blocks),
                    _ => {}
                }
            }
            let count = garbage.len() as u64;
            match count == 0 || self.host.remove_blocks(garbage).await.is_ok() {
                true => self.shared(|shared| shared.report.swept += count),
                false => is_done = false,
            }
        }
        let is_silent = |bucket: &u32| buckets.get(bucket).is_some_and(Option::is_none);
        unlisted.extend(before.into_iter().filter(|((bucket, _), _)| is_silent(bucket)));
        is_done && buckets.values().all(Option::is_some)
    }
}

/// `blocks` ascend.
async fn garbage_in(
    bucket: &mut Bucket,
    blocks: &[BlockId],
    before: &Unlisted,
    unlisted: &mut Unlisted,
) -> Result<Vec<BlockId>, Error> {
    let mut blobs: Vec<BlobId> = blocks.iter().map(|block| block.blob()).collect();
    blobs.dedup();
    let Answer::Unlisted { mut blobs, epoch } = bucket.query(Query::Unlisted(blobs)).await? else {
        return Err(Error::Damaged);
    };
    blobs.retain(|blob| {
        let key = (bucket.id, *blob);
        let since = *unlisted.entry(key).or_insert(before.get(&key).copied().unwrap_or(epoch));
        blob.is_fenced(epoch) && epoch.saturating_sub(since) >= GRACE_EPOCHS
    });
    Ok(blocks.iter().copied().filter(|block| blobs.binary_search(&block.blob()).is_ok()).collect())
}
