//! Decides what is appended to the copy of a partition, and whether the copy still matches its source.
//!
//! Batches are copied unopened up to the high watermark, with aborted transactions and markers. So consumers
//! of either isolation level read the same in both clusters.
//!
//! An unclean election can replace records that have been copied. So after each interruption or change of
//! leader, the last copied batch is fetched again, and compared with its fingerprint.

use bytes::Bytes;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use quorate_streams::batch::{self, CHECKSUM_AT, Header};
use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::record::build_gap;

/// The positions of the leader epoch and of the format's version in a batch. The checksum covers neither.
const EPOCH_AT: usize = 12;
const FORMAT_AT: usize = 16;

/// The shortest interval at which an idle compacted partition records that it has caught up.
const MIN_REFRESH_MS: u64 = 60_000;

const ANEW: &str = "delete the topic here to copy it anew";

/// What is stored with each range, for the follower that resumes there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    pub end_offset: i64,
    /// When the copy began, or last reached the source's end.
    caught_up_ms: u64,
    last: Option<Fingerprint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    base_offset: i64,
    leader_epoch: u32,
    checksum: u32,
    records: i32,
    attributes: i16,
}

layout!(struct Cursor { end_offset, caught_up_ms, last });
layout!(struct Fingerprint { base_offset, leader_epoch, checksum, records, attributes });

impl Cursor {
    pub fn decode(stored: Bytes) -> Option<Cursor> {
        if stored.is_empty() { Some(Cursor::default()) } else { Reader::whole(stored).ok() }
    }

    pub fn encode(&self) -> Bytes {
        Writer::whole(self)
    }
}

impl Fingerprint {
    fn of(&Header { base_offset, records, attributes, .. }: &Header, batch: &[u8]) -> Self {
        let word = |at: usize| u32::from_be_bytes(std::array::from_fn(|index| batch[at + index]));
        Fingerprint {
            base_offset,
            leader_epoch: word(EPOCH_AT),
            checksum: word(CHECKSUM_AT.start),
            records,
            attributes,
        }
    }

    /// Returns true if a compaction may have rewritten `old` into this batch.
    fn is_rest_of(&self, old: &Fingerprint) -> bool {
        (self.base_offset, self.leader_epoch) == (old.base_offset, old.leader_epoch)
            && (self.records < old.records
                || self.records == old.records && self.attributes != old.attributes)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The copy's start. Its end is in `cursor`.
    pub start_offset: i64,
    pub cursor: Cursor,
    pub source_start: i64,
    pub source_end: i64,
    /// The source's current leader has the last copied batch.
    pub is_verified: bool,
    /// The topic's `delete.retention.ms`, if it is compacted.
    pub tombstones_ms: Option<u64>,
    pub accepts_loss: bool,
}

/// The next change of a copy.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub batches: Vec<u8>,
    pub cursor: Cursor,
}

impl Partition {
    /// Returns the number of offsets that are still to be copied.
    pub fn lag(&self) -> u64 {
        self.source_end.saturating_sub(self.next_offset()).max(0) as u64
    }

    fn next_offset(&self) -> i64 {
        self.cursor.end_offset.max(self.source_start)
    }

    fn unverified(&self) -> Option<Fingerprint> {
        self.cursor.last.filter(|_| !self.is_verified && self.source_start < self.cursor.end_offset)
    }

    pub fn fetch_offset(&self) -> i64 {
        self.next_offset() - i64::from(self.unverified().is_some())
    }

    /// Compares the offsets of both sides. Those of the source must have been read last.
    ///
    /// # Errors
    /// Fails if the source does not continue the copy.
    pub fn check_offsets(&self) -> Result<(), String> {
        let Partition { source_start, source_end, cursor: Cursor { end_offset, .. }, .. } = *self;
        if source_end < end_offset {
            return Err(format!(
                "the source ends at offset {source_end} and the copy at {end_offset}, so the source was \
                 truncated or created again: {ANEW}"
            ));
        }
        if source_start > end_offset && end_offset > 0 && !self.accepts_loss {
            return Err(format!(
                "the source deleted the offsets {end_offset} to {} before they were copied: go on without \
                 them with --accept-loss",
                source_start - 1
            ));
        }
        Ok(())
    }

