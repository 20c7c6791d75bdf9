//! Runs tasks in virtual time, on one thread.
//!
//! The seed decides which of the woken tasks is polled next; the event loop advances the time. A task is
//! polled only if it was woken, so a lost wake-up shows as a task that never ends.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use quorate_files::Task;
use quorate_protocol::Random;

/// The member that owns a task, if any. The task pauses and ends together with that member's process.
pub type Owner = Option<u64>;

/// Locks a mutex even if it is poisoned. A panic counts as a failed check, and the simulator must still be
/// able to report the run.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

enum Order {
    Spawn(Owner, Task<'static, ()>),
    Kill(u64),
}

struct Queues {
    now_ms: u64,
    random: Random,
    timers: BTreeMap<u64, Vec<Waker>>,
    woken: Vec<usize>,
    current_task: usize,
    orders: Vec<Order>,
    paused_until: BTreeMap<u64, u64>,
}

/// The tasks' handle to the [`Executor`].
#[derive(Clone)]
pub struct Runtime(Arc<Mutex<Queues>>);

impl Runtime {
    pub fn new(random: Random) -> Self {
        let (timers, paused_until) = Default::default();
        Runtime(Arc::new(Mutex::new(Queues {
            now_ms: 0,
            random,
            timers,
            woken: Vec::new(),
            current_task: 0,
            orders: Vec::new(),
            paused_until,
        })))
    }

    /// Returns the virtual time in milliseconds.
    pub fn now(&self) -> u64 {
        lock(&self.0).now_ms
    }

    /// Returns the number of the task that is being polled.
    pub fn current_task(&self) -> usize {
        lock(&self.0).current_task
    }

    pub fn spawn(&self, owner: Owner, task: impl Future<Output = ()> + Send + 'static) {
        lock(&self.0).orders.push(Order::Spawn(owner, Box::pin(task)));
    }

    /// Spawns a task and waits for its result. The future yields `None` if the task is killed.
    pub fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        owner: Owner,
        task: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let (end, result) = channel();
        self.spawn(owner, async move { end.set(task.await) });
        result
    }

    /// Drops all current tasks of a member. They are dropped before the next task is polled.
    pub fn kill(&self, member: u64) {
        let mut queues = lock(&self.0);
        let now_ms = queues.now_ms;
        queues.paused_until.entry(member).and_modify(|until| *until = now_ms.min(*until));
        queues.orders.push(Order::Kill(member));
    }

    pub fn pause(&self, member: u64, until: u64) {
        let mut queues = lock(&self.0);
        let paused_until = queues.paused_until.entry(member).or_default();
        *paused_until = until.max(*paused_until);
    }

    /// Returns the end of a member's last pause, or 0 if it was never paused.
    pub fn paused_until(&self, member: u64) -> u64 {
        lock(&self.0).paused_until.get(&member).copied().unwrap_or(0)
    }

    /// Sleeps for `ms` milliseconds, counted from this call rather than from the first poll.
    pub fn sleep(&self, ms: u64) -> impl Future<Output = ()> + use<> {
        let (runtime, until, mut registered) = (self.clone(), self.now().saturating_add(ms), None::<Waker>);
        poll_fn(move |context| {
            let mut queues = lock(&runtime.0);
            if queues.now_ms >= until {
                return Poll::Ready(());
            }
            if !registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
                registered = Some(context.waker().clone());
                queues.timers.entry(until).or_default().push(context.waker().clone());
            }
            Poll::Pending
        })
    }

    /// Awaits a future with a timeout. Returns `None` if the future has not completed `ms` milliseconds after
    /// this call.
    pub fn within<F: Future>(&self, ms: u64, future: F) -> impl Future<Output = Option<F::Output>> + use<F> {
        let timeout = self.sleep(ms);
        async move {
            let (mut future, mut timeout) = (pin!(future), pin!(timeout));
            poll_fn(|context| match future.as_mut().poll(context) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => timeout.as_mut().poll(context).map(|()| None),
            })
            .await
        }
    }
}

