//! Queries over dates such as 31.12.2026. A query may write its literals as the files do, or take such a
//! column for text. All plans here have coerced types.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};
use quorate_reader::ColumnLayout;

use crate::source::ordering::{is_iso_date, sources};

/// Returns the subsets of some columns that are worth trying as text: the smallest ones, and then all
/// columns.
pub fn choices(columns: usize) -> Vec<Vec<usize>> {
    const MAX_CHOICES: usize = 255;
    let mut choices = vec![vec![]];
    for at in 0..MAX_CHOICES {
        let Some(smaller) = choices.get(at).cloned() else { break };
        let further = smaller.last().map_or(0, |last| last + 1)..columns;
        choices.extend(further.map(|column| [&smaller[..], &[column]].concat()));
    }
    let is_cut = choices.len() - 1 > MAX_CHOICES;
    choices.into_iter().skip(1).take(MAX_CHOICES).chain(is_cut.then(|| (0..columns).collect())).collect()
}

/// Turns the literals that are used as dates into dates, if they are written as the values of `columns` are.
pub fn read_literals(plan: LogicalPlan, columns: &[&ColumnLayout]) -> Result<LogicalPlan> {
    let of_node = |node: LogicalPlan| {
        let names = NamePreserver::new(&node);
        node.clone().map_expressions(|expression| {
            let name = names.save(&expression);
            let read = expression.transform_up(|part| read_operands(&node, part, columns))?;
            Ok(read.update_data(|expression| name.restore(expression)))
        })
    };
    plan.transform_up_with_subqueries(of_node).data()
}

fn read_operands(node: &LogicalPlan, expression: Expr, all: &[&ColumnLayout]) -> Result<Transformed<Expr>> {
    let mut beside = vec![];
    expression.apply_children(|operand| {
        beside.extend(sources(node, operand).into_iter().filter(ColumnLayout::has_local_dates));
        Ok(TreeNodeRecursion::Continue)
    })?;
    // The column beside a literal decides on the order of day and month. Without one, all must agree.
    let parse = |text: &str| match beside.first() {
        Some(column) => column.parse_date(text),
        None => {
            let mut days = all.iter().filter_map(|column| column.parse_date(text));
            days.next().filter(|first| days.all(|day| day == *first))
        }
    };
    expression.map_children(|operand| {
        let text = cast_to_date(&operand).and_then(|text| text.as_literal()?.try_as_str()?);
        Ok(match text.and_then(parse) {
            Some(day) => Transformed::yes(lit(ScalarValue::Date32(Some(day)))),
            None => Transformed::no(operand),
        })
    })
}

fn cast_to_date(expression: &Expr) -> Option<&Expr> {
    let Expr::Cast(cast) = expression else { return None };
    (*cast.field.data_type() == DataType::Date32).then_some(&cast.expr)
}

/// Counts the places where a plan converts a date to text, parses a date with a format, or casts text to a
/// date although it is not one. A cast that only gives a column of the answer its type does not count.
pub fn count_uses_as_text(plan: &LogicalPlan, columns: &[&ColumnLayout]) -> Result<usize> {
    let mut count = 0;
    let answer = select_list(plan);
    plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        let is_date = |operand: &Expr| operand.get_type(&schema).is_ok_and(|it| it == DataType::Date32);
        let is_use = |part: &Expr| match part {
            Expr::Cast(cast) if cast.field.data_type().is_string() => is_date(&cast.expr),
            Expr::TryCast(cast) if cast.field.data_type().is_string() => is_date(&cast.expr),
            Expr::ScalarFunction(call) if call.name().starts_with("to_timestamp") => {
                matches!(&call.args[..], [value, _, ..] if is_date(value))
            }
            _ => cast_to_date(part).is_some_and(|text| has_other_text(node, text, columns)),
        };
        node.apply_expressions(|expression| {
            let whole = if let Expr::Alias(alias) = expression { &*alias.expr } else { expression };
            let is_printed = std::ptr::eq(node, answer)
                && matches!(node, LogicalPlan::Projection(_))
                && matches!(whole, Expr::Cast(cast) if cast.field.data_type().is_string());
            expression.apply(|part| {
                count += usize::from(is_use(part) && !(is_printed && std::ptr::eq(part, whole)));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(count)
}

/// Returns the node that computes the columns of a statement's answer.
fn select_list(plan: &LogicalPlan) -> &LogicalPlan {
    let passes_on = match plan {
        LogicalPlan::Projection(projection) => projection.expr.iter().all(|it| matches!(it, Expr::Column(_))),
        LogicalPlan::Sort(_) | LogicalPlan::Limit(_) | LogicalPlan::Distinct(_) | LogicalPlan::Copy(_) => {
            true
        }
        _ => false,
    };
    match plan.inputs()[..] {
        [input] if passes_on => select_list(input),
        _ => plan,
    }
}

/// Returns true if a literal or a column is known to have text that CAST does not take for a date. A literal
/// that is written as the dates of `columns` does not count: comparing it as text would give wrong rows.
fn has_other_text(node: &LogicalPlan, text: &Expr, columns: &[&ColumnLayout]) -> bool {
    if let Some(text) = text.as_literal().and_then(|value| value.try_as_str()?) {
        return !is_iso_date(text) && columns.iter().all(|column| column.parse_date(text).is_none());
    }
    sources(node, text).iter().any(|column| {
        column.seen.data_type().is_string()
            && column.witness.as_ref().is_some_and(|it| !is_iso_date(it.value.trim_matches('"')))
    })
}
