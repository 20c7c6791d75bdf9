//! Infers the layout of every file of a table before it is read.

use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use quorate_filesystem::{concurrently, size_and_version};

use crate::column::Column;
use crate::dialect::{self, SniffedCsv, has_width, unnamed};
use crate::heading::Heading;
use crate::inferred_type::InferredType;
use crate::json::{self, Arrangement, Brackets, Next};
use crate::layout::{Error, FileLayout, Form, Layout, Witness, quoted};
use crate::merge::{Columns, FileSchema, merge};
use crate::open::FileEncoding;
use crate::options::{Format, Notation, Options};
use crate::records::{Buffer, Fields};
use crate::split::PART_BYTES;
use crate::tally::{has_decimal_comma, looks_like_number};
use crate::totals::{self, Totals};
use crate::{declared, number, parquet, partition};

/// Whether schema inference reads only a sample of the files, or all their content.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Depth {
    /// Examine the beginning of each file, and some more byte ranges of large files. A value outside of this
    /// sample may contradict the inferred layout; a reader then fails.
    Sample,
    All,
}

/// The total size of the samples of all files. `FILE_BYTES` bounds the sample of each file.
const SAMPLE_BYTES: u64 = 8 << 20;
const FILE_BYTES: std::ops::RangeInclusive<u64> = (16 << 10)..=(1 << 20);

/// In a long file, this many byte ranges are sampled in addition to its beginning. Each has `SPOT_BYTES`.
const SPOTS: u64 = 15;
const SPOT_BYTES: u64 = 32 << 10;

/// Infers the layout (formats and columns) of files, reading several files at a time. If inference from a
/// sample fails, it is repeated on the full content of all files, since a sample may be impossible to parse
/// without the text around it.
///
/// # Errors
/// Fails if a file cannot be read or parsed. The error names the file, the line and the cause.
pub fn infer(paths: &[PathBuf], format: Format, options: &Options, depth: Depth) -> Result<Layout, Error> {
    if format == Format::Json && options.notation.has_decimal_comma {
        // JSON has only one way to write numbers.
        let notation = Notation { has_decimal_comma: false, ..options.notation };
        return infer(paths, format, &Options { notation, ..options.clone() }, depth);
    }
    let schemas = match infer_files(paths, format, options, depth) {
        Err(_) if depth == Depth::Sample => return infer(paths, format, options, Depth::All),
        schemas => schemas?,
    };
    // If some files escape quotes with backslashes, assume that all do. One program probably wrote all the
    // files, and the samples of the other files just had nothing to escape.
    let has_backslashes = |schema: &FileSchema| matches!(&schema.file.form, Form::Csv { dialect, .. } if dialect.has_backslashes);
    if options.has_backslashes.is_none()
        && schemas.iter().any(has_backslashes)
        && !schemas.iter().all(has_backslashes)
    {
        let options = Options { has_backslashes: Some(true), ..options.clone() };
        if let Ok(schemas) = infer_files(paths, format, &options, depth) {
            return merge(schemas, &options, depth == Depth::All);
        }
    }
    merge(schemas, options, depth == Depth::All)
}

fn infer_files(
    paths: &[PathBuf],
    format: Format,
    options: &Options,
    depth: Depth,
) -> Result<Vec<FileSchema>, Error> {
    if format == Format::Parquet {
        // Reading Parquet footers is bound by I/O, so concurrency is not limited to the number of processors.
        return concurrently(paths, |path| parquet::decoding(path, || parquet::infer(path, options, depth)));
    }
    let sample = (SAMPLE_BYTES / paths.len().max(1) as u64).clamp(*FILE_BYTES.start(), *FILE_BYTES.end());
    let (next, schemas) = (AtomicUsize::new(0), Mutex::new(vec![]));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(paths.len()) {
            scope.spawn(|| {
                while let Some(path) = paths.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let schema = Sniffer { path, options, depth, sample }.infer(format);
                    schemas.lock().unwrap_or_else(PoisonError::into_inner).push((path, schema));
                }
            });
        }
    });
    let mut schemas = schemas.into_inner().unwrap_or_else(PoisonError::into_inner);
    schemas.sort_by_key(|(path, _)| *path);
    schemas.into_iter().map(|(_, schema)| schema).collect()
}

