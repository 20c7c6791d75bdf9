//! Runs many futures in one task.
//!
//! Waking a task of a single-threaded runtime from outside takes a system call. And a connection that this
//! task wakes runs before the next such task. With a task for each watch stream, an event would thus cost two
//! system calls for each stream. In one task, all streams queue their frames before any connection writes.

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

#[derive(Clone)]
pub struct Pump(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl Pump {
    /// Starts the task on the current runtime. It ends once all handles are dropped and all futures are done.
    pub fn start() -> Pump {
        let (sender, mut added) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut running = FuturesUnordered::new();
            loop {
                tokio::select! {
                    Some(future) = added.recv() => running.push(future),
                    Some(()) = running.next() => {}
                    else => return,
                }
            }
        });
        Pump(sender)
    }

    /// Adds a future, which must do little work in each poll. It is dropped if the runtime has stopped.
    pub fn add(&self, future: BoxFuture<'static, ()>) {
        let _ = self.0.send(future);
    }
}
