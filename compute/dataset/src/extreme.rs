//! `min` and `max` of floating-point numbers, for queries with `GROUP BY`.
//!
//! DataFusion's accumulators start from the largest or smallest finite number, so a group of rows whose
//! values are all infinite gets a wrong result. With NaN, their result depends on the order of the rows. The
//! accumulators in this module order values as `ORDER BY` does.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{ArrowNativeTypeOp, DataType, Float64Type};
use datafusion::error::Result;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature,
};
use datafusion::physical_expr::NullState;

use crate::sum::passing;

/// Returns this crate's replacement for DataFusion's `min` or `max`, or `None` for any other `name`.
pub fn extreme(name: &str) -> Option<AggregateUDF> {
    match name {
        "min" => Some(Extreme(min_udaf(), Ordering::Less).into()),
        "max" => Some(Extreme(max_udaf(), Ordering::Greater).into()),
        _ => None,
    }
}

pub fn is_extreme(function: &AggregateUDF) -> bool {
    function.inner().is::<Extreme>()
}

/// Wraps DataFusion's `min` or `max`. The `Ordering` is `Less` for `min` and `Greater` for `max`. A new value
/// replaces the current extreme if comparing the two gives this `Ordering`.
#[derive(Debug, Eq, Hash, PartialEq)]
struct Extreme(Arc<AggregateUDF>, Ordering);

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let data_type = args.return_type().clone();
        Ok(Box::new(Groups { extremes: vec![], nulls: NullState::new(), better: self.1, data_type }))
    }
}

struct Groups {
    extremes: Vec<f64>,
    nulls: NullState,
    better: Ordering,
    data_type: DataType,
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        self.extremes.resize(
            total_groups,
            if self.better.is_gt() { f64::MIN_TOTAL_ORDER } else { f64::MAX_TOTAL_ORDER },
        );
        let values = cast(&values[0], &DataType::Float64)?;
        self.nulls.accumulate(
            groups,
            values.as_primitive::<Float64Type>(),
            filter,
            total_groups,
            |group, value| {
                if value.total_cmp(&self.extremes[group]) == self.better {
                    self.extremes[group] = value;
                }
            },
        );
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let extremes =
            Float64Array::new(emit_to.take_needed(&mut self.extremes).into(), self.nulls.build(emit_to));
        Ok(cast(&extremes, &self.data_type)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> Result<()> {
        self.update_batch(states, groups, None, total_groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(vec![passing(values[0].clone(), filter)?])
    }

    fn size(&self) -> usize {
        self.extremes.capacity() * size_of::<f64>() + self.nulls.size()
    }
}
