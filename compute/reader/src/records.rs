//! Finds the end of each CSV record, and splits the record into fields.
//!
//! The usual CSV libraries accept any input: a quote that is never closed silently swallows the rest of a
//! file. Here an unclosed quote is an error. This also protects files that are split among parallel readers.
//! If a split falls inside a quoted field, the first reader's part ends with an unclosed quote, so that
//! reader fails.

use std::io::{self, Read};

use memchr::{memchr, memchr2};
use serde::{Deserialize, Serialize};

/// The syntax of a CSV file: its separator, quoting, escapes and comments.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct Dialect {
    pub separator: u8,
    pub quote: u8,
    /// Whether a quote inside a quoted field may be written `\"` as well as `""`.
    pub has_backslashes: bool,
    /// Lines that begin with this byte are not records.
    pub comment: Option<u8>,
    /// Whether spaces after a separator are skipped, as in `a, b`.
    pub has_spaces: bool,
}

/// A syntax error in a CSV record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The record's quotes are never closed.
    Open,
    /// There is text between a field's closing quote and the separator.
    AfterQuote,
}

impl Fault {
    pub fn cause(self) -> &'static str {
        match self {
            Fault::Open => "a quote is opened and never closed",
            Fault::AfterQuote => {
                "there is text between a closing quote and the next separator; a quote within quotes is written twice"
            }
        }
    }
}

/// The fields of one record. Each is a byte range of the input. If a field had an escaped quote, its flag in
/// `ranges` is set, and the range refers to the decoded text in `unquoted` instead.
#[derive(Default)]
pub struct Fields {
    ranges: Vec<(usize, usize, bool)>,
    unquoted: Vec<u8>,
    /// Whether there is a space after each separator.
    pub are_spaced: bool,
    /// Whether any field is in quotes, even an empty one.
    pub has_quotes: bool,
}

impl Fields {
    pub fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Returns the field at index `at`. `record` is the text from which the fields were parsed.
    pub fn get<'a>(&'a self, record: &'a str, at: usize) -> Option<&'a str> {
        let (from, to, is_unquoted) = *self.ranges.get(at)?;
        // Only quotes and backslashes were removed, so this is UTF-8 if the record is.
        if is_unquoted { std::str::from_utf8(&self.unquoted[from..to]).ok() } else { record.get(from..to) }
    }

    pub fn iter<'a>(&'a self, record: &'a str) -> impl Iterator<Item = &'a str> {
        (0..self.len()).filter_map(|at| self.get(record, at))
    }

    /// Returns true if an unquoted field contains a quote.
    pub fn has_loose_quote(&self, data: &[u8], quote: u8) -> bool {
        let is_bare = |from: usize| from == 0 || data[from - 1] != quote;
        let has_quote = |&(from, to, is_unquoted): &(usize, usize, bool)| {
            !is_unquoted && is_bare(from) && memchr(quote, &data[from..to]).is_some()
        };
        self.ranges.iter().any(has_quote)
    }

    /// Returns true if all fields are empty and unquoted, or if the line has only white space although the
    /// table has several columns.
    pub fn is_blank(&self, record: &[u8], width: usize) -> bool {
        let is_empty = self.ranges.iter().all(|(from, to, _)| from == to);
        is_empty && !self.has_quotes || width > 1 && self.len() == 1 && record.trim_ascii().is_empty()
    }

    /// Returns true if a [blank](Fields::is_blank) record may be a row of nulls: it has separators, or the
    /// table has only one column.
    pub fn is_empty_row(&self, record: &[u8], width: usize) -> bool {
        self.len() > 1 || width == 1 && record.trim_ascii().is_empty()
    }
}

