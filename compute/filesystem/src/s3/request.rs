//! Runs async requests for callers that block.
//!
//! The requests run on an async runtime of their own. So connections outlive the runtime of a job, and
//! transfers continue while the job's threads are busy computing.

use std::io;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, sync_channel};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::AbortHandle;

use crate::blocking::blocking;

static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().thread_name("s3").enable_all().build());

pub fn runtime() -> io::Result<&'static Handle> {
    RUNTIME.as_ref().map(Runtime::handle).map_err(|error| io::Error::other(error.to_string()))
}

/// A request that is under way. Dropping it cancels the request.
pub struct Pending<T> {
    answer: Receiver<io::Result<T>>,
    task: AbortHandle,
}

impl<T: Send + 'static> Pending<T> {
    pub fn start(request: impl Future<Output = io::Result<T>> + Send + 'static) -> io::Result<Self> {
        let (send, answer) = sync_channel(1);
        let task = runtime()?.spawn(async move {
            // The receiver may have been dropped.
            let _ = send.send(request.await);
        });
        Ok(Pending { answer, task: task.abort_handle() })
    }

    pub fn wait(self) -> io::Result<T> {
        let answer = blocking(|| self.answer.recv());
        answer.map_err(|_| io::Error::other("a request to S3 panicked"))?
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs a request, and blocks until it has finished.
pub fn run<T: Send + 'static>(
    request: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    Pending::start(request)?.wait()
}
