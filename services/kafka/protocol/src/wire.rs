//! The encoding of Kafka's messages. It is big-endian, and each version of a message has its own fields. In
//! *flexible* versions, lengths are variable-length integers, and each struct ends with tagged fields.
//!
//! The library `kafka-protocol` is not used, because it allocates by the lengths that a message claims: a few
//! bytes from a client could exhaust a member's memory.

use bytes::{Buf, BufMut, Bytes, BytesMut};
pub use quorate_protocol::codec::Malformed;
use quorate_streams::record::{put_varint, take_varint};

use crate::code::Code;
use crate::messages::{Api, Request, api_versions};

/// The maximum number of items in all lists of one message.
const MAX_ITEMS: usize = 100_000;

/// Record batches of at least this size become separate pieces of a `Frame`, instead of being copied.
const GATHER_BYTES: usize = 4096;

/// A value that can be part of a message.
pub trait Field: Sized {
    /// # Errors
    /// Fails if the input ends early, is malformed, or has too many items.
    fn read(input: &mut Reader) -> Result<Self, Malformed>;

    fn write(&self, out: &mut Writer);
}

/// Defines the structs of a message. A field is written as `name [versions]: Type = default`. Without
/// `[versions]`, all versions have the field. Without `= default`, the type's default applies. In a version
/// that lacks the field, it is read as its default. Tagged fields come last, as `#tag name: Type`. They are
/// always written in flexible versions.
macro_rules! structs {
    ($($Name:ident {
        $($field:ident $([$versions:pat])?: $Type:ty $(= $default:expr)?,)*
        $(#$tag:literal $tagged:ident: $Tagged:ty $(= $absent:expr)?,)*
    })*) => {
        #[allow(unused_imports)]
        use {bytes::Bytes, $crate::code::Code, $crate::wire::Records};
        use $crate::wire::{Field, Malformed, Reader, Writer};

        $(
            #[derive(Clone, Debug, PartialEq)]
            pub struct $Name {
                $(pub $field: $Type,)*
                $(pub $tagged: $Tagged,)*
            }

            #[allow(clippy::derivable_impls)]
            impl Default for $Name {
                #[inline]
                fn default() -> Self {
                    $Name {
                        $($field: $crate::wire::structs!(@default $($default)?),)*
                        $($tagged: $crate::wire::structs!(@default $($absent)?),)*
                    }
                }
            }

            // `#[inline]` ensures that `read` and `write` are each compiled only into the binaries that call
            // them.
            impl Field for $Name {
                #[inline]
                fn read(input: &mut Reader) -> Result<Self, Malformed> {
                    let mut value = Self::default();
                    $(if true $(&& matches!(input.version(), $versions))? {
                        value.$field = Field::read(input)?;
                    })*
                    input.tagged_fields(&mut |_tag, _input| {
                        $(if _tag == $tag {
                            value.$tagged = Field::read(_input)?;
                        })*
                        Ok(())
                    })?;
                    Ok(value)
                }

                #[inline]
                fn write(&self, out: &mut Writer) {
                    $(if true $(&& matches!(out.version(), $versions))? {
                        self.$field.write(out);
                    })*
                    out.tagged_fields(&[$(($tag, &|out: &mut Writer| self.$tagged.write(out))),*]);
                }
            }
        )*
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}
pub(crate) use structs;

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub key: i16,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: Option<String>,
}

#[derive(Debug)]
pub struct Reader {
    input: Bytes,
    version: i16,
    is_flexible: bool,
    items_left: usize,
}

impl Reader {
    /// Reads the header of a request, without the length that precedes it. Continue with [`Self::request`].
    ///
    /// # Errors
    /// Fails if the input is too short for a header.
    pub fn header(input: Bytes) -> Result<(Header, Reader), Malformed> {
        let mut reader = Reader { input, version: 0, is_flexible: false, items_left: MAX_ITEMS };
        let header = Header {
            key: Field::read(&mut reader)?,
            version: Field::read(&mut reader)?,
            correlation_id: Field::read(&mut reader)?,
            client_id: Field::read(&mut reader)?,
        };
        reader.version = header.version;
        Ok((header, reader))
    }

    /// Reads the rest of a request. Like Kafka, it ignores bytes after the end.
    ///
    /// # Errors
    /// Fails if the request is malformed.
    pub fn request<R: Request>(mut self) -> Result<R, Malformed> {
        self.is_flexible = self.version >= R::API.first_flexible;
        self.skip_tagged_fields()?;
        R::read(&mut self)
    }

    /// Reads a response to `R` as a client does. `input` excludes the length prefix. Returns the correlation
    /// id and the response.
    ///
    /// # Errors
    /// Fails if the response is malformed, or is followed by more bytes.
    pub fn response<R: Request>(input: Bytes, version: i16) -> Result<(i32, R::Response), Malformed> {
        let is_flexible = version >= R::API.first_flexible;
        let mut reader = Reader { input, version, is_flexible, items_left: usize::MAX };
        let correlation_id = Field::read(&mut reader)?;
        if has_tagged_response_header(R::API) {
            reader.skip_tagged_fields()?;
        }
        let response = Field::read(&mut reader)?;
        if reader.input.is_empty() {
            Ok((correlation_id, response))
        } else {
            Err(Malformed("trailing bytes"))
        }
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    fn take(&mut self, length: usize) -> Result<Bytes, Malformed> {
        if length <= self.input.len() { Ok(self.input.split_to(length)) } else { Err(Malformed("length")) }
    }

    fn varint(&mut self) -> Result<usize, Malformed> {
        let mut rest = &self.input[..];
        let value = take_varint(&mut rest).and_then(|value| u32::try_from(value).ok());
        self.input.advance(self.input.len() - rest.len());
        value.map(|value| value as usize).ok_or(Malformed("variable-length integer"))
    }

    /// Reads a length prefix; `None` means null. It is a varint in flexible versions (KIP-482), else a `T`.
    fn length<T: Field + TryInto<usize>>(&mut self) -> Result<Option<usize>, Malformed> {
        if self.is_flexible { Ok(self.varint()?.checked_sub(1)) } else { Ok(T::read(self)?.try_into().ok()) }
    }

    /// Calls `read` for each tagged field, with its tag and its bytes.
    pub(crate) fn tagged_fields(
        &mut self,
        read: &mut dyn FnMut(usize, &mut Reader) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        for _ in 0..if self.is_flexible { self.varint()? } else { 0 } {
            let tag = self.varint()?;
            let length = self.varint()?;
            read(tag, &mut Reader { input: self.take(length)?, ..*self })?;
        }
        Ok(())
    }

    fn skip_tagged_fields(&mut self) -> Result<(), Malformed> {
        self.tagged_fields(&mut |_, _| Ok(()))
    }
}

/// Returns true if the response header has tagged fields in flexible versions. Only that of `ApiVersions` has
/// none, because a client reads that response before it knows the broker's versions.
fn has_tagged_response_header(api: &Api) -> bool {
    api.key != api_versions::Request::API.key
}

/// An encoded message, with its length in front.
#[derive(Debug)]
pub struct Frame {
    pub pieces: Vec<Bytes>,
    /// The message has an error code other than 0, at any level of nesting.
    pub has_error: bool,
}

/// A tag, and a function that writes the tagged field. The field must not contain record batches.
type TaggedField<'a> = (u64, &'a dyn Fn(&mut Writer));

#[derive(Debug, Default)]
pub struct Writer {
    pieces: Vec<Bytes>,
    tail: BytesMut,
    version: i16,
    is_flexible: bool,
    has_error: bool,
}

impl Writer {
    pub fn response<R: Request>(header: &Header, response: &R::Response) -> Frame {
        let version = header.version;
        let mut out = Writer { version, is_flexible: version >= R::API.first_flexible, ..Writer::default() };
        header.correlation_id.write(&mut out);
        if has_tagged_response_header(R::API) {
            out.tagged_fields(&[]);
        }
        response.write(&mut out);
        out.finish()
    }

    /// Encodes a request as a client does.
    pub fn request<R: Request>(version: i16, correlation_id: i32, client_id: &str, request: &R) -> Frame {
        let mut out = Writer { version, ..Writer::default() };
        R::API.key.write(&mut out);
        version.write(&mut out);
        correlation_id.write(&mut out);
        client_id.to_owned().write(&mut out);
        out.is_flexible = version >= R::API.first_flexible;
        out.tagged_fields(&[]);
        request.write(&mut out);
        out.finish()
    }

    fn finish(mut self) -> Frame {
        self.pieces.push(self.tail.freeze());
        let length = self.pieces.iter().map(Bytes::len).sum::<usize>() as u32;
        self.pieces.insert(0, Bytes::copy_from_slice(&length.to_be_bytes()));
        Frame { pieces: self.pieces, has_error: self.has_error }
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    /// Writes a length prefix; `None` means null. It is a varint in flexible versions (KIP-482), and
    /// otherwise takes `width` bytes.
    fn length(&mut self, length: Option<usize>, width: usize) {
        match self.is_flexible {
            true => put_varint(length.map_or(0, |length| length as u64 + 1), &mut self.tail),
            false => self.tail.put_int(length.map_or(-1, |length| length as i64), width),
        }
    }

    fn text(&mut self, text: &str) {
        let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
        self.length(Some(text.len()), 2);
        self.tail.put_slice(text.as_bytes());
    }

    pub(crate) fn tagged_fields(&mut self, fields: &[TaggedField<'_>]) {
        if !self.is_flexible {
            return;
        }
        put_varint(fields.len() as u64, &mut self.tail);
        for (tag, write) in fields {
            let mut field = Writer { version: self.version, is_flexible: true, ..Writer::default() };
            write(&mut field);
            put_varint(*tag, &mut self.tail);
            put_varint(field.tail.len() as u64, &mut self.tail);
            self.tail.put_slice(&field.tail);
        }
    }
}

macro_rules! numbers {
    ($($Type:ty),*) => {$(
        impl Field for $Type {
            fn read(input: &mut Reader) -> Result<Self, Malformed> {
                let bytes = *input.input.first_chunk().ok_or(Malformed("end of input"))?;
                input.input.advance(size_of::<Self>());
                Ok(Self::from_be_bytes(bytes))
            }

            fn write(&self, out: &mut Writer) {
                out.tail.put_slice(&self.to_be_bytes());
            }
        }
    )*};
}

numbers!(i8, i16, u16, i32, i64, u128, f64);

impl Field for bool {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(i8::read(input)? != 0)
    }

    fn write(&self, out: &mut Writer) {
        out.tail.put_u8(u8::from(*self));
    }
}

impl Field for Code {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        i16::read(input).map(Code)
    }

    fn write(&self, out: &mut Writer) {
        out.has_error |= *self != Code::NONE;
        self.0.write(out);
    }
}

impl Field for Option<String> {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        match input.length::<i16>()? {
            // As in Kafka, bytes that are not UTF-8 become replacement characters.
            Some(length @ ..=0x7fff) => Ok(Some(String::from_utf8_lossy(&input.take(length)?).into_owned())),
            Some(_) => Err(Malformed("string: longer than 32,767 bytes")),
            None => Ok(None),
        }
    }

    fn write(&self, out: &mut Writer) {
        match self {
            Some(text) => out.text(text),
            None => out.length(None, 2),
        }
    }
}

