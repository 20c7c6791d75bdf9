//! `Range`, `If-Range` and `Content-Range` (RFC 9110, section 14).

use std::ops::Range;

use http::HeaderMap;
use quorate_mirror::PIECE_BYTES;

use super::headers::{strong_etag, text};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    Whole,
    /// The range is not empty, and lies within the file.
    Part(Range<u64>),
    Unsatisfiable,
}

/// Decides which bytes of a file to send, given the request's `Range` and `If-Range`. `file` has the file's
/// response headers. A request with several ranges, or a malformed one, gets the whole file.
pub fn select(request: &HeaderMap, file: &HeaderMap, size: u64) -> Selection {
    let is_current = request.get("if-range").is_none_or(|known| {
        strong_etag(file).is_some_and(|etag| known == etag) || file.get("last-modified") == Some(known)
    });
    match text(request, "range").filter(|_| is_current).and_then(|range| parse(range, size)) {
        None => Selection::Whole,
        Some(range) if range.is_empty() => Selection::Unsatisfiable,
        Some(range) => Selection::Part(range),
    }
}

fn parse(range: &str, size: u64) -> Option<Range<u64>> {
    let (_, range) = range.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    match range.trim().split_once('-')? {
        ("", length) => Some(size.saturating_sub(number(length)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => {
            let first = number(first)?;
            Some(first..number(last).filter(|last| *last >= first)?.saturating_add(1).min(size))
        }
    }
}

/// Returns the range that a partial answer holds, and the size of its file.
pub fn content_range(answer: &HeaderMap) -> Option<(Range<u64>, u64)> {
    let (range, size) = text(answer, "content-range")?.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let range = number(first)?..number(last)?.checked_add(1)?;
    let size = number(size)?;
    (!range.is_empty() && range.end <= size).then_some((range, size))
}

pub fn content_length(answer: &HeaderMap) -> Option<u64> {
    text(answer, "content-length").and_then(number)
}

/// Returns the single range of a request while the file's size is unknown, as if that were `u64::MAX`.
pub fn requested(request: &HeaderMap) -> Option<Range<u64>> {
    parse(text(request, "range")?, u64::MAX).filter(|_| request.get_all("range").iter().count() == 1)
}

/// Returns the indices of the pieces that hold a range.
pub fn pieces(range: &Range<u64>) -> Range<u32> {
    let index = |index| u32::try_from(index).unwrap_or(u32::MAX);
    index(range.start / PIECE_BYTES)..index(range.end.div_ceil(PIECE_BYTES))
}

/// Parses digits. A number that is too large counts as the largest.
pub fn number(text: &str) -> Option<u64> {
    (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| text.parse().unwrap_or(u64::MAX))
}
