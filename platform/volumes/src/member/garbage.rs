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
//! Fragments are garbage when their blob is, or when the directory records that their volume was removed. Too
//! few fragments are never a reason to remove the rest.
//!
//! The query is made only for *candidates*: blobs that were deleted, and blobs on this disk that are not
//! known to be committed. No block is removed while its owner does not answer.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::owners::{OwnerHandle, in_all_forms};
use super::rounds::{Known, Rounds};
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId};
use crate::error::Error;
use crate::host::Severity;

/// The number of local blocks that are checked for garbage at a time.
const PAGE_BLOCKS: usize = 4096;

/// The number of blocks that are read from the disk's index at a time. An owner may have few in a volume.
const SCAN_BLOCKS: usize = 64;

const GRACE_EPOCHS: u32 = 2;

const DISK_FAILURE: &str = "this member's disk fails to remove them";

fn no_answer(error: Error) -> String {
    format!("a group does not say what it lists: {error}")
}

impl Volumes {
    /// Removes the garbage of the owners in `of`, and all blocks of deleted owners.
    ///
    /// # Errors
    /// Fails if an owner does not answer, or if blocks cannot be removed from the disk. The error's text says
    /// which of the two happened.
    pub(super) async fn remove_garbage(
        &self,
        rounds: &mut Rounds,
        of: &mut [OwnerHandle],
    ) -> Result<(), String> {
        let mut removed = 0;
        let mut result = self.remove_deleted(&mut removed).await;
        self.spare_retained(rounds);
        for owner in of {
            let swept = match self.find_candidates(rounds, owner).await {
                Ok(()) => self.sweep(rounds, owner, &mut removed).await,
                Err(error) => Err(no_answer(error)),
            };
            result = swept.and(result);
        }
        if removed > 0 {
            self.host.log(Severity::Info, format_args!("the sweep of blocks ends: {removed} removed"));
        }
        result
    }

    /// Removes the blocks of deleted owners, and the fragments of removed volumes.
    async fn remove_deleted(&self, removed: &mut u64) -> Result<(), String> {
        // The list and `last_id` must come from the same copy of the directory: an owner whose id is
        // allocated but not listed has been deleted.
        let directory = self.host.directory();
        let listed: BTreeSet<u32> = directory.iter().map(|(_, group)| group.id).collect();
        let is_deleted = |id: u32| id <= directory.last_id() && !listed.contains(&id);
        let mut from = Some(BlockId::default());
        while let Some(page) = self.page_of(&mut from, is_deleted) {
            self.remove(page, removed).await?;
        }
        for volume in
            Vec::from_iter(self.stored_volumes().filter(|id| directory.erasure().removed.contains(id)))
        {
            while let page @ [_, ..] = &self.blocks_of(BlockId::first_of(volume), PAGE_BLOCKS)[..] {
                self.remove(page.into(), removed).await?;
            }
        }
        Ok(())
    }

    /// Checks all of an owner's blocks in the volumes that need a full comparison.
    async fn find_candidates(&self, rounds: &mut Rounds, owner: &mut OwnerHandle) -> Result<(), Error> {
        let id = owner.id;
        let mut volumes = core::mem::take(&mut rounds.of(id).unswept);
        let mut from = BlockId::default();
        while !volumes.is_empty() {
            let begun_ms = self.now_ms();
            let mut page: Vec<BlockId> = Vec::new();
            let mut finished = Vec::new();
            while let Some(&volume) = volumes.first().filter(|_| page.len() < PAGE_BLOCKS) {
                from = from.max(BlockId { bucket: id, ..BlockId::first_of(volume) });
                let before = page.len();
                page.extend(self.blocks_of(from, SCAN_BLOCKS).into_iter().filter(|block| block.bucket == id));
                match page[before..].get(SCAN_BLOCKS - 1) {
                    Some(last) => from = last.next(),
                    None => finished.extend(volumes.pop_first()),
                }
            }
            let mut blobs: Vec<BlobId> = page.iter().map(|block| block.blob()).collect();
            blobs.dedup();
            let known = rounds.of(id);
            known.swept_epoch = None;
            if let Err(error) = classify(owner, known, blobs).await {
                known.unswept.extend(finished.into_iter().chain(volumes));
                return Err(error);
            }
            self.pace(rounds, page.len(), begun_ms).await;
        }
        Ok(())
    }

