//! Converts values to the type of their table's column. A value that would change is an error.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, new_null_array};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, FieldRef};
use arrow::error::ArrowError;
use arrow::util::display::array_value_to_string;

use crate::given::item;

pub fn convert(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    Ok(match (values.data_type(), to) {
        (from, _) if from == to => values.clone(),
        (DataType::Null, _) => new_null_array(to, values.len()),
        (DataType::Dictionary(_, plain), _) => convert(&cast(values, plain)?, to)?,
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let values = values.as_struct();
            let part = |field: &FieldRef| match values.column_by_name(field.name()) {
                Some(part) => convert(part, field.data_type()),
                None => Ok(new_null_array(field.data_type(), values.len())),
            };
            let parts = fields.iter().map(part).collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new_with_length(
                fields.clone(),
                parts,
                values.nulls().cloned(),
                values.len(),
            )?)
        }
        (DataType::Map(..), DataType::Map(entries, _))
            if let DataType::Struct(fields) = entries.data_type() =>
        {
            let map = values.as_map();
            let parts = map.entries().columns().iter().zip(fields);
            let parts =
                parts.map(|(part, field)| convert(part, field.data_type())).collect::<Result<_, _>>()?;
            let parts = StructArray::try_new(fields.clone(), parts, None)?;
            Arc::new(MapArray::try_new(
                entries.clone(),
                map.offsets().clone(),
                parts,
                map.nulls().cloned(),
                false,
            )?)
        }
        (from, DataType::List(field)) if let Some(own) = item(from) => {
            let lists = cast(values, &DataType::List(own.clone()))?;
            let lists = lists.as_list::<i32>();
            let items = convert(lists.values(), field.data_type())?;
            Arc::new(ListArray::try_new(
                field.clone(),
                lists.offsets().clone(),
                items,
                lists.nulls().cloned(),
            )?)
        }
        // Convert through text: Arrow's direct cast scales in floating point, and can
        // miss the nearest double.
        (DataType::Decimal128(_, 1..), DataType::Float64) => cast(&cast(values, &DataType::Utf8)?, to)?,
        (from, _) => {
            let converted =
                cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?;
            if may_round(from, to) {
                check_unchanged(values, &converted)?;
            }
            converted
        }
    })
}

/// Returns true if a cast between these types can succeed and yet lose information. Rounding a fraction to
/// the nearest floating-point number does not count as a loss.
fn may_round(from: &DataType, to: &DataType) -> bool {
    let is_whole =
        from.is_integer() || matches!(from, DataType::Decimal128(_, 0) | DataType::Decimal256(_, 0));
    match () {
        () if to.is_floating() => is_whole,
        () if from.is_numeric() => to.is_numeric() && !is_whole,
        () => from.is_temporal() && to.is_temporal(),
    }
}

fn check_unchanged(values: &ArrayRef, converted: &ArrayRef) -> Result<(), ArrowError> {
    let back = cast(converted, values.data_type())?;
    if back.to_data() == values.to_data() {
        return Ok(());
    }
    let row = (0..values.len())
        .find(|row| back.slice(*row, 1).to_data() != values.slice(*row, 1).to_data())
        .unwrap_or_default();
    let (value, other) = (array_value_to_string(values, row)?, array_value_to_string(converted, row)?);
    Err(ArrowError::CastError(format!("{value} would become {other} as {}", converted.data_type())))
}
