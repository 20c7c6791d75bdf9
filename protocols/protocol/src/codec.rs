//! Fixed little-endian layouts for messages between peers and for log records.
//!
//! All consensus cores use the same `Writer` and `Reader`, so that framing (`wire`) and the log (`wal`) are
//! independent of the protocol. A core encodes its own messages: otherwise `wire` would depend on every core,
//! or all messages would have to fit one shape. The writer does not copy a large value, but keeps it as a
//! separate buffer for a vectored write. Small values are copied into the last buffer. The reader does not
//! copy either: a decoded value is a slice of the input buffer.
//!
//! Nothing here can panic on bad input: every read is checked, and returns [`Malformed`] if the input is
//! invalid.
//!
//! Most layouts are declared with [`layout!`](crate::layout), which generates both encoder and decoder.

use alloc::vec::Vec;
use bytes::{Bytes, BytesMut};

mod standard;

/// The most memory that the decoder preallocates for a list, whatever length the input claims.
const RESERVE_BYTES: usize = 64 << 10;

/// A value of at least this many bytes is not copied, but kept as a separate buffer for a vectored write.
const GATHER_BYTES: usize = 1024;

/// The extra capacity that a growing buffer reserves for the small fields that follow. Without it, writing
/// one number after a value would double the buffer and copy the value again.
const SPARE_BYTES: usize = 64;

/// A decoding error, which names the malformed part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

impl core::fmt::Display for Malformed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "malformed {}", self.0)
    }
}

impl core::error::Error for Malformed {}

pub trait Encode {
    fn encode(&self, out: &mut Writer);
}

pub trait Decode: Sized {
    /// Decodes a value from the front of `input`.
    fn decode(input: &mut Reader) -> Result<Self, Malformed>;
}

