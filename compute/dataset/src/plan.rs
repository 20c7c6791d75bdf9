//! The DataFusion operators that datasets use.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::{DataFusionError, Result};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning};

pub type Plan = Arc<dyn ExecutionPlan>;

/// Repartitions records so that those with equal values in the first `keys` columns land in the same
/// partition.
pub fn shuffle(input: Plan, keys: usize, partitions: usize) -> Result<Plan> {
    let keys = columns(&input.schema(), 0..keys);
    Ok(Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(keys, partitions))?))
}

/// Sorts each partition. Nulls are the smallest values, as `None` is.
pub fn sort(input: Plan, by: Range<usize>, descending: bool) -> Result<Plan> {
    let options = SortOptions { descending, nulls_first: !descending };
    let by = columns(&input.schema(), by).into_iter().map(|column| PhysicalSortExpr::new(column, options));
    let by =
        LexOrdering::new(by).ok_or_else(|| DataFusionError::Internal("a sort without columns".into()))?;
    Ok(Arc::new(SortExec::new(by, input).with_preserve_partitioning(true)))
}

pub fn columns(schema: &SchemaRef, at: Range<usize>) -> Vec<Arc<dyn PhysicalExpr>> {
    at.map(|at| Arc::new(Column::new(schema.field(at).name(), at)) as _).collect()
}
