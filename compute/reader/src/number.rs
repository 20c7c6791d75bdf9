//! Parses numbers from text, and determines the precision that a type needs to hold them.

use std::cmp::max;

use serde::{Deserialize, Serialize};

use crate::options::Notation;
use crate::versions::Versions;

/// The maximum number of digits of a decimal.
pub const DECIMAL_DIGITS: u8 = 38;

/// The precision that a set of numbers needs, so that none loses a digit, not even a trailing zero. Merging
/// takes the maximum of each field.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Shape {
    /// The maximum number of digits before the point.
    pub whole: u8,
    /// The maximum number of digits after the point, among numbers that have a point.
    pub fraction: Option<u8>,
    /// Whether some number has a point that cannot separate thousands, as that of 1.5 or 0.125.
    pub has_decimal_point: bool,
    /// Whether some number ends with a zero that a floating-point number would not show, as 5.50 does.
    pub has_zeros: bool,
    /// Whether some number has a form that only floating-point numbers have: 1e9, NaN, inf.
    pub is_floating: bool,
    /// Whether some number has more digits than a floating-point number keeps.
    pub is_precise: bool,
    /// Whether some number is so precise that it cannot have come from printing a floating-point value. All
    /// its digits are then significant, so it must not be rounded.
    pub is_exact: bool,
    /// Whether some integer is not within the range of `i64`.
    pub is_large: bool,
    /// Whether some number is not a way to print any floating-point number, so that it would be rounded.
    pub is_rounded: bool,
    pub versions: Versions,
}

/// The column type that is chosen for a set of numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum NumberType {
    Int64,
    /// A floating-point number. Normally, a later value with trailing zeros, such as 5.50, turns the column
    /// into a decimal. If `is_final` is set, the type can no longer change in this way, because no decimal
    /// type holds all the values seen so far. A value such as 5.50 is then read as a floating-point number,
    /// too.
    Float64 {
        is_final: bool,
    },
    /// A decimal with this many digits after the point.
    Decimal {
        scale: u8,
    },
    /// No numeric type holds the numbers.
    Text,
}

impl Shape {
    pub fn merge(self, other: Self) -> Self {
        Shape {
            whole: max(self.whole, other.whole),
            fraction: max(self.fraction, other.fraction),
            has_decimal_point: self.has_decimal_point || other.has_decimal_point,
            has_zeros: self.has_zeros || other.has_zeros,
            is_floating: self.is_floating || other.is_floating,
            is_precise: self.is_precise || other.is_precise,
            is_exact: self.is_exact || other.is_exact,
            is_large: self.is_large || other.is_large,
            is_rounded: self.is_rounded || other.is_rounded,
            versions: self.versions.merge(other.versions),
        }
    }

    /// Returns true if the numbers become floating-point numbers, and one of them is rounded.
    pub fn loses_digits(&self) -> bool {
        self.is_rounded && matches!(self.number_type(), NumberType::Float64 { .. })
    }

    pub fn number_type(&self) -> NumberType {
        let scale = self.fraction.unwrap_or_default();
        let is_decimal = !self.is_floating && self.whole + scale <= DECIMAL_DIGITS;
        match self {
            _ if self.versions.are_likely() => NumberType::Text,
            Shape { is_exact: true, .. } if !is_decimal => NumberType::Text,
            Shape { fraction: None, is_floating: false, .. } if !is_decimal => NumberType::Text,
            _ if !is_decimal => NumberType::Float64 { is_final: true },
            Shape { fraction: None, is_large: false, .. } => NumberType::Int64,
            Shape { fraction: Some(_), has_zeros: false, is_precise: false, .. } => {
                NumberType::Float64 { is_final: false }
            }
            _ => NumberType::Decimal { scale },
        }
    }
}

/// A number as it is written: the parts of `-12.50e3`.
struct Parts<'a> {
    is_negative: bool,
    whole: &'a [u8],
    fraction: Option<&'a [u8]>,
    has_exponent: bool,
}

