//! How results are printed: `--write-out`, also called `--output`.
//!
//! | format | content |
//! |---|---|
//! | `simple` | etcdctl's lines |
//! | `table` | columns with a heading, for people: the default where there are several columns |
//! | `json` | one object or list on a single line, with etcdctl's names: [`super::json`] |
//! | `fields` | one field per line, with etcdctl's names: [`super::fields`] |
//! | `protobuf` | the API's response message; a command that has no such message uses `simple` |

use std::fmt::Write as _;
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;

use quorate_client::ClientError;

use super::answer::Printable;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    Simple,
    Table,
    Json,
    Fields,
    Protobuf,
}

#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Output {
    /// Output format; `simple` matches etcdctl's output [default: depends on the command]
    #[arg(
        long,
        short = 'w',
        global = true,
        visible_alias = "output",
        env = "ETCDCTL_WRITE_OUT",
        value_name = "FORMAT",
        help_heading = "Connection"
    )]
    pub write_out: Option<Format>,
    /// Print keys and values as hexadecimal strings
    #[arg(long, global = true, env = "ETCDCTL_HEX", value_parser = clap::builder::FalseyValueParser::new(), help_heading = "Connection")]
    pub hex: bool,
}

impl Output {
    /// Encodes the result as `json`, `fields` or `protobuf`. Returns `None` if none of these formats was
    /// asked for, or if the result has no protobuf form.
    fn encoded(self, answer: &impl Printable) -> Option<Vec<u8>> {
        match self.write_out? {
            Format::Json => Some(format!("{}\n", answer.json()).into_bytes()),
            Format::Fields => Some(answer.fields().into_bytes()),
            Format::Protobuf => answer.protobuf(),
            Format::Simple | Format::Table => None,
        }
    }

    /// Returns true if rows are printed as a table, for people.
    pub fn is_table(self) -> bool {
        matches!(self.write_out, None | Some(Format::Table))
    }

    /// Prints a result, as text unless another format was asked for.
    pub fn show(self, answer: &impl Printable, text: impl AsRef<[u8]>) -> Result<(), ClientError> {
        match self.encoded(answer) {
            Some(bytes) => print(&bytes),
            None => print(text.as_ref()),
        }
    }

    /// Prints the result of a command of another crate, as text unless another format was asked for.
    ///
    /// # Errors
    /// Fails if standard output cannot be written.
    pub fn show_value(self, value: &serde_json::Value, text: &str) -> Result<(), ClientError> {
        self.show(value, text)
    }

    /// Prints rows as a table, unless `--write-out` selects another format. `simple` converts one row to the
    /// line that etcdctl prints for it.
    pub fn show_rows(
        self,
        answer: &impl Printable,
        columns: &[&str],
        rows: &[Vec<String>],
        simple: fn(&[String]) -> String,
    ) -> Result<(), ClientError> {
        self.show(answer, self.rows(columns, rows, simple))
    }

    /// Formats rows as a table, which is the default. For any other format, `simple` converts each row
    /// to a line.
    pub fn rows(self, columns: &[&str], rows: &[Vec<String>], simple: fn(&[String]) -> String) -> String {
        match self.is_table() {
            true => table(columns, rows),
            false => rows.iter().map(|row| simple(row) + "\n").collect(),
        }
    }
}

/// Joins the cells of a row with commas, as most commands of etcdctl do.
pub fn with_commas(row: &[String]) -> String {
    row.join(", ")
}

/// Formats rows under a heading; each column is as wide as its widest cell.
fn table(columns: &[&str], rows: &[Vec<String>]) -> String {
    let heading = columns.iter().map(|&name| name.to_owned()).collect();
    let rows: Vec<&Vec<String>> = std::iter::once(&heading).chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns.len()).map(width).collect();
    let mut out = String::new();
    for row in rows {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        out.push_str(cells.join("  ").trim_end());
        out.push('\n');
    }
    out
}

/// Writes to standard output, and flushes.
pub fn print(bytes: &[u8]) -> Result<(), ClientError> {
    let mut out = io::stdout().lock();
    let result = out.write_all(bytes).and_then(|()| out.flush());
    result.map_err(|error| ClientError::Io { what: "writing to standard output".into(), error })
}

/// Takes all rights of the group and of others away, if standard output is a regular file. Call this before
/// printing a secret: a shell creates the file of a redirection readable by all.
pub fn make_private() {
    let restrict = || {
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = file.metadata()?;
        let mode = metadata.permissions().mode();
        let is_shared = metadata.is_file() && mode & 0o077 != 0;
        if is_shared { file.set_permissions(Permissions::from_mode(mode & 0o700)) } else { Ok(()) }
    };
    // The file is another user's, or its file system has no modes. Some secrets cannot be printed again.
    if let Err(error) = restrict() {
        eprintln!("quorate: the output has a secret, and cannot be made private: {error}");
    }
}

/// Formats a number of bytes as etcdctl does: 20 kB, 1.5 MB.
pub fn size(bytes: i64) -> String {
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64;
    let mut units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"].iter();
    let mut unit = units.next().unwrap_or(&"");
    while value >= 1000.0 {
        value /= 1000.0;
        unit = units.next().unwrap_or(&"");
    }
    let value = (value * 10.0 + 0.5).floor() / 10.0;
    if value < 10.0 { format!("{value:.1} {unit}") } else { format!("{value:.0} {unit}") }
}

/// Formats bytes as a quoted string in Go's syntax. etcdctl uses this form in the format `fields`, and in the
/// environment of a command that `watch` runs.
pub fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' => out.extend(['\\', c]),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                c if u32::from(c) < 0x20 || c == '\x7f' => {
                    let _ = write!(out, "\\x{:02x}", u32::from(c));
                }
                c => out.push(c),
            }
        }
        chunk.invalid().iter().for_each(|byte| {
            let _ = write!(out, "\\x{byte:02x}");
        });
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let row = vec!["127.0.0.1:2379".to_owned(), "x".to_owned()];
        let text = table(&["ENDPOINT", "ID"], &[row]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0].find("ID"), lines[1].find('x'));
        assert!(lines.iter().all(|line| !line.ends_with(' ')));
    }

    #[test]
    fn sizes_are_rounded_as_etcdctl_does() {
        let sizes = [0, 9, 999, 1_500, 20_480, 25_000_000, 2_147_483_648].map(size);
        assert_eq!(sizes, ["0 B", "9 B", "999 B", "1.5 kB", "20 kB", "25 MB", "2.1 GB"]);
    }

    #[test]
    fn quoted_strings_are_gos() {
        assert_eq!(quoted(b"a \"b\"\\\n\0\xff\xc3\xbc"), "\"a \\\"b\\\"\\\\\\n\\x00\\xffü\"");
    }
}
