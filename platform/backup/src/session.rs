//! What the backup commands share: retries of calls, parallel transfers, and the display of progress.

use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_api::rpc::Rpc;
use quorate_cli::{Context, Output, bytes};
use quorate_client::progress::Progress;
use quorate_client::{Client, ClientError, Connection};
use tokio::runtime::Handle;
use tonic::{Code, Status};

use super::{Group, Kinds, Result, failed};

/// The longest wait for an answer or for the next part of a transfer, unless `--command-timeout` is given.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The pauses before a call is repeated. Their sum is longer than a leader election takes.
const RETRY_PAUSES_MS: [u64; 4] = [100, 500, 1000, 2000];

/// The number of blobs that are transferred or read at a time.
const WORKERS: usize = 16;

/// The maximum number of blobs that wait for a worker.
const QUEUED: usize = 256;

pub struct Session {
    pub output: Output,
    pub(crate) client: Client,
    pub(crate) kinds: Kinds,
    pub(crate) timeout: Duration,
    pub(crate) runtime: Handle,
    work: Mutex<Work>,
    /// The saved settings that a restore has not applied.
    pub(crate) left_out: Mutex<Vec<String>>,
}

#[derive(Default)]
struct Work {
    progress: Progress,
    subject: String,
    /// The bytes of `subject` that have been processed. `total` is the size of `subject`, if known.
    done: u64,
    total: Option<u64>,
}

pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn has_code(error: &ClientError, wanted: Code) -> bool {
    matches!(error, ClientError::Refused { code, .. } if *code == wanted)
}

/// Returns true if a call may succeed later, at another member, or after a new login.
fn is_transient(error: &ClientError) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unauthenticated, Unavailable, Unknown};
    let codes = [Cancelled, DeadlineExceeded, Internal, Unauthenticated, Unavailable, Unknown];
    matches!(error, ClientError::Unreachable(_))
        || codes.into_iter().any(|code| has_code(error, code))
        || error.says("revision of auth store is old")
}

impl Session {
    /// Runs blocking work in a thread of its own.
    pub async fn run(
        context: &Context,
        kinds: Kinds,
        work: impl FnOnce(&Session) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let timeout = context.client.whole_timeout().unwrap_or(TIMEOUT);
        let client = context.client.with_timeout(timeout);
        let session = Session {
            output: context.output,
            kinds,
            client,
            timeout,
            runtime: Handle::current(),
            work: Mutex::default(),
            left_out: Mutex::default(),
        };
        let done = tokio::task::spawn_blocking(move || work(&session)).await;
        done.unwrap_or_else(|error| Err(ClientError::Input(error.to_string())))
    }

    pub(crate) fn group<'a>(&'a self, saved: Option<&'a pb::SavedGroup>) -> Result<Group<'a>> {
        Group::of(&self.kinds, saved)
    }

    /// Runs `attempt`, and repeats it after a transient error. `attempt` must be idempotent.
    pub fn retry<T>(&self, mut attempt: impl FnMut(&Connection) -> Result<T>) -> Result<T> {
        let mut pauses = RETRY_PAUSES_MS.into_iter();
        loop {
            let mut is_corrupt = false;
            let result = self.runtime.block_on(self.client.connect()).and_then(|connection| {
                attempt(&connection)
                    .inspect_err(|it| is_corrupt = self.client.avoid_if_corrupt(&connection, it))
            });
            match (result, pauses.next()) {
                (Err(_), Some(_)) if is_corrupt => {}
                (Err(error), Some(ms)) if is_transient(&error) => thread::sleep(Duration::from_millis(ms)),
                (result, _) => return result,
            }
            self.client.start_over();
        }
    }

    /// Makes an idempotent call.
    pub fn call<Q: Rpc>(&self, request: &Q) -> Result<Q::Response> {
        self.retry(|connection| self.wait(connection, connection.call(request)))
    }

