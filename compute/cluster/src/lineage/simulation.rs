//! Simulates how Ballista runs a job's graph of stages, under our scheduling policy. Executors die, freeze
//! and resume. A seed determines each run.
//!
//! The simulation computes no data. Each task only checks the list of files that it is told to read: they
//! must cover every partition of its input exactly once.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use ballista_core::JobId;
use ballista_core::execution_plans::{ShuffleReaderExec, SortShuffleWriterExec};
use ballista_core::serde::protobuf::failed_task::FailedReason;
use ballista_core::serde::protobuf::job_status;
use ballista_core::serde::protobuf::task_status::Status;
use ballista_core::serde::protobuf::{
    AvailableVcores, FailedTask, FetchPartitionError, IoError, ShuffleWritePartition, SuccessfulTask,
    TaskStatus,
};
use ballista_core::serde::scheduler::{
    ExecutorMetadata, ExecutorOperatingSystemSpecification, ExecutorSpecification,
};
use ballista_scheduler::cluster::memory::InMemoryClusterState;
use ballista_scheduler::cluster::{ClusterState, DistributionPolicy};
use ballista_scheduler::planner::DefaultDistributedPlanner;
use ballista_scheduler::state::execution_graph::{ExecutionGraphBox, StaticExecutionGraph, TaskDescription};
use ballista_scheduler::state::task_builder::restrict_plan_to_partitions;
use ballista_scheduler::state::task_manager::JobInfoCache;
use futures::FutureExt;
use futures::future::BoxFuture;
use quorate_dataset::cluster::{Cluster, Output, Plan};
use quorate_dataset::datafusion::error::{DataFusionError, Result};
use quorate_dataset::datafusion::prelude::SessionConfig;
use quorate_dataset::{Context, Dataset, Settings};

use crate::lineage::Lineage;
use crate::run::ballista;

const SEEDS: u64 = 400;
const PARTITIONS: usize = 4;
const LOSSES: usize = 4;

/// A stand-in for a cluster. It records the plan of an action instead of running it.
#[derive(Default)]
struct Recorder(Mutex<Option<Plan>>);

impl Cluster for Recorder {
    fn run(&self, plan: Plan) -> BoxFuture<'static, Result<Output>> {
        *self.0.lock().unwrap() = Some(plan);
        async { Err(DataFusionError::Execution("recorded".into())) }.boxed()
    }

    fn folder(&self) -> PathBuf {
        PathBuf::new()
    }

    fn configure(&self, config: SessionConfig) -> SessionConfig {
        ballista(config)
    }
}

fn plan(make: impl Fn(&Context) -> Dataset<(u64, u64)>) -> Plan {
    let recorder = Arc::new(Recorder::default());
    let settings = Settings { partitions: PARTITIONS, ..Settings::default() };
    let cx = Context::on(recorder.clone(), "", &settings);
    assert!(make(&cx).collect().is_err());
    recorder.0.lock().unwrap().take().unwrap()
}

fn numbers(cx: &Context) -> Dataset<(u64, u64)> {
    cx.parallelize(0..100u64).map(|number| (number % 7, number))
}

/// The random number generator SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }
}

struct Executor {
    metadata: ExecutorMetadata,
    /// False once the executor has been killed. A frozen executor is still up, but has `is_awake` cleared.
    is_up: bool,
    is_awake: bool,
    /// Whether the scheduler considers the executor alive.
    is_known: bool,
    /// The running tasks. Some tasks read their input when they start, so their outcome is already stored
    /// here. The others have `None`, and read their input when they end.
    running: Vec<(TaskDescription, Option<Status>)>,
    statuses: Vec<TaskStatus>,
}

impl Executor {
    fn works(&self) -> bool {
        self.is_up && self.is_awake
    }
}

/// A task's output file. `read` lists the input partitions from which it was made.
struct File {
    read: Vec<usize>,
    /// `Some` if the task has repartitioned its output for a shuffle. The value is the number of partitions
    /// of the stage's input.
    divided: Option<usize>,
}

struct World {
    random: Random,
    job: JobInfoCache,
    jobs: Arc<HashMap<JobId, JobInfoCache>>,
    cluster: Arc<InMemoryClusterState>,
    /// The policy that assigns tasks to executors: `Lineage`, or `None` for Ballista's own.
    policy: Lineage,
    /// A planted bug: after a loss, a task reads the first file of its input twice.
    repeats_input: bool,
    executors: Vec<Executor>,
    /// The written files, by executor, stage and task.
    files: HashMap<(String, usize, usize), File>,
    losses: usize,
    wrong: Option<String>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum End {
    Right,
    /// The result is lost. The driver, which coordinates the job, notices when it fetches the result, and
    /// runs the plan again.
    ResultLost,
    Wrong(String),
    Failed(String),
    Stuck,
}

impl World {
    fn new(plan: &Plan, seed: u64, repeats_input: bool) -> Self {
        let id: JobId = "job".into();
        let config = Arc::new(ballista(SessionConfig::new().with_target_partitions(PARTITIONS)));
        let mut planner = DefaultDistributedPlanner::new();
        let graph = StaticExecutionGraph::new("", &id, "", "", plan.clone(), 0, config, &mut planner, None);
        let mut graph: ExecutionGraphBox = Box::new(graph.unwrap());
        graph.revive();
        let job = JobInfoCache::new(graph);
        let cluster = Arc::new(InMemoryClusterState::default());
        World {
            random: Random(seed),
            jobs: Arc::new(HashMap::from([(id, job.clone())])),
            job,
            policy: Lineage::new(cluster.clone()),
            repeats_input,
            cluster,
            executors: vec![],
            files: HashMap::new(),
            losses: LOSSES,
            wrong: None,
        }
    }

