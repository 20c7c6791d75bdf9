//! A fair semaphore for CPU-bound work. A *turn* is one of its permits.
//!
//! Comparing a password with its hash takes tens of milliseconds, on purpose, and any client can cause such a
//! comparison. So only a few comparisons run at a time, and users take turns: repeated attempts for one user
//! delay only that user.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The maximum number of waiting callers per user name.
const MAX_WAITING: usize = 1_000;

pub struct FairSemaphore {
    queue: Arc<Mutex<Queue>>,
}

struct Queue {
    free: usize,
    /// The waiting callers, by user.
    waiting: HashMap<Box<str>, VecDeque<oneshot::Sender<Turn>>>,
    /// The users in `waiting`, in the order of their turns.
    order: VecDeque<Box<str>>,
}

/// A permit to run, released on drop.
pub struct Turn {
    queue: Option<Arc<Mutex<Queue>>>,
}

impl FairSemaphore {
    /// Creates a semaphore that grants `count` permits at a time.
    pub fn new(count: usize) -> Self {
        let queue = Queue { free: count, waiting: HashMap::new(), order: VecDeque::new() };
        FairSemaphore { queue: Arc::new(Mutex::new(queue)) }
    }

    /// Waits for a permit. Returns `None` if too many callers with the same user name are already waiting.
    pub async fn wait(&self, user: &str) -> Option<Turn> {
        let turn = {
            let mut queue = self.queue.lock();
            if queue.free > 0 {
                queue.free -= 1;
                return Some(Turn { queue: Some(Arc::clone(&self.queue)) });
            }
            queue.join(user)?
        };
        turn.await.ok()
    }
}

impl Queue {
    fn join(&mut self, user: &str) -> Option<oneshot::Receiver<Turn>> {
        let (sender, receiver) = oneshot::channel();
        match self.waiting.get_mut(user) {
            Some(line) => {
                if line.len() >= MAX_WAITING {
                    line.retain(|waiting| !waiting.is_closed());
                }
                if line.len() >= MAX_WAITING {
                    return None;
                }
                line.push_back(sender);
            }
            None => {
                self.waiting.insert(user.into(), VecDeque::from([sender]));
                self.order.push_back(user.into());
            }
        }
        Some(receiver)
    }

    /// Returns the next waiting caller. If there is none, the semaphore's permit becomes free.
    fn next(&mut self) -> Option<oneshot::Sender<Turn>> {
        while let Some(user) = self.order.pop_front() {
            let line = self.waiting.get_mut(&user);
            let next = line.and_then(|line| {
                line.retain(|waiting| !waiting.is_closed());
                line.pop_front()
            });
            if self.waiting.get(&user).is_some_and(|line| !line.is_empty()) {
                self.order.push_back(user);
            } else {
                self.waiting.remove(&user);
            }
            if next.is_some() {
                return next;
            }
        }
        self.free += 1;
        None
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(queue) = self.queue.take() else { return };
        loop {
            // Do not hold the lock while passing the permit on: if the receiver has gone, dropping the permit
            // takes the lock again.
            let next = queue.lock().next();
            let Some(next) = next else { return };
            match next.send(Turn { queue: Some(Arc::clone(&queue)) }) {
                Ok(()) => return,
                Err(mut unused) => unused.queue = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn users_take_turns_and_the_gone_are_skipped() {
        let turns = FairSemaphore::new(1);
        let Poll::Ready(Some(first)) = poll(pin!(turns.wait("a"))) else { panic!("it is free") };
        let mut impatient: Vec<_> = (0..5).map(|_| Box::pin(turns.wait("a"))).collect();
        impatient.iter_mut().for_each(|waiting| assert!(poll(waiting.as_mut()).is_pending()));
        let mut other = pin!(turns.wait("b"));
        assert!(poll(other.as_mut()).is_pending());
        drop(impatient.remove(0));
        drop(first);
        let Poll::Ready(Some(second)) = poll(impatient[0].as_mut()) else { panic!("the next of a") };
        assert!(poll(impatient[1].as_mut()).is_pending());
        drop(second);
        let Poll::Ready(Some(third)) = poll(other.as_mut()) else { panic!("b does not wait for all of a") };
        drop(impatient);
        drop(third);
        assert!(matches!(poll(pin!(turns.wait("c"))), Poll::Ready(Some(_))), "it is free again");
        let queue = turns.queue.lock();
        assert!(queue.free == 1 && queue.waiting.is_empty() && queue.order.is_empty());
    }

    #[test]
    fn a_line_is_bounded_and_others_are_not_refused() {
        let turns = FairSemaphore::new(1);
        let Poll::Ready(first) = poll(pin!(turns.wait("a"))) else { panic!("it is free") };
        let mut line: Vec<_> = (0..MAX_WAITING).map(|_| Box::pin(turns.wait("a"))).collect();
        line.iter_mut().for_each(|waiting| assert!(poll(waiting.as_mut()).is_pending()));
        assert!(matches!(poll(pin!(turns.wait("a"))), Poll::Ready(None)), "too many");
        assert!(poll(pin!(turns.wait("b"))).is_pending());
        line.pop();
        assert!(poll(pin!(turns.wait("a"))).is_pending(), "one has gone");
        drop(first);
    }
}
