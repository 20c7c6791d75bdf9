//! Field tables: the arguments of declarations, and the headers of messages.
//!
//! A [`Table`] is checked once and then kept as its bytes, and its values are decoded when they are visited.
//! So it takes no more memory than on the wire, and keeps the order, the duplicates and the types of its
//! fields.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::field::{Field, Reader, SyntaxError, Writer};

/// How deep tables and arrays may nest. The outermost table counts.
pub const MAX_DEPTH: usize = 32;

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Table(Bytes);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    Bool(bool),
    I8(i8),
    U8(u8),
    I16(i16),
    U16(u16),
    I32(i32),
    U32(u32),
    I64(i64),
    F32(f32),
    F64(f64),
    /// The number is `digits` divided by ten to the power of `scale`.
    Decimal {
        scale: u8,
        digits: u32,
    },
    /// Clients put any bytes into a string, so it need not be UTF-8.
    String(&'a [u8]),
    Bytes(&'a [u8]),
    /// Seconds since 1970.
    Timestamp(u64),
    Array(Items<'a>),
    Table(Fields<'a>),
    Void,
}

/// The names and values of a table, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fields<'a>(&'a [u8]);

/// The values of an array.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Items<'a>(&'a [u8]);

/// An array that owns its values, for building a [`Value::Array`].
#[derive(Clone, Debug, Default)]
pub struct Array(Vec<u8>);

impl Array {
    pub fn items(&self) -> Items<'_> {
        Items(&self.0)
    }
}

impl<'a> FromIterator<Value<'a>> for Array {
    fn from_iter<I: IntoIterator<Item = Value<'a>>>(items: I) -> Array {
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes);
        items.into_iter().for_each(|item| item.write(&mut out));
        Array(bytes)
    }
}

impl Table {
    /// Checks and copies the encoded fields of a table, which exclude its length.
    ///
    /// # Errors
    /// Fails if a field is malformed, or nested deeper than [`MAX_DEPTH`].
    pub fn decode(fields: &[u8]) -> Result<Table, SyntaxError> {
        check(Value::Table(Fields(fields)), 0)?;
        Ok(Table(Bytes::copy_from_slice(fields)))
    }

    /// Returns what [`Table::decode`] takes.
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    pub fn fields(&self) -> Fields<'_> {
        Fields(&self.0)
    }

    /// Returns the value of the first field with this name.
    pub fn get(&self, name: &str) -> Option<Value<'_>> {
        self.fields().get(name)
    }

    /// Returns the table with its fields in the order of their names. Nested tables keep their order.
    pub fn sorted(&self) -> Table {
        let mut fields: Vec<_> = self.fields().collect();
        fields.sort_by_key(|(name, _)| *name);
        fields.into_iter().collect()
    }
}

/// # Panics
/// Panics if a name has more than 255 bytes.
impl<'a, N: AsRef<[u8]>> FromIterator<(N, Value<'a>)> for Table {
    fn from_iter<I: IntoIterator<Item = (N, Value<'a>)>>(fields: I) -> Table {
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes);
        for (name, value) in fields {
            out.short(name.as_ref());
            value.write(&mut out);
        }
        Table(bytes.into())
    }
}

impl Field for Table {
    fn read(input: &mut Reader) -> Result<Self, SyntaxError> {
        Table::decode(input.long()?)
    }

    fn write(&self, out: &mut Writer) {
        out.long(&self.0);
    }

    fn variable_bytes(&self) -> usize {
        self.0.len()
    }
}

/// Checks what is nested in a value that has `depth` tables and arrays around it.
fn check(value: Value, depth: usize) -> Result<(), SyntaxError> {
    let (Value::Table(Fields(bytes)) | Value::Array(Items(bytes))) = value else { return Ok(()) };
    if depth == MAX_DEPTH {
        return Err(SyntaxError("tables and arrays nest deeper than 32 levels"));
    }
    let mut input = Reader::new(bytes);
    while !input.rest().is_empty() {
        if let Value::Table(_) = value {
            input.short()?;
        }
        check(Value::read(&mut input)?, depth + 1)?;
    }
    Ok(())
}

