//! Turns literals into decimals if they have more digits than a double holds.
//!
//! Otherwise DataFusion would read such a literal as a double, which cannot tell neighbouring numbers apart:
//! a query for one id would find several.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, UnaryOperator, Value,
};

/// The precision of the widest decimal.
const MAX_DIGITS: usize = 38;

/// A double holds every number with this many digits.
const DOUBLE_DIGITS: usize = 15;

/// Turns an integer literal that does not fit into 64 bits into a decimal, and so a long fraction that is
/// compared. In arithmetic a fraction stays a double, since products of long decimals overflow.
pub fn keep_digits(expression: &mut Expr) {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match expression {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => keep_integer_above(i64::MIN.unsigned_abs(), expr),
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
            [left, right].into_iter().for_each(|side| keep_fraction(side));
        }
        Expr::Between { low, high, .. } => [low, high].into_iter().for_each(|side| keep_fraction(side)),
        Expr::InList { list, .. } => list.iter_mut().for_each(keep_fraction),
        other => keep_integer_above(u64::MAX, other),
    }
}

fn digits(expression: &Expr) -> Option<String> {
    let Expr::Value(literal) = expression else { return None };
    if let Value::Number(digits, _) = &literal.value { Some(digits.clone()) } else { None }
}

fn keep_integer_above(limit: u64, expression: &mut Expr) {
    if let Some(digits) = digits(expression)
        && digits.parse().is_ok_and(|number: u128| number > u128::from(limit))
    {
        make_decimal(expression, &digits, "");
    }
}

fn keep_fraction(expression: &mut Expr) {
    if let Expr::UnaryOp { op: UnaryOperator::Minus, expr } = expression {
        return keep_fraction(expr);
    }
    if let Some(digits) = digits(expression)
        && let Some((whole, fraction)) = digits.split_once('.').filter(|_| !digits.contains(['e', 'E']))
        && [whole, fraction].concat().trim_matches('0').len() > DOUBLE_DIGITS
        // A literal that is printed from a double is meant as that double.
        && digits.parse().is_ok_and(|double: f64| double.to_string() != digits)
    {
        make_decimal(expression, whole, fraction);
    }
}

fn make_decimal(expression: &mut Expr, whole: &str, fraction: &str) {
    let precision = whole.len() + fraction.len();
    if precision <= MAX_DIGITS {
        let text = if fraction.is_empty() { whole.to_owned() } else { format!("{whole}.{fraction}") };
        *expression = Expr::Cast {
            kind: CastKind::Cast,
            data_type: DataType::Decimal(ExactNumberInfo::PrecisionAndScale(
                precision as u64,
                fraction.len() as i64,
            )),
            expr: Box::new(Expr::value(Value::SingleQuotedString(text))),
            format: None,
        };
    }
}
