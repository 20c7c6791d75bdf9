//! Reed-Solomon coding of a block into fragments, of which any `k` give the block back.
//!
//! The code is systematic. A block is padded with zeros and cut into `k` contiguous *parts*, so a range of it
//! can be read from the data fragments without decoding. `m` parity fragments follow. All `k + m` fragments
//! of a block are its *stripe*, and a fragment's index in the stripe is its *position*.
//!
//! | bytes of a fragment | content |
//! |---|---|
//! | a multiple of 64 | a part of the block, or parity |
//! | 4 | the block's length, little-endian |
//! | 4 | the block's CRC-32C, little-endian |
//!
//! `reed-solomon-simd` promises the same parity in all its versions only for multiples of 64 bytes. Given a
//! wrong fragment, decoding returns wrong bytes without an error. So every decoded block is checked against
//! the trailer, and other subsets of the fragments are tried until one passes.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod reconstruction;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::LazyCell;
use core::fmt;
use core::ops::Range;

use bytes::Bytes;
use quorate_crc::{crc32c, crc32c_append};
pub use quorate_directory::Code;
use reed_solomon_simd::ReedSolomonEncoder;

use reconstruction::Reconstruction;

const ALIGNMENT_BYTES: usize = 64;

pub const TRAILER_BYTES: usize = 8;

/// Some fragments of one stripe, by position.
pub type Fragments = BTreeMap<u8, Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    TooFewFragments,
    /// There are enough fragments, but no subset of them gives a block that matches its checksum.
    Mismatch,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DecodeError::TooFewFragments => "too few fragments are left",
            DecodeError::Mismatch => "the fragments do not give a block that matches its checksum",
        })
    }
}

impl core::error::Error for DecodeError {}

/// Returns the size of each fragment of a block, without the trailer.
pub fn part_bytes(code: Code, block_bytes: usize) -> usize {
    block_bytes.div_ceil(code.data().into()).max(1).next_multiple_of(ALIGNMENT_BYTES)
}

/// Returns the positions that hold a range of a block, in order, each with the range within its fragment.
pub fn locate(
    code: Code,
    block_bytes: usize,
    range: Range<usize>,
) -> impl Iterator<Item = (u8, Range<usize>)> {
    let size = part_bytes(code, block_bytes);
    (0..code.data()).filter_map(move |position| {
        let start = usize::from(position) * size;
        let within = range.start.saturating_sub(start)..range.end.saturating_sub(start).min(size);
        (!within.is_empty()).then_some((position, within))
    })
}

/// Returns the stripe of a block, in the order of the positions.
///
/// # Panics
/// Panics if the block has 4 GiB or more.
pub fn encode(code: Code, block: &[u8]) -> Vec<Bytes> {
    const SUPPORTED: &str = "the library supports every code, and parts of every aligned size";
    let size = part_bytes(code, block.len());
    let length = u32::try_from(block.len()).expect("a block has less than 4 GiB");
    let trailer = [length, crc32c(block)].map(u32::to_le_bytes);
    let fragment = |part: &[u8]| {
        let mut fragment = Vec::with_capacity(size + TRAILER_BYTES);
        fragment.extend_from_slice(part);
        fragment.resize(size, 0);
        fragment.extend_from_slice(trailer.as_flattened());
        Bytes::from(fragment)
    };
    let parts = block.chunks(size).chain(core::iter::repeat(&[][..])).take(code.data().into());
    let mut stripe = Vec::from_iter(parts.map(fragment));
    let mut encoder =
        ReedSolomonEncoder::new(code.data().into(), code.parity().into(), size).expect(SUPPORTED);
    for data in &stripe {
        encoder.add_original_shard(&data[..size]).expect(SUPPORTED);
    }
    stripe.extend(encoder.encode().expect(SUPPORTED).recovery_iter().map(fragment));
    stripe
}

/// Returns the block of these fragments, which may have any content. Data fragments are preferred, since they
/// need no arithmetic.
///
/// # Errors
/// Fails unless at least `k` of the fragments are right.
pub fn decode(code: Code, fragments: &Fragments) -> Result<Bytes, DecodeError> {
    decode_parts(code, fragments).map(|parts| parts.concat().into())
}

/// Like [`decode`], but returns the block in consecutive parts, none of them empty. A data fragment is not
/// copied.
///
/// # Errors
/// Fails unless at least `k` of the fragments are right.
pub fn decode_parts(code: Code, fragments: &Fragments) -> Result<Vec<Bytes>, DecodeError> {
    let all = Vec::from_iter(fragments.range(..code.width()).map(|(position, bytes)| (*position, bytes)));
    if all.len() < code.data().into() {
        return Err(DecodeError::TooFewFragments);
    }
    // A subset is a bit mask over `all`. The widest code has 495 of them.
    let subsets = (0..1_u32 << all.len()).filter(|subset| subset.count_ones() == code.data().into());
    let chosen =
        |subset: u32| Vec::from_iter((0..all.len()).filter(|at| subset >> at & 1 == 1).map(|at| all[at]));
    subsets.map(chosen).find_map(|subset| decode_exactly(code, &subset)).ok_or(DecodeError::Mismatch)
}

/// Decodes exactly `k` fragments. Returns `None` if one of them is wrong.
fn decode_exactly(code: Code, fragments: &[(u8, &Bytes)]) -> Option<Vec<Bytes>> {
    let trailer = fragments.first()?.1.last_chunk::<TRAILER_BYTES>()?;
    let [length, checksum] = [0, 1].map(|at| u32::from_le_bytes(trailer.as_chunks().0[at]));
    let length = length as usize;
    let present: Vec<&[u8]> =
        fragments.iter().map(|(_, it)| it.strip_suffix(trailer)).collect::<Option<_>>()?;
    // The first comparison keeps a claimed length from overflowing.
    let size = present[0].len();
    let fits = length <= size.saturating_mul(code.data().into()) && size == part_bytes(code, length);
    if !fits || present.iter().any(|part| part.len() != size) {
        return None;
    }
    let reconstruction =
        LazyCell::new(|| Reconstruction::new(code, fragments.iter().map(|(position, _)| *position)));
    let mut parts = Vec::new();
    for (position, range) in locate(code, length, 0..length) {
        parts.push(match fragments.iter().find(|(other, _)| *other == position) {
            Some((_, fragment)) => fragment.slice(range),
            None => Bytes::from(reconstruction.as_ref()?.part(position, &present)).slice(range),
        });
    }
    (parts.iter().fold(0, |sum, part| crc32c_append(sum, part)) == checksum).then_some(parts)
}

#[cfg(test)]
mod tests;
