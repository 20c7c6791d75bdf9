//! Converts messages between YAML and the wire format, following Kafka's message definitions. In YAML, a
//! struct is a map that omits fields with default values. A byte string is text in which unprintable bytes
//! are percent-encoded, as in `%ff`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{Buf, BufMut};
use yaml_rust2::Yaml;
use yaml_rust2::yaml::Hash;

use super::{batches, entries};

pub type Versions = RangeInclusive<i16>;

/// Parses a range of API versions: `3`, `3-5`, `3+` or `none`.
pub fn parse_versions(text: &str) -> Versions {
    let number = |text: &str| text.parse().unwrap_or_else(|_| panic!("`{text}` is not a version"));
    match (text.strip_suffix('+'), text.split_once('-')) {
        _ if text == "none" => i16::MAX..=i16::MAX,
        (Some(first), _) => number(first)..=i16::MAX,
        (_, Some((first, last))) => number(first)..=number(last),
        _ => number(text)..=number(text),
    }
}

pub struct Layouts(BTreeMap<String, Message>);

pub struct Message {
    pub key: i16,
    pub versions: Versions,
    flexible: Versions,
    fields: Vec<Field>,
}

struct Field {
    name: String,
    /// Kafka's name for the field's type. For a list, this is the type of its items.
    kind: String,
    is_list: bool,
    versions: Versions,
    tag: Option<usize>,
    default: Yaml,
    fields: Vec<Field>,
}

impl Field {
    /// Returns true for a struct that follows a byte which says whether it is null.
    fn is_nullable_struct(&self) -> bool {
        !self.is_list && self.default.is_null()
    }
}

impl Layouts {
    pub fn parse(text: &str) -> Layouts {
        let message = |entry: &String| {
            let mut words = entry.split(' ');
            let [name, key, versions, flexible] = [(); 4].map(|()| words.next().expect("a heading"));
            let message = Message {
                key: key.parse().expect("a key"),
                versions: parse_versions(versions),
                flexible: parse_versions(flexible),
                fields: parse_fields(&mut words),
            };
            (name.to_owned(), message)
        };
        Layouts(entries(text).iter().map(message).collect())
    }

    pub fn request(&self, call: &str) -> &Message {
        self.0.get(&format!("{call}Request")).unwrap_or_else(|| panic!("{call} has not been recorded"))
    }

    pub fn response(&self, call: &str) -> &Message {
        &self.0[&format!("{call}Response")]
    }
}

fn parse_fields<'a>(words: &mut impl Iterator<Item = &'a str>) -> Vec<Field> {
    let mut fields = Vec::new();
    while let Some(word) = words.next().filter(|word| *word != "}") {
        let parts: Vec<&str> = word.split(':').collect();
        let marked = |mark| parts[2..].iter().find_map(|part| part.strip_prefix(mark));
        let kind = parts[1].trim_start_matches("[]");
        let is_list = kind != parts[1];
        let default = match (marked('='), kind) {
            (Some(value), _) => Yaml::from_str(value),
            _ if is_list => Yaml::Array(Vec::new()),
            (_, "records") => Yaml::Array(Vec::new()),
            (_, "{") => Yaml::Hash(Hash::new()),
            (_, "string" | "bytes") => Yaml::String(String::new()),
            (_, "bool") => Yaml::Boolean(false),
            _ => Yaml::Integer(0),
        };
        fields.push(Field {
            name: parts[0].into(),
            kind: kind.into(),
            is_list,
            versions: parse_versions(marked('v').unwrap_or("0+")),
            tag: marked('#').map(|tag| tag.parse().expect("a tag")),
            default,
            fields: if kind == "{" { parse_fields(words) } else { Vec::new() },
        });
    }
    fields
}

impl Message {
    fn codec(&self, version: i16) -> Codec {
        Codec { version, is_flexible: self.flexible.contains(&version) }
    }

