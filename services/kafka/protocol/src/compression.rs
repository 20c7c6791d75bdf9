//! Decompresses the records of a batch, into a bounded amount of memory.
//!
//! A new batch must also be readable by the decoders of Java's client and of librdkafka, which accept less
//! than the libraries used here. Stored batches are read without these checks, since release 0.4 made none.

mod encode;
mod frames;

use std::borrow::Cow;
use std::io::{Read, Write};

use quorate_protocol::codec::Malformed;
use quorate_streams::compaction::Compression;
use ruzstd::decoding::BlockDecodingStrategy::{UptoBlocks, UptoBytes};
use ruzstd::decoding::FrameDecoder;

pub(crate) use encode::compress;
use frames::{ZstdFrame, take};

/// The maximum size of the records of one batch after decompression.
pub const MAX_OPENED_BYTES: usize = 32 << 20;

/// The window of Zstandard's highest level, and the largest that Java's consumer accepts.
const MAX_ZSTD_WINDOW_BYTES: u64 = 128 << 20;

const GZIP_WINDOW_BYTES: usize = 32 << 10;

const DAMAGED: Malformed = Malformed("batch: its records cannot be decompressed");
const TRAILING: Malformed = Malformed("batch: more data follows its first compressed stream");
pub(crate) const TOO_LARGE: Malformed = Malformed("batch: its records exceed 32 MiB after decompression");

/// The magic bytes of a Java Snappy stream. Two version numbers follow, and then length-prefixed blocks.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

/// Implements Kafka's four compression codecs for use by compaction.
pub struct Codecs;

impl Compression for Codecs {
    fn decompress<'a>(&self, codec: i16, data: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
        decompress(codec, data)
    }

    fn compress(&self, codec: i16, data: &[u8]) -> Option<Vec<u8>> {
        compress(codec, None, Cow::Borrowed(data))
    }

    fn gzip(&self, data: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(data).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
    }
}

/// Decompresses a stored batch's records. `codec` is the compression type in its attributes; 0 means none.
pub(crate) fn decompress(codec: i16, data: &[u8]) -> Result<Cow<'_, [u8]>, Malformed> {
    Decoder { out: Vec::new(), max_bytes: MAX_OPENED_BYTES, is_strict: false }.run(codec, data)
}

/// Decompresses a new batch's records, and fails unless all consumers can do so too.
pub(crate) fn decompress_portable(
    codec: i16,
    data: &[u8],
    max_bytes: usize,
) -> Result<Cow<'_, [u8]>, Malformed> {
    Decoder { out: Vec::new(), max_bytes, is_strict: true }.run(codec, data)
}

struct Decoder {
    out: Vec<u8>,
    max_bytes: usize,
    is_strict: bool,
}

impl Decoder {
    fn run(mut self, codec: i16, mut data: &[u8]) -> Result<Cow<'_, [u8]>, Malformed> {
        let rest = &mut data;
        match codec {
            0 => return Ok(Cow::Borrowed(data)),
            1 if self.is_strict => self.gzip_member(rest)?,
            1 => self.read(flate2::bufread::MultiGzDecoder::new(rest))?,
            2 if rest.starts_with(XERIAL_MAGIC) => self.xerial(rest)?,
            2 => self.snappy(std::mem::take(rest))?,
            3 => {
                if self.is_strict {
                    frames::check_lz4(rest)?;
                }
                self.read(lz4_flex::frame::FrameDecoder::new(rest))?;
            }
            4 => {
                while !rest.is_empty() {
                    self.zstd_frame(rest)?;
                }
            }
            _ => return Err(Malformed("batch: unknown compression")),
        }
        if self.is_strict && !data.is_empty() { Err(TRAILING) } else { Ok(Cow::Owned(self.out)) }
    }

    fn room(&self) -> usize {
        self.max_bytes - self.out.len()
    }

    fn read(&mut self, decoder: impl Read) -> Result<(), Malformed> {
        decoder.take(self.room() as u64 + 1).read_to_end(&mut self.out).map_err(|_| DAMAGED)?;
        if self.out.len() > self.max_bytes { Err(TOO_LARGE) } else { Ok(()) }
    }

    fn gzip_member(&mut self, data: &mut &[u8]) -> Result<(), Malformed> {
        let decoder = flate2::bufread::GzDecoder::new(data);
        let deflated: &[u8] = decoder.get_ref();
        self.read(decoder)?;
        // As a stream, some releases of the library take a match before the start of the output for zeros.
        // In one call, none does.
        let mut window = vec![0; self.out.len().min(GZIP_WINDOW_BYTES)];
        let result =
            flate2::Decompress::new(false).decompress(deflated, &mut window, flate2::FlushDecompress::Finish);
        result.map(drop).map_err(|_| DAMAGED)
    }

    fn xerial(&mut self, data: &mut &[u8]) -> Result<(), Malformed> {
        let versions = &take(data, XERIAL_MAGIC.len() + 8)?[XERIAL_MAGIC.len()..];
        if self.is_strict && versions.first_chunk().is_some_and(|version| i32::from_be_bytes(*version) < 1) {
            return Err(DAMAGED);
        }
        while let Some((length, rest)) = data.split_first_chunk() {
            *data = rest;
            self.snappy(take(data, u32::from_be_bytes(*length) as usize)?)?;
        }
        Ok(())
    }

    fn snappy(&mut self, block: &[u8]) -> Result<(), Malformed> {
        // The block begins with its length, as a varint of at most five bytes.
        if self.is_strict && block.iter().take(5).all(|byte| byte & 0x80 != 0) {
            return Err(DAMAGED);
        }
        let start = self.out.len();
        let length = snap::raw::decompress_len(block).map_err(|_| DAMAGED)?;
        if self.is_strict && length == 0 {
            return Err(DAMAGED);
        }
        if length > self.room() {
            return Err(TOO_LARGE);
        }
        self.out.resize(start + length, 0);
        snap::raw::Decoder::new().decompress(block, &mut self.out[start..]).map(drop).map_err(|_| DAMAGED)
    }

    fn zstd_frame(&mut self, data: &mut &[u8]) -> Result<(), Malformed> {
        let frame = ZstdFrame::parse(data)?;
        let start = self.out.len();
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(MAX_ZSTD_WINDOW_BYTES);
        decoder.init(&mut *data).map_err(|_| DAMAGED)?;
        // The decoder holds back a window of output, and allocates it only as it fills.
        let is_held_back = frame.window_bytes > self.room() as u64;
        while !decoder.is_finished() {
            let step = if is_held_back { UptoBytes(self.room() + 1) } else { UptoBlocks(1) };
            if !decoder.decode_blocks(&mut *data, step).map_err(|_| DAMAGED)? && is_held_back {
                return Err(TOO_LARGE);
            }
            self.read(&mut decoder)?;
        }
        let is_sound = || {
            frame.content_bytes.is_none_or(|bytes| bytes == (self.out.len() - start) as u64)
                && decoder
                    .get_checksum_from_data()
                    .is_none_or(|sum| Some(sum) == decoder.get_calculated_checksum())
                && frame.check().is_ok()
        };
        if self.is_strict && !is_sound() { Err(DAMAGED) } else { Ok(()) }
    }
}
