//! Sums of decimals. No wider type is available, so a sum that overflows becomes a sentinel value, which is
//! reported as an error at the end.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array};
use datafusion::arrow::datatypes::{DataType, Decimal128Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;

use super::{Whole, passing};
use crate::error::Error;

/// The sentinel for an overflowed sum. It has 39 digits, so no decimal has this value.
const OVERFLOW: i128 = i128::MAX;

#[inline]
fn add(sum: i128, value: i128) -> i128 {
    if sum == OVERFLOW || value == OVERFLOW { OVERFLOW } else { sum.checked_add(value).unwrap_or(OVERFLOW) }
}

fn check(sums: &Decimal128Array, result: &Whole) -> Result<()> {
    sums.validate_decimal_precision(sums.precision()).map_err(|_| {
        Error::Engine(format!(
            "{} is beyond the range of {}; sum(CAST(… AS DOUBLE)) rounds instead",
            result.name, result.data_type
        ))
        .into()
    })
}

fn array(sums: Decimal128Array, data_type: &DataType) -> Decimal128Array {
    sums.with_data_type(data_type.clone())
}

/// The accumulator for a `sum` of decimals, over a partition or a SQL window.
#[derive(Debug)]
pub struct Total {
    sum: i128,
    count: usize,
    result: Whole,
}

impl Total {
    pub fn new(result: Whole) -> Self {
        Total { sum: 0, count: 0, result }
    }

    fn value(&self) -> Decimal128Array {
        array(Decimal128Array::from(vec![(self.count > 0).then_some(self.sum)]), &self.result.data_type)
    }
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sum = values[0].as_primitive::<Decimal128Type>().iter().flatten().fold(self.sum, add);
        self.count += values[0].len() - values[0].null_count();
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sum = values[0]
            .as_primitive::<Decimal128Type>()
            .iter()
            .flatten()
            .map(i128::wrapping_neg)
            .fold(self.sum, add);
        self.count -= values[0].len() - values[0].null_count();
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = self.value();
        check(&sum, &self.result)?;
        ScalarValue::try_from_array(&sum, 0)
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::try_from_array(&self.value(), 0)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// The running sums of all groups of a `GROUP BY`.
pub struct Totals {
    sums: Vec<i128>,
    nulls: NullState,
    result: Whole,
}

impl Totals {
    pub fn new(result: Whole) -> Self {
        Totals { sums: vec![], nulls: NullState::new(), result }
    }

    fn take(&mut self, emit_to: EmitTo) -> Decimal128Array {
        let sums =
            Decimal128Array::new(emit_to.take_needed(&mut self.sums).into(), self.nulls.build(emit_to));
        array(sums, &self.result.data_type)
    }
}

impl GroupsAccumulator for Totals {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        self.sums.resize(total_groups, 0);
        let add = |group: usize, value| self.sums[group] = add(self.sums[group], value);
        self.nulls.accumulate(groups, values[0].as_primitive::<Decimal128Type>(), filter, total_groups, add);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = self.take(emit_to);
        check(&sums, &self.result)?;
        Ok(Arc::new(sums))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(self.take(emit_to))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> Result<()> {
        self.update_batch(states, groups, None, total_groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = array(values[0].as_primitive().clone(), &self.result.data_type);
        Ok(vec![passing(Arc::new(values), filter)?])
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.nulls.size()
    }
}
