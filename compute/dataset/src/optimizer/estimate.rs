//! Estimates how many rows a plan yields, from the numbers of rows and the ranges of values that files state.
//!
//! As in System R (Selinger et al., 1979), values are taken to be uniform and independent. A join's key is
//! taken to be the primary key of one side, and a foreign key of the other.

use std::collections::BTreeMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{JoinType, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, LikeExpr, Literal, NotExpr};
use datafusion::physical_expr::{PhysicalExprRef, split_conjunction};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{StatisticsArgs, StatisticsContext};

use super::equi_join::EquiJoin;
use crate::plan::Plan;
use crate::source::file_scan::ReadExec;

/// The share of rows that equal a constant, in a column without a known range.
const EQUAL: f64 = 0.1;
/// The share of rows that match a pattern.
const LIKE: f64 = 0.05;
/// The share of rows that meet a condition of which nothing is known.
const UNKNOWN: f64 = 0.25;

#[derive(Clone)]
pub struct Estimate {
    pub rows: f64,
    pub columns: Vec<Domain>,
}

/// The values of a column in the table from which it comes, before any filter.
#[derive(Clone, Copy)]
pub struct Domain {
    rows: f64,
    /// The least and the greatest value, for integers and dates.
    range: Option<(f64, f64)>,
}

impl Domain {
    fn unknown(rows: f64) -> Self {
        Domain { rows: rows.max(1.0), range: None }
    }

    fn distinct(self) -> f64 {
        self.range.map_or(self.rows, |(least, greatest)| (greatest - least + 1.0).clamp(1.0, self.rows))
    }
}

/// Returns the number of distinct combinations of some columns.
fn combinations(columns: impl Iterator<Item = Domain> + Clone) -> f64 {
    let rows = columns.clone().map(|column| column.rows).fold(1.0, f64::max);
    columns.map(Domain::distinct).product::<f64>().min(rows)
}

/// Returns the share of all pairs of rows in which these pairs of columns are equal.
pub fn join_selectivity(keys: &[(Domain, Domain)]) -> f64 {
    1.0 / combinations(keys.iter().map(|key| key.0)).min(combinations(keys.iter().map(|key| key.1)))
}

/// Returns DataFusion's own estimate.
pub fn stated_rows(plan: &Plan) -> Option<usize> {
    let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()?;
    statistics.num_rows.get_value().copied()
}

/// Returns `None` if the plan reads a table that does not state its number of rows.
pub fn estimate(plan: &Plan) -> Option<Estimate> {
    let mut estimate = if let Some(read) = plan.downcast_ref::<ReadExec>() {
        of_files(read, stated_rows(plan)? as f64)
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let Estimate { rows, columns } = estimate(filter.input())?;
        let rows = rows * selectivity(filter.predicate(), &columns);
        let kept = filter.projection().as_ref().map(|kept| kept.iter().map(|at| columns[*at]).collect());
        Estimate { rows, columns: kept.unwrap_or(columns) }
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let input = estimate(projection.input())?;
        Estimate { columns: projection.expr().iter().map(|it| input.domain(&it.expr)).collect(), ..input }
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let input = estimate(aggregate.input())?;
        let keys = aggregate.group_expr().expr().iter().map(|(key, _)| input.domain(key));
        let groups = combinations(keys.clone());
        let columns = keys.map(|key| Domain { rows: groups, ..key }).collect();
        Estimate { rows: groups.min(input.rows), columns }
    } else if let Some(join) = EquiJoin::of(plan) {
        of_join(&join)?
    } else if let [input] = plan.children()[..]
        && input.schema() == plan.schema()
    {
        estimate(input)?
    } else {
        Estimate { rows: stated_rows(plan)? as f64, columns: vec![] }
    };
    estimate.rows = estimate.rows.min(plan.fetch().map_or(f64::MAX, |rows| rows as f64)).max(1.0);
    estimate.columns.resize(plan.schema().fields().len(), Domain::unknown(estimate.rows));
    Some(estimate)
}

impl Estimate {
    /// Returns the number of distinct values in a column.
    pub fn distinct(&self, at: usize) -> f64 {
        self.columns[at].distinct().min(self.rows)
    }

    fn domain(&self, expression: &PhysicalExprRef) -> Domain {
        column(expression).map_or(Domain::unknown(self.rows), |at| self.columns[at])
    }
}

/// Returns the position of the column that an expression is, if it is one.
pub fn column(expression: &PhysicalExprRef) -> Option<usize> {
    expression.downcast_ref::<Column>().map(Column::index)
}

