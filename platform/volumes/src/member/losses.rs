//! Finds the blobs that cannot be read whole, because one of their blocks is on no running member.
//!
//! The replicas of a volume are first asked which blocks they lack. They can answer without reading their
//! disks. If no replica confirms that it has a block, all members are then asked for that block, as in a
//! download.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::volumes::Volumes;
use crate::blob::{Blob, BlobId, BlockId};
use crate::message::{Request, Response};

/// The maximum number of blocks in one `Request::Lacks`.
const BATCH_BLOCKS: usize = 4096;

impl Volumes {
    /// Returns the ids of the unreadable `blobs`. A blob is unreadable if no running member can read one of
    /// its blocks.
    pub async fn unreadable(&self, owner: u32, blobs: impl Iterator<Item = Blob>) -> BTreeSet<BlobId> {
        let mut by_volume: BTreeMap<u32, Vec<Blob>> = BTreeMap::new();
        for blob in blobs {
            by_volume.entry(blob.id.volume).or_default().push(blob);
        }
        let mut unreadable = BTreeSet::new();
        for (volume, blobs) in by_volume {
            let mut batch = Vec::new();
            for blob in blobs {
                for index in 0..blob.block_count() {
                    batch.push(blob.id.block(owner, index));
                    if batch.len() == BATCH_BLOCKS {
                        self.examine(volume, core::mem::take(&mut batch), &mut unreadable).await;
                    }
                }
            }
            self.examine(volume, batch, &mut unreadable).await;
        }
        unreadable
    }

    /// Checks `blocks`, all of one volume. For each block that no member can read, adds its blob to
    /// `unreadable`.
    async fn examine(&self, volume: u32, mut blocks: Vec<BlockId>, unreadable: &mut BTreeSet<BlobId>) {
        for member in self.volume(volume).unwrap_or_default().replicas {
            if !blocks.is_empty()
                && let Ok(Response::Blocks(lacking)) = self.ask(member, Request::Lacks(blocks.clone())).await
            {
                blocks = lacking;
            }
        }
        for block in blocks {
            if !unreadable.contains(&block.blob()) && self.fetch(block).await.is_err() {
                unreadable.insert(block.blob());
            }
        }
    }
}
