//! Warns if a query orders or compares a column that holds numbers or times, but whose type was inferred as
//! text. That happens if some of the column's values are of another type. Text has a different order: "9.5"
//! is greater than "100".

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Distinct, Expr, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;
use quorate_reader::ColumnLayout;

use crate::source::explain::{inferred_columns, remedy, why_type};
use crate::warnings::Warnings;

/// The SQL functions whose result depends on the sort order of their arguments.
const ORDERING: [&str; 4] = ["min", "max", "least", "greatest"];

/// The other functions whose result is a value of their arguments.
const PASSING: [&str; 9] =
    ["nullif", "coalesce", "nvl", "btrim", "lag", "lead", "first_value", "last_value", "nth_value"];

#[derive(Debug)]
pub struct OrderedText(pub Arc<Warnings>);

impl OrderedText {
    fn warn_of_dates(&self, node: &LogicalPlan, compared: &Expr) {
        for ColumnLayout { name, .. } in sources(node, compared).iter().filter(|it| it.has_dates_as_text) {
            self.0.add(format!(
                "the query uses the dates in {name} as text, so they are also ordered and compared as text. \
                 to_date({name}, FORMAT) makes dates of them, with a FORMAT such as '%d.%m.%Y'"
            ));
        }
    }
}

/// Returns true if CAST takes `text` for a date.
pub fn is_iso_date(text: &str) -> bool {
    ScalarValue::from(text).cast_to(&DataType::Date32).is_ok()
}

