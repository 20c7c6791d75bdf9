//! Decompression with each codec, and its bound.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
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
    let mut encoder = FrameEncoder::new(Vec::new());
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

/// Returns a Zstandard frame with this header, and one uncompressed block.
fn zstd_raw(header: &[u8], data: &[u8]) -> Vec<u8> {
    [&[0x28, 0xb5, 0x2f, 0xfd], header, &(data.len() << 3 | 1).to_le_bytes()[..3], data].concat()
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
        (SNAPPY, snappy(&data)),
        (SNAPPY, xerial(&[snappy(first), snappy(second)])),
        (LZ4, lz4(&data)),
        (ZSTD, zstd(&data)),
        (ZSTD, [zstd(first), zstd(second)].concat()),
        // The windows of the levels 21 and 22.
        (ZSTD, zstd_raw(&[0, 16 << 3], &data)),
        (ZSTD, zstd_raw(&[0, 17 << 3], &data)),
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
fn what_a_consumer_cannot_read_is_refused_but_stays_readable_if_it_is_stored() {
    let data = batch().slice(HEADER_BYTES..);
    let (first, second) = data.split_at(100);
    let linked = FrameInfo::new().block_mode(BlockMode::Linked);
    let mut linked = FrameEncoder::with_frame_info(linked, Vec::new());
    linked.write_all(&data).unwrap();
    let block = lz4_flex::block::compress(&data);
    let legacy = [&[2, 0x21, 0x4c, 0x18], &(block.len() as u32).to_le_bytes(), &block[..]].concat();
    let mut version_0 = xerial(&[snappy(&data)]);
    version_0[11] = 0;
    // Replaces the first record's length, attributes, timestamp, offset and length of the key.
    let empty = records::build(&vec![records::Record::default(); samples().len()], None);
    let beginning_with = |fields: &[u8]| gzip(&[fields, &empty[HEADER_BYTES + 5..]].concat());
    let cases = [
        ("a key of length -2", GZIP, beginning_with(&[12, 0, 0, 0, 3])),
        ("a length in six bytes", GZIP, beginning_with(&[140, 128, 128, 128, 128, 0, 0, 0, 0, 1])),
        ("two members", GZIP, [gzip(first), gzip(second)].concat()),
        ("trailing bytes", SNAPPY, [xerial(&[snappy(&data)]), vec![0]].concat()),
        ("an empty block", SNAPPY, xerial(&[snappy(&data), snappy(&[])])),
        ("version 0", SNAPPY, version_0),
        ("linked blocks", LZ4, linked.finish().unwrap()),
        ("the legacy format", LZ4, legacy),
        ("trailing bytes", LZ4, [lz4(&data), vec![0]].concat()),
        ("a wrong checksum", ZSTD, [zstd_raw(&[4, 0x50], &data), vec![0; 4]].concat()),
        ("a wrong size", ZSTD, zstd_raw(&[0x80, 0x50, 0, 0, 1, 0], &data)),
        ("the reserved bit", ZSTD, zstd_raw(&[8, 0x50], &data)),
    ];
    for (what, codec, data) in cases {
        let batch = compressed(codec, &data);
        assert_eq!(records::for_each(&batch, |_| {}), Ok(()), "codec {codec} with {what}");
        let code = records::admit(batch, &settings(&[]), NOW_MS).err().map(|refusal| refusal.code);
        assert_eq!(code, Some(Code::INVALID_RECORD), "codec {codec} with {what}");
    }
}

#[test]
fn blocks_that_begin_or_end_wrongly_are_refused() {
    // Three zeros, as a match at distance 1 with nothing before it.
    let sound = gzip(&[0; 3]);
    let early = [&sound[..10], &[3, 2, 0], &sound[sound.len() - 8..]].concat();
    // A literal, a match, and only one more literal.
    let late =
        [&b"\x04\x22\x4d\x18\x60\x40\x82"[..], &[6, 0, 0, 0, 0x10, 0, 1, 0, 0x10, 0], &[0; 4]].concat();
    // A Huffman stream with only the first of its literal's two bits.
    let short = vec![0x28, 0xb5, 0x2f, 0xfd, 0, 0, 7 << 3 | 5, 0, 0, 0x12, 0xc0, 0, 129, 0x11, 0b10, 0];
    for (codec, data) in [(GZIP, early), (LZ4, late), (ZSTD, short)] {
        // Only the library of gzip finds the fault by itself.
        assert_eq!(failure(codec, &data) == "record", codec != GZIP, "codec {codec}");
        let refusal = records::admit(compressed(codec, &data), &settings(&[]), NOW_MS).unwrap_err();
        assert!(refusal.message.contains("cannot be decompressed"), "codec {codec}: {refusal:?}");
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
        (ZSTD, zstd_zeros(27, 1 << 30)),
        (ZSTD, zstd_zeros(17, MIB).repeat(count)),
    ];
    for (codec, data) in huge {
        assert!(failure(codec, &data).contains("exceed 32 MiB"), "codec {codec}");
    }
    // Data of exactly the maximum size is decompressed. It is refused only because zeros are not valid
    // records.
    assert_eq!(failure(ZSTD, &zstd_zeros(17, MAX_OPENED_BYTES)), "record");
    assert!(failure(ZSTD, &zstd_zeros(28, MIB)).contains("cannot be decompressed"));
}

#[test]
fn damaged_compressed_data_causes_no_panic() {
    let random = &mut Random::new(1);
    for (codec, data) in forms() {
        let read = |_: &u32| {
            let batch = compressed(codec, &mutated(&data, 0, random));
            _ = records::admit(batch.clone(), &settings(&[]), NOW_MS);
            records::for_each(&batch, |_| {}).is_err()
        };
        assert!((0..1_000).filter(read).count() > 300, "codec {codec}");
    }
}
