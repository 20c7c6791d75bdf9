//! The part of a [move](super::moves) in which a member hands over the fragments of a position.
//!
//! A position has one holder, so its former holder removes a fragment only after the new one has read its own
//! and confirmed the same checksum. A member can be a replica of a coded volume and still have fragments of
//! another position, if it was away while positions moved.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_crc::crc32c;

use super::confirmation::CHECKSUM_PIECES;
use super::forms::Form;
use super::rounds::Rounds;
use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::message::Request;
use crate::tasks::for_each_concurrent;

/// The number of fragments that are read from the disk's index at a time.
const SCAN_BLOCKS: usize = 4096;

/// The number of fragments that are compared or sent concurrently.
const WINDOW: usize = 4;

/// Cuts fragments into pages that each have one position, and fit into one request for checksums.
pub(super) fn pages_by_position(fragments: &[BlockId]) -> Vec<&[BlockId]> {
    fragments
        .chunk_by(|a, b| a.position() == b.position())
        .flat_map(|run| run.chunks(CHECKSUM_PIECES))
        .collect()
}

impl Volumes {
    /// Hands over the fragments of a coded volume that belong to other members. The volume is searched once
    /// for each of its moves.
    pub(super) async fn hand_over_fragments(&self, rounds: &mut Rounds, id: u32) -> Result<(), String> {
        let Some(volume) = self.volume(id) else { return Ok(()) };
        let searched = self.state(|state| state.searched.insert(id, volume.generation));
        if searched == Some(volume.generation) && volume.replicas.contains(&self.host.member()) {
            return Ok(());
        }
        let result = self.search_and_hand_over(rounds, id).await;
        result.inspect_err(|_| _ = self.state(|state| state.searched.remove(&id)))
    }

    async fn search_and_hand_over(&self, rounds: &mut Rounds, id: u32) -> Result<(), String> {
        let mut from = BlockId::first_of(id);
        let mut result = Ok(());
        loop {
            let mut fragments = self.blocks_of(from, SCAN_BLOCKS);
            let Some(last) = fragments.last() else { return result };
            from = last.next();
            fragments.retain(|fragment| !self.is_holder(*fragment));
            fragments.sort_by_key(|fragment| fragment.position());
            for page in pages_by_position(&fragments) {
                let Some(form) = Form::of(&self.host.directory(), id) else { return result };
                self.check_joining(&form.entry).await?;
                result = self.hand_over_page(&form, page).await.and(result);
                self.keep_up(rounds).await;
            }
        }
    }

    async fn hand_over_page(&self, form: &Form, page: &[BlockId]) -> Result<(), String> {
        let _marks = self.mark(page);
        let (confirmed, result) = self.supply_fragments(form, page).await;
        let count = confirmed.len() as u64;
        if count > 0 {
            if form.position_of(self.host.member()).is_none() {
                self.state(|state| state.coding.fragments.complete.remove(&form.entry.id));
            }
            self.host
                .remove_blocks(confirmed)
                .await
                .map_err(|_| "this member's disk fails to remove them")?;
            self.state(|state| state.report.handed_over += count);
        }
        result
    }

    /// Makes sure that the holder of a position has these fragments of it. Returns those that it has
    /// confirmed, and why it has not confirmed the others.
    pub(super) async fn supply_fragments(
        &self,
        form: &Form,
        page: &[BlockId],
    ) -> (Vec<BlockId>, Result<(), String>) {
        let holder =
            form.coded.as_ref().zip(page.first()).and_then(|(coded, first)| coded.holder(first.position()));
        let Some(holder) = holder.filter(|holder| *holder != self.host.member()) else {
            return (Vec::new(), Err("no other member holds their position".into()));
        };
        let why = |error| format!("member {} has not confirmed them: {error}", self.name_of(holder));
        let checksums = match self.ask_checksums(holder, page.into()).await {
            Ok(checksums) => checksums,
            Err(error) => return (Vec::new(), Err(why(error))),
        };
        let supply =
            |fragment| self.supply_fragment(form, holder, fragment, checksums.get(&fragment).copied());
        let results = for_each_concurrent(page.into(), WINDOW, supply).await;
        let failure = results.iter().find_map(|result| result.err());
        (results.into_iter().flatten().collect(), failure.map(why).map_or(Ok(()), Err))
    }

    async fn supply_fragment(
        &self,
        form: &Form,
        holder: u64,
        fragment: BlockId,
        mut confirmed: Option<u32>,
    ) -> Result<BlockId, Error> {
        let data = self.fetch(fragment).await?;
        let own = crc32c(&data);
        if confirmed.is_none() {
            self.ask(holder, Request::Store { block: fragment, data }).await?;
            confirmed = self.ask_checksums(holder, [fragment].into()).await?.remove(&fragment);
        }
        let confirmed = confirmed.ok_or(Error::NotHere)?;
        if confirmed != own {
            // One of the two is wrong, and the stripe says which.
            self.state(|state| state.coding.mismatches += 1);
            (confirmed == crc32c(&self.rebuild(form, fragment).await?))
                .then_some(())
                .ok_or(Error::Damaged)?;
        }
        Ok(fragment)
    }
}
