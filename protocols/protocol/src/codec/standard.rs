//! The layouts of numbers, text and containers.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

use super::{Decode, Encode, Malformed, Reader, Writer};

macro_rules! plain {
    ($($Type:ty: $write:ident),*) => {$(
        impl Encode for $Type {
            fn encode(&self, out: &mut Writer) {
                out.$write(*self);
            }
        }

        impl Decode for $Type {
            fn decode(input: &mut Reader) -> Result<Self, Malformed> {
                input.$write()
            }
        }
    )*};
}

plain!(u8: u8, u32: u32, u64: u64, i64: i64, bool: bool);

impl Encode for i32 {
    fn encode(&self, out: &mut Writer) {
        out.u32(self.cast_unsigned());
    }
}

impl Decode for i32 {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        input.u32().map(u32::cast_signed)
    }
}

impl Encode for i16 {
    fn encode(&self, out: &mut Writer) {
        self.to_le_bytes().into_iter().for_each(|byte| out.u8(byte));
    }
}

impl Decode for i16 {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(i16::from_le_bytes([input.u8()?, input.u8()?]))
    }
}

impl Encode for Bytes {
    fn encode(&self, out: &mut Writer) {
        out.bytes(self);
    }
}

impl Decode for Bytes {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        input.bytes()
    }
}

impl Encode for str {
    fn encode(&self, out: &mut Writer) {
        out.slice(self.as_bytes());
    }
}

impl Decode for String {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        String::from_utf8(input.bytes()?.into()).map_err(|_| Malformed("text: not UTF-8"))
    }
}

/// Encodes a smart pointer or a reference as its target.
macro_rules! deref {
    ($(impl[$($generics:tt)*] $Type:ty;)*) => {$(
        impl<$($generics)*> Encode for $Type {
            fn encode(&self, out: &mut Writer) {
                (**self).encode(out);
            }
        }
    )*};
}

deref! {
    impl[] String;
    impl[T: Encode] Vec<T>;
    impl[T: Encode + ?Sized] &T;
    impl[T: Encode + ?Sized] Box<T>;
    impl[T: Encode + ?Sized] Arc<T>;
}

impl<T: Decode> Decode for Box<T> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        T::decode(input).map(Box::new)
    }
}

impl Decode for Arc<str> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        String::decode(input).map(Arc::from)
    }
}

impl<T: Encode> Encode for [T] {
    fn encode(&self, out: &mut Writer) {
        out.list(self);
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        input.list()
    }
}

impl<T: Encode> Encode for BTreeSet<T> {
    fn encode(&self, out: &mut Writer) {
        out.items(self.iter());
    }
}

impl<T: Decode + Ord> Decode for BTreeSet<T> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        ascending(input.list()?, T::lt)
    }
}

impl<K: Encode, V: Encode> Encode for BTreeMap<K, V> {
    fn encode(&self, out: &mut Writer) {
        out.items(self.iter());
    }
}

impl<K: Decode + Ord, V: Decode> Decode for BTreeMap<K, V> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        ascending(input.list::<(K, V)>()?, |a, b| a.0 < b.0)
    }
}

/// Collects the items of a set or map. The items must be in ascending order, so that each set or map has
/// exactly one encoding.
fn ascending<T, C: Default + Extend<T>>(items: Vec<T>, is_less: fn(&T, &T) -> bool) -> Result<C, Malformed> {
    if !items.is_sorted_by(is_less) {
        return Err(Malformed("keys: they do not ascend"));
    }
    // Avoid `collect`, which would instantiate a sorting algorithm for each type of item.
    let mut all = C::default();
    all.extend(items);
    Ok(all)
}

impl<T: Encode> Encode for Option<T> {
    fn encode(&self, out: &mut Writer) {
        out.bool(self.is_some());
        self.iter().for_each(|value| value.encode(out));
    }
}

impl<T: Decode> Decode for Option<T> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        if input.bool()? { T::decode(input).map(Some) } else { Ok(None) }
    }
}

impl<A: Encode, B: Encode> Encode for (A, B) {
    fn encode(&self, out: &mut Writer) {
        self.0.encode(out);
        self.1.encode(out);
    }
}

impl<A: Decode, B: Decode> Decode for (A, B) {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok((A::decode(input)?, B::decode(input)?))
    }
}

impl<T: Encode, E: Encode> Encode for Result<T, E> {
    fn encode(&self, out: &mut Writer) {
        out.bool(self.is_ok());
        match self {
            Ok(value) => value.encode(out),
            Err(error) => error.encode(out),
        }
    }
}

impl<T: Decode, E: Decode> Decode for Result<T, E> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(if input.bool()? { Ok(T::decode(input)?) } else { Err(E::decode(input)?) })
    }
}
