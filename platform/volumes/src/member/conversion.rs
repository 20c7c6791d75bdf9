//! Converts blocks to the [form](super::forms) that they ought to have: copies to a stripe, a stripe to that
//! of another code, or a stripe to copies. Each member converts its own pieces, a page at a time:
//!
//! 1. It [marks](super::confirmation) them.
//! 2. It asks every holder of the new form for the checksums of its pieces.
//! 3. It encodes each block itself, sends the pieces that are missing, and asks for their checksums.
//! 4. It checks in a linearizable read that the new form's volume has neither moved nor been retired.
//! 5. It removes its piece of each block for which **all** holders have confirmed its checksums.
//!
//! So every holder of the old form verifies the new one. They begin with different volumes, and with blobs of
//! different ages, so that normally only one of them sends. Age decides only when a conversion begins.
//!
//! Without step 4, a new holder could find that a block has only copies, and then never get its fragment.

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_crc::crc32c;
use quorate_directory::Directory;

use super::confirmation::CHECKSUM_PIECES;
use super::forms::Form;
use super::owners::OwnerHandle;
use super::volumes::Volumes;
use crate::blob::{BlobId, BlockId};
use crate::coding::CodingReport;
use crate::error::Error;
use crate::host::Severity;
use crate::message::Request;
use crate::tasks::for_each_concurrent;

/// The age, in epochs of its owner, at which a blob is coded. Many objects are deleted before.
const MIN_AGE_EPOCHS: u32 = 12;

/// The number of blocks that are converted concurrently.
const WINDOW: usize = 4;

/// The delay after a pass that has left work undone. It doubles with each such pass that converts nothing.
const RETRY_MS: u64 = 500;

/// A pause for the rate limit is taken in steps of this length, so that a new rate soon takes effect.
const PAUSE_STEP_MS: u64 = 1_000;

/// One pass over this member's pieces.
#[derive(Default)]
struct Pass {
    ignores_age: bool,
    /// The epochs of the owners that have been asked; `None` if an owner has not answered.
    epochs: BTreeMap<u32, Option<u32>>,
    /// The members that have had no room for a piece. They are sent no more.
    full: BTreeSet<u64>,
    /// Why some due piece has not been converted.
    obstacle: Option<String>,
}

/// The checksums that the holders of the new form have confirmed, by member and piece.
type Confirmed = BTreeMap<u64, BTreeMap<BlockId, u32>>;

/// A block that this member has encoded.
struct Encoded {
    /// This member's piece of the old form.
    piece: BlockId,
    block_bytes: usize,
    /// The new form's pieces, each with its holder and its checksum.
    expected: Vec<(u64, BlockId, u32)>,
}

impl Volumes {
    pub(super) async fn run_conversion(self) {
        let mut retry_ms = RETRY_MS;
        let mut was_held_up = false;
        loop {
            let (ignores_age, before) = self.state(|state| {
                state.coding.passes_begun += 1;
                (core::mem::take(&mut state.ignores_age), state.coding.converted)
            });
            let mut pass = Pass { ignores_age, ..Pass::default() };
            self.convert_all(&mut pass).await;
            // A pass that begins during a change of the directory often meets an obstacle that the next does
            // not.
            let reported = pass.obstacle.clone().filter(|_| was_held_up || ignores_age);
            was_held_up = pass.obstacle.is_some();
            let (last_reported, converted) = self.state(|state| {
                state.coding.passes_ended += 1;
                (core::mem::replace(&mut state.coding.obstacle, reported.clone()), state.coding.converted)
            });
            if let Some(why) = reported.as_ref().filter(|_| reported != last_reported) {
                self.host.log(Severity::Warning, format_args!("the conversion of blocks is held up: {why}"));
            }
            retry_ms = if converted > before { RETRY_MS } else { retry_ms.saturating_mul(2) };
            let wait_ms = self.options.repair_ms.min(if was_held_up { retry_ms } else { u64::MAX });
            let has_coded = !self.host.directory().erasure().volumes.is_empty();
            self.wait(|state| &mut state.conversion, has_coded.then_some(wait_ms)).await;
        }
    }

