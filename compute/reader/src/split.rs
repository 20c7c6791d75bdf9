//! Divides files among parallel readers.
//!
//! A CSV file can be split only between two records. The record boundary near an offset cannot be known
//! without reading all that comes before, because the offset may lie inside or outside of quotes. So both
//! assumptions are tried, and each yields a candidate boundary. A candidate is accepted only if the text
//! after it looks like records, and the text after the other does not. This is a guess (Ge et al.,
//! "Speculative Distributed CSV Data Parsing for Big Data Analytics", SIGMOD 2019), but it is verified. If
//! the split point is wrong, the reader of the part before it finds an unclosed quote, and fails.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use crate::json::Arrangement;
use crate::layout::{FileLayout, Form, Layout};
use crate::records::{Dialect, Fields};

/// The minimum size of the part of a file that one reader gets: smaller parts are not worth a reader.
pub const PART_BYTES: u64 = 256 << 10;

/// The number of bytes that are read after an offset to find the beginning of a record.
const WINDOW_BYTES: u64 = 64 << 10;

/// A part of a file. In a Parquet file it is one row group, whose number is `from`.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct Split {
    pub file: usize,
    pub from: u64,
    /// The end of the part; `None` for the end of the file.
    pub to: Option<u64>,
}

/// Divides the files, in their order, among `partitions` readers. Each gets about the same number of bytes.
pub fn splits(layout: &Layout, partitions: usize) -> io::Result<Vec<Vec<Split>>> {
    splits_of(layout, partitions, |_, _| true)
}

/// Like [`splits`], but only for the files and row groups that `is_wanted` selects. It is called with the
/// index of a file and the index of a row group; a text file has only group 0.
pub fn splits_of(
    layout: &Layout,
    partitions: usize,
    is_wanted: impl Fn(usize, usize) -> bool,
) -> io::Result<Vec<Vec<Split>>> {
    let mut parts = vec![];
    for (at, file) in layout.files.iter().enumerate() {
        let groups = if let Form::Parquet { groups, .. } = &file.form { groups } else { &vec![file.bytes] };
        let wanted = groups.iter().enumerate().filter(|(group, _)| is_wanted(at, *group));
        parts.extend(wanted.map(|(group, bytes)| (at, group as u64, *bytes)));
    }
    let total: u64 = parts.iter().map(|(.., bytes)| bytes).sum();
    let per_partition = total.div_ceil(partitions.max(1) as u64).max(1);
    let mut splits = vec![vec![]; partitions.max(1)];
    let mut before = 0;
    for (at, group, bytes) in parts {
        let file = &layout.files[at];
        if let Form::Parquet { .. } = file.form {
            splits[((before + bytes / 2) / per_partition) as usize].push(Split {
                file: at,
                from: group,
                to: None,
            });
            before += bytes;
            continue;
        }
        let mut from = 0;
        while from < file.bytes {
            let partition = (before + from) / per_partition;
            let wanted = (partition + 1) * per_partition - before;
            let to = if wanted < file.bytes { boundary(file, wanted)? } else { None };
            // Do not split a small file. Also ignore a boundary that is not after `from`, since the loop
            // would then make no progress.
            let to = to.filter(|to| *to > from && file.bytes > PART_BYTES);
            splits[partition as usize].push(Split { file: at, from, to });
            from = to.unwrap_or(file.bytes);
        }
        before += file.bytes;
    }
    Ok(splits)
}

/// Returns the first position after an offset at which a record begins, or `None` if that is ambiguous or the
/// file cannot be split.
fn boundary(file: &FileLayout, offset: u64) -> io::Result<Option<u64>> {
    if !file.coding.is_plain() || file.form == Form::Json(Arrangement::Values) {
        return Ok(None);
    }
    if let Some(cuts) = &file.cuts {
        return Ok(cuts.get(cuts.partition_point(|cut| *cut < offset)).copied());
    }
    let mut window = vec![];
    file.open_part(offset, offset + WINDOW_BYTES)?.read_to_end(&mut window)?;
    let begin = match &file.form {
        Form::Json(_) | Form::Lines => memchr::memchr(b'\n', &window).map(|end| end + 1),
        Form::Parquet { .. } => None,
        Form::Csv { start, .. } if offset < *start => None,
        Form::Csv { dialect, columns, .. } => record(&window, *dialect, columns.len()),
    };
    let boundary = begin.map(|begin| offset + begin as u64);
    Ok(boundary.filter(|boundary| *boundary < file.bytes))
}

/// Returns the offset of the first complete record in `window`, or `None` if that is ambiguous.
fn record(window: &[u8], dialect: Dialect, width: usize) -> Option<usize> {
    let mut fields = Fields::default();
    // Given a position that is outside of quotes, returns the end of the record that contains it.
    let mut end =
        |from: usize| dialect.parse(&window[from..], false, &mut fields).ok()?.map(|length| from + length);
    let candidates = [end(0), closing_quote(window, dialect).and_then(end)];
    let mut records =
        candidates.into_iter().flatten().filter(|begin| are_records(&window[*begin..], dialect, width));
    let first = records.next()?;
    records.all(|other| other == first).then_some(first)
}

/// Assumes that `window` begins inside a quoted field, and returns the offset at which that field ends.
fn closing_quote(window: &[u8], dialect: Dialect) -> Option<usize> {
    let mut at = 0;
    loop {
        at += memchr::memchr2(dialect.quote, b'\\', window.get(at..)?)?;
        let is_escape = window[at] == b'\\' && dialect.quote != b'\\';
        match window.get(at + 1)? {
            _ if is_escape => at += 1 + usize::from(dialect.has_backslashes),
            next if *next == dialect.quote => at += 2,
            _ => return Some(at + 1),
        }
    }
}

/// Returns true if `data` parses as records that all have at least `width` fields, and no unquoted
/// field contains a quote.
fn are_records(mut data: &[u8], dialect: Dialect, width: usize) -> bool {
    let (mut fields, mut count) = (Fields::default(), 0);
    loop {
        match dialect.parse(data, false, &mut fields) {
            Ok(Some(length)) => {
                let has_width = fields.len() == 0 || fields.len() >= width;
                if !has_width || fields.has_loose_quote(data, dialect.quote) {
                    return false;
                }
                count += fields.len().min(1);
                data = &data[length..];
            }
            Ok(None) => return count > 0,
            Err(_) => return false,
        }
    }
}
