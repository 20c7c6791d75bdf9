//! Encodes and decodes the batches of the simulated clients. The header is Kafka's. A shard reads nothing
//! else, so the records have a simple format of their own, and the checksum is left out.

use bytes::{Buf, BufMut, Bytes};
use quorate_checker::topics::Record;
use quorate_streams::batch::{HEADER_BYTES, Header};

pub const RECORD_BYTES: usize = 6;

/// Returns the batch that the producer with the id `producer` sends for these consecutive records.
pub fn encode(producer: i64, records: &[Record], timestamp_ms: u64) -> Bytes {
    let count = records.len() as i32;
    let mut out = Vec::new();
    out.put_i64(0);
    // The length counts neither the base offset nor itself.
    out.put_u32((HEADER_BYTES - 12 + records.len() * RECORD_BYTES) as u32);
    // The leader epoch, the format, the checksum and the attributes.
    out.put_i32(-1);
    out.put_slice(&[2, 0, 0, 0, 0, 0, 0]);
    out.put_i32(count - 1);
    out.put_u64(timestamp_ms);
    out.put_u64(timestamp_ms);
    out.put_i64(producer);
    // The producer's epoch.
    out.put_i16(0);
    out.put_i32(records[0].sequence as i32);
    out.put_i32(count);
    for record in records {
        out.put_u8(record.producer as u8);
        out.put_u32(record.sequence as u32);
        out.put_u8(record.key as u8);
    }
    out.into()
}

/// Returns the records of a fetched batch, each with its offset.
pub fn decode(batch: &Bytes) -> impl Iterator<Item = (u64, Record)> {
    let header = Header::parse(batch).expect("a fetch returns whole batches");
    let record = |mut bytes: &[u8]| Record {
        producer: bytes.get_u8().into(),
        sequence: bytes.get_u32().into(),
        key: bytes.get_u8().into(),
    };
    (header.base_offset as u64..).zip(batch[HEADER_BYTES..].chunks_exact(RECORD_BYTES).map(record))
}
