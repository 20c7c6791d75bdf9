//! Threads that many tasks share, and the queues that lead to them.
//!
//! | item | what it is |
//! |---|---|
//! | [`Pool`] | a few threads, which run tasks in turn |
//! | [`Task`] | a function that runs when it is woken or its timer expires, and otherwise takes only memory |
//! | [`mailbox`] | a queue to a thread or a task, which takes all items at once |
//! | [`combiner`] | a value that is run by the threads that have inputs for it, and under load by a task |
//! | [`FairSemaphore`] | permits for slow work, which users get in turn |
//! | [`waiters`] | the requests that wait for an outcome from another thread |
//! | [`meter`] | the processor time that one user of shared threads takes |
//! | [`panics`] | marks the work whose panic the process survives |
//! | [`workers`] | background tasks, each with a name and its last failure |
//! | [`next_period`] | the pause of a periodic task |
//! | [`threads`], [`process`] | the process's limit of threads, and what it uses |
//!
//! Tasks may block on locks and on the disk. That rules out the workers of tokio and rayon, where a few
//! blocked tasks stall all others. Tokio's blocking pool has no timers, and starts a thread for each task of
//! a burst.
#![forbid(unsafe_code)]

pub mod combiner;
mod fair_semaphore;
pub mod mailbox;
pub mod meter;
pub mod panics;
mod periods;
mod pool;
pub mod process;
mod task;
#[cfg(test)]
mod tests;
pub mod threads;
pub mod waiters;
pub mod workers;

pub use fair_semaphore::{FairSemaphore, Turn};
pub use periods::next_period;
pub use pool::Pool;
pub use task::Task;
