//! The cache behind `persist`. It keeps a dataset's record batches in memory, and spills to disk those that
//! exceed the memory limit.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::StreamExt;
use tokio::runtime::Handle;

use crate::job::Job;
use crate::plan::Plan;
use crate::remote::cluster;
use crate::step::Step;
use crate::stored::Stored;

pub struct Cache {
    kept: Mutex<Option<Kept>>,
    stored: Stored,
}

#[derive(Clone)]
enum Kept {
    Here(Vec<Arc<Partition>>),
    /// On a cluster, the batches are kept in one file for each partition. These are the files' paths.
    Files(Vec<String>),
}

struct Partition {
    batches: Vec<RecordBatch>,
    /// The spill file, with the batches that arrived when the memory was full.
    file: Option<Arc<dyn SpillFile>>,
    spill: SpillManager,
    _memory: Arc<MemoryReservation>,
}

impl Cache {
    pub fn new(job: &Job, step: Step, schema: SchemaRef) -> Self {
        Cache { kept: Mutex::default(), stored: Stored::new(job, step, schema) }
    }

    /// Returns a plan that reads the cached batches, if there are any.
    pub fn plan(&self) -> Option<Result<Plan>> {
        let partitions = match self.kept.lock().unwrap_or_else(PoisonError::into_inner).clone()? {
            Kept::Here(partitions) => partitions,
            Kept::Files(paths) => return Some(self.stored.plan(paths)),
        };
        let schema = partitions.first()?.spill.schema().clone();
        let streams = partitions.into_iter().map(|partition| partition as Arc<dyn PartitionStream>).collect();
        let plan = StreamingTableExec::try_new(schema, streams, None, [], false, None);
        Some(plan.map(|plan| Arc::new(plan) as Plan))
    }

    /// Runs `input`, keeps its output, and returns a plan that reads it.
    pub async fn fill(&self, input: Plan, context: &Arc<TaskContext>) -> Result<Plan> {
        let kept = match cluster(context) {
            Some(cluster) => Kept::Files(self.stored.fill(input, &cluster.folder(), context).await?),
            None => Kept::Here(keep(input, context).await?),
        };
        *self.kept.lock().unwrap_or_else(PoisonError::into_inner) = Some(kept);
        self.plan().unwrap_or_else(|| Err(DataFusionError::Internal("a dataset without partitions".into())))
    }

    pub fn clear(&self) {
        *self.kept.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

async fn keep(input: Plan, context: &Arc<TaskContext>) -> Result<Vec<Arc<Partition>>> {
    let memory = MemoryConsumer::new("persist").with_can_spill(true).register(context.memory_pool());
    let keeper =
        Keeper { memory: Arc::new(memory), context: context.clone(), failed: AtomicBool::new(false) };
    let keeper = Arc::new(keeper);
    let mut partitions = vec![];
    for at in 0..input.properties().output_partitioning().partition_count() {
        let (stream, keeper, runtime) =
            (input.execute(at, context.clone())?, keeper.clone(), Handle::current());
        partitions.push(tokio::task::spawn_blocking(move || keeper.keep(stream, &runtime)));
    }
    let mut kept = vec![];
    for partition in partitions {
        kept.push(partition.await.map_err(|error| DataFusionError::External(error.into()))?);
    }
    kept.into_iter().collect()
}

/// Stores the partitions of one persisted dataset, in memory or in spill files.
struct Keeper {
    memory: Arc<MemoryReservation>,
    context: Arc<TaskContext>,
    /// Set once a partition has failed, so that the others stop.
    failed: AtomicBool,
}

impl Keeper {
    fn keep(&self, stream: SendableRecordBatchStream, runtime: &Handle) -> Result<Arc<Partition>> {
        let result = self.read(stream, runtime);
        self.failed.fetch_or(result.is_err(), Ordering::Relaxed);
        result
    }

    fn read(&self, mut stream: SendableRecordBatchStream, runtime: &Handle) -> Result<Arc<Partition>> {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let spill = SpillManager::new(self.context.runtime_env(), metrics, stream.schema());
        let mut batches = vec![];
        let mut file = None;
        while !self.failed.load(Ordering::Relaxed)
            && let Some(batch) = runtime.block_on(stream.next())
        {
            let batch = batch?;
            if file.is_none() && self.memory.try_grow(batch.get_array_memory_size()).is_ok() {
                batches.push(batch);
                continue;
            }
            let file = match &mut file {
                Some(file) => file,
                None => file.insert(spill.create_in_progress_file("persist")?),
            };
            file.append_batch(&batch)?;
        }
        let file = match &mut file {
            Some(file) => file.finish()?,
            None => None,
        };
        Ok(Arc::new(Partition { batches, file, spill, _memory: self.memory.clone() }))
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        self.spill.schema()
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let memory = futures::stream::iter(self.batches.clone().into_iter().map(Ok));
        let disk = match self.file.clone().map(|file| self.spill.read_spill_as_stream(file, None)) {
            None => futures::stream::empty().boxed(),
            Some(Ok(stream)) => stream.boxed(),
            Some(Err(error)) => futures::stream::iter([Err(error)]).boxed(),
        };
        Box::pin(RecordBatchStreamAdapter::new(self.schema().clone(), memory.chain(disk)))
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "Partition({} batches in memory)", self.batches.len())
    }
}

impl fmt::Display for Cache {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        f.write_str(if kept.is_some() { "persist: kept" } else { "persist: not computed yet" })
    }
}