    /// Takes the answer to a fetch at [`Self::fetch_offset`], and returns what must change in the copy.
    ///
    /// # Errors
    /// Fails if the batches are damaged, cannot be stored, or do not continue the copy.
    pub fn plan(&mut self, data: Bytes, now_ms: u64) -> Result<Option<Step>, String> {
        let mut batches = whole_batches(data)?;
        batches.retain(|(header, _)| header.end_offset() > self.fetch_offset());
        if let Some(last) = self.unverified() {
            let Some((header, batch)) = batches.first() else { return Ok(None) };
            self.verify(&last, header, batch)?;
        }
        self.is_verified = true;
        let old = self.cursor;
        let is_new_start = self.source_start > old.end_offset || old.end_offset == 0;
        let fresh = Cursor { end_offset: self.next_offset(), caught_up_ms: now_ms, last: None };
        let mut step = Step { batches: Vec::new(), cursor: if is_new_start { fresh } else { old } };
        let behind_ms = now_ms.saturating_sub(step.cursor.caught_up_ms);
        for (header, batch) in batches.into_iter().filter(|(it, _)| it.end_offset() > old.end_offset) {
            if step.batches.len() + batch.len() > MAX_BATCH_BYTES {
                break;
            }
            let end = step.cursor.end_offset;
            self.check_tombstones(&header, end, behind_ms)?;
            // A partition may start inside its first batch.
            let is_next = header.base_offset >= end || is_new_start && step.batches.is_empty();
            let batch = match is_next {
                true => Some(batch),
                false => build_gap(end..header.end_offset()).filter(|_| header.records == 0),
            };
            step.push(&header, &batch.ok_or_else(|| diverged(end))?);
        }
        let has_caught_up = step.cursor.end_offset >= self.source_end;
        if has_caught_up {
            step.cursor.caught_up_ms = now_ms;
        } else if step.batches.is_empty() && is_new_start {
            // The start is set together with the batch that holds it.
            return Ok(None);
        }
        let is_due =
            has_caught_up && self.tombstones_ms.is_some_and(|ms| behind_ms > MIN_REFRESH_MS.max(ms / 8));
        Ok((!step.batches.is_empty() || self.source_start > self.start_offset || is_due).then_some(step))
    }

    /// Notes that the copy has taken a step.
    pub fn advance(&mut self, cursor: Cursor) {
        self.cursor = cursor;
        self.start_offset = self.start_offset.max(self.source_start);
    }

    fn verify(&self, last: &Fingerprint, header: &Header, batch: &[u8]) -> Result<(), String> {
        let found = Fingerprint::of(header, batch);
        let is_removed = header.base_offset >= self.cursor.end_offset || header.records == 0;
        let is_compacted = self.tombstones_ms.is_some() && (is_removed || found.is_rest_of(last));
        if found == *last || is_compacted { Ok(()) } else { Err(diverged(last.base_offset)) }
    }

    /// Fails if the gaps up to the end of a batch may have held tombstones or markers for copied records. The
    /// source removes neither within `delete.retention.ms`.
    fn check_tombstones(&self, header: &Header, from: i64, behind_ms: u64) -> Result<(), String> {
        let has_gaps = header.end_offset().saturating_sub(from) > i64::from(header.records);
        if has_gaps && !self.accepts_loss && self.tombstones_ms.is_some_and(|ms| behind_ms > ms) {
            return Err(format!(
                "the copy has been behind for longer than delete.retention.ms, and may miss deletions of \
                 keys after offset {from}: {ANEW}, or go on with --accept-loss"
            ));
        }
        Ok(())
    }
}

impl Step {
    fn push(&mut self, header: &Header, batch: &[u8]) {
        self.cursor.end_offset = header.end_offset();
        self.cursor.last = (header.records > 0).then(|| Fingerprint::of(header, batch));
        // All batches here have the leader epoch 0. A consumer that saw a higher one would ignore the
        // metadata.
        for part in [&batch[..EPOCH_AT], &[0; 4], &batch[FORMAT_AT..]] {
            self.batches.extend_from_slice(part);
        }
    }
}

fn diverged(offset: i64) -> String {
    format!("the source has other records at offset {offset} than were copied: {ANEW}")
}

/// Returns the batches of a fetch, which may end with a part of one.
fn whole_batches(data: Bytes) -> Result<Vec<(Header, Bytes)>, String> {
    let batches = Vec::from_iter(batch::split(data.clone()));
    if batches.is_empty()
        && let Some((offset, format)) = data.first_chunk::<8>().zip(data.get(FORMAT_AT))
        && *format != 2
    {
        let offset = i64::from_be_bytes(*offset);
        return Err(format!("offset {offset} has message format {format}; only format 2 can be copied"));
    }
    for (Header { base_offset, .. }, batch) in &batches {
        if quorate_crc::crc32c(&batch[CHECKSUM_AT.end..]).to_be_bytes() != batch[CHECKSUM_AT] {
            return Err(format!("the source's batch at offset {base_offset} fails its checksum"));
        }
        if batch.len() > MAX_BATCH_BYTES {
            return Err(format!("the source's batch at offset {base_offset} exceeds 8 MiB"));
        }
    }
    Ok(batches)
}