struct Sniffer<'a> {
    path: &'a Path,
    options: &'a Options,
    depth: Depth,
    /// How many bytes of the file to sample.
    sample: u64,
}

impl Sniffer<'_> {
    fn error(&self, line: impl Into<Option<u64>>, cause: impl std::fmt::Display) -> Error {
        Error::new(self.path, line, cause)
    }

    fn infer(&self, format: Format) -> Result<FileSchema, Error> {
        let failed = |error: io::Error| self.error(None, error);
        let found = size_and_version(self.path).map_err(failed)?;
        let coding = FileEncoding::detect(self.path, self.options.encoding.as_deref()).map_err(failed)?;
        let mut file = FileLayout::new(self.path, found, coding, Form::Lines);
        if format == Format::Text {
            if self.depth == Depth::All {
                self.lines(file.open().map_err(failed)?)?;
            }
            let mut columns = Columns::default();
            let at = columns.position("line");
            columns.all[at].seen = InferredType::Text;
            return Ok(FileSchema { file, columns });
        }
        let mut head = vec![];
        let text = file.open().map_err(failed)?;
        text.take(self.sample).read_to_end(&mut head).map_err(failed)?;
        let is_last = (head.len() as u64) < self.sample;
        if format == Format::Json {
            file.form = Form::Json(arrangement(&head, is_last));
            return self.json(file, &head, is_last);
        }
        let found = dialect::detect(&head, is_last, self.options);
        let csv = self.csv(&file, &found, &head, is_last);
        // The dialect was detected from `head` alone, but the first quote that is escaped with a backslash
        // may come later. So if the whole file fails to parse, try again with backslashes as escapes.
        let may_escape = self.depth == Depth::All && self.options.has_backslashes.is_none();
        match csv {
            Err(error) if may_escape && !found.dialect.has_backslashes => {
                let options = Options { has_backslashes: Some(true), ..self.options.clone() };
                let found = dialect::detect(&head, is_last, &options);
                self.csv(&file, &found, &head, is_last).map_err(|_| error)
            }
            csv => csv,
        }
    }

    /// Checks that all lines are text, and reports the first one that is not.
    fn lines(&self, text: impl Read) -> Result<(), Error> {
        let (mut text, mut line) = (BufReader::new(text), vec![]);
        for number in 1.. {
            line.clear();
            let length = text.read_until(b'\n', &mut line).map_err(|error| self.error(None, error))?;
            if length == 0 {
                break;
            }
            utf8(&line).map_err(|cause| self.error(number, cause))?;
        }
        Ok(())
    }

    fn witness<'a>(&'a self, value: &'a str, line: Option<u64>) -> impl Fn() -> Option<Witness> + 'a {
        move || Some(Witness { value: value.to_owned(), path: self.path.to_owned(), line })
    }

    fn csv(
        &self,
        file: &FileLayout,
        found: &SniffedCsv,
        head: &[u8],
        is_last: bool,
    ) -> Result<FileSchema, Error> {
        if let Some((line, cause)) = &found.heading.error {
            return Err(self.error(*line, cause));
        }
        let mut rows = Rows::default();
        for at in 0..found.width {
            rows.columns
                .position(&found.names.as_ref().map_or_else(|| unnamed(at), |names| names[at].clone()));
        }
        let mut cuts = None;
        if self.depth == Depth::All {
            let mut text = file.open().map_err(|error| self.error(None, error))?;
            let skipped = io::copy(&mut text.by_ref().take(found.start as u64), &mut io::sink());
            skipped.map_err(|error| self.error(None, error))?;
            let places = self.records(Buffer::new(text), found, Some(found.line), &mut rows, true)?;
            let begin = found.start as u64 + file.coding.mark_bytes();
            cuts = Some(places.into_iter().map(|place| begin + place).collect());
        } else {
            let text = Buffer::new(&head[found.start..]);
            self.records(text, found, Some(found.line), &mut rows, is_last)?;
            if !is_last && file.coding.is_plain() {
                self.spots(file, found, &mut rows).map_err(|error| self.error(None, error))?;
            }
        }
        let form = Form::Csv {
            dialect: found.dialect,
            has_header: found.names.is_some(),
            start: found.start as u64,
            columns: vec![],
        };
        let Heading { warnings, doubts, .. } = found.heading.clone();
        let mut file = FileLayout { form, cuts, warnings, doubts, ..file.clone() };
        rows.columns.is_sample = !is_last && self.depth == Depth::Sample;
        rows.conclude(&mut file, self.options, !rows.columns.is_sample);
        Ok(FileSchema { file, columns: rows.columns })
    }

    /// Samples some byte ranges of a long file. Ranges that contain a quote are skipped, because the record
    /// boundaries there are uncertain.
    fn spots(&self, file: &FileLayout, found: &SniffedCsv, rows: &mut Rows) -> io::Result<()> {
        for spot in 1..=SPOTS {
            let (from, mut text) = (file.bytes / (SPOTS + 1) * spot, vec![]);
            file.open_part(from, from + SPOT_BYTES)?.read_to_end(&mut text)?;
            let begin = memchr::memchr(b'\n', &text).map_or(text.len(), |end| end + 1);
            if from >= found.start as u64 && memchr::memchr(found.dialect.quote, &text).is_none() {
                // Ignore errors in this sample: a reader will report them when it gets there.
                let _ = self.records(Buffer::new(&text[begin..]), found, None, rows, false);
            }
        }
        Ok(())
    }

    /// Returns a checker for the values of a column whose type the user chose. Returns `None` if the user
    /// chose no type or a text type, or if only a sample is examined. With a sample, the values are checked
    /// only when they are read, and errors have no line number.
    fn chosen(&self, seen: Option<&InferredType>) -> Option<Chosen> {
        let seen = seen.filter(|seen| self.depth == Depth::All && !seen.data_type().is_string())?;
        Some(Chosen { name: seen.type_name(), column: Column::new(seen, self.options.notation, true) })
    }

    /// Returns, for each field of a CSV file, the type that the user chose for it, if any.
    fn chosen_fields(&self, columns: &Columns) -> Vec<Option<Chosen>> {
        let names: Vec<&str> = columns.all.iter().map(|column| column.name.as_str()).collect();
        let folders = partition::values(self.path, self.options.root.as_deref());
        match declared::places(&self.options.columns, &names, &folders) {
            Ok(places) if !self.options.columns.is_empty() => places
                .into_iter()
                .map(|place| self.chosen(place.map(|at| &self.options.columns[at].1)))
                .collect(),
            _ => names.iter().map(|name| self.chosen(self.options.types.get(*name))).collect(),
        }
    }

    /// Examines all records of `text`, and adds the findings to `rows`. Returns the offsets of some record
    /// boundaries, at which the text can be split.
    fn records<R: Read>(
        &self,
        mut text: Buffer<R>,
        found: &SniffedCsv,
        mut line: Option<u64>,
        rows: &mut Rows,
        is_whole: bool,
    ) -> Result<Vec<u64>, Error> {
        let (mut fields, mut cuts) = (Fields::default(), vec![]);
        let mut chosen = self.chosen_fields(&rows.columns);
        let with_hint =
            |cause| found.heading.hint.iter().fold(cause, |cause, hint| format!("{cause}. {hint}"));
        loop {
            if text.consumed >= cuts.last().unwrap_or(&0) + PART_BYTES {
                cuts.push(text.consumed);
            }
            let is_last = text.has_ended && is_whole;
            let length = found.dialect.parse(text.data(), is_last, &mut fields);
            let length = length.map_err(|fault| self.error(line, fault.cause()))?;
            let Some(length) = length.filter(|_| !text.data().is_empty()) else {
                if text.has_ended {
                    return Ok(cuts);
                }
                text.fill().map_err(|error| self.error(None, error))?;
                continue;
            };
            let record = utf8(&text.data()[..length]).map_err(|cause| self.error(line, cause))?;
            if !fields.is_blank(record.as_bytes(), found.width) {
                check_width(&fields, record, found.width)
                    .map_err(|cause| self.error(line, with_hint(cause)))?;
                for (at, value) in fields.iter(record).enumerate().take(found.width) {
                    if let Some(chosen) = &mut chosen[at] {
                        chosen.check(value, Column::push).map_err(|cause| self.error(line, cause))?;
                    }
                    rows.columns.has_decimal_commas =
                        rows.columns.has_decimal_commas || has_decimal_comma(value);
                    if rows.columns.is_open(at) && !value.trim_matches(' ').is_empty() {
                        self.add_field(rows, at, value, line);
                    }
                }
                let label = totals::label(fields.iter(record));
                if let Some(line) = line {
                    rows.totals.end_row(line, label, fields.get(record, 0) != Some(""));
                }
            } else if fields.is_empty_row(record.as_bytes(), found.width) {
                rows.first_empty = rows.first_empty.or(line);
            }
            let lines = memchr::memchr_iter(b'\n', record.as_bytes()).count() as u64;
            line = line.map(|line| line + lines);
            text.consume(length);
        }
    }

    /// Adds a value of the column `at` to the findings.
    fn add_field(&self, rows: &mut Rows, at: usize, value: &str, line: Option<u64>) {
        let seen = InferredType::of(value, self.options.notation);
        let is_number =
            !matches!(seen, InferredType::Text | InferredType::Boolean) || looks_like_number(value);
        rows.columns.tallies[at].add(value, is_number);
        if let (InferredType::Number(_), Some(_)) = (&seen, line)
            && let Some(text) = number::normal(value.trim_matches(' '), self.options.notation)
        {
            rows.totals.add_number(at, text.parse().unwrap_or_default());
        }
        rows.columns.add(at, seen, self.witness(value, line));
    }

    fn json(&self, mut file: FileLayout, head: &[u8], is_last: bool) -> Result<FileSchema, Error> {
        let Form::Json(arrangement) = file.form else { return Err(self.error(None, "it is not JSON")) };
        let rows = if self.depth == Depth::Sample {
            self.objects(Buffer::new(head), arrangement, is_last)?
        } else {
            let text = || file.open().map_err(|error| self.error(None, error));
            match self.objects(Buffer::new(text()?), arrangement, true) {
                // The file seemed to have one object per line, but a later object may span several lines. Try
                // again without that assumption.
                Err(error) if arrangement == Arrangement::Lines => {
                    let rows = self.objects(Buffer::new(text()?), Arrangement::Values, true);
                    file.form = Form::Json(Arrangement::Values);
                    rows.map_err(|_| error)?
                }
                rows => rows?,
            }
        };
        rows.conclude(&mut file, self.options, is_last || self.depth == Depth::All);
        Ok(FileSchema { file, columns: rows.columns })
    }

    fn objects<R: Read>(
        &self,
        mut text: Buffer<R>,
        arrangement: Arrangement,
        is_whole: bool,
    ) -> Result<Rows, Error> {
        let mut rows = Rows::default();
        let lines = |data: &[u8]| memchr::memchr_iter(b'\n', data).count() as u64;
        let (mut line, mut brackets, mut chosen) = (1, Brackets::default(), vec![]);
        loop {
            let (from, to) = match json::next(text.data(), text.has_ended && is_whole, arrangement) {
                Next::Value(from, to) => (from, to),
                Next::End => {
                    brackets.pass(text.data(), true).map_err(|cause| self.error(line, cause))?;
                    return Ok(rows);
                }
                Next::Incomplete if text.has_ended => return Ok(rows),
                Next::Incomplete => {
                    text.fill().map_err(|error| self.error(None, error))?;
                    continue;
                }
            };
            line += lines(&text.data()[..from]);
            brackets.pass(&text.data()[..from], false).map_err(|cause| self.error(line, cause))?;
            let object = utf8(&text.data()[from..to]).map_err(|cause| self.error(line, cause))?;
            let members = json::members(object).map_err(|error| {
                let at = line + error.line().saturating_sub(1) as u64;
                self.error(at, json::cause(&error))
            })?;
            for (name, value) in &members {
                let at = rows.columns.position(name);
                if at == chosen.len() {
                    chosen.push(self.chosen(declared::type_of(self.options, name)));
                }
                if let Some(chosen) = &mut chosen[at] {
                    chosen.check(value, Column::push_json).map_err(|cause| self.error(line, cause))?;
                }
                let added = rows.columns.add_json(at, value, self.witness(value, Some(line)));
                added.map_err(|error| self.error(line, error))?;
                if let Ok(number) = value.parse() {
                    rows.totals.add_number(at, number);
                }
            }
            let label = totals::json_label(&members);
            rows.totals.end_row(line, &label, totals::has_first_value(&members));
            line += lines(object.as_bytes());
            text.consume(to);
        }
    }
}

