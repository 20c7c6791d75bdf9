//! Dates as text.

use chrono::{Datelike, Month, NaiveDate, Weekday};
use serde::{Deserialize, Serialize};

/// The number of the day 1970-01-01 in the Common Era.
pub const EPOCH_DAY: i32 = 719_163;

/// The order of day and month in dates that begin with two numbers.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub enum Dates {
    /// No order is given. It is inferred for each column, if only one fits all of its dates.
    #[default]
    Iso,
    /// 31.12.2026, 31/12/2026 or 31-12-2026.
    DayFirst,
    /// 12/31/2026, 12.31.2026 or 12-31-2026.
    MonthFirst,
}

/// The orders of day and month in which all of a set of dates, such as 05/03/2026, are valid.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct DateOrders {
    pub day_first: bool,
    pub month_first: bool,
}

impl DateOrders {
    /// Returns the orders in which `text` is a date, or `None` if there is none.
    pub fn of(text: &str) -> Option<Self> {
        let fits = |order| numeric(text, order).is_some();
        let orders = DateOrders { day_first: fits(Dates::DayFirst), month_first: fits(Dates::MonthFirst) };
        // Nobody writes the month first with dots, so 10.13.2020 is a version number.
        orders.if_any().filter(|_| orders.day_first || !text.contains('.'))
    }

    pub fn merge(self, other: Self) -> Option<Self> {
        let day_first = self.day_first && other.day_first;
        DateOrders { day_first, month_first: self.month_first && other.month_first }.if_any()
    }

    fn if_any(self) -> Option<Self> {
        (self.day_first || self.month_first).then_some(self)
    }

    /// Returns the order, unless both are possible.
    pub fn only(self) -> Option<Dates> {
        (self.day_first != self.month_first).then_some(if self.day_first {
            Dates::DayFirst
        } else {
            Dates::MonthFirst
        })
    }
}

/// Parses up to nine digits.
pub fn number(text: &[u8]) -> Option<u32> {
    let digit = |value: u32, byte: &u8| byte.is_ascii_digit().then(|| value * 10 + u32::from(byte - b'0'));
    if text.is_empty() || text.len() > 9 { None } else { text.iter().try_fold(0, digit) }
}

/// Parses a date into days since the Unix epoch. `dates` decides on those that begin with two numbers.
pub fn date(text: &str, dates: Dates) -> Option<i32> {
    let found = iso(text.as_bytes()).or_else(|| numeric(text, dates)).or_else(|| unambiguous(text))?;
    Some(found.num_days_from_ce() - EPOCH_DAY)
}

/// Parses 2026-12-31.
pub fn iso(text: &[u8]) -> Option<NaiveDate> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    NaiveDate::from_ymd_opt(number(&text[..4])? as i32, number(&text[5..7])?, number(&text[8..])?)
}

fn day_of(year: &str, month: u32, day: &str) -> Option<NaiveDate> {
    let year = number(year.as_bytes()).filter(|_| year.len() == 4)?;
    NaiveDate::from_ymd_opt(year as i32, month, two_digits(day)?)
}

fn two_digits(text: &str) -> Option<u32> {
    number(text.as_bytes()).filter(|_| text.len() <= 2)
}

fn exactly_three<'a>(mut parts: impl Iterator<Item = &'a str>) -> Option<[&'a str; 3]> {
    let three = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(three)
}

/// Parses 31.12.2026 or 12/31/2026.
fn numeric(text: &str, order: Dates) -> Option<NaiveDate> {
    let mark = text.chars().find(|it| !it.is_ascii_digit()).filter(|mark| "./-".contains(*mark))?;
    let [first, second, year] = exactly_three(text.split(mark))?;
    match order {
        Dates::Iso => None,
        Dates::DayFirst => day_of(year, two_digits(second)?, first),
        Dates::MonthFirst => day_of(year, two_digits(first)?, second),
    }
}

/// Parses 2026/12/31, and dates with an English month: 31 Dec 2026, 31-DEC-2026, December 31, 2026.
fn unambiguous(text: &str) -> Option<NaiveDate> {
    const LONGEST: usize = "September 30, 2026".len();
    if text.len() > LONGEST || !text.ends_with(|last: char| last.is_ascii_digit()) {
        return None;
    }
    let [first, second, third] =
        exactly_three(text.split([' ', '-', '/', '.', ',']).filter(|it| !it.is_empty()))?;
    match (month(first), month(second)) {
        (Some(month), _) => day_of(third, month, second),
        _ if !text.starts_with(|first: char| first.is_ascii_digit()) => None,
        (_, Some(month)) => day_of(third, month, first).or_else(|| day_of(first, month, third)),
        _ => day_of(first, two_digits(second)?, third).filter(|_| text.matches('/').count() == 2),
    }
}

fn month(name: &str) -> Option<u32> {
    let name = if name.eq_ignore_ascii_case("sept") { "sep" } else { name };
    name.parse::<Month>().ok().map(|month| month.number_from_month())
}

/// Returns true if a person would read `text` as a date or a time that has words in it, whether or not it
/// can be parsed: `14-Mar-26`, `Mar 2026`, `14. März 2026`, `11/23/2026 2:30 PM`.
pub fn looks_like_date(text: &str) -> bool {
    const LONGEST: usize = 48;
    const FILLERS: [&str; 10] = ["am", "pm", "st", "nd", "rd", "th", "of", "at", "gmt", "utc"];
    if text.len() > LONGEST {
        return false;
    }
    let parts = |is_part: fn(char) -> bool| {
        Vec::from_iter(text.split(|it| !is_part(it)).filter(|part| !part.is_empty()))
    };
    let words = parts(char::is_alphabetic);
    let numbers = parts(|it| it.is_ascii_digit());
    let is_filler = |word: &str| {
        word.parse::<Weekday>().is_ok() || FILLERS.iter().any(|filler| filler.eq_ignore_ascii_case(word))
    };
    match (&words[..], &numbers[..]) {
        ([], _) | (_, []) => false,
        // The month is in another language.
        ([_], [day, year]) if text.starts_with(day) && text.ends_with(&format!(" {year}")) => {
            day_of(year, 1, day).is_some()
        }
        _ => {
            words.iter().all(|word| month(word).is_some() || is_filler(word))
                && (numbers.len() >= 2 || words.iter().any(|word| month(word).is_some()))
                // As text, 2026-01-05 10:00 UTC is ordered correctly.
                && (numbers[0].len() <= 2 || words.iter().any(|word| month(word).is_some()))
        }
    }
}
