//! *Flat combining*: the thread that submits an input to a shared value also processes that input.
//!
//! The value is a consensus core or a state machine. Waking a thread costs more than most operations on such
//! a value, so no single thread owns the value. Inputs go into a queue, and the thread that adds an input
//! also *runs* the value: it passes the queued inputs to the value. If another thread is running the value
//! already, that other thread processes the new input (Hendler, Incze, Shavit, Tzafrir, "Flat combining and
//! the synchronization-parallelism tradeoff", SPAA 2010). Each combiner also has a [`Task`], which
//! takes over when there is a lot to do, so that callers can return.
//!
//! # Invariants
//!
//! 1. Every input is processed once, in the order of the calls.
//! 2. A value that has ended is never run again; later inputs are dropped.
//! 3. After [`Combiner::submit`] returns, the input has been processed, or a running thread will process it,
//!    or the task has been woken for it.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::meter::Meter;
use crate::panics::uncontained;
use crate::{Pool, Task};

/// How many batches a caller processes before it leaves the rest to the combiner's task.
const CALLER_BATCHES: usize = 4;

/// One of this many batches is timed.
const SAMPLING_PERIOD: u64 = 16;

pub trait Work: Send + 'static {
    type Input: Send;

    /// Processes `inputs` and leaves the vector empty. Returns false if `self` has ended and must never run
    /// again.
    fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool;
}

pub struct Combiner<W: Work> {
    inputs: Mutex<Vec<W::Input>>,
    value: Mutex<Value<W>>,
    task: Task,
    meter: Arc<Meter>,
}

struct Value<W: Work> {
    work: W,
    has_ended: bool,
    /// The batch being processed; reused to avoid allocations.
    taken: Vec<W::Input>,
}

impl<W: Work> Combiner<W> {
    pub fn new(work: W, pool: &Pool) -> Arc<Self> {
        Self::metered(work, pool, Arc::default())
    }

    /// Like [`new`](Self::new), and counts the value's processor time in `meter`.
    pub fn metered(work: W, pool: &Pool, meter: Arc<Meter>) -> Arc<Self> {
        let value = Mutex::new(Value { work, has_ended: false, taken: Vec::new() });
        let combiner = Arc::new(Combiner { inputs: Mutex::default(), value, task: pool.task(), meter });
        let weak = Arc::downgrade(&combiner);
        combiner.task.start(move || {
            weak.upgrade()?.run_inline();
            None
        });
        combiner
    }

    /// Queues inputs without processing them. Use this only if another input will follow soon and cause the
    /// queue to be processed.
    pub fn enqueue(&self, inputs: impl IntoIterator<Item = W::Input>) {
        self.inputs.lock().extend(inputs);
    }

    /// Queues an input, and processes the queue on the calling thread unless another thread is doing so.
    pub fn submit(&self, input: W::Input) {
        self.enqueue([input]);
        self.run_inline();
    }

    /// Queues an input, and wakes the combiner's task to process it.
    pub fn defer(&self, input: W::Input) {
        self.enqueue([input]);
        self.task.wake();
    }

    /// Processes a few batches of queued inputs on the calling thread. If more inputs remain, wakes the
    /// combiner's task.
    pub fn run_inline(&self) {
        for _ in 0..CALLER_BATCHES {
            if self.value.try_lock().is_none_or(|value| self.run_batch(value)) {
                return;
            }
        }
        self.task.wake();
    }

    /// Processes the queued inputs and then `inputs`, always on the calling thread. If another thread is
    /// running the value, this call waits for that thread. It never waits for a free worker of the pool,
    /// because all workers may be waiting for the caller.
    pub fn run_blocking(&self, inputs: impl IntoIterator<Item = W::Input>) {
        let value = self.value.lock();
        self.enqueue(inputs);
        if !self.run_batch(value) {
            self.task.wake();
        }
    }

    /// Returns true if any thread, including the calling thread, is processing this combiner's inputs.
    pub fn is_running(&self) -> bool {
        self.value.is_locked()
    }

    /// Waits until the value has run for the last time. The input that ends the value must already have been
    /// queued.
    pub fn join(&self) {
        self.run_blocking(None);
        self.task.stop();
    }

    /// Processes one batch. Returns true if the calling thread has nothing more to do.
    fn run_batch(&self, mut value: MutexGuard<'_, Value<W>>) -> bool {
        let Value { work, has_ended, taken } = &mut *value;
        std::mem::swap(&mut *self.inputs.lock(), taken);
        if !*has_ended && !taken.is_empty() {
            *has_ended = !self.meter.measure(SAMPLING_PERIOD, || uncontained(|| work.work(taken)));
        }
        taken.clear();
        drop(value);
        // Check the queue again after releasing the lock: another thread may have queued an input, found the
        // lock taken, and returned.
        self.inputs.lock().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use crate::tests::pool;

    struct Sum {
        total: u64,
        count: u64,
        last: Vec<u64>,
        report: mpsc::Sender<(u64, u64)>,
        expected: u64,
    }

    impl Work for Sum {
        type Input = (usize, u64);
        fn work(&mut self, inputs: &mut Vec<(usize, u64)>) -> bool {
            for (who, n) in inputs.drain(..) {
                assert!(n > self.last[who], "each thread's inputs in order");
                self.last[who] = n;
                self.total += n;
                self.count += 1;
            }
            if self.count == self.expected {
                let _ = self.report.send((self.count, self.total));
            }
            self.count < self.expected
        }
    }

    #[test]
    fn an_ended_value_is_not_run_again() {
        let (report, reported) = mpsc::channel();
        let sum = Sum { total: 0, count: 0, last: vec![0; 1], report, expected: 1 };
        // The pool has no worker, so this also shows that `join` needs none.
        let combiner = Combiner::new(sum, &pool(0, 0));
        combiner.defer((0, 1));
        combiner.join();
        assert_eq!(reported.try_recv(), Ok((1, 1)));
        (2..=3).for_each(|n| combiner.submit((0, n)));
        assert_eq!(combiner.value.lock().work.count, 1);
    }

    #[test]
    fn a_blocking_input_is_queued_only_while_its_caller_runs_the_value() {
        let (report, reported) = mpsc::channel();
        let sum = Sum { total: 0, count: 0, last: vec![0; 1], report, expected: 2 };
        let combiner = Combiner::new(sum, &pool(0, 0));
        combiner.defer((0, 1));
        combiner.run_blocking(std::iter::once_with(|| {
            assert!(combiner.is_running());
            (0, 2)
        }));
        assert_eq!(reported.try_recv(), Ok((2, 3)));
        assert!(!combiner.is_running());
    }

    #[test]
    fn every_input_is_processed_once() {
        const EACH: u64 = 20_000;
        let (report, reported) = mpsc::channel();
        let sum = Sum { total: 0, count: 0, last: vec![0; 4], report, expected: 4 * EACH };
        let pool = pool(2, 0);
        let combiner = Combiner::new(sum, &pool);
        for who in 0..4 {
            let combiner = Arc::clone(&combiner);
            std::thread::spawn(move || {
                for n in 1..=EACH {
                    match n % 3 {
                        0 => combiner.defer((who, n)),
                        _ => combiner.submit((who, n)),
                    }
                }
            });
        }
        let all = reported.recv_timeout(Duration::from_secs(20)).expect("an input was never processed");
        assert_eq!(all, (4 * EACH, 4 * EACH * (EACH + 1) / 2));
        combiner.join();
    }
}