impl Field for String {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        Option::<String>::read(input)?.ok_or(Malformed("string: null"))
    }

    fn write(&self, out: &mut Writer) {
        out.text(self);
    }
}

impl Field for Bytes {
    /// Copies the bytes, because a coordinator keeps them for a long time, and a slice would keep the whole
    /// request in memory.
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        let length = input.length::<i32>()?.unwrap_or(0);
        Ok(Bytes::copy_from_slice(&input.take(length)?))
    }

    fn write(&self, out: &mut Writer) {
        out.length(Some(self.len()), 4);
        out.tail.put_slice(self);
    }
}

/// A message field that holds record batches. Encoding concatenates the pieces; decoding yields one piece.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

impl Field for Records {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        let length = input.length::<i32>()?.unwrap_or(0);
        Ok(Records(vec![input.take(length)?]))
    }

    fn write(&self, out: &mut Writer) {
        out.length(Some(self.0.iter().map(Bytes::len).sum()), 4);
        for piece in &self.0 {
            if piece.len() < GATHER_BYTES {
                out.tail.put_slice(piece);
            } else {
                out.pieces.extend((!out.tail.is_empty()).then(|| out.tail.split().freeze()));
                out.pieces.push(piece.clone());
            }
        }
    }
}

/// A struct that may be null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nullable<T>(pub Option<T>);

impl<T: Field> Field for Nullable<T> {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        (i8::read(input)? >= 0).then(|| T::read(input)).transpose().map(Nullable)
    }

    fn write(&self, out: &mut Writer) {
        out.tail.put_i8(if self.0.is_some() { 1 } else { -1 });
        self.0.iter().for_each(|value| value.write(out));
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        let Some(count) = input.length::<i32>()? else { return Ok(None) };
        input.items_left =
            input.items_left.checked_sub(count).ok_or(Malformed("list: over 100,000 items"))?;
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(T::read(input)?);
        }
        Ok(Some(items))
    }

    fn write(&self, out: &mut Writer) {
        match self {
            Some(items) => items.write(out),
            None => out.length(None, 4),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(input: &mut Reader) -> Result<Self, Malformed> {
        Option::<Vec<T>>::read(input)?.ok_or(Malformed("list: null"))
    }

    fn write(&self, out: &mut Writer) {
        out.length(Some(self.len()), 4);
        self.iter().for_each(|item| item.write(out));
    }
}
