//! Decides which thread runs a replica's cache.
//!
//! | work | runs |
//! |---|---|
//! | a call that finds the cache free | at once, on the thread that has received it |
//! | queued inputs, proposals, timers | in a *turn* of the cache's task, after its thread's ready connections |
//! | loading, slow calls, large inputs | in a turn on a blocking thread, which that task awaits |
//!
//! Only the task waits for the cache's lock, and nobody else holds it for long.

mod driver;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_cache::{Address, Input, Request};
use quorate_commands::{Answer, LocalCall};
use quorate_node::panics::uncontained;
use quorate_node::replica::Meter;
use quorate_node::replica::apply::KindHost;
use quorate_protocol::NodeId;
use tokio::task::spawn_blocking;

use crate::figures::Figures;
use crate::inbox::{self, Inbox};
use crate::journal::JournalHost;
use crate::route::Route;
use crate::shared::Shared;
use crate::threads::yield_to_ready;
use crate::time::{Alarm, monotonic_ms};
pub use driver::is_running_cache;
use driver::{Driver, Next};

/// How often a thread tries to lock the cache before it queues its call. Most calls take under a microsecond.
const LOCK_ATTEMPTS: usize = 64;

/// One of this many calls and short turns is timed for the replica's load.
const SAMPLING_PERIOD: u64 = 128;

/// A follower lets entries gather for this long, which saves a wake-up for each.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(5);

pub struct Runner {
    pub inbox: Arc<Inbox>,
    /// Why the replica cannot load its table, if that is so.
    pub damage: Mutex<Option<String>>,
    /// `None` once the replica has stopped.
    driver: Mutex<Option<Driver>>,
    figures: Mutex<Figures>,
    /// The replica to which the cache's task will transfer the leadership when it next runs.
    successor: Mutex<Option<NodeId>>,
    is_stopping: AtomicBool,
    meter: Arc<Meter>,
}

impl Runner {
    pub fn new(shared: &Arc<Shared>, route: &Arc<Route>, journal: &Arc<JournalHost>) -> Arc<Runner> {
        Arc::new_cyclic(|runner| Runner {
            inbox: Arc::clone(&journal.inbox),
            damage: Mutex::default(),
            driver: Mutex::new(Some(Driver::new(shared, route, journal, runner))),
            figures: Mutex::default(),
            successor: Mutex::default(),
            is_stopping: false.into(),
            meter: Arc::clone(&journal.replica().meter),
        })
    }

    /// Executes a request, or queues it. It never overtakes a queued input.
    pub fn submit(&self, address: Address, request: Request) {
        if matches!(&request, Request::Call(call) if call.requests.len() <= inbox::LONG_BYTES) {
            for _ in 0..LOCK_ATTEMPTS {
                match self.driver.try_lock().as_deref_mut() {
                    Some(Some(driver)) if self.inbox.is_empty() => {
                        let call = || uncontained(|| driver.call(address, request));
                        return self.meter.measure(SAMPLING_PERIOD, call);
                    }
                    Some(_) => break,
                    None => std::hint::spin_loop(),
                }
            }
        }
        self.inbox.push([Input::Request(address, request)]);
    }

    /// Tries to answer a call from this follower's table. Returns `Pending` if another thread has locked the
    /// cache.
    pub fn read_locally(&self, call: LocalCall) -> Poll<Option<Answer>> {
        if call.requests.len() + call.session.len() > inbox::LONG_BYTES {
            return Poll::Ready(None);
        }
        for _ in 0..LOCK_ATTEMPTS {
            if let Some(mut driver) = self.driver.try_lock() {
                return Poll::Ready(
                    driver.as_mut().and_then(|driver| uncontained(|| driver.read_locally(call))),
                );
            }
            std::hint::spin_loop();
        }
        Poll::Pending
    }

    /// Returns true if the replica could stop now without leaving the outcome of a call open.
    pub fn is_settled(&self) -> bool {
        self.driver.try_lock().is_some_and(|driver| driver.as_ref().is_none_or(Driver::is_settled))
    }

    /// Returns the current figures, or those of the last turn if the cache is busy.
    pub fn figures(&self) -> Figures {
        if let Some(Some(driver)) = self.driver.try_lock().as_deref() {
            self.figures.lock().update(driver.cache(), monotonic_ms());
        }
        *self.figures.lock()
    }

    /// Makes the cache propose its last writes, and then transfer the leadership.
    pub fn resign(&self, successor: NodeId) {
        *self.successor.lock() = Some(successor);
        self.inbox.due.notify_one();
    }

    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.inbox.due.notify_one();
    }

    /// The cache's task. An idle cache has no timer.
    pub async fn run(self: Arc<Self>) {
        let mut alarm = Alarm::default();
        let mut next = Next::LongTurn;
        while !self.is_stopping.load(Ordering::SeqCst) {
            next = if let Next::Wait { until_ms, is_following } = next {
                match is_following {
                    true => tokio::time::sleep(FOLLOWER_PAUSE).await,
                    false => yield_to_ready().await,
                }
                let mut due = pin!(self.inbox.due.notified());
                poll_fn(|context| match due.as_mut().poll(context) {
                    Poll::Pending if !alarm.poll(until_ms, context) => Poll::Pending,
                    _ => Poll::Ready(()),
                })
                .await;
                self.turn(false)
            } else {
                let runner = Arc::clone(&self);
                let Ok(next) = spawn_blocking(move || runner.turn(true)).await else { break };
                next
            };
        }
        let driver = self.driver.lock().take();
        driver.into_iter().for_each(Driver::stop);
    }

    fn turn(&self, may_take_long: bool) -> Next {
        let mut driver = self.driver.lock();
        let driver = driver.as_mut().expect("only the task removes the driver");
        let successor = self.successor.lock().take();
        successor.inspect(|successor| driver.resign(*successor));
        let period = if may_take_long { 1 } else { SAMPLING_PERIOD };
        let next = self.meter.measure(period, || driver.turn(may_take_long));
        self.figures.lock().update(driver.cache(), monotonic_ms());
        next
    }
}
