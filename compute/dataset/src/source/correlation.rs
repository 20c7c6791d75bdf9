//! Moves a subquery's conditions on the outer query to its top, or refuses the subquery.
//!
//! DataFusion turns these conditions into a join. It moves them there whatever lies in between, which changes
//! the input of windows, limits, totals and outer joins. It also confuses columns of the same name. So it
//! gets only subqueries with one such filter, directly below the select list or the total. The conditions
//! reach that filter with *keys*: added columns with unique names, which hold their inner operands.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    Distinct, Expr, FetchType, Filter, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Subquery, ident, lit,
};

use crate::error::unreadable;
use crate::source::conditions::{conjuncts, equality, is_constant_subquery, is_subquery};
use crate::source::single_row::{SingleRow, is_total, keeps_first_row};

const BELOW_AGGREGATE: &str = "below an aggregate, a window function or DISTINCT, except by `inner = outer`";
const BELOW_TOTAL: &str = "below grouping sets, or below a nested total";

/// What the query above a plan depends on.
#[derive(Clone, Copy, PartialEq)]
enum Need {
    AnyRow,
    DistinctRows,
    AllRows,
}

impl Need {
    /// Returns what the inputs of `plan` must keep so that `plan` meets this need.
    fn of_inputs(self, plan: &LogicalPlan) -> Need {
        use LogicalPlan::{Aggregate, Filter, Join, Unnest, Window};
        match plan {
            Filter(_) | Join(_) | Unnest(_) if self == Need::AnyRow => Need::DistinctRows,
            Aggregate(it) if !it.aggr_expr.is_empty() => Need::AllRows,
            Window(_) => Need::AllRows,
            _ => self,
        }
    }
}

/// The conditions that have been taken out of a plan.
#[derive(Default)]
struct Pulled {
    conditions: Vec<Expr>,
    keys: Vec<Expr>,
    /// Unless this is set, the rows for one outer row all have the same keys, and can be grouped by them.
    has_inequality: bool,
}

impl Pulled {
    /// Applies the conditions to `rows`, and leaves the columns of `original`.
    fn filter(self, rows: LogicalPlan, original: &LogicalPlan) -> Result<LogicalPlan> {
        let Some(condition) = conjunction(self.conditions) else { return Ok(rows) };
        LogicalPlanBuilder::from(rows).filter(condition)?.project(columns(original))?.build()
    }
}

/// Prepares the subqueries of one statement.
#[derive(Default)]
pub struct Correlations {
    keys: Cell<usize>,
}

impl Correlations {
    /// Prepares the subquery of an expression, if it has one.
    pub fn prepare(&self, mut expression: Expr) -> Result<Expr> {
        match &mut expression {
            Expr::Exists(Exists { subquery, .. }) => self.simplify(subquery, Need::AnyRow)?,
            Expr::InSubquery(InSubquery { subquery, .. }) => {
                self.simplify(subquery, Need::DistinctRows)?;
                // DataFusion would select a column without a table's name twice.
                let selected = subquery.subquery.head_output_expr()?;
                if matches!(selected, Some(Expr::Column(column)) if column.relation.is_none()) {
                    subquery.subquery = self.renamed((*subquery.subquery).clone())?;
                }
            }
            Expr::ScalarSubquery(subquery) => self.simplify(subquery, Need::AllRows)?,
            // `ANY` and `ALL` move their left operand into the subquery, where its names may be taken.
            Expr::SetComparison(SetComparison { subquery, .. }) => {
                subquery.subquery = self.renamed(self.hoist(&subquery.subquery, Need::DistinctRows)?)?;
            }
            _ => {}
        }
        Ok(expression)
    }