    /// Asks for a pass that ignores the age of blobs. In the report, that pass has not begun yet.
    pub(super) fn request_conversion(&self) -> CodingReport {
        let passes_begun = self.state(|state| {
            state.ignores_age = true;
            state.coding.passes_begun
        });
        self.signal(|state| &mut state.conversion);
        CodingReport { passes_begun, ..self.coding_report() }
    }

    async fn convert_all(&self, pass: &mut Pass) {
        if pass.ignores_age
            && let Err(error) = self.host.confirm_directory().await
        {
            pass.obstacle = Some(format!("{error}"));
        }
        let directory = self.host.directory();
        let mut volumes = Vec::from_iter(self.stored_volumes().filter(|id| directory.is_outdated(*id)));
        volumes.sort_by_cached_key(|id| self.turn_in(&directory, *id));
        let mut owners = BTreeMap::from_iter(self.known_owners().into_iter().map(|owner| (owner.id, owner)));
        for volume in volumes {
            if let Err(why) = self.convert_volume(pass, &mut owners, volume).await {
                pass.obstacle = Some(why);
            }
        }
    }

    /// Returns this member's place in the order in which the replicas of a volume convert it.
    fn turn_in(&self, directory: &Directory, volume: u32) -> u32 {
        let replicas = directory.volume(volume).map_or(&[][..], |entry| &entry.replicas);
        let rank = replicas.iter().position(|member| *member == self.host.member());
        rank.map_or(0, |rank| ((rank + volume as usize) % replicas.len()) as u32)
    }

    async fn convert_volume(
        &self,
        pass: &mut Pass,
        owners: &mut BTreeMap<u32, OwnerHandle>,
        volume: u32,
    ) -> Result<(), String> {
        let mut from = Some(BlockId::first_of(volume));
        while let Some(first) = from.filter(|first| first.volume == volume) {
            let mut page = self.blocks_of(first, CHECKSUM_PIECES);
            let Some(&first) = page.first() else { break };
            let Some((old, new)) = self.forms_to_convert(volume)? else { break };
            page.retain(|piece| piece.bucket == first.bucket);
            let last = page.last().copied().unwrap_or(first);
            // The pieces of a deleted owner are garbage.
            let Some(owner) = owners.get_mut(&first.bucket) else {
                from = last.after_owner();
                continue;
            };
            let has_more = self.retain_due(pass, owner, &old, &mut page).await;
            from = if has_more { Some(last.next()) } else { last.after_owner() };
            let begun_ms = self.now_ms();
            let bytes = self.convert_page(pass, &old, &new, page).await?;
            if bytes > 0 && pass.obstacle.is_none() {
                self.state(|state| state.coding.obstacle = None);
            }
            self.keep_rate(bytes, begun_ms).await;
        }
        Ok(())
    }

    /// Returns a volume, and the one to which its blocks go, if that is another.
    ///
    /// # Errors
    /// Fails if the new form would not be complete, or not as safe as it should be.
    fn forms_to_convert(&self, volume: u32) -> Result<Option<(Form, Form)>, String> {
        let directory = self.host.directory();
        let members = Vec::from_iter(self.host.members().full_members());
        let Some((old, source)) = Form::of(&directory, volume).zip(directory.source_volume(volume)) else {
            return Ok(None);
        };
        let target = directory.target_volume(source).and_then(|id| Form::of(&directory, id));
        let Some(new) = target else {
            return Err("the members for the fragments have not been chosen yet".into());
        };
        if new == old {
            return Ok(None);
        }
        let usable = members.iter().filter(|member| !directory.is_drained(**member)).count();
        let wanted = directory.replicas_for(&new.entry.settings).min(usable).max(new.width());
        if new.holders().count() < wanted {
            return Err("a volume has too few members: add one".into());
        }
        if let Some(code) = new.code() {
            let fit = directory.check_holders(code, &new.entry.replicas, &members);
            fit.map_err(|misfit| format!("{}", misfit.explain(code)))?;
        }
        let silent = new.holders().find(|(member, _)| !self.is_alive(*member));
        match silent {
            Some((member, _)) => Err(format!("member {} does not answer", self.name_of(member))),
            None => Ok(Some((old, new))),
        }
    }

