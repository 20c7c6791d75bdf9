//! `avg` of durations. DataFusion adds them modulo 2^64, which 300 years in nanoseconds exceed.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, UInt64Type};
use datafusion::common::{ScalarValue, not_impl_err};
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::{Exact, WIDE, Whole, total};

pub fn mean_of_durations() -> AggregateUDF {
    AggregateUDF::from(Mean(Signature::any(1, Volatility::Immutable)))
}

#[derive(Debug, Eq, Hash, PartialEq)]
struct Mean(Signature);

impl AggregateUDFImpl for Mean {
    fn name(&self) -> &str {
        "avg"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field =
            |part: &str, data_type| Arc::new(Field::new(format!("{}[{part}]", args.name), data_type, true));
        Ok(vec![field("sum", WIDE), field("count", DataType::UInt64)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct {
            return not_impl_err!("avg(DISTINCT …) of durations, in a window or beside other aggregates");
        }
        Ok(Box::new(Quotient(Exact { sum: 0, count: 0, result: Whole::new(&args) })))
    }
}

#[derive(Debug)]
struct Quotient(Exact);

impl Accumulator for Quotient {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.0.result.scalar(self.0.sum().map(|sum| sum / i128::from(self.0.count)))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut state = self.0.state()?;
        state.push(self.0.count.into());
        Ok(state)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let (sum, _) = total(states[0].as_primitive::<Decimal128Type>());
        self.0.add((sum, states[1].as_primitive::<UInt64Type>().iter().flatten().sum()));
        Ok(())
    }
}
