//! [`FenceExec`]: hides a join from the rules of DataFusion that would give wrong rows for it.
//!
//! * A column that is constant in an input is taken to be constant after an outer join, which adds nulls
//!   to it. Sorts by that column are then dropped.
//! * A sort is pushed into a join with constant keys, and the plan is then refused.
//! * A projection is pushed into a sort-merge join, whose filter then reads other columns.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    ReplaceChildrenOptions, StatisticsArgs,
};

use crate::plan::Plan;

/// Puts a fence above a node that needs one.
pub fn fence_join(plan: Plan) -> Result<Transformed<Plan>> {
    let sort_merge = plan.downcast_ref::<SortMergeJoinExec>();
    let is_join = sort_merge.is_some() || plan.is::<HashJoinExec>() || plan.is::<NestedLoopJoinExec>();
    let has_constants = |input: &&Plan| !input.equivalence_properties().constants().is_empty();
    if is_join && plan.children().iter().any(has_constants)
        || sort_merge.is_some_and(|it| it.filter.is_some())
    {
        return FenceExec::over(vec![plan]).map(Transformed::yes);
    }
    Ok(Transformed::no(plan))
}

/// Passes rows on, but nothing that is known about their values and their order. It stays in the final plan,
/// since sorts and aggregations consult that knowledge when they run.
#[derive(Debug)]
pub struct FenceExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl FenceExec {
    /// # Errors
    /// Fails if there is no input.
    pub fn over(mut inputs: Vec<Plan>) -> Result<Plan> {
        let input = inputs.pop().ok_or_else(|| internal_datafusion_err!("a fence without an input"))?;
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Ok(Arc::new(FenceExec { input, properties: Arc::new(properties) }))
    }
}

impl DisplayAs for FenceExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for FenceExec {
    fn name(&self) -> &str {
        "FenceExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn replace_children(self: Arc<Self>, children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Self::over(children)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Self::over(children)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::clone(&inputs[0]);
        statistics.column_statistics = Statistics::unknown_column(&self.schema());
        Ok(Arc::new(statistics))
    }
}
