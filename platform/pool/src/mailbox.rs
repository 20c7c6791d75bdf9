//! The queues between a member's threads and tasks.
//!
//! A queue has many senders and one receiver. The receiver takes *everything* that is queued at once, so
//! batches grow with the load. Which items share a batch depends on timing, so no result may depend on that.
//!
//! The receiver sleeps as soon as the queue is empty. The usual channel libraries spin for a while first,
//! which pays off if there are more processors than busy threads; on small machines spinning cost a seventh
//! of all processor time (`docs/benchmarks.md`).

use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

use crate::Task;

#[derive(Debug)]
struct Inner<T> {
    queue: Mutex<Queue<T>>,
    ready: Condvar,
    /// The task to wake when an item arrives; `None` if the receiver is a thread.
    task: Option<Task>,
}

#[derive(Debug)]
struct Queue<T> {
    items: Vec<T>,
    /// The receiver sleeps and must be woken.
    asleep: bool,
    /// The receiver was dropped.
    closed: bool,
}

#[derive(Debug)]
pub struct Sender<T>(Arc<Inner<T>>);

#[derive(Debug)]
pub struct Receiver<T>(Arc<Inner<T>>);

pub fn mailbox<T>() -> (Sender<T>, Receiver<T>) {
    create(None)
}

/// Returns a mailbox that wakes `task` when an item arrives. The task takes the items with
/// [`Receiver::take_ready`].
pub fn mailbox_for<T>(task: &Task) -> (Sender<T>, Receiver<T>) {
    create(Some(task.clone()))
}

fn create<T>(task: Option<Task>) -> (Sender<T>, Receiver<T>) {
    let queue = Queue { items: Vec::new(), asleep: false, closed: false };
    let inner = Arc::new(Inner { queue: Mutex::new(queue), ready: Condvar::new(), task });
    (Sender(Arc::clone(&inner)), Receiver(inner))
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(Arc::clone(&self.0))
    }
}

impl<T> Sender<T> {
    /// Adds an item. It is dropped if the receiver is gone.
    pub fn send(&self, item: T) {
        self.offer(item, usize::MAX);
    }

    /// Adds an item unless `max` items are waiting. Returns true if it was added.
    pub fn offer(&self, item: T, max: usize) -> bool {
        let mut queue = self.0.queue.lock();
        if queue.closed || queue.items.len() >= max {
            return false;
        }
        queue.items.push(item);
        let wake = std::mem::take(&mut queue.asleep);
        drop(queue);
        if wake {
            self.0.ready.notify_one();
        }
        if let Some(task) = &self.0.task {
            task.wake();
        }
        true
    }
}

impl<T> Receiver<T> {
    /// Waits for an item, or until `deadline`, and moves all queued items into `items`, which must be empty.
    /// The capacity of `items` is reused, so that a busy mailbox allocates nothing.
    pub fn take_all(&self, items: &mut Vec<T>, deadline: Option<Instant>) {
        debug_assert!(items.is_empty(), "the items taken before must be processed first");
        let mut queue = self.0.queue.lock();
        while queue.items.is_empty() {
            queue.asleep = true;
            let timed_out = match deadline {
                Some(deadline) => self.0.ready.wait_until(&mut queue, deadline).timed_out(),
                None => {
                    self.0.ready.wait(&mut queue);
                    false
                }
            };
            queue.asleep = false;
            if timed_out {
                break;
            }
        }
        std::mem::swap(&mut queue.items, items);
    }

    /// Like [`take_all`](Self::take_all), but never waits.
    pub fn take_ready(&self, items: &mut Vec<T>) {
        debug_assert!(items.is_empty(), "the items taken before must be processed first");
        std::mem::swap(&mut self.0.queue.lock().items, items);
    }

    pub fn is_empty(&self) -> bool {
        self.0.queue.lock().items.is_empty()
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        queue.closed = true;
        let old = std::mem::take(&mut queue.items);
        drop(queue);
        drop(old);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn every_item_arrives_once_and_in_each_senders_order() {
        let (sender, receiver) = mailbox();
        let threads: Vec<_> = (0..4u64)
            .map(|who| {
                let sender = sender.clone();
                std::thread::spawn(move || (0..10_000u64).for_each(|n| sender.send((who, n))))
            })
            .collect();
        let (mut next, mut items) = ([0; 4], Vec::new());
        while next.iter().sum::<u64>() < 40_000 {
            receiver.take_all(&mut items, Some(Instant::now() + Duration::from_secs(10)));
            assert!(!items.is_empty(), "an item or a wake-up was lost");
            for (who, n) in items.drain(..) {
                assert_eq!(n, next[who as usize]);
                next[who as usize] += 1;
            }
        }
        threads.into_iter().for_each(|thread| thread.join().expect("a sender does not panic"));
    }

    #[test]
    fn bound_deadline_and_drop_are_respected() {
        let (sender, receiver) = mailbox();
        assert!(sender.offer(1, 2) && sender.offer(2, 2) && !sender.offer(3, 2));
        let mut items = Vec::new();
        receiver.take_all(&mut items, None);
        assert_eq!(items, [1, 2]);
        items.clear();
        receiver.take_all(&mut items, Some(Instant::now() + Duration::from_millis(5)));
        assert!(items.is_empty());
        drop(receiver);
        assert!(!sender.offer(4, 2));
    }
}