fn of_files(read: &ReadExec, rows: f64) -> Estimate {
    let domain = |at: &usize| {
        let range = read.layout().columns[*at].range;
        Domain {
            range: range.map(|(least, greatest)| (least as f64, greatest as f64)),
            ..Domain::unknown(rows)
        }
    };
    Estimate { rows, columns: read.projection().iter().map(domain).collect() }
}

fn number(value: &ScalarValue) -> Option<f64> {
    let is_whole = value.data_type().is_integer() || value.data_type() == DataType::Date32;
    match is_whole.then(|| value.cast_to(&DataType::Int64))? {
        Ok(ScalarValue::Int64(number)) => number.map(|number| number as f64),
        _ => None,
    }
}

fn of_join(join: &EquiJoin) -> Option<Estimate> {
    let left = estimate(&join.left)?;
    let right = estimate(&join.right)?;
    let keys = Vec::from_iter(join.on.iter().map(|key| (left.domain(&key.0), right.domain(&key.1))));
    let filtered = if join.filter.is_some() { UNKNOWN } else { 1.0 };
    let pairs = left.rows * right.rows * join_selectivity(&keys) * filtered;
    let both = |rows| Estimate { rows, columns: [&left.columns[..], &right.columns].concat() };
    Some(match join.join_type {
        JoinType::Inner => both(pairs),
        JoinType::Left => both(pairs.max(left.rows)),
        JoinType::Right => both(pairs.max(right.rows)),
        JoinType::Full => both(pairs.max(left.rows).max(right.rows)),
        JoinType::LeftSemi => Estimate { rows: pairs.min(left.rows), ..left },
        JoinType::RightSemi => Estimate { rows: pairs.min(right.rows), ..right },
        JoinType::LeftAnti | JoinType::LeftMark => left,
        JoinType::RightAnti | JoinType::RightMark => right,
    })
}

/// Returns the share of rows that meet a condition.
pub fn selectivity(condition: &PhysicalExprRef, columns: &[Domain]) -> f64 {
    // The two bounds of a range are not independent, so the range is narrowed first.
    let mut ranges = BTreeMap::new();
    let mut share = 1.0;
    for term in split_conjunction(condition) {
        match bound(term) {
            Some((at, (from, to))) if let Some(all) = columns[at].range => {
                let (_, left) = ranges.entry(at).or_insert((all, all));
                *left = (left.0.max(from), left.1.min(to));
            }
            _ => share *= term_selectivity(term, columns),
        }
    }
    let width = |(least, greatest): (f64, f64)| (greatest - least + 1.0).max(1.0);
    share * ranges.into_values().map(|(all, left)| width(left) / width(all)).product::<f64>()
}

/// Returns the column and the range to which a comparison with a constant confines it.
fn bound(term: &PhysicalExprRef) -> Option<(usize, (f64, f64))> {
    let comparison = term.downcast_ref::<BinaryExpr>()?;
    let value = number(comparison.right().downcast_ref::<Literal>()?.value())?;
    let range = match comparison.op() {
        Operator::Lt => (f64::MIN, value - 1.0),
        Operator::LtEq => (f64::MIN, value),
        Operator::Eq => (value, value),
        Operator::GtEq => (value, f64::MAX),
        Operator::Gt => (value + 1.0, f64::MAX),
        _ => return None,
    };
    Some((column(comparison.left())?, range))
}

fn term_selectivity(term: &PhysicalExprRef, columns: &[Domain]) -> f64 {
    let negated = |is_negated: bool, share: f64| if is_negated { (1.0 - share).max(EQUAL) } else { share };
    if let Some(list) = term.downcast_ref::<InListExpr>() {
        let domain = column(list.expr()).map(|at| columns[at]).filter(|domain| domain.range.is_some());
        let each = domain.map_or(EQUAL, |domain| 1.0 / domain.distinct());
        negated(list.negated(), (list.list().len() as f64 * each).min(1.0))
    } else if let Some(like) = term.downcast_ref::<LikeExpr>() {
        negated(like.negated(), LIKE)
    } else if let Some(not) = term.downcast_ref::<NotExpr>() {
        negated(true, selectivity(not.arg(), columns))
    } else if let Some(binary) = term.downcast_ref::<BinaryExpr>() {
        match binary.op() {
            Operator::Or => {
                (selectivity(binary.left(), columns) + selectivity(binary.right(), columns)).min(1.0)
            }
            Operator::Eq => EQUAL,
            Operator::NotEq => 1.0 - EQUAL,
            _ if column(binary.left()).is_some() && column(binary.right()).is_some() => 0.5,
            _ => UNKNOWN,
        }
    } else {
        UNKNOWN
    }
}