struct Slot<T> {
    result: Option<T>,
    has_ended: bool,
    waker: Option<Waker>,
}

/// Creates a channel for one value. The future yields `None` if the sender is dropped without sending a
/// value.
pub fn channel<T>() -> (End<T>, impl Future<Output = Option<T>>) {
    let slot = Arc::new(Mutex::new(Slot { result: None, has_ended: false, waker: None }));
    let end = End(slot.clone());
    let result = poll_fn(move |context| {
        let mut slot = lock(&slot);
        slot.waker = Some(context.waker().clone());
        if slot.has_ended { Poll::Ready(slot.result.take()) } else { Poll::Pending }
    });
    (end, result)
}

/// The sender of a [`channel`]. It wakes the receiver when it is dropped, whether or not it has sent a value.
pub struct End<T>(Arc<Mutex<Slot<T>>>);

impl<T> End<T> {
    pub fn set(self, result: T) {
        lock(&self.0).result = Some(result);
    }
}

impl<T> Drop for End<T> {
    fn drop(&mut self) {
        let mut slot = lock(&self.0);
        slot.has_ended = true;
        slot.waker.take().into_iter().for_each(Waker::wake);
    }
}

struct TaskWaker(Runtime, usize);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        let mut queues = lock(&self.0.0);
        if !queues.woken.contains(&self.1) {
            queues.woken.push(self.1);
        }
    }
}

pub struct Executor {
    runtime: Runtime,
    tasks: Vec<Option<(Owner, Task<'static, ()>, Waker)>>,
}

impl Executor {
    pub fn new(runtime: Runtime) -> Self {
        Executor { runtime, tasks: Vec::new() }
    }

    /// Sets the time, and wakes the tasks whose timers are due.
    pub fn advance(&mut self, now_ms: u64) {
        let mut queues = lock(&self.runtime.0);
        let mut due = Vec::new();
        queues.now_ms = now_ms;
        while let Some(timer) = queues.timers.first_entry().filter(|timer| *timer.key() <= now_ms) {
            due.extend(timer.remove());
        }
        drop(queues);
        due.into_iter().for_each(Waker::wake);
    }

    pub fn next_timer(&self) -> Option<u64> {
        lock(&self.runtime.0).timers.keys().next().copied()
    }

    /// Polls one task and returns its number, or `None` if no task is woken.
    pub fn poll_next(&mut self) -> Option<usize> {
        self.follow_orders();
        loop {
            let mut queues = lock(&self.runtime.0);
            if queues.woken.is_empty() {
                return None;
            }
            let count = queues.woken.len() as u64;
            let pick = queues.random.below(count) as usize;
            let number = queues.woken.swap_remove(pick);
            let Some((owner, task, waker)) = &mut self.tasks[number] else { continue };
            let paused_until = owner.and_then(|member| queues.paused_until.get(&member).copied());
            if let Some(until) = paused_until.filter(|until| *until > queues.now_ms) {
                queues.timers.entry(until).or_default().push(waker.clone());
                continue;
            }
            queues.current_task = number;
            drop(queues);
            if task.as_mut().poll(&mut Context::from_waker(waker)).is_ready() {
                self.tasks[number] = None;
            }
            return Some(number);
        }
    }

    fn follow_orders(&mut self) {
        let orders = std::mem::take(&mut lock(&self.runtime.0).orders);
        for order in orders {
            match order {
                Order::Spawn(owner, task) => {
                    let waker = Waker::from(Arc::new(TaskWaker(self.runtime.clone(), self.tasks.len())));
                    waker.wake_by_ref();
                    self.tasks.push(Some((owner, task, waker)));
                }
                Order::Kill(member) => {
                    for task in &mut self.tasks {
                        task.take_if(|(owner, ..)| *owner == Some(member));
                    }
                }
            }
        }
    }

    /// Drops all tasks and timers. This breaks a reference cycle: they refer to the runtime, and the runtime
    /// holds them.
    pub fn clear(&mut self) {
        self.follow_orders();
        self.tasks.clear();
        lock(&self.runtime.0).timers.clear();
    }
}
