//! Converts JSON to protobuf's wire format.

use std::fmt;

use base64::alphabet;
use base64::engine::{DecodePaddingMode, Engine, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde_core::de::{DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::schema::{Field, Kind, Message, Schema, TypeId};

const TOLERANT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);

const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, TOLERANT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, TOLERANT);

/// 2^53. A larger integer that arrives as a floating-point number may have been rounded.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// Encodes the first JSON value in `json` as a protobuf message of type `message`, and appends it to `out`.
/// As in etcd's gateway, any text after that value is ignored, and input that is only white space is an empty
/// message.
///
/// # Errors
/// Fails if the value is not valid JSON, or is not a message of this type.
pub fn to_protobuf(message: TypeId, json: &[u8], out: &mut Vec<u8>) -> Result<(), serde_json::Error> {
    if json.trim_ascii().is_empty() {
        return Ok(());
    }
    let mut json = serde_json::Deserializer::from_slice(json);
    Fields { message: Schema::get().message(message), out }.deserialize(&mut json)
}

/// Reads the fields of a JSON object, and writes them to `out` in protobuf's wire format.
struct Fields<'a> {
    message: &'static Message,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Fields<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an object ({})", self.message.name)
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<M: MapAccess<'de>>(self, mut object: M) -> Result<(), M::Error> {
        while let Some(field) = object.next_key_seed(Name(self.message))? {
            match field {
                Some(field) if field.is_repeated => object.next_value_seed(List { field, out: self.out })?,
                Some(field) => object.next_value_seed(Value { field, out: self.out, is_in_list: false })?,
                None => {
                    object.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }
}

/// Looks up the protobuf field for a key of a JSON object.
struct Name(&'static Message);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Self::Value, D::Error> {
        json.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<&'static Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.named(name))
    }
}

/// Writes the values of a repeated field unpacked, that is, each with its own field tag. Protobuf decoders
/// accept that even for numbers, which are normally packed.
struct List<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for List<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for List<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array for `{}`", self.field.name)
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<(), S::Error> {
        while let Some(()) =
            list.next_element_seed(Value { field: self.field, out: self.out, is_in_list: true })?
        {}
        Ok(())
    }
}

/// Writes one value, preceded by its protobuf key (field number and wire type).
struct Value<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
    /// True if the value is an element of a list. Then `null` is an empty
    /// value; otherwise it counts as absent.
    is_in_list: bool,
}

impl Value<'_> {
    fn number(self, value: u64) {
        encode_key(self.field.number, WireType::Varint, self.out);
        encode_varint(value, self.out);
    }

    fn bytes(self, value: &[u8]) {
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        encode_varint(value.len() as u64, self.out);
        self.out.extend_from_slice(value);
    }

    /// Writes an integer. As protobuf requires, a negative 32-bit number is sign-extended to 64 bits, and so
    /// takes ten bytes.
    fn integer<E: serde_core::de::Error>(self, value: i128) -> Result<(), E> {
        let encoded = match self.field.kind {
            Kind::Int32 | Kind::Enum(_) => i32::try_from(value).ok().map(|value| i64::from(value) as u64),
            Kind::Int64 => i64::try_from(value).ok().map(|value| value as u64),
            Kind::Uint32 => u32::try_from(value).ok().map(u64::from),
            Kind::Uint64 => u64::try_from(value).ok(),
            _ => return Err(E::custom(format_args!("invalid type: number, expected {self}"))),
        };
        let encoded = encoded.ok_or_else(|| E::custom(format_args!("{value} is out of range for {self}")))?;
        self.number(encoded);
        Ok(())
    }
}

impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.field.kind {
            Kind::Bool => "true or false",
            Kind::Int32 | Kind::Uint32 => "a number",
            Kind::Int64 | Kind::Uint64 => "a number or a string with a number",
            Kind::String => "a string",
            Kind::Bytes => "a string in base64",
            Kind::Enum(_) => "the name or number of a value",
            Kind::Message(_) => "an object",
        };
        write!(f, "{kind} for `{}`", self.field.name)
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        if self.is_in_list {
            match self.field.kind {
                Kind::String | Kind::Bytes | Kind::Message(_) => self.bytes(&[]),
                _ => self.number(0),
            }
        }
        Ok(())
    }

    fn visit_bool<E: serde_core::de::Error>(self, value: bool) -> Result<(), E> {
        if self.field.kind != Kind::Bool {
            return Err(E::custom(format_args!("invalid type: boolean, expected {self}")));
        }
        self.number(value.into());
        Ok(())
    }

    fn visit_u64<E: serde_core::de::Error>(self, value: u64) -> Result<(), E> {
        self.integer(value.into())
    }

    fn visit_i64<E: serde_core::de::Error>(self, value: i64) -> Result<(), E> {
        self.integer(value.into())
    }

    /// Accepts a floating-point number that is an exact integer, because some languages have no integer type.
    fn visit_f64<E: serde_core::de::Error>(self, value: f64) -> Result<(), E> {
        if value.fract() != 0.0 || value.abs() > MAX_EXACT {
            return Err(E::custom(format_args!("{value} is not an exact integer, expected {self}")));
        }
        self.integer(value as i128)
    }

    fn visit_str<E: serde_core::de::Error>(self, text: &str) -> Result<(), E> {
        match self.field.kind {
            Kind::String => self.bytes(text.as_bytes()),
            Kind::Bytes => {
                let decoded =
                    base64(text).map_err(|error| E::custom(format_args!("{error}, expected {self}")))?;
                self.bytes(&decoded);
            }
            Kind::Enum(id) => {
                let number = Schema::get().values(id).number(text);
                let number = number
                    .ok_or_else(|| E::custom(format_args!("unknown value {text:?}, expected {self}")))?;
                return self.integer(number.into());
            }
            Kind::Bool | Kind::Message(_) => {
                return Err(E::custom(format_args!("invalid type: string, expected {self}")));
            }
            Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 => {
                let number =
                    text.trim().parse().map_err(|_| E::custom(format_args!("{text:?} is not {self}")))?;
                return self.integer(number);
            }
        }
        Ok(())
    }

    fn visit_map<M: MapAccess<'de>>(self, object: M) -> Result<(), M::Error> {
        let Kind::Message(id) = self.field.kind else {
            return Err(M::Error::custom(format_args!("invalid type: object, expected {self}")));
        };
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        let start = self.out.len();
        Fields { message: Schema::get().message(id), out: self.out }.visit_map(object)?;
        // The length precedes the content, but is known only after the content is written.
        let mut length = Vec::with_capacity(10);
        encode_varint((self.out.len() - start) as u64, &mut length);
        self.out.splice(start..start, length);
        Ok(())
    }
}

/// Decodes all forms of base64 that clients send. Line breaks are ignored, as by Go's decoder.
fn base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let engine = if text.contains(['-', '_']) { URL_SAFE } else { STANDARD };
    match text.contains(['\r', '\n']) {
        true => engine.decode(text.replace(['\r', '\n'], "")),
        false => engine.decode(text),
    }
}
