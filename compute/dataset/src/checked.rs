//! Integer operators that fail on overflow, and casts that do not distort a number's decimal digits.
//! DataFusion's own integer operators wrap around on overflow.
//!
//! These checked operations replace DataFusion's before a plan is optimized, because the optimizer would
//! otherwise fold constants with the wrapping operators. They are implemented as scalar functions, so they
//! are preserved when a plan is serialized and sent to an executor.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, make_array};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options, try_binary};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr::schema_name_from_exprs;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    AggregateUDF, BinaryExpr, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, WindowFunctionDefinition, expr_fn,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum::apply;
use quorate_reader::{exact_cast, is_inexact};

use crate::decimals::median_type;
use crate::error::Error;
use crate::extreme::extreme;
use crate::sum::mean_of_durations;

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Checked {
    Add,
    Subtract,
    Multiply,
    ShiftLeft,
    Negate,
    /// Casts a value with [`exact_cast`]. The function's second argument is a null of the target type.
    Cast,
    /// Like `Cast`, but a value that does not fit becomes null.
    TryCast,
    /// Converts an integer or a decimal to a double. Fails if the value is zero.
    Divisor,
    /// Converts a value to its [`median_type`].
    MedianOperand,
    /// Passes a value through, and fails if it contains NaN or infinity.
    Finite,
}

const NAMES: [(Checked, &str); 10] = [
    (Checked::Cast, "exact_cast"),
    (Checked::TryCast, "exact_try_cast"),
    (Checked::Divisor, "checked_divisor"),
    (Checked::MedianOperand, "median_operand"),
    (Checked::Add, "checked_add"),
    (Checked::Subtract, "checked_subtract"),
    (Checked::Multiply, "checked_multiply"),
    (Checked::ShiftLeft, "checked_shift_left"),
    (Checked::Negate, "checked_negate"),
    (Checked::Finite, "checked_finite"),
];

const OPERATORS: [(Checked, Operator); 4] = [
    (Checked::Add, Operator::Plus),
    (Checked::Subtract, Operator::Minus),
    (Checked::Multiply, Operator::Multiply),
    (Checked::ShiftLeft, Operator::BitwiseShiftLeft),
];

impl Checked {
    pub fn function(self) -> ScalarUDF {
        ScalarUDF::from(Function(self, Signature::variadic_any(Volatility::Immutable)))
    }
}

/// Returns the function with this name, for a process that decodes a plan.
pub fn checked_function(name: &str) -> Option<ScalarUDF> {
    NAMES.iter().find(|(_, known)| *known == name).map(|(checked, _)| checked.function())
}

/// An analyzer rule that replaces DataFusion's operators with the [`Checked`] ones, and its `min` and `max`
/// with those of [`extreme`].
#[derive(Debug)]
pub struct Arithmetic;

impl AnalyzerRule for Arithmetic {
    fn name(&self) -> &str {
        "arithmetic"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| {
            let mut schema = merge_schema(&node.inputs());
            if let LogicalPlan::TableScan(scan) = &node {
                schema.merge(&DFSchema::try_from_qualified_schema(
                    scan.table_name.clone(),
                    &scan.source.schema(),
                )?);
            }
            let names = NamePreserver::new(&node);
            node.map_expressions(|expression| {
                let name = names.save(&expression);
                // Casts in a grouping set are left alone: replacing one changes the expression's name, and
                // the name of a grouping set cannot be restored.
                let keeps_casts = matches!(expression, Expr::GroupingSet(_));
                let rewritten = expression.transform_up(|part| match part {
                    Expr::Cast(_) | Expr::TryCast(_) if keeps_casts => Ok(Transformed::no(part)),
                    part => Ok(checked(part, &schema)),
                })?;
                Ok(rewritten.update_data(|expression| name.restore(expression)))
            })
        });
        Ok(rewritten?.data)
    }
}

