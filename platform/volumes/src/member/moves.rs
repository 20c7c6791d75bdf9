//! Moves of volumes. The directory says which members should hold a volume. When that changes:
//!
//! 1. Leaving members refuse new blocks. Joining members, in their rounds of repair, fetch the blocks that
//!    the owners list.
//! 2. Each leaving member *hands over* its blocks. It sends the replicas the blocks that they still lack,
//!    such as those of uploads that are not committed yet. It removes a block once all replicas have
//!    confirmed that they have it. If the volume keeps only one replica, the leaving member first verifies
//!    that replica's copy by reading it.
//! 3. The first group's leader tells the directory that the move has settled.
//!
//! A member [marks](super::confirmation) the blocks that it is handing over, so no block is lost, however
//! moves overlap. An error or a missing answer is not a confirmation. Fragments are handed over to
//! [the holder of their position](super::fragment_moves).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_directory::{Directory, DirectoryChange, DirectoryEntry, GroupKind, Move};

use super::rounds::Rounds;
use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::Severity;
use crate::message::{Request, Response};
use crate::tasks::for_each_concurrent;

/// The number of blocks that a leaving member hands over to a volume's replicas, and then removes, at a time.
const PAGE_BLOCKS: usize = 256;

/// The number of blocks that are sent concurrently.
const WINDOW: usize = 8;

/// Returns the replicas that must have all blocks before a move can end without a hand-over: the new ones, or
/// else those that stay.
pub(super) fn receivers(volume: &DirectoryEntry) -> &[u64] {
    if volume.joining.is_empty() && !volume.leaving.is_empty() { &volume.replicas } else { &volume.joining }
}

impl Volumes {
    /// Hands over the local blocks of each volume that this member no longer replicates. The blocks go to the
    /// volume's current replicas.
    ///
    /// # Errors
    /// Fails if some blocks could not be handed over. If several volumes fail, the error is that of the last
    /// one.
    pub(super) async fn hand_over_all(&self, rounds: &mut Rounds) -> Result<(), String> {
        let (mut next, mut result) = (Some(0), Ok(()));
        while let Some(first) = next.and_then(|id| self.host.blocks(BlockId::first_of(id), 1).pop()) {
            next = first.volume.checked_add(1);
            let is_coded = self.host.directory().coded_volume(first.volume).is_some();
            result = match is_coded {
                true => self.hand_over_fragments(rounds, first.volume).await.and(result),
                false => self.hand_over(rounds, first.volume).await.and(result),
            };
        }
        result
    }

    async fn hand_over(&self, rounds: &mut Rounds, id: u32) -> Result<(), String> {
        let is_others = |volume: &DirectoryEntry| !volume.replicas.contains(&self.host.member());
        let mut count = 0;
        let plain = |directory: &Directory| {
            directory.volume(id).filter(|_| directory.coded_volume(id).is_none()).cloned()
        };
        while let Some(volume) = plain(&self.host.directory()).filter(is_others) {
            let blocks = self.blocks_of(BlockId::first_of(id), PAGE_BLOCKS);
            if blocks.is_empty() {
                break;
            }
            self.check_joining(&volume).await?;
            if count == 0 {
                self.host.log(Severity::Info, format_args!("the hand-over of volume {id} begins"));
            }
            count += blocks.len();
            // If the volume comes back before the next round, that round must treat it as new.
            rounds.volumes.remove(&id);
            self.confirm_and_remove(&volume.replicas, blocks).await?;
            self.keep_up(rounds).await;
        }
        if count > 0 {
            self.host.log(Severity::Info, format_args!("the hand-over of volume {id} ends: {count} blocks"));
        }
        Ok(())
    }

    /// Fails until the new replicas have fetched their blocks. Otherwise a block could be transferred twice:
    /// fetched by them, and sent from here.
    pub(super) async fn check_joining(&self, volume: &DirectoryEntry) -> Result<(), String> {
        for member in &volume.joining {
            if self.ask_moved(*member, [volume.id].into(), Vec::new()).await.is_empty() {
                return Err(format!("member {} has not fetched its new volumes yet", self.name_of(*member)));
            }
        }
        Ok(())
    }

