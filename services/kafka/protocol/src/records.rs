//! Record batches: checks those of producers, reads their records, and builds them.
//!
//! A batch is stored as it comes, but its records are checked first, also if they are compressed. Otherwise
//! one producer could stop all consumers at a malformed batch, or give its records the offsets of later ones.

use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::codec::Malformed;
use quorate_streams::batch::{HEADER_BYTES, Header};
use quorate_streams::settings::Settings;

use crate::code::{Code, Refusal};
pub use crate::compression::MAX_OPENED_BYTES;
use crate::compression::decompress;
use crate::wire::{put_varint, take_varint};

/// The bits of a batch's attributes.
const CODEC: i16 = 0b111;
const APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;

/// The positions of fields in a batch. The checksum covers all from the attributes on.
const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;
const MAX_TIMESTAMP_AT: usize = 35;

const NO_TIMESTAMP: i64 = -1;

const BAD_RECORD: Malformed = Malformed("record");

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

/// The id and the epoch of an idempotent producer, and the sequence number of a batch's first record.
pub type Sequence = (i64, i16, i32);

/// Calls `visit` for each record of a batch. This decompresses the batch, which can take long.
///
/// # Errors
/// Fails if the batch is malformed, or too large after decompression.
pub fn for_each(batch: &[u8], mut visit: impl FnMut(Record<'_>)) -> Result<(), Malformed> {
    let header = Header::parse(batch).ok_or(Malformed("batch"))?;
    let data = decompress(header.attributes & CODEC, &batch[HEADER_BYTES..header.bytes])?;
    let mut rest = &data[..];
    for _ in 0..header.records {
        let record = take_bytes(&mut rest).flatten().ok_or(BAD_RECORD)?;
        visit(parse(record, &header).ok_or(BAD_RECORD)?);
    }
    if rest.is_empty() { Ok(()) } else { Err(Malformed("batch: bytes after the last record")) }
}

fn take_signed(input: &mut &[u8]) -> Option<i64> {
    take_varint(input).map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// Takes a length and that many bytes. The inner `None` is null.
fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(take_signed(input)?) {
        Ok(length) => input.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

/// The maximum number of headers of one record that are returned. Further headers are only checked.
const MAX_HEADERS: usize = 10_000;

fn parse<'a>(mut input: &'a [u8], header: &Header) -> Option<Record<'a>> {
    let input = &mut input;
    let _attributes = input.split_off_first()?;
    let own_timestamp = header.first_timestamp.wrapping_add(take_signed(input)?);
    let mut record = Record {
        timestamp: if header.attributes & APPEND_TIME != 0 { header.max_timestamp } else { own_timestamp },
        offset: header.base_offset.wrapping_add(take_signed(input)?),
        key: take_bytes(input)?,
        value: take_bytes(input)?,
        headers: Vec::new(),
    };
    for position in 0..usize::try_from(take_signed(input)?).ok()? {
        let header = (take_bytes(input)??, take_bytes(input)?);
        record.headers.extend((position < MAX_HEADERS).then_some(header));
    }
    input.is_empty().then_some(record)
}

/// Builds an uncompressed batch. The records' own offsets are ignored: they get consecutive ones.
pub fn build(records: &[Record<'_>], sequence: Option<Sequence>) -> Bytes {
    let put_signed = |value: i64, out: &mut BytesMut| put_varint((value << 1 ^ value >> 63) as u64, out);
    let put_bytes = |bytes: Option<&[u8]>, out: &mut BytesMut| {
        put_signed(bytes.map_or(-1, |bytes| bytes.len() as i64), out);
        out.put_slice(bytes.unwrap_or_default());
    };
    let first_timestamp = records.first().map_or(NO_TIMESTAMP, |record| record.timestamp);
    let (producer, epoch, first_sequence) = sequence.unwrap_or((-1, -1, -1));
    let mut out = BytesMut::zeroed(ATTRIBUTES_AT);
    out[MAGIC_AT] = 2;
    out.put_i16(0);
    out.put_i32(records.len() as i32 - 1);
    out.put_i64(first_timestamp);
    out.put_i64(records.iter().map(|record| record.timestamp).max().unwrap_or(NO_TIMESTAMP));
    out.put_i64(producer);
    out.put_i16(epoch);
    out.put_i32(first_sequence);
    out.put_i32(records.len() as i32);
    for (position, record) in records.iter().enumerate() {
        let mut body = BytesMut::zeroed(1);
        put_signed(record.timestamp.wrapping_sub(first_timestamp), &mut body);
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
    seal(out)
}

/// Builds a batch without records that ends a gap in a partition's offsets, or returns `None` if the gap is
/// empty. Consumers continue after such a batch, as they do after compaction. Without it they would never
/// reach the end of a partition that ends with a gap.
pub fn build_gap(gap: Range<i64>) -> Option<Bytes> {
    // A fetch returns the next batch, so it is enough to cover the end of a very long gap.
    let count = gap.end.checked_sub(gap.start).filter(|count| *count > 0)?.min(i32::MAX.into());
    let mut batch = BytesMut::from(&build(&[], None)[..]);
    batch[..8].copy_from_slice(&(gap.end - count).to_be_bytes());
    batch[LAST_OFFSET_DELTA_AT..][..4].copy_from_slice(&(count as i32 - 1).to_be_bytes());
    Some(seal(batch))
}

/// Fills in the length and the checksum of a batch.
pub fn seal(mut batch: BytesMut) -> Bytes {
    let length = batch.len() as u32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&checksum.to_be_bytes());
    batch.freeze()
}

/// Returns true if reading the batch's records decompresses them, which can take long.
pub fn is_compressed(batch: &[u8]) -> bool {
    Header::parse(batch).is_some_and(|header| header.attributes & CODEC != 0)
}

/// Checks a producer's batch for a topic with these settings, and returns the batch that is to be appended.
///
/// # Errors
/// Returns the code with which Kafka refuses such a batch.
pub fn admit(batch: Bytes, settings: &Settings, now_ms: i64) -> Result<Bytes, Refusal> {
    let header = check_header(&batch, settings)?;
    let (earliest, latest) = check_records(&batch, &header, settings)?;
    let (attributes, max_timestamp) = match settings.has_append_time() {
        true => (header.attributes | APPEND_TIME, now_ms),
        false => (header.attributes, latest),
    };
    let allowed = settings.allowed_timestamps(now_ms);
    let is_refused =
        |time: &i64| *time != NO_TIMESTAMP && !allowed.contains(time) && !settings.has_append_time();
    if let Some(time) = [earliest, latest].into_iter().find(is_refused) {
        let message = format!(
            "the timestamp {time} is too far from the cluster's time {now_ms}: see the topic's settings \
             message.timestamp.before.max.ms and message.timestamp.after.max.ms"
        );
        return Err(Refusal::new(Code::INVALID_TIMESTAMP, message));
    }
    if (attributes, max_timestamp) == (header.attributes, header.max_timestamp) {
        return Ok(batch);
    }
    let mut changed = BytesMut::from(&batch[..]);
    changed[ATTRIBUTES_AT..][..2].copy_from_slice(&attributes.to_be_bytes());
    changed[MAX_TIMESTAMP_AT..][..8].copy_from_slice(&max_timestamp.to_be_bytes());
    Ok(seal(changed))
}

fn invalid<T>(message: &str) -> Result<T, Refusal> {
    Err(Refusal::new(Code::INVALID_RECORD, message))
}

fn check_header(batch: &[u8], settings: &Settings) -> Result<Header, Refusal> {
    let Some(header) = Header::parse(batch).filter(|header| header.bytes == batch.len()) else {
        return invalid("a partition's data must be exactly one batch in format 2, with at least one record");
    };
    if batch.len() > settings.max_batch_bytes() {
        let limit = settings.max_batch_bytes();
        let message = format!("the batch has {} bytes, but max.message.bytes allows {limit}", batch.len());
        return Err(Refusal::new(Code::MESSAGE_TOO_LARGE, message));
    }
    if crc32c::crc32c(&batch[ATTRIBUTES_AT..]).to_be_bytes() != batch[CRC_AT..ATTRIBUTES_AT] {
        return Err(Refusal::new(Code::CORRUPT_MESSAGE, "the batch fails its checksum"));
    }
    match header.attributes {
        bits if bits & CODEC > 4 => invalid("the batch has an unknown compression"),
        bits if bits & CONTROL != 0 => invalid("producers cannot write control batches"),
        bits if bits & TRANSACTIONAL != 0 => invalid("transactions are not supported"),
        bits if bits & APPEND_TIME != 0 => Err(Refusal::new(
            Code::INVALID_TIMESTAMP,
            "producers cannot set the timestamp type LogAppendTime",
        )),
        _ if i64::from(header.records) != i64::from(header.last_offset_delta) + 1 => {
            invalid("the batch's number of records does not match its offsets")
        }
        _ if header.producer >= 0 && header.first_sequence < 0 => invalid("the sequence number is negative"),
        _ => Ok(header),
    }
}

/// Checks the records of a batch. Returns their least and their greatest timestamp.
fn check_records(batch: &[u8], header: &Header, settings: &Settings) -> Result<(i64, i64), Refusal> {
    let mut times: Option<(i64, i64)> = None;
    let mut next_offset = header.base_offset;
    let mut is_consecutive = true;
    let mut has_keys = true;
    let read = for_each(batch, |record| {
        if record.timestamp != NO_TIMESTAMP {
            let (earliest, latest) = times.unwrap_or((record.timestamp, record.timestamp));
            times = Some((earliest.min(record.timestamp), latest.max(record.timestamp)));
        }
        is_consecutive &= record.offset == next_offset;
        has_keys &= record.key.is_some();
        next_offset = next_offset.wrapping_add(1);
    });
    match read {
        Err(malformed) => invalid(&malformed.to_string()),
        Ok(()) if !is_consecutive => invalid("the offsets of the batch's records are not consecutive"),
        Ok(()) if !has_keys && settings.is_compacted() => {
            invalid("a compacted topic takes only records with keys")
        }
        Ok(()) => Ok(times.unwrap_or((NO_TIMESTAMP, NO_TIMESTAMP))),
    }
}
