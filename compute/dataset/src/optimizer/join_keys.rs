//! Keeps `=` out of the keys of a join on `IS NOT DISTINCT FROM`, where it would match nulls, too.

use datafusion::common::NullEquality;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Join, LogicalPlan};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

#[derive(Debug)]
pub struct GuardedKeyExtraction;

impl OptimizerRule for GuardedKeyExtraction {
    fn name(&self) -> &str {
        "extract_equijoin_predicate"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        ExtractEquijoinPredicate::new().apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Join(Join { null_equality: NullEquality::NullEqualsNull, .. }) => {
                Ok(Transformed::no(plan))
            }
            _ => ExtractEquijoinPredicate::new().rewrite(plan, config),
        }
    }
}
