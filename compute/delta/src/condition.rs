//! Conditions on columns, with which the kernel skips files by their partition values and statistics.

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use delta_kernel::engine::arrow_conversion::scalar::extract_primitive_scalar;
use delta_kernel::expressions::{Expression, Predicate};

#[derive(Clone, Copy, Debug)]
pub enum Comparison {
    Less,
    LessOrEqual,
    Equal,
    GreaterOrEqual,
    Greater,
}

/// A condition that all wanted rows meet.
#[derive(Clone, Debug)]
pub enum Condition {
    /// Compares a column with the only value of an array of the column's type.
    Compare(String, Comparison, ArrayRef),
    All(Vec<Condition>),
    Any(Vec<Condition>),
    /// Any row may meet the condition.
    Unknown,
}

impl Condition {
    pub(crate) fn predicate(&self) -> Predicate {
        let unknown = || Predicate::unknown("condition");
        match self {
            Condition::All(parts) => Predicate::and_from(parts.iter().map(Condition::predicate)),
            Condition::Any(parts) => Predicate::or_from(parts.iter().map(Condition::predicate)),
            Condition::Compare(column, comparison, value) if has_exact_statistics(value.data_type()) => {
                let Ok(value) = extract_primitive_scalar(value, 0) else { return unknown() };
                let column = Expression::column([column.as_str()]);
                let value = Expression::literal(value);
                match comparison {
                    Comparison::Less => column.lt(value),
                    Comparison::LessOrEqual => column.le(value),
                    Comparison::Equal => column.eq(value),
                    Comparison::GreaterOrEqual => column.ge(value),
                    Comparison::Greater => column.gt(value),
                }
            }
            _ => unknown(),
        }
    }
}

/// Statistics leave out NaN, and some writers round those of decimals. The kernel allows for timestamps that
/// are cut to milliseconds.
fn has_exact_statistics(data_type: &DataType) -> bool {
    data_type.is_signed_integer()
        || data_type.is_string()
        || matches!(data_type, DataType::Boolean | DataType::Date32 | DataType::Timestamp(..))
}
