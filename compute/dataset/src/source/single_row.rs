//! Rewrites subqueries over a correlated *total*, which is an aggregate without `GROUP BY`. A total has a row
//! even if no input matches. DataFusion keeps that row only in a scalar subquery that selects aggregates and
//! has no `HAVING`. So each aggregate becomes such a subquery, and the rest is computed outside.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Distinct, Expr, FetchType, Limit, LogicalPlan, LogicalPlanBuilder, SkipType, Subquery, binary_expr, lit,
    when,
};

/// Returns true for an aggregate that may have a row although its input is empty.
pub fn is_total(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(aggregate) = plan else { return false };
    aggregate.group_expr.iter().all(|it| matches!(it, Expr::GroupingSet(_)))
}

pub fn keeps_first_row(limit: &Limit) -> bool {
    matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
        && matches!(limit.get_fetch_type(), Ok(FetchType::Literal(None | Some(1..))))
}

/// A subquery that equals `SELECT selected FROM aggregate HAVING having`.
pub struct SingleRow<'a> {
    selected: Vec<Expr>,
    having: Option<Expr>,
    aggregate: &'a Arc<LogicalPlan>,
}

impl<'a> SingleRow<'a> {
    pub fn of(plan: &'a Arc<LogicalPlan>) -> Result<Option<Self>> {
        let input = match &**plan {
            LogicalPlan::Aggregate(total) if total.group_expr.is_empty() => {
                let selected = plan.schema().columns().into_iter().map(Expr::Column).collect();
                let is_correlated = !total.input.all_out_ref_exprs().is_empty();
                return Ok(is_correlated.then_some(SingleRow { selected, having: None, aggregate: plan }));
            }
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Distinct(Distinct::All(input)) => input,
            LogicalPlan::Sort(sort) => &sort.input,
            LogicalPlan::Limit(limit) if keeps_first_row(limit) => &limit.input,
            _ => return Ok(None),
        };
        let Some(mut row) = Self::of(input)? else { return Ok(None) };
        // A subquery that refers to the total's row cannot move outside.
        let refers_to_row = |it: &LogicalPlan| match it {
            LogicalPlan::Subquery(it) if !it.outer_ref_columns.is_empty() => Ok(TreeNodeRecursion::Stop),
            _ => Ok(TreeNodeRecursion::Continue),
        };
        if plan.apply_subqueries(refers_to_row)? == TreeNodeRecursion::Stop {
            return Ok(None);
        }
        let inline = |expression: &Expr| {
            let of_part = |part| match part {
                Expr::Column(column) => {
                    Ok(Transformed::yes(row.selected[input.schema().index_of_column(&column)?].clone()))
                }
                _ => Ok(Transformed::no(part)),
            };
            expression.clone().unalias_nested().data.transform_up(of_part).data()
        };
        match &**plan {
            LogicalPlan::Projection(projection) => {
                row.selected = projection.expr.iter().map(inline).collect::<Result<_>>()?;
            }
            LogicalPlan::Filter(filter) => {
                row.having = conjunction(row.having.clone().into_iter().chain([inline(&filter.predicate)?]));
            }
            _ => {}
        }
        Ok(Some(row))
    }

    /// Returns true if DataFusion's own plan for `x IN subquery` lacks only a null.
    fn is_null_without_input(&self, subquery: &Subquery) -> bool {
        let LogicalPlan::Aggregate(aggregate) = &**self.aggregate else { return false };
        let is_nullable = |it: &Expr| match it {
            Expr::AggregateFunction(call) => ["min", "max", "sum", "avg"].contains(&call.func.name()),
            _ => false,
        };
        self.is_plain(subquery)
            && matches!(self.selected[..], [Expr::Column(_)])
            && aggregate.aggr_expr.iter().all(is_nullable)
    }

    /// Returns true if the subquery has nothing but a list of aggregates above its total.
    pub fn is_plain(&self, subquery: &Subquery) -> bool {
        let mut plan = &subquery.subquery;
        while let LogicalPlan::Projection(projection) = &**plan {
            plan = &projection.input;
        }
        Arc::ptr_eq(plan, self.aggregate) && self.selects_aggregates()
    }

    /// Returns true if each selected value depends on the total, and on nothing else.
    pub fn selects_aggregates(&self) -> bool {
        self.selected.iter().all(|it| it.any_column_refs() && !it.contains_outer())
    }

    /// Returns the outer query's expression for one of the subquery.
    fn outside(&self, expression: &Expr) -> Result<Expr> {
        let replace = |part| match part {
            Expr::Column(_) => {
                let plan = LogicalPlanBuilder::from(Arc::clone(self.aggregate)).project([part])?.build()?;
                let outer_ref_columns = plan.all_out_ref_exprs();
                let scalar = Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: <_>::default() };
                Ok(Transformed::yes(Expr::ScalarSubquery(scalar)))
            }
            Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(Expr::Column(column))),
            _ => Ok(Transformed::no(part)),
        };
        expression.clone().transform_up(replace).data()
    }

    /// Returns `present`, or `absent` if `HAVING` removes the row.
    fn choose(&self, present: Expr, absent: Expr) -> Result<Expr> {
        match &self.having {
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
    let Some(row) = SingleRow::of(&subquery.subquery)? else { return Ok(None) };
    let negate = |negated: bool, it: Expr| if negated { !it } else { it };
    Ok(Some(match (expression, &row.selected[..]) {
        (Expr::Exists(exists), _) => negate(exists.negated, row.choose(lit(true), lit(false))?),
        (Expr::InSubquery(it), _) if !it.negated && is_null_false && row.is_null_without_input(subquery) => {
            return Ok(None);
        }
        (Expr::InSubquery(InSubquery { expr, negated, .. }), [value]) => {
            negate(*negated, row.choose(Expr::clone(expr).eq(row.outside(value)?), lit(false))?)
        }
        (Expr::SetComparison(SetComparison { expr, op, quantifier, .. }), [value]) => {
            let holds = binary_expr(Expr::clone(expr), *op, row.outside(value)?);
            row.choose(holds, lit(*quantifier == SetQuantifier::All))?
        }
        (Expr::ScalarSubquery(_), [value]) if !row.is_plain(subquery) => {
            row.choose(row.outside(value)?, lit(ScalarValue::Null))?
        }
        // DataFusion is right, or refuses the number of columns.
        _ => return Ok(None),
    }))
}
