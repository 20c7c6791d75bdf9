//! *Flat combining*: the thread that submits an input to a shared value also processes that input.
//!
//! The value is a consensus core or a state machine. Waking a thread costs more than most operations on such
//! a value, so no single thread owns the value. Inputs go into a queue, and the thread that adds an input
//! also *runs* the value: it passes the queued inputs to the value. If another thread is running the value
//! already, that other thread processes the new input (Hendler, Incze, Shavit, Tzafrir, "Flat combining and
//! the synchronization-parallelism tradeoff", SPAA 2010). Each combiner still has a dedicated thread. It
//! handles timers, and takes over when there is a lot to do, so that callers can return.
//!
//! # Invariants
//!
//! 1. Every input is processed once, in the order of the calls.
//! 2. A value that has ended is never run again; later inputs are dropped.
//! 3. After [`Combiner::submit`] returns, the input has been processed, or a running thread will process it,
//!    or the dedicated thread has been woken for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

/// How many batches a caller processes before it leaves the rest to the combiner's dedicated thread.
const CALLER_BATCHES: usize = 4;

pub trait Work: Send {
    type Input: Send;

    /// Processes `inputs` and leaves the vector empty. Returns false if `self` has ended and must never run
    /// again.
    fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool;
}

pub struct Combiner<W: Work> {
    inputs: Mutex<Vec<W::Input>>,
    value: Mutex<Value<W>>,
    ended: AtomicBool,
    /// True if the combiner's dedicated thread was woken and has not run yet.
    woken: Mutex<bool>,
    wakeup: Condvar,
}

struct Value<W: Work> {
    work: W,
    /// The batch being processed; reused to avoid allocations.
    taken: Vec<W::Input>,
}

impl<W: Work> Combiner<W> {
    pub fn new(work: W) -> Self {
        Combiner {
            inputs: Mutex::default(),
            value: Mutex::new(Value { work, taken: Vec::new() }),
            ended: AtomicBool::new(false),
            woken: Mutex::new(false),
            wakeup: Condvar::new(),
        }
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

    /// Queues an input, and wakes the combiner's dedicated thread to process it.
    pub fn defer(&self, input: W::Input) {
        self.enqueue([input]);
        self.wake();
    }

    /// Processes a few batches of queued inputs on the calling thread. If more inputs remain, wakes the
    /// combiner's dedicated thread.
    pub fn run_inline(&self) {
        for _ in 0..CALLER_BATCHES {
            if self.run_batch() {
                return;
            }
        }
        self.wake();
    }

    /// Processes all inputs, then sleeps until woken or until `deadline`. Called by the combiner's dedicated
    /// thread. Returns false if the `Work` has ended for good.
    pub fn run_until(&self, deadline: Option<Instant>) -> bool {
        while !self.run_batch() {}
        let mut woken = self.woken.lock();
        while !*woken && !self.ended.load(Ordering::SeqCst) {
            match deadline {
                Some(deadline) if self.wakeup.wait_until(&mut woken, deadline).timed_out() => break,
                Some(_) => {}
                None => self.wakeup.wait(&mut woken),
            }
        }
        *woken = false;
        !self.ended.load(Ordering::SeqCst)
    }

    fn wake(&self) {
        let mut woken = self.woken.lock();
        let wake = !std::mem::replace(&mut *woken, true);
        drop(woken);
        if wake {
            self.wakeup.notify_one();
        }
    }

    /// Processes one batch. Returns true if the calling thread has nothing more to do.
    fn run_batch(&self) -> bool {
        let Some(mut value) = self.value.try_lock() else { return true };
        let Value { work, taken } = &mut *value;
        std::mem::swap(&mut *self.inputs.lock(), taken);
        if self.ended.load(Ordering::SeqCst) {
            taken.clear();
        }
        if !taken.is_empty() && !work.work(taken) {
            self.ended.store(true, Ordering::SeqCst);
            self.wake();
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
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    struct Sum {
        total: u64,
        count: u64,
        last: Vec<u64>,
        report: crossbeam_channel::Sender<(u64, u64)>,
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
        let (report, reported) = crossbeam_channel::bounded(4);
        let sum = Sum { total: 0, count: 0, last: vec![0; 1], report, expected: 1 };
        let combiner = Combiner::new(sum);
        (1..=3).for_each(|n| combiner.submit((0, n)));
        assert_eq!(reported.try_iter().collect::<Vec<_>>(), [(1, 1)]);
        assert_eq!(combiner.value.lock().work.count, 1);
        assert!(!combiner.run_until(None));
    }

    #[test]
    fn every_input_is_processed_once() {
        const EACH: u64 = 20_000;
        let (report, reported) = crossbeam_channel::bounded(4);
        let sum = Sum { total: 0, count: 0, last: vec![0; 4], report, expected: 4 * EACH };
        let combiner = Arc::new(Combiner::new(sum));
        let thread = {
            let combiner = Arc::clone(&combiner);
            // This thread has no deadline, so a lost wake-up makes the test time out.
            std::thread::spawn(move || while combiner.run_until(None) {})
        };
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
        thread.join().expect("the thread ends when the value does");
    }
}
