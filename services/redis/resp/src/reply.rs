//! Writes replies. A type that RESP2 lacks is written in the form that Redis uses in its place.

use alloc::vec::Vec;

use crate::number::{Decimal, format_double};

/// A buffer of replies. Once it [is full](Self::is_full), it drops all that is written to it.
#[derive(Debug)]
pub struct Reply {
    pub is_resp3: bool,
    bytes: Vec<u8>,
    max_bytes: usize,
}

pub(crate) fn write_header(marker: u8, number: i64, out: &mut Vec<u8>) {
    out.push(marker);
    out.extend_from_slice(&Decimal::new(number));
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn write_bulk(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 16);
    write_header(b'$', bytes.len() as i64, out);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

impl Reply {
    pub fn new(is_resp3: bool) -> Self {
        Reply::with_limit(is_resp3, usize::MAX)
    }

    pub fn with_limit(is_resp3: bool, max_bytes: usize) -> Self {
        Reply { is_resp3, bytes: Vec::new(), max_bytes }
    }

    /// Returns true if the limit is exceeded. The last reply may then be incomplete.
    pub fn is_full(&self) -> bool {
        self.bytes.len() > self.max_bytes
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Returns the current position, for [`truncate`](Self::truncate) and [`array_at`](Self::array_at).
    pub fn mark(&self) -> usize {
        self.bytes.len()
    }

    pub fn truncate(&mut self, mark: usize) {
        self.bytes.truncate(mark);
    }

    /// Appends bytes that are encoded already.
    pub fn raw(&mut self, bytes: &[u8]) {
        if !self.is_full() {
            self.bytes.extend_from_slice(bytes);
        }
    }

    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    pub fn status(&mut self, text: &[u8]) {
        self.line(b'+', text);
    }

    /// Writes an error. `text` begins with its code, such as `ERR`.
    pub fn error(&mut self, text: &[u8]) {
        self.line(b'-', text);
    }

    pub fn integer(&mut self, value: i64) {
        self.header(b':', value);
    }

    pub fn count(&mut self, count: usize) {
        self.integer(count as i64);
    }

    pub fn bulk(&mut self, bytes: &[u8]) {
        if !self.is_full() {
            write_bulk(bytes, &mut self.bytes);
        }
    }

    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    pub fn null(&mut self) {
        self.raw(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    pub fn null_array(&mut self) {
        self.raw(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    pub fn boolean(&mut self, value: bool) {
        match self.is_resp3 {
            true => self.line(b'#', if value { b"t" } else { b"f" }),
            false => self.integer(value.into()),
        }
    }

    pub fn double(&mut self, value: f64) {
        self.line_or_bulk(b',', format_double(value).as_bytes());
    }

    pub fn big_number(&mut self, digits: &[u8]) {
        self.line_or_bulk(b'(', digits);
    }

    /// Writes text that a client shows as it is. The usual `format` is `txt`.
    pub fn verbatim(&mut self, format: &[u8; 3], text: &[u8]) {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.header(b'=', text.len() as i64 + 4);
        [format, &b":"[..], text, b"\r\n"].into_iter().for_each(|part| self.raw(part));
    }

    pub fn array(&mut self, len: usize) {
        self.header(b'*', len as i64);
    }

    /// Inserts the header of an array whose elements have been written since `mark`.
    pub fn array_at(&mut self, mark: usize, len: usize) {
        let end = self.mark();
        self.array(len);
        let header = self.mark() - end;
        self.bytes[mark..].rotate_right(header);
    }

    pub fn map(&mut self, pairs: usize) {
        match self.is_resp3 {
            true => self.header(b'%', pairs as i64),
            false => self.array(2 * pairs),
        }
    }

    pub fn set(&mut self, len: usize) {
        self.header(if self.is_resp3 { b'~' } else { b'*' }, len as i64);
    }

    pub fn push(&mut self, len: usize) {
        self.header(if self.is_resp3 { b'>' } else { b'*' }, len as i64);
    }

    fn header(&mut self, marker: u8, number: i64) {
        if !self.is_full() {
            write_header(marker, number, &mut self.bytes);
        }
    }

    /// Writes a line. Line breaks in `text` become spaces, so that a user's text cannot forge a reply.
    fn line(&mut self, marker: u8, text: &[u8]) {
        if !self.is_full() {
            self.bytes.push(marker);
            self.bytes.extend(text.iter().map(|&byte| if b"\r\n".contains(&byte) { b' ' } else { byte }));
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    fn line_or_bulk(&mut self, marker: u8, text: &[u8]) {
        if self.is_resp3 { self.line(marker, text) } else { self.bulk(text) }
    }
}
