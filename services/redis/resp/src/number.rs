//! Numbers as Redis reads and writes them.

use alloc::format;
use alloc::string::{String, ToString};
use core::ops::Deref;

/// Parses an integer in canonical form: without spaces, a plus sign or leading zeros.
#[inline]
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        b"0" => return Some(0),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        [b'1'..=b'9', ..] => (1, text),
        _ => return None,
    };
    digits.iter().try_fold(0i64, |value, digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        value.checked_mul(10)?.checked_add(sign * digit)
    })
}

/// The decimal digits of an integer, on the stack.
#[derive(Clone, Copy, Debug)]
pub struct Decimal {
    bytes: [u8; 20],
    start: usize,
}

impl Decimal {
    pub fn new(value: i64) -> Self {
        let mut decimal = Decimal { bytes: [b'-'; 20], start: 20 };
        let mut rest = value.unsigned_abs();
        loop {
            decimal.start -= 1;
            decimal.bytes[decimal.start] = b'0' + (rest % 10) as u8;
            rest /= 10;
            if rest == 0 {
                decimal.start -= usize::from(value < 0);
                return decimal;
            }
        }
    }
}

impl Deref for Decimal {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

/// Returns the shortest text that reads back as `value`. It has an exponent where Redis's has one.
pub fn format_double(value: f64) -> String {
    if value != 0.0 && value.abs() <= (i64::MAX / 2) as f64 && value as i64 as f64 == value {
        return (value as i64).to_string();
    }
    let scientific = format!("{value:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    let last_place = exponent - (digits - 1);
    match (-6..=7).contains(&last_place) || exponent.abs() < 4 {
        true => value.to_string(),
        false => format!("{mantissa}e{exponent:+}"),
    }
}
