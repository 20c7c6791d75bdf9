//! Keeps DataFusion's elimination of cross joins away from `IS NOT DISTINCT FROM`. That rule rebuilds
//! neighbouring inner joins with one setting for all, which says whether nulls are equal.

use datafusion::common::NullEquality;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Join, JoinType, LogicalPlan};
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

#[derive(Debug)]
pub struct GuardedCrossJoinElimination;

impl OptimizerRule for GuardedCrossJoinElimination {
    fn name(&self) -> &str {
        "eliminate_cross_join"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let found = plan.apply_with_subqueries(|node| {
            Ok(match node {
                LogicalPlan::Join(Join {
                    join_type: JoinType::Inner,
                    null_equality: NullEquality::NullEqualsNull,
                    ..
                }) => TreeNodeRecursion::Stop,
                _ => TreeNodeRecursion::Continue,
            })
        })?;
        match found {
            TreeNodeRecursion::Stop => Ok(Transformed::no(plan)),
            _ => EliminateCrossJoin::new().rewrite(plan, config),
        }
    }
}
