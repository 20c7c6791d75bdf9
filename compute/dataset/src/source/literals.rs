//! Turns integer literals that exceed 64 bits into decimals.
//!
//! Otherwise DataFusion would read such a literal as a double, which cannot tell neighbouring integers apart:
//! a query for one id would find several.

use datafusion::sql::sqlparser::ast::{CastKind, DataType, ExactNumberInfo, Expr, UnaryOperator, Value};

/// The precision of the widest decimal.
const MAX_DIGITS: usize = 38;

/// Turns an integer literal that does not fit into 64 bits into a decimal.
pub fn keep_long_integer(expression: &mut Expr) {
    match expression {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => as_decimal_above(i64::MIN.unsigned_abs(), expr),
        other => as_decimal_above(u64::MAX, other),
    }
}

fn as_decimal_above(limit: u64, expression: &mut Expr) {
    if let Expr::Value(literal) = expression
        && let Value::Number(digits, _) = &literal.value
        && digits.len() <= MAX_DIGITS
        && digits.parse().is_ok_and(|number: u128| number > u128::from(limit))
    {
        *expression = Expr::Cast {
            kind: CastKind::Cast,
            data_type: DataType::Decimal(ExactNumberInfo::PrecisionAndScale(digits.len() as u64, 0)),
            expr: Box::new(Expr::value(Value::SingleQuotedString(digits.clone()))),
            array: false,
            format: None,
        };
    }
}
