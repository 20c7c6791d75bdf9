//! [`ScanExec`]: reading a table as a node of DataFusion's plan.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Statistics};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchReceiverStream;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, ReplaceChildrenOptions,
};
use futures::TryStreamExt;
use quorate_reader::Split;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::mpsc::Sender;

use crate::encode::{Batches, records};
use crate::plan::Plan;
use crate::row::Row;
use crate::source::inputs::{Inputs, SampledRead};
use crate::stage::Threads;

/// A [`Split`] as the tuple `(file, from, to)`, so that it can be stored in a record batch.
type SplitRow = (u64, u64, Option<u64>);

/// Describes how some columns of a table are read, so that any process can read any split of it.
pub trait Scan: fmt::Debug + fmt::Display + DeserializeOwned + Serialize + Send + Sync + 'static {
    /// The name of the plan's node.
    const NAME: &str;

    fn schema(&self) -> Result<SchemaRef>;

    /// Estimates the bytes that are read, so that joins hold the smaller table in memory.
    fn bytes(&self) -> usize;

    /// Returns the number of rows, if the table states it.
    fn rows(&self) -> Option<usize> {
        None
    }

    /// Returns true if the types were inferred from a sample, so that a value may not fit them.
    fn is_sampled(&self) -> bool;

    /// Reads splits in order. It blocks.
    fn read(&self, splits: Vec<Split>, task: &ScanTask) -> Result<()>;
}

/// The reading of one partition.
pub struct ScanTask {
    pub inputs: Arc<Inputs>,
    pub batch_rows: usize,
    out: Sender<Result<RecordBatch>>,
}

impl ScanTask {
    /// Passes rows on. Breaks if no more are wanted.
    pub fn send(&self, rows: RecordBatch) -> ControlFlow<()> {
        self.out.blocking_send(Ok(rows)).map_or(ControlFlow::Break(()), ControlFlow::Continue)
    }

    pub fn is_cancelled(&self) -> bool {
        self.out.is_closed()
    }
}

/// Reads splits of a table. Its input plan yields one record for each split to read. Because the splits are
/// data, both DataFusion and Ballista can divide a table among tasks.
#[derive(Debug)]
pub struct ScanExec<S> {
    scan: Arc<S>,
    splits: Plan,
    properties: Arc<PlanProperties>,
}

impl<S: Scan> ScanExec<S> {
    /// Creates the plan node from the splits of each partition.
    pub(crate) fn of_partitions(scan: S, partitions: Vec<Vec<Split>>) -> Result<Self> {
        let row = |split: Split| (split.file as u64, split.from, split.to);
        let partitions =
            partitions.into_iter().map(|splits| Batches::new(splits.into_iter().map(row)).collect());
        let partitions = partitions.collect::<Result<Vec<Vec<RecordBatch>>>>()?;
        let source = MemorySourceConfig::try_new(&partitions, SplitRow::schema(), None)?;
        Self::of_input(Arc::new(scan), vec![DataSourceExec::from_data_source(source)])
    }

    /// Creates the plan node. Its only input is a plan that yields the splits to read.
    pub(crate) fn of_input(scan: Arc<S>, mut inputs: Vec<Plan>) -> Result<Self> {
        let splits = inputs.pop().ok_or_else(|| DataFusionError::Internal("a scan without splits".into()))?;
        let properties = PlanProperties::new(
            EquivalenceProperties::new(scan.schema()?),
            Partitioning::UnknownPartitioning(splits.properties().output_partitioning().partition_count()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(ScanExec { scan, splits, properties: Arc::new(properties) })
    }

    pub(crate) fn scan(&self) -> &S {
        &self.scan
    }
}

impl<S: Scan> DisplayAs for ScanExec<S> {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let schema = self.schema();
        let names: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "{}: {} of {}", S::NAME, names.join(", "), self.scan)
    }
}

impl<S: Scan> ExecutionPlan for ScanExec<S> {
    fn name(&self) -> &str {
        S::NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.splits]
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
        Ok(Arc::new(Self::of_input(self.scan.clone(), children)?))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::of_input(self.scan.clone(), children)?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut builder = RecordBatchReceiverStream::builder(self.schema(), 2);
        let config = context.session_config();
        let scan = self.scan.clone();
        let task =
            ScanTask { inputs: Inputs::of(&context), batch_rows: config.batch_size(), out: builder.tx() };
        let thread = config.get_extension::<Threads>().and_then(|threads| threads.begin());
        let splits = self.splits.execute(partition, context)?;
        let runtime = Handle::current();
        let sampled = scan.is_sampled().then(|| task.inputs.begin_sampled_read());
        builder.spawn_blocking(move || {
            let splits = runtime.block_on(splits.try_collect::<Vec<_>>())?;
            let split = |(file, from, to)| Split { file: file as usize, from, to };
            scan.read(records::<SplitRow>(splits)?.into_iter().map(split).collect(), &task)?;
            sampled.into_iter().for_each(SampledRead::succeed);
            drop(thread);
            Ok(())
        });
        Ok(builder.build())
    }

    /// DataFusion would answer from exact statistics without reading the table. It gets no ranges of values,
    /// since it drops a sort if even an inexact range has one value.
    fn partition_statistics(&self, _: Option<usize>) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        statistics.total_byte_size = Precision::Inexact(self.scan.bytes());
        statistics.num_rows = self.scan.rows().map_or(Precision::Absent, Precision::Inexact);
        Ok(Arc::new(statistics))
    }
}