/// What has been inferred from the rows of a file so far.
#[derive(Default)]
struct Rows {
    columns: Columns,
    /// The line of the first row in which all fields are empty.
    first_empty: Option<u64>,
    totals: Totals,
}

impl Rows {
    /// Adds the findings about totals and empty rows to a file. `is_whole` means that all rows were examined.
    fn conclude(&self, file: &mut FileLayout, options: &Options, is_whole: bool) {
        if !options.keeps_totals {
            self.totals.conclude(file, is_whole);
        }
        let is_decided = options.keeps_empty_rows || options.skips_empty_rows;
        file.has_empty_rows = is_decided || self.first_empty.is_some();
        if let Some(line) = self.first_empty.filter(|_| !is_decided) {
            file.doubts.push(format!(
                "there are rows without any value, the first in line {line}. The option empty-rows=skip leaves \
                 them out, and empty-rows=keep reads them as nulls"
            ));
        }
    }
}

/// A type that the user chose for a column.
struct Chosen {
    name: String,
    column: Column,
}

impl Chosen {
    fn check(&mut self, value: &str, push: fn(&mut Column, &str) -> bool) -> Result<(), String> {
        let fits = push(&mut self.column, value) && self.column.finish().is_ok();
        if fits { Ok(()) } else { Err(format!("{} is not of type {}", quoted(value), self.name)) }
    }
}

