//! The lines above the rows of a CSV file: titles, comments and the header.
//!
//! A line is skipped only if it is clearly not a row, and the user then gets a warning. A file is refused if
//! it is unclear whether a line is a title, the header or a row.
//!
//! The first line of the table is its header, unless an option says otherwise. Values never decide that it is
//! a row, since names can be numbers or dates. They only cause a doubt, for which a query is refused.

use crate::declared::by_name;
use crate::inferred_type::InferredType;
use crate::layout::quoted;
use crate::number::is_not_finite;
use crate::options::{Notation, Options};
use crate::tally::looks_like_number;

/// A record from the sample of a CSV file.
pub struct Record {
    pub from: usize,
    pub to: usize,
    pub line: u64,
    pub next_line: u64,
    pub values: Vec<String>,
    /// Whether a space follows a separator, as in a sentence.
    pub is_spaced: bool,
}

impl Record {
    /// Returns the number of fields, without the empty ones at the end.
    pub fn needed(&self) -> usize {
        self.values.iter().rposition(|value| !value.is_empty()).map_or(0, |at| at + 1)
    }

    fn is_comment(&self) -> bool {
        self.values.first().is_some_and(|first| first.starts_with('#'))
    }

    /// Returns true if the record has the form of a title or a comment.
    pub fn is_note(&self) -> bool {
        self.needed() == 1 || self.is_comment()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Heading {
    /// The number of leading records that are skipped as a title or comments.
    pub title: usize,
    pub has_header: bool,
    /// Whether the header begins with `# `, as NumPy writes it.
    pub is_commented: bool,
    pub warnings: Vec<String>,
    /// Why the guess at the title or the header may be wrong.
    pub doubts: Vec<String>,
    /// If the first lines may be a title, this is the option that would skip them. An error about the number
    /// of fields suggests this option.
    pub hint: Option<String>,
    /// A line that could be either a title or the header: its number, and the error message for it.
    pub error: Option<(u64, String)>,
}

/// The records in the sample of a CSV file.
pub struct Lines<'a> {
    pub records: &'a [Record],
    /// The index of the first record that has the most frequent number of fields.
    pub first: usize,
    pub has_separators: bool,
}

impl Lines<'_> {
    /// Returns true if there are records before `first`, and all of them belong to a title.
    pub fn has_title(&self) -> bool {
        self.first > 0 && self.heading(&Options::default()).title >= self.first
    }

    pub fn heading(&self, options: &Options) -> Heading {
        let mut heading = Heading::default();
        if options.skip.is_none() && self.has_separators {
            self.find_title(&mut heading, options);
        }
        heading.has_header =
            options.has_header.unwrap_or(heading.is_commented || self.has_names(heading.title));
        if let Some((first, next)) = self.records.first().zip(self.records.get(heading.title))
            && heading.title > 0
        {
            let (from, to) = (first.line, self.records[heading.title - 1].line);
            let lines =
                if from == to { format!("line {from} is") } else { format!("lines {from} to {to} are") };
            match self.possible_row(heading.title) {
                Some(Record { line, .. }) => heading.doubts.push(format!(
                    "line {line} may be a title or belong to the table. The option skip={} leaves it out, and skip={} keeps it",
                    next.line - 1,
                    line - 1
                )),
                None => heading.warnings.push(format!(
                    "{lines} left out as a title or a comment ({}), and the table begins in line {}. The option skip decides that",
                    quoted(&first.values[0]),
                    next.line
                )),
            }
        }
        if options.has_header.is_none() {
            let doubt = self.doubt_of_header(&heading, options);
            heading.doubts.extend(doubt);
        }
        heading
    }

    /// Returns the first record before `end` that could be a row or a header, rather than a title: it has
    /// several values, or it has separators and the record at `end` could be a row.
    fn possible_row(&self, end: usize) -> Option<&Record> {
        let is_possible =
            |record: &&Record| record.needed() > 1 || record.values.len() > 1 && !self.is_surely_header(end);
        self.records[..end].iter().filter(|record| !record.is_comment()).find(is_possible)
    }

    /// Returns a message if the first line may be a row.
    fn doubt_of_header(&self, heading: &Heading, options: &Options) -> Option<String> {
        let [Record { line, values, .. }, rows @ ..] = self.records.get(heading.title..)? else {
            return None;
        };
        if heading.is_commented {
            return self.has_names(heading.title + 1).then(|| {
                format!("line {line} may be the header or a comment. The option header=yes or comment=# decides that")
            });
        }
        if !heading.has_header || values.iter().all(|value| is_typed(value)) {
            return Some(format!("line {line} may be a row or the header. The option header decides that"));
        }
        let is_declared = values.iter().any(|name| by_name(&options.columns, name).is_some());
        let repeats = |row: &&Record| values.iter().zip(&row.values).any(|(a, b)| a == b && !a.is_empty());
        let cause = match () {
            () if is_declared || self.is_surely_header(heading.title) => return None,
            () if !options.columns.is_empty() => "has none of the declared names".to_owned(),
            () => format!("has a value in common with line {}", rows.iter().find(repeats)?.line),
        };
        Some(format!("line {line} {cause}, so it may be a row or the header. The option header decides that"))
    }

