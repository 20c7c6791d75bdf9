//! Finds rows that hold the sum of the rows above them, as spreadsheets have at their end. A query would add
//! such a row to the others.

use std::borrow::Cow;

use crate::json::{Members, Token};
use crate::layout::quoted;

/// The labels of such rows. A spreadsheet writes them in its user's language.
const LABELS: [&str; 22] = [
    "total",
    "totals",
    "grand total",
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

/// The error with which a sample or a reader stops at such a label. Only an inference from all rows can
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

/// Returns true if a label is one of those for totals, and nothing else.
#[inline]
pub fn is_label(text: &str) -> bool {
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
    /// The numbers of the current row, each with its field.
    numbers: Vec<(usize, f64)>,
    rows: u64,
    /// Whether some row has an empty first field.
    has_unlabelled: bool,
    /// The line and the label of the first total.
    first: Option<(u64, String)>,
    /// The line of the latest row, if it holds a sum and is the only one without a label.
    unlabelled: Option<u64>,
}

impl Totals {
    pub fn add_number(&mut self, field: usize, number: f64) {
        self.numbers.push((field, number));
    }

    /// Ends a row. `is_labelled` is false if its first field is empty.
    pub fn end_row(&mut self, line: u64, label: &str, is_labelled: bool) {
        let holds_sum = || {
            self.numbers.iter().any(|(field, number)| {
                let is_near = |sum: &f64| *sum != 0.0 && (number - sum).abs() <= sum.abs() * TOLERANCE;
                self.sums.get(*field).is_some_and(is_near)
            })
        };
        let is_total = holds_sum() && (is_label(label) || label.split(' ').any(is_label));
        self.unlabelled =
            (!is_labelled && !self.has_unlabelled && self.rows > 1 && holds_sum()).then_some(line);
        self.has_unlabelled |= !is_labelled;
        self.rows += 1;
        if is_total {
            self.first.get_or_insert_with(|| (line, label.to_owned()));
        }
        for (field, number) in self.numbers.drain(..) {
            self.sums.resize(self.sums.len().max(field + 1), 0.0);
            self.sums[field] += number;
        }
    }

    /// Returns a warning about the first total. `is_whole` means that all rows of the file have been added.
    pub fn warning(&self, is_whole: bool) -> Option<String> {
        let row = match (&self.first, self.unlabelled) {
            (Some((line, label)), _) => format!("line {line} ({})", quoted(label)),
            (None, Some(line)) if is_whole => format!("line {line}"),
            _ => return None,
        };
        Some(format!(
            "{row} holds the sum of the rows above it, but is read as a row, so sums count it too. Leave it \
             out with WHERE"
        ))
    }
}
