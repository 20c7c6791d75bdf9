//! Ends the stages of a cluster's task when the task ends. Ballista keeps reading their output after a task
//! is cancelled.

use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use futures::stream::try_unfold;
use tokio::sync::watch;

use crate::error::Error;

/// An extension of a task's configuration. The task has ended when the sender is dropped.
pub struct Attempt(pub watch::Receiver<()>);

impl Attempt {
    /// Wraps the output of a stage, so that it is dropped and fails when the task ends.
    pub(crate) fn limit(&self, output: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = output.schema();
        let batches = try_unfold((output, self.0.clone()), |(mut output, mut task)| async move {
            let batch = tokio::select! {
                batch = output.next() => batch.transpose()?,
                _ = task.changed() => return Err(Error::Cancelled.into()),
            };
            Ok(batch.map(|batch| (batch, (output, task))))
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, batches.fuse()))
    }
}
