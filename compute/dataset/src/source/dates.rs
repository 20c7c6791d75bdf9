//! Notices a query that takes dates such as 31.12.2026 for the text that its files have.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use quorate_reader::ColumnLayout;

use crate::source::ordering::sources;

/// Returns true if a plan, in which types are coerced, treats such a column as text.
pub fn are_used_as_text(plan: &LogicalPlan) -> bool {
    let mut is_found = false;
    let _ = plan.apply_with_subqueries(|node| {
        let has_dates = |text: &Expr| sources(node, text).iter().any(ColumnLayout::has_local_dates);
        node.apply_expressions(|expression| {
            is_found |= expression.exists(|part| Ok(used_as_text(part).is_some_and(has_dates)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    });
    is_found
}

/// Returns the operand that an expression converts to text, parses with a format, or tests for equality with
/// a string that is not of the form 2026-12-31.
fn used_as_text(expression: &Expr) -> Option<&Expr> {
    match expression {
        Expr::Cast(cast) if cast.field.data_type().is_string() => Some(&cast.expr),
        Expr::TryCast(cast) if cast.field.data_type().is_string() => Some(&cast.expr),
        Expr::ScalarFunction(call) if call.name().starts_with("to_timestamp") && call.args.len() > 1 => {
            call.args.first()
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::NotEq, right }) => {
            [(left, right), (right, left)].into_iter().find(|(_, it)| is_no_date(it)).map(|(it, _)| &**it)
        }
        Expr::InList(within) if within.list.iter().any(is_no_date) => Some(&within.expr),
        _ => None,
    }
}

/// Returns true if an expression is a literal whose cast to a date fails.
fn is_no_date(expression: &Expr) -> bool {
    let Expr::Cast(cast) = expression else { return false };
    *cast.field.data_type() == DataType::Date32
        && cast.expr.as_literal().is_some_and(|value| value.cast_to(&DataType::Date32).is_err())
}
