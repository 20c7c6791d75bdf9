//! Tells a file that is read through in short ranges from one of which only a few bytes are wanted.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::Mutex;
use quorate_mirror::{Digest, PIECE_BYTES};

use crate::web::url::Url;
use crate::web::{identity, target};

/// A piece is worth fetching for this many bytes.
pub const MIN_FETCHING_BYTES: u64 = 1 << 20;
const MAX_PIECES: usize = 1024;

/// The bytes that were asked for, by URL and piece. The oldest entry comes first.
#[derive(Default)]
pub struct Density(Mutex<VecDeque<(Digest, u64, u64)>>);

impl Density {
    /// Counts a range. Returns true if enough was asked for of its piece and the one before.
    pub fn is_dense_with(&self, url: &Url, range: &Range<u64>) -> bool {
        let url = identity::sha256(target::unsigned(&url.target).as_bytes());
        let index = range.start / PIECE_BYTES;
        let mut pieces = self.0.lock();
        match pieces.iter_mut().find(|piece| (piece.0, piece.1) == (url, index)) {
            Some((.., bytes)) => *bytes += range.end - range.start,
            None => pieces.push_back((url, index, range.end - range.start)),
        }
        if pieces.len() > MAX_PIECES {
            pieces.pop_front();
        }
        let near = pieces.iter().filter(|piece| piece.0 == url && (piece.1 == index || piece.1 + 1 == index));
        near.map(|(.., bytes)| bytes).sum::<u64>() >= MIN_FETCHING_BYTES
    }
}
