//! The step of a [round of repair](super::repair) that fetches the blocks which this member lacks.
//!
//! The owners say which blocks a volume has, so one rule covers a member that was down, a damaged block, an
//! empty disk and a new replica: fetch every block that an owner lists and this disk lacks. Comparing
//! replicas with each other instead would bring deleted blocks back, and would not notice a block that all
//! replicas have lost.
//!
//! Under erasure coding, a member lacks the pieces of every [form](super::forms) that a block does not have.
//! So it first asks the others which of them it needs. Stripes that could not lose another fragment are
//! repaired first.
//!
//! There is one exception. An owner without a majority cannot list its blobs, which would hold up the move of
//! every volume. So after a while, a volume's new replica stops waiting for the list, and copies all blocks
//! of that owner from the volume's other members. Any garbage among these blocks is removed when the owner is
//! available again. Without the list, every block counts as needed, and any member may have the last piece of
//! one. So the move ends only if all these members have answered, and all their blocks could be read.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

use quorate_directory::levels;

use super::forms::{CENSUS_BLOCKS, Form};
use super::moves::receivers;
use super::owners::{OwnerHandle, in_all_forms, sources_of};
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
            self.retain_needed(owner.id, &mut rounds.of(owner.id).wanted).await;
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
        let has_coded = !self.host.directory().erasure().volumes.is_empty();
        for owner in lacking.iter().filter(|_| has_coded) {
            self.fetch_wanted(rounds, *owner, true).await;
        }
        for owner in lacking {
            self.fetch_wanted(rounds, owner, false).await;
            self.retain_needed(owner, &mut rounds.of(owner).wanted).await;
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
        let directory = self.host.directory();
        let mut after = None;
        while !volumes.is_empty() {
            let begun_ms = self.now_ms();
            let page = owner.blobs(sources_of(&directory, &volumes), after).await;
            let page = page.inspect_err(|_| rounds.of(id).uncompared.extend(&volumes))?;
            let Some(&(last, _)) = page.last() else { break };
            after = Some(last);
            let blocks = page.iter().map(|(_, blocks)| *blocks as usize).sum();
            let forms = |(blob, blocks)| in_all_forms(&directory, blob).map(move |blob| (blob, blocks));
            let mut lacking =
                BTreeMap::from_iter(page.into_iter().flat_map(forms).filter(|(blob, blocks)| {
                    volumes.binary_search(&blob.volume).is_ok() && !self.is_whole(id, *blob, *blocks)
                }));
            self.retain_needed(id, &mut lacking).await;
            rounds.of(id).wanted.extend(lacking);
            volumes.retain(|volume| directory.source_volume(*volume) >= Some(last.volume));
            self.pace(rounds, blocks, begun_ms).await;
        }
        Ok(())
    }

    /// Forgets the blobs of which this member needs nothing, because they have another form.
    async fn retain_needed(&self, owner: u32, blobs: &mut BTreeMap<BlobId, u32>) {
        let mut unneeded = BTreeSet::new();
        let mut batch = Vec::new();
        for (at, (blob, blocks)) in blobs.iter().enumerate() {
            if self.has_forms(blob.volume) {
                unneeded.insert(*blob);
                batch.extend(self.missing_blocks(owner, *blob, *blocks));
            }
            if batch.len() >= CENSUS_BLOCKS || at + 1 == blobs.len() {
                let needed = self.needed(core::mem::take(&mut batch), false).await;
                needed.iter().for_each(|piece| _ = unneeded.remove(&piece.blob()));
            }
        }
        blobs.retain(|blob, _| !unneeded.contains(blob));
    }

    /// Tries once to fetch each missing block of an owner, or only the [urgent](Self::needed) ones.
    async fn fetch_wanted(&self, rounds: &mut Rounds, owner: u32, only_urgent: bool) {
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
            let batch = self.needed(batch, only_urgent).await;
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
        let mut by_volume = BTreeMap::<u32, u64>::new();
        for (owner, known) in &mut rounds.owners {
            known.wanted.retain(|blob, blocks| {
                let count = self.missing_blocks(*owner, *blob, *blocks).count();
                *by_volume.entry(blob.volume).or_default() += count as u64;
                count > 0
            });
        }
        let missing = by_volume.values().sum();
        let directory = self.host.directory();
        by_volume.retain(|volume, count| *count > 0 && directory.coded_volume(*volume).is_some());
        let silent = self.silent_owners(rounds);
        let is_counted = rounds.owners.values().all(|known| known.uncompared.is_empty());
        let counted = is_counted.then(|| rounds.volumes.clone());
        let is_compared = |id: &u32| rounds.owners.values().all(|known| !known.uncompared.contains(id));
        let compared =
            rounds.volumes.iter().filter(|(id, _)| directory.coded_volume(**id).is_some() && is_compared(id));
        let compared = Vec::from_iter(compared.map(|(id, generation)| (*id, *generation)));
        let is_held = |id: u32| directory.volume(id).is_some_and(|it| it.is_held_by(self.host.member()));
        let held = BTreeSet::from_iter(directory.erasure().volumes.keys().copied().filter(|id| is_held(*id)));
        self.state(|state| {
            let fragments = &mut state.coding.fragments;
            fragments.complete.extend(compared);
            fragments.complete.retain(|id, _| held.contains(id) && !by_volume.contains_key(id));
            fragments.missing = by_volume;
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

    /// If this member is among the [`receivers`] of volume `id`, fetches every block of `owner` that its
    /// other members have. Used when the owner does not answer, and so cannot list its blobs.
    ///
    /// # Errors
    /// Fails if a member does not answer, or a block cannot be read. The other blocks are fetched anyway.
    async fn copy_unlisted(&self, id: u32, owner: u32) -> Result<(), Error> {
        let own = self.host.member();
        let form = Form::of(&self.host.directory(), id).filter(|form| receivers(&form.entry).contains(&own));
        let Some((position, form)) = form.and_then(|form| Some((form.position_of(own)?, form))) else {
            return Ok(());
        };
        let mut result = Ok(());
        for member in form.entry.replicas.iter().chain(&form.entry.leaving).filter(|member| **member != own) {
            result = self.copy_from(*member, &form, position, owner).await.and(result);
        }
        result
    }

    /// Fetches the piece at `position` for each of the owner's blocks of which `member` has a piece.
    async fn copy_from(&self, member: u64, form: &Form, position: u8, owner: u32) -> Result<(), Error> {
        let mut result = Ok(());
        let mut from = Some(BlockId { bucket: owner, ..BlockId::first_of(form.entry.id) });
        while let Some(first) = from {
            let Response::Blocks(mut blocks) = self.ask(member, Request::Blocks(first)).await? else {
                return Err(Error::Unavailable);
            };
            from = blocks.last().map(|last| last.next());
            blocks.iter_mut().for_each(|piece| *piece = form.piece(form.block(*piece), position));
            blocks.dedup();
            blocks.retain(|block| !self.host.has_block(*block));
            if !self.fetch_all(blocks).await.is_empty() {
                result = Err(Error::Unreadable);
            }
        }
        result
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
                && self.write(block, data, false).await.is_ok()
            {
                self.state(|state| {
                    state.report.fetched += 1;
                    state.report.missing = state.report.missing.saturating_sub(1);
                    state
                        .coding
                        .fragments
                        .missing
                        .entry(block.volume)
                        .and_modify(|count| *count = count.saturating_sub(1));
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
