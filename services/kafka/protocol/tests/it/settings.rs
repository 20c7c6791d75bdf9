//! The settings of a topic that apply to a producer's batch.

use quorate_kafka::Code;
use quorate_kafka::records::admit;
use quorate_streams::batch::Header;

use crate::common::{NOW_MS, batch, settings};

#[test]
fn a_batch_gets_the_codec_of_its_topic_and_keeps_all_else() {
    let mut stored = batch();
    for (name, codec) in
        [("gzip", 1), ("snappy", 2), ("lz4", 3), ("zstd", 4), ("producer", 4), ("uncompressed", 0)]
    {
        stored = admit(stored, &settings(&[("compression.type", name)]), NOW_MS).unwrap();
        assert_eq!(Header::parse(&stored).unwrap().attributes, codec);
    }
    assert_eq!(stored, batch());
}

#[test]
fn sizes_are_checked_after_decompression() {
    let small = admit(batch(), &settings(&[("compression.type", "gzip")]), NOW_MS).unwrap();
    for (name, code) in [
        ("max.message.bytes", Code::MESSAGE_TOO_LARGE),
        ("max.decompressed.message.bytes", Code::INVALID_RECORD),
    ] {
        let settings = settings(&[("compression.type", "uncompressed"), (name, "200")]);
        let refusal = admit(small.clone(), &settings, NOW_MS).unwrap_err();
        assert!(refusal.code == code && refusal.message.contains(name), "{refusal:?}");
    }
}
