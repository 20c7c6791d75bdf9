//! Long integer literals in comparisons.
//!
//! DataFusion reads an integer beyond 64 bits as a double, which equals its neighbours: a query for one id
//! would find several.

use datafusion::sql::sqlparser::ast::BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
use datafusion::sql::sqlparser::ast::{CastKind, DataType, ExactNumberInfo, Expr, Value};

/// The precision of the widest decimal.
const MAX_DIGITS: usize = 38;

/// Turns the long integers that an expression compares into decimals.
pub fn compare_exactly(expression: &mut Expr) {
    match expression {
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right)
        | Expr::Between { low: left, high: right, .. } => {
            as_decimal(left);
            as_decimal(right);
        }
        Expr::InList { list, .. } => list.iter_mut().for_each(as_decimal),
        _ => {}
    }
}

fn as_decimal(operand: &mut Expr) {
    if let Expr::UnaryOp { expr, .. } | Expr::Nested(expr) = operand {
        return as_decimal(expr);
    }
    if let Expr::Value(literal) = operand
        && let Value::Number(digits, _) = &literal.value
        && digits.len() <= MAX_DIGITS
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && digits.parse::<i64>().is_err()
    {
        *operand = Expr::Cast {
            kind: CastKind::Cast,
            data_type: DataType::Decimal(ExactNumberInfo::PrecisionAndScale(digits.len() as u64, 0)),
            expr: Box::new(Expr::value(Value::SingleQuotedString(digits.clone()))),
            array: false,
            format: None,
        };
    }
}
