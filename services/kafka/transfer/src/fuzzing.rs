//! The fuzz target for what a follower reads: properties, the source's answers, batches and cursors.

use bytes::{Bytes, BytesMut};
use quorate_kafka::messages::{describe_configs, fetch, list_groups, list_offsets, metadata, offset_fetch};
use quorate_kafka::wire::Reader;
use quorate_streams::batch;
use quorate_streams::record::{Record, build};

use crate::partition::{Cursor, Partition};
use crate::{properties, topic};

pub fn run(data: &[u8]) {
    _ = properties::parse(&String::from_utf8_lossy(data));
    let data = Bytes::copy_from_slice(data);
    // The first byte belongs to the correlation id, which decoding does not use.
    let version = i16::from(data.first().map_or(0, |byte| byte % 14));
    _ = Reader::response::<metadata::Request>(data.clone(), version);
    _ = Reader::response::<fetch::Request>(data.clone(), version);
    _ = Reader::response::<list_offsets::Request>(data.clone(), version);
    _ = Reader::response::<list_groups::Request>(data.clone(), version);
    _ = Reader::response::<offset_fetch::Request>(data.clone(), version);
    if let Ok((_, answer)) = Reader::response::<describe_configs::Request>(data.clone(), version) {
        answer.results.iter().for_each(|it| drop(topic::settings(&it.configs)));
    }
    let cursor = Cursor::decode(data.clone()).unwrap_or_default();
    let mut partition = Partition { cursor, tombstones_ms: Some(1), ..Partition::default() };
    let sealed = batch::split(data.clone()).map(|(_, it)| batch::seal(BytesMut::from(&it[..])));
    for (fetched, now_ms) in sealed.chain([data]).zip(0..) {
        partition.is_verified = now_ms % 2 == 0;
        if let Ok(Some(step)) = partition.plan(fetched, now_ms) {
            assert!(step.cursor.end_offset >= partition.cursor.end_offset, "a copy never shrinks");
            partition.advance(step.cursor);
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let properties = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.ca.location=ca\n\
        sasl.jaas.config=Module required \\\n username=\"a\" password='\\u0062';";
    vec![properties.into(), build(&[Record::default()], None).repeat(3), Cursor::default().encode().into()]
}
