//! The confirmations on which a member relies when it removes a piece that is still needed.
//!
//! A member *marks* its pieces before it asks others for theirs, and confirms no marked piece itself. So if
//! two members each believe that the other keeps a block, at least one of them gets no confirmation. That
//! holds for longer cycles, too, and however stale the members' directories are.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use quorate_crc::crc32c;

use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::message::{Request, Response};
use crate::tasks::for_each_concurrent;

/// The maximum number of pieces in one [`Request::Checksums`]. The member that is asked reads them all.
pub(super) const CHECKSUM_PIECES: usize = 32;

/// The number of pieces that are read concurrently for their checksums.
const WINDOW: usize = 4;

/// Keeps pieces marked until it is dropped. A move and a conversion can mark the same piece.
pub(super) struct Marks<'a> {
    volumes: &'a Volumes,
    pieces: Vec<BlockId>,
}

impl Drop for Marks<'_> {
    fn drop(&mut self) {
        self.volumes.state(|state| {
            for piece in &self.pieces {
                match state.marked.entry(*piece) {
                    Entry::Occupied(count) if *count.get() == 1 => _ = count.remove(),
                    count => _ = count.and_modify(|count| *count -= 1),
                }
            }
        });
    }
}

impl Volumes {
    pub(super) fn mark(&self, pieces: &[BlockId]) -> Marks<'_> {
        self.state(|state| pieces.iter().for_each(|piece| *state.marked.entry(*piece).or_default() += 1));
        Marks { volumes: self, pieces: pieces.into() }
    }

    /// Returns true if the directory assigns a piece to this member, and the member is not being removed.
    pub(super) fn is_keeping(&self, piece: BlockId) -> bool {
        self.is_holder(piece) && !self.is_being_removed()
    }

    pub(super) fn is_holder(&self, piece: BlockId) -> bool {
        let directory = self.host.directory();
        let own = self.host.member();
        match directory.coded_volume(piece.volume) {
            Some(coded) => coded.holder(piece.position()) == Some(own),
            None => directory.volume(piece.volume).is_some_and(|volume| volume.replicas.contains(&own)),
        }
    }

    /// Returns those of `pieces` that this member does not confirm. All must belong to one volume, and to one
    /// position. The caller may remove its own pieces because this member has the rest.
    ///
    /// Fails with `NotHere` unless this member [keeps](Self::is_keeping) such pieces. Also fails if the
    /// disk's index cannot tell.
    pub(super) fn missing_of(&self, pieces: Vec<BlockId>) -> Result<Vec<BlockId>, Error> {
        if !pieces.first().is_none_or(|piece| self.is_keeping(*piece)) {
            return Err(Error::NotHere);
        }
        // The mark is read first. A piece that is marked later is removed only on later confirmations.
        let mut missing = Vec::new();
        for piece in pieces {
            if self.state(|state| state.marked.contains_key(&piece)) || !self.host.try_has_block(piece)? {
                missing.push(piece);
            }
        }
        Ok(missing)
    }

    /// Like `missing_of`, but does not rely on a saved index alone.
    pub(super) async fn verified_missing_of(&self, pieces: Vec<BlockId>) -> Result<Vec<BlockId>, Error> {
        self.host.verify_listed(&pieces).await?;
        self.missing_of(pieces)
    }

    /// Reads the pieces that this member confirms, and returns their checksums.
    pub(super) async fn checksums(&self, pieces: Vec<BlockId>) -> Result<BTreeMap<BlockId, u32>, Error> {
        if pieces.len() > CHECKSUM_PIECES {
            return Err(Error::TooLarge);
        }
        if !pieces.iter().all(|piece| self.is_keeping(*piece)) {
            // The sender may know of a move before this member does.
            self.host.confirm_directory().await?;
        }
        let read = |piece| async move { Some((piece, crc32c(&self.read(piece, 0, u32::MAX).await.ok()?))) };
        let read = for_each_concurrent(pieces.clone(), WINDOW, read).await;
        let mut checksums = BTreeMap::from_iter(read.into_iter().flatten());
        self.missing_of(pieces)?.iter().for_each(|piece| _ = checksums.remove(piece));
        Ok(checksums)
    }

    pub(super) async fn ask_checksums(
        &self,
        member: u64,
        pieces: Vec<BlockId>,
    ) -> Result<BTreeMap<BlockId, u32>, Error> {
        if pieces.is_empty() {
            return Ok(BTreeMap::new());
        }
        match self.ask(member, Request::Checksums(pieces)).await? {
            Response::Checksums(checksums) => Ok(checksums),
            _ => Err(Error::UnexpectedResponse),
        }
    }
}
