//! Reads the splits (parts of files) that are assigned to one reader, and yields their rows as record
//! batches.

use std::io::Read;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;

use crate::column::Column;
use crate::infer::{check_width, utf8};
use crate::json::{self, Brackets, Next};
use crate::layout::{Error, FileLayout, Form, Layout};
use crate::parquet::Batches;
use crate::records::{Buffer, Dialect, Fields};
use crate::split::Split;
use crate::totals;

/// A batch ends at this many bytes of text, so that long records do not pile up.
const BATCH_BYTES: u64 = 4 << 20;

/// Reads the requested columns from a list of splits (parts of files).
///
/// A value that does not fit the table's `Layout` causes an [`Error`], and is never read as another value. If
/// the layout was inferred from a sample, inferring it again from all values may resolve the error.
pub struct Reader {
    layout: Arc<Layout>,
    splits: std::vec::IntoIter<Split>,
    schema: SchemaRef,
    batch_rows: usize,
    /// The requested columns, each with its index in the table.
    columns: Vec<(usize, Column)>,
    part: Option<Part>,
    /// The file that was opened last.
    file: usize,
    /// The reader that does all the work if the files are Parquet.
    parquet: Option<Batches>,
}

/// The state of reading one `Split`, which is a part of a file.
struct Part {
    file: usize,
    text: Buffer<Box<dyn Read + Send>>,
    fields: Fields,
    /// For each field of a CSV record, which of the reader's columns receives its value, if any.
    places: Vec<Place>,
    brackets: Brackets,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Column(usize),
    NotWanted,
    /// The table has no such column, so the field must be empty.
    Nowhere,
}

impl Reader {
    pub fn new(layout: Arc<Layout>, splits: Vec<Split>, projection: &[usize], batch_rows: usize) -> Self {
        let schema = Arc::new(
            layout.schema().project(projection).unwrap_or_else(|_| layout.schema().as_ref().clone()),
        );
        let column = |&at: &usize| (at, Column::of(&layout.columns[at], layout.notation));
        let columns = projection.iter().map(column).collect();
        let is_parquet = layout.files.iter().any(|file| matches!(file.form, Form::Parquet { .. }));
        let parquet = is_parquet
            .then(|| Batches::new(layout.clone(), splits.clone(), projection, schema.clone(), batch_rows));
        Reader {
            layout,
            splits: splits.into_iter(),
            schema,
            batch_rows,
            columns,
            part: None,
            file: 0,
            parquet,
        }
    }

    pub fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn open(&self, split: Split) -> Result<Part, Error> {
        let file = &self.layout.files[split.file];
        let failed = |error| Error::new(&file.path, None, error);
        let place = |at: usize| match self.columns.iter().position(|(column, _)| *column == at) {
            Some(place) => Place::Column(place),
            None => Place::NotWanted,
        };
        let unknown = if self.layout.is_declared { Place::NotWanted } else { Place::Nowhere };
        let (start, places) = match &file.form {
            Form::Csv { start, columns, .. } => {
                (*start, columns.iter().map(|at| at.map_or(unknown, place)).collect())
            }
            _ => (0, vec![]),
        };
        let mut text = if file.coding.is_plain() {
            let mark = file.coding.mark_bytes();
            let from = if split.from == 0 { start + mark } else { split.from };
            file.open_part(from, split.to.unwrap_or(u64::MAX)).map_err(failed)?
        } else {
            file.open().map_err(failed)?
        };
        if !file.coding.is_plain() {
            std::io::copy(&mut text.by_ref().take(start), &mut std::io::sink()).map_err(failed)?;
        }
        Ok(Part {
            file: split.file,
            text: Buffer::new(text),
            fields: Fields::default(),
            places,
            brackets: Brackets::default(),
        })
    }

    fn finish(&mut self, rows: usize) -> Result<RecordBatch, Error> {
        let columns: Result<Vec<ArrayRef>, _> =
            self.columns.iter_mut().map(|(_, column)| column.finish()).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        columns
            .and_then(|columns| RecordBatch::try_new_with_options(self.schema.clone(), columns, &options))
            .map_err(|error| Error::new(&self.layout.files[self.file].path, None, error))
    }

