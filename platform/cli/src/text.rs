//! Formats counts, sizes, dates and durations. Times are milliseconds since 1970, and are shown in UTC.

use std::time::SystemTime;

use time::OffsetDateTime;

use crate::output::size;

/// Formats a count with its noun: `1 block`, `2 blocks`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub fn bytes(count: u64) -> String {
    size(i64::try_from(count).unwrap_or(i64::MAX))
}

pub fn hex(bytes: &[u8]) -> String {
    hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower)
}

pub fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

fn utc(ms: u64) -> Option<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp((ms / 1000) as i64).ok().filter(|_| ms > 0)
}

/// Formats a time as `2025-12-31`. Returns `-` for 0, which means unknown, and for a year beyond 9999.
pub fn date(ms: u64) -> String {
    utc(ms).map_or("-".into(), |time| time.date().to_string())
}

/// Formats a time as `2025-12-31T23:59:59Z`. Returns `-` where [`date`] does.
pub fn timestamp(ms: u64) -> String {
    utc(ms).map_or("-".into(), |time| {
        format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
    })
}

/// Formats milliseconds as flags take them, such as `1h30m`.
pub fn duration(ms: u64) -> String {
    let parts = [(ms / 3_600_000, "h"), (ms / 60_000 % 60, "m"), (ms / 1000 % 60, "s"), (ms % 1000, "ms")];
    let parts = parts.iter().filter(|(count, _)| *count > 0).map(|(count, unit)| format!("{count}{unit}"));
    if ms == 0 { "0s".into() } else { parts.collect() }
}

/// Escapes control characters, so that another user's text cannot forge a line or control the terminal.
pub fn escaped(text: &str) -> String {
    let is_control =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.chars().map(|c| if is_control(c) { c.escape_default().to_string() } else { c.into() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_know_leap_years() {
        let dates = [0, 1, 951_782_400, 1_767_225_599, 1_767_225_600, 4_107_542_400].map(|s| date(s * 1000));
        assert_eq!(dates, ["-", "1970-01-01", "2000-02-29", "2025-12-31", "2026-01-01", "2100-03-01"]);
        assert_eq!(date(u64::MAX), "-");
    }

    #[test]
    fn durations_leave_out_empty_units() {
        assert_eq!([0, 1500, 86_400_000, 5_400_000].map(duration), ["0s", "1s500ms", "24h", "1h30m"]);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("ü\n\x1b[2J"), "ü\\n\\u{1b}[2J");
    }
}
