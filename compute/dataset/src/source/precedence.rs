//! Makes `IS [NOT] DISTINCT FROM` bind more tightly than `AND` and `OR`. The parser takes the whole rest of
//! the condition as its right operand.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

/// Moves an `AND` or `OR` out of a right operand in which it would need parentheses. Parentheses are nodes of
/// the tree. The operands must have been corrected before.
pub fn correct_precedence(expression: &mut Expr) {
    let (operand, may_hold_and) = match expression {
        Expr::IsDistinctFrom(_, right)
        | Expr::IsNotDistinctFrom(_, right)
        | Expr::UnaryOp { op: UnaryOperator::Not, expr: right } => (&mut **right, false),
        Expr::BinaryOp { op: BinaryOperator::And, right, .. } => (&mut **right, true),
        _ => return,
    };
    let Expr::BinaryOp { left, op, right } = operand else { return };
    if *op == BinaryOperator::Or || *op == BinaryOperator::And && !may_hold_and {
        let op = op.clone();
        let right = take(right);
        *operand = take(left);
        correct_precedence(expression);
        *expression = Expr::BinaryOp { left: take(expression).into(), op, right: right.into() };
    }
}

fn take(expression: &mut Expr) -> Expr {
    std::mem::replace(expression, Expr::value(Value::Null))
}
