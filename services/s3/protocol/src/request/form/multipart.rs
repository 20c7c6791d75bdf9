//! Splits a body of the type `multipart/form-data` (RFC 7578) into its parts, as the body arrives.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::StreamExt;
use http::StatusCode;
use memchr::memmem::{self, Finder};
use s3s::{Body, S3Error, S3Result, s3_error};

use crate::error::{Detailed, custom};

/// The maximum size of everything that precedes the file. S3 has the same limit.
pub const MAX_FIELD_BYTES: usize = 20 << 10;

/// The maximum size of the fields after the file, which have no effect.
pub const MAX_TRAILING_BYTES: usize = 1 << 20;

/// The beginnings of the fields that protect an object. After the file they are refused, not ignored.
const PROTECTIONS: [&str; 2] = ["x-amz-server-side-encryption", "x-amz-object-lock-"];

const MAX_BOUNDARY_BYTES: usize = 256;

pub struct Reader {
    body: Body,
    buffer: BytesMut,
    /// Finds a line break, two dashes and the boundary.
    delimiter: Finder<'static>,
    /// How many more bytes may precede the file.
    room: usize,
}

pub struct Part {
    /// The field's name, in lower case.
    pub name: String,
    pub file_name: String,
}

fn malformed(why: &str) -> S3Error {
    s3_error!(MalformedPOSTRequest, "the body is not multipart/form-data: {why}")
}

pub fn fields_too_large() -> S3Error {
    let message = format!("the fields before the file have {MAX_FIELD_BYTES} bytes at most");
    custom("MaxPostPreDataLengthExceeded", StatusCode::BAD_REQUEST, message)
        .with("MaxPostPreDataLengthBytes", MAX_FIELD_BYTES)
}

/// Returns a parameter of a header such as `form-data; name="a"`. Browsers do not escape the backslashes in a
/// path. So a backslash escapes only a quote, and never the header's last quote.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header;
    loop {
        let (name, after) = rest.split_once(';')?.1.split_once('=')?;
        let value;
        (value, rest) = match after.trim_start().strip_prefix('"') {
            Some(quoted) => {
                let end =
                    quoted.match_indices('"').map(|(at, _)| at).find(|at| !quoted[..*at].ends_with('\\'));
                quoted.split_at(end.or_else(|| quoted.rfind('"'))?)
            }
            None => (after.split(';').next()?.trim(), after),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value.replace("\\\"", "\""));
        }
    }
}

impl Reader {
    pub fn new(content_type: &str, body: Body) -> S3Result<Reader> {
        let boundary =
            parameter(content_type, "boundary").filter(|it| (1..=MAX_BOUNDARY_BYTES).contains(&it.len()));
        let boundary = boundary.ok_or_else(|| malformed("Content-Type has no valid boundary"))?;
        let delimiter = Finder::new(&format!("\r\n--{boundary}")).into_owned();
        // Begin with a line break, so that `delimiter` matches the first boundary too.
        Ok(Reader { body, buffer: "\r\n".into(), delimiter, room: MAX_FIELD_BYTES })
    }

