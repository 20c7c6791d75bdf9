//! Keeps virtual hosts from filling a member's disks, since a member stops if it cannot extend a file.
//!
//! The reserve that a member always keeps free is too small for publishers: they can write more before they
//! are blocked. So the disk counts as low on space as soon as it lacks the room for that, and for what the
//! log and the next checkpoints still need. Before that, the [allowance](Space::allowance_bytes) slows them
//! down.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_group::Replicated;
use quorate_kv::{GroupKind, Storage};
use quorate_node::Cluster;
use quorate_node::disk_limits::{Capacity, allocated_bytes, device};
use quorate_node::next_period;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::blocking;
use crate::replica::VirtualHostReplica;

/// The interval between measurements: normally, and while the allowance is at its maximum.
const INTERVAL: Duration = Duration::from_millis(50);
const LONG_INTERVAL: Duration = Duration::from_secs(1);

/// The allowance is this part of the space that is left.
const ALLOWANCE_FRACTION: u64 = 16;
const MIN_ALLOWANCE_BYTES: u64 = 1 << 20;
const MAX_ALLOWANCE_BYTES: u64 = 256 << 20;

/// A checkpoint is due at half of the allowance, or at this size of the log. That keeps the log short even if
/// all messages are consumed at once.
const MAX_CHECKPOINT_BYTES: u64 = 32 << 20;

/// The room for what publishers write until all members have blocked them is this part of the disk.
const BURST_FRACTION: u64 = 8;
const MAX_BURST_BYTES: u64 = 512 << 20;

/// The engine rounds the size of a value up to a power of two.
const STATE_FACTOR: u64 = 2;

pub struct Space {
    allowance_bytes: AtomicU64,
}

impl Default for Space {
    fn default() -> Self {
        Space { allowance_bytes: MIN_ALLOWANCE_BYTES.into() }
    }
}

/// A file system, and what will be written to it even if publishers are blocked now.
#[derive(Clone, Copy, Debug)]
struct Disk {
    capacity: Capacity,
    growth_bytes: u64,
    /// The free space within the state files, which only these can use.
    reusable_bytes: u64,
}

impl Space {
    /// Returns the size of a virtual host's log since its last checkpoint at which this member's entries
    /// wait.
    pub fn allowance_bytes(&self) -> u64 {
        self.allowance_bytes.load(Ordering::Relaxed)
    }
}

impl Disk {
    fn of(folder: &Path, growth_bytes: u64, reusable_bytes: u64) -> Option<Disk> {
        Some(Disk { capacity: Capacity::of(folder)?, growth_bytes, reusable_bytes })
    }

    /// Returns the space that new messages may take, or `None` if the disk is low on space.
    fn room_bytes(self) -> Option<u64> {
        let burst_bytes = MAX_BURST_BYTES.min(self.capacity.usable_bytes / BURST_FRACTION);
        let spare_bytes = self.capacity.spare_bytes?.checked_sub(self.growth_bytes)?;
        spare_bytes.saturating_add(self.reusable_bytes).checked_sub(burst_bytes)
    }
}

pub async fn run(cluster: Arc<Cluster>, space: Arc<Space>, mut has_replicas: watch::Receiver<bool>) {
    loop {
        if !*has_replicas.borrow_and_update() {
            cluster.node.disk_watch.set_short_of_space(GroupKind::VirtualHost, false);
            let Ok(()) = has_replicas.changed().await else { return };
            continue;
        }
        let member = Arc::clone(&cluster);
        let Ok(allowance_bytes) = spawn_blocking(move || plan(&member)).await else { return };
        space.allowance_bytes.store(allowance_bytes, Ordering::Relaxed);
        next_period(if allowance_bytes == MAX_ALLOWANCE_BYTES { LONG_INTERVAL } else { INTERVAL }).await;
    }
}

/// Tells the replicas their quotas, and the failure detector whether the member is low on space. Returns the
/// allowance.
fn plan(cluster: &Cluster) -> u64 {
    let mut hosts = Vec::new();
    for (_, entry) in cluster.directory().of_kind(GroupKind::VirtualHost) {
        let Some(host) = cluster.host::<VirtualHostReplica>(entry.id) else { continue };
        host.set_quota(blocking::quota_bytes(cluster, entry), blocking::lacks_space(cluster, entry));
        hosts.push(host);
    }
    let rooms = measure(cluster, &hosts).into_iter().flatten().map(Disk::room_bytes);
    let room_bytes = rooms.min().unwrap_or(Some(u64::MAX));
    cluster.node.disk_watch.set_short_of_space(GroupKind::VirtualHost, room_bytes.is_none());
    let allowance =
        (room_bytes.unwrap_or(0) / ALLOWANCE_FRACTION).clamp(MIN_ALLOWANCE_BYTES, MAX_ALLOWANCE_BYTES);
    hosts.iter().for_each(|it| it.replica.unsaved_log.set_due_bytes(MAX_CHECKPOINT_BYTES.min(allowance / 2)));
    allowance
}

/// Returns the disks of the states and of the log, unless they do not report their size. The files are
/// measured before the free space, so that bytes written in between count as used.
fn measure(cluster: &Cluster, hosts: &[Arc<VirtualHostReplica>]) -> [Option<Disk>; 2] {
    let config = &cluster.node.config;
    let mut state_growth = 0;
    let mut reusable = u64::MAX;
    for host in hosts {
        let Some(in_use) = host.read().map(|state| state.store().storage().size().in_use) else { continue };
        let free = allocated_bytes(&host.replica.files.directory).saturating_sub(in_use);
        let unsaved = STATE_FACTOR * host.replica.unsaved.bytes();
        state_growth += unsaved.saturating_sub(free);
        // Any of them may get the next messages.
        reusable = reusable.min(free.saturating_sub(unsaved));
    }
    let reusable = if reusable == u64::MAX { 0 } else { reusable };
    // The log has the segments that groups keep from reuse, one for their rewritten entries, and the next.
    let log_bytes = (cluster.node.disk_limits.pinned_segments() as u64 + 2) * config.wal_segment_bytes;
    let log_growth = log_bytes.saturating_sub(allocated_bytes(&config.data_dir.join("wal")));
    match config.wal_dir.as_ref().filter(|log| device(log) != device(&config.data_dir)) {
        Some(log) => {
            [Disk::of(&config.data_dir, state_growth, reusable), Disk::of(log, log_growth, u64::MAX)]
        }
        None => [Disk::of(&config.data_dir, state_growth + log_growth, reusable), None],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_in_the_state_file_takes_messages_but_not_the_log() {
        let room = |spare: u64, growth: u64, reusable: u64| {
            let capacity = Capacity { usable_bytes: 800, spare_bytes: Some(spare) };
            Disk { capacity, growth_bytes: growth, reusable_bytes: reusable }.room_bytes()
        };
        assert_eq!([room(500, 50, 0), room(140, 50, 0)], [Some(350), None]);
        assert_eq!([room(140, 50, 300), room(40, 50, 300)], [Some(290), None]);
    }
}
