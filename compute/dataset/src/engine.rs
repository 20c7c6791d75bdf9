//! The engine behind a `Context`. It runs *actions*: the calls that compute a dataset, such as `collect`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::available_parallelism;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::error::DataFusionError;
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{FunctionRegistry, SessionStateBuilder, TaskContext};
use datafusion::physical_plan::displayable;
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::StreamExt;
use futures::future::{Either, select};
use quorate_filesystem::TemporaryFolder;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::checked::Arithmetic;
use crate::decimals::Decimals;
use crate::encode::BATCH_ROWS;
use crate::error::Error;
use crate::job::Job;
use crate::memory::Memory;
use crate::node::{Node, Planner};
use crate::optimizer::{self, PlanJoins, is_hash_join_too_large};
use crate::remote::{Cluster, Remote, run};
use crate::source::external;
use crate::source::inputs::Inputs;
use crate::source::ordering::OrderedText;
use crate::source::stores::Stores;
use crate::spill::SpillFiles;
use crate::stage::Threads;
use crate::sum::sum;
use crate::warnings::Warnings;

/// Planning recurses once for each nested query and chained operator, with large frames. This suffices for
/// the limits of `source::nesting`. Only the part in use takes memory.
const STACK_BYTES: usize = 128 << 20;

/// The resources that a dataset `Context` may use.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The number of partitions. At least one; by default, one for each processor.
    pub partitions: usize,
    /// The memory limit for hash tables, sorts and persisted datasets; by default, half of the machine's
    /// memory. Data beyond it spills to disk. The limit does not cover the record that is being processed, or
    /// the values of one key in steps that need them all at once, such as `group_by_key`.
    pub memory_bytes: usize,
    /// An existing folder for data that does not fit into memory, and for copies of pipes. The default is the
    /// system's temporary folder.
    pub scratch: Option<PathBuf>,
}

impl Default for Settings {
    fn default() -> Self {
        let partitions = available_parallelism().map_or(1, usize::from);
        Settings { partitions, memory_bytes: machine_memory_bytes() / 2, scratch: None }
    }
}

/// Returns the machine's memory, or the container's limit if that is lower.
fn machine_memory_bytes() -> usize {
    const UNKNOWN: usize = 2 << 30;
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let limit = read("/sys/fs/cgroup/memory.max").trim().parse().unwrap_or(usize::MAX);
    let meminfo = read("/proc/meminfo");
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let total = total.and_then(|kib| kib.parse::<usize>().ok()).map_or(UNKNOWN, |kib| kib << 10);
    total.min(limit)
}

/// Returns the memory that each partition's sort reserves for its merges. DataFusion's default of 10 MiB
/// could exceed a low memory limit.
fn merge_workspace_bytes(settings: &Settings) -> usize {
    (settings.memory_bytes / settings.partitions.max(1) / 8).min(10 << 20)
}

/// Returns the configuration of DataFusion's sessions.
pub fn configuration(settings: &Settings) -> SessionConfig {
    let partitions = settings.partitions.max(1);
    // DataFusion sizes batches by rows, not by bytes, and a sort holds several batches at once. So a lower
    // memory limit needs fewer rows per batch. With records of 1 KiB, this makes a batch a 16th of a
    // partition's memory.
    let batch_rows = (settings.memory_bytes / partitions / (16 << 10)).clamp(64, BATCH_ROWS);
    SessionConfig::new()
        .with_target_partitions(partitions)
        .with_batch_size(batch_rows)
        .with_sort_spill_reservation_bytes(merge_workspace_bytes(settings))
        .with_information_schema(true)
}

/// Returns the environment that tasks share: a memory pool, a folder for temporary
/// files, and access to buckets.
pub fn environment(settings: &Settings) -> Result<Arc<RuntimeEnv>, DataFusionError> {
    environment_with(settings, temporary_folder(settings))
}

fn temporary_folder(settings: &Settings) -> Arc<TemporaryFolder> {
    TemporaryFolder::new(settings.scratch.clone().unwrap_or_else(std::env::temp_dir))
}

