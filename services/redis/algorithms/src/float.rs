//! Floating-point numbers as C reads them, and the `long double` of x86, in which Redis adds increments.
//!
//! The arithmetic is done in integers, so every processor gives the same results.

mod literal;
mod natural;

use alloc::format;
use alloc::string::String;

use literal::Literal;
use natural::Natural;

/// The length of the longest text that Redis parses as a `long double`.
const MAX_TEXT_BYTES: usize = 5119;
const DECIMAL_PLACES: usize = 17;

/// A binary floating-point format. Values are `mantissa * 2^exponent`, with an integer mantissa of `bits`
/// bits.
struct Format {
    bits: i32,
    min_exponent: i32,
    max_exponent: i32,
}

const DOUBLE: Format = Format { bits: 53, min_exponent: -1074, max_exponent: 971 };
const EXTENDED: Format = Format { bits: 64, min_exponent: -16445, max_exponent: 16320 };

impl Format {
    /// Rounds `mantissa * 2^exponent` to this format, and returns the new mantissa and exponent. On overflow,
    /// the exponent exceeds `max_exponent`.
    fn round(&self, mantissa: u128, exponent: i32) -> (u64, i32) {
        let Some(top) = mantissa.checked_ilog2() else { return (0, self.min_exponent) };
        let shift = (top as i32 + 1 - self.bits).max(self.min_exponent - exponent);
        let rounded = shift_rounding(mantissa, shift);
        let carry = (rounded >> self.bits) as i32;
        ((rounded >> carry) as u64, exponent + shift + carry)
    }
}

/// Divides a value below 2^127 by 2^`shift`, and rounds half to even.
fn shift_rounding(value: u128, shift: i32) -> u128 {
    match shift {
        ..=0 => value << -shift,
        1..128 => (value + (1 << (shift - 1)) - 1 + ((value >> shift) & 1)) >> shift,
        _ => 0,
    }
}

pub struct ParsedDouble {
    pub value: f64,
    /// The value has become neither infinite nor zero by rounding.
    pub is_in_range: bool,
}

/// Parses a whole text like `strtod`, except that it takes neither leading spaces nor NaN.
pub fn parse_double(text: &[u8]) -> Option<ParsedDouble> {
    let literal = Literal::parse(text)?;
    let value: f64 = if literal.radix == 16 {
        let (mantissa, exponent) = (text.len() <= MAX_TEXT_BYTES).then(|| literal.to_binary())?;
        let (mantissa, exponent) = DOUBLE.round(mantissa, exponent);
        let biased = (exponent.min(DOUBLE.max_exponent + 1) - DOUBLE.min_exponent) as u64;
        let bits = ((biased << (DOUBLE.bits - 1)) + mantissa).min(f64::INFINITY.to_bits());
        if literal.is_negative { -f64::from_bits(bits) } else { f64::from_bits(bits) }
    } else {
        str::from_utf8(text).ok()?.parse().ok()?
    };
    let is_in_range = literal.is_infinite || value.is_finite() && (value != 0.0 || literal.is_zero());
    Some(ParsedDouble { value, is_in_range })
}

#[derive(Clone, Copy, Debug)]
pub struct LongDouble {
    is_negative: bool,
    mantissa: u64,
    exponent: i32,
}

impl LongDouble {
    /// Estimates the cost of arithmetic on the number in `text`. It grows with the length and the exponent.
    pub fn work(text: &[u8]) -> usize {
        text.len() + Literal::parse(text).map_or(0, |literal| literal.exponent.unsigned_abs() as usize)
    }

    /// Parses a whole text like `strtold`. Refuses leading spaces, NaN, and numbers that are out of range.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let literal = Literal::parse(text).filter(|_| text.len() <= MAX_TEXT_BYTES)?;
        let (mantissa, exponent) = literal.to_binary();
        let value = LongDouble::nearest(literal.is_negative, mantissa, exponent);
        let is_in_range = value.is_finite() && (value.mantissa != 0 || literal.is_zero());
        (is_in_range || literal.is_infinite).then_some(value)
    }

    fn nearest(is_negative: bool, mantissa: u128, exponent: i32) -> Self {
        let (mantissa, exponent) = EXTENDED.round(mantissa, exponent);
        LongDouble { is_negative, mantissa, exponent }
    }

    pub fn is_finite(self) -> bool {
        self.exponent <= EXTENDED.max_exponent
    }

    /// Returns the sum, if it is finite.
    pub fn checked_add(self, other: Self) -> Option<Self> {
        const GUARD_BITS: i32 = 60;
        let exponent = self.exponent.max(other.exponent);
        let aligned = |term: Self| {
            let wide = i128::from(term.mantissa) << GUARD_BITS;
            let shift = (exponent - term.exponent).min(127);
            let magnitude = (wide >> shift) | i128::from(wide.trailing_zeros() < shift as u32);
            if term.is_negative { -magnitude } else { magnitude }
        };
        let sum = aligned(self) + aligned(other);
        let sum = LongDouble::nearest(sum < 0, sum.unsigned_abs(), exponent - GUARD_BITS);
        (self.is_finite() && other.is_finite() && sum.is_finite()).then_some(sum)
    }

    /// Formats a finite number like `%.17Lf`, but without trailing zeros and without a negative zero.
    pub fn to_text(self) -> String {
        let sign = if self.is_negative { "-" } else { "" };
        if self.exponent >= 0 {
            let mut whole = Natural::from(self.mantissa);
            whole.multiply_by_power(2, self.exponent as u32);
            return format!("{sign}{}", whole.into_decimal());
        }
        let one = 10u128.pow(DECIMAL_PLACES as u32);
        let scaled = shift_rounding(u128::from(self.mantissa) * one, -self.exponent);
        let text = format!("{sign}{}.{:0DECIMAL_PLACES$}", scaled / one, scaled % one);
        if scaled == 0 { "0" } else { text.trim_end_matches('0').trim_end_matches('.') }.into()
    }
}
