//! The words of a line, and the numbers and times among them.

use core::str::FromStr;

pub const UNKNOWN: &str = "ERROR";
pub const BAD_FORMAT: &str = "CLIENT_ERROR bad command line format";

/// A greater time of expiry is a Unix time.
const MAX_RELATIVE_SECONDS: i64 = 30 * 24 * 3600;

/// The error is the line that the client gets.
pub type Parsed<T> = Result<T, &'static str>;

/// The words that have not been read yet.
#[derive(Clone, Debug, Default)]
pub struct Words<'a>(pub &'a [u8]);

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.0 = &self.0[self.0.iter().position(|byte| *byte != b' ')?..];
        let len = self.0.iter().position(|byte| *byte == b' ').unwrap_or(self.0.len());
        self.0.split_off(..len)
    }
}

/// Parses a decimal number, which ends at the first white space.
pub fn number<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word.trim_ascii_start().split(u8::is_ascii_whitespace).next()?).ok()?.parse().ok()
}

/// Converts a client's time of expiry. 0 means never, and a negative time has passed.
pub fn deadline_ms(exptime: i64, now_ms: u64) -> Option<u64> {
    match exptime {
        0 => None,
        ..0 => Some(0),
        1..=MAX_RELATIVE_SECONDS => Some(now_ms + exptime as u64 * 1000),
        _ => Some(exptime.saturating_mul(1000) as u64),
    }
}
