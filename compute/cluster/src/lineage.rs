//! The scheduling policy: decides which task runs where, and what is computed again when an executor dies.
//!
//! A shuffle's data is stored on the executors that wrote it. When one of them dies, Ballista restarts each
//! stage whose output was on it. This module marks each task of the restarted stage as finished if the task's
//! output has survived, so that no data is computed or read twice. Only the lost partitions are computed
//! again, as with the lineage of resilient distributed datasets (Zaharia et al., 2012, section 5.1).

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use ballista_core::JobId;
use ballista_core::serde::protobuf::failed_task::FailedReason;
use ballista_core::serde::protobuf::task_status::Status;
use ballista_core::serde::protobuf::{AvailableVcores, FailedTask, ResultLost, SuccessfulTask};
use ballista_core::serde::scheduler::TaskKey;
use ballista_scheduler::cluster::{BoundTask, ClusterState, DistributionPolicy};
use ballista_scheduler::state::execution_graph::{ExecutionGraphBox, TaskDescription, create_task_info};
use ballista_scheduler::state::execution_stage::{ExecutionStage, PendingPartitions, RunningStage, TaskInfo};
use ballista_scheduler::state::task_manager::JobInfoCache;
use quorate_dataset::cluster::Plan;
use quorate_dataset::datafusion::error::Result;
use tokio::sync::Mutex;

use crate::partitions::with_partitions;

#[cfg(test)]
mod simulation;

/// The part of a stage's state that is kept when the stage is restarted.
#[derive(Default)]
struct Attempts {
    /// All tasks that were ever started, by number.
    tasks: Vec<TaskInfo>,
    /// The executors whose loss made the stage start over.
    lost: HashSet<String>,
}

pub struct Lineage {
    cluster: Arc<dyn ClusterState>,
    stages: Mutex<HashMap<(JobId, usize), Attempts>>,
}

impl Lineage {
    pub fn new(cluster: Arc<dyn ClusterState>) -> Self {
        Lineage { cluster, stages: Mutex::default() }
    }

    /// Returns the tasks that a restarted stage need not repeat, each with the executor that has its output.
    /// Usually these are the tasks that the next stage still lists as its inputs. For the last stage, they
    /// are the tasks that wrote the latest output of each partition, if their executors are alive.
    fn finished(
        &self,
        graph: &ExecutionGraphBox,
        stage: usize,
        lost: &HashSet<String>,
    ) -> HashMap<usize, String> {
        let readers = graph.stages()[&stage].output_links();
        if readers.is_empty() {
            let outputs = graph.output_locations().into_iter();
            let latest: HashMap<_, _> =
                outputs.map(|output| (output.partition_id.partition_id, output)).collect();
            let lives = |executor: &String| {
                !lost.contains(executor) && self.cluster.get_executor_heartbeat(executor).is_some()
            };
            let outputs =
                latest.into_values().map(|output| (output.map_partition_id, output.executor_meta.id.clone()));
            return outputs.filter(|(_, executor)| lives(executor)).collect();
        }
        let inputs = readers.iter().filter_map(|reader| match &graph.stages()[reader] {
            ExecutionStage::UnResolved(reader) => reader.inputs.get(&stage),
            _ => None,
        });
        let outputs = inputs.flat_map(|input| input.partition_locations.values().flatten());
        outputs.map(|output| (output.map_partition_id, output.executor_meta.id.clone())).collect()
    }

    /// Assigns the pending tasks of one job to executors, for as long as any executor has a free processor.
    fn bind(
        &self,
        job: &JobId,
        graph: &mut ExecutionGraphBox,
        stages: &mut HashMap<(JobId, usize), Attempts>,
        executors: &mut [&mut AvailableVcores],
    ) -> Vec<BoundTask> {
        for (id, stage) in graph.stages() {
            if let ExecutionStage::UnResolved(stage) = stage
                && stage.stage_attempt_num > 0
            {
                let attempts = stages.entry((job.clone(), *id)).or_default();
                attempts.lost.clone_from(&stage.last_attempt_failure_reasons);
            }
        }
        let session = graph.session_id().to_owned();
        let (mut bound, mut seen) = (vec![], vec![]);
        while executors.iter().any(|executor| executor.vcores > 0)
            && let Some(stage) = graph.fetch_running_stage(&seen)
        {
            let (id, is_new) = (stage.stage_id, stage.task_infos.is_empty());
            let attempts = stages.entry((job.clone(), id)).or_default();
            let starts_over = is_new && !attempts.tasks.is_empty();
            let finished = starts_over.then(|| self.finished(graph, id, &attempts.lost));
            let Some(stage) = graph.fetch_running_stage(&seen) else { break };
            if let Some(finished) = finished {
                restore(stage, &attempts.tasks, &finished);
            }
            for executor in &mut *executors {
                while executor.vcores > 0
                    && let Some(task) = next_task(stage, job, &session, executor)
                {
                    bound.push(task);
                }
            }
            attempts.tasks.clone_from(&stage.task_infos);
            seen.push(id);
        }
        bound
    }
}