    async fn confirm_and_remove(&self, replicas: &[u64], blocks: Vec<BlockId>) -> Result<(), String> {
        let _marks = self.mark(&blocks);
        if replicas.is_empty() {
            return Err("a volume has no replica".into());
        }
        for member in replicas {
            let supplied = match replicas.len() {
                1 => self.supply_last(*member, &blocks).await,
                _ => self.supply(*member, &blocks).await,
            };
            supplied.map_err(|error| {
                format!("member {} has not confirmed them: {error}", self.name_of(*member))
            })?;
        }
        let count = blocks.len() as u64;
        self.host.remove_blocks(blocks).await.map_err(|_| "this member's disk fails to remove them")?;
        self.state(|state| state.report.handed_over += count);
        Ok(())
    }

    /// Sends a replica the blocks that it lacks. On success, the replica has confirmed that it has all of
    /// `blocks`.
    pub(super) async fn supply(&self, member: u64, blocks: &[BlockId]) -> Result<(), Error> {
        let Response::Blocks(lacking) = self.ask(member, Request::Lacks(blocks.into())).await? else {
            return Err(Error::Unavailable);
        };
        let send = |block| async move {
            let data = self.fetch(block).await?;
            self.ask(member, Request::Store { block, data }).await.map(drop)
        };
        // Send in batches, so that a failure stops the transfer early.
        for part in lacking.chunks(4 * WINDOW) {
            for_each_concurrent(part.into(), WINDOW, send).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// Like `supply`, for the only remaining replica. Also reads the replica's copies, in case one has
    /// undetected damage. After a failed read the replica counts that block as missing, so the next attempt
    /// sends the block.
    pub(super) async fn supply_last(&self, member: u64, blocks: &[BlockId]) -> Result<(), Error> {
        self.supply(member, blocks).await?;
        self.verify_at(member, blocks).await
    }

    /// Reads a member's copies of the blocks, which verifies their checksums.
    pub(super) async fn verify_at(&self, member: u64, blocks: &[BlockId]) -> Result<(), Error> {
        let read = |block| async move {
            self.ask(member, Request::Read { block, offset: 0, length: u32::MAX }).await.map(drop)
        };
        for part in blocks.chunks(4 * WINDOW) {
            for_each_concurrent(part.into(), WINDOW, read).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn ask_moved(&self, member: u64, joining: Vec<u32>, leaving: Vec<u32>) -> Vec<u32> {
        match self.ask(member, Request::Moved { joining, leaving }).await {
            Ok(Response::Volumes(volumes)) => volumes,
            _ => Vec::new(),
        }
    }

    /// Settles each move whose joining members have fetched their blocks, and whose leaving members have
    /// handed theirs over. Does not wait for a leaving member that is down or hangs: that member may be dead,
    /// and the new replicas have all blocks that the owners list. If the member comes back, it hands over its
    /// blocks then. While an owner is silent, the new replicas [do not finish](super::fetch) without it.
    pub(super) async fn settle_moves(&self) {
        let directory = self.host.directory();
        let volumes = directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume);
        let moving: Vec<&DirectoryEntry> = volumes.filter(|volume| !volume.is_settled()).collect();
        let mut parts: BTreeMap<u64, (Vec<u32>, Vec<u32>)> = BTreeMap::new();
        for volume in &moving {
            let has_absent = volume.leaving.iter().any(|member| !self.is_alive(*member));
            for member in if has_absent { receivers(volume) } else { &volume.joining } {
                parts.entry(*member).or_default().0.push(volume.id);
            }
            for member in volume.leaving.iter().filter(|member| self.is_alive(**member)) {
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
        let (count, left) = (settled.len(), moving.len() - settled.len());
        // If this fails, the next check retries it.
        if count > 0 && self.host.change_directory(DirectoryChange::SettleMoves(settled)).await.is_ok() {
            self.host
                .log(Severity::Info, format_args!("the moves of {count} volumes have ended; {left} go on"));
        }
    }
}
