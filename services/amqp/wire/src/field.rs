//! The elementary types of methods and properties (specification §4.2.5). Numbers are big-endian, and
//! consecutive bits share a byte.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::ops::Deref;

use bytes::Bytes;

/// Says what is wrong with the payload of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyntaxError(pub &'static str);

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl core::error::Error for SyntaxError {}

/// UTF-8 text of at most 255 bytes. Clones share their bytes.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShortString(Arc<str>);

impl ShortString {
    /// Returns `None` if the text is too long.
    pub fn new(text: &str) -> Option<Self> {
        (text.len() <= u8::MAX.into()).then(|| ShortString(text.into()))
    }

    /// Keeps as many whole characters as fit.
    pub fn truncated(text: &str) -> Self {
        ShortString(text[..text.floor_char_boundary(u8::MAX.into())].into())
    }
}

impl Deref for ShortString {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for ShortString {
    fn borrow(&self) -> &str {
        self
    }
}

impl fmt::Display for ShortString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl fmt::Debug for ShortString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The byte that consecutive bits share, and the mask of its next bit. The mask is 0 outside such a byte.
    bits: u8,
    mask: u8,
}

impl<'a> Reader<'a> {
    pub fn new(input: &'a [u8]) -> Self {
        Reader { rest: input, bits: 0, mask: 0 }
    }

    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub fn take(&mut self, len: usize) -> Result<&'a [u8], SyntaxError> {
        self.mask = 0;
        self.rest.split_off(..len).ok_or(SyntaxError("a field ends beyond its frame or table"))
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], SyntaxError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    /// Reads bytes that follow a length of one byte.
    pub fn short(&mut self) -> Result<&'a [u8], SyntaxError> {
        let len = u8::read(self)?;
        self.take(len.into())
    }

    /// Reads bytes that follow a length of four bytes.
    pub fn long(&mut self) -> Result<&'a [u8], SyntaxError> {
        let len = u32::read(self)?;
        self.take(len as usize)
    }

    pub fn finish(self) -> Result<(), SyntaxError> {
        if self.rest.is_empty() { Ok(()) } else { Err(SyntaxError("bytes follow the last field")) }
    }
}

pub(crate) struct Writer<'a> {
    out: &'a mut Vec<u8>,
    /// The mask of the next bit in the last byte, or 0 if the next bit needs a new byte.
    mask: u8,
}

impl<'a> Writer<'a> {
    pub fn new(out: &'a mut Vec<u8>) -> Self {
        Writer { out, mask: 0 }
    }

    pub fn put(&mut self, bytes: &[u8]) {
        self.mask = 0;
        self.out.extend_from_slice(bytes);
    }

    pub fn short(&mut self, bytes: &[u8]) {
        u8::try_from(bytes.len()).expect("a short string has at most 255 bytes").write(self);
        self.put(bytes);
    }

    pub fn long(&mut self, bytes: &[u8]) {
        u32::try_from(bytes.len()).expect("a long string is shorter than 4 GiB").write(self);
        self.put(bytes);
    }
}

/// A value that can be an argument of a method, or a property. It owns its bytes, so that keeping it does not
/// keep a socket's buffer in memory.
pub(crate) trait Field: Sized {
    fn read(input: &mut Reader) -> Result<Self, SyntaxError>;

    fn write(&self, out: &mut Writer);

    fn variable_bytes(&self) -> usize {
        0
    }
}

macro_rules! numbers {
    ($($Type:ty),*) => {$(
        impl Field for $Type {
            fn read(input: &mut Reader) -> Result<Self, SyntaxError> {
                input.array().map(<$Type>::from_be_bytes)
            }

            fn write(&self, out: &mut Writer) {
                out.put(&self.to_be_bytes());
            }
        }
    )*};
}

numbers!(u8, u16, u32, u64, i8, i16, i32, i64, f32, f64);

impl Field for bool {
    fn read(input: &mut Reader) -> Result<Self, SyntaxError> {
        if input.mask == 0 {
            input.bits = u8::read(input)?;
            input.mask = 1;
        }
        let is_set = input.bits & input.mask != 0;
        input.mask <<= 1;
        Ok(is_set)
    }

    fn write(&self, out: &mut Writer) {
        if out.mask == 0 {
            out.put(&[0]);
            out.mask = 1;
        }
        if let (true, Some(bits)) = (self, out.out.last_mut()) {
            *bits |= out.mask;
        }
        out.mask <<= 1;
    }
}

impl Field for ShortString {
    fn read(input: &mut Reader) -> Result<Self, SyntaxError> {
        let text = str::from_utf8(input.short()?).map_err(|_| SyntaxError("Malformed UTF-8 in shortstr"))?;
        Ok(ShortString(text.into()))
    }

    fn write(&self, out: &mut Writer) {
        out.short(self.as_bytes());
    }

    fn variable_bytes(&self) -> usize {
        self.len()
    }
}

/// A long string.
impl Field for Bytes {
    fn read(input: &mut Reader) -> Result<Self, SyntaxError> {
        input.long().map(Bytes::copy_from_slice)
    }

    fn write(&self, out: &mut Writer) {
        out.long(self);
    }

    fn variable_bytes(&self) -> usize {
        self.len()
    }
}
