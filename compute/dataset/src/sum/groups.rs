//! Computes `sum` for each group of a `GROUP BY`. Each sum is stored in the type of the summed values. A
//! group gets an additional, wider integer only if its running sum has overflowed that type.

use std::sync::Arc;

use ahash::RandomState;
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Decimal128Array, PrimitiveArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{ArrowNativeTypeOp, ArrowPrimitiveType, Decimal128Type};
use datafusion::error::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;
use hashbrown::HashMap;

use super::{WIDE, Whole, passing};

pub struct Groups<T: ArrowPrimitiveType> {
    sums: Sums<T::Native>,
    nulls: NullState,
    result: Whole,
}

type Large = HashMap<usize, i128, RandomState>;

struct Sums<N> {
    small: Vec<N>,
    /// The overflow from `small`, for each `GROUP BY` group that has any. A group's sum is `small` plus
    /// `large`.
    large: Large,
}

impl<N: ArrowNativeTypeOp + Into<i128> + TryFrom<i128>> Sums<N> {
    #[inline]
    fn add(&mut self, group: usize, value: N) {
        let sum = &mut self.small[group];
        match sum.add_checked(value) {
            Ok(more) => *sum = more,
            Err(_) => {
                *self.large.entry(group).or_default() += (*sum).into() + value.into();
                *sum = N::ZERO;
            }
        }
    }

    fn add_wide(&mut self, group: usize, value: i128) {
        match N::try_from(value) {
            Ok(value) => self.add(group, value),
            Err(_) => *self.large.entry(group).or_default() += value,
        }
    }

    /// Removes and returns the sums of the leading `GROUP BY` groups, as many as `emit_to` asks for. The
    /// remaining groups are renumbered from 0.
    fn take(&mut self, emit_to: EmitTo) -> Self {
        let small = emit_to.take_needed(&mut self.small);
        let all = std::mem::take(&mut self.large).into_iter();
        let (large, rest): (Large, Large) = all.partition(|(group, _)| *group < small.len());
        self.large = rest.into_iter().map(|(group, sum)| (group - small.len(), sum)).collect();
        Sums { small, large }
    }

    fn wide(&self) -> Vec<i128> {
        let mut wide: Vec<i128> = self.small.iter().map(|sum| (*sum).into()).collect();
        self.large.iter().for_each(|(group, sum)| wide[*group] += sum);
        wide
    }
}

impl<T: ArrowPrimitiveType<Native: Into<i128> + TryFrom<i128>>> Groups<T> {
    pub fn new(result: Whole) -> Self {
        let sums = Sums { small: vec![], large: HashMap::default() };
        Groups { sums, nulls: NullState::new(), result }
    }
}

impl<T: ArrowPrimitiveType<Native: Into<i128> + TryFrom<i128>> + Send> GroupsAccumulator for Groups<T> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        // This cast affects only durations, which become integers with the same values.
        let values = cast(&values[0], &T::DATA_TYPE)?;
        self.sums.small.resize(total_groups, T::Native::ZERO);
        let add = |group, value| self.sums.add(group, value);
        self.nulls.accumulate(groups, values.as_primitive::<T>(), filter, total_groups, add);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let (sums, nulls) = (self.sums.take(emit_to), self.nulls.build(emit_to));
        if !sums.large.is_empty() {
            let sums = Decimal128Array::new(sums.wide().into(), nulls);
            return self.result.narrow(&sums);
        }
        let sums = PrimitiveArray::<T>::new(sums.small.into(), nulls);
        Ok(cast(&sums, &self.result.data_type)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let (sums, nulls) = (self.sums.take(emit_to), self.nulls.build(emit_to));
        Ok(vec![Arc::new(Decimal128Array::new(sums.wide().into(), nulls).with_data_type(WIDE))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> Result<()> {
        self.sums.small.resize(total_groups, T::Native::ZERO);
        let add = |group, value| self.sums.add_wide(group, value);
        let states = states[0].as_primitive::<Decimal128Type>();
        self.nulls.accumulate(groups, states, None, total_groups, add);
        Ok(())
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let [wide] = self.result.widen(values)?;
        Ok(vec![passing(wide, filter)?])
    }

    fn size(&self) -> usize {
        self.sums.small.capacity() * size_of::<T::Native>()
            + self.sums.large.allocation_size()
            + self.nulls.size()
    }
}
