//! Column builders, whose values must fit the type inferred for the column.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanBuilder, Date32Builder, Decimal128Builder, Float64Builder, Int64Builder, ListArray,
    NullBufferBuilder, StringBuilder, StructArray, TimestampMicrosecondBuilder, TimestampNanosecondBuilder,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, Fields};
use arrow::error::ArrowError;

use crate::convert::convert;
use crate::date::{DateOrders, Dates, date};
use crate::declared;
use crate::inferred_type::{InferredType, is_boolean};
use crate::json::{Token, has_lone_surrogate, items, members};
use crate::layout::{ColumnLayout, Grouping};
use crate::number::{self, NumberType};
use crate::options::Notation;
use crate::time::{self, TimeForm, TimestampShape};
use crate::versions::Versions;

enum Builder {
    /// The builder for a column in which no value was seen.
    Nothing(StringBuilder),
    Boolean(BooleanBuilder),
    Int64(Int64Builder),
    Float64 {
        values: Float64Builder,
        is_final: bool,
        /// Whether the column is known to have numbers that a double rounds. If not, it refuses them.
        may_round: bool,
    },
    Decimal {
        values: Decimal128Builder,
        scale: u8,
    },
    Date(Date32Builder, Dates),
    /// Dates in which day and month cannot be told apart, kept as text. The column refuses a date that tells
    /// them apart.
    AmbiguousDate(StringBuilder),
    Microseconds(TimestampMicrosecondBuilder, TimestampShape),
    Nanoseconds(TimestampNanosecondBuilder, TimestampShape),
    Text(StringBuilder),
    /// Times in JSON strings, kept as text. The column refuses a text of any other form.
    QuotedTime(StringBuilder, TimeForm),
    /// Values of a declared type, collected as text and cast by Arrow in `finish`.
    Given(StringBuilder, DataType),
    List {
        offsets: Vec<i32>,
        are_valid: NullBufferBuilder,
        items: Box<Column>,
    },
    Object {
        fields: Vec<(String, Column)>,
        are_valid: NullBufferBuilder,
    },
}

pub struct Column {
    builder: Builder,
    notation: Notation,
    /// Whether the user chose the type. If so, lossy parses such as reading `007` as 7 are accepted.
    is_chosen: bool,
    /// If set, the column refuses text that does not have this many digits.
    width: Option<usize>,
    /// If set, the column refuses a number that adds to this evidence.
    versions: Option<Versions>,
    /// Whether the column refuses a value such as 1.234, whose point may separate thousands.
    refuses_groups: bool,
}

impl Column {
    /// Returns a builder that refuses each value which would have changed the column's layout.
    pub fn of(layout: &ColumnLayout, notation: Notation) -> Self {
        let column = Column::new(&layout.seen, notation, layout.witness.is_none());
        let is_decimal = matches!(column.builder, Builder::Decimal { .. });
        let versions = match layout.seen {
            InferredType::Number(shape) => Some(shape.versions).filter(|it| it.can_become_likely(is_decimal)),
            _ => None,
        };
        // No point fits a column of integers anyway, so it is spared the check.
        let refuses_groups =
            layout.grouping == Grouping::Unchecked && !matches!(column.builder, Builder::Int64(_));
        Column { width: layout.width, versions, refuses_groups, ..column }
    }

    pub fn new(seen: &InferredType, notation: Notation, is_chosen: bool) -> Self {
        let builder = match seen {
            InferredType::Nothing => Builder::Nothing(StringBuilder::new()),
            InferredType::Boolean => Builder::Boolean(BooleanBuilder::new()),
            InferredType::Number(shape) => match shape.number_type() {
                NumberType::Int64 => Builder::Int64(Int64Builder::new()),
                NumberType::Float64 { is_final } => {
                    Builder::Float64 { values: Float64Builder::new(), is_final, may_round: shape.is_rounded }
                }
                NumberType::Decimal { scale } => {
                    let values = Decimal128Builder::new().with_data_type(seen.data_type());
                    Builder::Decimal { values, scale }
                }
                NumberType::Text => Builder::Text(StringBuilder::new()),
            },
            InferredType::Date => Builder::Date(Date32Builder::new(), notation.dates),
            InferredType::NumericDate(orders) => match orders.only() {
                Some(order) => Builder::Date(Date32Builder::new(), order),
                None => Builder::AmbiguousDate(StringBuilder::new()),
            },
            InferredType::Given(given) => Builder::Given(StringBuilder::new(), given.0.clone()),
            InferredType::QuotedTime(clock) if let Some(form) = clock.form => {
                Builder::QuotedTime(StringBuilder::new(), form)
            }
            InferredType::Time(clock) | InferredType::QuotedTime(clock) if clock.has_nanoseconds() => {
                Builder::Nanoseconds(
                    TimestampNanosecondBuilder::new().with_data_type(seen.data_type()),
                    *clock,
                )
            }
            InferredType::Time(clock) | InferredType::QuotedTime(clock) => Builder::Microseconds(
                TimestampMicrosecondBuilder::new().with_data_type(seen.data_type()),
                *clock,
            ),
            InferredType::Text => Builder::Text(StringBuilder::new()),
            InferredType::List(items) => Builder::List {
                offsets: vec![0],
                are_valid: NullBufferBuilder::new(0),
                items: Box::new(Column::new(items, notation, is_chosen)),
            },
            InferredType::Object(fields) => {
                let column = |(name, seen): &(String, InferredType)| {
                    (name.clone(), Column::new(seen, notation, is_chosen))
                };
                let fields = fields.iter().map(column).collect();
                Builder::Object { fields, are_valid: NullBufferBuilder::new(0) }
            }
        };
        Column { builder, notation, is_chosen, width: None, versions: None, refuses_groups: false }
    }

