//! Converts protobuf's wire format to JSON.

use std::borrow::Cow;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::bytes::Buf;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::schema::{Field, Kind, Message, Schema, TypeId};

/// The maximum nesting depth of messages; the decoder of requests has the same limit.
const MAX_DEPTH: usize = 100;

/// The error for bytes that are not a valid message of the expected type.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed(Cow<'static, str>);

impl From<prost::DecodeError> for Malformed {
    fn from(error: prost::DecodeError) -> Self {
        Malformed(error.to_string().into())
    }
}

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Malformed {}

/// Appends a message to `out` as a JSON object.
///
/// # Errors
/// Fails if `data` is not a message of this type, or is too deeply nested.
pub fn from_protobuf(message: TypeId, data: &[u8], out: &mut String) -> Result<(), Malformed> {
    object(Schema::get().message(message), data, out, MAX_DEPTH)
}

fn object(message: &Message, mut data: &[u8], out: &mut String, depth: usize) -> Result<(), Malformed> {
    let depth = depth.checked_sub(1).ok_or_else(|| Malformed("messages are nested too deeply".into()))?;
    out.push('{');
    // The number of the repeated field whose JSON array is open. Its values are consecutive on the wire.
    let mut list: Option<u32> = None;
    let mut is_first = true;
    while data.has_remaining() {
        let (number, wire_type) = decode_key(&mut data)?;
        let Some(field) = message.numbered(number) else {
            skip_field(wire_type, number, &mut data, DecodeContext::default())?;
            continue;
        };
        if list == Some(number) {
            out.push(',');
        } else {
            if list.take().is_some() {
                out.push(']');
            }
            if !std::mem::take(&mut is_first) {
                out.push(',');
            }
            let _ = write!(out, "\"{}\":", field.name);
            if field.is_repeated {
                list = Some(number);
                out.push('[');
            }
        }
        values(field, wire_type, &mut data, out, depth)?;
    }
    if list.is_some() {
        out.push(']');
    }
    out.push('}');
    Ok(())
}

/// Writes one value of a field as JSON, or all the numbers of a packed repeated field.
fn values(
    field: &Field,
    wire_type: WireType,
    data: &mut &[u8],
    out: &mut String,
    depth: usize,
) -> Result<(), Malformed> {
    match (wire_type, field.kind) {
        (WireType::LengthDelimited, Kind::Message(id)) => {
            object(Schema::get().message(id), delimited(data)?, out, depth)
        }
        (WireType::LengthDelimited, Kind::Bytes) => {
            out.push('"');
            STANDARD.encode_string(delimited(data)?, out);
            out.push('"');
            Ok(())
        }
        (WireType::LengthDelimited, Kind::String) => {
            quote(&String::from_utf8_lossy(delimited(data)?), out);
            Ok(())
        }
        (WireType::LengthDelimited, _) => {
            let mut packed = delimited(data)?;
            let mut separator = "";
            while packed.has_remaining() {
                out.push_str(separator);
                number(field.kind, decode_varint(&mut packed)?, out);
                separator = ",";
            }
            Ok(())
        }
        (WireType::Varint, Kind::Message(_) | Kind::Bytes | Kind::String) => {
            Err(Malformed("a number is not text".into()))
        }
        (WireType::Varint, kind) => {
            number(kind, decode_varint(data)?, out);
            Ok(())
        }
        _ => Err(Malformed("unexpected wire type".into())),
    }
}

fn delimited<'a>(data: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(decode_varint(data)?).unwrap_or(usize::MAX);
    let (value, rest) =
        data.split_at_checked(length).ok_or_else(|| Malformed("the message is cut off".into()))?;
    *data = rest;
    Ok(value)
}

fn number(kind: Kind, value: u64, out: &mut String) {
    // Writing to a string does not fail.
    let _ = match kind {
        Kind::Bool => write!(out, "{}", value != 0),
        Kind::Int64 => write!(out, "\"{}\"", value as i64),
        Kind::Uint64 => write!(out, "\"{value}\""),
        Kind::Uint32 => write!(out, "{}", value as u32),
        Kind::Enum(id) => match Schema::get().values(id).name(value as i32) {
            Some(name) => write!(out, "\"{name}\""),
            None => write!(out, "{}", value as i32),
        },
        _ => write!(out, "{}", value as i32),
    };
}

/// Appends a JSON string. Like Go's encoder, this escapes the characters that are special in HTML and
/// JavaScript.
pub fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0'..='\x1f' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                let _ = write!(out, "\\u{:04x}", c as u32);
            }
            _ => out.push(c),
        }
    }
    out.push('"');
}
