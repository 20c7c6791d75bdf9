//! Runs datasets on many machines.
//!
//! [Ballista](https://github.com/apache/datafusion-ballista) divides a plan into stages and tasks, and moves
//! data between them. The store coordinates: it knows the scheduler, the executors and the jobs, so that each
//! of them may die.
//!
//! | process | module | does |
//! |---|---|---|
//! | client | `client` | writes a job into the store and follows it |
//! | scheduler | `scheduler`, `driver`, `run` | is elected through the store, takes jobs from there, and makes their results visible |
//! | executor | `executor`, `task`, `orders`, `scratch` | runs tasks for the scheduler that leads |
//!
//! | module | what all of them share |
//! |---|---|
//! | `jobs`, `codec` | jobs by name, and their stages as bytes |
//! | `lineage`, `partitions`, `reports`, `history` | what happens when an executor dies, and the check that no record was lost or doubled |
//! | `listen`, `secret`, `signals` | where a process is reached and by whom, and when it ends |
//! | `store`, `record` | the keys under `/compute/` |
//! | `keys` | other keys, as input and output |
//! | `app`, `command`, `place`, `progress`, `try_out` | the command line |

mod app;
mod client;
mod codec;
mod command;
mod driver;
mod error;
mod executor;
mod history;
mod jobs;
mod keys;
mod lineage;
mod listen;
mod orders;
mod partitions;
mod place;
mod progress;
mod record;
mod reports;
mod run;
mod scheduler;
mod scratch;
mod secret;
mod signals;
mod store;
mod task;
mod try_out;

pub use app::{App, log_to_stderr};
pub use command::Command;
pub use error::Error;
pub use jobs::{Built, Jobs, job_id};
pub use keys::keys;
pub use place::{Place, absolute};
pub use progress::Progress;
