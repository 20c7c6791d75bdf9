//! Options that specify how files are read. They override what the reader would infer.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::date::Dates;
use crate::inferred_type::InferredType;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum Format {
    Csv,
    /// JSON objects: one on each line, all in an array, or simply concatenated.
    Json,
    Parquet,
    /// Plain text, read as lines that are not split into columns.
    Text,
}

/// How numbers and dates are written.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Notation {
    /// Whether numbers are written as 1.234,56 instead of 1234.56.
    pub has_decimal_comma: bool,
    pub dates: Dates,
}

/// The options for reading a table. An option that is `None` is inferred from the files, or has a default.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Options {
    pub format: Option<Format>,
    pub separator: Option<u8>,
    pub quote: Option<u8>,
    /// Whether a quote within quotes is written `\"`, not `""`.
    pub has_backslashes: Option<bool>,
    /// Whether the first record names the columns.
    pub has_header: Option<bool>,
    /// The number of lines to skip before the header.
    pub skip: Option<u64>,
    /// Lines that begin with this byte are skipped.
    pub comment: Option<u8>,
    /// The encoding, named as in HTML: `windows-1252`, `utf-16le`, `shift_jis`.
    pub encoding: Option<String>,
    pub notation: Notation,
    /// Whether the user has confirmed that points are decimal points, also in a number such as 1.234.
    pub has_decimal_point: bool,
    /// The types that the user has chosen for single columns (`type.zip=text`), by column name.
    pub types: BTreeMap<String, InferredType>,
    /// Whether all values are read as text, exactly as written.
    pub is_text: bool,
    /// Whether a row with nothing but separators is a row of nulls.
    pub keeps_empty_rows: bool,
    /// Whether such a row is left out. By default a file that has one is refused.
    pub skips_empty_rows: bool,
    /// Whether a row that holds the sum of the rows above it is read like any other.
    pub keeps_totals: bool,
    /// Whether `time`, `key` and so on mean the columns of a topic's records although its values have fields
    /// of these names.
    pub prefers_record: bool,
    /// Whether to read a Delta Lake, Iceberg or Hudi table as plain files, ignoring its transaction log. The
    /// result then includes rows that the table has since replaced.
    pub ignores_table_log: bool,
    /// All columns of the table, as the user has declared them. If empty, the columns are inferred.
    pub columns: Vec<(String, InferredType)>,
    /// The root folder of the table. A folder below it with a name such as `year=2026` adds the column
    /// `year`, which has the value 2026 for all files in that folder.
    pub root: Option<PathBuf>,
    /// Whether text columns of Parquet files are read as Arrow's type `Utf8View`.
    pub has_views: bool,
    /// The version of a Delta Lake table; by default its latest.
    pub version: Option<u64>,
}

impl Options {
    /// Sets an option by its name, as users write it: `separator=;`, `header=no`, `type.zip=text`.
    ///
    /// # Errors
    /// Fails if the name or the value is unknown. The message lists the valid choices.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if let Some(column) = name.strip_prefix("type.") {
            self.types.insert(column.to_owned(), InferredType::named(value)?);
            return Ok(());
        }
        match name.to_ascii_lowercase().as_str() {
            "format" => self.format = Some(format(value)?),
            "separator" | "delimiter" | "sep" => self.separator = Some(byte(name, value)?),
            "quote" => self.quote = Some(byte(name, value)?),
            "escape" => self.has_backslashes = Some(choice(name, value, &[("\\", true), ("\"", false)])?),
            "header" => self.has_header = Some(yes_or_no(name, value)?),
            "skip" => {
                let lines = value.parse().map_err(|_| format!("skip={value}: write a number of lines"))?;
                self.skip = Some(lines);
            }
            "version" => {
                self.version = Some(value.parse().map_err(|_| format!("version={value}: write a number"))?);
            }
            "comment" => self.comment = Some(byte(name, value)?),
            "encoding" => {
                let known = encoding_rs::Encoding::for_label(value.as_bytes());
                let known = known.ok_or_else(|| format!("there is no encoding {value}"))?;
                self.encoding = Some(known.name().to_owned());
            }
            "empty-rows" => {
                self.keeps_empty_rows = choice(name, value, &[("keep", true), ("skip", false)])?;
                self.skips_empty_rows = !self.keeps_empty_rows;
            }
            "totals" => self.keeps_totals = choice(name, value, &[("keep", true), ("refuse", false)])?,
            "same-names" => {
                self.prefers_record = choice(name, value, &[("record", true), ("refuse", false)])?
            }
            "table-log" => {
                self.ignores_table_log = choice(name, value, &[("ignore", true), ("refuse", false)])?
            }
            "decimal" => {
                self.notation.has_decimal_comma = choice(name, value, &[(",", true), (".", false)])?;
                self.has_decimal_point = !self.notation.has_decimal_comma;
            }
            "dates" => {
                let dates =
                    [("iso", Dates::Iso), ("day-first", Dates::DayFirst), ("month-first", Dates::MonthFirst)];
                self.notation.dates = choice(name, value, &dates)?;
            }
            _ => {
                return Err(format!(
                    "there is no option {name}: comment, dates, decimal, empty-rows, encoding, escape, format, header, quote, \
                     same-names, separator, skip, table-log, totals, type.COLUMN, version"
                ));
            }
        }
        Ok(())
    }
}

fn choice<T: Copy>(name: &str, value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices.iter().find(|(text, _)| text.eq_ignore_ascii_case(value));
    let names = || choices.iter().map(|(text, _)| *text).collect::<Vec<_>>().join(" or ");
    chosen.map(|(_, choice)| *choice).ok_or_else(|| format!("{name}={value}: write {}", names()))
}

fn yes_or_no(name: &str, value: &str) -> Result<bool, String> {
    choice(name, value, &[("yes", true), ("no", false), ("true", true), ("false", false)])
}

fn format(value: &str) -> Result<Format, String> {
    let formats =
        [("csv", Format::Csv), ("json", Format::Json), ("parquet", Format::Parquet), ("text", Format::Text)];
    choice("format", value, &formats)
}

fn byte(name: &str, value: &str) -> Result<u8, String> {
    match value.as_bytes() {
        [byte] if byte.is_ascii() => Ok(*byte),
        b"\\t" => Ok(b'\t'),
        _ if value.eq_ignore_ascii_case("tab") => Ok(b'\t'),
        _ => Err(format!("{name}={value}: write one ASCII character, or tab")),
    }
}
