//! The SQL function `sum`. It works like DataFusion's, except that an overflow is an error instead of a wrong
//! number.
//!
//! DataFusion adds 64-bit integers and durations modulo 2^64. Here they are added as 128-bit integers, which
//! can hold the sum of any number of rows. Partial sums travel between partitions as `DECIMAL(38, 0)`, and
//! only the final sum is converted back to 64 bits. So if the final sum fits into 64 bits, it is correct, no
//! matter how the rows are partitioned and how large the partial sums are.

mod decimal;
mod groups;
mod mean;
mod narrow;

use std::sync::Arc;

use ahash::RandomState;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, PrimitiveArray};
use datafusion::arrow::compute::{cast, not, nullif, prep_null_mask_filter};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Decimal128Type, Field, FieldRef, Int64Type, UInt64Type,
};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result};
use datafusion::functions_aggregate::sum::Sum as Wrapping;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, Expr, GroupsAccumulator, Operator,
    ReversedUDAF, SetMonotonicity, Signature,
};
use hashbrown::HashMap;

use self::decimal::{Total, Totals};
use self::groups::Groups;
pub use self::mean::mean_of_durations;
use crate::error::Error;

/// The 128-bit type in which `sum` adds integers.
const WIDE: DataType = DataType::Decimal128(38, 0);

/// Returns the function that is registered as `sum` in DataFusion sessions.
pub fn sum() -> AggregateUDF {
    AggregateUDF::from(Sum::default())
}

/// Returns true if `function` is this `sum`, and not DataFusion's function of the same name.
pub fn is_sum(function: &AggregateUDF) -> bool {
    function.inner().is::<Sum>()
}

#[derive(Debug, Default, Eq, Hash, PartialEq)]
struct Sum(Wrapping);

fn is_checked(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Int64 | DataType::UInt64 | DataType::Duration(_))
}

fn is_decimal(args: &AccumulatorArgs) -> bool {
    matches!(args.return_type(), DataType::Decimal128(..)) && !args.is_distinct
}

/// Returns `values` with a null in place of each value that `filter` excludes.
pub fn passing(values: ArrayRef, filter: Option<&BooleanArray>) -> Result<ArrayRef> {
    let Some(filter) = filter else { return Ok(values) };
    // A null in the filter excludes the value.
    let filter = if filter.null_count() > 0 { &prep_null_mask_filter(filter) } else { filter };
    Ok(nullif(&values, &not(filter)?)?)
}