/// Replaces an operator by its overflow-checked form. DataFusion's type coercion has already run, so both
/// operands have the same type.
fn checked(expression: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_integer = |operand: &Expr| operand.get_type(schema).is_ok_and(|data_type| data_type.is_integer());
    match expression {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if let Some((checked, _)) = OPERATORS.iter().find(|(_, operator)| *operator == op)
                && is_integer(&left)
                && is_integer(&right) =>
        {
            Transformed::yes(checked.function().call(vec![*left, *right]))
        }
        Expr::Negative(operand) if is_integer(&operand) => {
            Transformed::yes(Checked::Negate.function().call(vec![*operand]))
        }
        Expr::Cast(cast)
            if cast.expr.get_type(schema).is_ok_and(|from| is_inexact(&from, cast.field.data_type()))
                && let Ok(null) = ScalarValue::try_from(cast.field.data_type()) =>
        {
            Transformed::yes(Checked::Cast.function().call(vec![*cast.expr, Expr::Literal(null, None)]))
        }
        Expr::TryCast(cast)
            if cast.expr.get_type(schema).is_ok_and(|from| is_inexact(&from, cast.field.data_type()))
                && let Ok(null) = ScalarValue::try_from(cast.field.data_type()) =>
        {
            Transformed::yes(Checked::TryCast.function().call(vec![*cast.expr, Expr::Literal(null, None)]))
        }
        Expr::AggregateFunction(mut call)
            if let Some(function) = extreme(call.func.name())
                && call.params.args.iter().all(|operand| {
                    operand.get_type(schema).is_ok_and(|data_type| data_type.is_floating())
                }) =>
        {
            call.func = Arc::new(function);
            Transformed::yes(Expr::AggregateFunction(call))
        }
        Expr::AggregateFunction(mut call) => {
            let is_changed = check_average(&mut call.func, &mut call.params.args, schema);
            Transformed::new_transformed(Expr::AggregateFunction(call), is_changed)
        }
        Expr::WindowFunction(mut call) => {
            let is_changed = match &mut call.fun {
                WindowFunctionDefinition::AggregateUDF(function) => {
                    check_average(function, &mut call.params.args, schema)
                }
                WindowFunctionDefinition::WindowUDF(_) => false,
            };
            Transformed::new_transformed(Expr::WindowFunction(call), is_changed)
        }
        other => Transformed::no(other),
    }
}

/// Keeps the sum within an `avg` from wrapping around. Returns true if the call was changed. DataFusion adds
/// decimals in a wider type, but has none for the widest, so values that leave no room are refused.
fn check_average(function: &mut Arc<AggregateUDF>, operands: &mut [Expr], schema: &DFSchema) -> bool {
    /// This leaves room for 10^12 rows, and for the four digits that the result gains.
    const MAX_DIGITS: u8 = 60;
    let ("avg", [operand]) = (function.name(), operands) else { return false };
    match operand.get_type(schema) {
        Ok(DataType::Duration(_)) => *function = Arc::new(mean_of_durations()),
        Ok(widest @ DataType::Decimal256(digits, scale)) if digits > MAX_DIGITS => {
            let narrower = expr_fn::cast(operand.clone(), DataType::Decimal256(MAX_DIGITS, scale));
            *operand = expr_fn::cast(narrower, widest);
        }
        _ => return false,
    }
    true
}

