//! Reads the ids of entries, and chooses those of new ones.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use quorate_table::StreamId;

use crate::error::{Error, Result};

pub(super) const ALL: RangeInclusive<StreamId> = StreamId::MIN..=StreamId::MAX;

const INVALID: Error = Error::text("ERR Invalid stream ID specified as stream command argument");
const MAX_ID_BYTES: usize = 127;

fn number(word: &[u8]) -> Result<u64> {
    str::from_utf8(word.trim_ascii_start()).ok().and_then(|text| text.parse().ok()).ok_or(INVALID)
}

fn parse_with(word: &[u8], default_seq: u64) -> Result<StreamId> {
    match word.iter().position(|byte| *byte == b'-') {
        _ if word.len() > MAX_ID_BYTES => Err(INVALID),
        Some(at) => Ok(StreamId { ms: number(&word[..at])?, seq: number(&word[at + 1..])? }),
        None => Ok(StreamId { ms: number(word)?, seq: default_seq }),
    }
}

pub(super) fn parse(word: &[u8]) -> Result<StreamId> {
    parse_with(word, 0)
}

pub(super) fn parse_distinct(words: &[&[u8]]) -> Result<Vec<StreamId>> {
    let mut ids = words.iter().map(|word| parse(word)).collect::<Result<Vec<_>>>()?;
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

pub(super) fn inclusive_bound(word: &[u8], default_seq: u64) -> Result<StreamId> {
    match word {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => parse_with(word, default_seq),
    }
}

pub(super) fn range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<StreamId>> {
    let start = match start {
        [b'(', id @ ..] => step(parse(id)?, 1).ok_or("ERR invalid start ID for the interval")?,
        _ => inclusive_bound(start, 0)?,
    };
    let end = match end {
        [b'(', id @ ..] => {
            step(parse_with(id, u64::MAX)?, -1).ok_or("ERR invalid end ID for the interval")?
        }
        _ => inclusive_bound(end, u64::MAX)?,
    };
    Ok(start..=end)
}

/// Returns the ids above this one. The range is empty for the largest id.
pub(super) fn above(id: StreamId) -> RangeInclusive<StreamId> {
    step(id, 1).map_or(id..=StreamId::MIN, |next| next..=StreamId::MAX)
}

fn step(id: StreamId, by: i128) -> Option<StreamId> {
    let number = u128::from_be_bytes(id.to_be_bytes()).checked_add_signed(by)?;
    Some(StreamId::from_be_bytes(number.to_be_bytes()))
}

/// The id that `XADD` is asked to use.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum NewId {
    #[default]
    Automatic,
    AtTime(u64),
    Exact(StreamId),
}

impl NewId {
    pub fn parse(word: &[u8]) -> Result<Self> {
        match word {
            b"*" => Ok(NewId::Automatic),
            [ms @ .., b'-', b'*'] => number(ms).map(NewId::AtTime),
            _ => parse(word).map(NewId::Exact),
        }
    }

    pub fn resolve(self, last: StreamId, now_ms: u64) -> Result<StreamId> {
        let next = step(last, 1)
            .ok_or("ERR The stream has exhausted the last possible ID, unable to add more items")?;
        match self {
            NewId::Automatic => Ok(next.max(StreamId { ms: now_ms, seq: 0 })),
            NewId::AtTime(ms) if ms >= next.ms => Ok(next.max(StreamId { ms, seq: 0 })),
            NewId::Exact(id) if id >= next => Ok(id),
            _ => {
                Err("ERR The ID specified in XADD is equal or smaller than the target stream top item".into())
            }
        }
    }
}