    fn find_title(&self, heading: &mut Heading, options: &Options) {
        // Spreadsheets pad title lines with separators to the width of the table. If the file has no header,
        // such lines could be rows, so they do not count as a title.
        let is_padded = |record: &&Record| {
            options.has_header != Some(false) && (record.needed() == 1 || record.values[0].starts_with("# "))
        };
        let padded = self.records[self.first..].iter().take_while(is_padded).count();
        let end = self.first + padded;
        if padded > 0 && self.is_commented_header(end - 1) && self.is_title(end - 1) {
            (heading.title, heading.is_commented) = (end - 1, true);
        } else if self.is_title(end) {
            heading.title = end;
        } else if self.is_title(self.first) {
            heading.title = self.first;
            if padded == 1 && self.has_names(end) && self.records.get(end).is_some_and(is_full) {
                let (line, next) = (self.records[self.first].line, self.records[end].line);
                let (as_title, as_header) = (next - 1, line - 1);
                let cause = format!(
                    "this may be a title or the header: the option skip={as_title} leaves it out, and skip={as_header} keeps it"
                );
                heading.error = Some((line, cause));
            }
        } else {
            let lines = self.records[self.first].line - 1;
            heading.hint =
                Some(format!("If the table begins in line {}, use the option skip={lines}", lines + 1));
        }
    }

    /// Returns true if the records before `end` are clearly not rows of the table.
    fn is_title(&self, end: usize) -> bool {
        let Some((above, [next, ..])) = self.records.split_at_checked(end) else { return end == 0 };
        let Some(last) = above.last() else { return true };
        let is_apart = next.line > last.next_line;
        let titles = above.iter().filter(|record| !record.is_comment()).count();
        let is_padded = end > self.first;
        if !above.iter().all(Record::is_note) {
            // Some line above has several fields. It can still be a title, such as `Account;123`
            // above a bank statement.
            let has_rows = above.iter().any(|record| is_typed(&record.values[0]));
            return is_apart
                && !has_rows
                && (self.is_surely_header(end) || titles == 1 && self.has_names(end));
        }
        titles == 0
            || is_apart && (!is_padded || self.has_names(end))
            || self.is_surely_header(end)
                && (!is_padded
                    || next.values.iter().skip(1).take(next.needed() - 1).all(|name| !name.is_empty()))
            || titles == 1 && !is_padded && next.values.len() > 2 && self.has_names(end)
    }

    /// Returns true if a line such as `# name,town` names the columns of the rows directly below it.
    fn is_commented_header(&self, at: usize) -> bool {
        let Some([comment, next]) = self.records.get(at..at + 2) else { return false };
        let is_sentence = comment.is_spaced && !next.is_spaced && self.has_names(at + 1);
        let has_all_names = comment.needed() >= next.needed().max(2);
        comment.is_comment() && has_all_names && !is_sentence && !self.is_surely_header(at + 1)
    }

    /// Returns true if the record at `at` consists of names, and in some column all values below it
    /// are numbers or dates.
    pub fn is_surely_header(&self, at: usize) -> bool {
        let is_number = |value: &String| is_typed(value) || looks_like_number(value);
        let Some([header, rows @ ..]) = self.records.get(at..) else { return false };
        let is_above_numbers = |(at, name): (usize, &String)| {
            let mut values =
                rows.iter().filter_map(|row| row.values.get(at)).filter(|value| !value.is_empty()).peekable();
            let is_name = is_typed(name) || !name.is_empty() && !looks_like_number(name);
            is_name && values.peek().is_some() && values.all(is_number)
        };
        self.has_names(at) && header.values.iter().enumerate().any(is_above_numbers)
    }

    /// Returns true if a record consists of names. Numbers and dates are not names, except years or
    /// consecutive numbers: `name,2024,2025` or `name,1,2,3`.
    fn has_names(&self, at: usize) -> bool {
        let Some([Record { values: first, .. }, others @ ..]) = self.records.get(at..) else { return false };
        let typed: Vec<&String> = first.iter().filter(|value| is_typed(value)).collect();
        let numbers: Vec<i32> = typed.iter().filter_map(|value| value.parse().ok()).collect();
        let are_years = numbers.iter().all(|year| (1000..3000).contains(year));
        let are_counted = numbers.len() == typed.len()
            && numbers.len() > if are_years { 1 } else { 2 }
            && numbers.windows(2).all(|pair| pair[1].abs_diff(pair[0]) == 1);
        let has_type = |at: usize, value: &String| {
            let kind = |text: &str| std::mem::discriminant(&InferredType::of(text, Notation::default()));
            let mut values =
                others.iter().filter_map(|record| record.values.get(at)).filter(|value| !value.is_empty());
            values.next().is_none_or(|other| kind(other) == kind(value))
        };
        let is_record = first.iter().enumerate().any(|(at, value)| is_typed(value) && has_type(at, value));
        are_counted || !is_record
    }
}

fn is_full(record: &Record) -> bool {
    record.values.iter().all(|value| !value.is_empty())
}

/// Returns true if a value has a type other than text. NaN and infinity do not count: a column can be named
/// `inf`.
fn is_typed(value: &str) -> bool {
    !is_not_finite(value)
        && !matches!(InferredType::of(value, Notation::default()), InferredType::Nothing | InferredType::Text)
}
