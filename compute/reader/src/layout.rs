//! The layout of a table, as known before the table is read: the format of each file, and the combined
//! columns of all files.

use std::fmt;
use std::io::{self, Read};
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
use crate::tally::Spellings;
use crate::time::TimeForm;
use crate::totals::TotalCheck;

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
    /// The version of the file that was examined. No other version is read.
    pub version: String,
    pub coding: FileEncoding,
    pub form: Form,
    /// Offsets of record boundaries at which the file can be split. They are known only if inference has
    /// examined all records.
    pub cuts: Option<Vec<u64>>,
    /// The columns whose value comes from a folder name such as `year=2026`, each with that value.
    pub constants: Vec<(usize, String)>,
    /// The JSON keys that differ from a column's name only in case, each with the index of that column.
    pub aliases: Vec<(String, usize)>,
    /// Warnings for the user about what is skipped because it is not a row.
    pub warnings: Vec<String>,
    /// The guesses that would change answers if they were wrong, each with the option that decides it. No
    /// query may read a file that has any.
    pub doubts: Vec<String>,
    /// Whether a total beyond the sample must be looked for, and if so, whether it may lack a label.
    pub total_check: TotalCheck,
    /// Whether rows without any value are expected. If not, a reader stops at one.
    pub has_empty_rows: bool,
    /// The number of rows, if the file states it.
    pub rows: Option<u64>,
}

impl FileLayout {
    pub(crate) fn new(
        path: &Path,
        (bytes, version): (u64, String),
        coding: FileEncoding,
        form: Form,
    ) -> Self {
        let (constants, aliases, warnings, doubts) = Default::default();
        FileLayout {
            path: path.to_owned(),
            bytes,
            version,
            coding,
            form,
            cuts: None,
            constants,
            aliases,
            warnings,
            doubts,
            total_check: TotalCheck::None,
            has_empty_rows: false,
            rows: None,
        }
    }

    pub(crate) fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        self.coding.open(&self.path, Some(&self.version))
    }

    pub(crate) fn open_part(&self, from: u64, to: u64) -> io::Result<Box<dyn Read + Send>> {
        self.coding.open_part(&self.path, from, to, Some(&self.version))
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

/// What is known about thousands separators in a column.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub enum Grouping {
    #[default]
    None,
    /// Values beyond the sample could make the column doubtful, so a reader stops at a number like `1.234`.
    Unchecked,
    Doubtful(Witness),
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct ColumnLayout {
    pub name: String,
    pub seen: InferredType,
    /// The value that determined the type; `None` if the user chose the type, or no value was seen.
    pub witness: Option<Witness>,
    /// Whether the column is text, although most of its values look like numbers or times.
    pub has_numbers_as_text: bool,
    /// Which of those numbers and times could be written in other ways, too.
    pub spellings: Spellings,
    /// The length of all values, if the column is text that has only digits, as postal codes do. Such text
    /// has the order of its numbers.
    pub width: Option<usize>,
    /// The fields, if the column has JSON objects. Only the planning of queries needs them.
    #[serde(skip)]
    pub fields: Vec<ColumnLayout>,
    /// Whether the column has dates, but is text because a query uses it as text.
    pub has_dates_as_text: bool,
    /// The first value with more digits than a floating-point number holds.
    pub rounded: Option<Witness>,
    pub grouping: Grouping,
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

    /// Returns true if the column is text because its numbers seem to be versions.
    pub fn has_versions(&self) -> bool {
        matches!(self.seen, InferredType::Number(shape) if shape.versions.are_likely())
    }

    /// Returns how all values are written, if the column has dates or times of JSON that stay text.
    pub fn time_form(&self) -> Option<TimeForm> {
        if let InferredType::QuotedTime(clock) = self.seen { clock.form } else { None }
    }

    /// Returns why no query may read the column.
    pub fn doubt(&self) -> Option<String> {
        self.rounding_doubt().or_else(|| self.grouping_doubt().filter(|_| self.seen.data_type().is_numeric()))
    }

    /// Returns why the column may not be read as numbers, if its points may separate thousands.
    fn grouping_doubt(&self) -> Option<String> {
        let Grouping::Doubtful(value) = &self.grouping else { return None };
        let name = &self.name;
        Some(format!(
            "the points in {name} may separate thousands, as in {value}. With the option decimal=, they do, and \
             with decimal=. or type.{name}=double they are decimal points"
        ))
    }

    /// Returns why no query may read the column, if it has doubles that cannot hold one of its values.
    pub fn rounding_doubt(&self) -> Option<String> {
        let value = self.rounded.as_ref().filter(|_| self.seen.has_numbers(Shape::loses_digits))?;
        let name = &self.name;
        let rounding = format!(", and type.{name}=double rounds them");
        Some(format!(
            "{value} has more digits than a double holds. The option type.{name}=text keeps all digits{}",
            if matches!(self.seen, InferredType::Number(_)) { rounding.as_str() } else { "" }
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
    /// Returns the warnings about what is skipped, each with its file.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.files
            .iter()
            .flat_map(|file| file.warnings.iter().map(|text| format!("{}: {text}", file.path.display())))
    }

    /// Returns the [doubts](FileLayout::doubts) of all files, each with its file.
    pub fn doubts(&self) -> impl Iterator<Item = String> {
        self.files
            .iter()
            .flat_map(|file| file.doubts.iter().map(|text| format!("{}: {text}", file.path.display())))
    }

    /// Checks that the text of the named columns can be cast to numbers.
    ///
    /// # Errors
    /// Fails if the points in one of them may separate thousands.
    pub fn check_numbers(&self, names: &[&String]) -> Result<(), String> {
        let mut named = self.columns.iter().filter(|column| names.contains(&&column.name));
        named.find_map(ColumnLayout::grouping_doubt).map_or(Ok(()), Err)
    }

    pub fn schema(&self) -> SchemaRef {
        let field = |column: &ColumnLayout| Field::new(&column.name, column.seen.data_type(), true);
        Arc::new(Schema::new(self.columns.iter().map(field).collect::<Vec<_>>()))
    }
}
