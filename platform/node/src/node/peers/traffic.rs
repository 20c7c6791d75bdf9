//! Counters of the traffic with one peer. [`readings`](crate::readings) exports them under the names of
//! etcd's metrics.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

#[derive(Debug)]
pub struct Traffic {
    pub sent_bytes: AtomicU64,
    pub received_bytes: AtomicU64,
    /// Messages dropped, because there was no connection or the backlog was full.
    pub dropped: AtomicU64,
    /// The number of times that a connection to the peer has ended.
    pub disconnects: AtomicU64,
    /// The round-trip times of pings, in seconds.
    pub round_trip: Histogram,
    has_received: AtomicBool,
    /// The number of threads that are handling what the peer has sent, and so are not reading.
    handlers: AtomicUsize,
}

impl Traffic {
    pub(super) fn begin_handling(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.handlers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn end_handling(&self) {
        self.has_received.store(true, Ordering::Relaxed);
        self.handlers.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns true if bytes have arrived since the last call, or if this member is too busy to read more.
    pub(super) fn take_activity(&self) -> bool {
        self.has_received.swap(false, Ordering::Relaxed) || self.handlers.load(Ordering::Relaxed) > 0
    }
}

impl Default for Traffic {
    fn default() -> Self {
        Traffic {
            sent_bytes: 0.into(),
            received_bytes: 0.into(),
            dropped: 0.into(),
            disconnects: 0.into(),
            round_trip: Histogram::new(exponential_buckets(0.0001, 2.0, 16)),
            has_received: false.into(),
            handlers: 0.into(),
        }
    }
}
