//! Background tasks, each with a name and its last failure.
//!
//! Tasks with the same name, such as one for each group, are reported together as one *worker*.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// A background task that has not been started yet, with its name.
pub type Worker = (&'static str, Pin<Box<dyn Future<Output = ()> + Send>>);

#[derive(Clone, Debug, Default)]
pub struct WorkerStatus {
    /// The number of tasks that run.
    pub tasks: usize,
    pub failures: u64,
    pub last_failure: Option<(SystemTime, String)>,
}

#[derive(Default)]
pub struct Workers(Mutex<BTreeMap<&'static str, Arc<Mutex<WorkerStatus>>>>);

/// A guard that keeps a task counted as running until the guard is dropped.
struct Running(Arc<Mutex<WorkerStatus>>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.lock().tasks -= 1;
    }
}

tokio::task_local! {
    static CURRENT: Running;
}

impl Workers {
    pub fn spawn(&self, runtime: &Handle, (name, task): Worker) -> AbortHandle {
        let status = Arc::clone(self.0.lock().entry(name).or_default());
        status.lock().tasks += 1;
        runtime.spawn(CURRENT.scope(Running(status), task)).abort_handle()
    }

    pub fn statuses(&self) -> BTreeMap<&'static str, WorkerStatus> {
        self.0.lock().iter().map(|(name, status)| (*name, status.lock().clone())).collect()
    }
}

/// Logs a failure as a warning, and [records](record_failure) it.
pub fn report_failure(failure: impl Display) {
    tracing::warn!("{failure}");
    record_failure(failure);
}

/// Records a failure of the worker that calls this. Outside a worker it does nothing.
pub fn record_failure(failure: impl Display) {
    _ = CURRENT.try_with(|Running(status)| {
        let mut status = status.lock();
        status.failures += 1;
        status.last_failure = Some((SystemTime::now(), failure.to_string()));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_worker_has_its_running_tasks_and_its_last_failure() {
        let workers = Workers::default();
        let (failed, has_failed) = tokio::sync::oneshot::channel();
        let failing = async move {
            report_failure("first");
            report_failure("second");
            _ = failed.send(());
        };
        workers.spawn(&Handle::current(), ("a", Box::pin(std::future::pending())));
        workers.spawn(&Handle::current(), ("a", Box::pin(failing)));
        workers.spawn(&Handle::current(), ("b", Box::pin(std::future::pending())));
        record_failure("outside");
        assert_eq!(workers.statuses()["a"].tasks, 2);
        // The runtime has one thread, so `failing` runs to its end before this `await` returns. It is
        // therefore not counted among the running tasks below.
        has_failed.await.expect("it runs");
        let statuses = workers.statuses();
        assert_eq!([statuses["a"].tasks, statuses["b"].tasks], [1, 1]);
        assert_eq!([statuses["a"].failures, statuses["b"].failures], [2, 0]);
        assert_eq!(statuses["a"].last_failure.as_ref().map(|(_, text)| text.as_str()), Some("second"));
    }
}
