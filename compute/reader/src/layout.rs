//! The layout of a table, as known before the table is read: the format of each file, and the combined
//! columns of all files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use serde::{Deserialize, Serialize};

use crate::date::{date, iso};
use crate::inferred_type::InferredType;
use crate::json::Arrangement;
use crate::number::Shape;
use crate::open::FileEncoding;
use crate::options::Notation;
use crate::records::Dialect;

/// The error for a file that cannot be read, or whose content contradicts its inferred layout.
#[derive(Clone, Debug, PartialEq)]
pub struct Error {
    pub path: PathBuf,
    pub line: Option<u64>,
    pub cause: String,
}

impl Error {
    pub fn new(path: &Path, line: impl Into<Option<u64>>, cause: impl fmt::Display) -> Self {
        Error { path: path.to_owned(), line: line.into(), cause: cause.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Error { path, line, cause } = self;
        match line {
            Some(line) => write!(f, "{}, line {line}: {cause}", path.display()),
            None => write!(f, "{}: {cause}", path.display()),
        }
    }
}

impl std::error::Error for Error {}

/// The format of one input file, with the details needed to read it.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Form {
    Csv {
        dialect: Dialect,
        has_header: bool,
        /// The offset of the first record.
        start: u64,
        /// For each field, the index of its column in the table. Fields without a column must be empty.
        columns: Vec<Option<usize>>,
    },
    Json(Arrangement),
    /// A table with a single column, in which each line of the file is one row.
    Lines,
    Parquet {
        /// The size of each row group in bytes.
        groups: Vec<u64>,
        /// For each column of the file, the index of the corresponding column in the table, if there is one.
        columns: Vec<Option<usize>>,
        /// The Parquet leaf columns of type INT96 (timestamps) that must be read in nanoseconds. The other
        /// INT96 columns are read in microseconds, which cover a wider range of dates.
        nanoseconds: Vec<usize>,
    },
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct FileLayout {
    pub path: PathBuf,
    pub bytes: u64,
    pub coding: FileEncoding,
    pub form: Form,
    /// Offsets of record boundaries at which the file can be split. They are known only if inference has
    /// examined all records.
    pub cuts: Option<Vec<u64>>,
    /// The columns whose value comes from a folder name such as `year=2026`, each with that value.
    pub constants: Vec<(usize, String)>,
    /// The JSON keys that differ from a column's name only in case, each with the index of that column.
    pub aliases: Vec<(String, usize)>,
    /// Warnings for the user about what is skipped or guessed.
    pub warnings: Vec<String>,
    /// Whether the file is known to have rows without any value.
    pub has_empty_rows: bool,
    /// The number of rows, if the file states it.
    pub rows: Option<u64>,
}

impl FileLayout {
    pub(crate) fn new(path: &Path, bytes: u64, coding: FileEncoding, form: Form) -> Self {
        let (constants, aliases, warnings) = Default::default();
        FileLayout {
            path: path.to_owned(),
            bytes,
            coding,
            form,
            cuts: None,
            constants,
            aliases,
            warnings,
            has_empty_rows: false,
            rows: None,
        }
    }

    /// Returns the value that a column has in all rows of this file, if that value comes from a folder name
    /// such as `year=2026`.
    pub fn constant(&self, column: usize) -> Option<&str> {
        self.constants.iter().find(|(at, _)| *at == column).map(|(_, value)| value.as_str())
    }
}

/// The value that determined a column's type.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Witness {
    pub value: String,
    pub path: PathBuf,
    /// The line number. It is `None` if unknown, as for a value that was sampled from the middle of a long
    /// file.
    pub line: Option<u64>,
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} in {}", quoted(&self.value), self.path.display())?;
        self.line.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}

/// Returns the beginning of `text` in quotes, for use in a message to the user.
pub fn quoted(text: &str) -> String {
    const CHARS: usize = 40;
    let end = text.char_indices().nth(CHARS).map_or(text.len(), |(end, _)| end);
    format!("{:?}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct ColumnLayout {
    pub name: String,
    pub seen: InferredType,
    /// The value that determined the type; `None` if the user chose the type, or no value was seen.
    pub witness: Option<Witness>,
    /// Whether the column is text, although most of its values look like numbers or times.
    pub has_numbers_as_text: bool,
    /// Whether the column has dates, but is text because a query uses it as text.
    pub has_dates_as_text: bool,
    /// The first value with more digits than a floating-point number holds.
    pub rounded: Option<Witness>,
    /// For integers and dates, the least and the greatest value that files state. It is only an estimate.
    pub range: Option<(i64, i64)>,
}

impl ColumnLayout {
    /// Returns true if the column was inferred as dates that are written in another way than 2026-12-31.
    pub fn has_local_dates(&self) -> bool {
        match self.seen {
            InferredType::NumericDate(orders) => orders.only().is_some(),
            InferredType::Date => {
                self.witness.as_ref().is_some_and(|it| iso(it.value.trim().as_bytes()).is_none())
            }
            _ => false,
        }
    }

    /// Parses a date that is written as those of this column are. Returns the days since the Unix epoch.
    pub fn parse_date(&self, text: &str) -> Option<i32> {
        let order = if let InferredType::NumericDate(orders) = self.seen { orders.only() } else { None };
        date(text, order.unwrap_or_default())
    }

    /// Returns true if the column has dates in which day and month cannot be told apart.
    pub fn has_ambiguous_dates(&self) -> bool {
        matches!(self.seen, InferredType::NumericDate(orders) if orders.only().is_none())
    }

    /// Returns a warning if the column is read as doubles, although they cannot hold one of its values.
    pub fn rounding_warning(&self) -> Option<String> {
        let value = self.rounded.as_ref().filter(|_| self.seen.has_numbers(Shape::loses_digits))?;
        Some(format!(
            "{value} has more digits than a double holds, so distinct values of {0} may become equal. The option \
             type.{0}=text keeps all digits",
            self.name
        ))
    }
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Layout {
    pub files: Vec<FileLayout>,
    pub columns: Vec<ColumnLayout>,
    pub notation: Notation,
    /// Whether type inference has examined all values. If not, the record boundaries are not known either, so
    /// the offsets at which a file is split are only guesses at such boundaries.
    pub is_complete: bool,
    /// Whether the user declared the columns. Other columns in the files are then ignored.
    pub is_declared: bool,
    pub keeps_empty_rows: bool,
    /// Files and folders that were found next to the table's files, but are not read.
    #[serde(skip)]
    pub left_out: Vec<PathBuf>,
}

impl Layout {
    /// Returns the warnings about what is skipped or guessed, each with its file.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.files
            .iter()
            .flat_map(|file| file.warnings.iter().map(|text| format!("{}: {text}", file.path.display())))
    }

    pub fn schema(&self) -> SchemaRef {
        let field = |column: &ColumnLayout| Field::new(&column.name, column.seen.data_type(), true);
        Arc::new(Schema::new(self.columns.iter().map(field).collect::<Vec<_>>()))
    }
}
