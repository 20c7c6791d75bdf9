//! Chooses the algorithm of a join on equal keys, and the side that it holds in memory.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExprRef;
use datafusion::physical_expr::expressions::cast;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{
    HashJoinExec, HashJoinExecBuilder, JoinOn, PartitionMode, SortMergeJoinExec,
};
use datafusion::physical_plan::projection::ProjectionExec;

use super::estimate::stated_rows;
use crate::plan::{Plan, columns};

/// The largest estimated hash table that a cluster builds in every task.
const MAX_BROADCAST_BYTES: f64 = (128 << 20) as f64;

/// A hash table of this many rows is built so quickly that more threads would not help.
const FEW_ROWS: f64 = 100_000.0;

#[derive(Clone, Copy)]
pub enum Algorithms {
    /// Hash joins in one process. They fail if their table exceeds the memory limit.
    Hash {
        partitions: usize,
    },
    /// Ballista would turn a partitioned hash join around, although the plan may rely on its order of rows.
    BroadcastOrSortMerge,
    SortMerge,
}

/// A hash join or a sort-merge join.
pub struct EquiJoin {
    pub left: Plan,
    pub right: Plan,
    pub on: JoinOn,
    pub filter: Option<JoinFilter>,
    pub join_type: JoinType,
    pub null_equality: NullEquality,
}

impl EquiJoin {
    /// Returns `None` for other nodes, and for `NOT IN`, which only one kind of hash join implements.
    pub fn of(plan: &Plan) -> Option<Self> {
        macro_rules! copy {
            ($join:ident) => {
                EquiJoin {
                    left: $join.left.clone(),
                    right: $join.right.clone(),
                    on: $join.on.clone(),
                    filter: $join.filter.clone(),
                    join_type: $join.join_type,
                    null_equality: $join.null_equality,
                }
            };
        }
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            return (!join.null_aware && !join.contains_projection() && plan.fetch().is_none())
                .then(|| copy!(join));
        }
        plan.downcast_ref::<SortMergeJoinExec>().map(|join| copy!(join))
    }

    /// Plans the join for inputs with these estimated numbers of rows. Its columns keep their order.
    pub fn plan(mut self, algorithms: Algorithms, left_rows: f64, right_rows: f64) -> Result<Plan> {
        let left = Side { plan: &self.left, rows: left_rows };
        let right = Side { plan: &self.right, rows: right_rows };
        let swaps = right.bytes() < left.bytes() && self.join_type.supports_swap();
        let (build, probe) = if swaps { (right, left) } else { (left, right) };
        let join_type = if swaps { self.join_type.swap() } else { self.join_type };
        let mode = match algorithms {
            // One thread builds a shared table while the others wait, but neither side is shuffled.
            Algorithms::Hash { partitions }
                if build.rows * (partitions as f64 - 2.0) <= probe.rows || build.rows <= FEW_ROWS =>
            {
                PartitionMode::CollectLeft
            }
            Algorithms::Hash { .. } => PartitionMode::Partitioned,
            Algorithms::BroadcastOrSortMerge if build.can_be_broadcast(join_type) => {
                PartitionMode::CollectLeft
            }
            Algorithms::BroadcastOrSortMerge | Algorithms::SortMerge => return self.sort_merge(),
        };
        let build = if swaps { &mut self.right } else { &mut self.left };
        *build = with_compact_text(build.clone())?;
        let join = HashJoinExecBuilder::new(self.left, self.right, self.on, self.join_type)
            .with_filter(self.filter)
            .with_null_equality(self.null_equality)
            .with_partition_mode(mode)
            .build()?;
        if swaps { join.swap_inputs(mode) } else { Ok(Arc::new(join)) }
    }

    pub fn sort_merge(self) -> Result<Plan> {
        let EquiJoin { left, right, on, filter, join_type, null_equality } = self;
        let order = vec![SortOptions::default(); on.len()];
        Ok(Arc::new(SortMergeJoinExec::try_new(left, right, on, filter, join_type, order, null_equality)?))
    }
}

/// Copies the text of each batch into one buffer. A view of text lists all buffers from which it may come,
/// and a hash table concatenates those lists, so they would grow by the number of batches with every join.
fn with_compact_text(plan: Plan) -> Result<Plan> {
    let schema = plan.schema();
    if !schema.fields().iter().any(|field| *field.data_type() == DataType::Utf8View) {
        return Ok(plan);
    }
    let compact = |(column, field): (PhysicalExprRef, &FieldRef)| {
        let column = match field.data_type() {
            DataType::Utf8View => {
                cast(cast(column, &schema, DataType::LargeUtf8)?, &schema, DataType::Utf8View)?
            }
            _ => column,
        };
        Ok((column, field.name().clone()))
    };
    let columns = columns(&schema, 0..schema.fields().len()).into_iter().zip(schema.fields()).map(compact);
    Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, plan)?))
}

struct Side<'a> {
    plan: &'a Plan,
    rows: f64,
}

impl Side<'_> {
    /// Estimates the size of a hash table of these rows.
    fn bytes(&self) -> f64 {
        const ENTRY_BYTES: usize = 40;
        const TEXT_BYTES: usize = 32;
        let schema = self.plan.schema();
        let widths = schema.fields().iter().map(|field| field.data_type().primitive_width());
        self.rows * (ENTRY_BYTES + widths.map(|width| width.unwrap_or(TEXT_BYTES)).sum::<usize>()) as f64
    }

    /// No task knows which rows of its copy the others have matched, so the join must not yield rows on
    /// behalf of this side. Ballista shuffles instead unless DataFusion, too, expects some rows.
    fn can_be_broadcast(&self, join_type: JoinType) -> bool {
        matches!(join_type, JoinType::Inner | JoinType::Right | JoinType::RightSemi | JoinType::RightAnti)
            && self.bytes() <= MAX_BROADCAST_BYTES
            && stated_rows(self.plan).is_some_and(|rows| rows > 0)
    }
}
