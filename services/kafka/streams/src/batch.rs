//! The header of a record batch, in Kafka's format 2.
//!
//! Batches are stored as producers send them. A shard reads only the header, and fills in the base offset and
//! the leader epoch. The batch's checksum covers neither, so it stays valid.

use bytes::{Bytes, BytesMut};

pub const HEADER_BYTES: usize = 61;

/// The size of the base offset and the length, which the length does not count.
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
    /// Negative if the producer is not idempotent.
    pub producer: i64,
    pub producer_epoch: i16,
    pub first_sequence: i32,
    pub records: i32,
}

impl Header {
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
}

/// Splits `data` into its batches. Stops at the first batch that is incomplete or malformed.
pub fn split(mut data: Bytes) -> impl Iterator<Item = (Header, Bytes)> {
    core::iter::from_fn(move || Header::parse(&data).map(|header| (header, data.split_to(header.bytes))))
}

/// Appends a batch to `out`, with this base offset and the leader epoch 0. Clients use the leader epoch to
/// detect truncation, and a partition is never truncated.
pub(crate) fn place(batch: &[u8], base_offset: i64, out: &mut BytesMut) {
    out.extend_from_slice(&base_offset.to_be_bytes());
    out.extend_from_slice(&batch[8..PREFIX_BYTES]);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&batch[PREFIX_BYTES + 4..]);
}