/// Implements `Encode` and `Decode` for a type. The listed fields are written in order, each in its own
/// encoding. An enum begins with a tag byte that identifies the variant.
///
/// | notation | meaning |
/// |---|---|
/// | `field <- function` | the function decodes the field, for example to enforce a length limit |
/// | `field in module` | the module's `encode` and `decode` write and read the field |
/// | `; flags a, b` | after the other fields, booleans that share a byte: [`Writer::flags`] |
///
/// ```
/// use quorate_protocol::codec::Reader;
/// use quorate_protocol::{Index, NodeId, layout};
///
/// #[derive(Debug, PartialEq)]
/// struct Progress {
///     node: NodeId,
///     matched: Option<Index>,
/// }
///
/// #[derive(Debug, PartialEq)]
/// enum Report {
///     Nothing,
///     Peers(Vec<Progress>),
///     Late { by: u64 },
/// }
///
/// layout!(struct Progress { node, matched });
/// layout!(enum Report "report" { 0 => Nothing, 1 => Peers(peers), 2 => Late { by } });
///
/// assert_eq!(Reader::whole(vec![2, 7, 0, 0, 0, 0, 0, 0, 0].into()), Ok(Report::Late { by: 7 }));
/// ```
///
/// The list of variants of a protocol's message enum may end with `client N => Variant`. That variant holds
/// the [`ClientMessage`](crate::ClientMessage)s, which take the tags from `N` on.
#[macro_export]
macro_rules! layout {
    (struct $Type:ident {
        $($field:tt $(<- $take:ident)? $(in $with:ident)?),* $(; flags $($flag:ident),+)? $(,)?
    }) => {
        impl $crate::codec::Encode for $Type {
            fn encode(&self, out: &mut $crate::codec::Writer) {
                $($crate::layout!(@put &self.$field, out $($with)?);)*
                $(out.flags([$(self.$flag),+]);)?
            }
        }

        impl $crate::codec::Decode for $Type {
            fn decode(input: &mut $crate::codec::Reader) -> Result<Self, $crate::codec::Malformed> {
                let value = $Type {
                    $($field: $crate::layout!(@take input $($take)? $($with::decode)?),)*
                    $($($flag: false),+)?
                };
                $(
                    let [$($flag),+] = input.flags()?;
                    let value = $Type { $($flag,)+ ..value };
                )?
                Ok(value)
            }
        }
    };
    (enum $Type:ident $name:literal {
        $($tag:literal => $Variant:ident
            $({ $($field:ident $(<- $take:ident)? $(in $with:ident)?),* $(; flags $($flag:ident),+)? $(,)? })?
            $(($($item:ident $(<- $take_item:ident)? $(in $with_item:ident)?),*))?
        ),*
        $(, client $first:literal => $Client:ident)? $(,)?
    }) => {
        impl $crate::codec::Encode for $Type {
            fn encode(&self, out: &mut $crate::codec::Writer) {
                match self {
                    $($Type::$Variant $({ $($field,)* $($($flag),+)? })? $(($($item),*))? => {
                        out.u8($tag);
                        $($($crate::layout!(@put $field, out $($with)?);)* $(out.flags([$(*$flag),+]);)?)?
                        $($($crate::layout!(@put $item, out $($with_item)?);)*)?
                    })*
                    $($Type::$Client(message) => {
                        out.u8($first + message.tag());
                        $crate::codec::Encode::encode(message, out);
                    })?
                }
            }
        }

        impl $crate::codec::Decode for $Type {
            fn decode(input: &mut $crate::codec::Reader) -> Result<Self, $crate::codec::Malformed> {
                Ok(match input.u8()? {
                    $($tag => {
                        $($(let $field = $crate::layout!(@take input $($take)? $($with::decode)?);)*)?
                        $($(let [$($flag),+] = input.flags()?;)?)?
                        $($(let $item = $crate::layout!(@take input $($take_item)? $($with_item::decode)?);)*)?
                        $Type::$Variant $({ $($field,)* $($($flag),+)? })? $(($($item),*))?
                    })*
                    $(tag if (0..$crate::ClientMessage::TAGS).contains(&tag.wrapping_sub($first)) => {
                        $Type::$Client($crate::ClientMessage::decode(tag - $first, input)?)
                    })?
                    _ => return Err($crate::codec::Malformed($name)),
                })
            }
        }
    };
    (@take $input:ident) => { $crate::codec::Decode::decode($input)? };
    (@take $input:ident $take:path) => { $take($input)? };
    (@put $value:expr, $out:ident) => { $crate::codec::Encode::encode($value, $out) };
    (@put $value:expr, $out:ident $with:ident) => { $with::encode($value, $out) };
}

/// Collects encoded bytes in a list of buffers (*segments*), so that large values need not be copied.
#[derive(Debug, Default)]
pub struct Writer {
    segments: Vec<Bytes>,
    tail: BytesMut,
    len: usize,
}

impl Writer {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the encoding of one value.
    pub fn whole(value: &impl Encode) -> Bytes {
        let mut out = Writer::new();
        value.encode(&mut out);
        out.into_bytes()
    }

    /// Returns the number of bytes written so far.
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    fn append(&mut self, bytes: &[u8]) {
        if self.tail.capacity() - self.tail.len() < bytes.len() {
            self.tail.reserve(bytes.len() + SPARE_BYTES);
        }
        self.tail.extend_from_slice(bytes);
        self.len += bytes.len();
    }

    /// Writes one byte.
    pub fn u8(&mut self, value: u8) {
        self.append(&[value]);
    }

    /// Writes four bytes.
    pub fn u32(&mut self, value: u32) {
        self.append(&value.to_le_bytes());
    }

    /// Writes eight bytes.
    pub fn u64(&mut self, value: u64) {
        self.append(&value.to_le_bytes());
    }

    /// Writes a signed integer as eight bytes.
    pub fn i64(&mut self, value: i64) {
        self.append(&value.to_le_bytes());
    }