    /// Encodes a request with its length prefix and header. Fields that the API version lacks are left out.
    pub fn encode(&self, version: i16, correlation_id: i32, request: &Yaml) -> Vec<u8> {
        let codec = self.codec(version);
        let mut out = Vec::new();
        out.put_i16(self.key);
        out.put_i16(version);
        out.put_i32(correlation_id);
        out.put_slice(b"\0\x05tests");
        out.extend(codec.is_flexible.then_some(0));
        codec.put_struct(&self.fields, request, &mut out);
        [&(out.len() as u32).to_be_bytes(), &out[..]].concat()
    }

    /// Decodes a response whose length prefix has been removed. Returns its correlation id and its body.
    pub fn decode(&self, version: i16, mut input: &[u8]) -> (i32, Yaml) {
        const API_VERSIONS: i16 = 18;
        let codec = self.codec(version);
        let correlation_id = input.get_i32();
        if codec.is_flexible && self.key != API_VERSIONS {
            assert_eq!(input.get_u8(), 0, "the header has tagged fields");
        }
        let response = codec.take_struct(&self.fields, &mut input);
        assert!(input.is_empty(), "bytes follow {response:?}");
        (correlation_id, response)
    }

    /// Returns a value without the fields that this API version lacks.
    pub fn project(&self, version: i16, value: &Yaml) -> Yaml {
        project(&self.fields, version, value)
    }
}

fn find<'a>(fields: &'a [Field], name: &Yaml) -> &'a Field {
    let field = fields.iter().find(|field| name.as_str() == Some(&field.name));
    field.unwrap_or_else(|| panic!("there is no field {name:?}"))
}

fn project(fields: &[Field], version: i16, value: &Yaml) -> Yaml {
    match value {
        Yaml::Array(items) => Yaml::Array(items.iter().map(|item| project(fields, version, item)).collect()),
        Yaml::Hash(map) if !fields.is_empty() => {
            let kept = map.iter().filter(|(name, _)| find(fields, name).versions.contains(&version));
            let inner = |name, value| project(&find(fields, name).fields, version, value);
            Yaml::Hash(kept.map(|(name, value)| (name.clone(), inner(name, value))).collect())
        }
        _ => value.clone(),
    }
}

#[derive(Clone, Copy)]
struct Codec {
    version: i16,
    is_flexible: bool,
}

impl Codec {
    fn untagged(self, fields: &[Field]) -> impl Iterator<Item = &Field> {
        fields.iter().filter(move |field| field.tag.is_none() && field.versions.contains(&self.version))
    }

    fn put_struct(self, fields: &[Field], value: &Yaml, out: &mut Vec<u8>) {
        let given = value.as_hash().unwrap_or_else(|| panic!("{value:?} is not a struct"));
        assert!(given.keys().all(|name| find(fields, name).tag.is_none()), "tagged fields cannot be sent");
        for field in self.untagged(fields) {
            match given.get(&Yaml::String(field.name.clone())).unwrap_or(&field.default) {
                Yaml::Null if field.is_list => self.put_length(None, 4, out),
                Yaml::Array(items) if field.is_list => {
                    self.put_length(Some(items.len()), 4, out);
                    items.iter().for_each(|item| self.put(field, item, out));
                }
                value => self.put(field, value, out),
            }
        }
        out.extend(self.is_flexible.then_some(0));
    }

    fn put(self, field: &Field, value: &Yaml, out: &mut Vec<u8>) {
        let width = width(&field.kind);
        let bytes = match (&*field.kind, value) {
            ("{", Yaml::Null) => return out.put_i8(-1),
            ("{", _) => {
                out.extend(field.is_nullable_struct().then_some(1));
                return self.put_struct(&field.fields, value, out);
            }
            ("float64", Yaml::Integer(value)) => return out.put_f64(*value as f64),
            ("bool", Yaml::Boolean(value)) => return out.put_u8(u8::from(*value)),
            ("uuid", Yaml::Integer(value)) => return out.put_u128(*value as u128),
            ("uuid", Yaml::String(hex)) => {
                return out.put_u128(u128::from_str_radix(hex, 16).expect("an id"));
            }
            (kind, Yaml::Integer(value)) if kind.contains("int") => return out.put_int(*value, width),
            ("string" | "bytes" | "records", Yaml::Null) => return self.put_length(None, width, out),
            ("string" | "bytes", Yaml::String(text)) => unescape(text),
            ("records", Yaml::Array(batches)) => batches.iter().flat_map(batches::build).collect(),
            _ => panic!("{} cannot be {value:?}", field.name),
        };
        self.put_length(Some(bytes.len()), width, out);
        out.extend(bytes);
    }

