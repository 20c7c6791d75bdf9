//! Splits JSON into values, and values into their parts. `serde_json` does the parsing; numbers are kept as
//! text, so that no digit is lost.

use std::borrow::Cow;
use std::fmt;

use memchr::memchr2;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::inferred_type::InferredType;
use crate::layout::quoted;
use crate::{number, time};

/// Lists and objects below this many levels stay text, so that no value overflows the stack.
pub const MAX_DEPTH: usize = 24;

/// The kind of a JSON value, by its first character.
pub enum Token<'a> {
    Null,
    Boolean,
    Number,
    Text(Cow<'a, str>),
    List,
    Object,
}

impl<'a> Token<'a> {
    /// Returns the token of `json`, which must be a valid JSON value.
    pub fn of(json: &'a str) -> Self {
        match json.as_bytes().first() {
            Some(b'"') => {
                let inner = json.get(1..json.len() - 1).unwrap_or_default();
                match memchr::memchr(b'\\', inner.as_bytes()) {
                    None => Token::Text(inner.into()),
                    Some(_) => Token::Text(unescaped(json).into()),
                }
            }
            Some(b't' | b'f') => Token::Boolean,
            Some(b'[') => Token::List,
            Some(b'{') => Token::Object,
            Some(b'n') | None => Token::Null,
            Some(_) => Token::Number,
        }
    }
}

/// Returns the text of a valid string. A lone surrogate, as left by a program that truncates text, becomes
/// U+FFFD. That serves inference only: a reader [refuses it](has_lone_surrogate).
fn unescaped(json: &str) -> String {
    struct Lossy;

    impl Visitor<'_> for Lossy {
        type Value = String;

        fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
            f.write_str("a string")
        }

        /// Replaces each unpaired surrogate (three bytes of invalid UTF-8, beginning with 0xED) with U+FFFD.
        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<String, E> {
            let replacement = |invalid: &[u8]| if invalid.starts_with(&[0xED]) { "\u{fffd}" } else { "" };
            Ok(bytes.utf8_chunks().flat_map(|chunk| [chunk.valid(), replacement(chunk.invalid())]).collect())
        }
    }

    serde_json::Deserializer::from_str(json).deserialize_bytes(Lossy).unwrap_or_else(|_| json.to_owned())
}

/// Returns true if a string within a valid JSON value has half a surrogate pair, which UTF-8 cannot hold.
pub fn has_lone_surrogate(mut json: &str) -> bool {
    let mut is_open = false;
    while let Some((before, escape)) = json.split_once('\\') {
        let digits = escape.strip_prefix('u').and_then(|rest| rest.get(..4));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok()).unwrap_or(0);
        if is_open != (0xDC00..0xE000).contains(&unit) || is_open && !before.is_empty() {
            return true;
        }
        is_open = (0xD800..0xDC00).contains(&unit);
        json = escape.get(1 + digits.map_or(0, str::len)..).unwrap_or_default();
    }
    is_open
}

/// Returns why no column can hold a value, if that is so.
pub fn defect(json: &str) -> Option<String> {
    let remedy = "The option format=text reads the JSON as it is written";
    has_lone_surrogate(json).then(|| format!("{} has half a surrogate pair. {remedy}", quoted(json)))
}

/// Infers the type of a value. A string stays text, even if it looks like a number.
pub fn seen(json: &str) -> Result<InferredType, serde_json::Error> {
    seen_within(json, MAX_DEPTH)
}

fn seen_within(json: &str, depth: usize) -> Result<InferredType, serde_json::Error> {
    Ok(match Token::of(json) {
        Token::List | Token::Object if depth == 0 => InferredType::Text,
        Token::Null => InferredType::Nothing,
        Token::Boolean => InferredType::Boolean,
        Token::Number => number::shape(json).map_or(InferredType::Text, InferredType::Number),
        Token::Text(text) => time::shape(&text).map_or(InferredType::Text, InferredType::QuotedTime),
        Token::List => {
            let mut seen = InferredType::Nothing;
            for item in items(json)? {
                seen.merge(seen_within(item, depth - 1)?);
            }
            InferredType::List(Box::new(seen))
        }
        Token::Object => {
            let mut fields = InferredType::Object(vec![]);
            for (name, value) in members(json)? {
                fields.merge(InferredType::Object(vec![(name.into_owned(), seen_within(value, depth - 1)?)]));
            }
            fields
        }
    })
}

pub fn items(json: &str) -> Result<Vec<&str>, serde_json::Error> {
    let parse = |json| serde_json::from_str::<Vec<&RawValue>>(json);
    parse(json).map(|items| items.into_iter().map(RawValue::get).collect()).or_else(|error| {
        let masked = masked(json).ok_or(error)?;
        Ok(items(&masked)?.into_iter().map(|item| original(json, &masked, item)).collect())
    })
}

pub type Members<'a> = Vec<(Cow<'a, str>, &'a str)>;

