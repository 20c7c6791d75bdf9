//! Rewrites subqueries over a correlated aggregate without `GROUP BY`. Such an aggregate has a row even if no
//! input matches. DataFusion keeps that row only in a scalar subquery that selects aggregates and has no
//! `HAVING`. So each aggregate becomes such a subquery, and the rest is computed outside.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::{
    Distinct, Expr, FetchType, LogicalPlan, LogicalPlanBuilder, Subquery, binary_expr, lit, when,
};

use crate::error::unreadable;

const TOO_COMPLEX: &str = "a correlated aggregate that has a row without any input must be the subquery itself, \
    without grouping sets or OFFSET: write it as a scalar subquery instead";

/// Returns true for a correlated aggregate that may have a row although its input is empty.
fn needs_no_input(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(aggregate) = plan else { return false };
    let has_total = aggregate.group_expr.iter().all(|it| matches!(it, Expr::GroupingSet(_)));
    has_total && !aggregate.input.all_out_ref_exprs().is_empty()
}

/// A subquery of the form `SELECT selected FROM … HAVING having`.
struct SingleRow<'a> {
    subquery: &'a Subquery,
    selected: &'a [Expr],
    having: Option<&'a Expr>,
    aggregate: &'a Arc<LogicalPlan>,
}

impl<'a> SingleRow<'a> {
    /// `plan` is the subquery's plan, or a part of it with the same rows.
    fn of(subquery: &'a Subquery, plan: &'a LogicalPlan) -> Option<Self> {
        let projection = match plan {
            LogicalPlan::Projection(projection) => projection,
            LogicalPlan::Distinct(Distinct::All(input)) => return Self::of(subquery, input),
            LogicalPlan::Sort(sort) => return Self::of(subquery, &sort.input),
            LogicalPlan::Limit(limit) if limit.skip.is_none() => {
                let keeps_row = matches!(limit.get_fetch_type(), Ok(FetchType::Literal(None | Some(1..))));
                return Self::of(subquery, &limit.input).filter(|_| keeps_row);
            }
            _ => return None,
        };
        let (having, aggregate) = match &*projection.input {
            LogicalPlan::Filter(filter) => (Some(&filter.predicate), &filter.input),
            _ => (None, &projection.input),
        };
        let is_ungrouped = matches!(&**aggregate, LogicalPlan::Aggregate(it) if it.group_expr.is_empty());
        let row = SingleRow { subquery, selected: &projection.expr, having, aggregate };
        (is_ungrouped && needs_no_input(aggregate)).then_some(row)
    }

    /// Returns true if the only value is an aggregate that is null without input.
    fn is_null_without_input(&self) -> bool {
        let LogicalPlan::Aggregate(aggregate) = &**self.aggregate else { return false };
        let is_nullable = |it: &Expr| match it {
            Expr::AggregateFunction(call) => ["min", "max", "sum", "avg"].contains(&call.func.name()),
            _ => false,
        };
        matches!(self.selected, [Expr::Column(_)]) && aggregate.aggr_expr.iter().all(is_nullable)
    }

    /// Returns the outer query's expression for one of the subquery.
    fn outside(&self, expression: &Expr) -> Result<Expr> {
        let replace = |part| match part {
            Expr::Column(_) => {
                let plan = LogicalPlanBuilder::from(Arc::clone(self.aggregate)).project([part])?.build()?;
                let outer_ref_columns = plan.all_out_ref_exprs();
                let scalar =
                    Subquery { subquery: Arc::new(plan), outer_ref_columns, ..self.subquery.clone() };
                Ok(Transformed::yes(Expr::ScalarSubquery(scalar)))
            }
            Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(Expr::Column(column))),
            _ => Ok(Transformed::no(part)),
        };
        expression.clone().unalias().transform_up(replace).data()
    }

    /// Returns `present`, or `absent` if `HAVING` removes the row.
    fn choose(&self, present: Expr, absent: Expr) -> Result<Expr> {
        match self.having {
            Some(condition) => when(self.outside(condition)?, present).otherwise(absent),
            None => Ok(present),
        }
    }
}

/// Returns `None` if the expression needs no change. With `is_null_false`, only its truth matters.
pub fn rewrite(expression: &Expr, is_null_false: bool) -> Result<Option<Expr>> {
    let (Expr::Exists(Exists { subquery, .. })
    | Expr::InSubquery(InSubquery { subquery, .. })
    | Expr::SetComparison(SetComparison { subquery, .. })
    | Expr::ScalarSubquery(subquery)) = expression
    else {
        return Ok(None);
    };
    let Some(row) = SingleRow::of(subquery, &subquery.subquery) else {
        let is_wrong = !matches!(expression, Expr::ScalarSubquery(_))
            && subquery.subquery.exists(|node| Ok(needs_no_input(node)))?;
        return if is_wrong { Err(unreadable(TOO_COMPLEX)) } else { Ok(None) };
    };
    let negate = |negated: bool, it: Expr| if negated { !it } else { it };
    Ok(Some(match (expression, row.selected) {
        (Expr::Exists(exists), _) => negate(exists.negated, row.choose(lit(true), lit(false))?),
        (Expr::InSubquery(it), _) if !it.negated && is_null_false && row.is_null_without_input() => {
            return Ok(None);
        }
        (Expr::InSubquery(InSubquery { expr, negated, .. }), [value]) => {
            negate(*negated, row.choose(Expr::clone(expr).eq(row.outside(value)?), lit(false))?)
        }
        (Expr::SetComparison(SetComparison { expr, op, quantifier, .. }), [value]) => {
            let holds = binary_expr(Expr::clone(expr), *op, row.outside(value)?);
            row.choose(holds, lit(*quantifier == SetQuantifier::All))?
        }
        (Expr::ScalarSubquery(_), [value]) if row.having.is_some() || !value.any_column_refs() => {
            row.choose(row.outside(value)?, lit(ScalarValue::Null))?
        }
        // DataFusion is right, or refuses the number of columns.
        _ => return Ok(None),
    }))
}
