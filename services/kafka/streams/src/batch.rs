//! The header of a record batch, in Kafka's format 2.
//!
//! Batches are stored as producers send them. A shard reads only the header, and fills in the base offset and
//! the leader epoch. The batch's checksum covers neither, so it stays valid.

use alloc::collections::BTreeMap;
use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::transaction::Aborted;

pub const HEADER_BYTES: usize = 61;

/// The bits of a batch's attributes. `GZIP` is one of the values of `CODEC`.
pub const CODEC: i16 = 0b111;
pub const GZIP: i16 = 1;
pub const APPEND_TIME: i16 = 1 << 3;
pub const TRANSACTIONAL: i16 = 1 << 4;
pub const CONTROL: i16 = 1 << 5;

/// The position of the checksum, which covers all that follows it.
pub const CHECKSUM_AT: Range<usize> = 17..21;

/// The size of a batch's first two fields, its base offset and its length. The length does not include them.
const PREFIX_BYTES: usize = 12;

/// The fields of a batch's header that decide where and whether it is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub base_offset: i64,
    /// The size of the whole batch.
    pub bytes: usize,
    pub attributes: i16,
    /// The offset of the last record minus `base_offset`; never negative.
    pub last_offset_delta: i32,
    pub first_timestamp: i64,
    pub max_timestamp: i64,
    /// The producer's id, which is negative if the producer is not idempotent.
    pub producer: i64,
    pub producer_epoch: i16,
    pub first_sequence: i32,
    pub records: i32,
}

impl Header {
    /// The header of a batch without records and without a producer.
    pub(crate) const EMPTY: Header = Header {
        base_offset: 0,
        bytes: HEADER_BYTES,
        attributes: 0,
        last_offset_delta: 0,
        first_timestamp: -1,
        max_timestamp: -1,
        producer: -1,
        producer_epoch: -1,
        first_sequence: -1,
        records: 0,
    };

    /// Returns true if the producer id is the [tag](crate::outbox::tag) of a transaction with keys.
    pub fn is_tagged(&self) -> bool {
        self.producer < -1
    }

    /// Parses the header of the first batch in `data`. Returns `None` unless `data` holds that whole batch.
    pub fn parse(data: &[u8]) -> Option<Header> {
        let header: &[u8; HEADER_BYTES] = data.first_chunk()?;
        fn field<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
            core::array::from_fn(|index| header[at + index])
        }
        let bytes = usize::try_from(i32::from_be_bytes(field(header, 8))).ok()? + PREFIX_BYTES;
        let parsed = Header {
            base_offset: i64::from_be_bytes(field(header, 0)),
            bytes,
            attributes: i16::from_be_bytes(field(header, 21)),
            last_offset_delta: i32::from_be_bytes(field(header, 23)),
            first_timestamp: i64::from_be_bytes(field(header, 27)),
            max_timestamp: i64::from_be_bytes(field(header, 35)),
            producer: i64::from_be_bytes(field(header, 43)),
            producer_epoch: i16::from_be_bytes(field(header, 51)),
            first_sequence: i32::from_be_bytes(field(header, 53)),
            records: i32::from_be_bytes(field(header, 57)),
        };
        let is_whole = (HEADER_BYTES..=data.len()).contains(&bytes);
        (is_whole && header[16] == 2 && parsed.last_offset_delta >= 0).then_some(parsed)
    }

    /// Returns the offset after the batch's last record.
    pub fn end_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta) + 1)
    }

    /// Returns the sequence number of the last record. Sequence numbers wrap from `i32::MAX` to 0.
    pub fn last_sequence(&self) -> i32 {
        self.first_sequence.wrapping_add(self.last_offset_delta) & i32::MAX
    }

    /// Returns the number of records, not counting a marker.
    pub fn data_records(&self) -> u64 {
        if self.is_control() { 0 } else { self.records.max(0) as u64 }
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Returns true for the marker that ends a transaction. Applications never see its record.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }
}

/// Builds a batch from its header and its encoded records. The size in the header is ignored.
pub fn assemble(header: &Header, records: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + records.len());
    out.put_i64(header.base_offset);
    // The length, leader epoch, format version (2) and checksum. `seal` fills in the length and checksum.
    out.put_slice(&[0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0]);
    out.put_i16(header.attributes);
    out.put_i32(header.last_offset_delta);
    out.put_i64(header.first_timestamp);
    out.put_i64(header.max_timestamp);
    out.put_i64(header.producer);
    out.put_i16(header.producer_epoch);
    out.put_i32(header.first_sequence);
    out.put_i32(header.records);
    out.put_slice(records);
    seal(out)
}

/// Fills in the length and the checksum of a batch.
pub fn seal(mut batch: BytesMut) -> Bytes {
    let length = (batch.len() - PREFIX_BYTES) as u32;
    batch[8..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    let checksum = quorate_kv::crc32c(&batch[CHECKSUM_AT.end..]);
    batch[CHECKSUM_AT].copy_from_slice(&checksum.to_be_bytes());
    batch.freeze()
}

/// Returns a function that tells whether a batch has records of one of these transactions.
pub fn aborted_by(transactions: &[Aborted]) -> impl Fn(&Header) -> bool + use<> {
    let firsts: BTreeMap<(i64, i64), i64> =
        transactions.iter().map(|it| ((it.producer, it.marker_offset), it.first_offset)).collect();
    move |batch| {
        let mut later = firsts.range((batch.producer, batch.base_offset)..=(batch.producer, i64::MAX));
        batch.is_transactional()
            && !batch.is_control()
            && later.next().is_some_and(|(_, first_offset)| *first_offset <= batch.base_offset)
    }
}

/// Splits `data` into its batches. Stops at the first batch that is incomplete or malformed.
pub fn split(mut data: Bytes) -> impl Iterator<Item = (Header, Bytes)> {
    core::iter::from_fn(move || Header::parse(&data).map(|header| (header, data.split_to(header.bytes))))
}

/// Appends a batch to `out`, with this base offset and the leader epoch 0. Clients need leader epochs only to
/// detect truncation. Here only a recovery truncates a partition, and the lost offsets are never reused.
pub(crate) fn place(batch: &[u8], base_offset: i64, out: &mut BytesMut) {
    out.extend_from_slice(&base_offset.to_be_bytes());
    out.extend_from_slice(&batch[8..PREFIX_BYTES]);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&batch[PREFIX_BYTES + 4..]);
}
