//! The *forms* of a block: copies in its plain volume, and a stripe in each of that volume's coded volumes.
//!
//! A *piece* is what one member stores of a block: a copy or a fragment. No record says which form a block
//! has, since that changes in the background. So members ask each other, and an error or a missing answer
//! counts as a missing piece.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_directory::{Code, CodedVolume, Directory, DirectoryEntry};

use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::message::{Request, Response};
use crate::tasks::for_each_concurrent;

/// The maximum number of blocks in one `Request::Lacks`.
pub(super) const CENSUS_BLOCKS: usize = 4096;

/// A volume, as the directory had it at one moment.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Form {
    pub entry: DirectoryEntry,
    pub coded: Option<CodedVolume>,
}

impl Form {
    pub fn of(directory: &Directory, volume: u32) -> Option<Form> {
        Some(Form {
            entry: directory.volume(volume)?.clone(),
            coded: directory.coded_volume(volume).cloned(),
        })
    }

    /// Returns the forms of the blocks of a plain volume, the copies first.
    pub fn all(directory: &Directory, source: u32) -> Vec<Form> {
        [source]
            .into_iter()
            .chain(directory.coded_from(source))
            .filter_map(|id| Form::of(directory, id))
            .collect()
    }

    pub fn code(&self) -> Option<Code> {
        self.coded.as_ref().map(|coded| coded.code)
    }

    /// Returns the number of pieces that a read needs.
    pub fn threshold(&self) -> usize {
        self.code().map_or(1, |code| code.data().into())
    }

    /// Returns the number of pieces of a complete form.
    pub fn width(&self) -> usize {
        self.code().map_or(self.entry.replicas.len().max(1), |code| code.width().into())
    }

    /// Returns the space that this form takes, in percent of the data's size.
    pub fn space_percent(&self) -> usize {
        100 * self.width() / self.threshold()
    }

    /// Returns each member that ought to have a piece, with its position. Copies all have the position 0.
    pub fn holders(&self) -> impl Iterator<Item = (u64, u8)> {
        self.entry.replicas.iter().filter_map(|member| Some((*member, self.position_of(*member)?)))
    }

    pub fn position_of(&self, member: u64) -> Option<u8> {
        match &self.coded {
            Some(coded) => coded.position_of(member),
            None => self.entry.replicas.contains(&member).then_some(0),
        }
    }

    pub fn piece(&self, block: BlockId, position: u8) -> BlockId {
        if self.coded.is_some() { block.fragment(self.entry.id, position) } else { block }
    }

    /// Returns the block of which this form has `piece`.
    pub fn block(&self, piece: BlockId) -> BlockId {
        self.coded.as_ref().map_or(piece, |coded| piece.whole(coded.source))
    }

    /// Returns the bytes of a block's pieces, by position.
    pub fn encode(&self, block: Bytes) -> Vec<Bytes> {
        match self.code() {
            Some(code) => quorate_erasure::encode(code, &block),
            None => [block].into(),
        }
    }
}

/// What the holders of each form have said about some blocks.
pub(super) struct Census(Vec<Tally>);

struct Tally {
    form: Form,
    /// The number of confirmed pieces of each block.
    counts: BTreeMap<BlockId, usize>,
    /// The holders that have answered, and lack some piece.
    lacking: BTreeSet<u64>,
}

impl Census {
    fn counts(&self, block: BlockId) -> impl Iterator<Item = (&Form, usize)> {
        self.0.iter().map(move |tally| (&tally.form, tally.counts.get(&block).copied().unwrap_or(0)))
    }

    /// Returns how many more pieces a block can lose, or `None` if too few are confirmed to read it.
    pub fn spare(&self, block: BlockId) -> Option<usize> {
        self.counts(block).filter_map(|(form, count)| count.checked_sub(form.threshold())).max()
    }

    /// Returns true if a holder in the volume `own` must fetch its missing piece of a block. It need not if
    /// the block is complete in `target`, the form that it ought to have. Nor need it if the block is only in
    /// another form so far: [conversion](super::conversion) then sends the piece.
    fn is_needed(&self, block: BlockId, own: u32, target: Option<u32>) -> bool {
        let others = || self.counts(block).filter(|(form, _)| form.entry.id != own);
        let is_converted =
            others().any(|(form, count)| Some(form.entry.id) == target && count == form.width());
        let has_begun = self.counts(block).any(|(form, count)| form.entry.id == own && count > 0);
        !is_converted && (has_begun || others().all(|(form, count)| count < form.threshold()))
    }
}

