//! Runs a query plan. The driver (the process that coordinates the job) submits the plan to Ballista's
//! scheduler, which runs in that same process. The driver then fetches the result from the executors.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ballista_core::JobId;
use ballista_core::client::BallistaClient;
use ballista_core::extension::{BallistaConfigGrpcEndpoint, SessionConfigExt};
use ballista_core::serde::protobuf::PartitionLocation;
use ballista_core::serde::protobuf::job_status::Status;
use ballista_scheduler::cluster::JobState;
use ballista_scheduler::scheduler_server::SchedulerServer;
use datafusion_proto::protobuf::{LogicalPlanNode, PhysicalPlanNode};
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use quorate_dataset::cluster::{Cluster, Output, Plan, SchemaMismatch, environment};
use quorate_dataset::datafusion::arrow::record_batch::RecordBatch;
use quorate_dataset::datafusion::error::{DataFusionError, Result};
use quorate_dataset::datafusion::prelude::{SessionConfig, SessionContext};
use quorate_dataset::{Error, Settings};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{interval, sleep};

use crate::history;
use crate::record::Progress;
use crate::reports;
use crate::secret::Secret;
use crate::task::{message, reports_folder};

/// The size limit for gRPC messages between processes. It is ample, because plans are small and data is sent
/// in pieces.
pub const MESSAGE_BYTES: usize = 64 << 20;

/// The maximum number of runs of a plan. A plan runs again if its result was lost or found to be wrong.
const ATTEMPTS: usize = 3;

#[derive(Clone)]
pub struct Scheduler {
    pub server: SchedulerServer<LogicalPlanNode, PhysicalPlanNode>,
    pub ended: Arc<dyn JobState>,
    /// The runtime on which the scheduler runs. Each job's driver has a separate runtime, which ends with the
    /// driver.
    pub runtime: Handle,
    pub secret: Secret,
}

/// Runs the query plans of one job on the cluster. Each run of a plan is submitted as a separate Ballista
/// job.
#[derive(Clone)]
pub struct Run {
    pub scheduler: Scheduler,
    pub name: String,
    pub folder: PathBuf,
    /// The number of partitions after a shuffle.
    pub partitions: usize,
    pub progress: Arc<watch::Sender<Progress>>,
    pub history: Arc<Mutex<History>>,
}

/// The accumulated progress and lineage (description of the stages) of a job's finished query plans.
#[derive(Default)]
pub struct History {
    progress: Progress,
    /// The description of the stages that have run: see [`history::lineage`].
    pub lineage: String,
}

/// Why a plan has no result.
enum Failure {
    /// The result was lost, or its record counts do not add up. Another attempt may succeed.
    Lost(String),
    Final(DataFusionError),
}

/// Adds Ballista's settings to a configuration, for any process that plans or runs a part of a plan.
pub fn ballista(config: SessionConfig) -> SessionConfig {
    config
        .upgrade_for_ballista()
        // With the adaptive planner, a job hangs when an executor dies.
        .set_bool("ballista.planner.adaptive.enabled", false)
        // Only the adaptive planner uses these counts.
        .set_bool("ballista.shuffle.collect_distinct_counts", false)
        // This cache is outside the memory limit.
        .set_bool("ballista.shuffle.cache_broadcast_reads", false)
        // The driver has chosen which joins broadcast a side. Ballista would refuse `NOT IN` above this size.
        .set_usize("ballista.optimizer.broadcast_join_threshold_bytes", usize::MAX)
        .set_usize("ballista.client.grpc_max_message_size", MESSAGE_BYTES)
}

impl Cluster for Run {
    fn run(&self, plan: Plan) -> BoxFuture<'static, Result<Output>> {
        let run = self.clone();
        async move {
            for attempt in 1.. {
                match run.attempt(&plan).await {
                    Ok(output) => return Ok(output),
                    Err(Failure::Final(error)) => return Err(error),
                    Err(Failure::Lost(cause)) if attempt < ATTEMPTS => {
                        log::warn!("{}: {cause}; it runs again", run.name);
                    }
                    Err(Failure::Lost(cause)) => return Err(DataFusionError::Execution(cause)),
                }
            }
            Err(DataFusionError::Internal("no attempt".into()))
        }
        .boxed()
    }

    fn folder(&self) -> PathBuf {
        self.folder.clone()
    }

    fn configure(&self, config: SessionConfig) -> SessionConfig {
        ballista(config)
    }
}

impl From<DataFusionError> for Failure {
    fn from(error: DataFusionError) -> Self {
        Failure::Final(error)
    }
}

impl From<ballista_core::error::BallistaError> for Failure {
    fn from(error: ballista_core::error::BallistaError) -> Self {
        Failure::Final(DataFusionError::Execution(error.to_string()))
    }
}

/// Cancels one of Ballista's jobs when dropped, unless the job has ended.
struct Running(Option<(Scheduler, JobId)>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some((scheduler, id)) = self.0.take() {
            let runtime = scheduler.runtime.clone();
            runtime.spawn(async move { scheduler.server.cancel_job(id).await });
        }
    }
}

