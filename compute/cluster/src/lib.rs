//! Runs datasets on many machines.
//!
//! [Ballista](https://github.com/apache/datafusion-ballista) divides a plan into stages and tasks, and moves
//! data between them. Quorate's key-value store holds the list of schedulers, executors and jobs, so that the
//! compute cluster survives the death of any of its processes.
//!
//! | process | module | does |
//! |---|---|---|
//! | client | `client` | writes a job into the store and follows it |
//! | scheduler | `scheduler`, `driver`, `run` | is elected through the store, takes jobs from there, and makes their results visible |
//! | executor | `executor`, `task`, `executor_service` | runs tasks for the scheduler that leads |
//!
//! | module | content, shared by all three processes |
//! |---|---|
//! | `jobs`, `codec` | jobs by name, and their stages as bytes |
//! | `lineage`, `partitions`, `reports`, `history` | what happens when an executor dies, and the check that no record was lost or doubled |
//! | `listen`, `secret`, `signals` | a process's addresses, the authentication of its callers, and its shutdown |
//! | `store`, `record`, `identity` | the keys under `/compute/`, and which store they belong to |
//! | `keys` | the store's other keys, as the input and output of datasets |
//! | `app`, `command`, `run_target`, `progress`, `local` | the command line |

mod app;
mod client;
mod codec;
mod command;
mod driver;
mod error;
mod executor;
mod executor_service;
mod history;
mod identity;
mod jobs;
mod keys;
mod lineage;
mod listen;
mod local;
mod partitions;
mod progress;
mod record;
mod reports;
mod run;
mod run_target;
mod scheduler;
mod secret;
mod signals;
mod store;
mod task;

pub use app::{App, log_to_stderr};
pub use command::Command;
pub use error::Error;
pub use jobs::{Built, Jobs, job_id};
pub use keys::keys;
pub use progress::Progress;
pub use run_target::{RunTarget, absolute};

#[deprecated(since = "0.4.0", note = "renamed to `RunTarget`")]
pub type Place = RunTarget;
