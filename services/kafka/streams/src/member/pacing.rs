//! Slows down a producer that outruns the offloads.
//!
//! It would otherwise keep its tail at the limit. Each batch would then stay long enough for a checkpoint,
//! and be written a third time. Only the partition with a shard's longest tail is paced, and only briefly, so
//! producers go on while the volumes fail.

use core::sync::atomic::{AtomicU64, Ordering};

use super::Streams;
use super::admission::Counted;
use crate::command::Append;
use crate::topic::PartitionId;

/// Only a command that has at least this much for the partition is paced.
const MIN_PACED_BYTES: usize = 256 << 10;
const MAX_PACING_MS: u64 = 100;
const CHECK_MS: u64 = 10;

/// The fingerprint of the partition that is paced in a shard, or 0.
#[derive(Default)]
pub(super) struct Backlog(AtomicU64);

fn fingerprint(partition: PartitionId) -> u64 {
    (partition.topic.0.rotate_left(24) ^ u64::from(partition.index)) | 1 << 63
}

impl Backlog {
    pub(super) fn set(&self, partition: Option<PartitionId>) {
        self.0.store(partition.map_or(0, fingerprint), Ordering::Relaxed);
    }

    fn is_fed_by(&self, appends: &[Append]) -> bool {
        let paced = self.0.load(Ordering::Relaxed);
        let own = appends.iter().filter(|append| fingerprint(append.partition) == paced);
        paced != 0 && own.map(|append| append.batch.len()).sum::<usize>() >= MIN_PACED_BYTES
    }
}

impl Streams {
    /// Waits while these appends would add much to a backlog.
    pub(super) async fn pace(&self, appends: &[Append]) {
        let is_paced = || self.backlogs.iter().any(|backlog| backlog.is_fed_by(appends));
        if appends.iter().map(|append| append.batch.len()).sum::<usize>() < MIN_PACED_BYTES {
            return;
        }
        let deadline_ms = self.volumes.now_ms() + MAX_PACING_MS;
        while is_paced() && self.volumes.now_ms() < deadline_ms {
            let _waiting = Counted::new(&self.waiting_appends, 1);
            self.sleep(CHECK_MS).await;
        }
    }
}