impl<'a> Value<'a> {
    /// Returns the value of an integer of any width.
    pub fn as_integer(self) -> Option<i64> {
        match self {
            Value::I8(number) => Some(number.into()),
            Value::U8(number) => Some(number.into()),
            Value::I16(number) => Some(number.into()),
            Value::U16(number) => Some(number.into()),
            Value::I32(number) => Some(number.into()),
            Value::U32(number) => Some(number.into()),
            Value::I64(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the text of a string that is UTF-8.
    pub fn as_str(self) -> Option<&'a str> {
        let Value::String(bytes) = self else { return None };
        str::from_utf8(bytes).ok()
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, SyntaxError> {
        Ok(match u8::read(input)? {
            b't' => Value::Bool(u8::read(input)? != 0),
            b'b' => Value::I8(Field::read(input)?),
            b'B' => Value::U8(Field::read(input)?),
            b's' => Value::I16(Field::read(input)?),
            b'u' => Value::U16(Field::read(input)?),
            b'I' => Value::I32(Field::read(input)?),
            b'i' => Value::U32(Field::read(input)?),
            // `L` is the specification's tag, which py-amqp sends. RabbitMQ takes both as signed.
            b'l' | b'L' => Value::I64(Field::read(input)?),
            b'f' => Value::F32(Field::read(input)?),
            b'd' => Value::F64(Field::read(input)?),
            b'D' => Value::Decimal { scale: Field::read(input)?, digits: Field::read(input)? },
            b'S' => Value::String(input.long()?),
            b'x' => Value::Bytes(input.long()?),
            b'T' => Value::Timestamp(Field::read(input)?),
            b'A' => Value::Array(Items(input.long()?)),
            b'F' => Value::Table(Fields(input.long()?)),
            b'V' => Value::Void,
            _ => return Err(SyntaxError("a table has a field of an unknown type")),
        })
    }

    fn write(self, out: &mut Writer) {
        fn number(tag: u8, value: impl Field, out: &mut Writer) {
            tag.write(out);
            value.write(out);
        }
        fn sized(tag: u8, bytes: &[u8], out: &mut Writer) {
            tag.write(out);
            out.long(bytes);
        }
        match self {
            Value::Bool(value) => number(b't', u8::from(value), out),
            Value::I8(value) => number(b'b', value, out),
            Value::U8(value) => number(b'B', value, out),
            Value::I16(value) => number(b's', value, out),
            Value::U16(value) => number(b'u', value, out),
            Value::I32(value) => number(b'I', value, out),
            Value::U32(value) => number(b'i', value, out),
            Value::I64(value) => number(b'l', value, out),
            Value::F32(value) => number(b'f', value, out),
            Value::F64(value) => number(b'd', value, out),
            Value::Decimal { scale, digits } => {
                number(b'D', scale, out);
                digits.write(out);
            }
            Value::String(bytes) => sized(b'S', bytes, out),
            Value::Bytes(bytes) => sized(b'x', bytes, out),
            Value::Timestamp(seconds) => number(b'T', seconds, out),
            Value::Array(Items(bytes)) => sized(b'A', bytes, out),
            Value::Table(Fields(bytes)) => sized(b'F', bytes, out),
            Value::Void => b'V'.write(out),
        }
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Value::String(text.as_bytes())
    }
}

impl<'a> Fields<'a> {
    /// Returns the value of the first field with this name.
    pub fn get(mut self, name: &str) -> Option<Value<'a>> {
        self.find_map(|(found, value)| (found == name.as_bytes()).then_some(value))
    }
}

/// The bytes have been checked, so reading fails only at their end.
impl<'a> Iterator for Fields<'a> {
    type Item = (&'a [u8], Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut input = Reader::new(self.0);
        let field = (input.short().ok()?, Value::read(&mut input).ok()?);
        self.0 = input.rest();
        Some(field)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        let mut input = Reader::new(self.0);
        let value = Value::read(&mut input).ok()?;
        self.0 = input.rest();
        Some(value)
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields().fmt(f)
    }
}

impl fmt::Debug for Fields<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (name, value) in *self {
            map.entry(&format_args!("{}", name.escape_ascii()), &value);
        }
        map.finish()
    }
}

impl fmt::Debug for Items<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(*self).finish()
    }
}
