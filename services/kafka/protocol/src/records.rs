//! Record batches: checks those of producers, and reads the records of compressed ones.
//!
//! A batch is stored as it arrives, but its records are checked first, even if they are compressed. Otherwise
//! one producer could stop all consumers at a malformed batch, or claim the offsets of later records.

use bytes::Bytes;
use quorate_protocol::codec::Malformed;
pub use quorate_streams::batch::seal;
use quorate_streams::batch::{self, APPEND_TIME, CHECKSUM_AT, CODEC, HEADER_BYTES, Header};
use quorate_streams::record::{self, NO_TIMESTAMP};
pub use quorate_streams::record::{Record, Sequence, build, build_gap, build_transactional};
use quorate_streams::settings::Settings;

use crate::code::{Code, Refusal};
pub use crate::compression::{Codecs, MAX_OPENED_BYTES};
use crate::compression::{TOO_LARGE, decompress, decompress_portable};

/// Calls `visit` for each record of a batch. This decompresses the batch, which can take long.
///
/// # Errors
/// Fails if the batch is malformed, or too large after decompression.
pub fn for_each(batch: &[u8], mut visit: impl FnMut(Record<'_>)) -> Result<(), Malformed> {
    let header = Header::parse(batch).ok_or(Malformed("batch"))?;
    let opened = decompress(header.attributes & CODEC, &batch[HEADER_BYTES..header.bytes])?;
    record::for_each(&header, &opened, |record, _| visit(record))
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
    admit_within(batch, settings, now_ms, MAX_OPENED_BYTES)?.ok_or_else(too_large)
}

pub(crate) fn too_large() -> Refusal {
    Refusal::new(Code::INVALID_RECORD, TOO_LARGE.to_string())
}

/// Like [`admit`], but returns `None` if the records exceed `max_bytes` after decompression.
pub(crate) fn admit_within(
    batch: Bytes,
    settings: &Settings,
    now_ms: i64,
    max_bytes: usize,
) -> Result<Option<Bytes>, Refusal> {
    let header = check_header(&batch, settings)?;
    let (earliest, latest) =
        match decompress_portable(header.attributes & CODEC, &batch[HEADER_BYTES..], max_bytes) {
            Ok(opened) => check_records(&opened, &header, settings)?,
            Err(TOO_LARGE) => return Ok(None),
            Err(malformed) => return invalid(&malformed.to_string()),
        };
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
        return Ok(Some(batch));
    }
    Ok(Some(batch::assemble(&Header { attributes, max_timestamp, ..header }, &batch[HEADER_BYTES..])))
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
    if quorate_crc::crc32c(&batch[CHECKSUM_AT.end..]).to_be_bytes() != batch[CHECKSUM_AT] {
        return Err(Refusal::new(Code::CORRUPT_MESSAGE, "the batch fails its checksum"));
    }
    match header.attributes {
        bits if bits & CODEC > 4 => invalid("the batch has an unknown compression"),
        _ if header.is_control() => invalid("producers cannot write control batches"),
        _ if header.is_transactional() && header.producer < 0 => {
            invalid("a transactional batch needs a producer id")
        }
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
fn check_records(opened: &[u8], header: &Header, settings: &Settings) -> Result<(i64, i64), Refusal> {
    let mut times: Option<(i64, i64)> = None;
    let mut next_offset = header.base_offset;
    let mut is_consecutive = true;
    let mut has_keys = true;
    let read = record::for_each_portable(header, opened, |record, _| {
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
