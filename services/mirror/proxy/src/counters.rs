//! What a mirror counts for its status and its metrics.

use std::sync::atomic::{AtomicU64, Ordering};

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
    pub relayed: Counter,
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

impl Counter {
    /// Returns the new count.
    pub fn add(&self, count: usize) -> u64 {
        self.0.fetch_add(count as u64, Ordering::Relaxed).wrapping_add(count as u64)
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
