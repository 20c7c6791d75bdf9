//! Removes the blocks of deleted blobs, of uploads that were never committed, and of deleted owners.
//!
//! Before a member removes a block, it must know one of two things:
//! * The owner does not list the block's blob, and never will, because the blob is
//!   [fenced](crate::BlobId::is_fenced): its upload is too old to commit. Both facts are read in one
//!   linearizable query. Even then the blob is kept for two more epochs, so that running downloads can
//!   finish. These epochs count from when the blob was first found unlisted, or from when a download last
//!   asked to keep it.
//! * The owner was deleted: the directory has allocated the owner's id, but no longer lists the owner.
//!
//! No block is removed while its owner does not answer.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::owners::OwnerHandle;
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId};
use crate::error::Error;
use crate::host::Severity;

/// The number of local blocks that are checked for garbage at a time.
const PAGE_BLOCKS: usize = 4096;

const GRACE_EPOCHS: u32 = 2;

/// The blobs on this disk that their owner did not list at the last check. Maps (owner, blob) to the epoch
/// that the owner had when the blob was first found to be unlisted.
pub(super) type Unlisted = BTreeMap<(u32, BlobId), u32>;

impl Volumes {
    /// Removes the garbage of the owners in `of`, and all blocks of deleted owners.
    ///
    /// # Errors
    /// Fails if an owner does not answer, or if blocks cannot be removed from the disk. The error's text says
    /// which of the two happened.
    pub(super) async fn remove_garbage(
        &self,
        of: Vec<&mut OwnerHandle>,
        unlisted: &mut Unlisted,
    ) -> Result<(), String> {
        // The list and `last_id` must come from the same copy of the directory: an owner whose id is
        // allocated but not listed has been deleted.
        let directory = self.host.directory();
        let listed: BTreeSet<u32> = directory.iter().map(|(_, group)| group.id).collect();
        let is_deleted = |id: u32| id <= directory.last_id() && !listed.contains(&id);
        let mut owners: BTreeMap<u32, &mut OwnerHandle> =
            of.into_iter().map(|owner| (owner.id, owner)).collect();
        let retained = self.state(|state| core::mem::take(&mut state.retained));
        unlisted.retain(|key, _| !retained.contains(key) && !is_deleted(key.0));
        let mut before: Unlisted = unlisted.extract_if(.., |(id, _), _| owners.contains_key(id)).collect();

        let (mut from, mut removed, mut result) = (Some(BlockId::default()), 0, Ok(()));
        while let Some(page) = self.page_of(&mut from, |id| owners.contains_key(&id) || is_deleted(id)) {
            let mut garbage = Vec::new();
            for blocks in page.chunk_by(|a, b| a.bucket == b.bucket) {
                let id = blocks[0].bucket;
                match owners.get_mut(&id) {
                    _ if is_deleted(id) => garbage.extend(blocks),
                    Some(owner) => match garbage_in(owner, blocks, &before, unlisted).await {
                        Ok(found) => garbage.extend(found),
                        Err(error) => {
                            // Skip this owner for the rest of this round of repair, to avoid another timeout.
                            owners.remove(&id);
                            unlisted.extend(before.extract_if(.., |(of, _), _| *of == id));
                            result = Err(format!("a group does not say what it lists: {error}"));
                        }
                    },
                    None => {}
                }
            }
            if !garbage.is_empty() && self.remove(garbage, &mut removed).await.is_err() {
                result = Err("this member's disk fails to remove them".into());
            }
        }
        if removed > 0 {
            self.host.log(Severity::Info, format_args!("the sweep of blocks ends: {removed} removed"));
        }
        result
    }

    /// Returns the next page of local blocks, ordered by owner, and advances `from`. Includes a block only if
    /// `is_wanted` accepts its owner. Returns `None` at the end.
    fn page_of(&self, from: &mut Option<BlockId>, is_wanted: impl Fn(u32) -> bool) -> Option<Vec<BlockId>> {
        let mut first = self.host.blocks((*from)?, 1).pop()?;
        while !is_wanted(first.bucket) {
            first = self.host.blocks(first.after_owner()?, 1).pop()?;
        }
        let mut page = self.host.blocks(first, PAGE_BLOCKS);
        *from = page.last().map(|last| last.next());
        page.retain(|block| is_wanted(block.bucket));
        page.sort_by_key(|block| block.bucket);
        Some(page)
    }

    async fn remove(&self, garbage: Vec<BlockId>, removed: &mut u64) -> Result<(), Error> {
        if *removed == 0 {
            self.host.log(Severity::Info, format_args!("the sweep of blocks begins to remove garbage"));
        }
        let count = garbage.len() as u64;
        self.host.remove_blocks(garbage).await?;
        self.state(|state| state.report.swept += count);
        *removed += count;
        Ok(())
    }
}

/// Returns the garbage among `blocks`, which must be in ascending order.
async fn garbage_in(
    owner: &mut OwnerHandle,
    blocks: &[BlockId],
    before: &Unlisted,
    unlisted: &mut Unlisted,
) -> Result<Vec<BlockId>, Error> {
    let mut blobs: Vec<BlobId> = blocks.iter().map(|block| block.blob()).collect();
    blobs.dedup();
    let (mut blobs, epoch) = owner.unlisted(blobs).await?;
    blobs.retain(|blob| {
        let key = (owner.id, *blob);
        let since = *unlisted.entry(key).or_insert(before.get(&key).copied().unwrap_or(epoch));
        blob.is_fenced(epoch) && epoch.saturating_sub(since) >= GRACE_EPOCHS
    });
    Ok(blocks.iter().copied().filter(|block| blobs.binary_search(&block.blob()).is_ok()).collect())
}
