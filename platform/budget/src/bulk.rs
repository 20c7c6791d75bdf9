//! Lets small requests overtake bulk work, such as large responses, on the threads of a runtime.
//!
//! A runtime polls its ready tasks in order. Beside hundreds of downloads, each step of a small request would
//! wait for a step of every one. So bulk work queues here, and only a little of it is ready at a time.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// More than one, so that an idle thread finds tasks to steal.
const TURNS_PER_THREAD: usize = 3;

/// A smaller write never waits.
const LARGE_WRITE_BYTES: usize = 64 << 10;

/// A turn ends with the write that reaches this size.
const TURN_BYTES: usize = 256 << 10;

thread_local! {
    static TURNS: Arc<Semaphore> = Arc::new(Semaphore::new(TURNS_PER_THREAD));
}

/// Waits for the turn of one step of bulk work. Nothing is held afterwards.
pub async fn bulk_turn() {
    let _turn = TURNS.with(Arc::clone).acquire_owned().await;
    tokio::task::yield_now().await;
}

/// Makes the large writes of one connection take turns.
#[derive(Debug, Default)]
pub struct BulkWrites {
    left_bytes: usize,
    /// The wait has a task of its own, so that a write which is not repeated keeps no turn from the others.
    waiting: Option<JoinHandle<()>>,
}

impl BulkWrites {
    /// Becomes ready when a write of this size may be tried. Needs a runtime.
    pub fn poll_turn(&mut self, bytes: usize, context: &mut Context) -> Poll<()> {
        if bytes >= LARGE_WRITE_BYTES && self.left_bytes == 0 {
            _ = ready!(Pin::new(self.waiting.get_or_insert_with(|| tokio::spawn(bulk_turn()))).poll(context));
            self.left_bytes = TURN_BYTES;
        }
        self.waiting = None;
        Poll::Ready(())
    }

    pub fn on_written(&mut self, bytes: usize) {
        self.left_bytes = self.left_bytes.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::AsyncWriteExt;
    use tokio::task::{JoinSet, yield_now};

    use super::*;
    use crate::{Client, Paced};

    #[tokio::test]
    async fn a_small_request_waits_for_few_of_many_large_writes() {
        static WRITES: AtomicUsize = AtomicUsize::new(0);
        let download = || async {
            let mut socket = Paced::new(tokio::io::sink(), &Client::default());
            for _ in 0..3 {
                socket.write_all(&vec![0; TURN_BYTES]).await.expect("written");
                WRITES.fetch_add(1, Ordering::Relaxed);
            }
        };
        let downloads = JoinSet::from_iter((0..50).map(|_| download()));
        while WRITES.load(Ordering::Relaxed) == 0 {
            yield_now().await;
        }
        assert!(WRITES.load(Ordering::Relaxed) <= 2 * TURNS_PER_THREAD);
        downloads.join_all().await;
        assert_eq!(WRITES.load(Ordering::Relaxed), 150);
    }
}
