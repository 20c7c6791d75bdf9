//! A member's metrics, under etcd's names, so that existing dashboards and alerts work.
//!
//! The counters are totals over all groups of the member. Metrics that are not counted but read from the
//! state at each scrape are in [`readings`](crate::readings).

pub mod family;

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

#[derive(Debug)]
pub struct Metrics {
    pub registry: Registry,

    /// The duration of each fdatasync of the log, in seconds.
    pub wal_fsync: Histogram,
    /// Seconds for which a checkpoint held up requests. Most of a checkpoint's work does not block requests.
    pub backend_commit: Histogram,
    /// The duration of each checkpoint, in seconds.
    pub checkpoint: Histogram,
    /// The time taken to apply each batch of entries, in seconds.
    pub apply: Histogram,
    /// The number of batches that took longer to apply than `--warning-apply-duration`.
    pub slow_applies: Counter,
    pub pending: Gauge,
    pub proposals_failed: Counter,
    /// Reads whose linearizability could not be confirmed.
    pub reads_failed: Counter,
    /// The number of fdatasyncs of the log; `wal_sync_us` has their total time. These two values cannot be
    /// read from the histogram `wal_fsync`.
    pub wal_syncs: AtomicU64,
    pub wal_sync_us: AtomicU64,
    /// Bytes written to the log.
    pub wal_bytes: AtomicU64,
    /// The number of damaged places found in the log.
    pub wal_damaged_places: AtomicU64,
    /// Bytes of the log read again to look for damage.
    pub wal_scrubbed_bytes: AtomicU64,
    /// The number of complete scrubbing passes over the log.
    pub wal_scrub_rounds: AtomicU64,
    pub leader_changes: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let millis = || Histogram::new(exponential_buckets(0.001, 2.0, 14));
        let metrics = Metrics {
            wal_fsync: millis(),
            backend_commit: millis(),
            checkpoint: millis(),
            apply: Histogram::new(exponential_buckets(0.0001, 2.0, 20)),
            slow_applies: Counter::default(),
            pending: Gauge::default(),
            proposals_failed: Counter::default(),
            reads_failed: Counter::default(),
            wal_syncs: AtomicU64::new(0),
            wal_sync_us: AtomicU64::new(0),
            wal_bytes: AtomicU64::new(0),
            wal_damaged_places: AtomicU64::new(0),
            wal_scrubbed_bytes: AtomicU64::new(0),
            wal_scrub_rounds: AtomicU64::new(0),
            leader_changes: Counter::default(),
            registry: Registry::default(),
        };
        metrics.register(&mut registry);
        Metrics { registry, ..metrics }
    }
}

impl Metrics {
    fn register(&self, registry: &mut Registry) {
        registry.register(
            "etcd_disk_wal_fsync_duration_seconds",
            "Duration of the log's fdatasync",
            self.wal_fsync.clone(),
        );
        registry.register(
            "etcd_disk_backend_commit_duration_seconds",
            "Time for which a write to the state's file held up requests",
            self.backend_commit.clone(),
        );
        registry.register(
            "quorate_checkpoint_duration_seconds",
            "Duration of checkpoints of the state",
            self.checkpoint.clone(),
        );
        registry.register(
            "etcd_server_apply_duration_seconds",
            "Duration of applying a batch of entries",
            self.apply.clone(),
        );
        registry.register("etcd_server_proposals_pending", "Proposals under way", self.pending.clone());
        let counters = [
            ("etcd_server_proposals_failed", "Proposals that failed", &self.proposals_failed),
            ("etcd_server_read_indexes_failed", "Reads that could not be confirmed", &self.reads_failed),
            ("etcd_server_slow_apply", "Batches of entries that took long to apply", &self.slow_applies),
            ("etcd_server_leader_changes_seen", "Leaders this member has seen", &self.leader_changes),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
    }
}
