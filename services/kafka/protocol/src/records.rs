//! Record batches: checks those of producers, and reads the records of compressed ones.
//!
//! A batch is stored as it arrives, unless its topic has another `compression.type`. Its records are checked
//! first, even if they are compressed. Otherwise one producer could stop all consumers at a malformed batch,
//! or claim the offsets of later records.

use bytes::Bytes;
use quorate_protocol::codec::Malformed;
pub use quorate_streams::batch::seal;
use quorate_streams::batch::{self, APPEND_TIME, CHECKSUM_AT, CODEC, HEADER_BYTES, Header};
use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::record::{self, NO_TIMESTAMP};
pub use quorate_streams::record::{Record, Sequence, build, build_gap, build_transactional};
use quorate_streams::settings::Settings;

use crate::code::{Code, Refusal};
pub use crate::compression::{Codecs, MAX_OPENED_BYTES};
use crate::compression::{TOO_LARGE, compress, decompress, decompress_portable};
use crate::oversized::DISCARDED;

/// The maximum number of bad records that one reply names.
pub(crate) const MAX_RECORD_ERRORS: usize = 10_000;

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
    admit_within(batch, settings, now_ms, MAX_OPENED_BYTES).map_err(|it| it.refusal)?.ok_or_else(too_large)
}

pub(crate) fn too_large() -> Refusal {
    Refusal::new(Code::INVALID_RECORD, TOO_LARGE.to_string())
}

/// The refusal of a batch, with the position and the fault of each record that has caused it (KIP-467).
pub(crate) struct Rejection {
    pub refusal: Refusal,
    pub records: Vec<(i32, &'static str)>,
}

impl<T: Into<Refusal>> From<T> for Rejection {
    fn from(cause: T) -> Self {
        Rejection { refusal: cause.into(), records: Vec::new() }
    }
}

/// Like [`admit`], but returns `None` if the records exceed `max_bytes` after decompression.
pub(crate) fn admit_within(
    batch: Bytes,
    settings: &Settings,
    now_ms: i64,
    max_bytes: usize,
) -> Result<Option<Bytes>, Rejection> {
    let header = check_header(&batch, settings)?;
    let opened = match decompress_portable(header.attributes & CODEC, &batch[HEADER_BYTES..], max_bytes) {
        Ok(opened) if opened.len() <= max_bytes => opened,
        Ok(_) | Err(TOO_LARGE) => return Ok(None),
        Err(malformed) => invalid(&malformed.to_string())?,
    };
    let latest = check_records(&opened, &header, settings, now_ms)?;
    let stored = match settings.has_append_time() {
        true => Header { attributes: header.attributes | APPEND_TIME, max_timestamp: now_ms, ..header },
        false => Header { max_timestamp: latest, ..header },
    };
    if let Some(codec) = settings.codec().filter(|codec| *codec != header.attributes & CODEC)
        && let Some(records) = compress(codec, settings.gzip_level(), opened)
    {
        check_size("in the topic's compression.type, the batch", HEADER_BYTES + records.len(), settings)?;
        let attributes = stored.attributes & !CODEC | codec;
        return Ok(Some(batch::assemble(&Header { attributes, ..stored }, &records)));
    }
    Ok(Some(if stored == header { batch } else { batch::assemble(&stored, &batch[HEADER_BYTES..]) }))
}

fn check_size(subject: &str, bytes: usize, settings: &Settings) -> Result<(), Refusal> {
    let limit = settings.max_batch_bytes();
    if bytes <= limit {
        return Ok(());
    }
    let note = if limit == MAX_BATCH_BYTES { ", which is its maximum" } else { "" };
    let message = format!("{subject} has {bytes} bytes, but max.message.bytes allows {limit}{note}");
    Err(Refusal::new(Code::MESSAGE_TOO_LARGE, message))
}

fn invalid<T>(message: &str) -> Result<T, Refusal> {
    Err(Refusal::new(Code::INVALID_RECORD, message))
}

fn check_header(batch: &[u8], settings: &Settings) -> Result<Header, Refusal> {
    if batch == DISCARDED {
        let message = "the batch exceeds 8 MiB, or its request 16 MiB: lower max.request.size";
        return Err(Refusal::new(Code::MESSAGE_TOO_LARGE, message));
    }
    let Some(header) = Header::parse(batch).filter(|header| header.bytes == batch.len()) else {
        return invalid("a partition's data must be exactly one batch in format 2, with at least one record");
    };
    check_size("the batch", batch.len(), settings)?;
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

/// Checks the records of a batch. Returns their greatest timestamp.
fn check_records(opened: &[u8], header: &Header, settings: &Settings, now_ms: i64) -> Result<i64, Rejection> {
    let needs_keys = settings.is_compacted();
    let allowed =
        if settings.has_append_time() { i64::MIN..=i64::MAX } else { settings.allowed_timestamps(now_ms) };
    let max_bytes = if header.attributes & CODEC == 0 { usize::MAX } else { settings.max_record_bytes() };
    let mut latest = None;
    let mut refused_time = None;
    let mut index: i32 = 0;
    let mut records = Vec::new();
    let read = record::for_each_portable(header, opened, |record, mut encoded| {
        let time = Some(record.timestamp).filter(|time| *time != NO_TIMESTAMP);
        latest = latest.max(time);
        // The length in front of a record does not count towards its size.
        record::take_varint(&mut encoded);
        let fault = if record.offset != header.base_offset.wrapping_add(i64::from(index)) {
            Some("the offsets of the batch's records are not consecutive")
        } else if needs_keys && record.key.is_none() {
            Some("a compacted topic takes only records with keys")
        } else if encoded.len() > max_bytes {
            Some("a record exceeds the topic's max.decompressed.message.bytes")
        } else if time.is_some_and(|time| !allowed.contains(&time)) {
            refused_time = refused_time.or(time);
            Some("the record's timestamp is too far from the cluster's time")
        } else {
            None
        };
        if let Some(fault) = fault.filter(|_| records.len() < MAX_RECORD_ERRORS) {
            records.push((index, fault));
        }
        index += 1;
    });
    read.or_else(|malformed| invalid(&malformed.to_string()))?;
    let refusal = match (refused_time, records.first()) {
        (Some(time), _) => {
            let message = format!(
                "the timestamp {time} is too far from the cluster's time {now_ms}: see the topic's settings \
                 message.timestamp.before.max.ms and message.timestamp.after.max.ms"
            );
            Refusal::new(Code::INVALID_TIMESTAMP, message)
        }
        (None, Some((_, fault))) => Refusal::new(Code::INVALID_RECORD, *fault),
        (None, None) => return Ok(latest.unwrap_or(NO_TIMESTAMP)),
    };
    Err(Rejection { refusal, records })
}