    pub fn push_null(&mut self) {
        match &mut self.builder {
            Builder::Nothing(values)
            | Builder::Text(values)
            | Builder::AmbiguousDate(values)
            | Builder::QuotedTime(values, _)
            | Builder::Given(values, _) => values.append_null(),
            Builder::Boolean(values) => values.append_null(),
            Builder::Int64(values) => values.append_null(),
            Builder::Float64 { values, .. } => values.append_null(),
            Builder::Decimal { values, .. } => values.append_null(),
            Builder::Date(values, _) => values.append_null(),
            Builder::Microseconds(values, _) => values.append_null(),
            Builder::Nanoseconds(values, _) => values.append_null(),
            Builder::List { offsets, are_valid, .. } => {
                offsets.push(offsets[offsets.len() - 1]);
                are_valid.append_null();
            }
            Builder::Object { fields, are_valid } => {
                fields.iter_mut().for_each(|(_, column)| column.push_null());
                are_valid.append_null();
            }
        }
    }

    /// Appends a line of a text file. Unlike in `push`, an empty line becomes an empty string, not a null.
    pub fn push_text(&mut self, line: &str) {
        if let Builder::Text(values) = &mut self.builder {
            values.append_value(line);
        }
    }

    /// Appends a value of a CSV file. Returns false if it does not fit; then nothing was appended.
    #[inline]
    pub fn push(&mut self, text: &str) -> bool {
        if text.is_empty() {
            self.push_null();
            return true;
        }
        match &mut self.builder {
            _ if self.refuses_groups && number::may_be_grouped(text.trim_matches(' ')) => return false,
            Builder::Text(_) if !has_width(text, self.width) => return false,
            Builder::Text(values) => values.append_value(text),
            Builder::Given(values, data_type) if data_type.is_string() => values.append_value(text),
            _ => return self.push_typed(text.trim_matches(' ')),
        }
        true
    }

    fn push_typed(&mut self, text: &str) -> bool {
        if text.is_empty() {
            self.push_null();
            return true;
        }
        if self.notation.has_decimal_comma {
            return match number::with_point(text) {
                Some(text) if self.is_number() => self.append(&text),
                _ => !self.is_number() && self.append(text),
            };
        }
        self.append(text)
    }

    fn is_number(&self) -> bool {
        matches!(self.builder, Builder::Int64(_) | Builder::Float64 { .. } | Builder::Decimal { .. })
    }

    /// Appends a value if it fits the column's type, and returns whether it did.
    fn append(&mut self, text: &str) -> bool {
        if self.versions.is_some_and(|versions| versions.is_extended_by(text)) {
            return false;
        }
        let is_chosen = self.is_chosen;
        match &mut self.builder {
            Builder::Nothing(_) | Builder::List { .. } | Builder::Object { .. } => return false,
            Builder::Text(values) => values.append_value(text),
            Builder::QuotedTime(_, form) if TimeForm::of(text) != Some(*form) => return false,
            Builder::QuotedTime(values, _) => values.append_value(text),
            Builder::Given(values, data_type) => {
                let value = declared::for_cast(text, data_type, self.notation);
                return value.map(|value| values.append_value(value)).is_some();
            }
            Builder::Boolean(values) if is_boolean(text) => {
                values.append_value(text.eq_ignore_ascii_case("true"));
            }
            Builder::Boolean(_) => return false,
            Builder::Int64(values) => {
                let value = if is_chosen { text.parse().ok() } else { number::int64(text) };
                return value.map(|value| values.append_value(value)).is_some();
            }
            Builder::Float64 { values, is_final, may_round } => {
                let value =
                    if is_chosen { text.parse().ok() } else { number::float64(text, *is_final, *may_round) };
                return value.map(|value| values.append_value(value)).is_some();
            }
            Builder::Decimal { values, scale } => {
                let value = number::decimal(text, *scale);
                return value.map(|value| values.append_value(value)).is_some();
            }
            Builder::AmbiguousDate(_) if DateOrders::of(text).and_then(DateOrders::only).is_some() => {
                return false;
            }
            Builder::AmbiguousDate(values) => values.append_value(text),
            Builder::Date(values, order) => {
                let value = date(text, *order);
                return value.map(|value| values.append_value(value)).is_some();
            }
            Builder::Microseconds(values, clock) => {
                return time::ticks(text, *clock, self.notation.dates)
                    .map(|value| values.append_value(value))
                    .is_some();
            }
            Builder::Nanoseconds(values, clock) => {
                return time::ticks(text, *clock, self.notation.dates)
                    .map(|value| values.append_value(value))
                    .is_some();
            }
        }
        true
    }