    /// Appends records until the batch is full or all splits are read. Returns the number of records.
    fn fill(&mut self) -> Result<usize, Error> {
        let (mut rows, mut bytes) = (0, 0);
        while rows < self.batch_rows && bytes < BATCH_BYTES {
            if self.part.is_none() {
                let Some(split) = self.splits.next() else { break };
                (self.part, self.file) = (Some(self.open(split)?), split.file);
            }
            let Some(part) = &mut self.part else { break };
            let before = part.text.consumed;
            let wanted = Wanted { rows: self.batch_rows - rows, consumed: before + BATCH_BYTES - bytes };
            let read = match &self.layout.files[part.file].form {
                Form::Csv { dialect, .. } => part.csv(*dialect, &self.layout, &mut self.columns, wanted)?,
                _ => part.values(&self.layout, &mut self.columns, wanted)?,
            };
            rows += read;
            bytes += part.text.consumed - before;
            if part.text.has_ended && part.text.data().is_empty() {
                let path = &self.layout.files[part.file].path;
                part.brackets.pass(&[], true).map_err(|cause| Error::new(path, None, cause))?;
                self.part = None;
            }
        }
        Ok(rows)
    }
}

/// The limits for one read from a [`Part`]. The read stops after `rows` records, or when `consumed` bytes of
/// the part have been consumed in total.
#[derive(Clone, Copy)]
struct Wanted {
    rows: usize,
    consumed: u64,
}

impl Iterator for Reader {
    type Item = Result<RecordBatch, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(parquet) = &mut self.parquet {
            return parquet.next().transpose();
        }
        match self.fill() {
            Ok(0) => None,
            Ok(rows) => Some(self.finish(rows)),
            Err(error) => Some(Err(error)),
        }
    }
}

impl Part {
    /// Reads CSV records, appends them to `columns` as rows, and returns their number.
    fn csv(
        &mut self,
        dialect: Dialect,
        layout: &Layout,
        columns: &mut [(usize, Column)],
        wanted: Wanted,
    ) -> Result<usize, Error> {
        let (file, rows) = (&layout.files[self.file], self.records(dialect, layout, columns, wanted)?);
        for (place, (at, column)) in columns.iter_mut().enumerate() {
            if !self.places.contains(&Place::Column(place)) {
                let pushed = (0..rows).try_for_each(|_| push_missing(file, *at, column));
                pushed.map_err(|cause| Error::new(&file.path, None, cause))?;
            }
        }
        Ok(rows)
    }

    fn records(
        &mut self,
        dialect: Dialect,
        layout: &Layout,
        columns: &mut [(usize, Column)],
        wanted: Wanted,
    ) -> Result<usize, Error> {
        let file = &layout.files[self.file];
        let failed = |cause: String| Error::new(&file.path, None, cause);
        let mut rows = 0;
        while rows < wanted.rows && self.text.consumed < wanted.consumed {
            let length = dialect.parse(self.text.data(), self.text.has_ended, &mut self.fields);
            let length = length.map_err(|fault| failed(fault.cause().into()))?;
            let Some(length) = length.filter(|_| !self.text.data().is_empty()) else {
                if self.text.has_ended {
                    return Ok(rows);
                }
                self.text.fill().map_err(|error| failed(error.to_string()))?;
                continue;
            };
            if !self.fields.is_blank(&self.text.data()[..length], self.places.len()) {
                let record = utf8(&self.text.data()[..length]).map_err(failed)?;
                check_width(&self.fields, record, self.places.len()).map_err(failed)?;
                let label = || totals::label(self.fields.iter(record));
                if file.total_check.suspects(label, self.fields.get(record, 0) != Some("")) {
                    return Err(failed(totals::UNCHECKED.into()));
                }
                for (place, value) in self.places.iter().zip(self.fields.iter(record)) {
                    let fits = match place {
                        Place::Column(place) => columns[*place].1.push(value),
                        Place::NotWanted => true,
                        Place::Nowhere => value.is_empty(),
                    };
                    if !fits {
                        return Err(failed(format!("{value:?} does not fit its column")));
                    }
                }
                rows += 1;
            } else if self.fields.is_empty_row(&self.text.data()[..length], self.places.len()) {
                if layout.keeps_empty_rows {
                    for place in &self.places {
                        if let Place::Column(place) = place {
                            columns[*place].1.push_null();
                        }
                    }
                    rows += 1;
                } else if !file.has_empty_rows {
                    // Schema inference saw no empty row in this file. Fail, so that the caller can repeat the
                    // inference on the whole file. That pass tells the user about the row.
                    return Err(failed("a row has no value".into()));
                }
            }
            self.text.consume(length);
        }
        Ok(rows)
    }

