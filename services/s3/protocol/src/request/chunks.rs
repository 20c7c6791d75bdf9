//! Limits the size of the chunks in an `aws-chunked` body. The S3 library `s3s` keeps each chunk in memory
//! until the chunk is complete.
//!
//! Some SDKs send a whole object as one unsigned chunk, so unsigned chunks are split into smaller chunks as
//! their bytes arrive. A signed chunk cannot be split, so it is refused if it is too large. If a signed chunk
//! arrives in small pieces, they are copied into larger buffers. Otherwise each piece would keep a whole read
//! buffer of the connection alive.

use std::collections::VecDeque;

use bytes::Bytes;
use s3s::{S3Error, S3Result, s3_error};

/// The maximum size of a signed chunk. SDKs sign chunks of 64 KiB to 1 MiB.
const MAX_SIGNED_BYTES: u64 = 16 << 20;

/// Pieces of a signed chunk are gathered until they have this size.
const PIECE_BYTES: usize = 8 << 10;

const MAX_LINE_BYTES: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    /// The line that begins a chunk and gives its size.
    Header,
    /// The chunk's data, with the number of bytes left.
    Data(u64),
    /// The end of the line after the data.
    LineEnd,
    /// The trailers after the last chunk. They are passed on unchanged, because `s3s` limits their size.
    Trailers,
}

pub struct Chunks {
    is_signed: bool,
    expected: Expected,
    line: Vec<u8>,
    gathered: Vec<u8>,
}

fn malformed() -> S3Error {
    s3_error!(InvalidRequest, "the body does not consist of chunks, as x-amz-content-sha256 says")
}

impl Chunks {
    pub fn new(is_signed: bool) -> Chunks {
        Chunks { is_signed, expected: Expected::Header, line: Vec::new(), gathered: Vec::new() }
    }

    pub fn is_signed(&self) -> bool {
        self.is_signed
    }

    pub fn is_complete(&self) -> bool {
        self.expected == Expected::Trailers
    }

    /// Returns how many bytes of the current signed chunk are still to come, or 0 outside such a chunk. `s3s`
    /// keeps a signed chunk in memory until it is complete.
    pub fn signed_bytes_left(&self) -> usize {
        match self.expected {
            Expected::Data(left) if self.is_signed => left as usize,
            _ => 0,
        }
    }

    /// Takes bytes from the front of `input`, which must not be empty, and adds at most three pieces to
    /// `output`.
    pub fn step(&mut self, input: &mut Bytes, output: &mut VecDeque<Bytes>) -> S3Result<()> {
        match self.expected {
            Expected::Trailers => output.push_back(std::mem::take(input)),
            Expected::Data(left) => {
                let data = input.split_to(left.min(input.len() as u64) as usize);
                let left = left - data.len() as u64;
                self.expected = if left == 0 { Expected::LineEnd } else { Expected::Data(left) };
                match self.is_signed {
                    true if self.gathered.is_empty() && (left == 0 || data.len() >= PIECE_BYTES) => {
                        output.push_back(data);
                    }
                    true => {
                        self.gathered.extend_from_slice(&data);
                        if left == 0 || self.gathered.len() >= PIECE_BYTES {
                            output.push_back(std::mem::take(&mut self.gathered).into());
                        }
                    }
                    false => output.extend([format!("{:x}\r\n", data.len()).into(), data, "\r\n".into()]),
                }
            }
            Expected::Header | Expected::LineEnd => {
                let end = input.iter().take(MAX_LINE_BYTES).position(|byte| *byte == b'\n');
                self.line.extend(&input.split_to(end.map_or(input.len().min(MAX_LINE_BYTES), |end| end + 1)));
                if self.line.len() >= MAX_LINE_BYTES {
                    return Err(malformed());
                }
                if end.is_some() {
                    let line = std::mem::take(&mut self.line);
                    self.expected = self.after(line.strip_suffix(b"\r\n").ok_or_else(malformed)?)?;
                    output.extend((self.is_signed || self.is_complete()).then(|| line.into()));
                }
            }
        }
        Ok(())
    }

    fn after(&self, line: &[u8]) -> S3Result<Expected> {
        if self.expected == Expected::LineEnd {
            return if line.is_empty() { Ok(Expected::Header) } else { Err(malformed()) };
        }
        let digits =
            line.split(|byte| *byte == b';').next().filter(|it| it.iter().all(u8::is_ascii_hexdigit));
        let digits = digits.and_then(|digits| str::from_utf8(digits).ok()).ok_or_else(malformed)?;
        match u64::from_str_radix(digits, 16).map_err(|_| malformed())? {
            0 => Ok(Expected::Trailers),
            size if self.is_signed && size > MAX_SIGNED_BYTES => Err(s3_error!(
                InvalidRequest,
                "a signed chunk has {size} bytes, of {MAX_SIGNED_BYTES} at most"
            )),
            // `s3s` reads only eight digits of a size, so it would misread a longer one.
            _ if self.is_signed && digits.len() > 8 => Err(malformed()),
            size => Ok(Expected::Data(size)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `body` to `Chunks` in pieces of `piece_bytes`. Returns the output, and whether the body is
    /// complete.
    fn passed(is_signed: bool, body: &str, piece_bytes: usize) -> S3Result<(String, bool)> {
        let (mut chunks, mut output) = (Chunks::new(is_signed), VecDeque::new());
        for mut piece in body.as_bytes().chunks(piece_bytes).map(Bytes::copy_from_slice) {
            while !piece.is_empty() {
                chunks.step(&mut piece, &mut output)?;
            }
        }
        Ok((String::from_utf8(output.make_contiguous().concat()).unwrap(), chunks.is_complete()))
    }

    #[test]
    fn signed_chunks_pass_unchanged_however_they_arrive() {
        let body = "a;chunk-signature=1\r\n01234\r\n789\r\n0;chunk-signature=2\r\nname:value\r\n\r\n";
        for piece_bytes in 1..=body.len() {
            assert_eq!(passed(true, body, piece_bytes).unwrap(), (body.into(), true));
        }
    }

    #[test]
    fn a_signed_chunk_that_trickles_is_passed_on_in_few_pieces() {
        let (mut chunks, mut output) = (Chunks::new(true), VecDeque::new());
        for byte in [b"4000;s\r\n".as_slice(), &[0; 2 * PIECE_BYTES]].concat() {
            chunks.step(&mut vec![byte].into(), &mut output).unwrap();
        }
        assert_eq!(Vec::from_iter(output.iter().map(Bytes::len)), [8, PIECE_BYTES, PIECE_BYTES]);
    }

    #[test]
    fn an_unsigned_chunk_is_passed_on_as_it_arrives() {
        assert_eq!(
            passed(false, "140000000\r\nabcde", 13).unwrap(),
            ("2\r\nab\r\n3\r\ncde\r\n".into(), false)
        );
        assert_eq!(
            passed(false, "2\r\nab\r\n0\r\nt:v\r\n", 99).unwrap(),
            ("2\r\nab\r\n0\r\nt:v\r\n".into(), true)
        );
    }

    #[test]
    fn large_signed_chunks_and_other_framings_are_refused() {
        assert!(passed(true, "1000000;s\r\n", 99).is_ok());
        for body in
            ["1000001;s\r\n", "000000010;s\r\n", "+1\r\n", "\r\n", "1\n", "1\r\nab\r\n", &"0".repeat(300)]
        {
            assert!(passed(true, body, 99).is_err(), "{body}");
        }
    }
}
