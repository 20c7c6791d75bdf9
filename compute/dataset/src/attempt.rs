//! Stops the stages of a task's query plan when that task ends on a cluster. Without this, Ballista would
//! keep reading the stages' output after the task is cancelled.

use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use futures::stream::try_unfold;
use tokio::sync::watch;

use crate::error::Error;

/// Tells the stages of a task that the task has ended. The signal is that the channel's sender is dropped.
/// This value is stored as an extension in the task's `SessionConfig`.
pub struct Attempt(pub watch::Receiver<()>);

impl Attempt {
    /// Wraps the output stream of a stage. When the task ends, the wrapper drops the stream and
    /// returns [`Error::Cancelled`].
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