    /// Reads JSON objects or lines of text, appends them to `columns` as rows, and returns their number.
    fn values(
        &mut self,
        layout: &Layout,
        columns: &mut [(usize, Column)],
        wanted: Wanted,
    ) -> Result<usize, Error> {
        let file = &layout.files[self.file];
        let failed = |cause: String| Error::new(&file.path, None, cause);
        let mut rows = 0;
        while rows < wanted.rows && self.text.consumed < wanted.consumed {
            let (data, is_last) = (self.text.data(), self.text.has_ended);
            let next = match file.form {
                Form::Json(arrangement) => json::next(data, is_last, arrangement),
                _ => next_line(data, is_last),
            };
            let (from, to) = match next {
                Next::Value(from, to) => (from, to),
                Next::End => {
                    self.brackets.pass(data, true).map_err(|cause| failed(cause.into()))?;
                    self.text.consume(data.len());
                    return Ok(rows);
                }
                Next::Incomplete => {
                    self.text.fill().map_err(|error| failed(error.to_string()))?;
                    continue;
                }
            };
            self.brackets.pass(&data[..from], false).map_err(|cause| failed(cause.into()))?;
            let value = utf8(&data[from..to]).map_err(failed)?;
            match file.form {
                Form::Json(_) => push_object(value, layout, file, columns).map_err(failed)?,
                _ => {
                    let line = value.strip_suffix('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
                    for (at, column) in columns.iter_mut() {
                        match at {
                            0 => column.push_text(line.unwrap_or(value)),
                            _ => push_missing(file, *at, column).map_err(failed)?,
                        }
                    }
                }
            }
            rows += 1;
            self.text.consume(to);
        }
        Ok(rows)
    }
}

/// Finds the next line, including its line ending.
fn next_line(data: &[u8], is_last: bool) -> Next {
    match memchr::memchr(b'\n', data) {
        Some(end) => Next::Value(0, end + 1),
        None if !is_last => Next::Incomplete,
        None if data.is_empty() => Next::End,
        None => Next::Value(0, data.len()),
    }
}

/// Appends a value to a column for which the record has no field. If a folder in the file's path names the
/// column, as `year=2026` does, the value comes from the folder's name. Otherwise it is a null.
fn push_missing(file: &FileLayout, at: usize, column: &mut Column) -> Result<(), String> {
    let value = file.constant(at).unwrap_or_default();
    if column.push(value) {
        Ok(())
    } else {
        Err(format!("{value:?} in the name of its folder does not fit its column"))
    }
}

fn push_object(
    object: &str,
    layout: &Layout,
    file: &FileLayout,
    columns: &mut [(usize, Column)],
) -> Result<(), String> {
    let members = json::members(object).map_err(|error| json::cause(&error))?;
    if file.total_check.suspects(|| totals::json_label(&members), totals::has_first_value(&members)) {
        return Err(totals::UNCHECKED.into());
    }
    // The object's value for each column of the table, or `None` if the object lacks that field.
    let mut values = vec![None; layout.columns.len()];
    for (at, (name, value)) in members.iter().enumerate() {
        // Try the column at position `at` first: most JSON objects list their fields in the same order.
        let is_here = |column: &usize| layout.columns.get(*column).is_some_and(|column| column.name == *name);
        let column = Some(at).filter(is_here).or_else(|| (0..values.len()).find(is_here));
        let alias = || file.aliases.iter().find(|(alias, _)| alias == name).map(|(_, column)| *column);
        let declared = || {
            layout
                .columns
                .iter()
                .position(|column| layout.is_declared && column.name.eq_ignore_ascii_case(name))
        };
        match column.or_else(alias) {
            Some(column) => values[column] = Some(*value),
            None if let Some(column) = declared() => values[column] = values[column].or(Some(*value)),
            None if *value == "null" || layout.is_declared => {}
            None => return Err(format!("{name:?} is a new column")),
        }
    }
    for (at, column) in columns.iter_mut() {
        match values[*at] {
            Some(value) if !column.push_json(value) => {
                let misfit = || format!("{value} does not fit the column {:?}", layout.columns[*at].name);
                return Err(json::defect(value).unwrap_or_else(misfit));
            }
            Some(_) => {}
            None => push_missing(file, *at, column)?,
        }
    }
    Ok(())
}
