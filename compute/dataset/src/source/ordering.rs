//! Refuses a query that orders or compares a column which holds numbers or times, but whose type was inferred
//! as text. That happens if some of the column's values are of another type. Text has a different order:
//! "9.5" is greater than "100". A column that an option makes text is compared as text.
//!
//! The times of JSON stay text if all have one form. Beside a time of another form, both become timestamps.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Distinct, Expr, LogicalPlan, Operator, cast};
use datafusion::optimizer::AnalyzerRule;
use quorate_reader::{ColumnLayout, TimeForm, Use, check_stored, check_use, remedy, why_type};

use crate::error::unreadable;
use crate::source::explain::inferred_columns;
use crate::source::memory_table::MemoryTable;

/// The SQL functions whose result depends on the sort order of their arguments.
const ORDERING: [&str; 4] = ["min", "max", "least", "greatest"];

/// The other functions whose result is a value of their arguments.
const PASSING: [&str; 9] =
    ["nullif", "coalesce", "nvl", "btrim", "lag", "lead", "first_value", "last_value", "nth_value"];

#[derive(Debug)]
pub struct OrderedText;

/// Returns true if CAST takes `text` for a date.
pub fn is_iso_date(text: &str) -> bool {
    ScalarValue::from(text).cast_to(&DataType::Date32).is_ok()
}

impl AnalyzerRule for OrderedText {
    fn name(&self) -> &str {
        "ordered_text"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let of_node = |node: LogicalPlan| {
            let names = NamePreserver::new(&node);
            let rewritten = node.clone().map_expressions(|expression| {
                let name = names.save(&expression);
                let rewritten = expression.transform_up(|part| as_timestamps(&node, part))?;
                Ok(rewritten.update_data(|expression| name.restore(expression)))
            })?;
            check_node(&rewritten.data)?;
            Ok(rewritten)
        };
        plan.transform_up_with_subqueries(of_node).data()
    }
}

fn check_node(node: &LogicalPlan) -> Result<()> {
    let check_all =
        |how, operands: &[&Expr]| check(how, operands.iter().flat_map(|it| sources(node, it)).collect());
    match node {
        LogicalPlan::Sort(sort) => {
            sort.expr.iter().try_for_each(|key| check_all(Use::Order, &[&key.expr]))?
        }
        LogicalPlan::Join(join) => {
            join.on.iter().try_for_each(|(left, right)| check_all(Use::Match, &[left, right]))?
        }
        LogicalPlan::Distinct(Distinct::On(on)) => {
            on.sort_expr.iter().flatten().try_for_each(|key| check_all(Use::Order, &[&key.expr]))?
        }
        _ => {}
    }
    for_each_part(node, |part| {
        for (how, operands) in uses(part) {
            operands.iter().try_for_each(|operand| check_not_numbers(node, operand))?;
            check_all(how, &operands)?;
        }
        check_subquery(node, part)
    })
}

fn for_each_part(node: &LogicalPlan, mut each: impl FnMut(&Expr) -> Result<()>) -> Result<()> {
    node.apply_expressions(|all| all.apply(|part| each(part).map(|()| TreeNodeRecursion::Continue))).map(drop)
}

/// Checks what a subquery does with the columns of `outer`, and the match of `x IN (SELECT …)`.
fn check_subquery(outer: &LogicalPlan, expression: &Expr) -> Result<()> {
    let query = match expression {
        Expr::Exists(exists) => &exists.subquery,
        Expr::InSubquery(within) => {
            let columns = [sources(outer, &within.expr), of_output(&within.subquery.subquery, 0)].concat();
            check(Use::Match, columns)?;
            &within.subquery
        }
        Expr::ScalarSubquery(query) => query,
        _ => return Ok(()),
    };
    let of_node = |node: &LogicalPlan| {
        let of_operand = |operand: &Expr| match operand {
            Expr::OuterReferenceColumn(_, column) => of_inputs(outer, column),
            other => sources(node, other),
        };
        for_each_part(node, |part| {
            uses(part).into_iter().try_for_each(|(how, operands)| {
                check(how, operands.into_iter().flat_map(of_operand).collect())
            })
        })?;
        Ok(TreeNodeRecursion::Continue)
    };
    query.subquery.apply(of_node).map(drop)
}

fn check(how: Use, columns: Vec<ColumnLayout>) -> Result<()> {
    check_use(how, &columns).map_err(unreadable)
}

/// Marks a session whose answers are stored with their types. It is an extension of its configuration.
pub struct StoresTypes;

/// Fails if a plan's answer has text that may not be ordered, and is to be stored with that type.
pub fn check_stored_types(plan: &LogicalPlan) -> Result<()> {
    let mut columns = (0..plan.schema().fields().len()).flat_map(|at| of_output(plan, at));
    columns.try_for_each(|column| check_stored(&column)).map_err(unreadable)
}