impl Volumes {
    /// Asks the holders of these forms, except `but`, for their pieces of `blocks`.
    pub(super) async fn census(&self, forms: Vec<Form>, blocks: &[BlockId], but: Option<u64>) -> Census {
        let mut census = Vec::new();
        for form in forms {
            let mut tally = Tally { form, counts: BTreeMap::new(), lacking: BTreeSet::new() };
            for blocks in blocks.chunks(CENSUS_BLOCKS) {
                self.count_pieces(&mut tally, blocks, but).await;
            }
            census.push(tally);
        }
        Census(census)
    }

    async fn count_pieces(&self, tally: &mut Tally, blocks: &[BlockId], but: Option<u64>) {
        let form = &tally.form;
        let ask = |(member, position): (u64, u8)| async move {
            let pieces = Vec::from_iter(blocks.iter().map(|block| form.piece(*block, position)));
            (member, self.ask(member, Request::Lacks(pieces)).await)
        };
        let asked = form.holders().filter(|(member, _)| Some(*member) != but).collect();
        for (member, answer) in for_each_concurrent(asked, form.width(), ask).await {
            let Ok(Response::Blocks(lacking)) = answer else { continue };
            tally.lacking.extend((!lacking.is_empty()).then_some(member));
            let lacking = BTreeSet::from_iter(lacking.into_iter().map(|piece| form.block(piece)));
            for block in blocks.iter().filter(|block| !lacking.contains(block)) {
                *tally.counts.entry(*block).or_default() += 1;
            }
        }
    }

    /// Tells the holders of a stripe to look for missing fragments if it is incomplete, and no copy is left
    /// whose conversion would complete it. They would otherwise go on waiting for that conversion.
    fn report_partial_stripes(&self, census: &Census, blocks: &[BlockId]) {
        let Some((copies, stripes)) = census.0.split_first() else { return };
        for Tally { form, counts, lacking } in stripes {
            let is_partial = |block: &&BlockId| {
                !copies.counts.contains_key(block)
                    && counts.get(block).is_some_and(|count| *count < form.width())
            };
            let Some(block) = blocks.iter().find(is_partial) else { continue };
            for member in form.entry.complete().filter(|member| lacking.contains(member)) {
                drop(self.host.call(member, Request::Compare { owner: block.bucket, volume: form.entry.id }));
            }
        }
    }

    /// Returns those of `blocks` for which members other than `but` confirm too few fragments to decode them.
    /// All must belong to one plain volume.
    pub(super) async fn without_stripe(&self, mut blocks: Vec<BlockId>, but: Option<u64>) -> Vec<BlockId> {
        let mut forms =
            blocks.first().map_or_else(Vec::new, |it| Form::all(&self.host.directory(), it.volume));
        forms.retain(|form| form.coded.is_some());
        let census = self.census(forms, &blocks, but).await;
        blocks.retain(|block| census.spare(*block).is_none());
        blocks
    }

    /// Returns true if the blocks of a volume can have several forms.
    pub(super) fn has_forms(&self, volume: u32) -> bool {
        let directory = self.host.directory();
        directory.coded_volume(volume).is_some() || directory.coded_from(volume).next().is_some()
    }

    /// Returns those of this member's missing `pieces` that it must fetch. With `only_urgent`, these are the
    /// pieces of blocks that could not lose another.
    pub(super) async fn needed(&self, pieces: Vec<BlockId>, only_urgent: bool) -> Vec<BlockId> {
        let mut needed = Vec::new();
        for pieces in pieces.chunk_by(|a, b| a.volume == b.volume) {
            let directory = self.host.directory();
            let volume = pieces[0].volume;
            let Some(own) = Form::of(&directory, volume).filter(|_| self.has_forms(volume)) else {
                needed.extend(pieces);
                continue;
            };
            let blocks = Vec::from_iter(pieces.iter().map(|piece| own.block(*piece)));
            let source = blocks[0].volume;
            let census = self.census(Form::all(&directory, source), &blocks, None).await;
            if own.coded.is_none() {
                let mut unneeded = blocks.clone();
                unneeded.retain(|block| !census.is_needed(*block, volume, directory.target_volume(source)));
                self.report_partial_stripes(&census, &unneeded);
            }
            let is_needed = |block: BlockId| {
                census.is_needed(block, volume, directory.target_volume(source))
                    && (!only_urgent || census.spare(block) == Some(0))
            };
            needed.extend(pieces.iter().filter(|piece| is_needed(own.block(**piece))));
        }
        needed
    }
}
