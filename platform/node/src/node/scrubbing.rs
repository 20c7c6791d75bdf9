//! Scrubs the log: rereads a little of it every second, to find damage while the peers can still replace the
//! lost entries.
//!
//! Disks damage data at rest. When a member starts, it finds any damage and fetches the lost entries from its
//! peers. But months may pass between two starts, and by then two members may have lost the same entries. So
//! the log thread calls [`Wal::scrub`] when it is idle, and at least every ten seconds when it is busy. One
//! call reads 256 KiB and the rest of its last frame. That takes less time than their writing has taken.
//!
//! Nothing is repaired here. An operator sees the metric `quorate_wal_damaged_places`, finds instructions in
//! the member's log messages, and restarts this member at a convenient time.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_wal::{RealDisk, Wal};

use super::metrics::Metrics;

const EVERY: Duration = Duration::from_secs(1);

/// The interval between scrubbing steps while the log is never idle.
const EVERY_WHEN_BUSY: Duration = Duration::from_secs(10);

/// The approximate number of bytes read in one step of scrubbing the log. A pass over an idle log of 64 MiB
/// takes four minutes.
const BYTES: u64 = 256 << 10;

#[derive(Debug)]
pub struct Scrubber {
    last_run: Instant,
}

impl Scrubber {
    /// Creates a scrubber whose first step is due after one second.
    pub fn new(wal: &Wal<RealDisk>, metrics: &Metrics) -> Self {
        update_metrics(wal, metrics);
        Scrubber { last_run: Instant::now() }
    }

    /// Returns when an idle log thread should call [`run_if_due`](Self::run_if_due).
    pub fn next_at(&self) -> Instant {
        self.last_run + EVERY
    }

    pub fn run_if_due(&mut self, wal: &mut Wal<RealDisk>, metrics: &Metrics, idle: bool) {
        let now = Instant::now();
        if now.duration_since(self.last_run) < if idle { EVERY } else { EVERY_WHEN_BUSY } {
            return;
        }
        self.last_run = now;
        match wal.scrub(BYTES) {
            Ok(found) => found.iter().for_each(|damage| {
                tracing::error!(
                    "{damage}: restart this member while the others are healthy, and it fetches from them what is lost; if \
                     more is found damaged, replace the disk and start with --replace-lost-disk"
                );
            }),
            // The cause may be a lack of file descriptors. If the disk has failed, the next write fails too,
            // and stops the member.
            Err(error) => tracing::warn!("the log could not be checked for damage: {error}"),
        }
        update_metrics(wal, metrics);
    }
}

fn update_metrics(wal: &Wal<RealDisk>, metrics: &Metrics) {
    let (counts, places) = (wal.metrics(), wal.damage().len() as u64);
    metrics.wal_damaged_places.store(places, Ordering::Relaxed);
    metrics.wal_scrubbed_bytes.store(counts.scrubbed_bytes, Ordering::Relaxed);
    metrics.wal_scrub_rounds.store(counts.scrub_rounds, Ordering::Relaxed);
}