    /// Appends a value of a JSON file. Returns false if it does not fit; the column is then unusable.
    pub fn push_json(&mut self, json: &str) -> bool {
        let token = Token::of(json);
        if let Token::Null = token {
            self.push_null();
            return true;
        }
        match (&mut self.builder, token) {
            (_, Token::Text(Cow::Owned(_))) if has_lone_surrogate(json) => return false,
            (Builder::Text(values), token) => {
                let text = if let Token::Text(text) = &token { &**text } else { json };
                values.append_value(text);
                if !has_width(text, self.width) {
                    return false;
                }
            }
            (
                Builder::QuotedTime(..) | Builder::Microseconds(..) | Builder::Nanoseconds(..),
                Token::Text(text),
            ) => {
                return self.append(&text);
            }
            (Builder::Given(..), Token::Text(text)) => return self.append(&text),
            (Builder::Boolean(_), Token::Boolean) | (Builder::Given(..), _) => return self.append(json),
            (Builder::Int64(_) | Builder::Float64 { .. } | Builder::Decimal { .. }, Token::Number) => {
                return self.append(json);
            }
            (Builder::List { offsets, are_valid, items: column }, Token::List) => {
                let Ok(items) = items(json) else { return false };
                let end = offsets[offsets.len() - 1] as usize + items.len();
                let fits = items.iter().all(|item| column.push_json(item));
                let Ok(end) = i32::try_from(end) else { return false };
                offsets.push(end);
                are_valid.append_non_null();
                return fits;
            }
            (Builder::Object { fields, are_valid }, Token::Object) => {
                let Ok(members) = members(json) else { return false };
                let is_known = |name: &str| fields.iter().any(|(known, _)| known == name);
                if !self.is_chosen && !members.iter().all(|(name, value)| is_known(name) || *value == "null")
                {
                    return false;
                }
                are_valid.append_non_null();
                return fields.iter_mut().all(|(name, column)| {
                    match members.iter().rev().find(|(known, _)| known == name) {
                        Some((_, value)) => column.push_json(value),
                        None => {
                            column.push_null();
                            true
                        }
                    }
                });
            }
            (_, Token::Text(text)) if self.is_chosen => return self.append(&text),
            _ => return false,
        }
        true
    }

    /// Returns the values, and leaves the builder empty.
    pub fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        Ok(match &mut self.builder {
            Builder::Nothing(values)
            | Builder::Text(values)
            | Builder::AmbiguousDate(values)
            | Builder::QuotedTime(values, _) => Arc::new(values.finish()),
            Builder::Given(values, data_type) => {
                convert(&(Arc::new(values.finish()) as ArrayRef), data_type)?
            }
            Builder::Boolean(values) => Arc::new(values.finish()),
            Builder::Int64(values) => Arc::new(values.finish()),
            Builder::Float64 { values, .. } => Arc::new(values.finish()),
            Builder::Decimal { values, .. } => Arc::new(values.finish()),
            Builder::Date(values, _) => Arc::new(values.finish()),
            Builder::Microseconds(values, _) => Arc::new(values.finish()),
            Builder::Nanoseconds(values, _) => Arc::new(values.finish()),
            Builder::List { offsets, are_valid, items } => {
                let items = items.finish()?;
                let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
                let offsets = OffsetBuffer::new(std::mem::replace(offsets, vec![0]).into());
                Arc::new(ListArray::new(field, offsets, items, are_valid.finish()))
            }
            Builder::Object { fields, are_valid } => {
                let length = are_valid.len();
                let arrays: Vec<ArrayRef> =
                    fields.iter_mut().map(|(_, column)| column.finish()).collect::<Result<_, _>>()?;
                let field = |((name, _), array): (&(String, Column), &ArrayRef)| {
                    Field::new(name, DataType::clone(array.data_type()), true)
                };
                let names: Fields = fields.iter().zip(&arrays).map(field).collect();
                let nulls = are_valid.finish();
                if arrays.is_empty() {
                    return Ok(Arc::new(StructArray::new_empty_fields(length, nulls)));
                }
                Arc::new(StructArray::new(names, arrays, nulls))
            }
        })
    }
}

#[inline]
fn has_width(text: &str, width: Option<usize>) -> bool {
    width.is_none_or(|width| {
        text.len() == width && text.bytes().all(|byte| byte.is_ascii_digit())
            || text.trim_matches(' ').is_empty()
    })
}