    async fn run(mut self) -> End {
        for _ in 0..20_000 {
            while self.executors.iter().filter(|executor| executor.works()).count() < 2 {
                self.add_executor();
            }
            let at = self.random.below(self.executors.len());
            let executor = &mut self.executors[at];
            let failed = match self.random.below(100) {
                0..45 if executor.works() => self.ask_for_work(at).await,
                45..90 if executor.works() && !executor.running.is_empty() => self.end_task(at),
                90..92 if self.losses > 0 && executor.works() => {
                    self.losses -= 1;
                    let is_frozen = self.random.below(4) == 0;
                    (executor.is_up, executor.is_awake) = (is_frozen, !is_frozen);
                    Ok(())
                }
                92..95 if executor.is_known && !executor.works() => self.miss(at).await,
                95..97 => {
                    executor.is_awake = true;
                    Ok(())
                }
                _ => Ok(()),
            };
            if let Err(error) = failed {
                return End::Failed(error.to_string());
            }
            if let Some(end) = self.end().await {
                return end;
            }
        }
        End::Stuck
    }

    fn add_executor(&mut self) {
        let metadata = ExecutorMetadata {
            id: format!("executor-{}", self.executors.len()),
            host: String::new(),
            port: 1,
            grpc_port: 1,
            specification: ExecutorSpecification::default(),
            os_info: ExecutorOperatingSystemSpecification::default(),
        };
        let (running, statuses) = (vec![], vec![]);
        self.executors.push(Executor {
            metadata,
            is_up: true,
            is_awake: true,
            is_known: false,
            running,
            statuses,
        });
    }

    async fn ask_for_work(&mut self, at: usize) -> ballista_core::error::Result<()> {
        const PROCESSORS: u32 = 2;
        let executor = &mut self.executors[at];
        executor.is_known = true;
        let (metadata, statuses) = (executor.metadata.clone(), std::mem::take(&mut executor.statuses));
        let free = PROCESSORS - executor.running.len() as u32;
        self.cluster.save_executor_metadata(metadata.clone()).await?;
        if !statuses.is_empty() {
            self.job.execution_graph.write().await.update_task_status(&metadata, statuses, 4, 100)?;
        }
        for task in self.bind(&metadata, free).await? {
            let reads_first = self.random.below(2) == 0;
            let outcome = reads_first.then(|| self.outcome(&task));
            self.executors[at].running.push((task, outcome));
        }
        Ok(())
    }

    async fn bind(
        &self,
        executor: &ExecutorMetadata,
        free: u32,
    ) -> ballista_core::error::Result<Vec<TaskDescription>> {
        let id = executor.id.clone();
        let mut free = AvailableVcores { executor_id: id, vcores: free };
        let bound = self.policy.bind_tasks(vec![&mut free], self.jobs.clone()).await?;
        Ok(bound.into_iter().map(|(_, task)| task).collect())
    }

    /// Simulates a task reading its input, and returns its status: it fails if an input's executor is not
    /// working. Missing or duplicated input partitions are recorded in `self.wrong`.
    fn outcome(&mut self, task: &TaskDescription) -> Status {
        let mut readers = vec![];
        // This is the plan that the executor receives.
        let plan =
            restrict_plan_to_partitions(task.plan.clone(), &task.global_input_partition_ids, None).unwrap();
        collect_readers(&plan, &mut readers);
        for reader in readers {
            for locations in &reader.partition {
                let (mut found, mut expected) = (vec![], BTreeSet::new());
                let repeated = locations.first().filter(|_| self.repeats_input && self.losses < LOSSES);
                for location in locations.iter().chain(repeated) {
                    let id = &location.executor_meta.id;
                    if !self.executors.iter().any(|executor| executor.metadata.id == *id && executor.works())
                    {
                        return broken(task, &reader, id, location.map_partition_id);
                    }
                    let name = (id.clone(), reader.stage_id, location.file_id.unwrap() as usize);
                    match &self.files[&name] {
                        File { read, divided: Some(all) } => {
                            found.extend(read);
                            expected.extend(0..*all);
                        }
                        File { divided: None, .. } => {
                            found.push(location.partition_id.partition_id);
                            expected.insert(location.partition_id.partition_id);
                        }
                    }
                }
                found.sort_unstable();
                if found.is_empty() || !found.iter().eq(&expected) {
                    self.wrong.get_or_insert(format!("stage {} reads {found:?}", task.key.stage_id));
                }
            }
        }
        Status::Successful(SuccessfulTask::default())
    }

