//! Converts values as Lua does in Redis on Linux. Where C leaves a conversion undefined, the result is that
//! of x86-64. Scripts make keys of these texts, so every byte counts.

use quorate_resp::format_double;
use rilua::Val;

/// Returns what `tostring` makes of a value that is not a string and has no metatable.
pub(crate) fn text_of(value: Val) -> String {
    match value {
        Val::Num(number) => with_precision(number, 14),
        Val::LightUserdata(0) => "userdata: (nil)".into(),
        _ => value.to_string(),
    }
}

/// Formats a number as `%g` does, with at most 14 significant digits.
pub(crate) fn with_precision(number: f64, digits: u32) -> String {
    let integer = number as i64;
    if integer != 0 && integer as f64 == number && integer.unsigned_abs() < 10_u64.pow(digits) {
        return integer.to_string();
    }
    let text = float(number.abs(), b'g', digits as usize, false);
    if number.is_sign_negative() { format!("-{text}") } else { text }
}

/// Returns the text of a number that is an argument of `redis.call`.
pub(crate) fn word_of(number: f64) -> String {
    // The addition turns -0 into 0.
    if number.is_nan() { text_of(Val::Num(number)) } else { format_double(number + 0.0) }
}

pub(crate) fn to_signed(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// A negative number gives its two's complement.
pub(crate) fn to_unsigned(number: f64) -> u64 {
    let half = i64::MAX as f64;
    (if number >= half { to_signed(number - half) ^ i64::MIN } else { to_signed(number) }) as u64
}

/// Formats a number as `%e`, `%f` or `%g`. The alternative form is that of the flag `#`.
pub(crate) fn float(number: f64, letter: u8, precision: usize, is_alternative: bool) -> String {
    if !number.is_finite() {
        return number.to_string().to_ascii_lowercase();
    }
    let decimals = precision.saturating_sub(usize::from(letter == b'g'));
    let scientific = format!("{number:.decimals$e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: isize = exponent.parse().unwrap_or_default();
    let (mut digits, suffix) = match (letter, decimals.checked_add_signed(-exponent)) {
        (b'f', _) => (format!("{number:.decimals$}"), String::new()),
        (b'g', Some(decimals)) if exponent >= -4 => (format!("{number:.decimals$}"), String::new()),
        _ => (mantissa.to_owned(), format!("e{exponent:+03}")),
    };
    match (digits.contains('.'), is_alternative) {
        (false, true) => digits.push('.'),
        (true, false) if letter == b'g' => {
            digits.truncate(digits.trim_end_matches('0').trim_end_matches('.').len())
        }
        _ => {}
    }
    digits + &suffix
}
