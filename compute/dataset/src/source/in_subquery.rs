//! Gives `x IN (SELECT …)` in a condition its third value: null, if nothing matches and a null is involved.
//! DataFusion knows that only for an uncorrelated `NOT IN` on a column that all rows of a filter must meet.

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

pub fn respect_nulls(plan: LogicalPlan) -> Result<LogicalPlan> {
    let of_node = |node| match node {
        LogicalPlan::Filter(Filter { predicate, input, .. }) => rewrite(predicate, Role::Required)?
            .map_data(|predicate| Filter::try_new(predicate, input).map(LogicalPlan::Filter)),
        LogicalPlan::Join(mut join) if let Some(condition) = join.filter.clone() => {
            let condition = rewrite(condition, Role::Required)?;
            // DataFusion runs an uncorrelated `EXISTS` only in a filter. In an outer join it refuses one.
            if condition.transformed && join.join_type == JoinType::Inner {
                join.filter = None;
                let filter = Filter::try_new(condition.data, Arc::new(LogicalPlan::Join(join)))?;
                return Ok(Transformed::yes(LogicalPlan::Filter(filter)));
            }
            Ok(condition.update_data(|it| LogicalPlan::Join(Join { filter: Some(it), ..join })))
        }
        LogicalPlan::Projection(Projection { expr, input, .. }) if expr.iter().any(has_scalar_subquery) => {
            let columns = expr.into_iter().map(|column| {
                let name = NamePreserver::new_for_projection().save(&column);
                let of_part = |part| {
                    Ok(single_row::rewrite(&part, false)?.map_or(Transformed::no(part), Transformed::yes))
                };
                Ok(name.restore(column.transform_up(of_part)?.data))
            });
            let projection = Projection::try_new(columns.collect::<Result<_>>()?, input)?;
            Ok(Transformed::yes(LogicalPlan::Projection(projection)))
        }
        node => Ok(Transformed::no(node)),
    };
    plan.transform_up_with_subqueries(of_node).data()
}

fn has_scalar_subquery(expression: &Expr) -> bool {
    expression.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_)))).unwrap_or(false)
}

fn rewrite(expression: Expr, role: Role) -> Result<Transformed<Expr>> {
    if let Some(scalar) = single_row::rewrite(&expression, role != Role::Other)? {
        return Ok(Transformed::yes(scalar));
    }
    let role_of_operands = match &expression {
        Expr::InSubquery(within) if !is_exact(within, role) => {
            return three_valued(within.clone()).map(Transformed::yes);
        }
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => role,
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) if role != Role::Other => Role::Alternative,
        _ => Role::Other,
    };
    expression.map_children(|operand| rewrite(operand, role_of_operands))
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
    let matches = Expr::InSubquery(InSubquery::new(value, subquery, false));
    when(matches, lit(!negated)).when(is_unknown, lit(ScalarValue::Boolean(None))).otherwise(lit(negated))
}
