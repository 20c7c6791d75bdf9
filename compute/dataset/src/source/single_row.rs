//! Rewrites `IN` and `EXISTS` over a correlated aggregate without `GROUP BY` to scalar subqueries. Such an
//! aggregate has a row even if no input matches, and DataFusion keeps that row only in a scalar subquery.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery, lit, when};

use crate::error::unreadable;

const TOO_COMPLEX: &str = "in IN and EXISTS, a correlated aggregate without GROUP BY must be the subquery itself, \
    without ORDER BY or LIMIT: write it as a scalar subquery instead";

fn is_single_row(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(it) if it.group_expr.is_empty() && !it.input.all_out_ref_exprs().is_empty())
}

/// Returns `None` if the expression is of another kind.
pub fn to_scalar(expression: &Expr) -> Result<Option<Expr>> {
    let (subquery, value, negated) = match expression {
        Expr::Exists(Exists { subquery, negated }) => (subquery, None, negated),
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => (subquery, Some(expr), negated),
        _ => return Ok(None),
    };
    if !subquery.subquery.exists(|node| Ok(is_single_row(node)))? {
        return Ok(None);
    }
    let LogicalPlan::Projection(selected) = &*subquery.subquery else { return Err(unreadable(TOO_COMPLEX)) };
    let (having, aggregate) = match &*selected.input {
        LogicalPlan::Filter(filter) => (Some(&filter.predicate), &filter.input),
        _ => (None, &selected.input),
    };
    if !is_single_row(aggregate) {
        return Err(unreadable(TOO_COMPLEX));
    }
    let scalar = |column: &Expr| -> Result<Expr> {
        let plan = LogicalPlanBuilder::from(Arc::clone(aggregate)).project([column.clone()])?.build()?;
        Ok(Expr::ScalarSubquery(Subquery { subquery: Arc::new(plan), ..subquery.clone() }))
    };
    let matches = match (value, &selected.expr[..]) {
        (None, _) => lit(true),
        (Some(value), [column]) => Expr::clone(value).eq(scalar(column)?),
        // DataFusion refuses other numbers of columns.
        (Some(_), _) => return Ok(None),
    };
    let matches = match having {
        Some(condition) => when(scalar(condition)?, matches).otherwise(lit(false))?,
        None => matches,
    };
    Ok(Some(if *negated { !matches } else { matches }))
}
