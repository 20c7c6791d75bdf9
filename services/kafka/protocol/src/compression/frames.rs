//! Checks the rules of LZ4's and Zstandard's formats that consumers enforce, and `lz4_flex` and `ruzstd` do
//! not.

use quorate_protocol::codec::Malformed;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::DAMAGED;

const LZ4_MAGIC: u64 = 0x184d_2204;
const LZ4_INDEPENDENT_BLOCKS: u64 = 0x20;
const LZ4_BLOCK_CHECKSUMS: u64 = 0x10;
const LZ4_CONTENT_SIZE: u64 = 0x08;
const LZ4_UNCOMPRESSED: u64 = 1 << 31;

/// The header of a frame with a window of 128 KiB.
const ZSTD_HEADER: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd, 0, 7 << 3];
const ZSTD_SINGLE_SEGMENT: u64 = 0x20;
const ZSTD_RESERVED: u64 = 0x08;
const ZSTD_RLE_BLOCK: u64 = 1;
const ZSTD_COMPRESSED_BLOCK: u64 = 2;

pub(super) fn take<'a>(data: &mut &'a [u8], bytes: usize) -> Result<&'a [u8], Malformed> {
    data.split_off(..bytes).ok_or(DAMAGED)
}

/// Reads a little-endian number of at most eight bytes.
fn number(data: &mut &[u8], bytes: usize) -> Result<u64, Malformed> {
    Ok(take(data, bytes)?.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

fn require(holds: bool) -> Result<(), Malformed> {
    holds.then_some(()).ok_or(DAMAGED)
}

/// Checks that `data` begins with a frame of the current format, whose blocks are independent.
pub(super) fn check_lz4(mut data: &[u8]) -> Result<(), Malformed> {
    let data = &mut data;
    require(number(data, 4)? == LZ4_MAGIC)?;
    let flags = number(data, 1)?;
    if flags & LZ4_INDEPENDENT_BLOCKS == 0 {
        return Err(Malformed("batch: LZ4 with linked blocks, which Java's consumer cannot read"));
    }
    let max_block_bytes = 256 << (2 * (number(data, 1)? >> 4 & 7));
    take(data, if flags & LZ4_CONTENT_SIZE == 0 { 1 } else { 9 })?;
    while let header @ 1.. = number(data, 4)? {
        let block = take(data, (header & !LZ4_UNCOMPRESSED) as usize)?;
        if header & LZ4_UNCOMPRESSED == 0 {
            check_lz4_block(block, max_block_bytes)?;
        }
        take(data, if flags & LZ4_BLOCK_CHECKSUMS == 0 { 0 } else { 4 })?;
    }
    Ok(())
}

/// Checks that five literals follow the last match, and that it starts twelve bytes before `max_bytes`.
fn check_lz4_block(mut block: &[u8], max_bytes: u64) -> Result<(), Malformed> {
    let block = &mut block;
    let mut written = 0;
    loop {
        let token = number(block, 1)?;
        let literals = lz4_length(block, token >> 4)?;
        take(block, literals as usize)?;
        if block.is_empty() {
            return require(written == 0 || literals >= 5);
        }
        require(number(block, 2)? > 0 && written + literals + 12 <= max_bytes)?;
        written += literals + 4 + lz4_length(block, token & 15)?;
    }
}

fn lz4_length(block: &mut &[u8], mut length: u64) -> Result<u64, Malformed> {
    let mut continues = length == 15;
    while continues {
        let more = number(block, 1)?;
        length += more;
        continues = more == 255;
    }
    Ok(length)
}

/// A frame of Zstandard (RFC 8878, section 3.1.1).
pub(super) struct ZstdFrame<'a> {
    pub window_bytes: u64,
    pub content_bytes: Option<u64>,
    flags: u64,
    /// Everything after the header.
    blocks: &'a [u8],
}

impl<'a> ZstdFrame<'a> {
    pub fn parse(mut data: &'a [u8]) -> Result<Self, Malformed> {
        take(&mut data, 4)?;
        let flags = number(&mut data, 1)?;
        let window = (flags & ZSTD_SINGLE_SEGMENT == 0).then(|| number(&mut data, 1)).transpose()?;
        take(&mut data, [0, 1, 2, 4][flags as usize & 3])?;
        let content_bytes = match flags >> 6 {
            0 if window.is_some() => None,
            1 => Some(number(&mut data, 2)? + 256),
            width => Some(number(&mut data, 1 << width)?),
        };
        let window_bytes = window.map(|it| (8 + (it & 7)) << (7 + (it >> 3))).or(content_bytes).unwrap_or(0);
        Ok(ZstdFrame { window_bytes, content_bytes, flags, blocks: data })
    }

    /// Checks the reserved bits, the literals, and that no block is larger than the window.
    pub fn check(&self) -> Result<(), Malformed> {
        let mut data = self.blocks;
        let mut huffman = FrameDecoder::new();
        huffman.init(ZSTD_HEADER).map_err(|_| DAMAGED)?;
        loop {
            let header = number(&mut data, 3)?;
            let kind = header >> 1 & 3;
            let block = take(&mut data, if kind == ZSTD_RLE_BLOCK { 1 } else { header as usize >> 3 })?;
            require(block.len() as u64 <= self.window_bytes)?;
            if kind == ZSTD_COMPRESSED_BLOCK {
                check_zstd_block(block, &mut huffman)?;
            }
            if header & 1 == 1 {
                return require(self.flags & ZSTD_RESERVED == 0);
            }
        }
    }
}

/// Checks a block's literals, and the reserved bits of the compression modes of its sequences.
fn check_zstd_block(mut block: &[u8], huffman: &mut FrameDecoder) -> Result<(), Malformed> {
    let block = &mut block;
    let first = *block.first().ok_or(DAMAGED)?;
    // The first two bits say whether the literals are raw, one repeated byte, or compressed with a new
    // Huffman tree or with the last one.
    let kind = first & 3;
    let formats =
        if kind < 2 { [(1, 3), (2, 4), (1, 3), (3, 4)] } else { [(3, 14), (3, 14), (4, 18), (5, 22)] };
    let (header_bytes, size_shift) = formats[usize::from(first >> 2 & 3)];
    let header = number(block, header_bytes)?;
    let mut literals = take(block, if kind == 1 { 1 } else { (header >> size_shift) as usize })?;
    if kind >= 2 {
        let tree_bytes = match usize::from(*literals.first().ok_or(DAMAGED)?) {
            _ if kind == 3 => 0,
            bytes @ 0..128 => 1 + bytes,
            weights => 1 + (weights - 127).div_ceil(2),
        };
        let mut tree = take(&mut literals, tree_bytes)?;
        let mut count = (header % (1 << size_shift)) >> 4;
        let quarter = count.div_ceil(4);
        // There is one stream, or there are four, after the sizes of the first three.
        let mut sizes = take(&mut literals, if first >> 2 & 3 == 0 { 0 } else { 6 })?;
        require(sizes.is_empty() || count >= 6)?;
        while let Ok(bytes) = number(&mut sizes, 2) {
            check_huffman(huffman, std::mem::take(&mut tree), take(&mut literals, bytes as usize)?, quarter)?;
            count -= quarter;
        }
        check_huffman(huffman, tree, literals, count)?;
    }
    let more_bytes = match number(block, 1)? {
        0..128 => 0,
        128..255 => 1,
        _ => 2,
    };
    take(block, more_bytes)?;
    require(block.first().is_none_or(|modes| modes & 3 == 0))
}

/// Checks that a Huffman stream ends exactly after `count` literals. `ruzstd` checks the ends only if a block
/// has four streams, and counts only their sum. So it is given a block with three empty streams and this one.
fn check_huffman(
    decoder: &mut FrameDecoder,
    tree: &[u8],
    stream: &[u8],
    count: u64,
) -> Result<(), Malformed> {
    const EMPTY_STREAMS: &[u8] = &[1, 0, 1, 0, 1, 0, 1, 1, 1];
    let bytes = (tree.len() + EMPTY_STREAMS.len() + stream.len()) as u64;
    let literals = (bytes << 22 | count << 4 | 0b1110 | u64::from(tree.is_empty())).to_le_bytes();
    let header = ((5 + bytes + 1) << 3 | ZSTD_COMPRESSED_BLOCK << 1).to_le_bytes();
    let block = [&header[..3], &literals[..5], tree, EMPTY_STREAMS, stream, &[0]].concat();
    decoder.decode_blocks(&block[..], BlockDecodingStrategy::UptoBlocks(1)).map_err(|_| DAMAGED)?;
    decoder.collect_to_writer(std::io::sink()).map(drop).map_err(|_| DAMAGED)
}
