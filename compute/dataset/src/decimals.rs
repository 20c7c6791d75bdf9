//! Arithmetic and casts that mix decimals and floating-point numbers. A query must give the same answer
//! whether a column, of prices for example, is stored as decimals or as doubles.
//!
//! DataFusion converts between them by multiplying with a power of ten, which rounds: the double 8.2 then
//! differs from the decimal 8.20. It also truncates quotients of decimals.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array, StringArray};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawWindowExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable, expr_fn, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, NotEq};

use crate::checked::Checked;

/// A planner that converts decimals to doubles in divisions, and in comparisons with doubles. Converting the
/// double to a decimal instead would fail for NaN.
#[derive(Debug)]
pub struct Decimals;

fn as_double(expression: Expr) -> Expr {
    expr_fn::cast(expression, DataType::Float64)
}

/// Returns a literal double as a decimal of this type, if that holds all of its printed digits.
fn as_decimal(expression: &Expr, to: &DataType) -> Option<Expr> {
    let (ScalarValue::Float64(Some(value)), DataType::Decimal128(_, scale)) = (expression.as_literal()?, to)
    else {
        return None;
    };
    let text = value.to_string();
    let fits =
        text.split_once('.').map_or(0, |(_, fraction)| fraction.len()) <= usize::try_from(*scale).ok()?;
    ScalarValue::from(text).cast_to(to).ok().filter(|_| fits).map(lit)
}

impl ExprPlanner for Decimals {
    fn plan_binary_op(
        &self,
        binary: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        if !matches!(binary.op, Divide | Eq | NotEq | Lt | LtEq | Gt | GtEq) {
            return Ok(PlannerResult::Original(binary));
        }
        let types = [&binary.left, &binary.right].map(|side| side.get_type(schema).unwrap_or(DataType::Null));
        let is_mixed = binary.op == Divide || types.iter().any(DataType::is_floating);
        if !is_mixed || !types.iter().all(DataType::is_numeric) || !types.iter().any(DataType::is_decimal) {
            return Ok(PlannerResult::Original(binary));
        }
        if binary.op != Divide {
            // As doubles, long decimals that differ from a literal could become equal to it.
            if let Some(right) = as_decimal(&binary.right, &types[0]) {
                return Ok(PlannerResult::Original(RawBinaryExpr { right, ..binary }));
            }
            if let Some(left) = as_decimal(&binary.left, &types[1]) {
                return Ok(PlannerResult::Original(RawBinaryExpr { left, ..binary }));
            }
        }
        // Dividing integers or decimals by zero must stay an error, although doubles would give infinity.
        let right = match binary.op == Divide && !types.iter().any(DataType::is_floating) {
            true => Checked::Divisor.function().call(vec![binary.right]),
            false => as_double(binary.right),
        };
        Ok(PlannerResult::Original(RawBinaryExpr { left: as_double(binary.left), right, op: binary.op }))
    }

    fn plan_aggregate(&self, mut call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        if call.func.name() == "median" {
            call.args = call.args.into_iter().map(median_operand).collect();
        }
        Ok(PlannerResult::Original(call))
    }

    fn plan_window(&self, mut call: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        if call.func_def.name() == "median" {
            call.args = call.args.into_iter().map(median_operand).collect();
        }
        Ok(PlannerResult::Original(call))
    }
}

/// Converts the operand of a median to its [`median_type`]. A function call is used instead of a `CAST`,
/// because the operand's type is not known yet.
fn median_operand(operand: Expr) -> Expr {
    Checked::MedianOperand.function().call(vec![operand])
}

/// Returns the type in which a median is computed. It may differ from the operand's type, because the mean of
/// the two middle values can need one more decimal place.
pub fn median_type(operand: &DataType) -> DataType {
    match operand {
        DataType::Decimal128(_, 0) => DataType::Decimal128(38, 1),
        number if number.is_numeric() => DataType::Float64,
        other => other.clone(),
    }
}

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
            doubles.iter().flatten().try_for_each(|value| check_not_tiny(value, to))?;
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

/// Returns an error if a tiny double would lose digits in a cast to a decimal of scale 15. DataFusion inserts
/// that cast when it needs a common type for doubles and decimals.
fn check_not_tiny(value: f64, to: &DataType) -> Result<(), ArrowError> {
    const UNITED_SCALE: i8 = 15;
    const TINY: f64 = 1e-9;
    let digits = || value.to_string().split_once('.').map_or(0, |(_, fraction)| fraction.len());
    if matches!(to, DataType::Decimal128(_, UNITED_SCALE))
        && value.abs() < TINY
        && digits() > UNITED_SCALE as usize
    {
        let remedy = "CAST the decimals that it is combined with AS DOUBLE";
        return Err(ArrowError::CastError(format!("{value:e} would lose its digits as a decimal: {remedy}")));
    }
    Ok(())
}
