//! What a mirror counts for its status and its metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::web::bypass::Bypass;

#[derive(Default)]
pub struct Counter(AtomicU64);

#[derive(Default)]
pub struct Counters {
    pub from_origin: Counter,
    pub from_peers: Counter,
    pub from_disk: Counter,
    pub to_peers: Counter,
    pub to_clients: Counter,
    pub requests: Counter,
    pub relayed: [Counter; Bypass::ALL.len()],
    pub wrong_digests: Counter,
    pub damaged_pieces: Counter,
    pub failed_transfers: Counter,
    pub failed_pulls: Counter,
    pub unreadable_pieces: Counter,
    pub future_records: Counter,
    pub refused_datagrams: Counter,
    pub store_hits: Counter,
    pub store_misses: Counter,
    pub store_no_room: Counter,
    pub store_puts: Counter,
}

impl Counters {
    /// Counts a relayed file. The first few of each reason are logged, and later ones at the level `debug`.
    pub fn count_relay(&self, reason: Bypass, path_hash: &str) {
        let (.., why) = Bypass::ALL[reason as usize];
        let count = self.relayed[reason as usize].add(1);
        if count < 4 || count.is_power_of_two() {
            tracing::info!("the path with hash {path_hash} is relayed: {why}");
        } else {
            tracing::debug!("the path with hash {path_hash} is relayed: {why}");
        }
    }
}

impl Counter {
    /// Returns the new count.
    pub fn add(&self, count: usize) -> u64 {
        self.0.fetch_add(count as u64, Ordering::Relaxed).wrapping_add(count as u64)
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
