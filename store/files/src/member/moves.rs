//! Moves of volumes. The directory says where a volume ought to be; then
//!
//! 1. members that leave refuse new blocks, and those that join fetch what the buckets list, by their repair;
//! 2. each that leaves *hands over*: it sends the replicas what they still lack, such as blocks that are not committed yet, and
//!    removes a block once all of them have confirmed it;
//! 3. the first group's leader tells the directory that the move has settled.
//!
//! A member confirms no block of a volume while it hands that over. So of two that each take the other for a replica, at most one
//! removes a block, and no block is lost however old their directories are and however moves overlap.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{GroupKind, Keyspace, KeyspaceChange, Move};

use super::files::Files;
use crate::blob::BlockId;
use crate::error::Error;
use crate::message::{Request, Response};

/// Blocks that are confirmed and removed at a time.
const PAGE_BLOCKS: usize = 256;

impl Files {
    /// Returns true if this member has no blocks of others' volumes any more.
    pub(super) async fn hand_over_all(&self) -> bool {
        let (mut next, mut is_done) = (Some(0), true);
        while let Some(first) = next.and_then(|id| self.host.blocks(BlockId::first_of(id), 1).pop()) {
            next = first.volume.checked_add(1);
            is_done &= self.hand_over(first.volume).await.is_ok();
        }
        is_done
    }

    async fn hand_over(&self, id: u32) -> Result<(), Error> {
        let is_others = |volume: &Keyspace| !volume.replicas.contains(&self.host.member());
        while let Some(volume) = self.volume(id).filter(is_others) {
            let blocks = self.blocks_of(BlockId::first_of(id), PAGE_BLOCKS);
            if blocks.is_empty() {
                break;
            }
            // Not before the new replicas are complete, or blocks would be both fetched and sent.
            for member in &volume.joining {
                if self.ask_moved(*member, [id].into(), Vec::new()).await.is_empty() {
                    return Err(Error::Unavailable);
                }
            }
            self.shared(|shared| shared.handing_over = Some(id));
            let removed = self.confirm_and_remove(&volume.replicas, blocks).await;
            self.shared(|shared| shared.handing_over = None);
            removed?;
        }
        Ok(())
    }

    async fn confirm_and_remove(&self, replicas: &[u64], blocks: Vec<BlockId>) -> Result<(), Error> {
        if replicas.is_empty() {
            return Err(Error::Unavailable);
        }
        for member in replicas {
            let Response::Blocks(lacking) = self.call(*member, Request::Lacks(blocks.clone())).await? else {
                return Err(Error::Unavailable);
            };
            for block in lacking {
                let data = self.read(block, 0, u32::MAX).await?;
                self.call(*member, Request::Store { block, data }).await?;
            }
        }
        let count = blocks.len() as u64;
        self.host.remove_blocks(blocks).await?;
        self.shared(|shared| shared.report.handed_over += count);
        Ok(())
    }

    async fn ask_moved(&self, member: u64, joining: Vec<u32>, leaving: Vec<u32>) -> Vec<u32> {
        match self.call(member, Request::Moved { joining, leaving }).await {
            Ok(Response::Volumes(volumes)) => volumes,
            _ => Vec::new(),
        }
    }

    /// End the moves whose members have done their part. One that leaves and is down is not waited for: it may be dead, and the new
    /// replicas have all that is listed. If it comes back, it hands over then.
    pub(super) async fn settle_moves(&self) {
        let directory = self.host.directory();
        let volumes = directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume);
        let moving: Vec<&Keyspace> = volumes.filter(|volume| !volume.is_settled()).collect();
        let mut parts: BTreeMap<u64, (Vec<u32>, Vec<u32>)> = BTreeMap::new();
        for volume in &moving {
            for member in &volume.joining {
                parts.entry(*member).or_default().0.push(volume.id);
            }
            for member in volume.leaving.iter().filter(|member| self.is_up(**member)) {
                parts.entry(*member).or_default().1.push(volume.id);
            }
        }
        let mut unfinished = BTreeSet::new();
        for (member, (joining, leaving)) in parts {
            let done = self.ask_moved(member, joining.clone(), leaving.clone()).await;
            unfinished.extend(joining.into_iter().chain(leaving).filter(|id| !done.contains(id)));
        }
        let settled = moving.iter().filter(|volume| !unfinished.contains(&volume.id));
        let settled: Vec<Move> =
            settled.map(|volume| Move { id: volume.id, generation: volume.generation }).collect();
        if !settled.is_empty() {
            // Repeated with the next look if it fails.
            _ = self.host.change_directory(KeyspaceChange::SettleMoves(settled)).await;
        }
    }
}
