//! Reads a state whose entries can be slow, without holding up the threads that all clients share.

use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A reader keeps its thread's other tasks waiting for this long. Then they move to another thread.
const MAX_INLINE_WAIT: Duration = Duration::from_millis(1);

/// The readers of one state that may each occupy a thread while they wait.
const MAX_WAITING: usize = 4;

pub struct Readers(Semaphore);

impl Default for Readers {
    fn default() -> Self {
        Readers(Semaphore::new(MAX_WAITING))
    }
}

impl Readers {
    /// A task of a client awaits this before it [reads](read), and keeps the result meanwhile.
    pub async fn admit<T>(&self, state: &RwLock<T>) -> Option<SemaphorePermit<'_>> {
        // A writer that only waits blocks new readers, too.
        if state.try_read().is_none() { self.0.acquire().await.ok() } else { None }
    }
}

pub fn read<T>(state: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    state.try_read_for(MAX_INLINE_WAIT).unwrap_or_else(|| {
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(|| state.read()),
            _ => state.read(),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[test]
    fn other_tasks_run_while_more_readers_wait_than_there_are_threads() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime =
            builder.worker_threads(1).max_blocking_threads(2 * MAX_WAITING).build().expect("a runtime");
        let shared = Arc::new((Readers::default(), RwLock::new("read")));
        let writer = shared.1.write();
        let (done, finished) = mpsc::channel();
        for _ in 0..10 * MAX_WAITING {
            let shared = Arc::clone(&shared);
            let done = done.clone();
            runtime.spawn(async move {
                let _admitted = shared.0.admit(&shared.1).await;
                done.send(*read(&shared.1))
            });
        }
        runtime.spawn(async move { done.send("other") });
        assert_eq!(finished.recv_timeout(Duration::from_secs(30)), Ok("other"));
        drop(writer);
        assert_eq!(Vec::from_iter(finished), ["read"; 10 * MAX_WAITING]);
    }
}
