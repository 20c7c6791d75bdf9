//! The planted bugs of erasure coding. Each changes what members hear from each other, so that the code that
//! ships acts as the faulty one would.

use std::collections::BTreeMap;

use quorate_crc::crc32c;
use quorate_files::{BlobId, BlockId, Error, ObjectStore, Query, Request, Response};

use super::host::Reply;
use super::world::{Sim, World};
use crate::plant::Plant;

impl World {
    fn is_parity(&self, piece: BlockId) -> bool {
        self.view().directory.coded_volume(piece.volume).is_some_and(|it| piece.position() >= it.code.data())
    }

    fn is_fragment(&self, piece: BlockId) -> bool {
        self.block_of(piece) != piece
    }

    /// Returns the checksums that these pieces ought to have.
    fn right_checksums(&self, pieces: impl Iterator<Item = BlockId>) -> Reply {
        let checksums = pieces.filter_map(|piece| Some((piece, crc32c(&self.right_bytes(piece)?))));
        Ok(Response::Checksums(BTreeMap::from_iter(checksums)))
    }

    /// Returns true if the current request has missed a block in the form of `piece`, and then in another.
    fn has_missed_both_forms(&self, piece: BlockId) -> bool {
        let progress = self.requests.get(&self.runtime.current_task());
        let missed = progress.and_then(|progress| progress.missed.get(&self.block_of(piece)));
        missed.is_some_and(|missed| missed.contains(&piece.volume) && missed.last() != Some(&piece.volume))
    }
}

impl Sim {
    /// Returns the member that gets a request which is meant for `to`.
    pub fn misdirect(&self, to: u64, request: &Request) -> u64 {
        let piece = match request {
            Request::Store { block, .. } if self.has(Plant::TwoPositionsAtOneMember) => Some(block),
            Request::Checksums(pieces) if self.has(Plant::TwoPositionsAtOneMember) => pieces.first(),
            _ => None,
        };
        let first_holder =
            |piece: &BlockId| self.world().view().directory.coded_volume(piece.volume)?.holder(0);
        piece.filter(|piece| piece.position() == 1).and_then(first_holder).unwrap_or(to)
    }

    /// Returns the reply of a member with the planted bug, unless the bug leaves this request alone.
    pub async fn serve_wrongly(&self, files: &ObjectStore, id: u64, request: &Request) -> Option<Reply> {
        let is_fragment = |piece: &BlockId| self.world().is_fragment(*piece);
        let is_parity = |piece: &BlockId| self.world().is_parity(*piece);
        Some(match (self.plant?, request) {
            (Plant::ParityNotAwaited, Request::Checksums(pieces)) if pieces.iter().all(is_parity) => {
                self.world().right_checksums(pieces.iter().copied())
            }
            (Plant::TwoPositionsAtOneMember, Request::Store { block, data }) if is_fragment(block) => {
                let written = files.volumes().host().write_block(*block, data.clone()).await;
                written.map(|()| Response::Done).map_err(Error::from)
            }
            (Plant::TwoPositionsAtOneMember | Plant::MarkedPieceConfirmed, Request::Checksums(pieces)) => {
                let world = self.world();
                world.right_checksums(
                    pieces.iter().copied().filter(|piece| world.members[&id].has_sound(*piece)),
                )
            }
            (Plant::CodedBlockFetched, Request::Lacks(pieces)) if pieces.iter().all(is_fragment) => {
                Ok(Response::Blocks(pieces.clone()))
            }
            (Plant::FragmentsLeaveWithMember, Request::PrepareRemoval { .. }) => {
                let pieces = self.world().members[&id].block_ids();
                pieces.iter().any(is_fragment).then_some(Ok(Response::Done))?
            }
            _ => return None,
        })
    }

    /// Returns the blobs of a query if the planted bug asks for them by ids that the bucket does not know.
    pub fn taken_for_unlisted(&self, bucket: u32, query: &Query) -> Option<Vec<BlobId>> {
        let (Query::Unlisted(blobs) | Query::Uncommitted(blobs)) = query else { return None };
        let has_fragments = |blob: &BlobId| {
            let world = self.world();
            let block = blob.block(bucket, 0);
            world.strength(block) > world.holders(block).len()
        };
        (self.has(Plant::FragmentsSwept) && blobs.iter().any(has_fragments)).then(|| blobs.clone())
    }

    /// Lets the reader that gives up begin with the form that a block is going to have.
    pub fn look_for_new_form_first(&self, block: BlockId) {
        let mut world = self.world();
        let target = world.view().directory.target_volume(block.volume);
        let absent = target.filter(|volume| world.strength_in(block, *volume) == 0);
        if let Some(volume) = absent.filter(|_| self.has(Plant::ReaderGivesUp)) {
            world.record_miss(block, volume);
        }
    }

    /// Alters the reply to a read if the planted bug makes the caller misread it.
    pub fn misread_piece(&self, piece: BlockId, reply: Reply) -> Reply {
        let world = self.world();
        let is_client = world.requests.contains_key(&self.runtime.current_task());
        match (self.plant, reply) {
            (Some(Plant::ReaderGivesUp), _) if world.has_missed_both_forms(piece) => Err(Error::NotHere),
            // With the trailer of the falsified block, the wrong parity passes the check.
            (Some(Plant::DecodedBlockUnchecked), Ok(Response::Data(data)))
                if !is_client && world.is_fragment(piece) =>
            {
                let block = world.block_of(piece);
                let is_falsified = world.coding.wrong.keys().any(|wrong| world.block_of(*wrong) == block);
                let mut data = data.to_vec();
                if let Some((checksum, falsified)) =
                    data.last_chunk_mut().zip(world.falsified(block)).filter(|_| is_falsified)
                {
                    *checksum = crc32c(&falsified).to_le_bytes();
                }
                Ok(Response::Data(data.into()))
            }
            (_, reply) => reply,
        }
    }
}
