//! Decompresses the records of a batch, into a bounded amount of memory.

use std::borrow::Cow;
use std::io::{Read, Write};

use quorate_protocol::codec::Malformed;
use quorate_streams::compaction::Compression;

/// The maximum size of the records of one batch after decompression, and of Zstandard's window.
pub const MAX_OPENED_BYTES: usize = 32 << 20;

const DAMAGED: Malformed = Malformed("batch: its records cannot be decompressed");
const TOO_LARGE: Malformed = Malformed("batch: its records exceed 32 MiB after decompression");

/// The magic bytes of a Java Snappy stream. Two version numbers follow, and then length-prefixed blocks.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

/// Implements Kafka's four compression codecs for use by compaction.
pub struct Codecs;

impl Compression for Codecs {
    fn decompress<'a>(&self, codec: i16, data: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
        decompress(codec, data)
    }

    fn gzip(&self, data: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(data).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
    }
}

/// Decompresses a batch's records. `codec` is the compression type in the batch's attributes; 0 means none.
pub(crate) fn decompress(codec: i16, mut data: &[u8]) -> Result<Cow<'_, [u8]>, Malformed> {
    let mut out = Vec::new();
    match codec {
        0 => return Ok(Cow::Borrowed(data)),
        1 => read_into(flate2::read::MultiGzDecoder::new(data), &mut out)?,
        2 => match data.strip_prefix(XERIAL_MAGIC) {
            Some(stream) => xerial(stream.get(8..).ok_or(DAMAGED)?, &mut out)?,
            None => snappy(data, &mut out)?,
        },
        3 => read_into(lz4_flex::frame::FrameDecoder::new(data), &mut out)?,
        4 => {
            while !data.is_empty() {
                zstd_frame(&mut data, &mut out)?;
            }
        }
        _ => return Err(Malformed("batch: unknown compression")),
    }
    Ok(Cow::Owned(out))
}

fn read_into(decoder: impl Read, out: &mut Vec<u8>) -> Result<(), Malformed> {
    decoder.take((MAX_OPENED_BYTES + 1 - out.len()) as u64).read_to_end(out).map_err(|_| DAMAGED)?;
    if out.len() > MAX_OPENED_BYTES { Err(TOO_LARGE) } else { Ok(()) }
}

fn xerial(mut blocks: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    while let Some((length, rest)) = blocks.split_first_chunk() {
        let (block, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(DAMAGED)?;
        snappy(block, out)?;
        blocks = rest;
    }
    Ok(())
}

fn snappy(block: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    let start = out.len();
    let length = snap::raw::decompress_len(block).map_err(|_| DAMAGED)?;
    if length > MAX_OPENED_BYTES - start {
        return Err(TOO_LARGE);
    }
    out.resize(start + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..]).map(drop).map_err(|_| DAMAGED)
}

fn zstd_frame(data: &mut &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    let decoder = ruzstd::decoding::StreamingDecoder::new_with_max_window_size(data, MAX_OPENED_BYTES as u64);
    read_into(decoder.map_err(|_| DAMAGED)?, out)
}
