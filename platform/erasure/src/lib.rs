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
//! wrong fragment, it returns wrong bytes without an error. So every decoded block is checked against the
//! trailer, and other subsets of the fragments are tried until one passes.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use bytes::Bytes;
use quorate_crc::crc32c;
pub use quorate_directory::Code;
use reed_solomon_simd::{ReedSolomonDecoder, ReedSolomonEncoder};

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
    let all =
        Vec::from_iter(fragments.range(..code.width()).map(|(position, bytes)| (*position, &bytes[..])));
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
fn decode_exactly(code: Code, fragments: &[(u8, &[u8])]) -> Option<Bytes> {
    let trailer = fragments.first()?.1.last_chunk::<TRAILER_BYTES>()?;
    let [length, checksum] = [0, 1].map(|at| u32::from_le_bytes(trailer.as_chunks().0[at]));
    let mut parts = BTreeMap::new();
    for (position, fragment) in fragments {
        parts.insert(usize::from(*position), fragment.strip_suffix(trailer)?);
    }
    // The first comparison keeps a claimed length from overflowing.
    let size = parts.values().next()?.len();
    let fits = length as usize <= size.saturating_mul(code.data().into())
        && size == part_bytes(code, length as usize);
    if !fits || parts.values().any(|part| part.len() != size) {
        return None;
    }
    let mut block = join(code, size, &parts)?;
    block.truncate(length as usize);
    (crc32c(&block) == checksum).then(|| block.into())
}

/// Concatenates the data parts, and computes the missing ones from the parity.
fn join(code: Code, size: usize, parts: &BTreeMap<usize, &[u8]>) -> Option<Vec<u8>> {
    let data = usize::from(code.data());
    let mut block = Vec::with_capacity(data * size);
    if parts.range(data..).next().is_none() {
        parts.values().for_each(|part| block.extend_from_slice(part));
        return Some(block);
    }
    let mut decoder = ReedSolomonDecoder::new(data, code.parity().into(), size).ok()?;
    for (&position, part) in parts {
        match position.checked_sub(data) {
            None => decoder.add_original_shard(position, part).ok()?,
            Some(index) => decoder.add_recovery_shard(index, part).ok()?,
        }
    }
    let restored = decoder.decode().ok()?;
    for position in 0..data {
        block.extend_from_slice(
            parts.get(&position).copied().or_else(|| restored.restored_original(position))?,
        );
    }
    Some(block)
}

#[cfg(test)]
mod tests;