    /// Writes one byte, 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.u8(value as u8);
    }

    /// Writes up to eight booleans in one byte, the first in the lowest bit.
    pub fn flags<const N: usize>(&mut self, flags: [bool; N]) {
        self.u8(flags.iter().enumerate().fold(0, |byte, (bit, flag)| byte | (u8::from(*flag) << bit)));
    }

    /// Writes a length (four bytes) and the bytes themselves.
    pub fn bytes(&mut self, value: &Bytes) {
        self.u32(u32::try_from(value.len()).expect("a value is shorter than 4 GiB"));
        if value.len() < GATHER_BYTES {
            return self.append(value);
        }
        self.segments.push(self.tail.split().freeze());
        self.segments.push(value.clone());
        self.len += value.len();
    }

    /// Writes a length (four bytes) and a copy of the bytes.
    pub fn slice(&mut self, value: &[u8]) {
        self.u32(u32::try_from(value.len()).expect("a value is shorter than 4 GiB"));
        self.append(value);
    }

    /// Writes a count (four bytes) and the items.
    pub fn list<T: Encode>(&mut self, items: &[T]) {
        self.items(items.iter());
    }

    /// Writes a [list](Self::list) from an iterator.
    pub fn items(&mut self, items: impl ExactSizeIterator<Item: Encode>) {
        self.u32(u32::try_from(items.len()).expect("a list is shorter than 2^32"));
        for item in items {
            item.encode(self);
        }
    }

    /// Returns the buffers of encoded bytes, in order, for a vectored write.
    pub fn into_segments(mut self) -> Vec<Bytes> {
        if !self.tail.is_empty() {
            self.segments.push(self.tail.freeze());
        }
        self.segments
    }

    /// Returns all bytes in one buffer. Copies only if there is more than one buffer to join.
    pub fn into_bytes(self) -> Bytes {
        if self.segments.is_empty() {
            return self.tail.freeze();
        }
        let mut all = Vec::with_capacity(self.len);
        self.segments.iter().for_each(|segment| all.extend_from_slice(segment));
        all.extend_from_slice(&self.tail);
        all.into()
    }
}

/// Reads from the front of a shared buffer.
#[derive(Debug)]
pub struct Reader {
    input: Bytes,
    is_copying: bool,
    /// The number of calls of [`Reader::nested`] in progress.
    depth: usize,
}

impl Reader {
    /// Creates a reader whose values share the buffer of `input`.
    pub fn new(input: Bytes) -> Self {
        Reader { input, is_copying: false, depth: 0 }
    }

    /// Creates a reader whose values are copies, so that they do not keep `input` in memory.
    pub fn copying(input: Bytes) -> Self {
        Reader { is_copying: true, ..Reader::new(input) }
    }

    pub fn remaining(&self) -> usize {
        self.input.len()
    }

    /// Returns the next byte without consuming it.
    pub fn peek(&self) -> Option<u8> {
        self.input.first().copied()
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let head = self.input.get(..N).ok_or(Malformed("end of input"))?;
        let array = head.try_into().expect("the slice has N bytes");
        bytes::Buf::advance(&mut self.input, N);
        Ok(array)
    }