fn environment_with(
    settings: &Settings,
    folder: Arc<TemporaryFolder>,
) -> Result<Arc<RuntimeEnv>, DataFusionError> {
    let memory = Arc::new(Memory::new(settings.memory_bytes, merge_workspace_bytes(settings)));
    let disk = DiskManagerBuilder::default().with_temp_file_factory(Arc::new(SpillFiles(folder)));
    let builder = RuntimeEnvBuilder::new().with_object_store_registry(Arc::new(Stores::default()));
    builder.with_memory_pool(memory).with_disk_manager_builder(disk).build_arc()
}

pub struct Engine {
    /// The Tokio runtime. It is `None` if it could not be started, and while the engine is being dropped.
    runtime: Option<Runtime>,
    pub session: SessionContext,
    /// The error that occurred while the engine was set up, if any. It is reported only when a dataset is
    /// computed, so code that only defines datasets need not handle it.
    failure: Option<Error>,
    /// The job to which this engine's datasets belong. It numbers their stages.
    pub job: Job,
    pub inputs: Arc<Inputs>,
    joins: Arc<PlanJoins>,
    pub folder: Arc<TemporaryFolder>,
    removes_files_on_drop: AtomicBool,
    counters: Mutex<BTreeMap<String, u64>>,
    /// Sending on this channel cancels all running actions.
    cancel: watch::Sender<()>,
}

impl Engine {
    pub fn new(settings: &Settings, job: Job, cluster: Option<Arc<dyn Cluster>>) -> Self {
        let mut config = configuration(settings);
        let warnings = Arc::new(Warnings::new(cluster.is_none() && !job.is_replay()));
        let joins = Arc::new(PlanJoins::new(cluster.is_some()));
        if let Some(cluster) = cluster {
            config = cluster.configure(config).with_extension(Arc::new(Remote(cluster)));
        }
        let folder = temporary_folder(settings);
        let inputs = Arc::new(Inputs::new(folder.clone(), warnings));
        config = config.with_extension(inputs.clone());
        // Allow many blocking threads: each partition of each stage occupies one, and all stages of a long
        // chain run at the same time.
        let runtime = Builder::new_multi_thread()
            .enable_all()
            .max_blocking_threads(1 << 15)
            .thread_stack_size(STACK_BYTES)
            .build();
        let environment = environment_with(settings, folder.clone());
        let failure = match (&runtime, &environment) {
            (Err(error), _) => Some(Error::Context(error.to_string())),
            (_, Err(error)) => Some(Error::Context(error.strip_backtrace())),
            _ => None,
        };
        let state = SessionStateBuilder::new_with_default_features()
            .with_config(config)
            .with_runtime_env(environment.unwrap_or_default());
        let mut session = SessionContext::new_with_state(optimizer::install(state, joins.clone()).build());
        // Registering a planner cannot fail.
        let _ = session.register_expr_planner(Arc::new(Decimals));
        SessionContext::register_udaf(&session, sum());
        session.add_analyzer_rule(Arc::new(Arithmetic));
        session.add_analyzer_rule(Arc::new(OrderedText));
        external::install(&session);
        Engine {
            runtime: runtime.ok(),
            session,
            failure,
            job,
            inputs,
            joins,
            folder,
            removes_files_on_drop: AtomicBool::new(false),
            counters: Mutex::default(),
            cancel: watch::Sender::default(),
        }
    }

