//! Blobs, and the blocks that they are stored in.

use quorate_protocol::codec::{Decode, Malformed, Reader};
use quorate_protocol::layout;

/// Names a blob within its owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlobId {
    pub volume: u32,
    /// The owner's epoch when the upload began.
    pub epoch: u32,
    pub nonce: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Blob {
    pub id: BlobId,
    pub size: u64,
    /// The size of each block but the last; never 0.
    pub block_bytes: u32,
}

/// Identifies a block. Ids are ordered by volume first, so that a disk can list the blocks of one volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockId {
    pub volume: u32,
    /// The id of the group that owns the blob.
    pub bucket: u32,
    pub epoch: u32,
    pub nonce: u64,
    /// The block's number within the blob, from 0. For a [fragment](Self::fragment), its position follows.
    pub index: u32,
}

/// The low bits of a fragment's index, which hold its position in the stripe.
const POSITION_BITS: u32 = 4;

impl BlobId {
    pub fn block(self, owner: u32, index: u32) -> BlockId {
        BlockId { volume: self.volume, bucket: owner, epoch: self.epoch, nonce: self.nonce, index }
    }

    /// Returns true if the blob is *fenced* when its owner is at `epoch`: the upload began at least
    /// `FENCE_EPOCHS` epochs ago. The owner refuses to commit or reserve a fenced blob, unless the owner
    /// already lists that blob.
    pub fn is_fenced(self, epoch: u32) -> bool {
        epoch.saturating_sub(self.epoch) >= FENCE_EPOCHS
    }
}

/// The number of epochs after which an upload can no longer be committed. One epoch would not be enough: an
/// epoch may end just after the upload has begun.
pub const FENCE_EPOCHS: u32 = 2;

impl Blob {
    pub fn block_count(&self) -> u32 {
        u32::try_from(self.size.div_ceil(self.block_bytes.into())).unwrap_or(u32::MAX)
    }
}

impl BlockId {
    pub fn blob(self) -> BlobId {
        BlobId { volume: self.volume, epoch: self.epoch, nonce: self.nonce }
    }

    /// Returns the id of this block's fragment in a coded volume. The checksums on a disk cover the id, so a
    /// fragment cannot be taken for one of another position.
    pub fn fragment(self, coded_volume: u32, position: u8) -> BlockId {
        BlockId { volume: coded_volume, index: self.index << POSITION_BITS | u32::from(position), ..self }
    }

    /// Returns false if the block's number leaves no room for a position.
    pub(crate) fn can_be_coded(self) -> bool {
        self.index.leading_zeros() >= POSITION_BITS
    }

    /// Returns the position of a fragment.
    pub fn position(self) -> u8 {
        (self.index % (1 << POSITION_BITS)) as u8
    }

    /// Returns the id of the block of which this is a fragment. `source` is the block's plain volume.
    pub fn whole(self, source: u32) -> BlockId {
        BlockId { volume: source, index: self.index >> POSITION_BITS, ..self }
    }

    /// Returns the smallest possible block id in a volume.
    pub fn first_of(volume: u32) -> BlockId {
        BlockId { volume, ..BlockId::default() }
    }

    /// Returns the smallest id that sorts after this id.
    pub(crate) fn next(self) -> BlockId {
        BlockId { index: self.index.saturating_add(1), ..self }
    }

    /// Returns the smallest id that sorts after all blocks with this block's volume and owner.
    pub(crate) fn after_owner(self) -> Option<BlockId> {
        match self.bucket.checked_add(1) {
            Some(owner) => Some(BlockId { bucket: owner, ..BlockId::first_of(self.volume) }),
            None => self.volume.checked_add(1).map(BlockId::first_of),
        }
    }

    /// Returns the block's key on disk. Keys sort in the same order as ids.
    pub fn to_key(self) -> [u8; 24] {
        let high = u128::from(self.volume) << 96
            | u128::from(self.bucket) << 64
            | u128::from(self.epoch) << 32
            | u128::from(self.nonce >> 32);
        let low = self.nonce << 32 | u64::from(self.index);
        let mut key = [0; 24];
        key[..16].copy_from_slice(&high.to_be_bytes());
        key[16..].copy_from_slice(&low.to_be_bytes());
        key
    }

    pub fn from_key(key: [u8; 24]) -> BlockId {
        let word = |at: usize| u32::from_be_bytes(core::array::from_fn(|i| key[at + i]));
        let nonce = u64::from(word(12)) << 32 | u64::from(word(16));
        BlockId { volume: word(0), bucket: word(4), epoch: word(8), nonce, index: word(20) }
    }
}

layout!(struct BlobId { volume, epoch, nonce });
layout!(struct Blob { id, size, block_bytes <- take_block_bytes });
layout!(struct BlockId { volume, bucket, epoch, nonce, index });

fn take_block_bytes(input: &mut Reader) -> Result<u32, Malformed> {
    Some(u32::decode(input)?).filter(|bytes| *bytes > 0).ok_or(Malformed("blob: empty blocks"))
}