    /// Reads one byte.
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads four bytes.
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    /// Reads eight bytes.
    pub fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    /// Reads eight bytes as a signed integer.
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        Ok(i64::from_le_bytes(self.array()?))
    }

    /// Reads one byte, which must be 0 or 1.
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed("bool")),
        }
    }

    /// Reads the booleans that [`Writer::flags`] wrote. Fails if any unused bit of the byte is set.
    pub fn flags<const N: usize>(&mut self) -> Result<[bool; N], Malformed> {
        let byte = self.u8()?;
        if u32::from(byte) >> N != 0 {
            return Err(Malformed("flags: unknown bit"));
        }
        Ok(core::array::from_fn(|bit| byte & (1 << bit) != 0))
    }

    /// Reads bytes that [`Writer::bytes`] or [`Writer::slice`] wrote. The result shares the input buffer,
    /// unless the reader was created by `Reader::copying`.
    pub fn bytes(&mut self) -> Result<Bytes, Malformed> {
        let len = self.u32()? as usize;
        if len > self.input.len() {
            return Err(Malformed("length"));
        }
        let bytes = self.input.split_to(len);
        Ok(if self.is_copying { Bytes::copy_from_slice(&bytes) } else { bytes })
    }

    /// Reads a list that [`Writer::list`] wrote. A count above the number of remaining bytes is rejected,
    /// because every item takes at least one byte.
    pub fn list<T: Decode>(&mut self) -> Result<Vec<T>, Malformed> {
        let count = self.u32()? as usize;
        if count > self.input.len() {
            return Err(Malformed("count"));
        }
        let most = RESERVE_BYTES / size_of::<T>().max(1);
        let mut items = Vec::with_capacity(count.min(self.input.len() / 8 + 1).min(most));
        for _ in 0..count {
            items.push(T::decode(self)?);
        }
        Ok(items)
    }

    /// Reads a value of a recursive type. Fails with `too_deep` if `max_depth` calls of this function are
    /// already in progress, so that the stack cannot overflow.
    pub fn nested<T: Decode>(&mut self, max_depth: usize, too_deep: Malformed) -> Result<T, Malformed> {
        if self.depth >= max_depth {
            return Err(too_deep);
        }
        self.depth += 1;
        let value = T::decode(self);
        self.depth -= 1;
        value
    }

    /// Decodes one value from `input`. Fails if bytes are left over.
    pub fn whole<T: Decode>(input: Bytes) -> Result<T, Malformed> {
        let mut reader = Reader::new(input);
        let value = T::decode(&mut reader)?;
        match reader.remaining() {
            0 => Ok(value),
            _ => Err(Malformed("trailing bytes")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_values_are_gathered_and_read_back() {
        let large = Bytes::from(alloc::vec![7u8; GATHER_BYTES]);
        let mut out = Writer::new();
        out.u64(1);
        out.bytes(&large);
        out.bytes(&Bytes::from_static(b"small"));
        assert_eq!(out.len(), 8 + 4 + GATHER_BYTES + 4 + 5);
        let segments = out.into_segments();
        assert_eq!(segments.len(), 3);
        assert_eq!(segments[1].as_ptr(), large.as_ptr(), "taken by reference");
        let mut reader = Reader::new(Bytes::from(segments.concat()));
        assert_eq!(reader.u64(), Ok(1));
        assert_eq!(reader.bytes(), Ok(large));
        assert_eq!(reader.bytes(), Ok(Bytes::from_static(b"small")));
        assert_eq!(reader.remaining(), 0);
    }

    #[test]
    fn a_field_after_a_value_does_not_double_the_buffer() {
        for len in [256, 2048] {
            let value = (Bytes::from(alloc::vec![7u8; len]), 1u64);
            let encoded = Writer::whole(&value);
            assert_eq!(Reader::whole(encoded.clone()), Ok(value));
            assert!(Vec::from(encoded).capacity() <= 4 + len + SPARE_BYTES);
        }
    }

    #[test]
    fn a_copying_reader_does_not_keep_its_input() {
        let input = Writer::whole(&"value");
        let value = Reader::copying(input.clone()).bytes();
        assert!(input.is_unique());
        assert_eq!(value, Ok("value".into()));
    }

    #[test]
    fn short_or_wrong_input_is_refused() {
        assert_eq!(Reader::new(Bytes::from_static(&[1, 2])).u32(), Err(Malformed("end of input")));
        assert_eq!(Reader::new(Bytes::from_static(&[2])).bool(), Err(Malformed("bool")));
        assert_eq!(Reader::new(Bytes::from_static(&[9, 0, 0, 0, 1])).bytes(), Err(Malformed("length")));
        let huge = Bytes::from_static(&[255, 255, 255, 255, 1]);
        assert!(Reader::new(huge).list::<crate::Index>().is_err(), "a huge count allocates nothing huge");
        for unordered in [[2u8, 1], [1, 1]] {
            assert!(
                Reader::whole::<alloc::collections::BTreeSet<u8>>(Writer::whole(&&unordered[..])).is_err()
            );
        }
    }
}
