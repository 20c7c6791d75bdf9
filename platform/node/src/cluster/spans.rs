//! Tells the peers how far this member's log has come, and saves what they have told. See
//! [`quorate_wire::spans`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::levels;
use quorate_pool::next_period;
use quorate_wire::PeerRequest;

use super::Cluster;

const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);

/// The least time between two saves, each of which takes two syncs.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

pub async fn run(cluster: Arc<Cluster>) {
    let peers = &cluster.node.peers;
    let spans = &peers.local.spans;
    let mut announced = spans.own();
    let mut saved_at = Instant::now();
    loop {
        next_period(ANNOUNCE_INTERVAL).await;
        let span = spans.own();
        if span != announced && cluster.node.level.get() >= levels::DISK_IDENTITIES {
            announced = span;
            for (peer, _) in peers.links() {
                peers.notify(cluster.first.id, peer, &PeerRequest::Written { span });
            }
        }
        if saved_at.elapsed() >= SAVE_INTERVAL && spans.is_unsaved() {
            let spans = Arc::clone(spans);
            _ = tokio::task::spawn_blocking(move || spans.save()).await;
            saved_at = Instant::now();
        }
    }
}
