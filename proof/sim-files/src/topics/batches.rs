//! Encodes the record batches of the simulated producers, and decodes fetched batches as Kafka's consumers
//! do.
//!
//! Each record has one header, which identifies the record in the history. The record's value cannot serve
//! for that, since a tombstone has no value.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use quorate_checker::topics::{Fetch, Record};
use quorate_protocol::codec::Malformed;
use quorate_streams::batch::{HEADER_BYTES, Header};
use quorate_streams::compaction::Compression;
use quorate_streams::record::{self, Sequence};
use quorate_streams::{Fetched, Read};

/// The maximum size of a record. The limit also covers the control record in a commit or abort marker.
pub const RECORD_BYTES: usize = 20;

/// A stand-in for the compression codecs: the simulated producers compress nothing.
pub struct Uncompressed;

impl Compression for Uncompressed {
    fn decompress<'a>(&self, codec: i16, data: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
        if codec == 0 { Ok(data.into()) } else { Err(Malformed("batch: compressed")) }
    }

    fn gzip(&self, _: &[u8]) -> Vec<u8> {
        unreachable!("only the rest of a compressed batch is compressed")
    }
}

/// Encodes these records as one batch. Either all of them belong to the same transaction, or none is
/// transactional.
pub fn encode(sequence: Sequence, records: &[Record], timestamp_ms: u64) -> Bytes {
    let fields = |record: &Record| {
        let numbers = [record.sequence, record.transaction.unwrap_or(0)].map(|it| (it as u32).to_be_bytes());
        ([record.key as u8], [&[record.producer as u8], numbers.as_flattened()].concat())
    };
    let fields = Vec::from_iter(records.iter().map(fields));
    let real = Vec::from_iter(records.iter().zip(&fields).map(|(record, (key, identity))| record::Record {
        timestamp: timestamp_ms as i64,
        key: Some(key),
        value: (!record.is_tombstone).then_some(b"v"),
        headers: vec![(b"", Some(identity))],
        ..record::Record::default()
    }));
    match records[0].transaction {
        Some(_) => record::build_transactional(&real, sequence),
        None => record::build(&real, Some(sequence)),
    }
}

fn decode(real: &record::Record<'_>) -> Option<Record> {
    let mut identity = real.headers.first()?.1?;
    Some(Record {
        producer: identity.try_get_u8().ok()?.into(),
        sequence: identity.try_get_u32().ok()?.into(),
        transaction: Some(identity.try_get_u32().ok()?.into()).filter(|id| *id != 0),
        key: (*real.key?.first()?).into(),
        is_tombstone: real.value.is_none(),
    })
}

/// Decodes a fetch response into the records that a consumer delivers to its application. Drops the batches
/// of each aborted transaction: its producer's batches from the transaction's first offset up to the next
/// marker.
pub fn consume(read: Read, Fetched { batches, mut aborted, .. }: Fetched) -> Fetch {
    let offset = read.offset as u64;
    let mut fetch = Fetch { offsets: offset..offset, records: Vec::new(), is_committed: read.is_committed };
    let mut aborting = BTreeSet::new();
    for batch in batches {
        let header = Header::parse(&batch).expect("a fetch returns whole batches");
        let begun = aborted.extract_if(.., |it| it.first_offset < header.end_offset());
        aborting.extend(begun.map(|it| it.producer));
        if header.is_control() {
            aborting.remove(&header.producer);
        } else if !(header.is_transactional() && aborting.contains(&header.producer)) {
            let deliver = |real: record::Record<'_>, _| {
                fetch
                    .records
                    .push((real.offset as u64, decode(&real).expect("a client has built the record")));
            };
            record::for_each(&header, &batch[HEADER_BYTES..], deliver).expect("the records are well-formed");
        }
        fetch.offsets.end = header.end_offset() as u64;
    }
    fetch
}
