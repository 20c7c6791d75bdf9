//! Sending a follower the whole state.
//!
//! When the log no longer reaches back to what a follower needs, the leader writes a checkpoint, pins its image and sends it
//! over a connection of its own, so that heartbeats are not delayed. The core's message follows on the same connection: the
//! receiver accepts it only with the complete image.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::{LogId, Membership, NodeId};
use quorate_storage::{ImageReader, StorageError};

use super::Group;
use super::checkpoint::checkpoint;
use super::image_meta::{applied_id, membership};

/// How long to wait for a disconnected peer before the core is told that no image can be sent.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Stage an image for a peer, on a thread of its own, and tell the core which entry it ends with.
pub fn prepare(group: &Arc<Group>, to: NodeId) {
    let group = Arc::clone(group);
    std::thread::spawn(move || {
        let pinned = if wait_connected(&group, to) { pin(&group) } else { Ok(None) };
        match pinned {
            Ok(Some((image, id, membership))) => {
                tracing::info!(to = to.0, index = id.index.0, "sending a snapshot");
                group.node.peers.stage_image(group.id, to, image);
                group.consensus().snapshot_ready(to, id, membership);
            }
            Ok(None) => group.consensus().snapshot_failed(to),
            Err(error) => {
                tracing::error!("cannot make a snapshot for member {to}: {error}");
                group.consensus().snapshot_failed(to);
            }
        }
    });
}

/// Without this, every new entry would cost a checkpoint for as long as a peer is down that needs a snapshot.
fn wait_connected(group: &Group, to: NodeId) -> bool {
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    while !group.node.peers.is_connected(to) {
        if Instant::now() >= deadline || group.is_stopping() {
            return false;
        }
        std::thread::sleep(RECONNECT_CHECK_INTERVAL);
    }
    true
}

fn pin(group: &Group) -> Result<Option<(ImageReader, LogId, Membership)>, StorageError> {
    checkpoint(group)?;
    let image = group.state.read().storage().image()?;
    let (id, membership) = (applied_id(image.meta()), membership(image.meta()));
    Ok(Some((image, id, membership)))
}
