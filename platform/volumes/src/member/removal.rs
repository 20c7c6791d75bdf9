//! Makes sure that the cluster can do without a member's blocks before that member is removed.
//!
//! The directory does not show whether a removal is safe. An upload needs only a majority of the replicas, so
//! a replica that was down or full may lack blocks, and the directory does not record that. So the member
//! itself is asked. It first stops accepting blocks, and stops confirming to others that it has any. Then it
//! sends the remaining replicas the blocks that they lack, until a majority of them has confirmed each block
//! that the member has. This includes the blocks of uploads that are not committed yet. Since the member has
//! stopped confirming blocks, two members that are removed at the same time cannot both rely on each other's
//! copies. A [hand-over](super::moves) uses the same rule. If only one replica stays, its copies are also
//! read, to verify them.
//!
//! No other member has the fragments of this member's positions. So one that has any must be drained first.
//!
//! A dead member cannot do this, but must still be removable. In that case this module only counts and
//! reports the blocks that have neither a copy nor enough fragments on other members. That covers all
//! volumes, since a member that was down during a move still has the blocks that it had before.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_directory::{DirectoryEntry, GroupKind, levels};

use super::fetch::Listed;
use super::forms::Form;
use super::fragment_moves::pages_by_position;
use super::owners::sources_of;
use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::{Severity, Task};
use crate::message::{Request, Response};
use crate::tasks::within;

/// How long a removal waits for the replicas to confirm the member's blocks. For a dead member, this limits
/// the time spent counting the blocks that have no other copy. The limit is short so that the answer comes
/// before etcd's clients time out. A member that needs more time must be drained first.
const TIMEOUT_MS: u64 = 3_000;

/// How long the members have for their reports, if that count has taken too long.
const REPORT_TIMEOUT_MS: u64 = 1_000;

/// How long a member refuses blocks after it has agreed to its removal, unless the removal is cancelled
/// earlier. This is much longer than a membership change may take.
const PAUSE_MS: u64 = 60_000;

/// The number of blocks whose copies on other replicas are confirmed at a time.
const PAGE_BLOCKS: usize = 4096;

/// The result of `secure_blocks_of`: the member may now be removed. If the removal is then known to have
/// failed, pass this value to [`Volumes::cancel_removal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removal {
    member: u64,
    /// The id of this attempt at removal, if the member was asked to stop accepting blocks. The id is needed
    /// to cancel the removal.
    attempt: Option<u64>,
    /// The number of blocks that the member may have, and for which no other member has confirmed a copy;
    /// `None` if that is not known. Any value but `Some(0)` means that the removal may lose blocks.
    pub blocks_without_copy: Option<u64>,
}

impl Volumes {
    /// Makes sure that the cluster can do without a member's blocks. Call this before the member's removal is
    /// proposed.
    ///
    /// # Errors
    /// Returns [`Error::Unconfirmed`] if the member is alive, but the remaining replicas do not confirm in
    /// time that they have its blocks.
    pub async fn secure_blocks_of(&self, member: u64) -> Result<Removal, Error> {
        self.host.confirm_directory().await?;
        let safe = Removal { member, attempt: None, blocks_without_copy: Some(0) };
        if !self.has_volumes() || self.host.members().get(member).is_none() {
            return Ok(safe);
        }
        if !self.is_alive(member) {
            let blocks_without_copy =
                match within(self.count_without_copy(member), self.host.sleep(TIMEOUT_MS)).await {
                    Some(count) => count,
                    None => self.is_reported_complete_without(member).await.then_some(0),
                };
            return Ok(Removal { blocks_without_copy, ..safe });
        }
        if self.host.level() < levels::REMOVAL_CHECKS {
            let is_safe = within(self.are_others_complete(member), self.host.sleep(TIMEOUT_MS)).await;
            return if is_safe == Some(true) { Ok(safe) } else { Err(Error::Unconfirmed) };
        }
        let attempt = self.host.nonce();
        let removal = Removal { attempt: Some(attempt), ..safe };
        let call = self.host.call(member, Request::PrepareRemoval { attempt });
        match within(call, self.host.sleep(TIMEOUT_MS + 1_000)).await {
            Some(Ok(Response::Done)) => Ok(removal),
            _ => {
                self.cancel_removal(removal);
                Err(Error::Unconfirmed)
            }
        }
    }

