//! Finds the common type of two *given* Arrow types: types that are stored in a file or declared, and not
//! inferred. It follows the same rule as [`InferredType::merge`](crate::InferredType::merge).

use std::cmp::max;
use std::sync::Arc;

use arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Fields, Schema,
};
use arrow::ipc::convert::{IpcSchemaEncoder, try_fb_to_schema};
use arrow::ipc::writer::DictionaryTracker;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// An Arrow type with serde support, so that it can be sent to another process.
#[derive(Clone, Debug, PartialEq)]
pub struct Given(pub DataType);

impl Serialize for Given {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let schema = Schema::new(vec![Field::new("", self.0.clone(), true)]);
        let mut dictionaries = DictionaryTracker::new(false);
        let encoded =
            IpcSchemaEncoder::new().with_dictionary_tracker(&mut dictionaries).schema_to_fb(&schema);
        encoded.finished_data().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Given {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Vec::<u8>::deserialize(deserializer)?;
        let schema = arrow::ipc::root_as_schema(&bytes).map_err(de::Error::custom)?;
        let schema = try_fb_to_schema(schema).map_err(de::Error::custom)?;
        let field = schema.fields().first().ok_or_else(|| de::Error::custom("a type is missing"))?;
        Ok(Given(field.data_type().clone()))
    }
}

/// Returns a type that holds the values of both types, or `None` if there is none, as for a list and a
/// number, or for times with and without a zone.
///
/// Some values may still not fit the result. For example, the result for integers and doubles is double,
/// which cannot hold a very large integer exactly. Reading such a value is an error.
pub fn unite(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::{Date32, Date64, Dictionary, Duration, Map, Null, Struct, Timestamp};
    Some(match (a, b) {
        _ if a == b => a.clone(),
        (Null, other) | (other, Null) => other.clone(),
        (Dictionary(_, values), other) | (other, Dictionary(_, values)) => unite(values, other)?,
        _ if a.is_numeric() && b.is_numeric() => numbers(a, b),
        (Date32 | Date64, Date32 | Date64) => Date32,
        (Date32 | Date64, time @ Timestamp(_, None)) | (time @ Timestamp(_, None), Date32 | Date64) => {
            time.clone()
        }
        (Timestamp(unit, zone), Timestamp(other_unit, other_zone))
            if zone.is_some() == other_zone.is_some() =>
        {
            Timestamp(
                max(*unit, *other_unit),
                if zone == other_zone { zone.clone() } else { Some("+00:00".into()) },
            )
        }
        (Duration(unit), Duration(other)) => Duration(max(*unit, *other)),
        (Struct(a), Struct(b)) => Struct(fields(a, b)?),
        (Map(entries, _), Map(others, _)) => {
            let (Struct(a), Struct(b)) = (entries.data_type(), others.data_type()) else { return None };
            let both = |(a, b): (&FieldRef, &FieldRef)| {
                let united = unite(a.data_type(), b.data_type())?;
                Some(Field::new(a.name(), united, a.is_nullable() || b.is_nullable()))
            };
            let parts: Fields = a.iter().zip(b).map(both).collect::<Option<_>>()?;
            Map(Arc::new(Field::new(entries.name(), Struct(parts), false)), false)
        }
        _ if let Some((a, b)) = item(a).zip(item(b)) => {
            DataType::new_list(unite(a.data_type(), b.data_type())?, true)
        }
        _ if a.is_binary() && b.is_binary() => DataType::LargeBinary,
        _ if a.is_string() && !b.is_nested() => a.clone(),
        _ if b.is_string() && !a.is_nested() => b.clone(),
        _ => return None,
    })
}

/// Returns the item field of any kind of list.
pub fn item(data_type: &DataType) -> Option<&FieldRef> {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item),
        _ => None,
    }
}

fn numbers(a: &DataType, b: &DataType) -> DataType {
    // Returns a type's number of digits before and after the point, or `None` for a floating-point type.
    let digits = |number: &DataType| match *number {
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale)
        | DataType::Decimal256(digits, scale) => Some((i16::from(digits) - i16::from(scale), scale)),
        _ => number.is_integer().then_some((20, 0)),
    };
    let Some(((whole, scale), (other_whole, other_scale))) = digits(a).zip(digits(b)) else {
        return DataType::Float64;
    };
    if a.is_integer() && b.is_integer() && ![a, b].contains(&&DataType::UInt64) {
        return DataType::Int64;
    }
    let scale = max(scale, other_scale);
    let all = max(whole, other_whole) + i16::from(scale);
    match u8::try_from(all) {
        Ok(all) if all <= DECIMAL128_MAX_PRECISION => DataType::Decimal128(all, scale),
        _ => DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale),
    }
}

/// Merges the fields of two structs by name.
fn fields(a: &Fields, b: &Fields) -> Option<Fields> {
    let mut all: Vec<Field> = vec![];
    for field in a.iter().chain(b) {
        match all.iter_mut().find(|known| known.name() == field.name()) {
            Some(known) => known.set_data_type(unite(known.data_type(), field.data_type())?),
            None => all.push(Field::new(field.name(), field.data_type().clone(), true)),
        }
    }
    Some(all.into())
}