fn wide_field(field: &FieldRef) -> FieldRef {
    Arc::new(Field::clone(field).with_data_type(WIDE))
}

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn state_fields(&self, mut args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if is_checked(args.return_type()) {
            args.return_field = wide_field(&args.return_field);
        }
        self.0.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let result = Whole::new(&args);
        match result.accumulator() {
            None => self.0.accumulator(args),
            Some(sum) if !args.is_distinct => Ok(sum),
            Some(_) => {
                let args = if is_checked(&result.data_type) { wide_args(args) } else { args };
                Ok(Box::new(Distinct { inner: self.0.accumulator(args)?, result }))
            }
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match (args.return_type(), args.is_distinct) {
            (DataType::Int64, true) => {
                let sum = Exact { sum: 0, count: 0, result: Whole::new(&args) };
                Ok(Box::new(SlidingDistinct { counts: HashMap::default(), sum }))
            }
            (_, false) if let Some(sum) = Whole::new(&args).accumulator() => Ok(sum),
            _ => self.0.create_sliding_accumulator(args),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        narrow::accumulator(Whole::new(&args)).is_none() && self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        if is_decimal(&args) {
            return Ok(Box::new(Totals::new(Whole::new(&args))));
        }
        if !is_checked(args.return_type()) {
            return self.0.create_groups_accumulator(args);
        }
        let result = Whole::new(&args);
        Ok(match args.return_type() {
            DataType::UInt64 => Box::new(Groups::<UInt64Type>::new(result)),
            _ => Box::new(Groups::<Int64Type>::new(result)),
        })
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        self.0.reverse_expr()
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.order_sensitivity()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }

    fn set_monotonicity(&self, data_type: &DataType) -> SetMonotonicity {
        self.0.set_monotonicity(data_type)
    }

    /// Rewrites `sum(x + 1)` as `sum(x) + count(x)`, but not for integers: the rewritten form could overflow
    /// unchecked.
    fn simplify_expr_op_literal(
        &self,
        function: &AggregateFunction,
        arg: &Expr,
        op: Operator,
        literal: &Expr,
        arg_is_left: bool,
    ) -> Result<Option<Expr>> {
        match literal {
            Expr::Literal(value, _) if value.data_type().is_integer() => Ok(None),
            _ => self.0.simplify_expr_op_literal(function, arg, op, literal, arg_is_left),
        }
    }
}

fn wide_args(args: AccumulatorArgs) -> AccumulatorArgs {
    AccumulatorArgs { return_field: wide_field(&args.return_field), ..args }
}

/// The result type of a sum, and the sum's name for error messages.
#[derive(Clone, Debug)]
struct Whole {
    data_type: DataType,
    name: String,
}

impl Whole {
    fn new(args: &AccumulatorArgs) -> Self {
        Whole { data_type: args.return_type().clone(), name: args.name.to_owned() }
    }

    /// Returns an accumulator of all values, or `None` for a type that cannot wrap around.
    fn accumulator(&self) -> Option<Box<dyn Accumulator>> {
        let result = self.clone();
        match &self.data_type {
            DataType::Decimal128(..) => Some(Box::new(Total::new(result))),
            data_type if is_checked(data_type) => Some(Box::new(Exact { sum: 0, count: 0, result })),
            _ => narrow::accumulator(result),
        }
    }

    /// Casts the values to `WIDE`, the 128-bit type in which they are added.
    fn widen(&self, values: &[ArrayRef]) -> Result<[ArrayRef; 1]> {
        let wide: Decimal128Array = match &self.data_type {
            DataType::Int64 => values[0].as_primitive::<Int64Type>().unary(i128::from),
            DataType::UInt64 => values[0].as_primitive::<UInt64Type>().unary(i128::from),
            _ => cast(&values[0], &DataType::Int64)?.as_primitive::<Int64Type>().unary(i128::from),
        };
        Ok([Arc::new(wide.with_data_type(WIDE))])
    }

    /// Returns the sum of the values and their count.
    fn total(&self, values: &ArrayRef) -> Result<(i128, u64)> {
        Ok(match &self.data_type {
            DataType::Int64 => total(values.as_primitive::<Int64Type>()),
            DataType::UInt64 => total(values.as_primitive::<UInt64Type>()),
            _ => total(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>()),
        })
    }

    fn narrow(&self, sums: &Decimal128Array) -> Result<ArrayRef> {
        Ok(match &self.data_type {
            DataType::UInt64 => Arc::new(sums.try_unary::<_, UInt64Type, _>(|sum| self.fit(sum))?),
            data_type => cast(&sums.try_unary::<_, Int64Type, _>(|sum| self.fit(sum))?, data_type)?,
        })
    }

    fn scalar(&self, sum: Option<i128>) -> Result<ScalarValue> {
        Ok(match &self.data_type {
            DataType::Int64 => ScalarValue::Int64(sum.map(|sum| self.fit(sum)).transpose()?),
            DataType::UInt64 => ScalarValue::UInt64(sum.map(|sum| self.fit(sum)).transpose()?),
            data_type => ScalarValue::Int64(sum.map(|sum| self.fit(sum)).transpose()?).cast_to(data_type)?,
        })
    }

    fn fit<T: TryFrom<i128>>(&self, sum: i128) -> Result<T> {
        T::try_from(sum).map_err(|_| {
            let (name, remedy) = (&self.name, "sum(CAST(… AS DECIMAL(38, 0))) has no such limit");
            Error::Engine(match &self.data_type {
                DataType::Int64 => format!("{name} is beyond the range of BIGINT; {remedy}"),
                DataType::UInt64 => format!("{name} is beyond the range of BIGINT UNSIGNED; {remedy}"),
                data_type => format!("{name} is beyond the range of {data_type}; add a coarser unit"),
            })
            .into()
        })
    }
}

fn total<T: ArrowPrimitiveType<Native: Into<i128>>>(values: &PrimitiveArray<T>) -> (i128, u64) {
    let add = |values: &[T::Native]| values.iter().map(|value| (*value).into()).sum::<i128>();
    let sum = match values.nulls() {
        Some(nulls) => nulls.valid_slices().map(|(from, to)| add(&values.values()[from..to])).sum(),
        None => add(values.values()),
    };
    (sum, (values.len() - values.null_count()) as u64)
}

/// The accumulator for a `sum` of integers, over a partition or a SQL window.
#[derive(Debug)]
struct Exact {
    sum: i128,
    count: u64,
    result: Whole,
}

impl Exact {
    fn add(&mut self, (sum, count): (i128, u64)) {
        self.sum += sum;
        self.count += count;
    }

    fn remove(&mut self, (sum, count): (i128, u64)) {
        self.sum -= sum;
        self.count -= count;
    }

    fn sum(&self) -> Option<i128> {
        (self.count > 0).then_some(self.sum)
    }
}

impl Accumulator for Exact {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(self.result.total(&values[0])?);
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.result.scalar(self.sum())
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        ScalarValue::new_primitive::<Decimal128Type>(self.sum(), &WIDE).map(|sum| vec![sum])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.add(total(states[0].as_primitive::<Decimal128Type>()));
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.remove(self.result.total(&values[0])?);
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }
}

/// The sum of distinct values. DataFusion's accumulator only collects them.
#[derive(Debug)]
struct Distinct {
    inner: Box<dyn Accumulator>,
    result: Whole,
}

impl Accumulator for Distinct {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        match is_checked(&self.result.data_type) {
            true => self.inner.update_batch(&self.result.widen(values)?),
            false => self.inner.update_batch(values),
        }
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (Some(mut sum), [ScalarValue::List(values)]) =
            (self.result.accumulator(), &self.inner.state()?[..])
        else {
            return Err(DataFusionError::Internal("the distinct values of a sum are not a list".into()));
        };
        // Each distinct value counts as a partial sum, whose type it has.
        sum.merge_batch(&[values.value(0)])?;
        sum.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }
}

/// The sum of the distinct values in a window. DataFusion supports this sum only for BIGINT.
#[derive(Debug)]
struct SlidingDistinct {
    counts: HashMap<i64, u64, RandomState>,
    sum: Exact,
}

impl Accumulator for SlidingDistinct {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Int64Type>().iter().flatten() {
            let count = self.counts.entry(value).or_default();
            *count += 1;
            if *count == 1 {
                self.sum.add((value.into(), 1));
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Int64Type>().iter().flatten() {
            let Some(count) = self.counts.get_mut(&value) else { continue };
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&value);
                self.sum.remove((value.into(), 1));
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.sum.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.counts.allocation_size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Err(DataFusionError::Internal("a window is not divided".into()))
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        Err(DataFusionError::Internal("a window is not divided".into()))
    }
}
