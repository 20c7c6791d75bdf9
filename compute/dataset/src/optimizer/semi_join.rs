//! Moves a semi join, as `x IN (SELECT …)` is, below the inner joins of the table that it filters. DataFusion
//! leaves it above them, so that they join and hold rows which are then dropped.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

#[derive(Debug)]
pub struct PushDownSemiJoin;

impl OptimizerRule for PushDownSemiJoin {
    fn name(&self) -> &str {
        "push_down_semi_join"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        // Only plain columns are compared: another expression could fail on a row that an inner join drops.
        if let LogicalPlan::Join(semi @ Join { join_type: JoinType::LeftSemi, filter: None, .. }) = &plan
            && let Some(keys) = semi.on.iter().map(|(key, _)| key.try_as_col()).collect::<Option<Vec<_>>>()
            && let Some(moved) = below(&semi.left, semi, &keys)
        {
            return Ok(Transformed::yes(moved));
        }
        Ok(Transformed::no(plan))
    }
}

/// Returns `plan` with the semi join below its inner joins, or `None` if no input of those has all `keys`.
/// A semi join has the columns of its left input, so no schema changes.
fn below(plan: &LogicalPlan, semi: &Join, keys: &[&Column]) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(columns) if columns.expr.iter().all(|it| matches!(it, Expr::Column(_))) => {
            let mut columns = columns.clone();
            columns.input = Arc::new(below(&columns.input, semi, keys)?);
            Some(LogicalPlan::Projection(columns))
        }
        LogicalPlan::Join(inner) if inner.join_type == JoinType::Inner && !keys.is_empty() => {
            let mut inner = inner.clone();
            let has_keys = |side: &LogicalPlan| keys.iter().all(|key| side.schema().has_column(key));
            let side = [&mut inner.left, &mut inner.right].into_iter().find(|side| has_keys(side))?;
            let here = || Join { left: side.clone(), schema: side.schema().clone(), ..semi.clone() };
            *side = Arc::new(below(side, semi, keys).unwrap_or_else(|| LogicalPlan::Join(here())));
            Some(LogicalPlan::Join(inner))
        }
        _ => None,
    }
}
