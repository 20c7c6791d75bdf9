//! The threads that the replicas of all groups share. There is a pool for each type of work, so that a
//! heartbeat never queues behind a large batch of entries, and neither queues behind the disk.

use std::io;

use quorate_budget::Usage;
use quorate_config::Config;
pub use quorate_pool::{Pool, Task};

use super::threads;

const MAX_WORKERS: usize = 16;

/// Checkpoints mostly wait for the disk, so the number of workers does not depend on the number of
/// processors.
const CHECKPOINT_WORKERS: usize = 4;

pub struct Pools {
    /// Runs the ticks of the consensus cores, and processes the inputs that other threads have left in a
    /// core's queue.
    pub consensus: Pool,
    /// Applies large batches of entries, and runs the tasks that a kind adds to its replicas.
    pub apply: Pool,
    /// Writes checkpoints, and removes compacted revisions from the groups' stores.
    pub checkpoint: Pool,
}

impl Pools {
    /// # Errors
    /// Fails if the system is out of threads.
    pub fn start(config: &Config) -> io::Result<Self> {
        let workers = std::thread::available_parallelism().map_or(1, usize::from).clamp(2, MAX_WORKERS);
        let spares = threads::for_disk(config.nodes_in_process) / 2;
        let start = |name, workers| Pool::start(format!("{name} {}", config.name), workers, spares);
        Ok(Pools {
            consensus: start("consensus", workers)?,
            apply: start("apply", workers)?,
            checkpoint: start("checkpoint", CHECKPOINT_WORKERS)?,
        })
    }

    pub fn usage(&self) -> Usage {
        let sum = |count: fn(&Pool) -> usize| self.all().into_iter().map(count).sum();
        Usage { used: sum(Pool::workers), limit: sum(Pool::max_workers), ..Usage::default() }
    }

    pub fn stop(&self) {
        self.all().into_iter().for_each(Pool::stop);
    }

    fn all(&self) -> [&Pool; 3] {
        [&self.consensus, &self.apply, &self.checkpoint]
    }
}
