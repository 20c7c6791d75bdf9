//! Rounds in which a member makes its disk match what the buckets list.
//!
//! The buckets say which blocks a volume has, so one rule serves a member that was down, a damaged block, an empty disk and a new
//! replica: fetch what is listed and not here. Comparing replicas with each other instead would bring deleted blocks back, and would
//! not notice what all of them have lost.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_kv::GroupKind;

use super::buckets::Bucket;
use super::files::Files;
use super::garbage::Unlisted;
use super::tasks::each;
use crate::blob::{BlobId, BlockId};
use crate::error::Error;
use crate::query::{Answer, Query};

/// Blocks that are fetched at a time.
const WINDOW: usize = 4;

/// Until the round after one that has left something undone; it doubles while that goes on.
const RETRY_MS: u64 = 500;

/// Between two rounds, at least: damage that is found block by block must not keep the buckets busy.
const PAUSE_MS: u64 = 100;

impl Files {
    pub(super) async fn run_repair(self) {
        let (mut unlisted, mut retry_ms) = (Unlisted::default(), RETRY_MS);
        loop {
            self.shared(|shared| shared.report.repairs_begun += 1);
            let has_volumes = self.host.directory().of_kind(GroupKind::Volume).next().is_some();
            let is_done = !has_volumes || self.repair(&mut unlisted).await;
            self.shared(|shared| shared.report.repairs_ended += 1);
            let wait_ms = if is_done { self.options.repair_ms } else { retry_ms.min(self.options.repair_ms) };
            retry_ms = if is_done { RETRY_MS } else { 2 * wait_ms };
            self.host.sleep(PAUSE_MS).await;
            if self.wait(|shared| &mut shared.repair, has_volumes.then_some(wait_ms)).await {
                retry_ms = RETRY_MS;
            }
        }
    }

    /// Returns true if nothing is left to do.
    async fn repair(&self, unlisted: &mut Unlisted) -> bool {
        if self.host.confirm_directory().await.is_err() {
            return false;
        }
        // Garbage first: the disk may be full.
        let is_clean = self.remove_garbage(unlisted).await;
        let is_complete = self.fill().await;
        self.hand_over_all().await && is_complete && is_clean
    }

    async fn fill(&self) -> bool {
        let mut complete = self.own_volumes();
        let volumes: Vec<u32> = complete.keys().copied().collect();

        // Counted first, so that the operator sees how far it is.
        let (mut incomplete, mut missing, mut has_all_lists) = (BTreeSet::new(), 0, true);
        let mut lacking = Vec::new();
        for (_, mut bucket) in self.known_buckets() {
            let mut pages = Missing::new(&volumes);
            let before = missing;
            while let Some(blocks) = pages.next(&mut bucket).await {
                missing += blocks.len() as u64;
            }
            has_all_lists &= !pages.has_failed;
            lacking.extend((missing > before).then_some(bucket));
        }
        self.shared(|shared| shared.report.missing = missing);
        let mut failed = 0;
        for mut bucket in lacking {
            let mut pages = Missing::new(&volumes);
            while let Some(blocks) = pages.next(&mut bucket).await {
                let left = self.fetch_all(blocks).await;
                failed += left.len() as u64;
                incomplete.extend(left.iter().map(|block| block.volume));
            }
            has_all_lists &= !pages.has_failed;
        }
        if has_all_lists {
            complete.retain(|volume, _| !incomplete.contains(volume));
            self.shared(|shared| (shared.complete, shared.report.missing) = (complete, failed));
        }
        has_all_lists && incomplete.is_empty()
    }

    /// Returns those that are still missing.
    async fn fetch_all(&self, mut blocks: Vec<BlockId>) -> Vec<BlockId> {
        let fetch = |block: BlockId| async move {
            if self.room_of(self.host.member()).for_blocks
                && let Ok(data) = self.fetch(block).await
                && self.host.write_block(block, data).await.is_ok()
            {
                self.shared(|shared| {
                    shared.report.fetched += 1;
                    shared.report.missing = shared.report.missing.saturating_sub(1);
                });
            }
        };
        each(blocks.clone(), WINDOW, fetch).await;
        blocks.retain(|block| !self.host.has_block(*block));
        blocks
    }
}

/// Pages of the blocks that a bucket lists in some volumes, and this member lacks.
struct Missing<'a> {
    volumes: &'a [u32],
    after: Option<BlobId>,
    has_failed: bool,
}

impl<'a> Missing<'a> {
    fn new(volumes: &'a [u32]) -> Self {
        Missing { volumes, after: None, has_failed: false }
    }

    async fn next(&mut self, bucket: &mut Bucket) -> Option<Vec<BlockId>> {
        let blobs = match bucket.query(Query::Blobs { volumes: self.volumes.into(), after: self.after }).await
        {
            Ok(Answer::Blobs(blobs)) => blobs,
            result => {
                self.has_failed = result != Err(Error::NoSuchBucket);
                return None;
            }
        };
        self.after = Some(blobs.last()?.0);
        let id = bucket.id;
        let blocks =
            blobs.into_iter().flat_map(|(blob, count)| (0..count).map(move |index| blob.block(id, index)));
        Some(blocks.filter(|block| !bucket.files.host.has_block(*block)).collect())
    }
}
