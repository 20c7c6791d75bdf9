//! Runs many futures in one task.
//!
//! With a task for each watch stream, an event would cost two system calls per stream. The first wakes the
//! stream's task, because its single-threaded runtime is woken from outside. The second writes the frame: the
//! stream's task wakes its connection, which runs before the next stream's task. If the streams share one
//! task, they all queue their frames before any connection writes.

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

#[derive(Clone)]
pub struct Pump(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl Pump {
    /// Spawns the task that polls the added futures, on the current runtime. It ends once all clones of the
    /// `Pump` are dropped and all futures are done.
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
