//! Judges erasure-coded blocks by what is on the disks, and checks every copy and fragment that is written.
//!
//! The *strength* of a block is the number of members that must lose their disks to destroy it, in the best
//! of its forms. For copies that is their number. For a stripe it is the number of positions that are on
//! distinct members, less `k - 1`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_files::BlockId;
use quorate_kv::Directory;

use super::world::World;

impl World {
    fn directory(&self) -> &Directory {
        &self.view().directory
    }

    /// Returns the block of which `piece` is a copy or a fragment. A fragment of a removed volume stands for
    /// itself, so no record names it.
    pub fn block_of(&self, piece: BlockId) -> BlockId {
        self.directory().coded_volume(piece.volume).map_or(piece, |coded| piece.whole(coded.source))
    }

    pub fn has_stripes(&self, block: BlockId) -> bool {
        self.directory().coded_from(block.volume).next().is_some()
    }

    /// Returns the ids of the volumes in which a block can be.
    pub fn forms(&self, block: BlockId) -> impl Iterator<Item = u32> {
        [block.volume].into_iter().chain(self.directory().coded_from(block.volume))
    }

    /// Returns the ids that a block's pieces have in one volume.
    pub fn pieces(&self, block: BlockId, volume: u32) -> Vec<BlockId> {
        match self.directory().coded_volume(volume) {
            Some(coded) => (0..coded.code.width()).map(|position| block.fragment(volume, position)).collect(),
            None => vec![block],
        }
    }

    /// Returns the piece of a block that a member ought to have in a volume, if the block has that form.
    pub fn piece_at(&self, member: u64, block: BlockId, volume: u32) -> Option<BlockId> {
        match self.directory().coded_volume(volume) {
            Some(coded) => Some(block.fragment(volume, coded.position_of(member)?)),
            None => self.directory().volume(volume)?.replicas.contains(&member).then_some(block),
        }
    }

    /// Like `piece_at`, but only if no other form can stand in. After a loss, one may have done so.
    pub fn required_piece(&self, member: u64, block: BlockId, volume: u32) -> Option<BlockId> {
        let has_other = self.forms(block).any(|other| other != volume && self.strength_in(block, other) > 0)
            || (self.has_stripes(block) && self.losses.contains_key(&block));
        self.piece_at(member, block, volume).filter(|_| !has_other)
    }

    pub fn holders(&self, piece: BlockId) -> Vec<u64> {
        self.members.iter().filter(|(_, member)| member.has_sound(piece)).map(|(id, _)| *id).collect()
    }

    pub fn strength_in(&self, block: BlockId, volume: u32) -> usize {
        let Some(coded) = self.directory().coded_volume(volume) else { return self.holders(block).len() };
        let holders = Vec::from_iter(self.pieces(block, volume).into_iter().map(|piece| self.holders(piece)));
        (matching(&holders) + 1).saturating_sub(coded.code.data().into())
    }

    pub fn strength(&self, block: BlockId) -> usize {
        self.forms(block).map(|volume| self.strength_in(block, volume)).max().unwrap_or(0)
    }

    /// Returns the members that have each piece of a block, for a message.
    pub fn whereabouts(&self, block: BlockId) -> String {
        let of_form =
            |volume| Vec::from_iter(self.pieces(block, volume).into_iter().map(|it| self.holders(it)));
        format!("{:?}", BTreeMap::from_iter(self.forms(block).map(|volume| (volume, of_form(volume)))))
    }

    /// Returns the bytes that a piece must have, if its block has been uploaded.
    pub fn right_bytes(&self, piece: BlockId) -> Option<Bytes> {
        let block = self.coding.contents.get(&self.block_of(piece))?;
        match self.directory().coded_volume(piece.volume) {
            Some(coded) => {
                quorate_erasure::encode(coded.code, block).into_iter().nth(piece.position().into())
            }
            None => Some(block.clone()),
        }
    }

    /// Returns the block from which the wrong fragments of `block` are made.
    pub fn falsified(&self, block: BlockId) -> Option<Bytes> {
        let mut bytes = self.coding.contents.get(&block)?.to_vec();
        *bytes.first_mut()? ^= 1;
        Some(bytes.into())
    }

    /// Checks the property `PieceRight` for bytes that a member writes, and returns the right ones. A move
    /// may carry a wrong fragment along, but nothing may make another.
    pub fn check_written(&mut self, id: u64, piece: BlockId, data: &Bytes) -> Bytes {
        self.coding.writes += 1;
        if !self.settings.store.has_erasure {
            return data.clone();
        }
        if self.directory().plain_volumes().any(|(_, volume)| volume.id == piece.volume) {
            self.coding.contents.entry(piece).or_insert_with(|| data.clone());
        }
        let Some(right) = self.right_bytes(piece).filter(|right| right != data) else { return data.clone() };
        if self.coding.wrong.get(&piece) == Some(data) {
            self.member(id).flipped.insert(piece);
        } else {
            self.fail(
                "PieceRight",
                format!("member {id} writes {data:?} as {piece:?}, instead of {right:?}"),
            );
        }
        right
    }

    /// Returns the strength that each of these pieces' blocks must keep when a member removes them: what it
    /// has now, up to that of the replicas. Only blocks that can have stripes are listed.
    pub fn strengths_to_keep(&self, pieces: &[BlockId]) -> Vec<(BlockId, usize)> {
        let blocks =
            pieces.iter().map(|piece| self.block_of(*piece)).filter(|block| self.has_stripes(*block));
        let replicas = |block: BlockId| self.fewest_replicas.get(&block.volume).copied().unwrap_or(0);
        blocks.map(|block| (block, self.strength(block).min(replicas(block)))).collect()
    }

    /// Checks the property `ToleranceKept`. A fault may have struck after the confirmations.
    pub fn check_strengths(&mut self, to_keep: Vec<(BlockId, usize)>) {
        for (block, strength) in to_keep {
            let losses = self.losses.get(&block).copied().unwrap_or(0);
            if self.is_named(block) && self.strength(block) + losses < strength {
                let detail = format!("a removal leaves {block:?} at {}", self.whereabouts(block));
                self.fail("ToleranceKept", format!("{detail}; faults have destroyed {losses} pieces"));
            }
        }
    }
}

/// Returns the size of a maximum matching between positions and the members that have them.
fn matching(holders: &[Vec<u64>]) -> usize {
    fn augment(
        holders: &[Vec<u64>],
        at: usize,
        seen: &mut BTreeSet<u64>,
        taken: &mut BTreeMap<u64, usize>,
    ) -> bool {
        holders[at].iter().any(|member| {
            let is_free = seen.insert(*member)
                && taken.get(member).copied().is_none_or(|other| augment(holders, other, seen, taken));
            taken.extend(is_free.then_some((*member, at)));
            is_free
        })
    }
    let mut taken = BTreeMap::new();
    (0..holders.len()).filter(|at| augment(holders, *at, &mut BTreeSet::new(), &mut taken)).count()
}