#[derive(Debug, Eq, Hash, PartialEq)]
struct Function(Checked, Signature);

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        NAMES.iter().find(|(checked, _)| *checked == self.0).map_or("", |(_, name)| name)
    }

    /// Returns the result column's name, as the unchecked operator would give it, such as `a + b`.
    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        Ok(match (OPERATORS.iter().find(|(checked, _)| *checked == self.0), arguments) {
            (Some((_, operator)), [left, right]) => {
                format!("{} {operator} {}", left.schema_name(), right.schema_name())
            }
            (None, [operand]) if self.0 == Checked::Negate => format!("(- {})", operand.schema_name()),
            (None, [operand]) if matches!(self.0, Checked::Divisor | Checked::MedianOperand) => {
                operand.schema_name().to_string()
            }
            _ => format!("{}({})", self.name(), schema_name_from_exprs(arguments)?),
        })
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match self.0 {
            Checked::Cast | Checked::TryCast => types[1].clone(),
            Checked::Divisor => DataType::Float64,
            Checked::MedianOperand => median_type(&types[0]),
            _ => types[0].clone(),
        })
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs) -> Result<FieldRef> {
        let fields = arguments.arg_fields;
        let types: Vec<DataType> = fields.iter().map(|field| field.data_type().clone()).collect();
        let is_nullable = match self.0 {
            Checked::Cast => fields[0].is_nullable(),
            _ => fields.iter().any(|field| field.is_nullable()),
        };
        Ok(Arc::new(Field::new(self.name(), self.return_type(&types)?, is_nullable)))
    }

    fn is_strict(&self) -> bool {
        !matches!(self.0, Checked::Cast | Checked::TryCast)
    }

    fn invoke_with_args(&self, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (values, arrays) = (&arguments.args, || ColumnarValue::values_to_arrays(&arguments.args));
        let result = match self.0 {
            Checked::Add => apply(&values[0], &values[1], numeric::add),
            Checked::Subtract => apply(&values[0], &values[1], numeric::sub),
            Checked::Multiply => apply(&values[0], &values[1], numeric::mul),
            Checked::ShiftLeft => shift_left(&arrays()?).map(ColumnarValue::Array).map_err(Into::into),
            Checked::Negate => numeric::neg(&arrays()?[0]).map(ColumnarValue::Array).map_err(Into::into),
            Checked::Cast | Checked::TryCast | Checked::MedianOperand => {
                let operand = values[0].to_array(arguments.number_rows)?;
                let converted = exact_cast(&operand, arguments.return_type(), self.0 == Checked::TryCast);
                converted.map(ColumnarValue::Array).map_err(Into::into)
            }
            Checked::Divisor => divisor(&arrays()?[0]).map(ColumnarValue::Array).map_err(Into::into),
            Checked::Finite => check_finite(&arrays()?[0]).map(|()| values[0].clone()),
        };
        result.map_err(|error| match error.find_root() {
            DataFusionError::ArrowError(cause, _)
                if let ArrowError::ArithmeticOverflow(operation) = &**cause =>
            {
                let operation = operation.trim_start_matches("Overflow happened on: ");
                let range = match arguments.return_type() {
                    DataType::Int64 => "BIGINT".to_owned(),
                    DataType::Int32 => "INTEGER".to_owned(),
                    other => other.to_string(),
                };
                let remedy = "CAST(… AS DECIMAL(38, 0)) holds more";
                Error::Engine(format!(
                    "integer overflow: {operation} is beyond the range of {range}; {remedy}"
                ))
                .into()
            }
            _ => error,
        })
    }
}

fn shift_left(operands: &[ArrayRef]) -> Result<ArrayRef, ArrowError> {
    const WIDE: DataType = DataType::Decimal128(38, 0);
    let (values, bits) = (cast(&operands[0], &WIDE)?, cast(&operands[1], &WIDE)?);
    let (values, bits) = (values.as_primitive::<Decimal128Type>(), bits.as_primitive::<Decimal128Type>());
    let overflow = |operation: String| ArrowError::ArithmeticOverflow(operation);
    let shifted: Decimal128Array = try_binary(values, bits, |value, bits| match bits {
        0..64 => Ok(value << bits),
        _ if value == 0 => Ok(0),
        _ => Err(overflow(format!("{value} << {bits}"))),
    })?;
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(&shifted.with_data_type(WIDE), operands[0].data_type(), &strict)
        .map_err(|_| overflow("a result of <<".into()))
}

fn divisor(values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let doubles = exact_cast(values, &DataType::Float64, false)?;
    let has_zero = doubles.as_primitive::<Float64Type>().iter().any(|value| value == Some(0.0));
    if has_zero { Err(ArrowError::DivideByZero) } else { Ok(doubles) }
}

fn check_finite(values: &ArrayRef) -> Result<()> {
    // Check each list separately: the child array of a sliced list array also has items outside the slice.
    if let Some(lists) = values.as_list_opt::<i32>() {
        return lists.iter().flatten().try_for_each(|list| check_finite(&list));
    }
    if !values.data_type().is_floating() {
        return values
            .to_data()
            .child_data()
            .iter()
            .try_for_each(|part| check_finite(&make_array(part.clone())));
    }
    match cast(values, &DataType::Float64)?
        .as_primitive::<Float64Type>()
        .iter()
        .flatten()
        .find(|value| !value.is_finite())
    {
        Some(value) => {
            Err(Error::Engine(format!("COPY cannot write {value} as JSON; --format json can")).into())
        }
        None => Ok(()),
    }
}
