//! The threads of all caches: one for each processor, with a low priority.
//!
//! Each has a runtime of its own, in which tasks run in the order of their wake-ups. So a task that is woken
//! by one connection runs after all other ready connections, and finds a whole batch.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_node::threads::lower_priority_by;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The number of further threads, for long work, that all runtimes together may start.
const MAX_BLOCKING_THREADS: usize = 32;

/// A cache executes one call at a time, so more threads for its connections would only contend for it.
const MAX_THREADS_PER_CACHE: usize = 8;

/// These threads get half the processor share of normal ones. Background priority would be too low: the
/// threads also run their groups' orderers, and a leader that steps down has only a moment to hand over its
/// last writes.
const NICENESS: i32 = 3;

const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// A thread, which ends when the sender is dropped.
type Running = (oneshot::Sender<()>, JoinHandle<()>);

pub struct Threads {
    runtimes: Vec<Handle>,
    running: Mutex<Vec<Running>>,
}

impl Threads {
    /// Starts as many of the threads as the system allows. If that is none, caches run in `fallback`.
    pub fn start(fallback: &Handle) -> Threads {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let warn = |error: &io::Error| tracing::warn!("a thread for caches cannot be started: {error}");
        let start = |_| start_thread((MAX_BLOCKING_THREADS / count).max(2)).inspect_err(warn).ok();
        let (mut runtimes, running): (Vec<_>, Vec<_>) = (0..count).map_while(start).unzip();
        if runtimes.is_empty() {
            runtimes.push(fallback.clone());
        }
        Threads { runtimes, running: Mutex::new(running) }
    }

    pub fn get(&self, number: usize) -> &Handle {
        &self.runtimes[number % self.runtimes.len()]
    }

    /// Picks a thread for `key` from a range that starts at thread `home`. The range leaves at least half of
    /// the threads to other caches.
    pub fn near(&self, home: usize, key: u64) -> &Handle {
        self.get(home + key as usize % (self.runtimes.len() / 2).clamp(1, MAX_THREADS_PER_CACHE))
    }

    /// Drops all tasks, and waits for the threads.
    pub fn stop(&self) {
        let threads: Vec<_> = self.running.lock().drain(..).map(|(_, thread)| thread).collect();
        threads.into_iter().for_each(|thread| _ = thread.join());
    }
}

fn start_thread(blocking_threads: usize) -> io::Result<(Handle, Running)> {
    let runtime = Builder::new_current_thread()
        .max_blocking_threads(blocking_threads)
        .thread_name("cache work")
        .on_thread_start(|| lower_priority_by(NICENESS))
        .enable_all()
        .build()?;
    let handle = runtime.handle().clone();
    let (stop, stopped) = oneshot::channel();
    let thread = std::thread::Builder::new().name("caches".into()).spawn(move || {
        lower_priority_by(NICENESS);
        _ = runtime.block_on(stopped);
        runtime.shutdown_timeout(STOP_TIMEOUT);
    })?;
    Ok((handle, (stop, thread)))
}

/// Lets the thread's other ready tasks run. Unlike Tokio's `yield_now`, this costs no system call.
pub async fn yield_to_ready() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