    /// Cancels a removal: the member stays, and accepts blocks again.
    pub fn cancel_removal(&self, removal: Removal) {
        if let Some(attempt) = removal.attempt {
            drop(self.host.call(removal.member, Request::CancelRemoval { attempt }));
        }
    }

    /// Returns true if this member has agreed to its removal, or is about to.
    pub(super) fn is_being_removed(&self) -> bool {
        let until_ms = self.state(|state| state.removals.values().copied().max());
        until_ms.is_some_and(|until_ms| self.now_ms() < until_ms)
    }

    /// Prepares this member for its removal. The future is boxed for two reasons: it makes requests itself,
    /// and it would otherwise enlarge the future of every other request.
    pub(super) fn prepare_removal(&self, attempt: u64) -> Task<'_, Result<(), Error>> {
        Box::pin(self.pause_and_secure(attempt))
    }

    async fn pause_and_secure(&self, attempt: u64) -> Result<(), Error> {
        let now = self.now_ms();
        self.state(|state| {
            state.removals.retain(|_, until_ms| now < *until_ms);
            state.removals.insert(attempt, now + PAUSE_MS)
        });
        let secured = within(self.secure_own_blocks(), self.host.sleep(TIMEOUT_MS)).await;
        if secured != Some(Ok(())) {
            self.state(|state| state.removals.remove(&attempt));
            let message = "this member is not removed, since the others have not confirmed its blocks";
            self.host
                .log(Severity::Warning, format_args!("{message}: drain it first (`quorate node drain`)"));
            return Err(Error::Unconfirmed);
        }
        Ok(())
    }

    async fn secure_own_blocks(&self) -> Result<(), Error> {
        self.host.confirm_directory().await?;
        let disk = self.host.disk();
        // The loop below covers only the blocks that the disk lists. A disk that has failed, or could not
        // load all its pack files, may hold more. In that case, also check the owners' lists: every listed
        // block must have a copy elsewhere.
        let has_unlisted = disk.has_unlisted || disk.failure.is_some();
        if has_unlisted && self.count_without_copy(self.host.member()).await != Some(0) {
            return Err(Error::Unconfirmed);
        }
        let mut from = BlockId::default();
        loop {
            let mut page = self.host.try_blocks(from, PAGE_BLOCKS)?;
            let Some(&first) = page.first() else { break };
            page.retain(|block| block.volume == first.volume);
            from = page.last().unwrap_or(&first).next();
            let form = Form::of(&self.host.directory(), first.volume).ok_or(Error::Unconfirmed)?;
            if form.coded.is_none() {
                self.secure(&form.entry, &page).await?;
                continue;
            }
            for fragments in pages_by_position(&page) {
                self.supply_fragments(&form, fragments).await.1.map_err(|_| Error::Unconfirmed)?;
            }
        }
        // Blocks can also drop out of the list while the loop runs.
        if self.host.disk().has_unlisted && !has_unlisted { Err(Error::Unconfirmed) } else { Ok(()) }
    }

    /// Makes sure that a majority of the volume's remaining replicas holds `blocks`, by sending each replica
    /// the blocks that it lacks.
    async fn secure(&self, volume: &DirectoryEntry, blocks: &[BlockId]) -> Result<(), Error> {
        let mut staying: Vec<u64> =
            volume.replicas.iter().copied().filter(|member| *member != self.host.member()).collect();
        staying.sort_by_key(|member| (self.is_slow(*member), volume.joining.contains(member)));
        if let [last] = staying[..] {
            return self.supply_last(last, blocks).await;
        }
        let mut needed = staying.len() / 2 + 1;
        for member in staying {
            needed -= usize::from(self.supply(member, blocks).await.is_ok());
            if needed == 0 {
                return Ok(());
            }
        }
        Err(Error::Unconfirmed)
    }

    /// Checks whether `member` can be removed while the cluster is below level 6, where a member cannot be
    /// asked to prepare for its removal. Returns true if each block in its volumes, as listed by the owners,
    /// has a copy on another member. If `member` has any blocks, the other members must also report no
    /// missing blocks after a new round of repair.
    async fn are_others_complete(&self, member: u64) -> bool {
        self.repair_all().await;
        let reports = self.reports().await;
        let is_empty = reports
            .iter()
            .any(|(id, report)| *id == member && report.as_ref().is_some_and(|it| it.blocks == 0));
        let mut others = reports.iter().filter(|(id, _)| *id != member);
        // Count the copies even if `member` reports no blocks: it may have pack files that it could not load.
        (is_empty || others.all(|(_, report)| report.as_ref().is_some_and(|report| report.missing == 0)))
            && self.count_without_copy(member).await == Some(0)
    }

    /// Returns true if a member may ever have been given blocks.
    pub(super) fn has_served(&self, member: u64) -> bool {
        self.host.members().get(member).is_some_and(|it| !it.is_learner && !it.name.is_empty())
    }

    /// Returns the plain volumes of whose blocks a member may have pieces, in ascending order.
    fn possibly_held_by(&self, member: u64) -> Vec<u32> {
        let directory = self.host.directory();
        let has_served = self.has_served(member);
        let volumes = directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume);
        let held = Vec::from_iter(volumes.filter(|it| has_served || it.is_held_by(member)).map(|it| it.id));
        sources_of(&directory, &held)
    }

    /// Returns true if every volume can be read from members other than `member` that have compared their
    /// disks with all owners' lists, and lack nothing. Unlike a count, this does not grow with the data.
    async fn is_reported_complete_without(&self, member: u64) -> bool {
        let mut complete = BTreeSet::new();
        for (id, _, health) in self.survey_members(Some(REPORT_TIMEOUT_MS)).await {
            let is_complete = health.is_some_and(|it| it.is_counted && it.report.missing == 0);
            complete.extend((is_complete && id != member).then_some(id));
        }
        let directory = self.host.directory();
        let mut forms = self.possibly_held_by(member).into_iter().flat_map(|id| Form::all(&directory, id));
        forms.all(|form| form.entry.complete().filter(|id| complete.contains(id)).count() >= form.threshold())
    }

    /// Counts the blocks that a member may have, and for which the others confirm neither a copy nor a
    /// stripe. Only blocks that an owner lists are counted. Returns `None` if an owner does not answer.
    async fn count_without_copy(&self, member: u64) -> Option<u64> {
        let held = self.possibly_held_by(member);
        let mut count = 0;
        for mut owner in self.known_owners().into_iter().filter(|_| !held.is_empty()) {
            let mut pages = Listed::new(&held);
            while let Some(page) = pages.next(&mut owner).await {
                for blocks in page.chunk_by(|a, b| a.volume == b.volume) {
                    let without_copy = self.unconfirmed(blocks.into(), member).await;
                    count += self.without_stripe(without_copy, Some(member)).await.len() as u64;
                }
            }
            if pages.has_failed {
                return None;
            }
        }
        Some(count)
    }

    /// Returns those of `blocks` for which no member other than `but` confirms a copy. All of `blocks` must
    /// belong to one volume.
    async fn unconfirmed(&self, mut blocks: Vec<BlockId>, but: u64) -> Vec<BlockId> {
        let volume = blocks.first().and_then(|block| self.volume(block.volume)).unwrap_or_default();
        let staying: Vec<u64> = volume.replicas.into_iter().filter(|member| *member != but).collect();
        // If only one replica stays, read its copies to detect damage. That is useful only while member `but`
        // is alive, and so can still supply a sound copy.
        if let [last] = staying[..]
            && self.is_alive(but)
            && self.verify_at(last, &blocks).await.is_err()
        {
            return blocks;
        }
        for member in staying {
            if !blocks.is_empty()
                && let Ok(Response::Blocks(lacking)) = self.ask(member, Request::Lacks(blocks.clone())).await
            {
                blocks = lacking;
            }
        }
        blocks
    }
}
