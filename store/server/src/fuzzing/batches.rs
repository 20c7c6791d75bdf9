//! Fuzzes the checks and the decompression of Kafka's record batches. The input is one batch. Its length and
//! its checksum are computed here.

use std::io::Write;
use std::pin::pin;
use std::task::{Context, Waker};

use bytes::{Bytes, BytesMut};
use quorate_kafka::oversized;
use quorate_kafka::records::{self, Record};
use quorate_streams::batch::{HEADER_BYTES, Header};
use quorate_streams::settings::{Edit, Settings};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

const NOW_MS: i64 = 1_000_000;

/// The offset in a batch of the attributes byte that holds the compression codec.
const CODEC_AT: usize = 22;

fn settings(name: &str, value: &str) -> Settings {
    let mut settings = Settings::default();
    settings.edit(name, &Edit::Set(value.into()));
    settings
}

/// Returns the number of records in a batch, if all can be read.
fn count(batch: &[u8]) -> Option<i32> {
    let mut count = 0;
    records::for_each(batch, |_| count += 1).ok().map(|()| count)
}

pub fn run(data: &[u8]) {
    _ = records::admit(Bytes::copy_from_slice(data), &Settings::default(), NOW_MS);
    // The parser of oversized requests gets the same bytes. It never waits for a slice.
    _ = pin!(oversized::shrink(data, data.len())).poll(&mut Context::from_waker(Waker::noop()));
    if data.len() < HEADER_BYTES {
        return;
    }
    let batch = records::seal(BytesMut::from(data));
    let readable = count(&batch);
    let compacted = settings("cleanup.policy", "compact");
    let codec = ["uncompressed", "gzip", "snappy", "lz4", "zstd"][data.len() % 5];
    let recompressed = settings("compression.type", codec);
    for settings in
        [Settings::default(), settings("message.timestamp.type", "LogAppendTime"), compacted, recompressed]
    {
        let Ok(admitted) = records::admit(batch.clone(), &settings, NOW_MS) else { continue };
        let header = Header::parse(&admitted).expect("a shard accepts what is admitted");
        assert_eq!(records::seal(BytesMut::from(&admitted[..])), admitted);
        assert_eq!(readable, Some(header.records), "all records of an admitted batch are readable");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let record = |timestamp| Record {
        timestamp,
        key: Some(b"key"),
        value: Some(b"value value value value"),
        headers: vec![(b"name", None)],
        ..Record::default()
    };
    let batch = records::build(&[record(NOW_MS), record(NOW_MS - 1)], Some((7, 0, 0)));
    let (header, plain) = batch.split_at(HEADER_BYTES);

    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(plain).expect("memory");
    let snappy = snap::raw::Encoder::new().compress_vec(plain).expect("memory");
    // Java's Snappy library writes a header, and a length before each block.
    let xerial = [&b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01"[..], &(snappy.len() as u32).to_be_bytes(), &snappy];
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(plain).expect("memory");
    let bodies = [
        (0, plain.to_vec()),
        (1, gzip.finish().expect("memory")),
        (2, xerial.concat()),
        (2, snappy),
        (3, lz4.finish().expect("memory")),
        (4, compress_to_vec(plain, CompressionLevel::Fastest)),
    ];
    let seed = |(codec, body): (u8, Vec<u8>)| {
        let mut batch = BytesMut::from(&[header, &body].concat()[..]);
        batch[CODEC_AT] = codec;
        let batch = records::seal(batch);
        assert_eq!(count(&batch), Some(2), "compression {codec}");
        batch.to_vec()
    };
    bodies.map(seed).into()
}
