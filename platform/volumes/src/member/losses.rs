//! Finds the blobs that cannot be read whole, because one of their blocks is on no member.
//!
//! The replicas of a volume are first asked which blocks they lack. They can answer without reading their
//! disks. If neither a copy nor enough fragments of a block are confirmed, all members are then asked for
//! that block, as in a download. An operator may delete what is listed. So a blob counts as lost only if
//! every member has answered these reads without an I/O error, and can list all its blocks.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use super::reading::{Experience, Section};
use super::volumes::Volumes;
use crate::blob::{Blob, BlobId, BlockId};
use crate::error::Error;
use crate::message::{Request, Response};

/// The maximum number of blocks in one `Request::Lacks`.
const BATCH_BLOCKS: usize = 4096;

/// How long a read that has failed waits for members that are rebuilding a page of their index, and how often
/// it is repeated.
const INDEX_REPAIR_MS: u64 = 20_000;
const POLL_MS: u64 = 500;

/// How long a member has to say whether its disks work.
const REPORT_TIMEOUT_MS: u64 = 10_000;

/// The state of one call of [`Volumes::unreadable`].
struct Search<'a> {
    given_up: &'a [u64],
    unreadable: BTreeSet<BlobId>,
    /// The directory has been brought up to date.
    is_refreshed: bool,
}

impl Volumes {
    /// Like `read_anywhere`, but does not take a damaged page of an index for the loss of its blocks.
    pub(super) async fn read_or_await_index(
        &self,
        section: Section,
        seen: &mut Experience,
    ) -> Result<Bytes, Error> {
        let deadline = self.now_ms() + INDEX_REPAIR_MS;
        loop {
            seen.has_met_damaged_index = false;
            seen.undecided.clear();
            let result = self.read_anywhere(section, seen).await;
            if result.is_ok() || !seen.has_met_damaged_index {
                return result;
            }
            if self.now_ms() >= deadline {
                return Err(Error::IndexDamaged);
            }
            self.host.sleep(POLL_MS).await;
        }
    }

    /// Returns the ids of the unreadable `blobs`. A blob is unreadable if no member has one of its blocks,
    /// other than the members in `given_up`.
    ///
    /// # Errors
    /// Fails rather than return a blob that may be intact.
    pub async fn unreadable(
        &self,
        owner: u32,
        blobs: impl Iterator<Item = Blob>,
        given_up: &[u64],
    ) -> Result<BTreeSet<BlobId>, Error> {
        let mut by_volume: BTreeMap<u32, Vec<Blob>> = BTreeMap::new();
        for blob in blobs {
            by_volume.entry(blob.id.volume).or_default().push(blob);
        }
        // A disk that fails may recover during the search, and one that works may fail.
        let had_doubtful_disk = self.has_doubtful_disk(given_up).await;
        let mut search = Search { given_up, unreadable: BTreeSet::new(), is_refreshed: false };
        for (volume, blobs) in by_volume {
            let mut batch = Vec::new();
            for blob in blobs {
                for index in 0..blob.block_count() {
                    batch.push(blob.id.block(owner, index));
                    if batch.len() == BATCH_BLOCKS {
                        self.examine(volume, core::mem::take(&mut batch), &mut search).await?;
                    }
                }
            }
            self.examine(volume, batch, &mut search).await?;
        }
        if !search.unreadable.is_empty() && (had_doubtful_disk || self.has_doubtful_disk(given_up).await) {
            return Err(Error::IndexDamaged);
        }
        Ok(search.unreadable)
    }

    fn may_have_blocks(&self, member: u64, given_up: &[u64]) -> bool {
        self.has_served(member) && !given_up.contains(&member)
    }

    /// Returns true unless all members say that their disks work.
    async fn has_doubtful_disk(&self, given_up: &[u64]) -> bool {
        let members = self.survey_members(Some(REPORT_TIMEOUT_MS)).await;
        members.into_iter().any(|(member, _, health)| {
            self.may_have_blocks(member, given_up) && health.is_none_or(|it| it.disk_failure.is_some())
        })
    }

    /// Checks `blocks`, all of one volume. For each block that no member can read, adds its blob to
    /// `search`. The directory is brought up to date before the first block counts as lost.
    async fn examine(
        &self,
        volume: u32,
        mut blocks: Vec<BlockId>,
        search: &mut Search<'_>,
    ) -> Result<(), Error> {
        let Search { given_up, unreadable, is_refreshed } = search;
        for member in self.volume(volume).unwrap_or_default().replicas {
            if !blocks.is_empty()
                && let Ok(Response::Blocks(lacking)) = self.ask(member, Request::Lacks(blocks.clone())).await
            {
                blocks = lacking;
            }
        }
        if !blocks.is_empty() && !core::mem::replace(is_refreshed, true) {
            // An old directory may lack the volume that has the fragments. Only the plan of a recovery, which
            // may have no majority, must do with it.
            match given_up {
                [] => self.host.confirm_directory().await?,
                _ => _ = self.refresh_directory().await,
            }
        }
        for block in self.without_stripe(blocks, None).await {
            if unreadable.contains(&block.blob()) {
                continue;
            }
            let mut seen = Experience::default();
            match self.read_or_await_index(Section::whole(block), &mut seen).await {
                Ok(_) => {}
                Err(_) if seen.undecided.iter().any(|member| self.may_have_blocks(*member, given_up)) => {
                    return Err(Error::IndexDamaged);
                }
                Err(Error::IndexDamaged) => return Err(Error::IndexDamaged),
                Err(_) => _ = unreadable.insert(block.blob()),
            }
        }
        Ok(())
    }
}