/// Infers from `head`, the beginning of a JSON file, whether the file has one object per line. Such a file
/// can be divided among readers.
fn arrangement(head: &[u8], is_last: bool) -> Arrangement {
    match json::next(head, is_last, Arrangement::Lines) {
        Next::Value(from, to) if head[from] == b'{' => {
            let is_object = utf8(&head[from..to]).is_ok_and(|line| json::members(line).is_ok());
            if is_object { Arrangement::Lines } else { Arrangement::Values }
        }
        Next::Incomplete if head.trim_ascii_start().first() == Some(&b'{') => Arrangement::Lines,
        _ => Arrangement::Values,
    }
}

/// Returns the text of a record, which must be UTF-8.
pub fn utf8(bytes: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|error| {
        let byte = bytes[error.valid_up_to()];
        format!("the byte 0x{byte:02X} is not valid UTF-8: say in which encoding the file is, for example encoding=windows-1252")
    })
}

/// Checks that a record has `width` fields. Further fields at the end are allowed if they are empty.
pub fn check_width(fields: &Fields, record: &str, width: usize) -> Result<(), String> {
    if fields.len() == width {
        return Ok(());
    }
    let values: Vec<&str> = fields.iter(record).collect();
    if has_width(&values, width) {
        return Ok(());
    }
    Err(format!("there are {} fields instead of {width}", fields.len()))
}
