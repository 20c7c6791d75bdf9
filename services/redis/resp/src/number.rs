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

/// Returns the text that Redis prints for `value`. It reads back as the same double.
pub fn format_double(value: f64) -> String {
    if value != 0.0 && value.abs() <= (i64::MAX / 2) as f64 && value as i64 as f64 == value {
        return (value as i64).to_string();
    }
    if value == 0.0 || !value.is_finite() {
        return value.to_string().to_lowercase();
    }
    let (digits, last_place) = crate::grisu::digits(value.abs());
    let mut text = digits.to_string();
    let exponent = last_place + text.len() as i32 - 1;
    if !(-6..=7).contains(&last_place) && exponent.abs() >= 4 {
        if text.len() > 1 {
            text.insert(1, '.');
        }
        text += &format!("e{exponent:+}");
    } else if last_place >= 0 {
        text += &"0".repeat(last_place as usize);
    } else {
        text.insert_str(0, &"0".repeat((-exponent).max(0) as usize));
        text.insert(exponent.max(0) as usize + 1, '.');
    }
    if value < 0.0 {
        text.insert(0, '-');
    }
    text
}
