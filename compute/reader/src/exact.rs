//! Casts between decimals and doubles that keep the printed digits. Arrow multiplies with a power of ten,
//! which rounds.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array, StringArray};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type};
use arrow::error::ArrowError;

/// Returns true if Arrow's own cast between these types may round wrongly, so that [`exact_cast`] is needed.
pub fn is_inexact(from: &DataType, to: &DataType) -> bool {
    matches!(
        (from, to),
        (DataType::Decimal128(_, 1..), DataType::Float64) | (DataType::Float64, DataType::Decimal128(_, 1..))
    )
}

/// Casts a decimal to the nearest double, or a double to the decimal with the same printed digits.
///
/// # Errors
/// Fails if a value does not fit. If `is_safe` is true, such a value becomes null instead.
pub fn exact_cast(values: &ArrayRef, to: &DataType, is_safe: bool) -> Result<ArrayRef, ArrowError> {
    /// Doubles hold all whole numbers up to 2^53 exactly, and all powers of ten up to 10^22.
    const EXACT: (u128, i8) = (1 << 53, 22);
    let options = CastOptions { safe: is_safe, ..CastOptions::default() };
    if !is_inexact(values.data_type(), to) {
        return cast_with_options(values, to, &options);
    }
    let Some(decimals) = values.as_primitive_opt::<Decimal128Type>() else {
        let doubles = values.as_primitive::<Float64Type>();
        if !is_safe {
            doubles.iter().flatten().try_for_each(|value| check_not_rounded(value, to))?;
        }
        // Convert through text. Rust never prints an exponent, so the text is a valid decimal.
        let texts: StringArray = doubles.iter().map(|value| Some(value?.to_string())).collect();
        return cast_with_options(&texts, to, &options);
    };
    let scale = decimals.scale();
    if scale > EXACT.1 || decimals.values().iter().any(|value| value.unsigned_abs() > EXACT.0) {
        return cast_with_options(&cast(values, &DataType::Utf8)?, to, &options);
    }
    let power = 10i128.pow(scale as u32) as f64;
    let doubles: Float64Array = decimals.unary(|value| value as i64 as f64 / power);
    Ok(Arc::new(doubles))
}

/// Fails if a double would lose digits in a cast that DataFusion may have inserted. Its common type for
/// doubles and decimals has at least 30 digits, 15 of them after the point.
fn check_not_rounded(value: f64, to: &DataType) -> Result<(), ArrowError> {
    let DataType::Decimal128(30.., scale @ 15..) = *to else { return Ok(()) };
    if value.to_string().split_once('.').is_some_and(|(_, fraction)| fraction.len() > scale as usize) {
        let remedy = "round it, or CAST the decimals that it is combined with AS DOUBLE";
        return Err(ArrowError::CastError(format!("{value:e} would lose its digits as a decimal: {remedy}")));
    }
    Ok(())
}
