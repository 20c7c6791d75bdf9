//! The encodings of the fields of mutations.

use alloc::vec::Vec;

use quorate_protocol::codec::Malformed;

const TRUNCATED: Malformed = Malformed("mutation: it is truncated");

/// A type that the table can encode and decode. Unlike `quorate_protocol::codec`, it borrows from the input
/// and uses varints.
pub(crate) trait Wire<'a>: Sized {
    fn put(self, out: &mut Vec<u8>);
    fn take(input: &mut &'a [u8]) -> Result<Self, Malformed>;
}

pub(crate) fn varint_len(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[inline]
pub(crate) fn varint_bytes(mut number: u64, mut emit: impl FnMut(u8)) {
    while number >= 0x80 {
        emit(number as u8 | 0x80);
        number >>= 7;
    }
    emit(number as u8);
}

impl Wire<'_> for u8 {
    fn put(self, out: &mut Vec<u8>) {
        out.push(self);
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        input.split_off_first().copied().ok_or(TRUNCATED)
    }
}

impl Wire<'_> for u64 {
    fn put(self, out: &mut Vec<u8>) {
        varint_bytes(self, |byte| out.push(byte));
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        let mut number = 0;
        let mut shift = 0;
        loop {
            let byte = u8::take(input)?;
            if shift == 63 && byte > 1 {
                return Err(Malformed("varint"));
            }
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
            shift += 7;
        }
    }
}

impl Wire<'_> for usize {
    fn put(self, out: &mut Vec<u8>) {
        (self as u64).put(out);
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        u64::take(input)?.try_into().map_err(|_| Malformed("length"))
    }
}

impl Wire<'_> for f64 {
    fn put(self, out: &mut Vec<u8>) {
        self.to_bits().swap_bytes().put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(f64::from_bits(u64::take(input)?.swap_bytes()))
    }
}

impl Wire<'_> for Option<u64> {
    fn put(self, out: &mut Vec<u8>) {
        out.push(self.is_some().into());
        if let Some(number) = self {
            number.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        match u8::take(input)? {
            0 => Ok(None),
            1 => u64::take(input).map(Some),
            _ => Err(Malformed("optional number")),
        }
    }
}

impl<'a> Wire<'a> for &'a [u8] {
    fn put(self, out: &mut Vec<u8>) {
        self.len().put(out);
        out.extend_from_slice(self);
    }

    #[inline]
    fn take(input: &mut &'a [u8]) -> Result<Self, Malformed> {
        let len = usize::take(input)?;
        input.split_off(..len).ok_or(TRUNCATED)
    }
}

/// Reads a field from the table's own memory, which never holds unchecked input.
#[inline]
pub(crate) fn stored<'a, T: Wire<'a>>(input: &mut &'a [u8]) -> T {
    T::take(input).expect("the table has written this field")
}
