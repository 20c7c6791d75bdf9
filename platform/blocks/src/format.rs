//! The names of pack files and the encoding of their slots. The crate's documentation describes both.

use std::ops::Range;

use quorate_crc::{crc32c, crc32c_append};

pub type Key = [u8; 24];

pub const MAX_BLOCK_BYTES: usize = 1 << 20;
pub(crate) const PIECE_BYTES: usize = 1 << 16;
pub(crate) const SLOT_BYTES: usize = 128;

/// The page size. A file system can free disk space only in whole pages.
pub(crate) const PAGE_BYTES: u32 = 4096;

pub(crate) const MAX_PACK_BYTES: u32 = 1 << 30;
pub(crate) const MAX_SLOTS: u32 = 1 << 16;

/// The prefix of a pack's file name, in every version of the format.
pub(crate) const PREFIX: &str = "pack-v";

pub(crate) type Checksums = [u32; MAX_BLOCK_BYTES / PIECE_BYTES];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PackName {
    pub cluster: u64,
    pub number: u32,
    /// The number of slots in the pack file's table of blocks, including the header slot.
    pub slots: u32,
}

impl PackName {
    pub fn parse(file: &str) -> Option<Self> {
        let mut fields = file.strip_prefix(PREFIX)?.strip_prefix("1-")?.split('-');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let (cluster, number, slots) = (next()?, next()?.try_into().ok()?, next()?.try_into().ok()?);
        let name = PackName { cluster, number, slots };
        (slots <= MAX_SLOTS && name.file() == file).then_some(name)
    }

    pub fn file(&self) -> String {
        format!("{PREFIX}1-{:016x}-{:08x}-{:x}", self.cluster, self.number, self.slots)
    }

    /// Returns the offset of the first block.
    pub fn data_offset(&self) -> u32 {
        (self.slots * SLOT_BYTES as u32).next_multiple_of(PAGE_BYTES)
    }

    fn checksum(&self, slot: u32, body: &[u8]) -> u32 {
        let place = u128::from(self.cluster) | u128::from(self.number) << 64 | u128::from(slot) << 96;
        crc32c_append(crc32c(&place.to_le_bytes()), body)
    }
}

/// Where a block is stored: its pack file, its slot in that file's table, and its bytes in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub pack: u32,
    pub slot: u32,
    pub offset: u32,
    pub length: u32,
}

impl Location {
    /// Returns true if a file of this size ends before the block does.
    pub fn exceeds(&self, file_bytes: u64) -> bool {
        self.length > 0 && u64::from(self.offset) + u64::from(self.length) > file_bytes
    }

    /// Returns the byte range of the block, including its padding.
    pub fn extent(&self) -> Range<u64> {
        let start = u64::from(self.offset);
        start..start + u64::from(self.length).next_multiple_of(PAGE_BYTES.into())
    }
}

/// Tells whether a saved [index](crate::index) still describes a closed pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// Random and never 0. It tells the pack from an earlier one with the same number.
    pub id: u64,
    /// Advances before blocks are removed.
    pub version: u64,
}

impl Stamp {
    pub fn next(self) -> Stamp {
        Stamp { version: self.version.wrapping_add(1), ..self }
    }
}

/// What the header of a closed pack says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedHeader {
    /// The first slot that was never used.
    pub end: u32,
    pub stamp: Option<Stamp>,
}

impl From<ClosedHeader> for Slot {
    fn from(header: ClosedHeader) -> Slot {
        Slot::Header { durable: header.end, closed: true, stamp: header.stamp }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    Block {
        key: Key,
        offset: u32,
        length: u32,
        checksums: Checksums,
    },
    /// The block has been removed, but its disk space may not have been freed yet.
    Removed,
    Free,
    /// The pack's header. All slots before slot number `durable` are durable, and so are their blocks. In a
    /// closed pack, no later slot is in use.
    Header {
        durable: u32,
        closed: bool,
        stamp: Option<Stamp>,
    },
}

impl Slot {
    pub fn encode(&self, pack: &PackName, slot: u32) -> [u8; SLOT_BYTES] {
        let mut bytes = [0; SLOT_BYTES];
        let words = match *self {
            Slot::Block { key, offset, length, checksums } => {
                bytes[16..40].copy_from_slice(&key);
                put_words(&mut bytes[40..], &checksums);
                [1, offset, length]
            }
            Slot::Removed => [2, 0, 0],
            Slot::Free => [3, 0, 0],
            Slot::Header { durable, closed, stamp } => {
                let stamp = stamp.map_or([0, 0], |stamp| [stamp.id, stamp.version]);
                bytes[16..32].copy_from_slice(stamp.map(u64::to_le_bytes).as_flattened());
                [4 + u32::from(closed), durable, 0]
            }
        };
        put_words(&mut bytes[4..], &words);
        let checksum = pack.checksum(slot, &bytes[4..]);
        put_words(&mut bytes, &[checksum]);
        bytes
    }

    /// Decodes a slot (an entry of a pack file's table). Returns `None` if it is damaged or was never
    /// written.
    pub fn decode(bytes: &[u8; SLOT_BYTES], pack: &PackName, slot: u32) -> Option<Slot> {
        let word = |at: usize| u32::from_le_bytes(bytes.as_chunks().0[at]);
        if word(0) != pack.checksum(slot, &bytes[4..]) {
            return None;
        }
        match word(1) {
            1 => {
                let (key, offset, length) = (bytes[16..40].try_into().ok()?, word(2), word(3));
                let checksums = std::array::from_fn(|piece| word(10 + piece));
                let is_valid = offset >= pack.data_offset() && (1..=MAX_BLOCK_BYTES as u32).contains(&length);
                is_valid.then_some(Slot::Block { key, offset, length, checksums })
            }
            2 => Some(Slot::Removed),
            3 => Some(Slot::Free),
            kind @ (4 | 5) => {
                let [id, version] = [2, 3].map(|at| u64::from_le_bytes(bytes.as_chunks().0[at]));
                let stamp = (id != 0).then_some(Stamp { id, version });
                Some(Slot::Header { durable: word(2), closed: kind == 5, stamp })
            }
            _ => None,
        }
    }
}

fn put_words(bytes: &mut [u8], words: &[u32]) {
    for (place, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
        *place = word.to_le_bytes();
    }
}

/// Returns a checksum for each piece (`PIECE_BYTES` bytes) of `data`. `first` is the number of the first of
/// these pieces within its block.
pub(crate) fn piece_checksums(key: &Key, first: usize, data: &[u8]) -> impl Iterator<Item = u32> {
    let seed = crc32c(key);
    let pieces = data.chunks(PIECE_BYTES).zip(first as u32..);
    pieces.map(move |(piece, number)| crc32c_append(crc32c_append(seed, &number.to_le_bytes()), piece))
}
