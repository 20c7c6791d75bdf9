//! A member's part in serving topics. Any member serves any request: it uses its own replica of a shard if it
//! has one, and otherwise asks a member that does.
//!
//! | module | does |
//! |---|---|
//! | `routing` | creates the shards, and sends requests to their replicas |
//! | `growth` | adds shards |
//! | `topics` | reads and changes the catalog |
//! | `trash` | moves topics into and out of the trash |
//! | `owners` | lists the groups and transactional ids of an application, and moves them likewise |
//! | `upgrade` | has shards date their losses |
//! | `admission` | makes appends wait until all replicas have room |
//! | `limits` | reads and changes the limits of shards |
//! | `settings` | reads and changes the cluster's settings |
//! | `records` | appends, fetches and trims |
//! | `cache` | keeps the segments that were written or read last |
//! | `groups` | reaches the coordinators of consumer groups |
//! | `consumers` | looks up the topics of groups in the consumer protocol |
//! | `transactions` | takes transactions through their steps, and ends abandoned transactions |
//! | `backup` | reads topics for a backup, and restores them |
//! | `offload` | moves tails into segments |
//! | `derivation` | builds a segment from a follower's own tail |
//! | `compaction` | compacts partitions by key |
//! | `schedule` | decides when they are compacted |
//! | `upkeep` | runs retention and sweeps, and finishes deletions |
//! | `sweep` | sweeps all shards for an operator |
//! | `losses` | finds the records whose blocks are lost |
//! | `owner` | tells the volumes which blobs a shard needs |

/// Runs a linearizable query, and extracts the matching variant of the answer.
macro_rules! ask {
    ($shard:expr, $query:expr, $answer:pat => $value:expr) => {
        match $shard.query($query, true).await {
            Ok($answer) => Ok($value),
            Ok(_) => Err(Error::Internal),
            Err(error) => Err(error),
        }
    };
}

mod admission;
mod backup;
mod cache;
mod compaction;
mod consumers;
mod derivation;
mod groups;
mod growth;
mod limits;
mod losses;
mod offload;
mod owner;
mod owners;
mod pacing;
mod records;
mod routing;
mod schedule;
mod settings;
mod sweep;
mod topics;
mod transactions;
mod trash;
mod upgrade;
mod upkeep;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::sync::atomic::AtomicUsize;
use core::task::Poll;

use quorate_volumes::{Task, Volumes};

use crate::host::ShardHost;
use crate::topic::{MAX_SHARDS, SHARDS};
pub use admission::Counted;
pub use backup::Exported;
pub use cache::SegmentCache;
pub use growth::wanted_shards;
pub use records::Fetched;

/// How often a worker checks whether the shards have been created.
const SHARDS_CHECK_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size at which a tail is offloaded, and the maximum size of a segment with more than one batch.
    pub segment_bytes: u64,
    /// When a shard's tails together exceed this size, even tails below `segment_bytes` are offloaded. At
    /// twice this size, producers wait.
    pub tails_bytes: u64,
    pub cache_bytes: usize,
    /// The memory limit for the table of record keys that is built while a partition is compacted.
    pub compaction_bytes: usize,
    /// The interval at which a shard applies retention and begins a new epoch of its blobs.
    pub sweep_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            segment_bytes: 1 << 20,
            tails_bytes: 32 << 20,
            cache_bytes: 64 << 20,
            compaction_bytes: 64 << 20,
            sweep_ms: 60_000,
        }
    }
}

/// Topics and consumer groups, as one member serves them. The host must run the [`workers`](Self::workers) in
/// the background.
#[derive(Clone)]
pub struct Streams {
    volumes: Volumes,
    host: Arc<dyn ShardHost>,
    options: Options,
    /// The number of appends that wait at this member because their shard has no room or a backlog.
    waiting_appends: Arc<AtomicUsize>,
    /// For each shard by number, the size of the batches that this member has admitted and not yet applied.
    admitted_bytes: Arc<[AtomicUsize]>,
    /// The backlog of offloads of each shard that this member leads, by number.
    backlogs: Arc<[pacing::Backlog]>,
    /// The leader of each added shard, as last found.
    added_leaders: Arc<[routing::RecentLeader]>,
}

impl Streams {
    pub fn new(volumes: Volumes, host: Arc<dyn ShardHost>, options: Options) -> Self {
        Streams {
            volumes,
            host,
            options,
            waiting_appends: Arc::default(),
            admitted_bytes: (0..MAX_SHARDS).map(|_| AtomicUsize::default()).collect(),
            backlogs: (0..MAX_SHARDS).map(|_| pacing::Backlog::default()).collect(),
            added_leaders: (SHARDS..MAX_SHARDS).map(|_| routing::RecentLeader::default()).collect(),
        }
    }

    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    /// Returns the background tasks, each with its name. They run forever, and have nothing to do until the
    /// shards exist.
    pub fn workers(&self) -> Vec<(&'static str, Task<'static, ()>)> {
        alloc::vec![
            ("offload", Box::pin(self.clone().run_offloads())),
            ("retention", Box::pin(self.clone().run_sweeps())),
            ("topic-deletion", Box::pin(self.clone().run_deletions())),
            ("transactions", Box::pin(self.clone().run_transactions())),
            ("compaction", Box::pin(self.clone().run_compactions())),
        ]
    }

    /// Waits until the shards exist, and then runs `act` concurrently for each shard number. Added
    /// shards are noticed whenever one of these tasks wakes up.
    async fn for_each_shard<F: Future>(&self, mut act: impl FnMut(u8) -> F) {
        while !self.has_shards() {
            self.volumes.host().next_period(SHARDS_CHECK_MS).await;
        }
        let mut running = Vec::new();
        let mut next = 0;
        poll_fn(|context| {
            while next < SHARDS || (next < MAX_SHARDS && self.shard(next).is_ok()) {
                running.push(Box::pin(act(next)));
                next += 1;
            }
            running.retain_mut(|task| task.as_mut().poll(context).is_pending());
            if running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    async fn sleep(&self, ms: u64) {
        self.volumes.host().sleep(ms).await;
    }
}

/// Runs `act` concurrently for all items, and returns the results in the order of the items.
async fn join_all<T, F: Future>(
    items: impl IntoIterator<Item = T>,
    mut act: impl FnMut(T) -> F,
) -> Vec<F::Output> {
    let items: Vec<(usize, T)> = items.into_iter().enumerate().collect();
    let numbered = |(position, item)| {
        let result = act(item);
        async move { (position, result.await) }
    };
    let window = items.len().max(1);
    let mut results = quorate_volumes::tasks::for_each_concurrent(items, window, numbered).await;
    results.sort_unstable_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, result)| result).collect()
}