/// Splits a number into its parts. Returns `None` if the text is not a number, or if it has a leading zero or
/// a plus sign (007, +5). Such text may be an identifier, and as a number it would lose that character.
fn parts(text: &[u8]) -> Option<Parts<'_>> {
    let (is_negative, rest) = match text {
        [b'-', rest @ ..] => (true, rest),
        _ => (false, text),
    };
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (whole, mut rest) = rest.split_at(digits(rest));
    let mut fraction = None;
    if let [b'.', after @ ..] = rest {
        let (found, after) = after.split_at(digits(after));
        (fraction, rest) = (Some(found), after);
    }
    let has_exponent = matches!(rest, [b'e' | b'E', ..]);
    if has_exponent {
        let exponent = rest[1..].strip_prefix(b"+").or(rest[1..].strip_prefix(b"-")).unwrap_or(&rest[1..]);
        if exponent.is_empty() || exponent.len() > 4 || digits(exponent) < exponent.len() {
            return None;
        }
    } else if !rest.is_empty() {
        return None;
    }
    let has_leading_zero = whole.len() > 1 && whole[0] == b'0';
    let digits = whole.len() + fraction.map_or(0, <[u8]>::len);
    let is_number = digits > 0 && digits < 100 && !has_leading_zero;
    is_number.then_some(Parts { is_negative, whole, fraction, has_exponent })
}

/// Returns true if a text has the form `-?[1-9]\d{0,2}\.\d{3}`, so that its point may separate thousands.
pub fn may_be_grouped(text: &str) -> bool {
    match text.strip_prefix('-').unwrap_or(text).as_bytes() {
        [b'1'..=b'9', more @ .., b'.', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9'] => {
            more.len() <= 2 && more.iter().all(u8::is_ascii_digit)
        }
        _ => false,
    }
}

/// Returns true if a text is NaN or infinity, as programs print them.
pub fn is_not_finite(text: &str) -> bool {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    matches!(unsigned, "NaN" | "nan" | "NAN" | "inf" | "Inf" | "INF" | "Infinity" | "infinity")
}

/// Returns the `Shape` of a number. Its decimal separator, if any, must be a point. Returns `None` if the
/// text is not a number, or is beyond the range of floating-point numbers.
pub fn shape(text: &str) -> Option<Shape> {
    /// This many digits distinguish any two floating-point numbers.
    const FLOAT_DIGITS: usize = 17;
    let floating = Shape { is_floating: true, ..Shape::default() };
    let Some(Parts { whole, fraction, has_exponent, .. }) = parts(text.as_bytes()) else {
        return is_not_finite(text).then_some(floating);
    };
    let has_decimal_point = fraction.is_some() && !may_be_grouped(text);
    let is_zero = |digit: &&u8| **digit == b'0';
    let behind = fraction.unwrap_or_default();
    let digits = || whole.iter().chain(behind).skip_while(is_zero).count();
    if has_exponent {
        let value: f64 = text.parse().ok()?;
        let is_rounded = (whole.len() + behind.len() > 15 || value.is_subnormal()) && !is_printed_float(text);
        return (value.is_finite() && (value != 0.0 || digits() == 0)).then_some(Shape {
            has_decimal_point,
            is_rounded,
            ..floating
        });
    }
    let zeros = behind.iter().rev().take_while(is_zero).count();
    let is_precise = whole.len() + behind.len() > 15 && !is_kept_by_float(text);
    Some(Shape {
        whole: whole.len() as u8,
        fraction: fraction.map(|digits| digits.len().max(1) as u8),
        has_decimal_point,
        has_zeros: behind.len() > 1 && zeros > 0,
        is_floating: false,
        is_precise,
        is_exact: is_precise && (zeros == behind.len() || digits() > FLOAT_DIGITS + zeros),
        is_large: fraction.is_none() && whole.len() > 18 && text.parse::<i64>().is_err(),
        is_rounded: is_precise && !is_printed_float(text),
        versions: Versions::default(),
    })
}

/// Returns true if a text has the digits with which the nearest floating-point number is printed: either the
/// fewest that identify it, or as many as the text has, as in NumPy's 1.000000000000000056e-01.
fn is_printed_float(text: &str) -> bool {
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        String::from_iter(mantissa.chars().filter(char::is_ascii_digit)).trim_matches('0').to_owned()
    };
    let digits = significant(text);
    text.parse::<f64>().is_ok_and(|value| {
        digits == significant(&format!("{value:e}"))
            || digits == significant(&format!("{value:.*e}", digits.len().saturating_sub(1)))
    })
}

/// Returns true if a floating-point number keeps all digits of a text, except trailing zeros.
fn is_kept_by_float(text: &str) -> bool {
    let plain = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').trim_start_matches('0').to_owned(),
        false => text.to_owned(),
    };
    text.parse::<f64>().is_ok_and(|value| plain(&value.to_string()) == plain(text))
}

