//! Finds rows that hold the sum of the rows above them, as spreadsheets have at their end. A query would add
//! such a row to the others.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::json::{Members, Token};
use crate::layout::{FileLayout, quoted};

/// The labels of such rows. A spreadsheet writes them in its user's language.
const LABELS: [&str; 21] = [
    "total",
    "totals",
    "subtotal",
    "sub-total",
    "sum",
    "gesamt",
    "summe",
    "gesamtsumme",
    "gesamtergebnis",
    "totale",
    "totaal",
    "totalt",
    "suma",
    "summa",
    "razem",
    "итого",
    "всего",
    "合計",
    "合计",
    "总计",
    "합계",
];

/// The error with which a reader stops at such a label. Only an inference from all rows can
/// compare the row with their sum, and knows its line.
pub const UNCHECKED: &str = "a row may hold a total";

/// How far a total may be from the sum, relative to it. The rows above may have been rounded.
const TOLERANCE: f64 = 1e-3;

/// Returns a record's label: its first value that is neither empty nor begins with a digit.
pub fn label<T: AsRef<str> + Default>(values: impl IntoIterator<Item = T>) -> T {
    values
        .into_iter()
        .find(|value| value.as_ref().starts_with(|first: char| !first.is_ascii_digit()))
        .unwrap_or_default()
}

/// Returns the label of a JSON object.
pub fn json_label<'a>(members: &Members<'a>) -> Cow<'a, str> {
    label(members.iter().filter_map(|(_, value)| match Token::of(value) {
        Token::Text(text) => Some(text),
        _ => None,
    }))
}

/// Returns false if the first field of a JSON object is empty.
pub fn has_first_value(members: &Members<'_>) -> bool {
    !matches!(members.first(), Some((_, "null" | "\"\"")))
}

/// Which rows make a reader stop with [`UNCHECKED`].
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum TotalCheck {
    /// All rows have been examined, or an option keeps totals.
    None,
    Labels,
    /// Also a row whose first field is empty, since the sample has no such row.
    LabelsAndGaps,
}

impl TotalCheck {
    #[inline]
    pub fn suspects<T: AsRef<str>>(self, label: impl FnOnce() -> T, is_labelled: bool) -> bool {
        self == TotalCheck::LabelsAndGaps && !is_labelled
            || self != TotalCheck::None && names_total(label().as_ref())
    }
}

/// Returns true if a label has a word for totals, as `North Total` does, and is not a long text.
#[inline]
fn names_total(label: &str) -> bool {
    const LONGEST: usize = 64;
    label.len() <= LONGEST && label.split(' ').any(is_label)
}

#[inline]
fn is_label(text: &str) -> bool {
    const LONGEST: usize = 16;
    text.len() <= LONGEST && {
        let text = text.trim_matches([' ', ':']);
        match text.is_ascii() {
            true => LABELS.iter().any(|label| label.eq_ignore_ascii_case(text)),
            false => LABELS.iter().any(|label| label.chars().eq(text.chars().flat_map(char::to_lowercase))),
        }
    }
}

/// Follows the rows of one file from its beginning.
#[derive(Default)]
pub struct Totals {
    /// The sum of each field.
    sums: Vec<f64>,
    /// How many numbers each sum has.
    counts: Vec<u64>,
    /// The numbers of the current row, each with its field.
    numbers: Vec<(usize, f64)>,
    rows: u64,
    /// Whether some row has an empty first field.
    has_unlabelled: bool,
    /// The line and the label of the first total.
    first: Option<(u64, String)>,
    /// The line of the latest row, if it holds a sum and is the only one without a label.
    unlabelled: Option<u64>,
    /// The line of the first row, if it has the label of a total.
    leading: Option<u64>,
    /// The numbers of that row.
    leading_numbers: Vec<(usize, f64)>,
}

impl Totals {
    pub fn add_number(&mut self, field: usize, number: f64) {
        self.numbers.push((field, number));
    }

    /// Ends a row. `is_labelled` is false if its first field is empty.
    pub fn end_row(&mut self, line: u64, label: &str, is_labelled: bool) {
        // A label such as `total cost` may name an ordinary row, which has the year of the row above it.
        let is_year = |number: f64| {
            (1900.0..2100.0).contains(&number) && !label.split_whitespace().next_back().is_some_and(is_label)
        };
        let is_total = names_total(label) && self.holds_sum(is_year);
        self.unlabelled = (!is_labelled && !self.has_unlabelled && self.rows > 1 && self.holds_sum(|_| true))
            .then_some(line);
        self.has_unlabelled |= !is_labelled;
        if self.rows == 0 && names_total(label) {
            self.leading = Some(line);
            self.leading_numbers.clone_from(&self.numbers);
        }
        self.rows += 1;
        if is_total {
            self.first.get_or_insert_with(|| (line, label.to_owned()));
        }
        for (field, number) in self.numbers.drain(..) {
            self.sums.resize(self.sums.len().max(field + 1), 0.0);
            self.sums[field] += number;
            self.counts.resize(self.sums.len(), 0);
            self.counts[field] += 1;
        }
    }

    /// Returns true if the current row holds the sum of those above it. A number that merely repeats the only
    /// one above it is ignored if `may_repeat` says so, and other numbers of the row are not sums.
    fn holds_sum(&self, may_repeat: impl Fn(f64) -> bool) -> bool {
        let is_sum = |&(field, number): &(usize, f64)| {
            let is_near = |sum: &f64| *sum != 0.0 && (number - sum).abs() <= sum.abs() * TOLERANCE;
            self.sums.get(field).is_some_and(is_near)
        };
        let is_ignored = |&(field, number): &(usize, f64)| {
            self.counts[field] == 1 && may_repeat(number) && !self.numbers.iter().all(is_sum)
        };
        self.numbers.iter().any(|number| is_sum(number) && !is_ignored(number))
    }

    /// Returns true if the first row holds the sum of at least two further ones, as in official statistics.
    fn begins_with_sum(&self) -> bool {
        let is_half = |&(field, number): &(usize, f64)| {
            number != 0.0 && (self.sums[field] - 2.0 * number).abs() <= number.abs() * TOLERANCE
        };
        self.rows > 2 && self.leading_numbers.iter().any(is_half)
    }

    /// Adds the findings to a file. `is_whole` means that all of its rows have been added.
    pub fn conclude(&self, file: &mut FileLayout, is_whole: bool) {
        file.total_check = match () {
            () if is_whole => TotalCheck::None,
            () if self.has_unlabelled => TotalCheck::Labels,
            () => TotalCheck::LabelsAndGaps,
        };
        let row = match (&self.first, self.unlabelled) {
            (Some((line, label)), _) => format!("line {line} ({})", quoted(label)),
            (None, Some(line)) if is_whole => format!("line {line}"),
            _ if let Some(line) = self.leading.filter(|_| is_whole && self.begins_with_sum()) => {
                format!("line {line}")
            }
            _ => return,
        };
        file.doubts.push(format!(
            "{row} holds the sum of other rows, so sums would count them twice. The option totals=keep \
             reads it as a row, which WHERE can leave out"
        ));
    }
}
