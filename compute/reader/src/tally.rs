//! Detects whether a text column was meant to hold numbers or times. Queries must not order such a column,
//! because its values would be compared as text.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::date::{DateOrders, looks_like_date};
use crate::inferred_type::InferredType;
use crate::json::{self, Token};
use crate::layout::{ColumnLayout, Witness};
use crate::time;

/// A column with at most this many distinct non-numeric values, such as `NA` and `-`, still counts as mostly
/// numeric, however often these values occur. They are treated as placeholders for missing values.
const PLACEHOLDERS: usize = 3;

/// This many values are enough to decide whether a text column has mostly numbers.
const ENOUGH: u64 = 1000;

/// The kinds of values in a column of text that may equal a value with another text.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Spellings {
    /// 9.5 is 9.50, and 1,200 is 1200.
    pub has_numbers: bool,
    /// 05/03/2026 is 5/3/2026 and 2026-03-05.
    pub has_dates: bool,
}

#[derive(Default)]
pub struct Tally {
    numbers: u64,
    words: u64,
    /// The first few distinct non-numeric values.
    examples: Vec<String>,
    first_number: Option<String>,
    spellings: Spellings,
    /// The length of all values, if they have only digits.
    width: Option<usize>,
    /// The tallies of the fields of JSON objects.
    fields: BTreeMap<String, Tally>,
}

impl Tally {
    pub fn add(&mut self, value: &str, is_number: bool) {
        let is_digits = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit());
        self.merge_width(is_digits.then_some(value.len()));
        if !is_number {
            self.words += 1;
            return self.add_example(value);
        }
        self.numbers += 1;
        self.first_number.get_or_insert_with(|| value.to_owned());
        if !is_digits && self.numbers <= ENOUGH {
            let first_word = value.split(' ').next().unwrap_or_default();
            self.spellings.has_dates |= DateOrders::of(first_word).is_some()
                || value.matches('/').count() == 2
                || looks_like_date(value);
            self.spellings.has_numbers |= value.contains(',') || value.matches('.').count() == 1;
        }
    }

    /// Adds a value of JSON, with the fields of objects down to `depth` levels.
    pub fn add_json(&mut self, value: &str, depth: usize) {
        match Token::of(value) {
            Token::Null => {}
            Token::Text(text) => self.add(&text, looks_like_number(&text) || time::shape(&text).is_some()),
            Token::Object if depth > 0 && !self.has_enough() => {
                for (name, value) in json::members(value).unwrap_or_default() {
                    self.fields.entry(name.into_owned()).or_default().add_json(value, depth - 1);
                }
                self.add(value, false);
            }
            token => self.add(value, matches!(token, Token::Number)),
        }
    }

    /// Must be called before the values with this width are counted.
    fn merge_width(&mut self, width: Option<usize>) {
        self.width = width.filter(|_| self.numbers + self.words == 0 || self.width == width);
    }

    fn add_example(&mut self, word: &str) {
        if self.examples.len() <= PLACEHOLDERS && !self.examples.iter().any(|known| known == word) {
            self.examples.push(word.to_owned());
        }
    }

    pub fn merge(&mut self, other: &Tally) {
        if other.numbers + other.words > 0 {
            self.merge_width(other.width);
        }
        self.numbers += other.numbers;
        self.words += other.words;
        other.examples.iter().for_each(|word| self.add_example(word));
        self.first_number = self.first_number.take().or_else(|| other.first_number.clone());
        self.spellings.has_numbers |= other.spellings.has_numbers;
        self.spellings.has_dates |= other.spellings.has_dates;
        for (name, field) in &other.fields {
            self.fields.entry(name.clone()).or_default().merge(field);
        }
    }

    /// Returns false while further values can end a common width, or follow a long run of placeholders.
    pub fn has_enough(&self) -> bool {
        self.numbers + self.words >= ENOUGH
            && self.width.is_none()
            && (self.numbers > 0 || self.examples.len() > PLACEHOLDERS)
    }

    /// Returns true for times of day whose text has another order, as that of `9:05` and `01:05 PM` has.
    fn has_unsorted_times(&self) -> bool {
        let values = || self.examples.iter().chain(&self.first_number);
        values().all(|value| hour_digits(value).is_some())
            && values().any(|value| hour_digits(value) == Some(1) || value.ends_with(['M', 'm']))
    }

    /// Marks a column that was inferred as text although most of its values look like numbers or times, and
    /// does the same for its fields.
    pub fn mark(&self, column: &mut ColumnLayout) {
        let Some(witness) = &column.witness else { return };
        if let InferredType::Object(fields) = &column.seen {
            let field = |(name, seen): &(String, InferredType)| {
                let tally = self.fields.get(name)?;
                let value = tally.first_number.clone().unwrap_or_default();
                let witness = Some(Witness { value, line: None, ..witness.clone() });
                let name = format!("{}.{name}", column.name);
                let mut field = ColumnLayout { name, seen: seen.clone(), witness, ..ColumnLayout::default() };
                tally.mark(&mut field);
                Some(field)
            };
            column.fields = fields.iter().filter_map(field).collect();
        }
        if column.seen.data_type().is_string() && column.time_form().is_none() {
            let has_mostly_numbers =
                self.numbers > 0 && (self.numbers >= self.words || self.examples.len() <= PLACEHOLDERS);
            column.width = self.width;
            column.has_numbers_as_text =
                has_mostly_numbers && self.width.is_none() || self.has_unsorted_times();
            column.spellings = self.spellings;
        }
    }
}

/// Returns the length of the hour, if `text` is written like a time of day.
pub fn hour_digits(text: &str) -> Option<usize> {
    let (hour, rest) = text.split_once(':')?;
    let rest = rest.trim_end_matches([' ', 'A', 'P', 'M', 'a', 'p', 'm']);
    let is_part = |character: char| character.is_ascii_digit() || ":.".contains(character);
    (hour.parse::<u8>().is_ok() && rest.len() >= 2 && rest.chars().all(is_part)).then_some(hour.len())
}

/// Returns true if a person would read `text` as a number or a date: `1,5`, `$9.50`, `12 %`, `1e-400`,
/// `31.12.2026`. Returns false for codes such as `007`, months such as `2026-01` and times of day, since
/// these sort correctly as text.
pub fn looks_like_number(text: &str) -> bool {
    const SIGNS: &str = " +-$€£¥%()";
    let inner = text.trim_matches(|character| SIGNS.contains(character));
    let is_code = text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit()) && text.len() > 1;
    let is_sorted = inner
        .find(|character: char| !character.is_ascii_digit())
        .is_some_and(|at| matches!((at, inner.as_bytes()[at]), (4, b'-') | (2, b':')));
    let is_part = |character: char| character.is_ascii_digit() || " .,'-+/:eE".contains(character);
    let is_numeric = inner.starts_with(|first: char| first.is_ascii_digit()) && inner.chars().all(is_part);
    is_numeric && !is_code && !is_sorted || !is_numeric && looks_like_date(text)
}

/// Returns true for values such as `1,5`, `1,234` and `1.234,50 €`.
pub fn has_decimal_comma(value: &str) -> bool {
    let is_fraction =
        |rest: &str| rest.starts_with(|it: char| it.is_ascii_digit()) && !rest.contains(['.', ',']);
    value.split_once(',').is_some_and(|(_, rest)| is_fraction(rest)) && looks_like_number(value)
}