impl Run {
    async fn attempt(&self, plan: &Plan) -> Result<Output, Failure> {
        let partitions = plan.properties().output_partitioning().partition_count();
        let secret = &self.scheduler.secret;
        let config = secret.configure(ballista(SessionConfig::new().with_target_partitions(self.partitions)));
        let context =
            Arc::new(SessionContext::new_with_config_rt(config, environment(&Settings::default())?));
        let (sender, statuses) = mpsc::channel(64);
        let server = &self.scheduler.server;
        let id = server.submit_physical_plan(&self.name, context, plan.clone(), Some(sender)).await?;
        let mut running = Running(Some((self.scheduler.clone(), id.clone())));
        let ended = self.end(&id, statuses).await;
        running.0 = None;
        self.remember(&id).await;
        let locations = ended?;
        let partitions = fetch(locations, partitions, secret).await.map_err(|cause| {
            Failure::Lost(format!("the result was lost before it could be fetched: {cause}"))
        })?;
        let folder = reports_folder(self.folder.clone(), &id);
        let reports = reports::read(&folder).map_err(|error| {
            let remedy = "all machines must reach the scheduler's --folder";
            DataFusionError::from(Error::Engine(format!(
                "cannot read {}: {error}; {remedy}",
                folder.display()
            )))
        })?;
        reports::check(plan, &reports).map_err(Failure::Lost)?;
        Ok(Output { partitions, counters: reports::counters(&reports) })
    }

    /// Waits for a Ballista job to end, and returns the locations of its output.
    async fn end(
        &self,
        id: &JobId,
        mut statuses: mpsc::Receiver<ballista_core::serde::protobuf::JobStatus>,
    ) -> Result<Vec<PartitionLocation>, Failure> {
        let mut looks = interval(Duration::from_millis(250));
        loop {
            let status = tokio::select! {
                Some(status) = statuses.recv() => Some(status),
                _ = looks.tick() => {
                    self.look(id).await;
                    self.scheduler.server.state.task_manager.get_job_status(id).await?
                }
            };
            match status.and_then(|status| status.status) {
                Some(Status::Successful(job)) => return Ok(job.partition_location),
                Some(Status::Failed(job)) => {
                    let error = match message(&job.error).map(|cause| (SchemaMismatch::decode(&cause), cause))
                    {
                        Some((Some(mismatch), _)) => DataFusionError::External(mismatch.into()),
                        Some((None, cause)) => Error::Engine(cause).into(),
                        None => DataFusionError::Execution(job.error),
                    };
                    return Err(Failure::Final(error));
                }
                _ => {}
            }
        }
    }

    /// Records the progress of a running job.
    async fn look(&self, id: &JobId) {
        let jobs = self.scheduler.server.state.task_manager.get_running_job_cache();
        if let Some(job) = jobs.get(id) {
            let progress = history::progress(&*job.execution_graph.read().await);
            let progress = self.history().progress.clone() + progress;
            self.progress.send_if_modified(|known| std::mem::replace(known, progress.clone()) != progress);
        }
    }

    /// Adds the progress and the lineage (a description of the stages) of a finished Ballista job to
    /// `history`.
    async fn remember(&self, id: &JobId) {
        for _ in 0..100 {
            if let Ok(Some(graph)) = self.scheduler.ended.get_execution_graph(id).await {
                let mut history = self.history();
                history.progress = history.progress.clone() + history::progress(&graph);
                history.lineage.push_str(&history::lineage(&graph));
                return;
            }
            // Ballista notifies its subscribers of the job's end just before it stores the job's graph of
            // stages, so retry.
            sleep(Duration::from_millis(10)).await;
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fetches the output by partition. If a partition has several locations, the last one is used, because the
/// earlier ones may be on executors that have died.
async fn fetch(
    locations: Vec<PartitionLocation>,
    partitions: usize,
    secret: &Secret,
) -> Result<Vec<Vec<RecordBatch>>, ballista_core::error::BallistaError> {
    let by_partition = |location: PartitionLocation| {
        location.partition_id.clone().map(|id| (id.partition_id as usize, (id, location)))
    };
    let latest: BTreeMap<_, _> = locations.into_iter().filter_map(by_partition).collect();
    let mut output = vec![vec![]; partitions];
    for (partition, (id, location)) in latest {
        let Some(executor) = &location.executor_meta else { continue };
        let port = executor.port as u16;
        let tls = Some(Arc::new(BallistaConfigGrpcEndpoint::new(secret.client())));
        let mut client =
            BallistaClient::try_new(&executor.host, port, MESSAGE_BYTES, secret.is_set(), tls, 3, 200, 0, 0)
                .await?;
        let batches = client
            .fetch_partition(&executor.id, &id.into(), location.file_id, location.layout(), true)
            .await?;
        let batches = batches.try_collect::<Vec<_>>().await?;
        if let Some(output) = output.get_mut(partition) {
            *output = batches;
        }
    }
    Ok(output)
}
