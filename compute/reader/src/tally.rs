//! Detects whether a text column was meant to hold numbers or times. Users are warned when they sort by such
//! a column, because its values are compared as text.

use crate::date::looks_like_date;

/// A column with at most this many distinct non-numeric values, such as `NA` and `-`, still counts as mostly
/// numeric, however often these values occur. They are treated as placeholders for missing values.
const PLACEHOLDERS: usize = 3;

/// This many values are enough to decide whether a text column has mostly numbers.
const ENOUGH: u64 = 1000;

#[derive(Default)]
pub struct Tally {
    numbers: u64,
    words: u64,
    /// The first few distinct non-numeric values.
    examples: Vec<String>,
}

impl Tally {
    pub fn add(&mut self, value: &str, is_number: bool) {
        if is_number {
            self.numbers += 1;
        } else {
            self.words += 1;
            self.add_example(value);
        }
    }

    fn add_example(&mut self, word: &str) {
        if self.examples.len() <= PLACEHOLDERS && !self.examples.iter().any(|known| known == word) {
            self.examples.push(word.to_owned());
        }
    }

    pub fn merge(&mut self, other: &Tally) {
        self.numbers += other.numbers;
        self.words += other.words;
        other.examples.iter().for_each(|word| self.add_example(word));
    }

    pub fn has_enough(&self) -> bool {
        self.numbers + self.words >= ENOUGH
    }

    pub fn has_mostly_numbers(&self) -> bool {
        self.numbers > 0 && (self.numbers >= self.words || self.examples.len() <= PLACEHOLDERS)
    }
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
