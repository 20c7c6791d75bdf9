//! Makes `INTERSECT ALL` and `EXCEPT ALL` count duplicates. DataFusion plans them as a semi join and an anti
//! join, which keep or drop all copies of a row. Numbering the copies on both sides makes each match one.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, NullEquality};
use datafusion::error::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Join, JoinType, LogicalPlan, LogicalPlanBuilder,
};

/// The names of the columns with those numbers, on the left and on the right.
const COPY: [&str; 2] = ["__left_copy", "__right_copy"];

/// Rewrites a plan that has not been optimized: only set operations give it joins in which nulls are equal.
pub fn count_duplicates(plan: LogicalPlan) -> Result<LogicalPlan> {
    let of_node = |node| match node {
        LogicalPlan::Join(join) if loses_count(&join) => with_numbered_copies(join).map(Transformed::yes),
        node => Ok(Transformed::no(node)),
    };
    plan.transform_up_with_subqueries(of_node).data()
}

fn loses_count(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
        // A view has been rewritten when it was created.
        && !join.left.schema().has_column_with_unqualified_name(COPY[0])
}

fn with_numbered_copies(mut join: Join) -> Result<LogicalPlan> {
    let columns = join.schema.columns().into_iter().map(Expr::Column);
    for (side, name) in [&mut join.left, &mut join.right].into_iter().zip(COPY) {
        let all = side.schema().columns().into_iter().map(Expr::Column).collect();
        let number = row_number().partition_by(all).build()?.alias(name);
        *side = Arc::new(LogicalPlanBuilder::from(side.clone()).window([number])?.build()?);
    }
    join.on.push(COPY.map(|name| Expr::Column(Column::new_unqualified(name))).into());
    join.schema = join.left.schema().clone();
    LogicalPlanBuilder::from(LogicalPlan::Join(join)).project(columns)?.build()
}