    /// Removes the pieces from `page` that are not due. Returns false if the owner has no further ones.
    ///
    /// Copies are due once their blob is committed and old enough. Fragments are due unless they are known
    /// to be garbage, so that an owner without a majority cannot keep a code in use.
    async fn retain_due(
        &self,
        pass: &mut Pass,
        owner: &mut OwnerHandle,
        old: &Form,
        page: &mut Vec<BlockId>,
    ) -> bool {
        let count = page.len();
        if old.coded.is_none() {
            if let Entry::Vacant(unknown) = pass.epochs.entry(owner.id) {
                unknown.insert(owner.changes(self.host.level()).await.ok().map(|(_, epoch)| epoch));
            }
            let min_age = MIN_AGE_EPOCHS + self.turn_in(&self.host.directory(), old.entry.id);
            // An owner's pieces are ordered by epoch, so all that follow a young one are young.
            let is_old = |piece: &BlockId, epoch: u32| {
                pass.ignores_age || epoch.saturating_sub(piece.epoch) >= min_age
            };
            page.retain(|piece| pass.epochs[&owner.id].is_some_and(|epoch| is_old(piece, epoch)));
        }
        let has_more = page.len() == count;
        let mut blobs: Vec<BlobId> = page.iter().map(|piece| piece.blob()).collect();
        blobs.dedup();
        match if blobs.is_empty() { Ok(blobs) } else { owner.uncommitted(blobs).await } {
            Ok(uncommitted) => page.retain(|piece| !uncommitted.contains(&piece.blob())),
            Err(_) if old.coded.is_some() => {}
            Err(_) => {
                pass.epochs.insert(owner.id, None);
                page.clear();
            }
        }
        if pass.epochs.get(&owner.id) == Some(&None) {
            pass.obstacle = Some("a group does not say what it lists".into());
        }
        page.retain(|piece| old.block(*piece).can_be_coded());
        has_more
    }

    /// Converts these pieces, and returns the bytes of the blocks that it has encoded.
    async fn convert_page(
        &self,
        pass: &mut Pass,
        old: &Form,
        new: &Form,
        mut page: Vec<BlockId>,
    ) -> Result<u64, String> {
        let _marks = self.mark(&page);
        let pieces_at = |position| page.iter().map(|piece| new.piece(old.block(*piece), position)).collect();
        let mut confirmed = Confirmed::new();
        self.confirm(new.holders().map(|(member, at)| (member, pieces_at(at))).collect(), &mut confirmed)
            .await?;
        page.retain(|piece| {
            let lacks = |member, at| !confirmed[&member].contains_key(&new.piece(old.block(*piece), at));
            !new.holders().any(|(member, at)| pass.full.contains(&member) && lacks(member, at))
        });
        let known = &confirmed;
        let mut encoded = Vec::new();
        for result in
            for_each_concurrent(page, WINDOW, |piece| self.supply_form(old, new, piece, known)).await
        {
            match result {
                Ok(block) => encoded.push(block),
                Err((member, error)) => {
                    pass.full.extend(member.filter(|_| error == Error::Full));
                    let at = member.map(|member| format!("member {} takes no piece: ", self.name_of(member)));
                    pass.obstacle = Some(format!("{}{error}", at.unwrap_or_default()));
                }
            }
        }
        let mut sent = BTreeMap::<u64, Vec<BlockId>>::new();
        for (member, piece, _) in encoded.iter().flat_map(|block| &block.expected) {
            sent.entry(*member)
                .or_default()
                .extend((!confirmed[member].contains_key(piece)).then_some(piece));
        }
        self.confirm(sent, &mut confirmed).await?;
        let bytes = encoded.iter().map(|block| block.block_bytes as u64).sum();
        encoded.retain(|block| self.is_verified(pass, block, &confirmed));
        self.remove_converted(old, new, encoded.into_iter().map(|block| block.piece).collect()).await?;
        Ok(bytes)
    }

