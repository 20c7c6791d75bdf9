//! The time by which messages and queues expire: that of a majority of the members.
//!
//! It is kept as an offset from the monotonic clock. So a member's wall clock that is wrong, or that jumps,
//! neither dates a message too early nor makes one expire.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_node::Cluster;
use quorate_node::next_period;
use tokio::sync::watch;

/// How often the offset is renewed: normally, and while there is none.
const INTERVAL: Duration = Duration::from_secs(1);
const SHORT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Clock {
    /// The cluster's time at which the member's monotonic clock read 0; 0 until it is known.
    base_ms: AtomicU64,
}

impl Clock {
    /// Returns microseconds since the Unix epoch, or 0 if the time is not known yet.
    pub fn wall_us(&self, monotonic_ms: u64) -> u64 {
        match self.base_ms.load(Ordering::Relaxed) {
            0 => 0,
            base_ms => (base_ms + monotonic_ms) * 1_000,
        }
    }
}

/// While the members disagree on the time, the last offset stays.
pub async fn run(cluster: Arc<Cluster>, clock: Arc<Clock>, mut has_replicas: watch::Receiver<bool>) {
    while has_replicas.wait_for(|has_any| *has_any).await.is_ok() {
        let Some(volumes) = cluster.volumes().map(|access| access.volumes) else { return };
        // This reads the members' clocks if they are not known.
        _ = volumes.stamp_ms().await;
        if let Some(time) = volumes.time().filter(|time| time.stamp_us == time.reached_us) {
            let base_ms = (time.reached_us / 1_000).saturating_sub(cluster.node.now_ms());
            clock.base_ms.store(base_ms, Ordering::Relaxed);
        }
        next_period(if clock.wall_us(0) == 0 { SHORT_INTERVAL } else { INTERVAL }).await;
    }
}
