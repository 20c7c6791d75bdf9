//! Computes only the groups that a join can match, as magic sets do (Mumick et al., 1990).
//!
//! DataFusion turns a correlated subquery with an aggregate into a join with the aggregates of all groups. If
//! the join's keys come from a table of which a filter leaves few rows, that table is read a second time, for
//! a semi join below the aggregation.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExecBuilder, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;

use super::equi_join::EquiJoin;
use super::estimate::{column, estimate};
use crate::plan::{Plan, columns};
use crate::source::file_scan::ReadExec;

/// The semi join is added only if it is expected to leave at most this share of the groups.
const MAX_SHARE: f64 = 0.2;

/// A column of a filtered table that has all values of a join's key.
struct Keys {
    table: Plan,
    at: usize,
    rows: f64,
}

pub fn reduce_groups(plan: Plan) -> Result<Transformed<Plan>> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
    let Some(join) = EquiJoin::of(&plan).filter(|it| it.null_equality == NullEquality::NullEqualsNothing)
    else {
        return Ok(Transformed::no(plan));
    };
    let mut sides = [join.left, join.right];
    // Whether the rows of each side that match nothing are of no consequence.
    let may_shrink = [
        matches!(join.join_type, Inner | LeftSemi | Right | RightSemi | RightAnti | RightMark),
        matches!(join.join_type, Inner | RightSemi | Left | LeftSemi | LeftAnti | LeftMark),
    ];
    for key in join.on.iter().filter_map(|key| Some([column(&key.0)?, column(&key.1)?])) {
        for (side, other) in [(0, 1), (1, 0)] {
            if may_shrink[side]
                && let Some(keys) = origin(&sides[other], key[other])
                && let Some(reduced) = below_aggregation(&sides[side], key[side], &keys)?
            {
                sides[side] = reduced;
                return replace_children_if_necessary(plan, sides.into()).map(Transformed::yes);
            }
        }
    }
    Ok(Transformed::no(plan))
}

/// Returns the input column that a filter or a projection passes on as its column `at`.
fn passed_on(plan: &Plan, at: usize) -> Option<(&Plan, usize)> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return Some((projection.input(), column(&projection.expr()[at].expr)?));
    }
    let filter = plan.downcast_ref::<FilterExec>().filter(|_| plan.fetch().is_none())?;
    Some((filter.input(), filter.projection().as_ref().map_or(at, |kept| kept[at])))
}

/// Returns the smallest filtered table that has all values of a column, except for nulls.
fn origin(plan: &Plan, at: usize) -> Option<Keys> {
    if let Some(filter) = plan.downcast_ref::<FilterExec>()
        && filter.input().is::<ReadExec>()
        && plan.fetch().is_none()
        && !is_volatile(filter.predicate())
    {
        return Some(Keys { table: plan.clone(), at, rows: estimate(plan)?.rows });
    }
    if let Some((input, at)) = passed_on(plan, at) {
        return origin(input, at);
    }
    let join = EquiJoin::of(plan)?;
    let left_width = join.left.schema().fields().len();
    let (side, at) = match join.join_type {
        JoinType::Inner if at >= left_width => (1, at - left_width),
        JoinType::Inner | JoinType::LeftSemi => (0, at),
        JoinType::RightSemi => (1, at),
        _ => return None,
    };
    let sides = [&join.left, &join.right];
    let keys = join.on.iter().map(|key| [column(&key.0), column(&key.1)]);
    let equal =
        keys.filter(|key| key[side] == Some(at)).find_map(|key| origin(sides[1 - side], key[1 - side]?));
    origin(sides[side], at).into_iter().chain(equal).min_by(|one, other| one.rows.total_cmp(&other.rows))
}

/// Returns `plan` with a semi join below the aggregation of which its column `at` is a key.
fn below_aggregation(plan: &Plan, at: usize, keys: &Keys) -> Result<Option<Plan>> {
    let input = if let Some((input, at)) = passed_on(plan, at) {
        below_aggregation(input, at, keys)?
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && !aggregate.group_expr().has_grouping_set()
        && aggregate.limit_options().is_none()
        && let Some(at) = aggregate.group_expr().expr().get(at).and_then(|(key, _)| column(key))
    {
        match aggregate.mode() {
            AggregateMode::Final | AggregateMode::FinalPartitioned => {
                below_aggregation(aggregate.input(), at, keys)?
            }
            _ => semi_join(aggregate.input(), at, keys)?,
        }
    } else {
        None
    };
    input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
}

fn semi_join(rows: &Plan, at: usize, keys: &Keys) -> Result<Option<Plan>> {
    let is_same_type = keys.table.schema().field(keys.at).data_type() == rows.schema().field(at).data_type();
    if !is_same_type || !estimate(rows).is_some_and(|all| keys.rows <= all.distinct(at) * MAX_SHARE) {
        return Ok(None);
    }
    let key = |plan: &Plan, at: usize| columns(&plan.schema(), at..at + 1).into_iter();
    let on = key(&keys.table, keys.at).zip(key(rows, at)).collect();
    let join = HashJoinExecBuilder::new(keys.table.clone(), rows.clone(), on, JoinType::RightSemi);
    join.with_partition_mode(PartitionMode::Partitioned).build_exec().map(Some)
}
