//! [`ReadExec`]: reading files as a node of DataFusion's plan.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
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
use quorate_reader::{Layout, Reader, Split, splits};
use tokio::runtime::Handle;

use crate::encode::{Batches, records};
use crate::error::{SchemaMismatch, unreadable};
use crate::plan::Plan;
use crate::row::Row;
use crate::source::inputs::Inputs;
use crate::stage::Threads;

/// A [`Split`] (a part of a file) as the tuple `(file, from, to)`, so that it can be stored in a record
/// batch.
type SplitRow = (u64, u64, Option<u64>);

/// Reads splits of files. Its input plan yields one record for each split to read. Because the splits are
/// data, both DataFusion and Ballista can divide a table among tasks.
#[derive(Debug)]
pub struct ReadExec {
    layout: Arc<Layout>,
    /// The columns that are read.
    projection: Vec<usize>,
    splits: Plan,
    properties: Arc<PlanProperties>,
}

impl ReadExec {
    pub fn new(layout: Arc<Layout>, projection: Vec<usize>, partitions: usize) -> Result<Self> {
        let partitions = splits(&layout, partitions)?;
        Self::of_splits(layout, projection, partitions)
    }

    /// Creates the plan node from the splits (parts of files) of each partition.
    pub fn of_splits(
        layout: Arc<Layout>,
        projection: Vec<usize>,
        partitions: Vec<Vec<Split>>,
    ) -> Result<Self> {
        let row = |split: Split| (split.file as u64, split.from, split.to);
        let partitions =
            partitions.into_iter().map(|splits| Batches::new(splits.into_iter().map(row)).collect());
        let partitions = partitions.collect::<Result<Vec<Vec<RecordBatch>>>>()?;
        let source = MemorySourceConfig::try_new(&partitions, SplitRow::schema(), None)?;
        Self::over(layout, projection, DataSourceExec::from_data_source(source))
    }

    /// Creates the plan node. Its input is a plan that yields the splits (parts of files) to read.
    pub fn over(layout: Arc<Layout>, projection: Vec<usize>, splits: Plan) -> Result<Self> {
        let schema = Arc::new(layout.schema().project(&projection)?);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(splits.properties().output_partitioning().partition_count()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(ReadExec { layout, projection, splits, properties: Arc::new(properties) })
    }

    pub fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    pub fn projection(&self) -> &[usize] {
        &self.projection
    }

    fn with_splits(&self, mut children: Vec<Plan>) -> Result<Plan> {
        let missing = || DataFusionError::Internal("a reader without splits".into());
        let splits = children.pop().ok_or_else(missing)?;
        Ok(Arc::new(Self::over(self.layout.clone(), self.projection.clone(), splits)?))
    }
}

impl DisplayAs for ReadExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let names: Vec<&str> =
            self.projection.iter().map(|at| self.layout.columns[*at].name.as_str()).collect();
        write!(f, "ReadExec: {} of {} files", names.join(", "), self.layout.files.len())
    }
}

impl ExecutionPlan for ReadExec {
    fn name(&self) -> &str {
        "ReadExec"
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
        self.with_splits(children)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.with_splits(children)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut builder = RecordBatchReceiverStream::builder(self.schema(), 2);
        let (layout, projection, out) = (self.layout.clone(), self.projection.clone(), builder.tx());
        let batch_rows = context.session_config().batch_size();
        let thread = context.session_config().get_extension::<Threads>().and_then(|threads| threads.begin());
        let inputs = Inputs::of(&context);
        let splits = self.splits.execute(partition, context)?;
        let runtime = Handle::current();
        builder.spawn_blocking(move || {
            let splits = runtime.block_on(splits.try_collect::<Vec<_>>())?;
            let split = |(file, from, to)| Split { file: file as usize, from, to };
            let splits = records::<SplitRow>(splits)?.into_iter().map(split).collect();
            for batch in Reader::new(layout.clone(), splits, &projection, batch_rows) {
                let batch = batch.map_err(|error| {
                    if layout.is_complete {
                        return unreadable(error);
                    }
                    let mismatch = SchemaMismatch { path: error.path.clone(), cause: error.to_string() };
                    inputs.add_mismatch(&mismatch);
                    DataFusionError::External(mismatch.into())
                })?;
                if out.blocking_send(Ok(batch)).is_err() {
                    break;
                }
            }
            drop(thread);
            Ok(())
        });
        Ok(builder.build())
    }

    /// Estimates the table's size, so that joins hold the smaller table in memory.
    fn partition_statistics(&self, _: Option<usize>) -> Result<Arc<Statistics>> {
        let bytes: u64 = self.layout.files.iter().map(|file| file.bytes).sum();
        let bytes = bytes as usize * self.projection.len() / self.layout.columns.len().max(1);
        let unknown = Statistics::new_unknown(&self.schema());
        Ok(Arc::new(Statistics { total_byte_size: Precision::Inexact(bytes), ..unknown }))
    }
}
