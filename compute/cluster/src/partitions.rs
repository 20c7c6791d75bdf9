//! Tells each stage in the plan of a Ballista task which partitions that stage processes.
//!
//! Ballista gives a task only some partitions of its inputs, and renumbers them from 0. A stage needs the
//! numbers that these partitions have in the whole plan: it uses these numbers in the names of its files, and
//! as seeds for random sampling.

use std::sync::Arc;

use quorate_dataset::cluster::{Plan, Setting, StageExec};
use quorate_dataset::datafusion::physical_expr::Distribution;
use quorate_dataset::datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use quorate_dataset::datafusion::physical_plan::replace_children_if_necessary;
use quorate_dataset::datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use quorate_dataset::datafusion::physical_plan::union::UnionExec;

/// Returns a copy of a task's plan in which each stage knows the `partitions` that the task runs. `None`
/// means all partitions. If an operator merges partitions, its inputs get `None`.
pub fn with_partitions(plan: &Plan, partitions: Option<&[usize]>) -> Plan {
    let inputs = plan.children().into_iter().enumerate();
    let inputs: Vec<Plan> =
        inputs.map(|(at, input)| with_partitions(input, of_input(plan, at, partitions).as_deref())).collect();
    let plan = match plan.downcast_ref::<StageExec>() {
        Some(exec) => {
            let partitions = partitions.unwrap_or_default().to_vec();
            exec.with_setting(Setting { partitions, ..exec.setting().clone() })
        }
        None => plan.clone(),
    };
    // This cannot fail, because the number of inputs is unchanged.
    replace_children_if_necessary(plan.clone(), inputs).unwrap_or(plan)
}

fn of_input(plan: &Plan, at: usize, partitions: Option<&[usize]>) -> Option<Vec<usize>> {
    let partitions = partitions?;
    if plan.is::<UnionExec>() {
        // A union's partitions are those of its inputs, concatenated.
        let count = |input: &&Arc<_>| Plan::clone(input).properties().output_partitioning().partition_count();
        let inputs = plan.children();
        let before: usize = inputs[..at].iter().map(count).sum();
        let range = before..before + count(&inputs[at]);
        return Some(partitions.iter().filter(|at| range.contains(at)).map(|at| at - before).collect());
    }
    let takes_all = plan.is::<CoalescePartitionsExec>()
        || plan.is::<SortPreservingMergeExec>()
        || matches!(
            plan.input_distribution_requirements().per_child_distributions().nth(at),
            Some(Distribution::SinglePartition)
        );
    (!takes_all).then(|| partitions.to_vec())
}
