//! Infers the dialect of a CSV file from its beginning.

use std::collections::BTreeMap;

use crate::heading::{Heading, Lines, Record};
use crate::options::Options;
use crate::records::{Dialect, Fault, Fields};

/// Separators in the order in which they are tried. The comma comes last, because files with other separators
/// often have commas in their numbers and texts.
const SEPARATORS: &[u8] = b"\t;|,";

/// The maximum number of records to examine in a sample.
const RECORDS: usize = 1000;

/// The inferred format of a CSV file, and the position at which its records begin.
#[derive(Clone, Debug, PartialEq)]
pub struct SniffedCsv {
    pub dialect: Dialect,
    /// The column names; `None` if the file has no header.
    pub names: Option<Vec<String>>,
    /// The number of fields in a record.
    pub width: usize,
    /// The byte offset at which the rows begin, after any title and header. `line` is the line number there.
    pub start: usize,
    pub line: u64,
    pub heading: Heading,
}

/// The result of parsing a sample with one candidate dialect.
struct Reading {
    dialect: Dialect,
    /// The records, without empty ones.
    records: Vec<Record>,
    fault: Option<Fault>,
    /// The most frequent number of fields in a record. The lines of a title above the table do not count.
    width: usize,
    /// The index of the first record that has `width` fields, not counting empty fields at its end.
    first: usize,
    /// Whether all records after `first` have `width` fields, too.
    is_regular: bool,
    /// For a dialect with `has_spaces`: whether every separator in the sample is really followed by a space.
    are_spaced: bool,
}

impl Reading {
    fn new(sample: &[u8], from: usize, is_last: bool, dialect: Dialect) -> Self {
        let (mut records, mut fault, mut fields, mut are_spaced) = (vec![], None, Fields::default(), true);
        let (mut at, mut line) = (from, 1 + lines(&sample[..from]));
        while at < sample.len() && records.len() < RECORDS {
            let length = match dialect.parse(&sample[at..], is_last, &mut fields) {
                Ok(Some(length)) => length,
                Ok(None) => break,
                Err(found) => {
                    fault = Some(found);
                    break;
                }
            };
            let text = String::from_utf8_lossy(&sample[at..at + length]);
            let values: Vec<String> = fields.iter(&text).map(|value| value.trim().to_owned()).collect();
            let next_line = line + lines(&sample[at..at + length]);
            let is_spaced = fields.iter(&text).skip(1).any(|value| value.starts_with(' '));
            let record = Record { from: at, to: at + length, line, next_line, values, is_spaced };
            if record.needed() > 0 || fields.has_quotes {
                records.push(record);
                are_spaced &= fields.are_spaced;
            }
            line = next_line;
            at += length;
        }
        let (first, width) = table_in(&records);
        let is_regular = regular_from(&records) <= first;
        Reading { dialect, records, fault, width, first, is_regular, are_spaced }
    }

    /// Rates how well the dialect fits the sample. A higher score is better.
    fn score(&self) -> u32 {
        match self {
            _ if self.dialect.has_spaces && (!self.are_spaced || self.width == 1) => 0,
            _ if self.fault.is_some() && (self.width == 1 || self.first > 0) => 0,
            _ if self.width > 1 && self.is_regular && self.first == 0 && self.fault.is_none() => 6,
            _ if self.width > 1 && self.is_regular && self.lines().has_title() => 5,
            // The dialect fits, except that some record has too many or too few fields. Reading the file will
            // report that record.
            _ if self.width > 1
                && (self.first == 0
                    || self.lines().has_title() && self.lines().is_surely_header(self.first)) =>
            {
                4
            }
            _ if self.width > 1 && self.dialect.separator == b',' => 3,
            // The dialect finds a table with a header, but the lines above it do not look like a title.
            // Reading the file will report the offending line.
            _ if self.width > 1 && self.is_regular && self.lines().is_surely_header(self.first) => 3,
            _ if self.width > 1 => 1,
            _ => 2,
        }
    }

    fn lines(&self) -> Lines<'_> {
        Lines { records: &self.records, first: self.first, has_separators: self.width > 1 }
    }
}

/// Returns the index of the table's first record, and the number of fields that most of its records have.
fn table_in(records: &[Record]) -> (usize, usize) {
    // Look for a title first. A title can have more lines than a short table has rows, and the most frequent
    // number of fields would then be the title's instead of the table's.
    let notes = records.iter().take_while(|record| record.is_note()).count();
    let lines = Lines { records, first: notes, has_separators: true };
    let is_table = |pair: &[Record]| regular_from(pair) == 0 && pair[0].needed() > 1;
    if records.get(notes..notes + 2).is_some_and(is_table)
        && records[..notes].iter().all(|note| note.values.len() < records[notes].needed())
        && lines.has_title()
        && lines.is_surely_header(notes)
    {
        return (notes, records[notes].values.len());
    }
    let mut counts = BTreeMap::new();
    records.iter().for_each(|record| *counts.entry(record.values.len()).or_insert(0) += 1);
    let width = counts.iter().max_by_key(|(width, count)| (**count, **width)).map_or(1, |(width, _)| *width);
    let first = records.iter().position(|record| record.values.len() == width);
    (first.map_or(0, |first| regular_from(&records[..=first])), width)
}