impl Dialect {
    /// Parses the first record into `fields`, and returns where the next one begins. Returns `None` if the
    /// record is incomplete. A comment and an empty line have no fields. `is_last` means that the file ends
    /// with `data`, so the record needs no line break.
    pub fn parse(&self, data: &[u8], is_last: bool, fields: &mut Fields) -> Result<Option<usize>, Fault> {
        fields.ranges.clear();
        fields.unquoted.clear();
        fields.are_spaced = true;
        fields.has_quotes = false;
        if data.first().is_some_and(|first| Some(*first) == self.comment) {
            let end = memchr(b'\n', data).map(|end| end + 1);
            return Ok(end.or_else(|| is_last.then_some(data.len())));
        }
        let mut at = 0;
        loop {
            if self.has_spaces && at > 0 {
                let spaces = data[at..].iter().take_while(|byte| **byte == b' ').count();
                fields.are_spaced &= spaces > 0;
                at += spaces;
            }
            let from = at;
            if data.get(at) == Some(&self.quote) {
                fields.has_quotes = true;
                match self.quoted(data, at + 1, is_last, fields)? {
                    Some(end) => at = end,
                    None => return Ok(None),
                }
            } else {
                let rest = &data[at..];
                let is_end = |byte: &u8| *byte == self.separator || *byte == b'\n' || *byte == b'\r';
                at += rest.iter().position(is_end).unwrap_or(rest.len());
                fields.ranges.push((from, at, false));
            }
            let end = match (data.get(at), data.get(at + 1)) {
                (Some(byte), _) if *byte == self.separator => {
                    at += 1;
                    continue;
                }
                (Some(b'\n'), _) => Some(at + 1),
                (Some(b'\r'), Some(b'\n')) => Some(at + 2),
                (Some(b'\r'), Some(_)) => Some(at + 1),
                (Some(b'\r'), None) => is_last.then_some(at + 1),
                (Some(_), _) => return Err(Fault::AfterQuote),
                (None, _) => is_last.then_some(at),
            };
            if fields.len() == 1 && from == at {
                fields.ranges.clear();
            }
            return Ok(end);
        }
    }

    /// Parses a quoted field whose content begins at `from`, and returns the offset just after its closing
    /// quote.
    fn quoted(
        &self,
        data: &[u8],
        from: usize,
        is_last: bool,
        fields: &mut Fields,
    ) -> Result<Option<usize>, Fault> {
        let missing = if is_last { Err(Fault::Open) } else { Ok(None) };
        let (begin, mut kept, mut at) = (fields.unquoted.len(), from, from);
        loop {
            let rest = &data[at..];
            let stop = match self.has_backslashes {
                true => memchr2(self.quote, b'\\', rest),
                false => memchr(self.quote, rest),
            };
            let Some(stop) = stop.map(|stop| at + stop) else { return missing };
            let next = data.get(stop + 1);
            let is_escape = data[stop] == b'\\' && data[stop] != self.quote;
            if next.is_none() && (is_escape || !is_last) {
                return missing;
            }
            if is_escape && !matches!(next, Some(next) if *next == self.quote || *next == b'\\') {
                at = stop + 1;
            } else if is_escape || next == Some(&self.quote) {
                // Drop the escaping backslash or quote, and take the next character literally.
                fields.unquoted.extend_from_slice(&data[kept..stop]);
                (kept, at) = (stop + 1, stop + 2);
            } else if kept == from {
                fields.ranges.push((from, stop, false));
                return Ok(Some(stop + 1));
            } else {
                fields.unquoted.extend_from_slice(&data[kept..stop]);
                fields.ranges.push((begin, fields.unquoted.len(), true));
                return Ok(Some(stop + 1));
            }
        }
    }
}

/// Bytes that are read in pieces, and consumed from the front.
pub struct Buffer<R> {
    input: R,
    bytes: Vec<u8>,
    from: usize,
    pub has_ended: bool,
    /// The number of bytes consumed so far.
    pub consumed: u64,
}

impl<R: Read> Buffer<R> {
    const PIECE_BYTES: usize = 1 << 20;

    /// The maximum size of a record. Without a limit, a quote that is never closed would fill the memory.
    const MOST_BYTES: usize = 64 << 20;

    pub fn new(input: R) -> Self {
        Buffer { input, bytes: vec![], from: 0, has_ended: false, consumed: 0 }
    }

    pub fn data(&self) -> &[u8] {
        &self.bytes[self.from..]
    }

    pub fn consume(&mut self, length: usize) {
        self.from += length;
        self.consumed += length as u64;
    }

    /// Reads at least one more byte, unless the input ends.
    pub fn fill(&mut self) -> io::Result<()> {
        self.bytes.drain(..self.from);
        self.from = 0;
        if self.bytes.len() > Self::MOST_BYTES {
            return Err(io::Error::other("a record has more than 64 MiB, or a quote is never closed"));
        }
        // If a record is longer than `PIECE_BYTES`, double the buffer. The record is parsed from its start
        // after each fill, and doubling keeps the total cost linear.
        let wanted = self.bytes.len().max(Self::PIECE_BYTES) as u64;
        let read = self.input.by_ref().take(wanted).read_to_end(&mut self.bytes)?;
        self.has_ended = (read as u64) < wanted;
        Ok(())
    }
}
