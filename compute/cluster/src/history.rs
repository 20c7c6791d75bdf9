//! Describes a job to users, based on the state that Ballista keeps for it. While the job runs, the
//! description shows its progress. Afterwards the description shows its lineage: where each stage ran, and
//! what had to be computed again.

use std::collections::{BTreeMap, BTreeSet};

use ballista_core::serde::protobuf::task_status::Status;
use ballista_scheduler::state::execution_graph::ExecutionGraphBox;
use ballista_scheduler::state::execution_stage::{ExecutionStage, TaskInfo};
use quorate_dataset::cluster::{Plan, StageExec};
use quorate_dataset::datafusion::physical_plan::metrics::MetricsSet;

use crate::record::Progress;

fn partitions(plan: &Plan) -> usize {
    plan.properties().output_partitioning().partition_count()
}

fn partitions_done(tasks: &[TaskInfo]) -> usize {
    let done = tasks.iter().filter(|task| matches!(task.task_status, Status::Successful(_)));
    done.map(|task| task.global_input_partition_ids.len()).sum()
}

/// Returns the number of records that the finished tasks of a stage have written.
fn records(metrics: &[MetricsSet]) -> u64 {
    metrics.first().and_then(MetricsSet::output_rows).unwrap_or_default() as u64
}

pub fn progress(graph: &ExecutionGraphBox) -> Progress {
    let mut progress = Progress::default();
    for stage in graph.stages().values() {
        let (tasks, done) = match stage {
            ExecutionStage::Running(stage) => (stage.partitions, partitions_done(&stage.task_infos)),
            ExecutionStage::Successful(stage) => (stage.partitions, stage.partitions),
            ExecutionStage::UnResolved(stage) => (partitions(&stage.plan), 0),
            ExecutionStage::Resolved(stage) => (partitions(&stage.plan), 0),
            ExecutionStage::Failed(_) => (0, 0),
        };
        progress.stages += 1;
        progress.stages_done += usize::from(matches!(stage, ExecutionStage::Successful(_)));
        progress.tasks += tasks;
        progress.tasks_done += done;
        progress.records += match stage {
            ExecutionStage::Running(stage) => stage.stage_metrics.as_deref().map_or(0, records),
            ExecutionStage::Successful(stage) => records(&stage.stage_metrics),
            _ => 0,
        };
    }
    progress
}

/// Describes the steps of each stage, where it ran, and what had to be computed again.
pub fn lineage(graph: &ExecutionGraphBox) -> String {
    let mut stages: Vec<_> = graph.stages().iter().collect();
    stages.sort_by_key(|(id, _)| **id);
    let mut text = String::new();
    for (id, stage) in stages {
        let (plan, tasks) = match stage {
            ExecutionStage::Successful(stage) => (&stage.plan, &stage.task_infos[..]),
            ExecutionStage::Running(stage) => (&stage.plan, &stage.task_infos[..]),
            ExecutionStage::Failed(stage) => (&stage.plan, &stage.task_infos[..]),
            ExecutionStage::UnResolved(stage) => (&stage.plan, &[][..]),
            ExecutionStage::Resolved(stage) => (&stage.plan, &[][..]),
        };
        text.push_str(&format!("stage {id}\n"));
        let mut steps = vec![];
        collect_steps(plan, &mut steps);
        steps.iter().for_each(|step| text.push_str(&format!("    {step}\n")));
        describe_tasks(tasks, &mut text);
    }
    text
}

/// Collects the steps of a plan in execution order.
fn collect_steps(plan: &Plan, steps: &mut Vec<String>) {
    plan.children().into_iter().for_each(|input| collect_steps(input, steps));
    if let Some(exec) = plan.downcast_ref::<StageExec>() {
        steps.extend(exec.stage().steps.iter().map(ToString::to_string));
    }
}

/// Shortens the first executor id in a text to its address. An id is the address, `#`, and the id of the
/// executor's lease in hexadecimal.
fn without_lease(text: &str) -> String {
    match text.split_once('#') {
        Some((address, rest)) => {
            address.to_owned() + rest.trim_start_matches(|c: char| c.is_ascii_hexdigit())
        }
        None => text.to_owned(),
    }
}

fn describe_tasks(tasks: &[TaskInfo], text: &mut String) {
    let (mut done, mut executors, mut lost) =
        (0, BTreeSet::new(), BTreeMap::<String, BTreeSet<usize>>::new());
    for task in tasks {
        let partitions = &task.global_input_partition_ids;
        match &task.task_status {
            Status::Successful(status) => {
                done += partitions.len();
                executors.insert(without_lease(&status.executor_id));
            }
            Status::Running(_) => {}
            Status::Failed(status) => {
                // Keep only the first line of the error, and strip the prefix that Ballista adds to its
                // message about a lost executor.
                let cause = status.error.lines().next().unwrap_or_default();
                let cause = cause.strip_prefix("Task failure due to ").unwrap_or(cause);
                lost.entry(without_lease(cause)).or_default().extend(partitions);
            }
        }
    }
    let executors: Vec<String> = executors.into_iter().collect();
    text.push_str(&format!("    partitions: {done}, executors: {}\n", executors.join(", ")));
    for (cause, partitions) in lost {
        let partitions: Vec<String> = partitions.iter().map(usize::to_string).collect();
        text.push_str(&format!("    computed again: {} ({cause})\n", partitions.join(", ")));
    }
}
