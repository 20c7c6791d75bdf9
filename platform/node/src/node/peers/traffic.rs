//! Counters of the traffic with one peer. [`readings`](crate::readings) exports them under the names of
//! etcd's metrics.

use std::sync::atomic::AtomicU64;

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
}

impl Default for Traffic {
    fn default() -> Self {
        Traffic {
            sent_bytes: 0.into(),
            received_bytes: 0.into(),
            dropped: 0.into(),
            disconnects: 0.into(),
            round_trip: Histogram::new(exponential_buckets(0.0001, 2.0, 16)),
        }
    }
}