/// Returns the index from which all records have the same number of fields, ignoring trailing empty fields.
fn regular_from(records: &[Record]) -> usize {
    let (mut needed, mut width) = (0, usize::MAX);
    let is_irregular = |record: &Record| {
        (needed, width) = (needed.max(record.needed()), width.min(record.values.len()));
        needed > width
    };
    records.iter().rposition(is_irregular).map_or(0, |at| at + 1)
}

fn lines(text: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', text).count() as u64
}

/// Returns true if a record has `width` fields, ignoring the trailing empty fields that spreadsheets add.
pub fn has_width<T: AsRef<str>>(values: &[T], width: usize) -> bool {
    values.len() >= width && values[width..].iter().all(|value| value.as_ref().is_empty())
}

/// Infers the dialect from the beginning of a file. `is_last` means that the sample is the whole file.
pub fn detect(sample: &[u8], is_last: bool, options: &Options) -> SniffedCsv {
    let (from, named) = after_preface(sample, options);
    let separators = options.separator.or(named);
    let separators = separators.as_ref().map_or(SEPARATORS, std::slice::from_ref);
    let escapes = options.has_backslashes.map_or(vec![false, true], |escape| vec![escape]);
    let quote = options.quote.unwrap_or(b'"');
    let dialects = escapes.into_iter().flat_map(|has_backslashes| {
        separators.iter().flat_map(move |&separator| {
            let dialect =
                Dialect { separator, quote, has_backslashes, comment: options.comment, has_spaces: false };
            [Dialect { has_spaces: true, ..dialect }, dialect]
        })
    });
    let has_space = |separator| memchr::memmem::find(sample, &[separator, b' ']).is_some();
    let mut best: Option<Reading> = None;
    for dialect in dialects.filter(|dialect| !dialect.has_spaces || has_space(dialect.separator)) {
        let reading = Reading::new(sample, from, is_last, dialect);
        if best.as_ref().is_none_or(|best| reading.score() > best.score()) {
            best = Some(reading);
        }
    }
    best.map_or_else(|| SniffedCsv::empty(options), |reading| found(reading, sample.len(), options))
}

impl SniffedCsv {
    fn empty(options: &Options) -> Self {
        let dialect = Dialect {
            separator: options.separator.unwrap_or(b','),
            quote: options.quote.unwrap_or(b'"'),
            has_backslashes: options.has_backslashes.unwrap_or(false),
            comment: options.comment,
            has_spaces: false,
        };
        SniffedCsv { dialect, names: None, width: 0, start: 0, line: 1, heading: Heading::default() }
    }
}

/// Skips the number of lines given by `options.skip`, and then a line like `sep=;`, if there is one. (Such a
/// line tells spreadsheets the separator.) Returns the offset after the skipped lines, and that separator.
fn after_preface(sample: &[u8], options: &Options) -> (usize, Option<u8>) {
    let mut from = 0;
    for _ in 0..options.skip.unwrap_or(0) {
        from = memchr::memchr(b'\n', &sample[from..]).map_or(sample.len(), |end| from + end + 1);
    }
    let rest = &sample[from..];
    let end = memchr::memchr(b'\n', rest).map_or(rest.len(), |end| end + 1);
    match rest[..end].trim_ascii_end() {
        [s, e, p, b'=', separator] if [*s, *e, *p].eq_ignore_ascii_case(b"sep") => {
            (from + end, Some(*separator))
        }
        // The line consists of `sep=` and a tab. `trim_ascii_end` has removed the tab, so look for it in
        // `rest`.
        [s, e, p, b'='] if [*s, *e, *p].eq_ignore_ascii_case(b"sep") && rest.get(4) == Some(&b'\t') => {
            (from + end, Some(b'\t'))
        }
        _ => (from, None),
    }
}

fn found(reading: Reading, length: usize, options: &Options) -> SniffedCsv {
    let heading = reading.lines().heading(options);
    let Some(first) = reading.records.get(heading.title) else {
        return SniffedCsv { start: length, ..SniffedCsv::empty(options) };
    };
    let mut values = first.values.clone();
    if reading.first <= heading.title {
        // A separator at the end of some lines adds no field.
        let needed = reading.records[heading.title..].iter().map(Record::needed).max().unwrap_or_default();
        let lengths = reading.records[heading.title..].iter().map(|record| record.values.len());
        values.truncate(lengths.filter(|length| *length >= needed).min().unwrap_or_default());
    }
    if heading.is_commented {
        values[0] = values[0].trim_start_matches(['#', ' ']).to_owned();
    }
    let names = heading.has_header.then(|| names(&values));
    let (start, line) =
        if heading.has_header { (first.to, first.next_line) } else { (first.from, first.line) };
    SniffedCsv { dialect: reading.dialect, names, width: values.len(), start, line, heading }
}

/// Returns the column names as written in the file, except that empty and duplicate names are replaced.
fn names(values: &[String]) -> Vec<String> {
    let mut names: Vec<String> = vec![];
    for (at, value) in values.iter().enumerate() {
        let name = if value.is_empty() { unnamed(at) } else { value.clone() };
        let mut unique = name.clone();
        let mut number = 2;
        while names.contains(&unique) {
            unique = format!("{name}_{number}");
            number += 1;
        }
        names.push(unique);
    }
    names
}

/// Returns the default name of the column at index `at`: `column_1` for index 0, and so on.
pub fn unnamed(at: usize) -> String {
    format!("column_{}", at + 1)
}
