//! Arithmetic and casts that mix decimals and floating-point numbers. A query must give the same answer
//! whether a column, of prices for example, is stored as decimals or as doubles.
//!
//! DataFusion converts between them by multiplying with a power of ten, which rounds: the double 8.2 then
//! differs from the decimal 8.20. It also truncates quotients of decimals.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawWindowExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, Union, expr_fn, lit};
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

/// Makes a column of a `UNION` a double if its inputs have doubles and decimals.
pub fn unite_as_doubles(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut has_changed = false;
    let of_node = |node: LogicalPlan| {
        let LogicalPlan::Union(Union { inputs, .. }) = &node else {
            let node = if has_changed { node.recompute_schema()? } else { node };
            return Ok(Transformed::new_transformed(node, has_changed));
        };
        let has =
            |at, is: fn(&DataType) -> bool| inputs.iter().any(|it| is(it.schema().field(at).data_type()));
        let is_mixed = |at| has(at, DataType::is_floating) && has(at, DataType::is_decimal);
        has_changed |= (0..node.schema().fields().len()).any(is_mixed);
        if !has_changed {
            return Ok(Transformed::no(node));
        }
        let converted = |input: &Arc<LogicalPlan>| {
            let columns =
                input.schema().columns().into_iter().enumerate().map(|(at, it)| match is_mixed(at) {
                    true => as_double(Expr::Column(it.clone())).alias_qualified(it.relation, it.name),
                    false => Expr::Column(it),
                });
            Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns.collect(), input.clone())?)))
        };
        let inputs = inputs.iter().map(converted).collect::<Result<_>>()?;
        Ok(Transformed::yes(LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?)))
    };
    plan.transform_up_with_subqueries(of_node).data()
}
