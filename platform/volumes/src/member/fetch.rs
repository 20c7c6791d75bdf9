//! The step of a [round of repair](super::repair) that fetches the blocks which this member lacks.
//!
//! The owners say which blocks a volume has, so one rule covers a member that was down, a damaged block, an
//! empty disk and a new replica: fetch every block that an owner lists and this disk lacks. Comparing
//! replicas with each other instead would bring deleted blocks back, and would not notice a block that all
//! replicas have lost.
//!
//! There is one exception. An owner without a majority cannot list its blobs, which would hold up the move of
//! every volume. So after a while, a volume's new replica stops waiting for the list, and copies all blocks
//! of that owner from the volume's other members. Any garbage among these blocks is removed when the owner is
//! available again.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use quorate_directory::levels;

use super::owners::OwnerHandle;
use super::rounds::Rounds;
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId};
use crate::error::Error;
use crate::host::Severity;
use crate::message::{Request, Response};
use crate::tasks::for_each_concurrent;

/// The number of blocks that are fetched concurrently.
const WINDOW: usize = 4;

/// The number of missing blocks that are collected before they are fetched.
const BATCH_BLOCKS: usize = 256;

/// How long a new replica waits for an owner's list of blobs, before it copies that owner's blocks from the
/// other members instead.
const LIST_TIMEOUT_MS: u64 = 20_000;

impl Volumes {
    /// Fetches the blocks that the owners in `answering` list and this member lacks. `answering` holds the
    /// owners that have answered in this round of repair.
    ///
    /// # Errors
    /// Fails if some blocks are still missing, or if some owners do not answer. The error's text gives the
    /// reason.
    pub(super) async fn fill(&self, rounds: &mut Rounds, answering: Vec<OwnerHandle>) -> Result<(), String> {
        // Count the missing blocks before fetching any, so that the operator can see the progress.
        let mut lacking = Vec::new();
        for mut owner in answering {
            match self.find_wanted(rounds, &mut owner).await {
                Ok(()) => lacking.extend((!rounds.of(owner.id).wanted.is_empty()).then_some(owner.id)),
                Err(Error::NoSuchOwner) => _ = rounds.owners.remove(&owner.id),
                Err(_) => _ = rounds.of(owner.id).silent_since_ms.get_or_insert(self.now_ms()),
            }
        }
        let (before, begun_ms) = (self.publish_count(rounds), self.now_ms());
        let is_news = !lacking.is_empty() && self.can_write() && rounds.fetch_failed != before;
        if is_news {
            self.host.log(Severity::Info, format_args!("repair begins: {before} blocks are missing here"));
        }
        for owner in lacking {
            self.fetch_wanted(rounds, owner).await;
        }
        let missing = self.publish_count(rounds);
        rounds.fetch_failed = missing;
        if is_news || missing < before {
            let (fetched, seconds) = (before.saturating_sub(missing), (self.now_ms() - begun_ms) / 1000);
            let ended =
                format!("repair ends: {fetched} blocks fetched in {seconds} s, {missing} still missing");
            self.host.log(Severity::Info, format_args!("{ended}"));
        }
        self.publish_complete(rounds).await;
        self.obstacle(rounds, missing).map_or(Ok(()), Err)
    }

    /// Reads an owner's whole list for the volumes that need a full comparison.
    async fn find_wanted(&self, rounds: &mut Rounds, owner: &mut OwnerHandle) -> Result<(), Error> {
        let id = owner.id;
        let mut volumes = Vec::from_iter(core::mem::take(&mut rounds.of(id).uncompared));
        volumes.retain(|volume| rounds.volumes.contains_key(volume));
        rounds.of(id).wanted.retain(|blob, _| volumes.binary_search(&blob.volume).is_err());
        let mut after = None;
        while !volumes.is_empty() {
            let begun_ms = self.now_ms();
            let page = owner.blobs(volumes.clone(), after).await;
            let page = page.inspect_err(|_| rounds.of(id).uncompared.extend(&volumes))?;
            let Some(&(last, _)) = page.last() else { break };
            after = Some(last);
            volumes.retain(|volume| *volume >= last.volume);
            let blocks = page.iter().map(|(_, blocks)| *blocks as usize).sum();
            rounds.of(id).wanted.extend(page.into_iter().filter(|it| !self.is_whole(id, it.0, it.1)));
            self.pace(rounds, blocks, begun_ms).await;
        }
        Ok(())
    }

    /// Tries once to fetch each missing block of an owner.
    async fn fetch_wanted(&self, rounds: &mut Rounds, owner: u32) {
        let mut after: core::ops::Bound<BlobId> = Unbounded;
        while self.can_write() {
            let mut batch = Vec::new();
            for (blob, blocks) in rounds.of(owner).wanted.range((after, Unbounded)) {
                after = Excluded(*blob);
                batch.extend(self.missing_blocks(owner, *blob, *blocks));
                if batch.len() >= BATCH_BLOCKS {
                    break;
                }
            }
            if batch.is_empty() {
                break;
            }
            self.fetch_all(batch.clone()).await;
            // These blobs are known to be committed, so they need not become candidates for garbage.
            self.state(|state| {
                batch.iter().for_each(|block| _ = state.written.remove(&(owner, block.blob())))
            });
            self.keep_up(rounds).await;
        }
    }