    /// Asks an owner about its candidates, and removes those that are garbage.
    async fn sweep(
        &self,
        rounds: &mut Rounds,
        owner: &mut OwnerHandle,
        removed: &mut u64,
    ) -> Result<(), String> {
        let id = owner.id;
        let known = rounds.of(id);
        let begun_epoch = Some(known.epoch);
        // A blob that is known as unlisted only waits for a later epoch.
        let due =
            known.candidates.iter().filter(|(_, since)| since.is_none() || known.swept_epoch != begun_epoch);
        let due: Vec<BlobId> = due.map(|(blob, _)| *blob).collect();
        for page in due.chunks(PAGE_BLOCKS) {
            let blobs = classify(owner, rounds.of(id), page.into()).await.map_err(no_answer)?;
            if blobs.is_empty() {
                continue;
            }
            let (mut garbage, epoch) = owner.unlisted(blobs.clone()).await.map_err(no_answer)?;
            self.spare_retained(rounds);
            let candidates = &mut rounds.of(id).candidates;
            for listed in blobs.into_iter().filter(|blob| garbage.binary_search(blob).is_err()) {
                candidates.insert(listed, None);
            }
            garbage.retain(|blob| {
                let since = *candidates.entry(*blob).or_default().get_or_insert(epoch);
                blob.is_fenced(epoch) && epoch.saturating_sub(since) >= GRACE_EPOCHS
            });
            let mut blocks = Vec::new();
            for blob in &garbage {
                blocks.extend(self.stored_blocks(id, *blob));
                if blocks.len() >= PAGE_BLOCKS {
                    self.remove(core::mem::take(&mut blocks), removed).await?;
                }
            }
            self.remove(blocks, removed).await?;
            garbage.iter().for_each(|blob| _ = candidates.remove(blob));
            self.keep_up(rounds).await;
        }
        rounds.of(id).swept_epoch = begun_epoch;
        Ok(())
    }

    /// Restarts the grace period of the blobs that downloads have asked to keep.
    fn spare_retained(&self, rounds: &mut Rounds) {
        let directory = self.host.directory();
        let retained = self.state(|state| core::mem::take(&mut state.retained));
        let forms = |(owner, blob)| in_all_forms(&directory, blob).map(move |blob| (owner, blob));
        for (owner, blob) in retained.into_iter().flat_map(forms) {
            if let Some(since) = rounds.owners.get_mut(&owner).and_then(|it| it.candidates.get_mut(&blob)) {
                *since = None;
            }
        }
    }

    /// Returns the next page of local blocks, and advances `from`. Includes a block only if `is_wanted`
    /// accepts its owner. Returns `None` at the end.
    fn page_of(&self, from: &mut Option<BlockId>, is_wanted: impl Fn(u32) -> bool) -> Option<Vec<BlockId>> {
        let mut first = self.host.blocks((*from)?, 1).pop()?;
        while !is_wanted(first.bucket) {
            first = self.host.blocks(first.after_owner()?, 1).pop()?;
        }
        let mut page = self.host.blocks(first, PAGE_BLOCKS);
        *from = page.last().map(|last| last.next());
        page.retain(|block| is_wanted(block.bucket));
        Some(page)
    }

    async fn remove(&self, garbage: Vec<BlockId>, removed: &mut u64) -> Result<(), String> {
        if garbage.is_empty() {
            return Ok(());
        }
        if *removed == 0 {
            self.host.log(Severity::Info, format_args!("the sweep of blocks begins to remove garbage"));
        }
        let count = garbage.len() as u64;
        self.host.remove_blocks(garbage).await.map_err(|_| DISK_FAILURE)?;
        self.state(|state| state.report.swept += count);
        *removed += count;
        Ok(())
    }
}

/// Asks the owner which of `blobs` are candidates for garbage, records the answer, and returns them. `blobs`
/// must be in ascending order.
async fn classify(
    owner: &mut OwnerHandle,
    known: &mut Known,
    blobs: Vec<BlobId>,
) -> Result<Vec<BlobId>, Error> {
    let candidates = match known.position {
        _ if blobs.is_empty() => Vec::new(),
        Some(_) => owner.uncommitted(blobs.clone()).await?,
        None => owner.unlisted(blobs.clone()).await?.0,
    };
    for blob in blobs {
        match candidates.binary_search(&blob) {
            Ok(_) => _ = known.candidates.entry(blob).or_default(),
            Err(_) => _ = known.candidates.remove(&blob),
        }
    }
    Ok(candidates)
}
