//! The names of files and of their pieces.

use core::ops::Range;

use quorate_chord::Id;
use quorate_protocol::Random;

/// The size of all pieces of a file but the last.
pub const PIECE_BYTES: u64 = 4 << 20;

/// A range that includes all pieces of any file.
pub const ALL_PIECES: Range<u32> = 0..u32::MAX;

/// A SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 32]);

/// The hash of everything that identifies one version of a file, including its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub [u8; 32]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct File {
    pub id: FileId,
    pub size: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Piece {
    pub file: FileId,
    pub index: u32,
}

impl File {
    /// Creates a `File` whose id is the hash of `size` and `fields`, the values that identify its version,
    /// such as an ETag. Each field's length is hashed too, so `["ab", "c"]` and `["a", "bc"]` differ.
    pub fn identified_by(fields: &[&[u8]], size: u64) -> File {
        use sha2::Digest as _;
        let mut hash = sha2::Sha256::new_with_prefix(size.to_le_bytes());
        for field in fields {
            hash.update((field.len() as u64).to_le_bytes());
            hash.update(field);
        }
        File { id: FileId(hash.finalize().into()), size }
    }

    /// Returns the file that holds a value of the store. No file of an origin has the same id.
    pub fn of_value(digest: Digest, size: u64) -> File {
        File::identified_by(&[b"value", &digest.0], size)
    }

    pub fn piece_count(&self) -> u32 {
        u32::try_from(self.size.div_ceil(PIECE_BYTES)).unwrap_or(u32::MAX)
    }

    pub fn piece(&self, index: u32) -> Piece {
        Piece { file: self.id, index }
    }

    pub fn pieces(self) -> impl Iterator<Item = Piece> {
        self.pieces_in(&ALL_PIECES)
    }

    /// Returns the pieces whose index is in `range`, up to the end of the file.
    pub fn pieces_in(self, range: &Range<u32>) -> impl Iterator<Item = Piece> + use<> {
        (range.start..range.end.min(self.piece_count())).map(move |index| self.piece(index))
    }

    /// Returns the size of a piece, or 0 past the file's end.
    pub fn piece_bytes(&self, index: u32) -> u32 {
        self.size.saturating_sub(u64::from(index) * PIECE_BYTES).min(PIECE_BYTES) as u32
    }
}

impl Piece {
    /// Returns the piece's place on the ring. The successor of that key is the piece's home.
    pub fn key(&self) -> Id {
        let file = u64::from_le_bytes(core::array::from_fn(|at| self.file.0[at]));
        Id(Random::new(file.wrapping_add(self.index.into())).next_u64())
    }
}
