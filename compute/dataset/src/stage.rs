//! A stage, which is the user code between two shuffles, and the environment in which that code runs.
//!
//! User code is synchronous and may block, so each partition of a stage has a thread. The thread sends its
//! output through a bounded channel, which provides backpressure. When the channel's receiver is dropped, the
//! thread notices at its next record batch, and stops waiting for its input.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::EmptyRecordBatchStream;
use futures::StreamExt;
use futures::future::{Either, select};
use tokio::runtime::Handle;
use tokio::sync::mpsc::Sender;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{Error, SchemaMismatch};
use crate::step::{Flow, Halt, Step};

/// A stage's code, for one partition.
pub type Run = Arc<dyn Fn(&Task, &mut [Input], &mut dyn FnMut(RecordBatch) -> Flow) -> Flow + Send + Sync>;

/// A stage: the user code between two shuffles. All partitions of the stage share this value.
pub struct Stage {
    /// The job's name. With this name and the stage's `number`, another process can find this stage.
    pub job: Arc<str>,
    pub number: usize,
    /// The steps, in the order in which a record passes them; at least one.
    pub steps: Vec<Step>,
    pub schema: SchemaRef,
    pub run: Run,
}

impl fmt::Debug for Stage {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.debug_list().entries(&self.steps).finish()
    }
}

/// The threads of one computation, such as a `collect`. The computation ends only when all its threads have
/// ended, so that none of its code runs or writes afterwards.
pub struct Threads(Arc<Semaphore>);

impl Threads {
    const MOST: u32 = 1 << 20;

    pub fn new() -> Self {
        Threads(Arc::new(Semaphore::new(Self::MOST as usize)))
    }

    pub fn begin(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }

    pub async fn ended(&self) {
        drop(self.0.acquire_many(Self::MOST).await);
    }
}

/// One partition of a stage while it runs.
pub struct Task {
    pub partition: usize,
    pub context: Arc<TaskContext>,
    pub runtime: Handle,
    pub out: Sender<Result<RecordBatch>>,
    pub counters: Mutex<BTreeMap<String, u64>>,
    pub side: Option<RecordBatch>,
    /// A permit of the computation's [`Threads`]. The task holds it while it runs, so that the computation
    /// waits for the task.
    pub thread: Option<OwnedSemaphorePermit>,
}

impl Task {
    /// Returns true once this task's output has no reader.
    pub fn is_cancelled(&self) -> bool {
        self.out.is_closed()
    }

    /// Waits until this task's output has no reader.
    pub fn cancelled(&self) -> impl Future<Output = ()> + Send + use<> {
        let out = self.out.clone();
        async move { out.closed().await }
    }

    pub fn count(&self, name: &str, more: u64) {
        let mut counters = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
        match counters.get_mut(name) {
            Some(total) => *total += more,
            None => drop(counters.insert(name.to_owned(), more)),
        }
    }

    /// Returns the default number of partitions after a shuffle.
    pub fn target_partitions(&self) -> usize {
        self.context.session_config().target_partitions()
    }
}

/// The record batches that a task reads.
pub struct Input {
    stream: SendableRecordBatchStream,
    runtime: Handle,
    out: Sender<Result<RecordBatch>>,
    /// If this input is a data source: the step to which its errors are attributed. Errors of other inputs
    /// are passed on unchanged, because a compute cluster needs their original types to recover from them.
    pub source: Option<Step>,
}

impl Input {
    pub fn new(stream: SendableRecordBatchStream, task: &Task) -> Self {
        Input { stream, runtime: task.runtime.clone(), out: task.out.clone(), source: None }
    }

    pub fn next(&mut self) -> Flow<Option<RecordBatch>> {
        let next = pin!(self.stream.next());
        let cancelled = pin!(self.out.closed());
        match self.runtime.block_on(select(next, cancelled)) {
            Either::Left((batch, _)) => batch.transpose().map_err(|error| match self.source {
                Some(step) if SchemaMismatch::of(&error).is_none() => {
                    Error::step(step, Error::from(error)).into()
                }
                _ => error.into(),
            }),
            Either::Right(_) => Err(Box::new(Halt::Enough)),
        }
    }

    pub fn schema(&self) -> SchemaRef {
        self.stream.schema()
    }

    /// Takes the unread batches as a stream, and leaves this input empty.
    pub fn take(&mut self) -> SendableRecordBatchStream {
        let empty = EmptyRecordBatchStream::new(self.stream.schema());
        std::mem::replace(&mut self.stream, Box::pin(empty))
    }
}

impl Stage {
    /// Runs the stage for one partition, and returns the number of records written.
    pub fn run(&self, task: &Task, inputs: &mut [Input]) -> Result<u64> {
        let step = self.steps[self.steps.len() - 1];
        let mut written = 0;
        let mut send = |batch: RecordBatch| {
            written += batch.num_rows() as u64;
            task.out.blocking_send(Ok(batch)).map_err(|_| Box::new(Halt::Enough))
        };
        match step.contain(|| (self.run)(task, inputs, &mut send)) {
            Ok(()) => Ok(written),
            Err(halt) => match *halt {
                Halt::Enough => Ok(written),
                Halt::Failed(error) => Err(error),
            },
        }
    }
}