/// Parses an integer, if it is written the way an `i64` is printed.
#[inline]
pub fn int64(text: &str) -> Option<i64> {
    let bytes = text.as_bytes();
    let (is_negative, digits) = match bytes {
        [b'-', digits @ ..] => (true, digits),
        _ => (false, bytes),
    };
    match digits {
        [] => None,
        [b'0'] => Some(0),
        [b'0', ..] => None,
        _ if digits.len() > 18 => text.parse().ok().filter(|_| digits[0] != b'+'),
        _ => {
            let mut value = 0;
            for digit in digits {
                let digit = digit.wrapping_sub(b'0');
                if digit > 9 {
                    return None;
                }
                value = value * 10 + i64::from(digit);
            }
            Some(if is_negative { -value } else { value })
        }
    }
}

/// Parses a number of a column whose type is [`NumberType::Float64`].
#[inline]
pub fn float64(text: &str, is_final: bool, may_round: bool) -> Option<f64> {
    short_float(text.as_bytes()).or_else(|| long_float(text, is_final, may_round))
}

/// Parses a number of up to 15 digits by dividing its digits, read as an integer, by a power of ten. Both
/// operands are exact in an `f64`, so the quotient is correctly rounded.
fn short_float(text: &[u8]) -> Option<f64> {
    const POWERS: [f64; 16] =
        [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];
    let (is_negative, text) = match text {
        [b'-', text @ ..] => (true, text),
        _ => (false, text),
    };
    let (mut digits, mut point) = (0u64, None);
    for (at, byte) in text.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = digits * 10 + u64::from(byte - b'0'),
            b'.' if point.is_none() && at > 0 => point = Some(at),
            _ => return None,
        }
        if at >= 15 {
            return None;
        }
    }
    let fraction = point.map_or(0, |point| text.len() - 1 - point);
    let is_plain = match point {
        Some(_) => fraction == 1 || fraction > 1 && text[text.len() - 1] != b'0',
        None => digits > 0 || text == b"0" && !is_negative,
    };
    let is_plain = is_plain && (text[0] != b'0' || text.len() == 1 || point == Some(1));
    let value = digits as f64 / POWERS[fraction];
    is_plain.then_some(if is_negative { -value } else { value })
}

fn long_float(text: &str, is_final: bool, may_round: bool) -> Option<f64> {
    let shape = shape(text)?;
    let fits = if is_final { !shape.is_exact } else { !shape.has_zeros && !shape.is_precise };
    // Drop the sign of `-nan`, which C prints: a negative NaN would sort before all numbers.
    let value = text.parse().ok().filter(|_| fits && (may_round || !shape.is_rounded));
    value.map(|value: f64| if value.is_nan() { f64::NAN } else { value })
}

/// Parses a number as a decimal with `scale` digits after the point, and returns the unscaled integer: 1.5
/// with a scale of 2 gives 150.
pub fn decimal(text: &str, scale: u8) -> Option<i128> {
    let Parts { is_negative, whole, fraction, has_exponent } = parts(text.as_bytes())?;
    let fraction = fraction.unwrap_or_default();
    let missing = usize::from(scale).checked_sub(fraction.len())?;
    if has_exponent || whole.len() + usize::from(scale) > usize::from(DECIMAL_DIGITS) {
        return None;
    }
    let value =
        whole.iter().chain(fraction).fold(0i128, |value, digit| value * 10 + i128::from(digit - b'0'));
    let value = value * 10i128.pow(missing as u32);
    Some(if is_negative { -value } else { value })
}

/// Rewrites a number with a decimal comma to use a decimal point, and removes any thousands separators:
/// `1.234,5` becomes `1234.5`.
pub fn with_point(text: &str) -> Option<String> {
    let (whole, fraction) = match text.split_once(',') {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (text, None),
    };
    let mut groups = whole.trim_start_matches('-').split('.');
    let first = groups.next().unwrap_or_default();
    let is_grouped = groups.clone().count() > 0;
    let is_first = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let is_right = !is_grouped || is_first && groups.all(|group| group.len() == 3);
    let is_right = is_right && !fraction.is_some_and(|digits| digits.contains(['.', ',']));
    let fraction = fraction.map(|digits| format!(".{digits}")).unwrap_or_default();
    is_right.then(|| whole.replace('.', "") + &fraction)
}

/// Rewrites a number from `notation` into the form that this module parses. For example, with a decimal
/// comma, `1.234,56` becomes `1234.56`.
pub fn normal(text: &str, notation: Notation) -> Option<std::borrow::Cow<'_, str>> {
    if notation.has_decimal_comma { with_point(text).map(Into::into) } else { Some(text.into()) }
}
