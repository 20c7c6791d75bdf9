//! Cuts a client's input into whole requests.
//!
//! The framer remembers how far it has come, so a large request that arrives in small pieces is read once.

use alloc::vec::Vec;
use core::fmt;

use bytes::{Buf, Bytes, BytesMut};

use crate::inline::split_words;
use crate::number::parse_integer;
use crate::request::encode_request;

/// The maximum length of an argument, and of a string value.
pub const MAX_BULK_BYTES: usize = 512 << 20;

const MAX_REQUEST_BYTES: usize = MAX_BULK_BYTES + (1 << 20);
const MAX_ARGUMENTS: i64 = 16 << 20;
const MAX_INLINE_BYTES: usize = 64 << 10;

/// The longest line that can hold a length, with its marker and its end.
const MAX_HEADER_BYTES: usize = 24;

/// A batch takes no further request once it has this size.
const BATCH_BYTES: usize = 64 << 10;

/// Input that is not RESP, or that exceeds a limit. The connection cannot be used any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    ArrayLength,
    BulkLength,
    ExpectedBulk(u8),
    InlineTooLong,
    UnbalancedQuotes,
    RequestTooLarge,
    /// The input looks like HTTP. It is refused because a web page can make a browser send commands in a
    /// request's body.
    Http,
    Reply,
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Protocol error: ")?;
        f.write_str(match self {
            ProtocolError::ArrayLength => "invalid multibulk length",
            ProtocolError::BulkLength => "invalid bulk length",
            ProtocolError::ExpectedBulk(byte) => return write!(f, "expected '$', got '{}'", *byte as char),
            ProtocolError::InlineTooLong => "too big inline request",
            ProtocolError::UnbalancedQuotes => "unbalanced quotes in request",
            ProtocolError::RequestTooLarge => "a request may have at most 513 MiB",
            ProtocolError::Http => "this port speaks Redis's protocol, not HTTP",
            ProtocolError::Reply => "invalid reply",
        })
    }
}

impl core::error::Error for ProtocolError {}

#[derive(Debug, Default)]
pub struct Framer {
    input: BytesMut,
    /// The offset in `input` up to which the first incomplete request has been read.
    at: usize,
    /// The number of arguments that the first incomplete request still lacks.
    missing: usize,
}

impl Framer {
    /// Returns the buffer to which the host appends what it receives.
    pub fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    pub fn buffered(&self) -> usize {
        self.input.len()
    }

    /// Returns the input that is not yet part of a batch.
    pub fn peek(&self) -> &[u8] {
        &self.input
    }

    /// Removes some whole requests from the input, and returns them in canonical form. The result is empty if
    /// no request is complete.
    ///
    /// # Errors
    /// Fails if the first request is malformed. Requests in front of a malformed one are returned first.
    pub fn next_batch(&mut self) -> Result<Bytes, ProtocolError> {
        loop {
            let buffered = self.input.len();
            let batch = match self.input.first() {
                Some(b'*') => self.arrays()?,
                _ => self.lines()?,
            };
            if !batch.is_empty() || self.input.len() == buffered {
                return Ok(batch);
            }
        }
    }

    fn arrays(&mut self) -> Result<Bytes, ProtocolError> {
        let mut whole = 0;
        while whole < BATCH_BYTES && self.input.get(whole) == Some(&b'*') {
            match self.finish_array() {
                Ok(true) => whole = self.at,
                Err(error) if whole == 0 => return Err(error),
                Ok(false) | Err(_) => break,
            }
        }
        if whole == 0 {
            // Even an empty `split_to` would share the buffer, which would then be copied whenever it grows.
            return Ok(Bytes::new());
        }
        self.at -= whole;
        let batch = self.input.split_to(whole).freeze();
        if whole > 4 * BATCH_BYTES {
            // Copy the remaining input, which would otherwise keep the large request's whole buffer alive.
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(batch)
    }

    /// Continues parsing the current request, and returns true if it is complete.
    fn finish_array(&mut self) -> Result<bool, ProtocolError> {
        if self.missing == 0 {
            let Some((count, end)) = self.header(ProtocolError::ArrayLength)? else { return Ok(false) };
            if count > MAX_ARGUMENTS {
                return Err(ProtocolError::ArrayLength);
            }
            if count <= 0 {
                // An empty request gets no reply. It is dropped once it is at the front of the input.
                self.input.advance(if self.at == 0 { end } else { 0 });
                return Ok(false);
            }
            self.missing = count as usize;
            self.at = end;
        }
        while self.missing > 0 {
            if let Some(&other) = self.input.get(self.at).filter(|marker| **marker != b'$') {
                return Err(ProtocolError::ExpectedBulk(other));
            }
            let Some((len, body)) = self.header(ProtocolError::BulkLength)? else { return Ok(false) };
            let len = usize::try_from(len).ok().filter(|len| *len <= MAX_BULK_BYTES);
            let end = body + len.ok_or(ProtocolError::BulkLength)? + 2;
            if end > MAX_REQUEST_BYTES {
                return Err(ProtocolError::RequestTooLarge);
            }
            if end > self.input.len() {
                return Ok(false);
            }
            self.at = end;
            self.missing -= 1;
        }
        Ok(true)
    }

    /// Returns the number in the line at `self.at`, and the offset after that line.
    fn header(&self, error: ProtocolError) -> Result<Option<(i64, usize)>, ProtocolError> {
        let rest = &self.input[self.at..];
        match rest.iter().take(MAX_HEADER_BYTES).position(|byte| *byte == b'\r') {
            Some(end) if end + 2 <= rest.len() => {
                Ok(Some((parse_integer(&rest[1..end]).ok_or(error)?, self.at + end + 2)))
            }
            None if rest.len() >= MAX_HEADER_BYTES => Err(error),
            _ => Ok(None),
        }
    }

    fn lines(&mut self) -> Result<Bytes, ProtocolError> {
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES && self.input.first().is_some_and(|first| *first != b'*') {
            match self.line() {
                Ok(Some(words)) if words.is_empty() => {}
                Ok(Some(words)) => encode_request(&words, &mut batch),
                Err(error) if batch.is_empty() => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        Ok(batch.into())
    }

    /// Removes the first line from the input if it is complete, and returns its words.
    fn line(&mut self) -> Result<Option<Vec<Vec<u8>>>, ProtocolError> {
        self.at += self.input[self.at..].iter().take_while(|byte| **byte != b'\n').count();
        if self.at > MAX_INLINE_BYTES {
            return Err(ProtocolError::InlineTooLong);
        }
        if self.at == self.input.len() {
            return Ok(None);
        }
        let words = split_words(&self.input[..self.at]).ok_or(ProtocolError::UnbalancedQuotes)?;
        let is_http =
            |word: &Vec<u8>| word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:");
        if words.first().is_some_and(is_http) {
            return Err(ProtocolError::Http);
        }
        self.input.advance(core::mem::take(&mut self.at) + 1);
        Ok(Some(words))
    }
}
