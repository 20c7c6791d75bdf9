//! Decompression with each codec, and its bound.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use quorate_kafka::Code;
use quorate_kafka::records::{self, MAX_OPENED_BYTES};
use quorate_protocol::Random;
use quorate_streams::batch::HEADER_BYTES;

use crate::common::*;

const GZIP: u8 = 1;
const SNAPPY: u8 = 2;
const LZ4: u8 = 3;
const ZSTD: u8 = 4;

const MIB: usize = 1 << 20;

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

fn snappy(data: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(data).unwrap()
}

/// Returns a stream as Java's Snappy library writes it.
fn xerial(blocks: &[Vec<u8>]) -> Vec<u8> {
    let mut stream = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for block in blocks {
        stream.extend((block.len() as u32).to_be_bytes());
        stream.extend(block);
    }
    stream
}

fn lz4(data: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

fn zstd(data: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(data, ruzstd::encoding::CompressionLevel::Fastest)
}

/// Returns a Zstandard frame that decompresses to zeros, with a window of 2^`window_log` bytes. Each block of
/// 4 bytes expands to 128 KiB.
fn zstd_zeros(window_log: u8, bytes: usize) -> Vec<u8> {
    let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3];
    frame.extend([2, 0, 0x10, 0].repeat(bytes >> 17));
    frame.extend([1, 0, 0]);
    frame
}

/// Returns the sample batch with this data in place of its records.
fn compressed(codec: u8, data: &[u8]) -> Bytes {
    let mut batch = BytesMut::from(&batch()[..HEADER_BYTES]);
    batch[ATTRIBUTES_AT + 1] = codec;
    batch.extend_from_slice(data);
    records::seal(batch)
}

/// Returns the sample batch's records compressed in each way that clients use, each with its codec number.
fn forms() -> Vec<(u8, Vec<u8>)> {
    let data = batch().slice(HEADER_BYTES..);
    let (first, second) = data.split_at(100);
    vec![
        (GZIP, gzip(&data)),
        (GZIP, [gzip(first), gzip(second)].concat()),
        (SNAPPY, snappy(&data)),
        (SNAPPY, xerial(&[snappy(first), snappy(second)])),
        (LZ4, lz4(&data)),
        (ZSTD, zstd(&data)),
        (ZSTD, [zstd(first), zstd(second)].concat()),
    ]
}

fn failure(codec: u8, data: &[u8]) -> &'static str {
    records::for_each(&compressed(codec, data), |_| {}).unwrap_err().0
}

#[test]
fn each_codec_gives_the_records_back() {
    let compacted = settings(&[("cleanup.policy", "compact")]);
    for (codec, data) in forms() {
        let batch = compressed(codec, &data);
        let mut expected = samples().into_iter();
        records::for_each(&batch, |record| assert_eq!(Some(record), expected.next())).unwrap();
        assert_eq!(expected.next(), None);
        assert_eq!(records::admit(batch.clone(), &compacted, NOW_MS), Ok(batch));
        assert!(failure(codec, &data[..data.len() / 2]).contains("decompressed"), "codec {codec}");
    }
}

#[test]
fn the_records_of_a_compressed_batch_are_checked() {
    let fewer = records::build(&samples()[..2], None).slice(HEADER_BYTES..);
    for data in [b"garbage".to_vec(), gzip(&fewer)] {
        let refusal = records::admit(compressed(GZIP, &data), &settings(&[]), NOW_MS).unwrap_err();
        assert_eq!(refusal.code, Code::INVALID_RECORD);
    }
}

#[test]
fn small_inputs_that_claim_or_expand_to_huge_sizes_are_refused() {
    let zeros = vec![0; MAX_OPENED_BYTES + 1];
    let count = MAX_OPENED_BYTES / MIB + 1;
    let huge = [
        (GZIP, gzip(&zeros[..MIB]).repeat(count)),
        (SNAPPY, vec![0xff, 0xff, 0xff, 0xff, 0x0f]),
        (SNAPPY, xerial(&vec![snappy(&zeros[..MIB]); count])),
        (LZ4, lz4(&zeros)),
        (ZSTD, zstd_zeros(17, 1 << 30)),
        (ZSTD, zstd_zeros(17, MIB).repeat(count)),
    ];
    for (codec, data) in huge {
        assert!(failure(codec, &data).contains("exceed 32 MiB"), "codec {codec}");
    }
    // Data of exactly the maximum size is decompressed. It is refused only because zeros are not valid
    // records.
    assert_eq!(failure(ZSTD, &zstd_zeros(17, MAX_OPENED_BYTES)), "record");
    assert!(failure(ZSTD, &zstd_zeros(26, MIB)).contains("cannot be decompressed"));
}

#[test]
fn damaged_compressed_data_causes_no_panic() {
    let random = &mut Random::new(1);
    for (codec, data) in forms() {
        let read =
            |_: &u32| records::for_each(&compressed(codec, &mutated(&data, 0, random)), |_| {}).is_err();
        assert!((0..1_000).filter(read).count() > 300, "codec {codec}");
    }
}
