//! Reads the arguments of commands, and fails with Redis's errors.

use alloc::format;
use core::ops::RangeInclusive;

pub use quorate_algorithms::arguments::{Keyword, index_range, is, keyword, lenient_double};
use quorate_algorithms::float::{LongDouble, parse_double};
use quorate_resp::parse_integer;
use quorate_table::{DATABASES, Db};

use crate::error::{Error, Result, SYNTAX};

pub const NOT_INTEGER: Error = Error::text("ERR value is not an integer or out of range");
pub const NOT_FLOAT: Error = Error::text("ERR value is not a valid float");

/// The options that a command has not read yet.
pub struct Options<'a>(pub &'a [&'a [u8]]);

impl<'a> Options<'a> {
    pub fn keyword(&mut self) -> Option<Keyword> {
        self.value().ok().map(keyword)
    }

    /// Takes the next word. It is a syntax error if there is none.
    pub fn value(&mut self) -> Result<&'a [u8]> {
        self.0.split_off_first().copied().ok_or(SYNTAX)
    }

    pub fn integer(&mut self) -> Result<i64> {
        integer(self.value()?)
    }
}

pub fn integer(word: &[u8]) -> Result<i64> {
    parse_integer(word).ok_or(NOT_INTEGER)
}

pub fn integer_in(word: &[u8], range: RangeInclusive<i64>) -> Result<i64> {
    Some(integer(word)?).filter(|value| range.contains(value)).ok_or_else(|| {
        format!("ERR value is out of range, value must between {} and {}", range.start(), range.end()).into()
    })
}

pub fn integer32(word: &[u8]) -> Result<i64> {
    integer_in(word, i32::MIN.into()..=i32::MAX.into())
}

/// Reads an integer of at least `min`. Fails with `error` whether it is malformed or out of range.
pub fn at_least(word: &[u8], min: u64, error: &'static str) -> Result<u64> {
    let value = parse_integer(word).and_then(|value| u64::try_from(value).ok());
    value.filter(|value| *value >= min).ok_or(Error::text(error))
}

pub fn database(index: i64) -> Result<Db> {
    Db::try_from(index).ok().filter(|db| *db < DATABASES).ok_or(Error::text("ERR DB index is out of range"))
}

/// Reads a double. It may be infinite, but it is never NaN.
pub fn double(word: &[u8]) -> Result<f64> {
    parse_double(word).filter(|parsed| parsed.is_in_range).map(|parsed| parsed.value).ok_or(NOT_FLOAT)
}

/// Reads the timeout of a blocking command, and rounds it up to milliseconds. 0 means no timeout.
pub fn timeout_seconds(word: &[u8]) -> Result<u64> {
    let parsed = parse_double(word).filter(|parsed| parsed.is_in_range || LongDouble::parse(word).is_some());
    match parsed.ok_or("ERR timeout is not a float or out of range")?.value * 1000.0 {
        ..=-1.0 => Err("ERR timeout is negative".into()),
        ms if ms >= i64::MAX as f64 => Err("ERR timeout is out of range".into()),
        ms => Ok(ms as u64 + u64::from(ms > ms as u64 as f64)),
    }
}

pub fn timeout_millis(word: &[u8], now_ms: u64) -> Result<u64> {
    match parse_integer(word).ok_or("ERR timeout is not an integer or out of range")? {
        ..0 => Err("ERR timeout is negative".into()),
        ms => ms.checked_add_unsigned(now_ms).map(|_| ms as u64).ok_or("ERR timeout is out of range".into()),
    }
}
