//! A function that a pool calls again and again. Each call is a *turn*.
//!
//! # Invariants
//!
//! 1. The turns of a task never overlap.
//! 2. After each wake-up a turn begins, which sees all that happened before the wake-up.
//! 3. A task that is woken during its turn goes to the back of the queue.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::pool::Shared;

/// A flag: the task is queued or running.
const ACTIVE: u8 = 1;
/// A flag: the task must run again at once.
const DUE_NOW: u8 = 2;
/// Another turn must begin within [`Task::SOON`]. If this flag is set and `ACTIVE` is not, a timer or a
/// wake-up in progress already ensures that turn.
const DUE_SOON: u8 = 4;

#[derive(Clone)]
pub struct Task(Arc<Inner>);

struct Inner {
    pool: Arc<Shared>,
    flags: AtomicU8,
    /// The task's function and its timer. The lock is held while the function runs.
    body: Mutex<Body>,
}

#[derive(Default)]
struct Body {
    turn: Option<Box<dyn FnMut() -> Option<Instant> + Send>>,
    timer: Option<Instant>,
}

impl Task {
    pub const SOON: Duration = Duration::from_millis(100);

    pub(crate) fn new(pool: Arc<Shared>) -> Task {
        Task(Arc::new(Inner { pool, flags: AtomicU8::new(0), body: Mutex::default() }))
    }

    /// Makes the pool call `turn` now, and after each wake-up. `turn` returns the deadline for its next call,
    /// or `None` to sleep until the task is woken. For long work, `turn` should do one piece and return the
    /// current time, which puts the task at the back of the queue.
    pub fn start(&self, turn: impl FnMut() -> Option<Instant> + Send + 'static) {
        self.0.body.lock().turn = Some(Box::new(turn));
        self.wake();
    }

    pub fn wake(&self) {
        if self.0.flags.fetch_or(ACTIVE | DUE_NOW, SeqCst) & ACTIVE == 0 {
            self.0.pool.push(self);
        }
    }

    /// Wakes the task, unless its timer was set to expire within [`SOON`](Self::SOON) anyway. So a task can
    /// poll while changes are frequent, and sleep while there are none.
    pub fn wake_soon(&self) {
        if self.0.flags.fetch_or(DUE_SOON, SeqCst) == 0 {
            self.wake();
        }
    }

    /// Waits for the current turn to end, and drops the task's function. This works even if the pool has no
    /// free worker. A task must not call this method on itself.
    pub fn stop(&self) {
        let mut body = self.0.body.lock();
        body.turn = None;
        self.set_timer(&mut body, None);
    }

    pub(crate) fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// Calls the task's function once (a *turn*). Returns true if the task must be queued again.
    pub(crate) fn run(&self) -> bool {
        let mut body = self.0.body.lock();
        // Clear the wake-up flags with `swap`, not `store`, to synchronize with the threads that set them.
        self.0.flags.swap(ACTIVE, SeqCst);
        let next = body.turn.as_mut().and_then(|turn| turn());
        let arranged = match next.map(|at| at.saturating_duration_since(Instant::now())) {
            Some(Duration::ZERO) => return true,
            Some(delay) if delay <= Task::SOON => DUE_SOON,
            _ => 0,
        };
        self.set_timer(&mut body, next);
        self.0.flags.fetch_or(arranged, SeqCst);
        self.0.flags.compare_exchange(ACTIVE | arranged, arranged, SeqCst, SeqCst).is_err()
    }

    fn set_timer(&self, body: &mut Body, at: Option<Instant>) {
        if body.timer != at {
            self.0.pool.move_timer(self, std::mem::replace(&mut body.timer, at), at);
        }
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").field("flags", &self.0.flags).finish_non_exhaustive()
    }
}
