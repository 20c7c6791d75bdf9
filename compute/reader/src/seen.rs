//! What has been seen of a column, and so the type that holds all of it.
//!
//! [`Seen`] is a semilattice: merging is associative, commutative and idempotent. So the type does not depend
//! on the order of the values, nor on how they are divided among files. If a type was decided from some
//! values, and all others fit it, then it is the type of all of them. A value fits if merging it changes no
//! type.

use arrow::datatypes::{DataType, Field, TimeUnit};
use serde::{Deserialize, Serialize};

use crate::given::{self, Given};
use crate::number::{self, NumberType, Shape};
use crate::options::Notation;
use crate::time::{self, Clock};

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub enum Seen {
    /// No value has been seen yet.
    #[default]
    Nothing,
    Boolean,
    Number(Shape),
    Date,
    Time(Clock),
    Text,
    List(Box<Seen>),
    /// An object, with its fields in the order in which they were first seen.
    Object(Vec<(String, Seen)>),
    /// Strings of JSON with times that have a zone. They are text unless their offsets differ, since text
    /// would then sort wrongly.
    QuotedTime(Clock),
    /// A type that a file stores, or that is declared.
    Given(Given),
}

impl Seen {
    /// Infers the type of one value of a CSV file. An empty value is `Nothing`.
    pub fn of(text: &str, notation: Notation) -> Self {
        let text = text.trim_matches(' ');
        match text.as_bytes() {
            [] => Seen::Nothing,
            [b'-' | b'.' | b'0'..=b'9', ..] => {
                let number = number::normal(text, notation).and_then(|text| number::shape(&text));
                match number {
                    Some(shape) => Seen::Number(shape),
                    None if time::date(text, notation.dates).is_some() => Seen::Date,
                    None => time::time(text).map_or(Seen::Text, |(_, clock)| Seen::Time(clock)),
                }
            }
            _ if is_boolean(text) => Seen::Boolean,
            _ if number::is_not_finite(text) => number::shape(text).map_or(Seen::Text, Seen::Number),
            _ => Seen::Text,
        }
    }

    /// Parses a type from its name in SQL.
    ///
    /// # Errors
    /// There is no such type.
    pub fn named(name: &str) -> Result<Self, String> {
        let integer = Shape { whole: 18, ..Shape::default() };
        Ok(match name.to_ascii_lowercase().as_str() {
            "text" | "varchar" | "string" => Seen::Text,
            "bigint" | "integer" | "int" => Seen::Number(integer),
            "double" | "float" => Seen::Number(Shape { is_floating: true, ..integer }),
            "boolean" => Seen::Boolean,
            "date" => Seen::Date,
            "timestamp" => Seen::Time(Clock { digits: 6, ..Clock::default() }),
            _ => {
                return Err(format!(
                    "there is no type {name}: text, bigint, double, boolean, date, timestamp"
                ));
            }
        })
    }

    /// Returns the type of a column that is declared with an Arrow type.
    pub fn declared(data_type: &DataType) -> Self {
        match data_type {
            DataType::List(item) => Seen::List(Box::new(Seen::declared(item.data_type()))),
            DataType::Struct(fields) => Seen::Object(
                fields
                    .iter()
                    .map(|field| (field.name().clone(), Seen::declared(field.data_type())))
                    .collect(),
            ),
            other => Seen::Given(Given(other.clone())),
        }
    }

    pub fn merge(&mut self, other: Seen) {
        let merged = match (std::mem::take(self), other) {
            (seen, Seen::Nothing) | (Seen::Nothing, seen) => seen,
            (Seen::Boolean, Seen::Boolean) => Seen::Boolean,
            (Seen::Date, Seen::Date) => Seen::Date,
            (Seen::Number(a), Seen::Number(b)) => Seen::Number(a.merge(b)),
            (Seen::Time(a), Seen::Time(b)) => a.merge(b).map_or(Seen::Text, Seen::Time),
            (Seen::Date, Seen::Time(clock)) | (Seen::Time(clock), Seen::Date) if clock.zone.is_none() => {
                Seen::Time(clock)
            }
            (Seen::QuotedTime(a), Seen::QuotedTime(b)) => a.merge(b).map_or(Seen::Text, Seen::QuotedTime),
            (Seen::Given(a), b) | (b, Seen::Given(a)) => {
                given::unite(&a.0, &b.data_type()).map_or(Seen::Text, |united| Seen::Given(Given(united)))
            }
            (Seen::List(mut a), Seen::List(b)) => {
                a.merge(*b);
                Seen::List(a)
            }
            (Seen::Object(mut fields), Seen::Object(others)) => {
                for (name, other) in others {
                    match fields.iter_mut().find(|(known, _)| *known == name) {
                        Some((_, seen)) => seen.merge(other),
                        None => fields.push((name, other)),
                    }
                }
                Seen::Object(fields)
            }
            _ => Seen::Text,
        };
        *self = merged;
    }

    /// Returns true if merging can no longer change the type.
    pub fn is_settled(&self) -> bool {
        *self == Seen::Text
    }

    pub fn data_type(&self) -> DataType {
        match self {
            Seen::Nothing | Seen::Text => DataType::Utf8,
            Seen::Boolean => DataType::Boolean,
            Seen::Number(shape) => match shape.number_type() {
                NumberType::Int64 => DataType::Int64,
                NumberType::Float64 { .. } => DataType::Float64,
                NumberType::Decimal { scale } => DataType::Decimal128(number::DECIMAL_DIGITS, scale as i8),
                NumberType::Text => DataType::Utf8,
            },
            Seen::Date => DataType::Date32,
            Seen::Given(given) => given.0.clone(),
            Seen::QuotedTime(clock) if !clock.has_offsets => DataType::Utf8,
            Seen::Time(clock) | Seen::QuotedTime(clock) => {
                let unit = if clock.has_nanoseconds() { TimeUnit::Nanosecond } else { TimeUnit::Microsecond };
                DataType::Timestamp(unit, clock.zone_name().map(Into::into))
            }
            Seen::List(items) => DataType::new_list(items.data_type(), true),
            Seen::Object(fields) => DataType::Struct(
                fields.iter().map(|(name, seen)| Field::new(name, seen.data_type(), true)).collect(),
            ),
        }
    }

    /// Returns the name of the type as users know it.
    pub fn type_name(&self) -> String {
        match self.data_type() {
            text if text.is_string() => "text".into(),
            DataType::Int32 => "integer".into(),
            DataType::Int64 => "bigint".into(),
            DataType::Float64 => "double".into(),
            DataType::Boolean => "boolean".into(),
            DataType::Date32 => "date".into(),
            DataType::Decimal128(digits, scale) => format!("decimal({digits}, {scale})"),
            DataType::Timestamp(_, None) => "timestamp".into(),
            DataType::Timestamp(_, Some(zone)) => format!("timestamp ({zone})"),
            other => other.to_string(),
        }
    }

    /// Returns the same columns with text wherever a type was guessed.
    pub fn as_text(self) -> Self {
        match self {
            Seen::List(items) => Seen::List(Box::new(items.as_text())),
            Seen::Object(fields) => {
                Seen::Object(fields.into_iter().map(|(name, seen)| (name, seen.as_text())).collect())
            }
            Seen::Given(given) => Seen::Given(given),
            _ => Seen::Text,
        }
    }
}

pub fn is_boolean(text: &str) -> bool {
    text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false")
}
