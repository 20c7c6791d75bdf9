//! The subcommands that start a cluster's processes, and those that list, inspect and cancel its jobs.

use std::sync::Arc;

use clap::Subcommand;
use etcd_client::GetOptions;

use crate::client::{cancel, decode};
use crate::error::Error;
use crate::jobs::Jobs;
use crate::record::{JOBS, State};
use crate::store::Access;
use crate::{executor, local, scheduler};

/// The subcommands of every program that defines jobs.
#[derive(Subcommand)]
pub enum Command {
    /// Start a scheduler and executors on this machine, to try things out
    Cluster(local::Options),
    /// Start a scheduler, which assigns tasks to executors. If several schedulers run, one is the leader and
    /// the others stand by
    Scheduler(scheduler::Options),
    /// Start an executor, which runs the leading scheduler's tasks on this machine
    Executor(executor::Options),
    /// List the jobs of the cluster, the oldest first
    Jobs {
        #[command(flatten)]
        store: Access,
    },
    /// Cancel a job that has not finished
    Cancel {
        id: String,
        #[command(flatten)]
        store: Access,
    },
    /// Show the stages of a completed job, and what was recomputed after failures
    Lineage {
        id: String,
        #[command(flatten)]
        store: Access,
    },
}

impl Command {
    #[tokio::main]
    pub async fn run(self, jobs: Jobs) -> Result<(), Error> {
        let jobs = Arc::new(jobs);
        match self {
            Command::Cluster(options) => local::serve(&options).await,
            Command::Scheduler(options) => scheduler::serve(&options, jobs).await,
            Command::Executor(options) => executor::serve(&options, jobs).await,
            Command::Jobs { store } => list(&store).await,
            Command::Cancel { id, store } => {
                let client = store.connect().await?;
                let was_active = cancel(&client, &store.secret()?.in_store(&store).await?, &id).await?;
                if was_active { Ok(()) } else { Err(Error::new(format!("{id} has ended already"))) }
            }
            Command::Lineage { id, store } => {
                let answer = store.connect().await?.get(format!("{JOBS}{id}"), None).await?;
                let kv = answer.kvs().first().ok_or_else(|| Error::new(format!("there is no job {id}")))?;
                match decode(kv.value())?.state {
                    State::Done { lineage, .. } => print!("{lineage}"),
                    state => return Err(Error::new(format!("{id} is not done, but {state}"))),
                }
                Ok(())
            }
        }
    }
}

async fn list(store: &Access) -> Result<(), Error> {
    let answer = store.connect().await?.get(JOBS, Some(GetOptions::new().with_prefix())).await?;
    let mut jobs: Vec<_> = answer.kvs().iter().collect();
    jobs.sort_by_key(|kv| kv.create_revision());
    for kv in jobs {
        let id = String::from_utf8_lossy(&kv.key()[JOBS.len()..]);
        match decode(kv.value()) {
            Ok(record) => println!("{id}\t{}\t{}", record.state, record.output.display()),
            Err(error) => println!("{id}\t{error}"),
        }
    }
    Ok(())
}
