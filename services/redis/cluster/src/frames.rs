//! Takes encoded replies apart without copying them.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, encode_request, parse_integer};

pub const OK: Bytes = Bytes::from_static(b"+OK\r\n");

/// A scalar, or the header of an aggregate.
pub struct Token<'a> {
    pub encoded: &'a [u8],
    /// The bytes of a string, or else the rest of the line.
    pub content: &'a [u8],
    /// The number of frames that belong to an aggregate.
    pub children: usize,
}

impl Token<'_> {
    pub fn integer(&self) -> Option<i64> {
        parse_integer(self.content).filter(|_| self.encoded.starts_with(b":"))
    }
}

pub fn take_token<'a>(input: &mut &'a [u8]) -> Option<Token<'a>> {
    let all = *input;
    let line_end = all.iter().position(|byte| *byte == b'\r')?;
    let (marker, line) = all[..line_end].split_first()?;
    let count = || usize::try_from(parse_integer(line)?).ok();
    let mut content = line;
    let mut len = line_end + 2;
    let mut children = 0;
    match marker {
        _ if line == b"-1" => {}
        b'$' | b'=' => {
            content = all.get(len..)?.get(..count()?)?;
            len += content.len() + 2;
        }
        b'*' | b'~' | b'>' => children = count()?,
        b'%' => children = count()?.checked_mul(2)?,
        _ => {}
    }
    Some(Token { encoded: input.split_off(..len)?, content, children })
}

pub fn tokens(mut input: &[u8]) -> impl Iterator<Item = Token<'_>> {
    core::iter::from_fn(move || take_token(&mut input))
}

/// Removes the first frame from `input`. Returns `None` if it is incomplete or malformed.
pub fn take_frame<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut rest = *input;
    let mut missing = 1usize;
    while missing > 0 {
        missing = (missing - 1).checked_add(take_token(&mut rest)?.children)?;
    }
    let len = input.len() - rest.len();
    input.split_off(..len)
}

/// Returns the frames within an aggregate.
pub fn elements(mut frame: &[u8]) -> impl Iterator<Item = &[u8]> {
    take_token(&mut frame);
    core::iter::from_fn(move || take_frame(&mut frame))
}

/// Returns the text of a bulk string or a verbatim string.
pub fn text(frame: &[u8]) -> &str {
    let format_bytes = if frame.starts_with(b"=") { "txt:".len() } else { 0 };
    tokens(frame)
        .next()
        .and_then(|it| str::from_utf8(it.content.get(format_bytes..)?).ok())
        .unwrap_or_default()
}

pub fn is_error(frame: &[u8]) -> bool {
    frame.starts_with(b"-")
}

pub fn build(is_resp3: bool, write: impl FnOnce(&mut Reply)) -> Bytes {
    let mut reply = Reply::new(is_resp3);
    write(&mut reply);
    reply.into_bytes().into()
}

pub fn error(text: impl AsRef<[u8]>) -> Bytes {
    build(false, |reply| reply.error(text.as_ref()))
}

pub fn request(words: &[&[u8]]) -> Bytes {
    let mut request = Vec::new();
    encode_request(words, &mut request);
    request.into()
}
