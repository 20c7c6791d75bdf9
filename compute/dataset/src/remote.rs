//! Runs a query plan in this process, or on a cluster if the plan's `Context` has one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{collect_partitioned, replace_children_if_necessary};
use datafusion::prelude::SessionConfig;
use futures::future::BoxFuture;

use crate::error::{Error, SchemaMismatch};
use crate::exec::{Setting, StageExec, counters};
use crate::hidden::DatasetExec;
use crate::plan::Plan;
use crate::source::inputs::Inputs;

/// A cluster that runs the query plans of a `Context`.
pub trait Cluster: Send + Sync {
    /// Runs a plan to its end.
    fn run(&self, plan: Plan) -> BoxFuture<'static, Result<Output>>;

    /// Returns a folder that all machines can access, for data that one action stores for later actions.
    fn folder(&self) -> PathBuf;

    /// Adapts the configuration with which plans are made.
    fn configure(&self, config: SessionConfig) -> SessionConfig;
}

pub struct Output {
    /// The batches of each partition, in order.
    pub partitions: Vec<Vec<RecordBatch>>,
    pub counters: BTreeMap<String, u64>,
}

/// Wraps the cluster, so that it can be stored as an extension in DataFusion's session configuration.
pub struct Remote(pub Arc<dyn Cluster>);

pub fn cluster(context: &TaskContext) -> Option<Arc<dyn Cluster>> {
    context.session_config().get_extension::<Remote>().map(|remote| remote.0.clone())
}

pub async fn run(plan: Plan, context: &Arc<TaskContext>) -> Result<Output> {
    if let Some(cluster) = cluster(context) {
        let output = cluster.run(prepare(plan, &mut 0)?).await;
        if let Some(mismatch) = output.as_ref().err().and_then(SchemaMismatch::of) {
            Inputs::of(context).add_mismatch(mismatch);
        }
        return output;
    }
    let partitions = collect_partitioned(plan.clone(), context.clone()).await?;
    let mut totals = BTreeMap::new();
    counters(&plan, &mut totals);
    Ok(Output { partitions, counters: totals })
}

/// Prepares a plan for the cluster. Unwraps each `DatasetExec`, which hides a dataset's plan from the
/// optimizer, keeps some joins in one task, and numbers the stages from 1. A stage that is in the plan twice
/// gets two numbers.
fn prepare(plan: Plan, last: &mut usize) -> Result<Plan> {
    let plan = plan.transform_up(|node| {
        if let Some(dataset) = node.downcast_ref::<DatasetExec>() {
            return Ok(Transformed::yes(prepare(dataset.0.clone(), last)?));
        }
        if node.is::<RecursiveQueryExec>() {
            return Err(
                Error::Engine("WITH RECURSIVE runs only in one process, not on a cluster".into()).into()
            );
        }
        if yields_left_rows_at_end(&node) {
            return in_one_task(node).map(Transformed::yes);
        }
        let Some(stage) = node.downcast_ref::<StageExec>() else { return Ok(Transformed::no(node)) };
        *last += 1;
        let setting = Setting { node: *last, ..stage.setting().clone() };
        Ok(Transformed::yes(stage.with_setting(setting)))
    });
    Ok(plan?.data)
}

/// Returns true for a join whose partitions share its left side, and yield rows of that side when all of them
/// have ended. Tasks in different processes would each yield those rows.
fn yields_left_rows_at_end(node: &Plan) -> bool {
    use JoinType::{Full, Left, LeftAnti, LeftMark, LeftSemi};
    let loop_type = node.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type);
    matches!(loop_type, Some(Left | LeftSemi | LeftAnti | LeftMark | Full))
        || node.downcast_ref::<HashJoinExec>().is_some_and(|join| join.null_aware)
}

/// Merges the partitions of a join's right side. Ballista would remove a mere `CoalescePartitionsExec`, but a
/// limit needs it. The merge loses the order of the rows, so they are sorted again if the join had one.
fn in_one_task(join: Plan) -> Result<Plan> {
    let order = join.properties().output_ordering().cloned();
    let mut inputs: Vec<Plan> = join.children().into_iter().cloned().collect();
    let merged = inputs.pop().map(|right| Arc::new(CoalescePartitionsExec::new(right)));
    inputs.extend(merged.map(|right| Arc::new(GlobalLimitExec::new(right, 0, None)) as Plan));
    let join = replace_children_if_necessary(join, inputs)?;
    Ok(match order {
        Some(order) => Arc::new(SortExec::new(order, join)),
        None => join,
    })
}
