//! How Redis interprets keywords, bounds and indexes among the arguments of a command.

use core::ops::Deref;

use crate::float::parse_double;

const MAX_KEYWORD_BYTES: usize = 24;

/// A word in lower case, on the stack, for `match &*keyword(word)`.
pub struct Keyword {
    bytes: [u8; MAX_KEYWORD_BYTES],
    len: usize,
}

/// Converts a word to lower case. A word that is longer than any keyword becomes empty.
pub fn keyword(word: &[u8]) -> Keyword {
    let len = if word.len() <= MAX_KEYWORD_BYTES { word.len() } else { 0 };
    let mut bytes = [0; MAX_KEYWORD_BYTES];
    bytes[..len].copy_from_slice(&word[..len]);
    bytes.make_ascii_lowercase();
    Keyword { bytes, len }
}

impl Deref for Keyword {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

pub fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Parses a bound of a score range. Unlike `double`, it accepts an empty word, leading spaces, overflow and
/// underflow.
pub fn lenient_double(word: &[u8]) -> Option<f64> {
    if word.is_empty() { Some(0.0) } else { parse_double(word.trim_ascii_start()).map(|parsed| parsed.value) }
}

/// Converts the inclusive indexes `first` and `last` into a range within `0..len`. Negative indexes count
/// from the end.
pub fn index_range(first: i64, last: i64, len: usize) -> core::ops::Range<usize> {
    let position = |index: i64| if index < 0 { index + len as i64 } else { index };
    let start = position(first).clamp(0, len as i64);
    start as usize..position(last).saturating_add(1).clamp(start, len as i64) as usize
}