    fn end_task(&mut self, at: usize) -> ballista_core::error::Result<()> {
        let running = self.executors[at].running.len();
        let (task, outcome) = self.executors[at].running.swap_remove(self.random.below(running));
        let outcome = outcome.unwrap_or_else(|| self.outcome(&task));
        let executor = &mut self.executors[at];
        let (id, key) = (executor.metadata.id.clone(), &task.key);
        let status = match outcome {
            Status::Successful(_) => {
                let divides = task.plan.downcast_ref::<SortShuffleWriterExec>();
                let readers = divides.map(|writer| writer.shuffle_output_partitioning().partition_count());
                let input = task.plan.children()[0].properties().output_partitioning().partition_count();
                let read = task.global_input_partition_ids.clone();
                let written = readers.map_or_else(|| read.clone(), |readers| (0..readers).collect());
                let file = File { read, divided: readers.map(|_| input) };
                self.files.insert((id.clone(), key.stage_id, key.task_id), file);
                let partition = |partition| ShuffleWritePartition {
                    partition_id: partition as u64,
                    file_id: Some(key.task_id as u64),
                    ..Default::default()
                };
                let partitions = written.into_iter().map(partition).collect();
                Status::Successful(SuccessfulTask { executor_id: id, partitions, ..Default::default() })
            }
            other => other,
        };
        executor.statuses.push(TaskStatus {
            task_id: key.task_id as u32,
            job_id: "job".into(),
            stage_id: key.stage_id as u32,
            stage_attempt_num: task.stage_attempt_num as u32,
            status: Some(status),
            ..Default::default()
        });
        Ok(())
    }

    /// Makes the scheduler notice that an executor is gone.
    async fn miss(&mut self, at: usize) -> ballista_core::error::Result<()> {
        self.executors[at].is_known = false;
        let id = self.executors[at].metadata.id.clone();
        self.cluster.remove_executor(&id).await?;
        self.job.execution_graph.write().await.reset_stages_on_lost_executor(&id)?;
        Ok(())
    }

    async fn end(&self) -> Option<End> {
        let graph = self.job.execution_graph.read().await;
        if let Some(job_status::Status::Failed(job)) = &graph.status().status {
            return Some(End::Failed(job.error.clone()));
        }
        if !graph.is_successful() {
            return None;
        }
        if let Some(wrong) = &self.wrong {
            return Some(End::Wrong(wrong.clone()));
        }
        let latest: BTreeMap<_, _> = graph
            .output_locations()
            .into_iter()
            .map(|location| (location.partition_id.partition_id, location.executor_meta.id.clone()))
            .collect();
        let works = |id: &String| {
            self.executors.iter().any(|executor| executor.metadata.id == *id && executor.works())
        };
        Some(if latest.values().all(works) { End::Right } else { End::ResultLost })
    }
}

fn collect_readers(plan: &Plan, readers: &mut Vec<ShuffleReaderExec>) {
    readers.extend(plan.downcast_ref::<ShuffleReaderExec>().cloned());
    plan.children().into_iter().for_each(|input| collect_readers(input, readers));
}

/// Returns the status of a task whose input is on an executor that is down. Half of such tasks fail to
/// connect; the other half see the transfer break off.
fn broken(task: &TaskDescription, reader: &ShuffleReaderExec, executor: &str, partition: usize) -> Status {
    let (retryable, reason) = if task.key.task_id % 2 == 1 {
        (true, FailedReason::IoError(IoError {}))
    } else {
        let error = FetchPartitionError {
            executor_id: executor.to_owned(),
            map_stage_id: reader.stage_id as u32,
            map_partition_id: partition as u32,
        };
        (false, FailedReason::FetchPartitionError(error))
    };
    Status::Failed(FailedTask {
        error: "cannot read".into(),
        retryable,
        count_to_failures: retryable,
        failed_reason: Some(reason),
    })
}

/// Runs the plan with each seed. Returns each distinct outcome, with the first seed that led to it.
async fn ends(plan: &Plan, repeats_input: bool) -> BTreeMap<End, u64> {
    let mut ends = BTreeMap::new();
    for seed in 0..SEEDS {
        ends.entry(World::new(plan, seed, repeats_input).run().await).or_insert(seed);
    }
    ends
}

#[test]
fn every_partition_is_read_once_whichever_executor_dies() {
    let plans = [
        plan(|cx| {
            numbers(cx).reduce_by_key(|a, b| a + b).map(|(a, b)| (b % 5, a)).reduce_by_key(|a, b| a + b)
        }),
        plan(|cx| {
            numbers(cx).join(&numbers(cx).reduce_by_key(|a, b| a + b)).map(|(key, (a, b))| (key, a + b))
        }),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for plan in &plans {
        let ours = runtime.block_on(ends(plan, false));
        assert!(ours.keys().all(|end| [End::Right, End::ResultLost].contains(end)), "{ours:?}");
        let planted = runtime.block_on(ends(plan, true));
        assert!(planted.keys().any(|end| matches!(end, End::Wrong(_))), "{planted:?}");
    }
}