    fn put_length(self, length: Option<usize>, width: usize, out: &mut Vec<u8>) {
        if !self.is_flexible {
            return out.put_int(length.map_or(-1, |length| length as i64), width);
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            out.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.put_u8(rest as u8);
    }

    fn take_struct(self, fields: &[Field], input: &mut &[u8]) -> Yaml {
        let mut values = Vec::from_iter(self.untagged(fields).map(|it| (it, self.take_field(it, input))));
        for _ in 0..if self.is_flexible { take_varint(input) } else { 0 } {
            let tag = Some(take_varint(input));
            let field = fields.iter().find(|it| it.tag == tag && it.versions.contains(&self.version));
            let field = field.expect("a known tag");
            let length = take_varint(input);
            let mut tagged = input.split_off(..length).expect("a tagged field");
            values.push((field, self.take_field(field, &mut tagged)));
            assert!(tagged.is_empty(), "bytes follow {}", field.name);
        }
        values.retain(|(field, value)| *value != field.default);
        Yaml::Hash(
            values.into_iter().map(|(field, value)| (Yaml::String(field.name.clone()), value)).collect(),
        )
    }

    fn take_field(self, field: &Field, input: &mut &[u8]) -> Yaml {
        if !field.is_list {
            return self.take(field, input);
        }
        let Some(count) = self.take_length(4, input) else { return Yaml::Null };
        Yaml::Array((0..count).map(|_| self.take(field, input)).collect())
    }

    fn take(self, field: &Field, input: &mut &[u8]) -> Yaml {
        match &*field.kind {
            "{" => match field.is_nullable_struct() && input.get_i8() < 0 {
                true => Yaml::Null,
                false => self.take_struct(&field.fields, input),
            },
            "uint16" => Yaml::Integer(input.get_u16().into()),
            "float64" => Yaml::Integer(input.get_f64() as i64),
            "bool" => Yaml::Boolean(input.get_u8() != 0),
            "uuid" => {
                let id = input.get_u128();
                id.try_into().map_or_else(|_| Yaml::String(format!("{id:x}")), Yaml::Integer)
            }
            kind @ ("string" | "bytes" | "records") => {
                let Some(length) = self.take_length(width(kind), input) else { return Yaml::Null };
                let bytes = input.split_off(..length).expect("enough bytes");
                if kind == "records" { batches::describe(bytes) } else { Yaml::String(escape(bytes)) }
            }
            kind => Yaml::Integer(input.get_int(width(kind))),
        }
    }

    fn take_length(self, width: usize, input: &mut &[u8]) -> Option<usize> {
        if self.is_flexible {
            take_varint(input).checked_sub(1)
        } else {
            input.get_int(width).try_into().ok()
        }
    }
}

/// Returns the size in bytes of an integer type. For a string or bytes, returns the size of the fixed-width
/// length prefix. (Kafka's *flexible* versions use a varint as the prefix instead.)
fn width(kind: &str) -> usize {
    match kind {
        "int8" => 1,
        "int16" | "uint16" | "string" => 2,
        "int64" => 8,
        _ => 4,
    }
}

fn take_varint(input: &mut &[u8]) -> usize {
    match input.get_u8() {
        last @ ..0x80 => last.into(),
        byte => usize::from(byte & 0x7f) | take_varint(input) << 7,
    }
}

pub fn escape(bytes: &[u8]) -> String {
    let text = |byte: &u8| match byte {
        b' '..=b'~' if !b"%\"\\".contains(byte) => char::from(*byte).to_string(),
        _ => format!("%{byte:02x}"),
    };
    bytes.iter().map(text).collect()
}

pub fn unescape(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).expect("two digits"));
        bytes.extend(part[2..].bytes());
    }
    bytes
}
