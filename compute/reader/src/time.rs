//! Timestamps as text.

use std::cmp::max;

use arrow::datatypes::{DataType, TimeUnit};
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime};
use serde::{Deserialize, Serialize};

use crate::date::{self, Dates, EPOCH_DAY, date, number};

/// The zone and precision that a set of times needs.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct TimestampShape {
    /// The offset from UTC, in minutes to the east; `None` if the times have no zone.
    pub zone: Option<i32>,
    /// Whether the times have different offsets. If so, `zone` is UTC.
    pub has_offsets: bool,
    /// The number of digits in the fraction of a second.
    pub digits: u8,
    /// Whether some time is outside the range of nanosecond timestamps, the years 1677 to 2262.
    pub is_far: bool,
    /// How all times are written; `None` if they differ in that.
    pub form: Option<TimeForm>,
}

/// How a date or a time of ISO 8601 is written. Texts of one form have the order of their times.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct TimeForm {
    length: usize,
    /// The byte between the date and the time; 0 for a date.
    separator: u8,
    digits: u8,
    zone: Option<i32>,
}

impl TimeForm {
    pub fn of(text: &str) -> Option<Self> {
        shape(text)?.form
    }

    /// Returns the type of timestamps that holds such times.
    pub fn data_type(self) -> DataType {
        let clock = TimestampShape { zone: self.zone, digits: self.digits, ..TimestampShape::default() };
        clock.data_type()
    }
}

/// Returns the shape of a time, or of a date such as 2026-12-31.
pub fn shape(text: &str) -> Option<TimestampShape> {
    let Some(day) = date::iso(text.as_bytes()) else { return time(text).map(|(_, clock)| clock) };
    let form = Some(TimeForm { length: text.len(), separator: 0, digits: 0, zone: None });
    Some(TimestampShape { form, is_far: is_far(day.year()), ..TimestampShape::default() })
}

fn is_far(year: i32) -> bool {
    !(1678..2262).contains(&year)
}

impl TimestampShape {
    /// Returns a shape that can represent the times of both shapes, or `None` if there is no such shape.
    pub fn merge(self, other: Self) -> Option<Self> {
        let digits = max(self.digits, other.digits);
        let has_offsets = self.has_offsets || other.has_offsets || self.zone != other.zone;
        let zone = if has_offsets { Some(0) } else { self.zone };
        let form = self.form.filter(|_| self.form == other.form);
        let merged = TimestampShape { zone, has_offsets, digits, form, is_far: self.is_far || other.is_far };
        let fits =
            self.zone.is_some() == other.zone.is_some() && !(merged.is_far && merged.has_nanoseconds());
        fits.then_some(merged)
    }

    /// Returns true if the times need more precision than microseconds.
    pub fn has_nanoseconds(self) -> bool {
        self.digits > 6
    }

    pub fn data_type(self) -> DataType {
        let unit = if self.has_nanoseconds() { TimeUnit::Nanosecond } else { TimeUnit::Microsecond };
        DataType::Timestamp(unit, self.zone_name().map(Into::into))
    }

    /// Formats the offset from UTC as an Arrow time zone, such as `+02:00`.
    pub fn zone_name(self) -> Option<String> {
        self.zone.map(|minutes| {
            let sign = if minutes < 0 { '-' } else { '+' };
            format!("{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)
        })
    }
}

/// Parses a date and a time of day, such as 2026-12-31T23:59:59.5+01:00. The `T` can be a space, and
/// everything after the minutes is optional.
pub fn time(text: &str) -> Option<(NaiveDateTime, TimestampShape)> {
    let bytes = text.as_bytes();
    if bytes.len() < 16 || !b"T ".contains(&bytes[10]) || bytes[13] != b':' {
        return None;
    }
    let day = date::iso(&bytes[..10])?;
    let (hour, minute) = (number(&bytes[11..13])?, number(&bytes[14..16])?);
    let (mut second, mut nanoseconds, mut digits, mut rest) = (0, 0, 0, &bytes[16..]);
    if let [b':', tens, ones, after @ ..] = rest {
        (second, rest) = (number(&[*tens, *ones])?, after);
        if let [b'.', after @ ..] = rest {
            digits = after.iter().take_while(|byte| byte.is_ascii_digit()).count();
            if !(1..=9).contains(&digits) {
                return None;
            }
            nanoseconds = number(&after[..digits])? * 10u32.pow(9 - digits as u32);
            rest = &after[digits..];
        }
    }
    let zone = match rest.trim_ascii_start() {
        [] => None,
        b"Z" | b"UTC" => Some(0),
        [sign @ (b'+' | b'-'), hours @ ..] => {
            let (hours, minutes) = match hours {
                [a, b] => (number(&[*a, *b])?, 0),
                [a, b, b':', c, d] | [a, b, c, d] => (number(&[*a, *b])?, number(&[*c, *d])?),
                _ => return None,
            };
            let minutes = i32::try_from(hours * 60 + minutes).ok().filter(|minutes| *minutes < 24 * 60)?;
            Some(if *sign == b'-' { -minutes } else { minutes })
        }
        _ => return None,
    };
    let time = NaiveTime::from_hms_nano_opt(hour, minute, second, nanoseconds)?;
    let time = NaiveDateTime::new(day, time);
    let clock = TimestampShape {
        zone,
        has_offsets: false,
        digits: digits as u8,
        is_far: is_far(time.year()),
        form: Some(TimeForm { length: text.len(), separator: bytes[10], digits: digits as u8, zone }),
    };
    clock.merge(clock).map(|clock| (time, clock))
}

/// Parses a time into microseconds or nanoseconds since the Unix epoch, whichever the shape `of` needs.
/// Returns `None` if the time does not fit that shape. If the shape has no zone, a date alone is accepted,
/// too, and means midnight.
pub fn ticks(text: &str, of: TimestampShape, dates: Dates) -> Option<i64> {
    let midnight = || {
        let day = NaiveDate::from_num_days_from_ce_opt(date(text, dates)? + EPOCH_DAY)?;
        Some((day.and_time(NaiveTime::MIN), TimestampShape::default()))
    };
    let (time, clock) = time(text).or_else(midnight)?;
    let has_zone = clock.zone == of.zone || of.has_offsets && clock.zone.is_some();
    if !has_zone || clock.digits > if of.has_nanoseconds() { 9 } else { 6 } {
        return None;
    }
    let utc = time.and_utc().timestamp() - i64::from(clock.zone.unwrap_or(0)) * 60;
    let time = DateTime::from_timestamp(utc, time.and_utc().timestamp_subsec_nanos())?;
    if of.has_nanoseconds() { time.timestamp_nanos_opt() } else { Some(time.timestamp_micros()) }
}