#[async_trait]
impl DistributionPolicy for Lineage {
    fn name(&self) -> &str {
        "lineage"
    }

    async fn bind_tasks(
        &self,
        mut executors: Vec<&mut AvailableVcores>,
        jobs: Arc<HashMap<JobId, JobInfoCache>>,
    ) -> Result<Vec<BoundTask>> {
        let mut stages = self.stages.lock().await;
        stages.retain(|(job, _), _| jobs.contains_key(job));
        let mut bound = vec![];
        for (job, info) in jobs.iter() {
            let mut graph = info.execution_graph.write().await;
            bound.extend(self.bind(job, &mut graph, &mut stages, &mut executors));
        }
        Ok(bound)
    }
}

/// Restores the finished tasks of a restarted stage. New tasks get new numbers instead of starting
/// at 0 again, because output files are named by task number, and a task of the earlier attempt
/// may still be writing.
fn restore(stage: &mut RunningStage, tasks: &[TaskInfo], finished: &HashMap<usize, String>) {
    let mut is_done = vec![false; stage.partitions];
    stage.task_infos = tasks.to_vec();
    for task in &mut stage.task_infos {
        task.task_status = match finished.get(&task.task_id) {
            Some(executor) => {
                task.global_input_partition_ids.iter().for_each(|partition| is_done[*partition] = true);
                Status::Successful(SuccessfulTask { executor_id: executor.clone(), ..Default::default() })
            }
            None => Status::Failed(FailedTask {
                error: lost(&task.task_status),
                retryable: true,
                failed_reason: Some(FailedReason::ResultLost(ResultLost {})),
                ..Default::default()
            }),
        };
    }
    let done = is_done.iter().filter(|is_done| **is_done).count();
    log::warn!(
        "stage {} starts over: {} of {} partitions are lost and computed again",
        stage.stage_id,
        stage.partitions - done,
        stage.partitions
    );
    if stage.output_links.is_empty() && done == stage.partitions {
        // This is the last stage, and none of its output is lost. But Ballista completes a stage only when
        // one of its tasks ends, so run one partition again anyway.
        is_done[0] = false;
    }
    stage.pending = PendingPartitions::empty(stage.partitions);
    stage.pending.reschedule((0..stage.partitions).filter(|partition| !is_done[*partition]));
}

/// Describes why a task from an earlier attempt at a stage has left no usable output.
fn lost(status: &Status) -> String {
    match status {
        Status::Successful(task) => format!("Executor {} lost", task.executor_id),
        Status::Running(_) => "interrupted".into(),
        Status::Failed(task) => task.error.clone(),
    }
}

/// Takes the stage's next pending task, and assigns it to `executor`. A task covers one partition, or all of
/// them if the plan merges its partitions.
fn next_task(
    stage: &mut RunningStage,
    job: &JobId,
    session: &str,
    executor: &mut AvailableVcores,
) -> Option<BoundTask> {
    let partitions = stage.pending.next_slice(if gathers(&stage.plan) { usize::MAX } else { 1 });
    if partitions.is_empty() {
        return None;
    }
    let plan = with_partitions(&stage.plan, Some(&partitions));
    let task_id = stage.task_infos.len();
    stage.task_infos.push(TaskInfo {
        global_input_partition_ids: partitions.clone(),
        vcores_consumed: 1,
        ..create_task_info(executor.executor_id.clone(), task_id)
    });
    executor.vcores -= 1;
    let description = TaskDescription {
        session_id: session.into(),
        key: TaskKey { job_id: job.clone(), stage_id: stage.stage_id, task_id },
        stage_attempt_num: stage.stage_attempt_num,
        // Use the stage's attempt number here, too. If an executor cannot decode a task, it reports this
        // field's value as the stage's attempt number.
        task_attempt: stage.stage_attempt_num,
        global_input_partition_ids: partitions,
        vcores_consumed: 1,
        plan,
        session_config: stage.session_config.clone(),
    };
    Some((executor.executor_id.clone(), description))
}

/// Returns true if some operator of a stage outputs a single partition. One task must then read
/// all input partitions.
fn gathers(writer: &Plan) -> bool {
    let mut node = writer;
    while let [input] = node.children()[..] {
        if input.properties().output_partitioning().partition_count() == 1 {
            return true;
        }
        node = input;
    }
    false
}

impl fmt::Debug for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("Lineage")
    }
}
