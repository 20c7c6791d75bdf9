//! Parses replies, for scripts and for Quorate's own clients.

use alloc::vec::Vec;

use crate::framer::ProtocolError;
use crate::number::parse_integer;

const MAX_DEPTH: usize = 128;

/// A reply, or a message that the server pushes. Numbers other than integers are kept as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Frame {
    Status(Vec<u8>),
    Error(Vec<u8>),
    Integer(i64),
    Bulk(Vec<u8>),
    /// RESP3's null, or RESP2's null bulk string.
    Null,
    NullArray,
    Boolean(bool),
    Double(Vec<u8>),
    BigNumber(Vec<u8>),
    /// Three letters for the format, a colon, and the text.
    Verbatim(Vec<u8>),
    Array(Vec<Frame>),
    /// Alternating keys and values.
    Map(Vec<Frame>),
    Set(Vec<Frame>),
    Push(Vec<Frame>),
}

enum Failure {
    Incomplete,
    Malformed,
}

impl Frame {
    /// Returns the first frame of `input` and its length, or `None` if that frame is incomplete.
    ///
    /// # Errors
    /// Fails if `input` is not RESP, or is nested too deeply.
    pub fn parse(input: &[u8]) -> Result<Option<(Frame, usize)>, ProtocolError> {
        let mut rest = input;
        match take_frame(&mut rest, 0) {
            Ok(frame) => Ok(Some((frame, input.len() - rest.len()))),
            Err(Failure::Incomplete) => Ok(None),
            Err(Failure::Malformed) => Err(ProtocolError::Reply),
        }
    }
}

fn take<'a>(rest: &mut &'a [u8], len: usize) -> Result<&'a [u8], Failure> {
    let taken = rest.split_off(..len.saturating_add(2)).ok_or(Failure::Incomplete)?;
    taken.strip_suffix(b"\r\n").ok_or(Failure::Malformed)
}

fn take_frame(rest: &mut &[u8], depth: usize) -> Result<Frame, Failure> {
    let end = rest.iter().position(|byte| *byte == b'\r').ok_or(Failure::Incomplete)?;
    let (marker, line) = take(rest, end)?.split_first().ok_or(Failure::Malformed)?;
    let len = || parse_integer(line).and_then(|len| usize::try_from(len).ok()).ok_or(Failure::Malformed);
    let mut items = |count: usize| match depth < MAX_DEPTH {
        true => (0..count).map(|_| take_frame(rest, depth + 1)).collect(),
        false => Err(Failure::Malformed),
    };
    Ok(match (marker, line) {
        (b'+', _) => Frame::Status(line.into()),
        (b'-', _) => Frame::Error(line.into()),
        (b':', _) => Frame::Integer(parse_integer(line).ok_or(Failure::Malformed)?),
        (b'_', b"") | (b'$', b"-1") => Frame::Null,
        (b'*', b"-1") => Frame::NullArray,
        (b'#', b"t" | b"f") => Frame::Boolean(line == b"t"),
        (b',', _) => Frame::Double(line.into()),
        (b'(', _) => Frame::BigNumber(line.into()),
        (b'*', _) => Frame::Array(items(len()?)?),
        (b'%', _) => Frame::Map(items(len()?.saturating_mul(2))?),
        (b'~', _) => Frame::Set(items(len()?)?),
        (b'>', _) => Frame::Push(items(len()?)?),
        (b'$', _) => Frame::Bulk(take(rest, len()?)?.into()),
        (b'=', _) => Frame::Verbatim(take(rest, len()?)?.into()),
        _ => return Err(Failure::Malformed),
    })
}