/// Returns the names and values of a JSON object, in the order in which they are written.
pub fn members(json: &str) -> Result<Members<'_>, serde_json::Error> {
    serde_json::from_str::<Object>(json).map(|object| object.0).or_else(|error| {
        let masked = masked(json).ok_or(error)?;
        let members = members(&masked)?.into_iter();
        Ok(members.map(|(name, value)| (name.into_owned().into(), original(json, &masked, value))).collect())
    })
}

/// Replaces each `NaN` and `Infinity` by a number of the same length. Python writes these words, but they are
/// not valid JSON. Returns `None` if there are none.
fn masked(json: &str) -> Option<String> {
    const MASKS: [(&str, &str); 2] = [("NaN", "0e0"), ("Infinity", "0e000000")];
    let (bytes, mut masked, mut at) = (json.as_bytes(), json.to_owned(), 0);
    let is_apart =
        |byte: Option<&u8>| !byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'.');
    while let Some(byte) = bytes.get(at) {
        if *byte == b'"' {
            at = string_end(bytes, at + 1)?;
        } else if let Some((word, mask)) =
            MASKS.iter().find(|(word, _)| bytes[at..].starts_with(word.as_bytes()))
            && is_apart(bytes[..at].last())
            && is_apart(bytes.get(at + word.len()))
        {
            masked.replace_range(at..at + word.len(), mask);
        }
        at += 1;
    }
    (masked != json).then_some(masked)
}

/// Returns the slice of `json` at the position that `part` has in `masked`.
fn original<'a>(json: &'a str, masked: &str, part: &str) -> &'a str {
    let from = part.as_ptr().addr() - masked.as_ptr().addr();
    &json[from..from + part.len()]
}

struct Object<'a>(Members<'a>);

/// An object's key, which borrows from the input unless it has escapes.
#[derive(serde::Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Collect;

        impl<'de> Visitor<'de> for Collect {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Object<'de>, M::Error> {
                let mut members = vec![];
                while let Some((Key(name), value)) = map.next_entry::<_, &RawValue>()? {
                    members.push((name, value.get()));
                }
                Ok(Object(members))
            }
        }

        deserializer.deserialize_map(Collect)
    }
}

/// Returns an error's message without its line and column, which count from the start of the parsed value and
/// not of the file.
pub fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(" at line ").next().unwrap_or_default().to_owned()
}

/// How the objects of a file are arranged.
#[derive(Clone, Copy, Debug, PartialEq, serde::Deserialize, serde::Serialize)]
pub enum Arrangement {
    /// One object per line, so that the file can be split at any line.
    Lines,
    /// Objects that are in an array, or that follow each other and may span several lines.
    Values,
}

/// The result of looking for the next value in the buffered bytes of a file.
pub enum Next {
    /// A value, with its start and end offsets.
    Value(usize, usize),
    /// More bytes are needed.
    Incomplete,
    End,
}

/// Finds the next value, skipping white space and the punctuation between the values of an array.
pub fn next(data: &[u8], is_last: bool, arrangement: Arrangement) -> Next {
    let is_between = |byte: &u8| {
        byte.is_ascii_whitespace() || arrangement == Arrangement::Values && matches!(byte, b'[' | b',' | b']')
    };
    let Some(from) = data.iter().position(|byte| !is_between(byte)) else {
        return if is_last { Next::End } else { Next::Incomplete };
    };
    let rest = &data[from..];
    let length = match arrangement {
        Arrangement::Lines => memchr::memchr(b'\n', rest),
        Arrangement::Values => value_length(rest),
    };
    match length {
        Some(length) => Next::Value(from, from + length),
        None if is_last => Next::Value(from, data.len()),
        None => Next::Incomplete,
    }
}

/// The nesting depth of the arrays that enclose the objects of a file.
#[derive(Default)]
pub struct Brackets(usize);

impl Brackets {
    /// Updates the depth from the brackets in `between`, the bytes that [`next`] has skipped. `is_end` means
    /// that the file ends after these bytes.
    pub fn pass(&mut self, between: &[u8], is_end: bool) -> Result<(), &'static str> {
        for byte in between {
            match byte {
                b'[' => self.0 += 1,
                b']' => self.0 = self.0.checked_sub(1).ok_or("an array ends that has not begun")?,
                _ => {}
            }
        }
        if is_end && self.0 > 0 {
            Err("the file ends within an array, so it is not complete")
        } else {
            Ok(())
        }
    }
}

/// Returns the length of the object at the start of `data`. If `data` starts with anything else, that value
/// is assumed to end at the next punctuation, and the parser later reports the error.
fn value_length(data: &[u8]) -> Option<usize> {
    let (mut depth, mut at) = (0usize, 0);
    while let Some(byte) = data.get(at) {
        match byte {
            b'"' => at = string_end(data, at + 1)?,
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth <= 1 => return Some(at + depth),
            b'}' | b']' => depth -= 1,
            b',' | b'\n' if depth == 0 => return Some(at),
            _ => {}
        }
        at += 1;
    }
    None
}

/// Returns the position of the quote that closes a JSON string. The search starts at `at`, inside the string.
fn string_end(data: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr2(b'"', b'\\', data.get(at..)?)?;
        if data[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}