    /// Forgets the wanted blobs that are whole by now. Publishes the number of missing blocks in this
    /// member's `Report`, and returns it.
    fn publish_count(&self, rounds: &mut Rounds) -> u64 {
        let mut missing = 0;
        for (owner, known) in &mut rounds.owners {
            known.wanted.retain(|blob, blocks| {
                let count = self.missing_blocks(*owner, *blob, *blocks).count();
                missing += count as u64;
                count > 0
            });
        }
        let silent = self.silent_owners(rounds);
        let is_counted = rounds.owners.values().all(|known| known.uncompared.is_empty());
        let counted = is_counted.then(|| rounds.volumes.clone());
        self.state(|state| {
            (state.report.missing, state.silent_owners, state.counted) = (missing, silent, counted)
        });
        missing
    }

    async fn publish_complete(&self, rounds: &Rounds) {
        let mut incomplete = BTreeSet::new();
        for known in rounds.owners.values().filter(|known| known.silent_since_ms.is_none()) {
            incomplete
                .extend(known.wanted.keys().map(|blob| blob.volume).chain(known.uncompared.iter().copied()));
        }
        let silent = rounds.owners.iter().filter_map(|(id, known)| Some((*id, known.silent_since_ms?)));
        let silent: Vec<(u32, u64)> = silent.collect();
        let may_copy = self.host.level() >= levels::BLOCK_COPIES
            && silent.iter().all(|(_, since_ms)| self.now_ms() >= since_ms + LIST_TIMEOUT_MS);
        if !silent.is_empty() && !may_copy {
            return;
        }
        let mut complete = rounds.volumes.clone();
        complete.retain(|volume, _| !incomplete.contains(volume));
        for volume in rounds.volumes.keys() {
            for (owner, _) in &silent {
                if complete.contains_key(volume) && self.copy_unlisted(*volume, *owner).await.is_err() {
                    complete.remove(volume);
                }
            }
        }
        self.state(|state| state.complete = complete);
    }

    /// If this member is joining volume `id`, fetches every block of `owner` that the volume's other members
    /// have. Used when the owner does not answer, and so cannot list its blobs. Leaving members are asked
    /// only if they are alive.
    async fn copy_unlisted(&self, id: u32, owner: u32) -> Result<(), Error> {
        let own = self.host.member();
        let Some(volume) = self.volume(id).filter(|volume| volume.joining.contains(&own)) else {
            return Ok(());
        };
        let leaving = volume.leaving.iter().filter(|member| self.is_alive(**member));
        for member in volume.replicas.iter().chain(leaving).filter(|member| **member != own) {
            let mut from = Some(BlockId { bucket: owner, ..BlockId::first_of(id) });
            while let Some(first) = from {
                let Response::Blocks(mut blocks) = self.ask(*member, Request::Blocks(first)).await? else {
                    return Err(Error::Unavailable);
                };
                from = blocks.last().map(|last| last.next());
                blocks.retain(|block| !self.host.has_block(*block));
                if !self.fetch_all(blocks).await.is_empty() {
                    return Err(Error::Unreadable);
                }
            }
        }
        Ok(())
    }

    fn can_write(&self) -> bool {
        self.free_space_of(self.host.member()).for_blocks && self.host.disk().failure.is_none()
    }

    fn obstacle(&self, rounds: &Rounds, missing: u64) -> Option<String> {
        let silent = self.silent_owners(rounds);
        if !silent.is_empty() {
            return Some(format!("these groups have no majority that answers: {}", silent.join(", ")));
        }
        (missing > 0).then(|| match self.host.disk().failure {
            Some(failure) => failure,
            None if !self.can_write() => "this member's disk is full".into(),
            None => {
                format!("{missing} blocks could not be read at any member that answers, or not be written")
            }
        })
    }

    /// Fetches the blocks, and returns those that are still missing.
    async fn fetch_all(&self, mut blocks: Vec<BlockId>) -> Vec<BlockId> {
        let fetch = |block: BlockId| async move {
            if self.can_write()
                && let Ok(data) = self.fetch(block).await
                && self.write(block, data).await.is_ok()
            {
                self.state(|state| {
                    state.report.fetched += 1;
                    state.report.missing = state.report.missing.saturating_sub(1);
                });
            }
        };
        for_each_concurrent(blocks.clone(), WINDOW, fetch).await;
        blocks.retain(|block| !self.host.has_block(*block));
        blocks
    }
}

/// A cursor over the blocks of an owner's committed blobs. It reads them page by page, and only for the given
/// volumes.
pub(super) struct Listed<'a> {
    volumes: &'a [u32],
    after: Option<BlobId>,
    pub has_failed: bool,
}

impl<'a> Listed<'a> {
    /// Creates a cursor at the start of an owner's blocks in `volumes`, which must be in ascending order.
    pub fn new(volumes: &'a [u32]) -> Self {
        Listed { volumes, after: None, has_failed: false }
    }

    /// Returns the next page of blocks, in ascending order.
    pub async fn next(&mut self, owner: &mut OwnerHandle) -> Option<Vec<BlockId>> {
        let blobs = match owner.blobs(self.volumes.into(), self.after).await {
            Ok(blobs) => blobs,
            Err(error) => {
                self.has_failed = error != Error::NoSuchOwner;
                return None;
            }
        };
        self.after = Some(blobs.last()?.0);
        let id = owner.id;
        let blocks_of = |(blob, count): (BlobId, u32)| (0..count).map(move |index| blob.block(id, index));
        Some(blobs.into_iter().flat_map(blocks_of).collect())
    }
}
