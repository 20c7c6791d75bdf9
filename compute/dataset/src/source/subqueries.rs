//! Corrects the subqueries of a plan, where DataFusion would give wrong rows. [`Correlations`] and
//! [`single_row`] handle references to the outer query.
//!
//! `x IN (SELECT …)` gets its third value here: null, if nothing matches and a null is involved. DataFusion
//! knows that only for an uncorrelated `NOT IN` on a column that all rows of a filter must meet.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    BinaryExpr, Expr, Filter, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Operator, Projection,
    Subquery, lit, when,
};

use crate::source::conditions::{has_subquery, is_subquery};
use crate::source::correlation::Correlations;
use crate::source::single_row;

/// What a filter does with the value of a part of its condition.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// It keeps a row only if the part is true.
    Required,
    /// It treats null as false.
    Alternative,
    Other,
}

pub fn correct_subqueries(plan: LogicalPlan) -> Result<LogicalPlan> {
    let correlations = &Correlations::default();
    let of_node = |node| match node {
        LogicalPlan::Filter(Filter { predicate, input, .. }) => {
            rewrite(predicate, Role::Required, correlations)?
                .map_data(|predicate| Filter::try_new(predicate, input).map(LogicalPlan::Filter))
        }
        LogicalPlan::Join(join) => rewrite_join(join, correlations).map(Transformed::yes),
        LogicalPlan::Projection(Projection { expr, input, .. }) if expr.iter().any(has_subquery) => {
            let columns = expr.into_iter().map(|column| {
                let name = NamePreserver::new_for_projection().save(&column);
                Ok(name.restore(rewrite(column, Role::Other, correlations)?.data))
            });
            let projection = Projection::try_new(columns.collect::<Result<_>>()?, input)?;
            Ok(Transformed::yes(LogicalPlan::Projection(projection)))
        }
        node => Ok(Transformed::no(node)),
    };
    plan.transform_up_with_subqueries(of_node).data()
}

fn rewrite_join(mut join: Join, correlations: &Correlations) -> Result<LogicalPlan> {
    join.right =
        Arc::new(correlations.prepare_lateral(Arc::unwrap_or_clone(join.right), join.join_type)?.data);
    let Some(condition) = join.filter.take() else { return Ok(LogicalPlan::Join(join)) };
    // DataFusion runs subqueries, and conditions on an outer query, only in a filter.
    let needs_filter = has_subquery(&condition) || condition.contains_outer();
    let condition = rewrite(condition, Role::Required, correlations)?.data;
    if needs_filter && join.join_type == JoinType::Inner {
        return Filter::try_new(condition, Arc::new(LogicalPlan::Join(join))).map(LogicalPlan::Filter);
    }
    Ok(LogicalPlan::Join(Join { filter: Some(condition), ..join }))
}

fn rewrite(expression: Expr, role: Role, correlations: &Correlations) -> Result<Transformed<Expr>> {
    let role_of_operands = match &expression {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => role,
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) if role != Role::Other => Role::Alternative,
        _ => Role::Other,
    };
    let expression = expression.map_children(|operand| rewrite(operand, role_of_operands, correlations))?;
    if !is_subquery(&expression.data) {
        return Ok(expression);
    }
    let expression = correlations.prepare(expression.data)?;
    Ok(Transformed::yes(match (single_row::rewrite(&expression, role != Role::Other)?, expression) {
        (Some(scalar), _) => scalar,
        (None, Expr::InSubquery(within)) if !is_exact(&within, role) => three_valued(within)?,
        (None, expression) => expression,
    }))
}

fn is_exact(within: &InSubquery, role: Role) -> bool {
    match within.negated {
        // DataFusion refuses other numbers of columns.
        _ if within.subquery.subquery.schema().fields().len() != 1 => true,
        true => {
            role == Role::Required
                && within.subquery.outer_ref_columns.is_empty()
                && matches!(*within.expr, Expr::Column(_))
        }
        false => role != Role::Other,
    }
}

fn three_valued(within: InSubquery) -> Result<Expr> {
    let InSubquery { expr: value, subquery, negated } = within;
    let exists = |rows: LogicalPlanBuilder| -> Result<Expr> {
        // An uncorrelated subquery is joined with every row, and a correlated one cannot have a limit.
        let rows = if subquery.outer_ref_columns.is_empty() { rows.limit(0, Some(1))? } else { rows };
        let subquery = Subquery { subquery: Arc::new(rows.build()?), ..subquery.clone() };
        Ok(Expr::Exists(Exists::new(subquery, false)))
    };
    let rows = LogicalPlanBuilder::from(subquery.subquery.clone());
    let column = Expr::Column(Column::from(rows.schema().qualified_field(0)));
    let is_unknown =
        exists(rows.clone().filter(column.is_null())?)?.or(value.clone().is_null().and(exists(rows)?));
    // Without `IS TRUE`, the simplifier can turn this into `NOT IN` again.
    let matches = Expr::InSubquery(InSubquery::new(value, subquery, false)).is_true();
    when(matches, lit(!negated)).when(is_unknown, lit(ScalarValue::Boolean(None))).otherwise(lit(negated))
}