    /// Blocks until `step` completes: a unary call, or one send or receive on a stream. Fails at the timeout.
    pub fn wait<T>(
        &self,
        connection: &Connection,
        step: impl Future<Output = Result<T, Status>>,
    ) -> Result<T> {
        let late = || {
            Status::deadline_exceeded(format!("no progress within {:?} (--command-timeout)", self.timeout))
        };
        let result = self.runtime.block_on(async { tokio::time::timeout(self.timeout, step).await });
        result.unwrap_or_else(|_| Err(late())).map_err(|status| connection.refused(&status))
    }

    /// Fetches the backup plan: the cluster's settings and groups. Success also shows that the cluster
    /// supports backups, and that the caller may make them.
    pub fn plan(&self) -> Result<pb::BackupPlanResponse> {
        let planned = self.retry(|connection| {
            if connection
                .metadata()
                .iter()
                .any(|(name, value)| *name == "quorate-keyspace" && value != "default")
            {
                return Err(ClientError::Input(
                    "this command is for the whole cluster: leave --keyspace out".into(),
                ));
            }
            self.wait(connection, connection.call(&pb::BackupPlanRequest {}))
        });
        planned.map_err(|error| match error.is_unimplemented() || error.says("release 0.4") {
            true => ClientError::Explained(
                Box::new(error),
                "this needs a cluster at level 6 (see `quorate upgrade`); `quorate snapshot save` works with every \
                 release"
                    .into(),
            ),
            false => error,
        })
    }

    /// Begins to show the progress of the work on `subject`. `total` is its size in bytes, if known.
    pub fn begin(&self, subject: String, total: Option<u64>) {
        let mut work = locked(&self.work);
        work.subject = subject;
        work.total = total;
        work.done = 0;
        drop(work);
        self.advance(0);
    }

    pub fn advance(&self, more: u64) {
        let mut work = locked(&self.work);
        work.done = work.done.saturating_add(more);
        let text = match work.total {
            Some(total) => format!("{}: {} of {}", work.subject, bytes(work.done.min(total)), bytes(total)),
            None => format!("{}: {}", work.subject, bytes(work.done)),
        };
        work.progress.show(text);
    }

    /// Removes the progress line from the terminal, so that something else can be printed.
    pub fn clear(&self) {
        locked(&self.work).progress.clear();
    }

    /// Reports a saved setting that does not fit the cluster. `text` names it, and says why.
    pub fn leave_out(&self, text: String) {
        self.warn(&text);
        locked(&self.left_out).push(text);
    }

    pub fn warn(&self, text: impl std::fmt::Display) {
        let work = locked(&self.work);
        work.progress.clear();
        eprintln!("quorate: {text}");
    }
}

/// Runs `work` on each job that `produce` submits, in several threads. The first error stops both the workers
/// and `produce`.
pub fn in_parallel<T: Send, R>(
    produce: impl FnOnce(&mut dyn FnMut(T) -> Result<()>) -> Result<R>,
    work: impl Fn(T) -> Result<()> + Sync,
) -> Result<R> {
    let (queue, jobs) = mpsc::sync_channel(QUEUED);
    let jobs = Mutex::new(jobs);
    let failure = Mutex::new(None);
    let next = || locked(&jobs).recv().ok();
    let has_failed = || locked(&failure).is_some();
    let worker = || {
        while let Some(job) = next() {
            if !has_failed()
                && let Err(error) = work(job)
            {
                locked(&failure).get_or_insert(error);
            }
        }
    };
    let produced = thread::scope(|scope| {
        // The queue is dropped at the end of this closure, which ends the workers.
        let queue = queue;
        let mut started = 0;
        produce(&mut |job| {
            if started < WORKERS {
                thread::Builder::new().spawn_scoped(scope, worker).map_err(failed("a new thread"))?;
                started += 1;
            }
            let is_sent = !has_failed() && queue.send(job).is_ok();
            is_sent.then_some(()).ok_or_else(|| ClientError::Input("a transfer has failed".into()))
        })
    });
    locked(&failure).take().map_or(produced, Err)
}
