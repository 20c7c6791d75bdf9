//! Recorded encodings: within one cluster level, the bytes that members exchange and store never change.
//!
//! A file of recordings has a line for each category of value (usually an enum variant), with the bytes of
//! one example and its `Debug` text. `UPDATE_GOLDENFILES=1` adds lines for new categories, and never changes
//! an existing line.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};
use std::path::Path;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

/// The functions with which a test of recorded encodings classifies, encodes and decodes a `T`.
pub struct Form<T> {
    /// Returns the name of a value's category, usually its [`variant`].
    pub kind: fn(&T) -> String,
    pub encode: fn(&T) -> Bytes,
    pub decode: fn(Bytes) -> T,
}

impl<T: Encode + Decode> Form<T> {
    /// Returns a `Form` that uses the type's own `Encode` and `Decode`.
    pub fn of(kind: fn(&T) -> String) -> Self {
        Form { kind, encode: Writer::whole, decode: |bytes| Reader::whole(bytes).expect("recorded bytes") }
    }
}

/// A `proptest` strategy for a struct or a variant, from a strategy for each field. A field that is given no
/// strategy takes arbitrary values.
#[macro_export]
macro_rules! strategy {
    ($($name:ident)::+ { $($field:ident $(: $strategy:expr)?),+ $(,)? }) => {
        ::proptest::strategy::Strategy::prop_map(
            ($($crate::strategy!(@field $($strategy)?),)+),
            |($($field,)+)| $($name)::+ { $($field),+ },
        )
    };
    (@field $strategy:expr) => { $strategy };
    (@field) => {{
        // Unlike `proptest`'s own `any`, this one infers the type from the field.
        fn any<T: ::proptest::arbitrary::Arbitrary + 'static>() -> ::proptest::strategy::BoxedStrategy<T> {
            ::proptest::strategy::Strategy::boxed(T::arbitrary())
        }
        any()
    }};
}

/// Checks that recorded bytes still decode to the same values, and that these values still encode to the same
/// bytes. `samples` must have values of each category (see `Form::kind`). For a category that is not recorded
/// yet, `UPDATE_GOLDENFILES=1` records the longest sample of at most 250 bytes, or the shortest if all are
/// longer.
///
/// # Panics
/// Panics if an encoding has changed, or if a category is not recorded.
pub fn check<T: Debug>(file: &str, form: &Form<T>, samples: impl IntoIterator<Item = T>) {
    let path = Path::new(file);
    let mut recorded = std::fs::read_to_string(path).unwrap_or_default();
    let mut known = BTreeSet::new();
    for line in recorded.lines() {
        let (bytes, meaning) = line.split_once(' ').expect("bytes and their meaning");
        let value = (form.decode)(from_hex(bytes));
        assert_eq!(describe(&value), meaning, "{file}: recorded bytes are read otherwise");
        assert_eq!(to_hex(&(form.encode)(&value)), bytes, "{file}: {meaning} is written otherwise");
        known.insert((form.kind)(&value));
    }
    let mut new: BTreeMap<String, (String, String)> = BTreeMap::new();
    for value in samples {
        let kind = (form.kind)(&value);
        let line = (to_hex(&(form.encode)(&value)), describe(&value));
        if !known.contains(&kind)
            && new.get(&kind).is_none_or(|(bytes, _)| says_more(line.0.len(), bytes.len()))
        {
            new.insert(kind, line);
        }
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_none() {
        assert!(new.is_empty(), "{file} lacks these, record them with UPDATE_GOLDENFILES=1: {new:?}");
        return;
    }
    new.values().for_each(|(bytes, meaning)| writeln!(recorded, "{bytes} {meaning}").expect("a string"));
    std::fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
    std::fs::write(path, recorded).expect("a file");
}

/// Returns a value's `Debug` text in the form that the golden files use: types that have been renamed appear
/// under their original names.
fn describe(value: &impl Debug) -> String {
    let renamed =
        [("DirectoryEntry", "Keyspace"), ("GroupSettings", "KeyspaceSettings"), ("Placement", "Placed")];
    let rename = |text: String, (now, first)| text.replace(&format!("{now} {{"), &format!("{first} {{"));
    renamed.into_iter().fold(format!("{value:?}"), rename)
}

/// Returns true if an encoding of this length, in hexadecimal digits, is a better example than one of length
/// `other`.
fn says_more(len: usize, other: usize) -> bool {
    const LONG: usize = 500;
    if other > LONG { len < other } else { len > other && len <= LONG }
}

/// Returns the name of an enum's variant, followed by that of a nested variant if there is one. For
/// `Member(Add { id: 7, … })` it returns `Member(Add`.
pub fn variant(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    let names = text.split([':', '"', '[', ' ']).next().unwrap_or_default();
    names.trim_end_matches(|c: char| !c.is_alphabetic()).to_owned()
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

fn from_hex(hex: &str) -> Bytes {
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
    (0..hex.len()).step_by(2).map(byte).collect()
}
