//! The records in a batch: reads them, and builds batches. Compression is left to the host.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::codec::Malformed;

use crate::batch::{self, APPEND_TIME, CONTROL, HEADER_BYTES, Header, TRANSACTIONAL};
use crate::transaction::Producer;

pub const NO_TIMESTAMP: i64 = -1;

const BAD_RECORD: Malformed = Malformed("record");

/// The maximum number of headers of one record that are returned. Further headers are only checked.
const MAX_HEADERS: usize = 10_000;

/// The keys of the records in transaction markers: a version, and the type of the marker.
const ABORT_KEY: [u8; 4] = [0, 0, 0, 0];
const COMMIT_KEY: [u8; 4] = [0, 0, 0, 1];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    /// `None` makes the record a tombstone.
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

/// The id and the epoch of an idempotent producer, and the sequence number of a batch's first record.
pub type Sequence = (i64, i16, i32);

/// Takes an unsigned variable-length integer from the front of `input`.
pub fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

pub fn put_varint(mut value: u64, out: &mut BytesMut) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Calls `visit` for each record of a batch, with the bytes that encode it. `opened` is what follows the
/// batch's header, after decompression.
///
/// # Errors
/// Fails if a record is malformed, or if their number is not that in the header.
pub fn for_each<'a>(
    header: &Header,
    opened: &'a [u8],
    visit: impl FnMut(Record<'a>, &'a [u8]),
) -> Result<(), Malformed> {
    visit_all::<false>(header, opened, visit)
}

/// Like [`for_each`], for a batch that is not stored yet.
///
/// # Errors
/// Also fails for a length below -1, which stops librdkafka, and for a 32-bit number in more than five bytes,
/// which stops Java's consumer.
pub fn for_each_portable<'a>(
    header: &Header,
    opened: &'a [u8],
    visit: impl FnMut(Record<'a>, &'a [u8]),
) -> Result<(), Malformed> {
    visit_all::<true>(header, opened, visit)
}

fn visit_all<'a, const IS_STRICT: bool>(
    header: &Header,
    mut opened: &'a [u8],
    mut visit: impl FnMut(Record<'a>, &'a [u8]),
) -> Result<(), Malformed> {
    for _ in 0..header.records {
        let before = opened;
        let record = take_bytes::<IS_STRICT>(&mut opened).flatten().ok_or(BAD_RECORD)?;
        visit(parse::<IS_STRICT>(record, header).ok_or(BAD_RECORD)?, &before[..before.len() - opened.len()]);
    }
    if opened.is_empty() { Ok(()) } else { Err(Malformed("batch: bytes after the last record")) }
}

fn take_signed(input: &mut &[u8]) -> Option<i64> {
    take_varint(input).map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// Takes a length, a count or an offset delta.
fn take_int<const IS_STRICT: bool>(input: &mut &[u8]) -> Option<i64> {
    let before = input.len();
    take_signed(input).filter(|value| !IS_STRICT || *value >= -1 && before - input.len() <= 5)
}

/// Takes a length-prefixed byte string from the front of `input`. Returns `Some(None)` for null (a negative
/// length), and `None` if `input` is malformed.
fn take_bytes<'a, const IS_STRICT: bool>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(take_int::<IS_STRICT>(input)?) {
        Ok(length) => input.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

fn parse<'a, const IS_STRICT: bool>(mut input: &'a [u8], header: &Header) -> Option<Record<'a>> {
    let input = &mut input;
    let _attributes = input.split_off_first()?;
    let own_timestamp = header.first_timestamp.wrapping_add(take_signed(input)?);
    let mut record = Record {
        timestamp: if header.attributes & APPEND_TIME != 0 { header.max_timestamp } else { own_timestamp },
        offset: header.base_offset.wrapping_add(take_int::<IS_STRICT>(input)?),
        key: take_bytes::<IS_STRICT>(input)?,
        value: take_bytes::<IS_STRICT>(input)?,
        headers: Vec::new(),
    };
    for position in 0..usize::try_from(take_int::<IS_STRICT>(input)?).ok()? {
        let header = (take_bytes::<IS_STRICT>(input)??, take_bytes::<IS_STRICT>(input)?);
        record.headers.extend((position < MAX_HEADERS).then_some(header));
    }
    input.is_empty().then_some(record)
}