/// Returns the operands of an expression, if one of them is a string such as '2026-12-31'.
fn beside_iso_date(expression: &Expr) -> Result<Vec<&Expr>> {
    let mut operands = vec![];
    expression.apply_children(|operand| {
        operands.push(operand);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let is_date = |it: &&Expr| it.as_literal().and_then(|value| value.try_as_str()?).is_some_and(is_iso_date);
    Ok(if operands.iter().any(is_date) { operands } else { vec![] })
}

impl AnalyzerRule for OrderedText {
    fn name(&self) -> &str {
        "ordered_text"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.apply_with_subqueries(|node| {
            let warn = |ordered: &Expr| {
                self.warn_of_dates(node, ordered);
                for column in sources(node, ordered).iter().filter(|column| column.has_numbers_as_text) {
                    let cause = why_type(column);
                    let remedy = remedy(column);
                    self.0.add(format!("{cause}, so it is ordered and compared as text. {remedy}"));
                }
            };
            match node {
                LogicalPlan::Sort(sort) => sort.expr.iter().for_each(|key| warn(&key.expr)),
                LogicalPlan::Join(join) => {
                    join.on.iter().flat_map(|(left, right)| [left, right]).for_each(warn)
                }
                LogicalPlan::Distinct(Distinct::On(on)) => {
                    on.sort_expr.iter().flatten().for_each(|key| warn(&key.expr))
                }
                _ => {}
            }
            node.apply_expressions(|expression| {
                expression.apply(|part| {
                    compared(part).into_iter().for_each(warn);
                    beside_iso_date(part)?.into_iter().for_each(|operand| self.warn_of_dates(node, operand));
                    correlated(part).iter().for_each(|column| self.warn_of_dates(node, column));
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;
        Ok(plan)
    }
}

/// Returns the columns that a subquery takes from its outer query, usually to compare them.
fn correlated(expression: &Expr) -> Vec<Expr> {
    let query = match expression {
        Expr::Exists(exists) => &exists.subquery,
        Expr::InSubquery(within) => &within.subquery,
        Expr::ScalarSubquery(query) => query,
        _ => return vec![],
    };
    let column = |outer: &Expr| match outer {
        Expr::OuterReferenceColumn(_, column) => Some(Expr::Column(column.clone())),
        _ => None,
    };
    query.outer_ref_columns.iter().filter_map(column).collect()
}

/// Returns the operands that an expression orders or compares. Equality with a literal, as in `x <> 'NA'`,
/// does not count: there the user means to compare text.
fn compared(expression: &Expr) -> Vec<&Expr> {
    let is_literal = |side: &Expr| side.column_refs().is_empty();
    match expression {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => vec![left, right],
            Operator::Eq | Operator::NotEq if !is_literal(left) && !is_literal(right) => vec![left, right],
            _ => vec![],
        },
        Expr::Between(between) => vec![&between.expr, &between.low, &between.high],
        Expr::ScalarFunction(call) if ORDERING.contains(&call.name()) => call.args.iter().collect(),
        Expr::AggregateFunction(call) => {
            let arguments = call.params.args.iter().filter(|_| ORDERING.contains(&call.func.name()));
            arguments.chain(call.params.order_by.iter().map(|key| &key.expr)).collect()
        }
        Expr::WindowFunction(call) => {
            let arguments = call.params.args.iter().filter(|_| ORDERING.contains(&call.fun.name()));
            arguments.chain(call.params.order_by.iter().map(|key| &key.expr)).collect()
        }
        _ => vec![],
    }
}

/// Traces an expression of a plan node back to the input files. Returns the columns of those files that the
/// expression passes through unchanged.
pub fn sources(node: &LogicalPlan, expression: &Expr) -> Vec<ColumnLayout> {
    let of_call = |name: &str, arguments: &[Expr]| {
        let passed = arguments.iter().filter(|_| ORDERING.contains(&name) || PASSING.contains(&name));
        passed.flat_map(|argument| sources(node, argument)).collect()
    };
    match expression {
        Expr::Alias(alias) => sources(node, &alias.expr),
        // Look through casts to text and to integers. DataFusion inserts the latter when text is compared
        // with an integer. Such a comparison needs the warning too: if the cast fails, its error names the
        // first non-integer, such as 1.5, and not the value that caused the column to be inferred as text.
        Expr::Cast(cast) if cast.field.data_type().is_string() || cast.field.data_type().is_integer() => {
            sources(node, &cast.expr)
        }
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
            results.flat_map(|result| sources(node, result)).collect()
        }
        Expr::ScalarFunction(call) => of_call(call.name(), &call.args),
        Expr::AggregateFunction(call) => of_call(call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => of_call(call.fun.name(), &call.params.args),
        Expr::ScalarSubquery(query) => of_output(&query.subquery, 0),
        Expr::Column(column) => of_inputs(node, column),
        _ => vec![],
    }
}

fn of_inputs(node: &LogicalPlan, column: &Column) -> Vec<ColumnLayout> {
    let of_input =
        |input: &&LogicalPlan| Some(of_output(input, input.schema().maybe_index_of_column(column)?));
    node.inputs().iter().find_map(of_input).unwrap_or_default()
}

/// Traces output column `at` of `node` back to the file columns that it comes from.
fn of_output(node: &LogicalPlan, at: usize) -> Vec<ColumnLayout> {
    match node {
        LogicalPlan::TableScan(scan) => {
            let Ok(table) = source_as_provider(&scan.source) else { return vec![] };
            inferred_columns(&*table)
                .into_iter()
                .filter(|column| column.name == *node.schema().field(at).name())
                .collect()
        }
        LogicalPlan::Projection(projection) => sources(node, &projection.expr[at]),
        LogicalPlan::Aggregate(aggregate)
            if at >= node.schema().fields().len() - aggregate.aggr_expr.len() =>
        {
            sources(node, &aggregate.aggr_expr[at + aggregate.aggr_expr.len() - node.schema().fields().len()])
        }
        LogicalPlan::Window(window)
            if let Some(at) = at.checked_sub(window.input.schema().fields().len()) =>
        {
            sources(node, &window.window_expr[at])
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            node.inputs().into_iter().flat_map(|input| of_output(input, at)).collect()
        }
        _ => of_inputs(node, &Column::from(node.schema().qualified_field(at))),
    }
}
