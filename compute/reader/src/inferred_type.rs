//! The type of a column, inferred as the narrowest one that holds all values seen so far.
//!
//! [`InferredType`] is a semilattice: merging is associative, commutative and idempotent. So the type does
//! not depend on the order of the values, nor on how they are divided among files. A value *fits* a type if
//! merging it leaves the type unchanged. If all values fit the type that was inferred from a sample, then
//! inference from all values would give the same type.

use arrow::datatypes::{DataType, Field};
use serde::{Deserialize, Serialize};

use crate::date::{self, DateOrders, Dates};
use crate::given::{self, Given};
use crate::number::{self, NumberType, Shape};
use crate::options::Notation;
use crate::time::{self, TimestampShape};
use crate::versions::Versions;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub enum InferredType {
    /// No value has been seen yet.
    #[default]
    Nothing,
    Boolean,
    Number(Shape),
    Date,
    Time(TimestampShape),
    Text,
    List(Box<InferredType>),
    /// An object, with its fields in the order in which they were first seen.
    Object(Vec<(String, InferredType)>),
    /// JSON strings that are dates or times of ISO 8601. They stay text if all have the same form. Otherwise
    /// they become timestamps, since as text they would sort wrongly.
    QuotedTime(TimestampShape),
    /// A type that was not inferred: it is stored in a file, as in Parquet, or declared by the user.
    Given(Given),
    /// Dates such as 05/03/2026. They stay text as long as both orders of day and month fit all of them.
    NumericDate(DateOrders),
}

impl InferredType {
    /// Infers the type of one value of a CSV file. An empty value is `Nothing`.
    pub fn of(text: &str, notation: Notation) -> Self {
        let text = text.trim_matches(' ');
        match text.as_bytes() {
            [] => InferredType::Nothing,
            [b'-' | b'.' | b'0'..=b'9', ..] => {
                let number = number::normal(text, notation).and_then(|text| number::shape(&text));
                match number {
                    Some(shape) if notation.has_decimal_comma => InferredType::Number(shape),
                    Some(shape) => InferredType::Number(Shape { versions: Versions::of(text), ..shape }),
                    None if date::date(text, notation.dates).is_some() => InferredType::Date,
                    None if notation.dates == Dates::Iso
                        && let Some(orders) = DateOrders::of(text) =>
                    {
                        InferredType::NumericDate(orders)
                    }
                    None => {
                        time::time(text).map_or(InferredType::Text, |(_, clock)| InferredType::Time(clock))
                    }
                }
            }
            _ if is_boolean(text) => InferredType::Boolean,
            _ if number::is_not_finite(text) => {
                number::shape(text).map_or(InferredType::Text, InferredType::Number)
            }
            _ if date::date(text, notation.dates).is_some() => InferredType::Date,
            _ => InferredType::Text,
        }
    }

