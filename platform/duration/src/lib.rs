//! Durations in the flags of etcd and etcdctl.
//!
//! Source: Go's `time.ParseDuration`: a sequence of decimal numbers each with a unit, such as `1h30m`,
//! `1.5s`, `100ms`.
#![forbid(unsafe_code)]

use std::time::Duration;

/// Parses a duration in Go's notation. Returns `None` if it is invalid or negative: no flag accepts a
/// negative duration.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(Duration::ZERO);
    }
    if rest.is_empty() {
        return None;
    }
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (number, after) = rest.split_at(digits);
        let (nanos, after) = unit(after)?;
        total = total.checked_add(scaled(number, nanos)?)?;
        rest = after;
    }
    Some(total)
}

/// Parses a unit such as `ms` at the start of `text`. Returns its value in nanoseconds, and the rest of the
/// text.
fn unit(text: &str) -> Option<(u64, &str)> {
    const UNITS: [(&str, u64); 8] = [
        ("ns", 1),
        ("us", 1_000),
        ("\u{b5}s", 1_000),
        ("\u{3bc}s", 1_000),
        ("ms", 1_000_000),
        ("s", 1_000_000_000),
        ("m", 60_000_000_000),
        ("h", 3_600_000_000_000),
    ];
    UNITS.iter().find_map(|(name, nanos)| text.strip_prefix(name).map(|after| (*nanos, after)))
}

/// Returns `number` (digits with at most one point) times `nanos`, computed exactly and truncated to
/// nanoseconds.
fn scaled(number: &str, nanos: u64) -> Option<Duration> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // Keep only fifteen decimals. Even in hours, the largest unit, the dropped digits amount to far less than
    // a nanosecond.
    let fraction = &fraction[..fraction.len().min(15)];
    let mut part: u128 = if fraction.is_empty() { 0 } else { fraction.parse().ok()? };
    part = part * u128::from(nanos) / 10u128.pow(fraction.len() as u32);
    let total = u128::from(whole).checked_mul(u128::from(nanos))?.checked_add(part)?;
    u64::try_from(total).ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_gos() {
        for (text, nanos) in [
            ("0", 0),
            ("0s", 0),
            ("5s", 5_000_000_000),
            ("+5s", 5_000_000_000),
            ("100ms", 100_000_000),
            ("1h30m", 5_400_000_000_000),
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("2us3ns", 2_003),
            ("2\u{b5}s", 2_000),
            ("0.3333333333333333333h", 1_199_999_999_999),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "+", "5", "s", ".s", "1.2.3s", "-1s", "1 s", "5x", "99999999999h", "1s2"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