    async fn fill(&mut self) -> S3Result {
        let piece = self.body.next().await.ok_or_else(|| malformed("it ends before its last boundary"))?;
        self.buffer.extend_from_slice(&piece.map_err(|_| s3_error!(IncompleteBody))?);
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> S3Result {
        self.room = self.room.checked_sub(bytes).ok_or_else(fields_too_large)?;
        Ok(())
    }

    /// Returns the next bytes of the current part. After `None`, the buffer begins with a delimiter.
    pub async fn piece(&mut self) -> S3Result<Option<Bytes>> {
        let length = self.delimiter.needle().len();
        loop {
            let is_whole = |at: &usize| {
                matches!(self.buffer[at + length..], [b'-', b'-', ..] | [b'\r' | b' ' | b'\t', _, ..])
            };
            // Without a delimiter, the last bytes are held back: they may be the beginning of one.
            let end = match self.delimiter.find_iter(&self.buffer).find(is_whole) {
                Some(0) => return Ok(None),
                Some(at) => at,
                None => self.buffer.len().saturating_sub(length + 1),
            };
            if end > 0 {
                return Ok(Some(self.buffer.split_to(end).freeze()));
            }
            self.fill().await?;
        }
    }

    /// Returns the rest of the current part.
    pub async fn text(&mut self) -> S3Result<String> {
        let mut text = Vec::new();
        while let Some(piece) = self.piece().await? {
            self.spend(piece.len())?;
            text.extend_from_slice(&piece);
        }
        String::from_utf8(text).map_err(|_| malformed("a field is not UTF-8"))
    }

    /// Moves on to the next part, and reads its headers. Returns `None` after the last part.
    pub async fn next_part(&mut self) -> S3Result<Option<Part>> {
        self.text().await?;
        let length = self.delimiter.needle().len();
        if self.buffer[length..].starts_with(b"--") {
            return Ok(None);
        }
        let mut searched = 0;
        let end = loop {
            match memmem::find(&self.buffer[searched..], b"\r\n\r\n") {
                Some(at) => break searched + at + 4,
                None if self.buffer.len() > self.room => return Err(fields_too_large()),
                None => searched = self.buffer.len() - 3,
            }
            self.fill().await?;
        };
        self.spend(end)?;
        let headers = String::from_utf8_lossy(&self.buffer[length..end]).into_owned();
        self.buffer.advance(end);
        let mut headers = headers.lines().filter_map(|line| line.split_once(':'));
        let (_, value) =
            headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition")).unwrap_or_default();
        let name = parameter(value, "name").ok_or_else(|| malformed("a field has no name"))?;
        Ok(Some(Part {
            name: name.to_ascii_lowercase(),
            file_name: parameter(value, "filename").unwrap_or_default(),
        }))
    }

    /// Waits for the end of the body.
    pub async fn finish(mut self) -> S3Result {
        let mut bytes = self.buffer.len();
        while bytes <= MAX_TRAILING_BYTES {
            self.buffer.make_ascii_lowercase();
            if let Some(name) =
                PROTECTIONS.iter().find(|it| memmem::find(&self.buffer, it.as_bytes()).is_some())
            {
                return Err(s3_error!(
                    InvalidArgument,
                    "fields that begin with {name} must precede the file"
                ));
            }
            // Keep what may be the beginning of the longest name.
            self.buffer.advance(self.buffer.len().saturating_sub(PROTECTIONS[0].len()));
            let Some(piece) = self.body.next().await else { return Ok(()) };
            let piece = piece.map_err(|_| s3_error!(IncompleteBody))?;
            bytes += piece.len();
            self.buffer.extend_from_slice(&piece);
        }
        Err(s3_error!(
            InvalidArgument,
            "a form has one file, and at most {MAX_TRAILING_BYTES} bytes after it"
        ))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    const FORM: &[u8] = b"preamble\r\n--x \r\ncontent-disposition: form-data; NAME=Key\r\n\r\n\r\n--x\r\n\
        Content-Disposition: form-data; filename=\"a; name=\\\"b\\\"\"; name=\"file\"\r\n\r\n\
        \r\n--xy--x\r\n--x-\r\r\n--x--";

    fn parts(form: &[u8], step: usize) -> S3Result<Vec<String>> {
        let frames: Vec<S3Result<_>> =
            form.chunks(step).map(|it| Ok(Frame::data(Bytes::copy_from_slice(it)))).collect();
        let body = Body::http_body(StreamBody::new(stream::iter(frames)));
        let mut reader = Reader::new("multipart/form-data; charset=utf-8; boundary=\"x\"", body)?;
        let mut parts = Vec::new();
        while let Some(part) = reader.next_part().now_or_never().unwrap()? {
            parts.extend([part.name, part.file_name, reader.text().now_or_never().unwrap()?]);
        }
        Ok(parts)
    }

    #[test]
    fn a_form_is_the_same_in_pieces_of_any_size_and_refused_if_cut() {
        for at in 1..FORM.len() {
            assert_eq!(
                parts(FORM, at).unwrap(),
                ["key", "", "", "file", "a; name=\"b\"", "\r\n--xy--x\r\n--x-\r"]
            );
            assert!(parts(&FORM[..at], 7).is_err(), "{at}");
        }
    }

    #[test]
    fn no_mutation_panics_or_depends_on_the_pieces() {
        for at in 0..FORM.len() {
            for byte in b"\r\n-\";=\\x\xff" {
                let mut form = FORM.to_vec();
                form[at] = *byte;
                assert_eq!(parts(&form, 1).ok(), parts(&form, form.len()).ok());
            }
        }
    }
}
