//! A source of records that the program holds in memory.

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::node::Source;
use crate::plan::Plan;

pub struct List {
    pub batches: Result<Vec<RecordBatch>>,
    pub schema: SchemaRef,
}

impl Source for List {
    fn describe(&self) -> String {
        format!("{} records", self.batches.iter().flatten().map(RecordBatch::num_rows).sum::<usize>())
    }

    fn plan(&self, context: Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
        async move {
            let batches =
                self.batches.as_ref().map_err(|error| DataFusionError::Execution(error.to_string()))?;
            let partitions = context.session_config().target_partitions();
            let total: usize = batches.iter().map(RecordBatch::num_rows).sum();
            let per_partition = total.div_ceil(partitions).max(1);
            let mut parts = vec![vec![]; partitions];
            let mut before = 0;
            for batch in batches {
                let mut from = 0;
                while from < batch.num_rows() {
                    let partition = (before + from) / per_partition;
                    let to = ((partition + 1) * per_partition - before).min(batch.num_rows());
                    parts[partition].push(batch.slice(from, to - from));
                    from = to;
                }
                before += batch.num_rows();
            }
            let source = MemorySourceConfig::try_new(&parts, self.schema.clone(), None)?;
            Ok(DataSourceExec::from_data_source(source) as Plan)
        }
        .boxed()
    }
}
