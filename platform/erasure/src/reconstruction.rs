//! Computes missing data parts as linear combinations of the parts that are present.
//!
//! The library's own decoder is built for thousands of fragments. Each call transforms all 65,536 elements of
//! the field, and then every part several times. With at most eight parts, it is much cheaper to invert the
//! code's matrix. That matrix comes from the library's encoder, and the arithmetic from its engine.

use alloc::vec;
use alloc::vec::Vec;

use reed_solomon_simd::ReedSolomonEncoder;
use reed_solomon_simd::engine::{DefaultEngine, Engine, GF_MODULUS, GfElement, tables, utils};

use crate::{ALIGNMENT_BYTES, Code};

/// 32 elements of GF(2^16) in the library's layout: their low bytes, and then their high bytes.
type Chunk = [u8; ALIGNMENT_BYTES];

const CHUNK_ELEMENTS: usize = ALIGNMENT_BYTES / 2;

/// Parts are combined this many chunks at a time, which fit into the processor's first cache.
const TILE_CHUNKS: usize = 128;

/// Returns the logarithm of a chunk's element, or `None` if the element is 0.
fn logarithm(chunk: &Chunk, at: usize) -> Option<GfElement> {
    let element = GfElement::from_le_bytes([chunk[at], chunk[CHUNK_ELEMENTS + at]]);
    (element != 0).then(|| tables::get_exp_log().log[usize::from(element)])
}

fn with_one_at(mut chunk: Chunk, at: usize) -> Chunk {
    [chunk[at], chunk[CHUNK_ELEMENTS + at]] = tables::get_exp_log().exp[0].to_le_bytes();
    chunk
}

/// Returns the generator matrix: for each position, the factors of the data parts in it.
fn generator(code: Code) -> Option<Vec<Chunk>> {
    let data = usize::from(code.data());
    let mut rows = Vec::from_iter((0..data).map(|at| with_one_at([0; ALIGNMENT_BYTES], at)));
    let mut encoder = ReedSolomonEncoder::new(data, code.parity().into(), ALIGNMENT_BYTES).ok()?;
    rows.iter().try_for_each(|row| encoder.add_original_shard(row)).ok()?;
    rows.extend(encoder.encode().ok()?.recovery_iter().flat_map(|row| row.as_chunks().0));
    Some(rows)
}

pub struct Reconstruction {
    engine: DefaultEngine,
    /// A row for each data part. Its elements `k..2k` are the factors of the present parts.
    rows: Vec<Chunk>,
}

impl Reconstruction {
    /// Inverts the rows of `k` distinct positions, by Gauss-Jordan elimination.
    pub fn new(code: Code, positions: impl Iterator<Item = u8>) -> Option<Self> {
        let engine = DefaultEngine::new();
        let generator = generator(code)?;
        let data = usize::from(code.data());
        let augmented = |(position, at)| with_one_at(generator[usize::from(position)], at);
        let mut rows = Vec::from_iter(positions.zip(data..).map(augmented));
        for column in 0..data {
            let (pivot, factor) =
                (column..data).find_map(|row| Some((row, logarithm(&rows[row], column)?)))?;
            rows.swap(column, pivot);
            engine.mul(&mut rows[column..=column], GF_MODULUS - factor);
            for row in (0..data).filter(|row| *row != column) {
                let Some(factor) = logarithm(&rows[row], column) else { continue };
                let mut multiple = [rows[column]];
                engine.mul(&mut multiple, factor);
                utils::xor(&mut rows[row..=row], &multiple);
            }
        }
        Some(Reconstruction { engine, rows })
    }

    /// Computes a data part. `parts` have equal, aligned sizes, and the order of the positions given to
    /// `new`.
    pub fn part(&self, position: u8, parts: &[&[u8]]) -> Vec<u8> {
        let mut sum = vec![0; parts[0].len()];
        let mut product = Vec::new();
        for (tile, start) in sum.as_chunks_mut().0.chunks_mut(TILE_CHUNKS).zip((0..).step_by(TILE_CHUNKS)) {
            for (part, at) in parts.iter().zip(parts.len()..) {
                let Some(factor) = logarithm(&self.rows[usize::from(position)], at) else { continue };
                product.clear();
                product.extend_from_slice(&part.as_chunks().0[start..][..tile.len()]);
                self.engine.mul(&mut product, factor);
                utils::xor(tile, &product);
            }
        }
        sum
    }
}