    /// Prepares the right side of a join, if that is a lateral subquery.
    pub fn prepare_lateral(&self, plan: LogicalPlan, join: JoinType) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::SubqueryAlias(_) => plan.map_children(|input| self.prepare_lateral(input, join)),
            LogicalPlan::Subquery(mut subquery) => {
                // DataFusion gives nulls instead of constants, and instead of a row that `HAVING` removes.
                let is_right = |row: SingleRow| {
                    row.is_plain(&subquery)
                        || join == JoinType::Left && row.selects_aggregates() && is_simple(&subquery.subquery)
                };
                if !SingleRow::of(&subquery.subquery)?.is_none_or(is_right) {
                    return Err(refusal("in a lateral total that has more than a list of aggregates"));
                }
                self.simplify(&mut subquery, Need::AllRows)?;
                Ok(Transformed::yes(LogicalPlan::Subquery(subquery)))
            }
            _ => Ok(Transformed::no(plan)),
        }
    }

    fn next_name(&self) -> String {
        format!("__key_{}", self.keys.replace(self.keys.get() + 1))
    }

    fn renamed(&self, plan: LogicalPlan) -> Result<Arc<LogicalPlan>> {
        let selected = columns(&plan).into_iter().map(|column| column.alias(self.next_name()));
        LogicalPlanBuilder::from(plan).project(selected)?.build().map(Arc::new)
    }

    fn simplify(&self, subquery: &mut Subquery, need: Need) -> Result<()> {
        if !is_simple(&subquery.subquery) {
            subquery.subquery = Arc::new(self.hoist(&subquery.subquery, need)?);
        }
        Ok(())
    }

    /// Returns a plan with the same rows, and at most one filter that refers to the outer query.
    fn hoist(&self, plan: &LogicalPlan, need: Need) -> Result<LogicalPlan> {
        if SingleRow::of(&Arc::new(plan.clone()))?.is_none() {
            let (rows, pulled) = self.pull(plan, need)?;
            return pulled.filter(rows, plan);
        }
        let of_input = |input: LogicalPlan| {
            if !is_total(plan) {
                return self.hoist(&input, need);
            }
            match self.pull(&input, Need::AllRows)? {
                (_, Pulled { has_inequality: true, .. }) => Err(refusal(BELOW_AGGREGATE)),
                (rows, pulled) => pulled.filter(rows, &input),
            }
        };
        plan.clone().map_children(|input| of_input(input).map(Transformed::yes)).data()
    }

    /// Returns a plan without its conditions on the outer query, and with their keys.
    fn pull(&self, plan: &LogicalPlan, need: Need) -> Result<(LogicalPlan, Pulled)> {
        if !is_correlated(plan) {
            return Ok((plan.clone(), Pulled::default()));
        }
        let need_of_inputs = need.of_inputs(plan);
        let mut pulled = Pulled::default();
        let pull_input = |input: LogicalPlan| {
            let (input, more) = self.pull(&input, need_of_inputs)?;
            pulled.conditions.extend(more.conditions);
            pulled.keys.extend(more.keys);
            pulled.has_inequality |= more.has_inequality;
            Ok(Transformed::yes(input))
        };
        if let LogicalPlan::Join(join) = plan {
            check_join(join)?;
        }
        let with_keys = |expressions: Vec<Expr>, pulled: &Pulled| [expressions, pulled.keys.clone()].concat();
        let rows = match plan.clone().map_children(pull_input).data()? {
            LogicalPlan::Filter(filter) => self.pull_from_filter(filter, &mut pulled)?,
            rows if pulled.conditions.is_empty() => rows,
            LogicalPlan::Projection(it) => {
                LogicalPlanBuilder::from(it.input).project(with_keys(it.expr, &pulled))?.build()?
            }
            rows if is_total(&rows) => return Err(refusal(BELOW_TOTAL)),
            LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_)
                if pulled.has_inequality && need_of_inputs == Need::AllRows =>
            {
                return Err(refusal(BELOW_AGGREGATE));
            }
            LogicalPlan::Aggregate(it) => {
                let groups = with_keys(it.group_expr, &pulled);
                LogicalPlanBuilder::from(it.input).aggregate(groups, it.aggr_expr)?.build()?
            }
            LogicalPlan::Window(it) => {
                let functions =
                    it.window_expr.into_iter().map(|function| partitioned(function, &pulled.keys));
                LogicalPlanBuilder::from(it.input).window(functions)?.build()?
            }
            LogicalPlan::Limit(it) if need == Need::AnyRow && keeps_first_row(&it) => {
                Arc::unwrap_or_clone(it.input)
            }
            LogicalPlan::Limit(it) if matches!(it.get_fetch_type()?, FetchType::Literal(Some(0))) => {
                LogicalPlan::Limit(it)
            }
            rows @ (LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Distinct(Distinct::All(_))
            | LogicalPlan::Sort(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::Unnest(_)) => rows.recompute_schema()?,
            LogicalPlan::Limit(_) => return Err(refusal("below LIMIT or OFFSET")),
            _ => return Err(refusal("below UNION, DISTINCT ON or a recursion")),
        };
        Ok((rows, pulled))
    }

    fn pull_from_filter(&self, filter: Filter, pulled: &mut Pulled) -> Result<LogicalPlan> {
        let (correlated, local): (Vec<_>, Vec<_>) =
            conjuncts(&filter.predicate).into_iter().partition(Expr::contains_outer);
        let mut selected = columns(&filter.input);
        let mut key_for = |operand: Expr| {
            let name = self.next_name();
            selected.push(operand.alias(&name));
            pulled.keys.push(ident(&name));
            ident(name)
        };
        for condition in correlated {
            if condition.exists(|part| Ok(is_subquery(part) && !is_constant_subquery(part)))? {
                return Err(refusal("in a condition with another subquery"));
            }
            pulled.conditions.push(match equality(&condition, filter.input.schema()) {
                Some((inner, outer)) => key_for(inner).eq(outer.clone()),
                None if !condition.any_column_refs() => key_for(lit(true)).eq(condition),
                None => {
                    pulled.has_inequality = true;
                    let of_part = |part| match part {
                        Expr::Column(_) => Ok(Transformed::yes(key_for(part))),
                        _ => Ok(Transformed::no(part)),
                    };
                    condition.transform_up(of_part).data()?
                }
            });
        }
        // The other conditions come first, because they may exclude rows for which an operand fails.
        let rows =
            conjunction(local).into_iter().try_fold(filter.input.into(), LogicalPlanBuilder::filter)?;
        rows.project(selected)?.build()
    }
}

fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// Adds keys to the `PARTITION BY` of a window function, which keeps its name.
fn partitioned(function: Expr, keys: &[Expr]) -> Expr {
    let name = function.schema_name().to_string();
    let mut function = function.unalias();
    if let Expr::WindowFunction(call) = &mut function {
        call.params.partition_by.extend_from_slice(keys);
    }
    function.alias(name)
}

fn refusal(place: &str) -> DataFusionError {
    unreadable(format!(
        "a subquery cannot refer to the outer query {place}: move that condition further out, or use a join"
    ))
}

/// Returns true if a plan refers to the query around it. A lateral subquery refers to its own join.
fn is_correlated(plan: &LogicalPlan) -> bool {
    !matches!(plan, LogicalPlan::Subquery(_))
        && (plan.contains_outer_reference() || plan.inputs().into_iter().any(is_correlated))
}

/// Returns true if a subquery needs no keys. It is one `SELECT`, only its `WHERE` refers to the outer query,
/// and the columns involved have unique names.
fn is_simple(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(projection) = plan else { return false };
    let below_having = match &*projection.input {
        LogicalPlan::Filter(having) if !having.predicate.contains_outer() => &having.input,
        _ => &projection.input,
    };
    let (input, groups) = match &**below_having {
        LogicalPlan::Aggregate(it) => (&it.input, Some(&it.group_expr)),
        _ => (&projection.input, None),
    };
    let LogicalPlan::Filter(filter) = &**input else { return false };
    let conditions =
        Vec::from_iter(split_conjunction(&filter.predicate).into_iter().filter(|it| it.contains_outer()));
    let can_be_grouped = |groups: &Vec<Expr>| {
        // DataFusion would find equalities in other conditions, too, and group by their uncast operands.
        let is_key = |condition: &&Expr| {
            equality(condition, filter.input.schema()).is_some_and(|(inner, _)| inner.try_as_col().is_some())
        };
        conditions.iter().all(is_key) && groups.iter().all(|it| it.try_as_col().is_some())
    };
    let selected = plan.schema().columns();
    let mut by_name = BTreeMap::new();
    let involved = conditions.iter().copied().chain(groups.into_iter().flatten());
    let mut named = involved.flat_map(Expr::column_refs).chain(&selected);
    !is_correlated(&filter.input)
        && groups.is_none_or(can_be_grouped)
        && named.all(|column| *by_name.entry(&column.name).or_insert(column) == column)
}

fn check_join(join: &Join) -> Result<()> {
    let [left, right] = [&join.left, &join.right].map(|side| is_correlated(side));
    let has_condition = join.filter.as_ref().is_some_and(Expr::contains_outer);
    let is_blocked = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => right || has_condition,
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti => left || has_condition,
        _ => true,
    };
    match is_blocked {
        true => {
            Err(refusal("in the condition or optional side of an outer join, or after EXCEPT or INTERSECT"))
        }
        false => Ok(()),
    }
}
