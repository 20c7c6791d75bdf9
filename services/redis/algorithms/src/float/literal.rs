//! The syntax of C's floating-point numbers, and their conversion to binary.

use super::natural::Natural;

/// Beyond these exponents, every text that is short enough to be converted is out of range.
const MAX_BINARY_EXPONENT: i32 = 100_000;
const MAX_DECIMAL_EXPONENT: i32 = 11_000;

/// The minimum precision kept when dividing a decimal literal's digits. It suffices for rounding to any
/// format.
const QUOTIENT_BITS: u32 = 70;

pub(super) struct Literal<'a> {
    pub is_negative: bool,
    pub is_infinite: bool,
    pub radix: u32,
    /// The exponent of ten, or of two if the digits are hexadecimal.
    pub exponent: i32,
    whole: &'a [u8],
    fraction: &'a [u8],
}

/// Removes a sign, and returns true if it was a minus.
fn take_sign(text: &mut &[u8]) -> bool {
    matches!(text, [b'+' | b'-', ..]) && text.split_off_first() == Some(&b'-')
}

fn take_digits<'a>(text: &mut &'a [u8], radix: u32) -> &'a [u8] {
    let len = text.iter().take_while(|byte| char::from(**byte).is_digit(radix)).count();
    text.split_off(..len).unwrap_or_default()
}

impl<'a> Literal<'a> {
    pub fn parse(mut text: &'a [u8]) -> Option<Self> {
        let is_negative = take_sign(&mut text);
        let is_infinite = text.eq_ignore_ascii_case(b"inf") || text.eq_ignore_ascii_case(b"infinity");
        let (radix, markers, mut text) = match text {
            [b'0', b'x' | b'X', rest @ ..] => (16, b"pP", rest),
            _ => (10, b"eE", text),
        };
        let whole = take_digits(&mut text, radix);
        text = text.strip_prefix(b".").unwrap_or(text);
        let fraction = take_digits(&mut text, radix);
        let mut exponent = 0;
        if text.first().is_some_and(|marker| markers.contains(marker)) {
            text = &text[1..];
            let sign = if take_sign(&mut text) { -1 } else { 1 };
            let digits = take_digits(&mut text, 10).iter().map(|digit| i32::from(digit - b'0'));
            exponent = sign * digits.reduce(|value, digit| (value * 10 + digit).min(MAX_BINARY_EXPONENT))?;
        }
        let is_valid = is_infinite || text.is_empty() && whole.len() + fraction.len() > 0;
        is_valid.then_some(Literal { is_negative, is_infinite, radix, exponent, whole, fraction })
    }

    fn digits(&self) -> impl Iterator<Item = u32> {
        self.whole.iter().chain(self.fraction).filter_map(|digit| char::from(*digit).to_digit(self.radix))
    }

    pub fn is_zero(&self) -> bool {
        self.digits().all(|digit| digit == 0)
    }

    /// Returns a mantissa and an exponent of two. If they are not exact, the mantissa's lowest bit is set.
    pub fn to_binary(&self) -> (u128, i32) {
        if self.is_infinite {
            return (1, MAX_BINARY_EXPONENT);
        }
        let mut number = Natural::from(0);
        self.digits().for_each(|digit| number.multiply_and_add(self.radix, digit));
        let places = self.fraction.len() as i32;
        if self.radix == 16 {
            return number.leading_bits(self.exponent - 4 * places);
        }
        let exponent = (self.exponent - places).clamp(-MAX_DECIMAL_EXPONENT, MAX_DECIMAL_EXPONENT);
        let fives = exponent.unsigned_abs();
        if exponent >= 0 {
            number.multiply_by_power(5, fives);
            return number.leading_bits(exponent);
        }
        let shift = 3 * fives + QUOTIENT_BITS;
        number.multiply_by_power(2, shift);
        let has_remainder = number.divide_by_power(5, fives);
        let (mantissa, exponent) = number.leading_bits(exponent - shift as i32);
        (mantissa | u128::from(has_remainder), exponent)
    }
}
