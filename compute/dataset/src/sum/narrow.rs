//! Sums of the rarer types that DataFusion lets wrap around: intervals, and decimals that do not have 128
//! bits. They are added in their own type, with a check.

use std::fmt::{self, Debug};

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{
    ArrowNativeTypeOp, ArrowPrimitiveType, DataType, Decimal32Type, Decimal64Type, Decimal256Type,
    DecimalType, IntervalDayTimeType, IntervalMonthDayNanoType, IntervalUnit, IntervalYearMonthType,
};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::Accumulator;

use super::Whole;
use crate::error::Error;

/// Returns an accumulator if the result has one of these types.
pub fn accumulator(result: Whole) -> Option<Box<dyn Accumulator>> {
    fn of<T: ArrowPrimitiveType>(result: Whole) -> Option<Box<dyn Accumulator>> {
        Some(Box::new(Narrow::<T> { sum: T::Native::ZERO, count: 0, result }))
    }
    match result.data_type {
        DataType::Decimal32(..) => of::<Decimal32Type>(result),
        DataType::Decimal64(..) => of::<Decimal64Type>(result),
        DataType::Decimal256(..) => of::<Decimal256Type>(result),
        DataType::Interval(IntervalUnit::YearMonth) => of::<IntervalYearMonthType>(result),
        DataType::Interval(IntervalUnit::DayTime) => of::<IntervalDayTimeType>(result),
        DataType::Interval(IntervalUnit::MonthDayNano) => of::<IntervalMonthDayNanoType>(result),
        _ => None,
    }
}

struct Narrow<T: ArrowPrimitiveType> {
    sum: T::Native,
    count: usize,
    result: Whole,
}

impl<T: ArrowPrimitiveType> Debug for Narrow<T> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.result.fmt(f)
    }
}

impl<T: ArrowPrimitiveType> Narrow<T> {
    fn overflow(&self) -> DataFusionError {
        let Whole { name, data_type } = &self.result;
        Error::Engine(format!("{name} is beyond the range of {data_type}; CAST its values to a wider type"))
            .into()
    }

    fn value(&self) -> Result<ScalarValue> {
        ScalarValue::new_primitive::<T>((self.count > 0).then_some(self.sum), &self.result.data_type)
    }
}

impl<T: ArrowPrimitiveType> Accumulator for Narrow<T> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let sum = values[0].as_primitive::<T>().iter().flatten().try_fold(self.sum, T::Native::add_checked);
        self.sum = sum.map_err(|_| self.overflow())?;
        self.count += values[0].len() - values[0].null_count();
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let sum = values[0].as_primitive::<T>().iter().flatten().try_fold(self.sum, T::Native::sub_checked);
        self.sum = sum.map_err(|_| self.overflow())?;
        self.count -= values[0].len() - values[0].null_count();
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = self.value()?;
        let fits = match value {
            ScalarValue::Decimal32(Some(sum), digits, _) => {
                Decimal32Type::is_valid_decimal_precision(sum, digits)
            }
            ScalarValue::Decimal64(Some(sum), digits, _) => {
                Decimal64Type::is_valid_decimal_precision(sum, digits)
            }
            ScalarValue::Decimal256(Some(sum), digits, _) => {
                Decimal256Type::is_valid_decimal_precision(sum, digits)
            }
            _ => true,
        };
        if fits { Ok(value) } else { Err(self.overflow()) }
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.value()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}