    /// Runs an action. If it fails on a value that does not fit the type inferred from a sample, infers the
    /// types again from all values, and repeats the action. If a hash join exceeds the memory limit, repeats
    /// the action with joins that spill.
    pub fn run<R: Send + 'static>(&self, action: impl Fn() -> Result<R, Error>) -> Result<R, Error> {
        self.inputs.begin_action();
        let mut without_hash_joins = None;
        loop {
            let mismatches = self.inputs.mismatches();
            match action() {
                Err(_) if self.inputs.mismatches() > mismatches => {
                    let inputs = self.inputs.clone();
                    self.wait(|_| async move { Ok(inputs.refresh().await?) })?;
                }
                Err(error) if is_hash_join_too_large(&error) && without_hash_joins.is_none() => {
                    without_hash_joins = Some(self.joins.without_hash_joins());
                }
                done => return done,
            }
        }
    }

    /// Runs the future that `job` returns on the engine's runtime, and blocks until all threads that it
    /// started have ended. It may also be called from asynchronous code, but it blocks there too.
    pub fn wait<R, F>(&self, job: impl FnOnce(Arc<TaskContext>) -> F) -> Result<R, Error>
    where
        R: Send + 'static,
        F: Future<Output = Result<R, Error>> + Send + 'static,
    {
        let runtime = match (&self.failure, &self.runtime) {
            (Some(failure), _) => return Err(failure.clone()),
            (None, None) => return Err(Error::Context("it has been closed".into())),
            (None, Some(runtime)) => runtime,
        };
        let threads = Arc::new(Threads::new());
        let state = self.session.state();
        let config = state.config().clone().with_extension(threads.clone());
        let job = job(Arc::new(TaskContext::from(&state).with_session_config(config)));
        let mut cancel = self.cancel.subscribe();
        let (send, receive) = mpsc::sync_channel(1);
        runtime.spawn(async move {
            let result = {
                let (job, cancelled) = (pin!(job), pin!(cancel.changed()));
                match select(job, cancelled).await {
                    Either::Left((result, _)) => result,
                    Either::Right(_) => Err(Error::Cancelled),
                }
            };
            threads.ended().await;
            // Sending cannot fail: the calling thread is blocked in `recv` below.
            let _ = send.send(result);
        });
        receive.recv().unwrap_or_else(|_| Err(Error::Context("the job panicked".into())))
    }

    /// Computes a node of the dataset graph, and returns the batches of all its partitions, in order.
    pub fn collect(&self, node: Arc<Node>) -> Result<Vec<Vec<RecordBatch>>, Error> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let output = self.run(|| {
            let node = node.clone();
            self.wait(|context| async move {
                let plan = Planner { context: context.clone(), runs_jobs: true }.plan(&node).await?;
                Ok(run(plan, &context).await?)
            })
        })?;
        *self.counters.lock().unwrap_or_else(PoisonError::into_inner) = output.counters;
        Ok(output.partitions)
    }

    /// Collects batches in partition order until they contain at least `rows` records, or the data ends.
    pub fn take(&self, node: &Arc<Node>, rows: usize) -> Result<Vec<RecordBatch>, Error> {
        self.run(|| self.take_once(node.clone(), rows))
    }

    fn take_once(&self, node: Arc<Node>, rows: usize) -> Result<Vec<RecordBatch>, Error> {
        self.wait(|context| async move {
            let plan = Planner { context: context.clone(), runs_jobs: true }.plan(&node).await?;
            let (mut output, mut missing) = (vec![], rows);
            for partition in 0..plan.properties().output_partitioning().partition_count() {
                let mut batches = plan.execute(partition, context.clone())?;
                while missing > 0
                    && let Some(batch) = batches.next().await
                {
                    let batch = batch?;
                    missing -= missing.min(batch.num_rows());
                    output.push(batch);
                }
            }
            Ok(output)
        })
    }

    pub fn register(&self, name: &str, table: Arc<dyn TableProvider>) -> Result<(), Error> {
        self.session.deregister_table(name)?;
        self.session.register_table(name, table)?;
        Ok(())
    }

    pub fn explain(&self, node: Arc<Node>) -> Result<String, Error> {
        self.wait(|context| async move {
            let plan = Planner { context, runs_jobs: false }.plan(&node).await?;
            Ok(displayable(plan.as_ref()).indent(false).to_string())
        })
    }

    pub fn cancel(&self) {
        self.cancel.send_replace(());
    }

    pub fn canceller(&self) -> impl Fn() + Send + use<> {
        let cancel = self.cancel.clone();
        move || cancel.send_replace(())
    }

    pub fn remove_files_on_drop(&self) {
        self.removes_files_on_drop.store(true, Ordering::Relaxed);
    }

    pub fn counters(&self) -> BTreeMap<String, u64> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // A plain drop of a runtime waits for its threads. That is not allowed if asynchronous code drops the
        // engine, and a thread can be blocked on a pipe or a server.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        if *self.removes_files_on_drop.get_mut() {
            self.folder.close();
        }
    }
}
