//! Answers to queries in the formats that users choose: on the screen, or in files.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use clap::ValueEnum;
use quorate_cluster::Progress;
use quorate_dataset::datafusion::arrow::array::RecordBatch;
use quorate_dataset::datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use quorate_dataset::datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use quorate_dataset::datafusion::arrow::util::pretty::pretty_format_batches;
use quorate_dataset::{Context, Error, ParquetWriter, TableWriter};
use serde::{Deserialize, Serialize};

use crate::json::Json;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Columns side by side, with a heading
    Table,
    /// Comma-separated values with a header line, quoted where necessary
    Csv,
    /// One JSON object per row, each on its own line
    Json,
    /// A table in Markdown
    Markdown,
    /// Apache Parquet: a compressed binary format that keeps the column types
    Parquet,
}

impl Format {
    /// Returns the format that the file extension of `output` implies, if any.
    pub fn of_name(output: &Path) -> Result<Option<Self>, String> {
        let extension =
            |path: &Path| path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        Ok(match extension(output).as_str() {
            "csv" => Some(Format::Csv),
            "json" | "jsonl" | "ndjson" => Some(Format::Json),
            "parquet" => Some(Format::Parquet),
            "gz" | "bz2" | "xz" | "zst" | "zstd" if Self::of_name(&output.with_extension(""))?.is_some() => {
                return Err(format!(
                    "{} would not be compressed: leave out its last extension",
                    output.display()
                ));
            }
            _ => None,
        })
    }

    pub fn extension(self) -> &'static str {
        match self {
            Format::Table => ".txt",
            Format::Csv => ".csv",
            Format::Json => ".json",
            Format::Markdown => ".md",
            Format::Parquet => ".parquet",
        }
    }

    /// Returns a writer for rows with these columns.
    pub fn writer(self, schema: &SchemaRef, out: Box<dyn Write + Send>) -> Box<dyn TableWriter> {
        let has_begun = false;
        match self {
            Format::Table => Box::new(Table { schema: schema.clone(), rows: vec![], out }),
            Format::Csv => Box::new(Csv { schema: schema.clone(), out, has_begun }),
            Format::Json => Box::new(Json { schema: with_unique_names(schema), out }),
            Format::Parquet => Box::new(ParquetWriter::new(&with_unique_names(schema), out)),
            Format::Markdown => Box::new(Markdown { schema: schema.clone(), out, has_begun }),
        }
    }
}

/// Makes column names unique, because a join can return two columns with the same name. A repeated name gets
/// the suffix `_2`, `_3` and so on. The CSV reader treats repeated names in a header in the same way.
fn with_unique_names(schema: &SchemaRef) -> SchemaRef {
    let mut fields: Vec<FieldRef> = vec![];
    for field in schema.fields() {
        let numbered = (2..).map(|number| format!("{}_{number}", field.name()));
        let mut names = std::iter::once(field.name().clone()).chain(numbered);
        let name = names.find(|name| fields.iter().all(|known| known.name() != name)).unwrap_or_default();
        fields.push(Arc::new(field.as_ref().clone().with_name(name).with_nullable(true)));
    }
    Arc::new(Schema::new(fields))
}

/// Runs a query, and prints its answer to the standard output. Returns `Break` if that has been closed.
pub fn print(cx: &Context, query: &str, format: Format) -> Result<ControlFlow<()>, Error> {
    if format == Format::Parquet && io::stdout().is_terminal() {
        return Err(Error::Engine("Parquet is not for a terminal: name an --output".into()));
    }
    let progress = Progress::show();
    let answer = cx.answer(query);
    drop(progress);
    let (schema, rows) = answer?;
    if schema.fields().is_empty() && format == Format::Parquet {
        // A statement such as CREATE VIEW has no answer.
        return Ok(ControlFlow::Continue(()));
    }
    let mut writer = format.writer(&schema, Box::new(io::stdout()));
    match rows.iter().try_for_each(|rows| writer.write(rows)).and_then(|()| writer.finish()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        // The reader, such as `head`, has closed the pipe.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(error) => Err(Error::Engine(format!("cannot print the answer: {error}"))),
    }
}

