//! A queue of tasks, the workers that run them, and a monitor thread.
//!
//! Tasks run in the order in which they were woken. The monitor wakes tasks whose timers have expired. It
//! also notices when all workers are stuck in long *turns* (calls of a task's function), and then adds a
//! spare worker, as Go's runtime does. Spare workers end when the pool is idle again. All threads sleep as
//! long as no task is running, queued or due.
//!
//! To save memory, the pool always wakes its oldest idle worker. The allocator keeps freed memory for the
//! thread that allocated it. So if a task rotated among the workers, each worker would retain the task's peak
//! memory.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::Task;

/// A spare worker thread is added if tasks are queued, but none has begun to run for this long.
const STALL_TIMEOUT: Duration = Duration::from_millis(20);

pub struct Pool(Arc<Shared>);

pub(crate) struct Shared {
    name: String,
    min_workers: usize,
    max_workers: usize,
    state: Mutex<State>,
    for_monitor: Condvar,
}

#[derive(Default)]
struct State {
    /// The tasks that wait for a worker. Each task appears at most once here, and at most once in `timers`.
    queue: VecDeque<Task>,
    timers: BTreeMap<(Instant, usize), Task>,
    workers: usize,
    /// The number of workers that are asleep, or have been woken but are not running yet.
    idle_workers: usize,
    /// The condition variable of each sleeping worker, by worker number. Workers are numbered in the order in
    /// which they started.
    sleeping: BTreeMap<u64, Arc<Condvar>>,
    started_workers: u64,
    turns: u64,
    /// The time of the monitor's next check for a stall, and the value of `turns` when that check was
    /// scheduled. If `turns` still has this value at the check, no turn has begun in between.
    stall_check: Option<(Instant, u64)>,
    is_stopped: bool,
}

impl Pool {
    /// Starts `workers` threads and the monitor. At most `spares` further threads stand in for stuck workers.
    ///
    /// # Errors
    /// Fails if the system is out of threads.
    pub fn start(name: String, workers: usize, spares: usize) -> io::Result<Pool> {
        let pool = Pool(Arc::new(Shared {
            name,
            min_workers: workers,
            max_workers: workers + spares,
            state: Mutex::new(State { workers, ..State::default() }),
            for_monitor: Condvar::new(),
        }));
        (0..workers).try_for_each(|_| pool.0.spawn(Shared::work))?;
        pool.0.spawn(Shared::monitor)?;
        Ok(pool)
    }

    /// Returns a task that does nothing until it is [started](Task::start).
    pub fn task(&self) -> Task {
        Task::new(Arc::clone(&self.0))
    }

    pub fn workers(&self) -> usize {
        self.0.state.lock().workers
    }

    #[cfg(test)]
    pub(crate) fn idle_workers(&self) -> usize {
        self.0.state.lock().idle_workers
    }

    pub fn max_workers(&self) -> usize {
        self.0.max_workers
    }

    /// Makes each thread exit once the task that it is running returns. This does not wait; to wait for a
    /// running task, use [`Task::stop`].
    pub fn stop(&self) {
        let mut state = self.0.state.lock();
        state.is_stopped = true;
        while state.wake_worker() {}
        let tasks = (std::mem::take(&mut state.queue), std::mem::take(&mut state.timers));
        drop(state);
        drop(tasks);
        self.0.for_monitor.notify_one();
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    pub(crate) fn push(&self, task: &Task) {
        let mut state = self.state.lock();
        if state.is_stopped {
            return;
        }
        state.queue.push_back(task.clone());
        if !state.wake_worker() && state.stall_check.is_none() {
            state.plan_stall_check();
            self.for_monitor.notify_one();
        }
    }

    pub(crate) fn move_timer(&self, task: &Task, from: Option<Instant>, to: Option<Instant>) {
        let mut state = self.state.lock();
        if let Some(at) = to.filter(|_| !state.is_stopped) {
            if state.next_deadline().is_none_or(|next| at < next) {
                self.for_monitor.notify_one();
            }
            state.timers.insert((at, task.id()), task.clone());
        }
        if let Some(at) = from {
            state.timers.remove(&(at, task.id()));
        }
    }

    fn spawn(self: &Arc<Self>, run: fn(&Arc<Self>)) -> io::Result<()> {
        let shared = Arc::clone(self);
        std::thread::Builder::new().name(self.name.clone()).spawn(move || run(&shared)).map(drop)
    }

    fn work(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.started_workers += 1;
        let number = state.started_workers;
        let wake_up = Arc::new(Condvar::new());
        let mut unfinished = None;
        while !state.is_stopped {
            state.queue.extend(unfinished.take());
            if let Some(task) = state.queue.pop_front() {
                state.turns += 1;
                unfinished = MutexGuard::unlocked(&mut state, || task.run().then_some(task));
            } else if state.idle_workers < self.min_workers {
                state.idle_workers += 1;
                state.sleeping.insert(number, Arc::clone(&wake_up));
                wake_up.wait_while(&mut state, |state| state.sleeping.contains_key(&number));
                state.idle_workers -= 1;
            } else {
                break;
            }
        }
        state.workers -= 1;
        // Release the lock before `unfinished` is dropped. Dropping a task may wake another task, and waking
        // takes this lock.
        drop(state);
    }

    fn monitor(self: &Arc<Self>) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            let now = Instant::now();
            let expired = state.timers.extract_if(..=(now, usize::MAX), |_, _| true);
            let due: Vec<Task> = expired.map(|(_, task)| task).collect();
            if !due.is_empty() {
                MutexGuard::unlocked(&mut state, || due.into_iter().for_each(|task| task.wake()));
            } else if let Some((_, turns)) = state.stall_check.take_if(|(at, _)| *at <= now) {
                self.check_for_stall(&mut state, turns);
            } else if let Some(deadline) = state.next_deadline() {
                self.for_monitor.wait_until(&mut state, deadline);
            } else {
                self.for_monitor.wait(&mut state);
            }
        }
    }

    fn check_for_stall(self: &Arc<Self>, state: &mut State, turns: u64) {
        if state.queue.is_empty() {
            return;
        }
        let is_stalled = state.turns == turns && state.idle_workers == 0;
        // If the system is out of threads, the next check tries again.
        if is_stalled && state.workers < self.max_workers && self.spawn(Shared::work).is_ok() {
            state.workers += 1;
        }
        state.plan_stall_check();
    }
}

impl State {
    /// Wakes the oldest sleeping worker. Returns false if no worker is asleep.
    fn wake_worker(&mut self) -> bool {
        let Some((_, wake_up)) = self.sleeping.pop_first() else { return false };
        wake_up.notify_one();
        true
    }

    fn plan_stall_check(&mut self) {
        self.stall_check = Some((Instant::now() + STALL_TIMEOUT, self.turns));
    }

    fn next_deadline(&self) -> Option<Instant> {
        let timer = self.timers.keys().next().map(|(at, _)| *at);
        timer.into_iter().chain(self.stall_check.map(|(at, _)| at)).min()
    }
}