    /// Asks each member for the checksums of its pieces, and adds them to `confirmed`.
    async fn confirm(
        &self,
        asked: BTreeMap<u64, Vec<BlockId>>,
        confirmed: &mut Confirmed,
    ) -> Result<(), String> {
        let window = asked.len().max(1);
        let ask = |(member, pieces)| async move { (member, self.ask_checksums(member, pieces).await) };
        for (member, answer) in for_each_concurrent(asked.into_iter().collect(), window, ask).await {
            let why =
                |error| format!("member {} has not confirmed its pieces: {error}", self.name_of(member));
            confirmed.entry(member).or_default().extend(answer.map_err(why)?);
        }
        Ok(())
    }

    /// Encodes the block of `piece`, and sends the holders of the new form what they have not confirmed.
    ///
    /// # Errors
    /// Fails if the block cannot be read, or with the member that has not stored its piece.
    async fn supply_form(
        &self,
        old: &Form,
        new: &Form,
        piece: BlockId,
        confirmed: &Confirmed,
    ) -> Result<Encoded, (Option<u64>, Error)> {
        let data = self.read_whole(old, piece).await.map_err(|error| (None, error))?;
        let block_bytes = data.len();
        let stripe = new.encode(data);
        let of_holder = |(member, at): (u64, u8)| {
            (member, new.piece(old.block(piece), at), stripe[usize::from(at)].clone())
        };
        let mut pieces: Vec<(u64, BlockId, Bytes)> = new.holders().map(of_holder).collect();
        let expected = pieces.iter().map(|(member, piece, data)| (*member, *piece, crc32c(data))).collect();
        pieces.retain(|(member, piece, _)| !confirmed[member].contains_key(piece));
        let is_smaller = new.space_percent() < old.space_percent();
        let store = |(member, block, data): (u64, BlockId, Bytes)| async move {
            let stored = match self.ask(member, Request::Store { block, data: data.clone() }).await {
                Err(Error::Full) if is_smaller => {
                    self.ask(member, Request::StoreInReserve { block, data }).await
                }
                stored => stored,
            };
            stored.map(drop).map_err(|error| (Some(member), error))
        };
        for_each_concurrent(pieces, new.width(), store).await.into_iter().collect::<Result<(), _>>()?;
        Ok(Encoded { piece, block_bytes, expected })
    }

    /// Returns true if every holder has confirmed the checksum that this member expects.
    fn is_verified(&self, pass: &mut Pass, block: &Encoded, confirmed: &Confirmed) -> bool {
        let differs =
            |(member, piece, checksum): &&(u64, BlockId, u32)| confirmed[member].get(piece) != Some(checksum);
        let Some((member, piece, _)) = block.expected.iter().find(differs) else { return true };
        let name = self.name_of(*member);
        pass.obstacle = Some(match confirmed[member].contains_key(piece) {
            true => {
                self.state(|state| state.coding.mismatches += 1);
                format!(
                    "member {name} has a piece that differs from its block; `quorate files scrub --deep` replaces wrong fragments"
                )
            }
            false => format!("member {name} has not confirmed a piece that it was sent"),
        });
        false
    }

    async fn remove_converted(&self, old: &Form, new: &Form, pieces: Vec<BlockId>) -> Result<(), String> {
        if pieces.is_empty() {
            return Ok(());
        }
        self.host.confirm_directory().await.map_err(|error| format!("{error}"))?;
        let is_unchanged = |(_, now): (Form, Form)| now.entry.last_move() == new.entry.last_move();
        if !self.forms_to_convert(old.entry.id)?.is_some_and(is_unchanged) {
            return Err("data is moving between members".into());
        }
        let count = pieces.len() as u64;
        self.host.remove_blocks(pieces).await.map_err(|_| "this member's disk fails to remove them")?;
        self.state(|state| state.coding.converted += count);
        Ok(())
    }

    /// Waits until `bytes` since `begun_ms` are within the cluster's rate limit.
    async fn keep_rate(&self, bytes: u64, begun_ms: u64) {
        let end_ms = || begun_ms + bytes * 1000 / self.host.directory().erasure().rate_bytes();
        while let left_ms @ 1.. = end_ms().saturating_sub(self.now_ms()) {
            self.host.sleep(left_ms.min(PAUSE_STEP_MS)).await;
        }
    }
}
