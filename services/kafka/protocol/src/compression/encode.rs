//! Compresses records in the forms that Kafka's broker writes.

use std::borrow::Cow;
use std::io::Write;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use quorate_crc::crc32c;
use quorate_pool::panics::contain;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::{XERIAL_MAGIC, decompress_portable};

const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

/// Returns `None` unless the result passes the checks of a producer's batch and yields the same records. The
/// original is then discarded, so a fault of a library would otherwise lose acknowledged records.
pub(crate) fn compress(codec: i16, gzip_level: Option<u32>, records: Cow<'_, [u8]>) -> Option<Vec<u8>> {
    if codec == 0 {
        return Some(records.into_owned());
    }
    let out = contain(|| encode(codec, gzip_level, &records)).ok()??;
    let expected = (records.len(), crc32c(&records));
    drop(records);
    let found = decompress_portable(codec, &out, expected.0).map(|it| (it.len(), crc32c(&it)));
    (found == Ok(expected)).then_some(out)
}

fn encode(codec: i16, gzip_level: Option<u32>, records: &[u8]) -> Option<Vec<u8>> {
    match codec {
        1 => {
            let level = gzip_level.map(flate2::Compression::new).unwrap_or_default();
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level);
            encoder.write_all(records).ok()?;
            encoder.finish().ok()
        }
        2 => {
            let mut out = [XERIAL_MAGIC, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
            let mut encoder = snap::raw::Encoder::new();
            for block in records.chunks(SNAPPY_BLOCK_BYTES) {
                let block = encoder.compress_vec(block).ok()?;
                out.extend((block.len() as u32).to_be_bytes());
                out.extend(block);
            }
            Some(out)
        }
        3 => {
            let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
            let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
            encoder.write_all(records).ok()?;
            encoder.finish().ok()
        }
        4 => Some(compress_to_vec(records, CompressionLevel::Fastest)),
        _ => None,
    }
}