/// Builds an uncompressed batch. The records' own offsets are ignored: they get consecutive ones.
pub fn build(records: &[Record<'_>], sequence: Option<Sequence>) -> Bytes {
    build_with(0, records, sequence)
}

/// Like [`build`], for a batch that belongs to a transaction.
pub fn build_transactional(records: &[Record<'_>], sequence: Sequence) -> Bytes {
    build_with(TRANSACTIONAL, records, Some(sequence))
}

fn build_with(attributes: i16, records: &[Record<'_>], sequence: Option<Sequence>) -> Bytes {
    let put_signed = |value: i64, out: &mut BytesMut| put_varint((value << 1 ^ value >> 63) as u64, out);
    let put_bytes = |bytes: Option<&[u8]>, out: &mut BytesMut| {
        put_signed(bytes.map_or(-1, |bytes| bytes.len() as i64), out);
        out.put_slice(bytes.unwrap_or_default());
    };
    let (producer, producer_epoch, first_sequence) = sequence.unwrap_or((-1, -1, -1));
    let header = Header {
        attributes,
        last_offset_delta: records.len() as i32 - 1,
        first_timestamp: records.first().map_or(NO_TIMESTAMP, |record| record.timestamp),
        max_timestamp: records.iter().map(|record| record.timestamp).max().unwrap_or(NO_TIMESTAMP),
        producer,
        producer_epoch,
        first_sequence,
        records: records.len() as i32,
        ..Header::EMPTY
    };
    let mut out = BytesMut::new();
    for (position, record) in records.iter().enumerate() {
        let mut body = BytesMut::zeroed(1);
        put_signed(record.timestamp.wrapping_sub(header.first_timestamp), &mut body);
        put_signed(position as i64, &mut body);
        put_bytes(record.key, &mut body);
        put_bytes(record.value, &mut body);
        put_signed(record.headers.len() as i64, &mut body);
        for (name, value) in &record.headers {
            put_bytes(Some(name), &mut body);
            put_bytes(*value, &mut body);
        }
        put_bytes(Some(&body), &mut out);
    }
    batch::assemble(&header, &out)
}

/// Builds an empty batch that covers the end of a gap in a partition's offsets. Returns `None` if the gap is
/// empty. The batch moves consumers past the gap. Without it, they would never reach the end of a partition
/// that ends with a gap.
pub fn build_gap(gap: Range<i64>) -> Option<Bytes> {
    // A batch spans at most `i32::MAX` offsets. Covering the end of a longer gap is enough, because a fetch
    // at an offset without a batch returns the next batch.
    let count = gap.end.checked_sub(gap.start).filter(|count| *count > 0)?.min(i32::MAX.into());
    let header =
        Header { base_offset: gap.end - count, last_offset_delta: count as i32 - 1, ..Header::EMPTY };
    Some(batch::assemble(&header, &[]))
}

/// Builds the control batch that ends a producer's transaction in a partition.
pub(crate) fn build_marker(producer: Producer, is_commit: bool, time_ms: u64) -> Bytes {
    let record = Record {
        timestamp: time_ms as i64,
        key: Some(if is_commit { &COMMIT_KEY } else { &ABORT_KEY }),
        // A marker's value is a version (2 bytes) and the coordinator's epoch (4 bytes), both always 0 here.
        value: Some(&[0; 6]),
        ..Record::default()
    };
    build_with(TRANSACTIONAL | CONTROL, &[record], Some((producer.id, producer.epoch, -1)))
}

/// Returns true if a batch is the marker of an aborted transaction.
pub(crate) fn is_abort_marker(header: &Header, batch: &[u8]) -> bool {
    let mut is_abort = false;
    let check = |record: Record<'_>, _| is_abort = record.key == Some(&ABORT_KEY);
    header.is_control() && for_each(header, &batch[HEADER_BYTES..], check).is_ok() && is_abort
}
