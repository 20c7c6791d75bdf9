//! Mixes decimals and floating-point numbers. Whether a column of prices is one or the other must not change
//! an answer.
//!
//! DataFusion converts between them by multiplying, so that 8.2 is not 8.20, and it truncates quotients of
//! decimals.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array, StringArray};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, expr_fn};
use datafusion::sql::sqlparser::ast::BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, NotEq};

/// Converts decimals to doubles where they are divided, or compared with doubles, which may be NaN.
#[derive(Debug)]
pub struct Decimals;

fn as_double(expression: Expr) -> Expr {
    expr_fn::cast(expression, DataType::Float64)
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
        Ok(PlannerResult::Original(RawBinaryExpr {
            left: as_double(binary.left),
            right: as_double(binary.right),
            op: binary.op,
        }))
    }

    /// Computes `median` on doubles, because the median of two decimals can need another digit.
    fn plan_aggregate(&self, mut call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        if call.func.name() == "median" {
            call.args = call.args.into_iter().map(as_double).collect();
        }
        Ok(PlannerResult::Original(call))
    }
}

/// Returns true if [`exact_cast`] is needed.
pub fn is_inexact(from: &DataType, to: &DataType) -> bool {
    matches!(
        (from, to),
        (DataType::Decimal128(_, 1..), DataType::Float64) | (DataType::Float64, DataType::Decimal128(_, 1..))
    )
}

/// Casts a decimal to the nearest double, or a double to the decimal that it prints as.
pub fn exact_cast(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    /// Doubles hold exactly all integers up to the first number, and all powers of ten up to the second
    /// exponent.
    const EXACT: (u128, i8) = (1 << 53, 22);
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let Some(decimals) = values.as_primitive_opt::<Decimal128Type>() else {
        // Rust prints no exponent.
        let texts: StringArray =
            values.as_primitive::<Float64Type>().iter().map(|value| Some(value?.to_string())).collect();
        return cast_with_options(&texts, to, &strict);
    };
    let scale = decimals.scale();
    if scale > EXACT.1 || decimals.values().iter().any(|value| value.unsigned_abs() > EXACT.0) {
        return cast_with_options(&cast(values, &DataType::Utf8)?, to, &strict);
    }
    let power = 10i128.pow(scale as u32) as f64;
    let doubles: Float64Array = decimals.unary(|value| value as i64 as f64 / power);
    Ok(Arc::new(doubles))
}
