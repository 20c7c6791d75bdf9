//! Makes `IS [NOT] DISTINCT FROM` bind more tightly than a following `AND`, `OR` or `IS`. The parser takes
//! the whole rest of the condition as its right operand.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

/// Moves an operator out of a right operand in which it would need parentheses. Parentheses are nodes of
/// the tree. The operands must have been corrected before.
pub fn correct_precedence(expression: &mut Expr) {
    if let Expr::IsDistinctFrom(_, right) | Expr::IsNotDistinctFrom(_, right) = expression
        && let Some(tested) = tested_operand(right).map(take)
    {
        let mut test = std::mem::replace(&mut **right, tested);
        correct_precedence(expression);
        if let Some(tested) = tested_operand(&mut test) {
            *tested = take(expression);
        }
        *expression = test;
        return;
    }
    let (operand, may_hold_and) = match expression {
        Expr::IsDistinctFrom(_, right)
        | Expr::IsNotDistinctFrom(_, right)
        | Expr::UnaryOp { op: UnaryOperator::Not, expr: right } => (&mut **right, false),
        Expr::BinaryOp { op, right, .. } if *op != BinaryOperator::Or => {
            (&mut **right, *op == BinaryOperator::And)
        }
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

/// Returns the operand of `IS NULL` and its like.
fn tested_operand(expression: &mut Expr) -> Option<&mut Expr> {
    match expression {
        Expr::IsNull(operand)
        | Expr::IsNotNull(operand)
        | Expr::IsTrue(operand)
        | Expr::IsNotTrue(operand)
        | Expr::IsFalse(operand)
        | Expr::IsNotFalse(operand)
        | Expr::IsDistinctFrom(operand, _)
        | Expr::IsNotDistinctFrom(operand, _)
        | Expr::IsUnknown(operand)
        | Expr::IsNotUnknown(operand) => Some(operand),
        _ => None,
    }
}

fn take(expression: &mut Expr) -> Expr {
    std::mem::replace(expression, Expr::value(Value::Null))
}
