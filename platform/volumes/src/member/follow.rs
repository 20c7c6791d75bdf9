//! The step of a [round of repair](super::repair) that asks the owners what has changed.
//!
//! A committed blob is wanted if this disk lacks some of its blocks. A deleted blob becomes a candidate for
//! garbage. After a gap, the whole list is compared. The new position is taken before that comparison, so a
//! change during it is seen afterwards.
//!
//! A new blob has no fragments yet, and none is sent without this member's confirmation. So fragments are
//! wanted only after a comparison.
//!
//! Below cluster level 7, an owner only counts its changes, and each new count is treated like a gap.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::owners::OwnerHandle;
use super::rounds::{Known, Rounds};
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId, FENCE_EPOCHS};
use crate::changes::{BlobChange, ChangesSince};
use crate::error::Error;
use crate::tasks::for_each_concurrent;

/// The number of owners that are asked concurrently.
const WINDOW: usize = 16;

/// A full comparison pauses after each page with at least this many blocks, for at most `MAX_PAUSE_MS`.
const PACED_BLOCKS: usize = 1024;
const MAX_PAUSE_MS: u64 = 100;

impl Volumes {
    /// Follows the changes of these owners. Returns those that answer.
    pub(super) async fn survey(&self, rounds: &mut Rounds, asked: Vec<OwnerHandle>) -> Vec<OwnerHandle> {
        let take = |owner: OwnerHandle| (rounds.owners.remove(&owner.id).unwrap_or_default(), owner);
        let asked: Vec<_> = asked.into_iter().map(take).collect();
        let held = &rounds.held;
        let directory = self.host.directory();
        let own = &BTreeSet::from_iter(
            rounds.volumes.keys().copied().filter(|id| directory.coded_volume(*id).is_none()),
        );
        let ask = |(mut known, mut owner): (Known, OwnerHandle)| async move {
            let result = match self.follow(&mut owner, &mut known, held, own).await {
                Err(Error::NotAllUpgraded) => self.follow_count(&mut owner, &mut known, held).await,
                result => result,
            };
            (result, known, owner)
        };
        let mut answering = Vec::new();
        for (result, mut known, owner) in for_each_concurrent(asked, WINDOW, ask).await {
            if result != Err(Error::NoSuchOwner) {
                known.silent_since_ms = result.err().map(|_| known.silent_since_ms.unwrap_or(self.now_ms()));
                rounds.owners.insert(owner.id, known);
                answering.extend(result.is_ok().then_some(owner));
            }
        }
        rounds.keep_up_ms = self.now_ms() + self.options.repair_ms;
        answering
    }

    /// Follows the owners' changes during a long round. Otherwise the positions would fall out of the owners'
    /// histories, and one full comparison would cause the next.
    pub(super) async fn keep_up(&self, rounds: &mut Rounds) {
        if self.now_ms() >= rounds.keep_up_ms {
            let mut asked = self.known_owners();
            asked.retain(|owner| {
                rounds.owners.get(&owner.id).is_some_and(|known| {
                    known.position.is_some()
                        && known.silent_since_ms.is_none()
                        && !known.is_idle(owner.local_changes())
                })
            });
            self.survey(rounds, asked).await;
        }
    }

    /// Pauses for as long as a page of a full comparison has taken, which leaves the owner time for clients.
    pub(super) async fn pace(&self, rounds: &mut Rounds, blocks: usize, begun_ms: u64) {
        if blocks >= PACED_BLOCKS {
            self.host.sleep((self.now_ms() - begun_ms).clamp(1, MAX_PAUSE_MS)).await;
        }
        self.keep_up(rounds).await;
    }

    async fn follow(
        &self,
        owner: &mut OwnerHandle,
        known: &mut Known,
        held: &BTreeSet<u32>,
        own: &BTreeSet<u32>,
    ) -> Result<(), Error> {
        // Stop at the revision that the first answer names, because a busy owner always has more.
        let mut target = u64::MAX;
        loop {
            let asked = ChangesSince { position: known.position, volumes: held.iter().copied().collect() };
            let page = owner.changes_since(asked).await?;
            if page.changes.is_none() {
                known.compare(held);
            }
            for BlobChange { blob, blocks } in page.changes.into_iter().flatten() {
                // A comparison that began after the commit may want its fragments already.
                if blocks == 0 || own.contains(&blob.volume) {
                    known.wanted.remove(&blob);
                }
                known.candidates.remove(&blob);
                if blocks == 0 {
                    known.candidates.extend(self.stored_blocks(owner.id, blob).next().map(|_| (blob, None)));
                } else if own.contains(&blob.volume) && !self.is_whole(owner.id, blob, blocks) {
                    known.wanted.insert(blob, blocks);
                }
            }
            known.position = Some(page.next);
            target = target.min(page.newest);
            if page.next.revision >= target {
                known.epoch = page.next.epoch;
                known.changes = Some((page.count, known.epoch));
                known.is_settled = page.next.revision == page.newest;
                return Ok(());
            }
        }
    }

    async fn follow_count(
        &self,
        owner: &mut OwnerHandle,
        known: &mut Known,
        held: &BTreeSet<u32>,
    ) -> Result<(), Error> {
        let (changes, epoch) = owner.changes(self.host.level()).await?;
        if changes.is_none() || changes != known.changes.map(|(changes, _)| changes) {
            known.changes = changes.map(|changes| (changes, epoch));
            known.compare(held);
        } else if !known.is_settled && epoch != known.epoch {
            known.unswept.extend(held);
        }
        // The reservation of an unfinished upload expires without a change of the count.
        known.is_settled =
            known.changes.is_some_and(|(_, since)| epoch.saturating_sub(since) >= FENCE_EPOCHS);
        known.epoch = epoch;
        known.position = None;
        Ok(())
    }

    pub(super) fn is_whole(&self, owner: u32, blob: BlobId, blocks: u32) -> bool {
        self.missing_blocks(owner, blob, blocks).next().is_none()
    }

    /// Returns the copies or fragments of a blob that this member lacks, whether or not they are needed.
    pub(super) fn missing_blocks(
        &self,
        owner: u32,
        blob: BlobId,
        blocks: u32,
    ) -> impl Iterator<Item = BlockId> {
        let directory = self.host.directory();
        // A volume of an earlier code can be removed in the middle of a round.
        let blocks = if directory.erasure().removed.contains(&blob.volume) { 0 } else { blocks };
        let position = directory.coded_volume(blob.volume).map(|it| it.position_of(self.host.member()));
        let piece = move |index| match position {
            Some(position) => Some(blob.block(owner, index).fragment(blob.volume, position?)),
            None => Some(blob.block(owner, index)),
        };
        (0..blocks).filter_map(piece).filter(|piece| !self.host.has_block(*piece))
    }

    /// Returns the blocks of a blob that are on this disk, including damaged ones.
    pub(super) fn stored_blocks(&self, owner: u32, blob: BlobId) -> impl Iterator<Item = BlockId> {
        let at =
            move |from| self.host.blocks(from, 1).pop().filter(|it| it.bucket == owner && it.blob() == blob);
        core::iter::successors(at(blob.block(owner, 0)), move |last| at(last.next()).filter(|it| it != last))
    }
}