    /// Parses a type from its name in SQL.
    ///
    /// # Errors
    /// Fails if no type has this name.
    pub fn named(name: &str) -> Result<Self, String> {
        let integer = Shape { whole: 18, ..Shape::default() };
        Ok(match name.to_ascii_lowercase().as_str() {
            "text" | "varchar" | "string" => InferredType::Text,
            "bigint" | "integer" | "int" => InferredType::Number(integer),
            "double" | "float" => InferredType::Number(Shape { is_floating: true, ..integer }),
            "boolean" => InferredType::Boolean,
            "date" => InferredType::Date,
            "timestamp" => InferredType::Time(TimestampShape { digits: 6, ..TimestampShape::default() }),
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
            DataType::List(item) => InferredType::List(Box::new(InferredType::declared(item.data_type()))),
            DataType::Struct(fields) => InferredType::Object(
                fields
                    .iter()
                    .map(|field| (field.name().clone(), InferredType::declared(field.data_type())))
                    .collect(),
            ),
            other => InferredType::Given(Given(other.clone())),
        }
    }

    pub fn merge(&mut self, other: InferredType) {
        let merged = match (std::mem::take(self), other) {
            (seen, InferredType::Nothing) | (InferredType::Nothing, seen) => seen,
            (InferredType::Boolean, InferredType::Boolean) => InferredType::Boolean,
            (InferredType::Date, InferredType::Date) => InferredType::Date,
            (InferredType::NumericDate(a), InferredType::NumericDate(b)) => {
                a.merge(b).map_or(InferredType::Text, InferredType::NumericDate)
            }
            (InferredType::Date, dates @ InferredType::NumericDate(_))
            | (dates @ InferredType::NumericDate(_), InferredType::Date) => dates,
            (InferredType::Number(a), InferredType::Number(b)) => InferredType::Number(a.merge(b)),
            (InferredType::Time(a), InferredType::Time(b)) => {
                a.merge(b).map_or(InferredType::Text, InferredType::Time)
            }
            (InferredType::Date, InferredType::Time(clock))
            | (InferredType::Time(clock), InferredType::Date)
                if clock.zone.is_none() =>
            {
                InferredType::Time(clock)
            }
            (InferredType::QuotedTime(a), InferredType::QuotedTime(b)) => {
                a.merge(b).map_or(InferredType::Text, InferredType::QuotedTime)
            }
            (InferredType::Given(a), b) | (b, InferredType::Given(a)) => given::unite(&a.0, &b.data_type())
                .map_or(InferredType::Text, |united| InferredType::Given(Given(united))),
            (InferredType::List(mut a), InferredType::List(b)) => {
                a.merge(*b);
                InferredType::List(a)
            }
            (InferredType::Object(mut fields), InferredType::Object(others)) => {
                for (name, other) in others {
                    match fields.iter_mut().find(|(known, _)| *known == name) {
                        Some((_, seen)) => seen.merge(other),
                        None => fields.push((name, other)),
                    }
                }
                InferredType::Object(fields)
            }
            _ => InferredType::Text,
        };
        *self = merged;
    }

    /// Returns true if no further value can change the inferred type, which is the case once it is text.
    pub fn is_settled(&self) -> bool {
        *self == InferredType::Text
    }

    /// Returns true if `holds` is true of some set of numbers in the type, also within lists and objects.
    pub(crate) fn has_numbers(&self, holds: fn(&Shape) -> bool) -> bool {
        match self {
            InferredType::Number(shape) => holds(shape),
            InferredType::List(items) => items.has_numbers(holds),
            InferredType::Object(fields) => fields.iter().any(|(_, seen)| seen.has_numbers(holds)),
            _ => false,
        }
    }

    pub fn data_type(&self) -> DataType {
        match self {
            InferredType::Nothing | InferredType::Text => DataType::Utf8,
            InferredType::Boolean => DataType::Boolean,
            InferredType::Number(shape) => match shape.number_type() {
                NumberType::Int64 => DataType::Int64,
                NumberType::Float64 { .. } => DataType::Float64,
                NumberType::Decimal { scale } => DataType::Decimal128(number::DECIMAL_DIGITS, scale as i8),
                NumberType::Text => DataType::Utf8,
            },
            InferredType::NumericDate(orders) if orders.only().is_none() => DataType::Utf8,
            InferredType::Date | InferredType::NumericDate(_) => DataType::Date32,
            InferredType::Given(given) => given.0.clone(),
            InferredType::QuotedTime(clock) if clock.form.is_some() => DataType::Utf8,
            InferredType::Time(clock) | InferredType::QuotedTime(clock) => clock.data_type(),
            InferredType::List(items) => DataType::new_list(items.data_type(), true),
            InferredType::Object(fields) => DataType::Struct(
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

    /// Replaces every inferred scalar type by text, also within lists and objects. Types that a file stores
    /// or that a user has declared stay as they are.
    pub fn as_text(self) -> Self {
        match self {
            InferredType::List(items) => InferredType::List(Box::new(items.as_text())),
            InferredType::Object(fields) => {
                InferredType::Object(fields.into_iter().map(|(name, seen)| (name, seen.as_text())).collect())
            }
            InferredType::Given(given) => InferredType::Given(given),
            _ => InferredType::Text,
        }
    }
}

pub fn is_boolean(text: &str) -> bool {
    text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false")
}