/// Calls `each` once for every row, with the row's values formatted as text.
fn for_each_row(
    rows: &RecordBatch,
    mut each: impl FnMut(&mut dyn Iterator<Item = String>) -> io::Result<()>,
) -> io::Result<()> {
    let options = FormatOptions::default();
    let columns = rows.columns().iter().map(|column| ArrayFormatter::try_new(column, &options));
    let columns: Vec<_> = columns.collect::<Result<_, _>>().map_err(io::Error::other)?;
    (0..rows.num_rows())
        .try_for_each(|row| each(&mut columns.iter().map(|column| column.value(row).to_string())))
}

/// A writer that buffers all rows, because the widths of the columns are known only at the end.
struct Table {
    schema: SchemaRef,
    rows: Vec<RecordBatch>,
    out: Box<dyn Write + Send>,
}

impl TableWriter for Table {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        self.rows.push(rows.clone());
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        if self.rows.is_empty() && !self.schema.fields().is_empty() {
            self.rows.push(RecordBatch::new_empty(self.schema.clone()));
        }
        let table = pretty_format_batches(&self.rows).map_err(io::Error::other)?;
        writeln!(self.out, "{table}")?;
        self.out.flush()
    }
}

struct Csv {
    schema: SchemaRef,
    out: Box<dyn Write + Send>,
    has_begun: bool,
}

impl TableWriter for Csv {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        let mut lines = csv::Writer::from_writer(vec![]);
        if !std::mem::replace(&mut self.has_begun, true) {
            lines.write_record(self.schema.fields().iter().map(|field| field.name()))?;
        }
        for_each_row(rows, |values| {
            let values: Vec<String> = values.collect();
            if values.len() < 2 || values.iter().any(|value| !value.is_empty()) {
                return Ok(lines.write_record(values)?);
            }
            // All values of this row are empty. Write the first one as `""`, because CSV readers skip a line
            // that has only separators.
            let before = std::mem::replace(&mut lines, csv::Writer::from_writer(vec![]));
            self.out.write_all(&before.into_inner().map_err(csv::IntoInnerError::into_error)?)?;
            writeln!(self.out, "\"\"{}", ",".repeat(values.len() - 1))
        })?;
        lines.flush()?;
        self.out.write_all(lines.get_ref())
    }

    fn finish(&mut self) -> io::Result<()> {
        if !self.has_begun && !self.schema.fields().is_empty() {
            self.write(&RecordBatch::new_empty(self.schema.clone()))?;
        }
        self.out.flush()
    }
}

struct Markdown {
    schema: SchemaRef,
    out: Box<dyn Write + Send>,
    has_begun: bool,
}

impl TableWriter for Markdown {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        let mut lines = String::new();
        if !std::mem::replace(&mut self.has_begun, true) {
            let fields = self.schema.fields().iter();
            lines += &line(&mut fields.clone().map(|field| cell(field.name())));
            let side = |is_number| if is_number { "---:" } else { "---" };
            lines += &line(&mut fields.map(|field| side(field.data_type().is_numeric()).to_owned()));
        }
        for_each_row(rows, |values| {
            lines += &line(&mut values.map(|value| cell(&value)));
            Ok(())
        })?;
        self.out.write_all(lines.as_bytes())
    }

    fn finish(&mut self) -> io::Result<()> {
        if !self.has_begun && !self.schema.fields().is_empty() {
            self.write(&RecordBatch::new_empty(self.schema.clone()))?;
        }
        self.out.flush()
    }
}

fn line(cells: &mut dyn Iterator<Item = String>) -> String {
    let cells: Vec<String> = cells.collect();
    format!("| {} |\n", cells.join(" | "))
}

/// Escapes text for a Markdown table, so that it is shown literally and cannot end its cell or row.
fn cell(text: &str) -> String {
    let mut cell = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '\r' if chars.peek() == Some(&'\n') => {}
            '\r' | '\n' => cell.push_str("<br>"),
            '\\' | '|' | '`' | '*' | '<' => cell.extend(['\\', char]),
            _ => cell.push(char),
        }
    }
    cell
}