/// Fails if versions are compared as numbers, as DataFusion does for `version = 1.10`. It also fails for
/// fractions that are compared as integers, since the error of that cast would not say why they are text.
fn check_not_numbers(node: &LogicalPlan, operand: &Expr) -> Result<()> {
    let Expr::Cast(cast) = operand else { return Ok(()) };
    let to = cast.field.data_type();
    let is_wrong = |column: &&ColumnLayout| {
        to.is_numeric() && column.has_versions()
            || to.is_integer() && column.has_numbers_as_text && column.spellings.has_numbers
    };
    let columns = sources(node, &cast.expr);
    let Some(column) = columns.iter().find(is_wrong) else { return Ok(()) };
    Err(unreadable(format!("{}, so it is not compared with numbers. {}", why_type(column), remedy(column))))
}

fn without_cast(expression: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expression { &cast.expr } else { expression }
}

/// Returns the text of a string literal.
fn text_of(expression: &Expr) -> Option<&str> {
    without_cast(expression).as_literal()?.try_as_str()?
}

fn operands(expression: &Expr) -> Vec<&Expr> {
    let mut operands = vec![];
    let _ = expression.apply_children(|operand| {
        operands.push(operand);
        Ok(TreeNodeRecursion::Continue)
    });
    operands
}

/// Returns how an expression compares its operands, if it is a comparison.
fn comparison(expression: &Expr) -> Option<Use> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expression {
        Expr::BinaryExpr(BinaryExpr { op: Lt | LtEq | Gt | GtEq, .. }) | Expr::Between(_) => Some(Use::Order),
        Expr::BinaryExpr(BinaryExpr { op: Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom, .. })
        | Expr::InList(_) => {
            let is_variable = |it: &&Expr| it.any_column_refs() || it.contains_outer();
            let variables = operands(expression).into_iter().filter(is_variable).count();
            Some(if variables > 1 { Use::Match } else { Use::Select })
        }
        _ => None,
    }
}

/// Returns the groups of operands that an expression orders or compares.
fn uses(expression: &Expr) -> Vec<(Use, Vec<&Expr>)> {
    let (name, arguments, keys) = match expression {
        Expr::ScalarFunction(call) => (call.name(), &call.args[..], &[][..]),
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args[..], &call.params.order_by[..]),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args[..], &call.params.order_by[..]),
        _ => ("", &[][..], &[][..]),
    };
    let mut uses = Vec::from_iter(keys.iter().map(|key| (Use::Order, vec![&key.expr])));
    uses.extend(ORDERING.contains(&name).then(|| (Use::Order, arguments.iter().collect())));
    let operands = operands(expression);
    uses.extend(comparison(expression).map(|how| (how, operands.clone())));
    if operands.iter().any(|operand| text_of(operand).is_some_and(is_iso_date)) {
        uses.push((Use::Date, operands));
    }
    uses
}

/// Casts the operands of a comparison to timestamps, if one has times of JSON, and another is written in
/// another way. A word, or a beginning such as '2026-01', is compared as text.
fn as_timestamps(node: &LogicalPlan, expression: Expr) -> Result<Transformed<Expr>> {
    let operands = if comparison(&expression).is_some() { operands(&expression) } else { vec![] };
    let columns = operands.iter().flat_map(|operand| sources(node, operand));
    let forms = Vec::from_iter(columns.filter_map(|column| column.time_form()));
    let Some(form) = forms.first().copied() else { return Ok(Transformed::no(expression)) };
    let is_time = |text: &&str| {
        let is_beginning =
            text.len() <= "2026-01-".len() && text.bytes().take(4).all(|it| it.is_ascii_digit());
        text.contains(|it: char| it.is_ascii_digit()) && !is_beginning
    };
    let literals = operands.iter().filter_map(|operand| text_of(operand)).filter(is_time).map(TimeForm::of);
    if forms.iter().copied().map(Some).chain(literals).all(|other| other == Some(form)) {
        return Ok(Transformed::no(expression));
    }
    expression.map_children(|operand| Ok(Transformed::yes(cast(operand, form.data_type()))))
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
        Expr::Cast(cast) if cast.field.data_type().is_string() => sources(node, &cast.expr),
        Expr::ScalarFunction(call)
            if let ("get_field", [object, path @ ..]) = (call.name(), &call.args[..]) =>
        {
            let field = |column: ColumnLayout, name: &Expr| {
                let name = format!("{}.{}", column.name, text_of(name)?);
                column.fields.into_iter().find(|field| field.name == name)
            };
            sources(node, object)
                .into_iter()
                .filter_map(|column| path.iter().try_fold(column, field))
                .collect()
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
pub fn of_output(node: &LogicalPlan, at: usize) -> Vec<ColumnLayout> {
    match node {
        LogicalPlan::TableScan(scan) => {
            let Ok(table) = source_as_provider(&scan.source) else { return vec![] };
            if let Some(table) = table.downcast_ref::<MemoryTable>() {
                return table.sources.get(node.schema().field(at).name()).cloned().unwrap_or_default();
            }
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
