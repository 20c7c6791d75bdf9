//! A member tells its peers that it is stopping, so that they transfer no leadership to it.
//!
//! The member stays connected for some seconds after it has handed its leaderships over. If it got one back
//! in that time, the group would have no leader for an election timeout after the stop. The notice is only a
//! hint: no safety property depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_kv::levels;
use quorate_protocol::{NodeId, layout};
use tokio::time::timeout;

use super::Cluster;
use crate::node::rpc::Interface;
use crate::replica::Replica;

/// How long a member waits for its peers to acknowledge its announcement that it is stopping.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(1);

/// A notice expires when its sender reconnects. It also expires after this time, because a peer that hung
/// may read the notice only after the sender has restarted.
const NOTICE_LIFETIME: Duration = Duration::from_secs(60);

struct StoppingCalls;

struct Notice {
    member: u64,
}

struct Empty {}

layout!(struct Notice { member });
layout!(
    struct Empty {}
);

impl Interface for StoppingCalls {
    const PREFIX: &'static [u8] = b"\0stopping";

    type Request = Notice;
    type Response = Empty;
    type Error = Empty;
}

/// For each peer, when this member last received a notice that the peer is stopping.
pub(super) type Notices = Mutex<BTreeMap<NodeId, Instant>>;

impl Cluster {
    pub(super) fn serve_stop_notices(self: &Arc<Self>) {
        let cluster = Arc::clone(self);
        self.rpc.serve::<StoppingCalls, _>(&self.node.runtime, move |Notice { member }| {
            if cluster.node.peers.is_connected(NodeId(member)) {
                cluster.stop_notices.lock().insert(NodeId(member), Instant::now());
            }
            async { Ok(Empty {}) }
        });
    }

    /// Tells the responsive peers that this member is stopping.
    pub async fn announce_stop(self: &Arc<Self>) {
        if self.node.level.get() < levels::STOP_ANNOUNCEMENTS {
            return;
        }
        let own = self.member();
        let notify = |peer| {
            let cluster = Arc::clone(self);
            // `Rpc::call` must not be cancelled, so it runs in a task that outlives the timeout.
            let call = async move { cluster.rpc.call::<StoppingCalls>(peer, &Notice { member: own }).await };
            self.node.runtime.spawn(call)
        };
        let is_responsive = |peer: &u64| *peer != own && !self.node.peers.is_silent(NodeId(*peer));
        let calls = join_all(self.members().full_members().filter(is_responsive).map(notify));
        _ = timeout(ACKNOWLEDGE_TIMEOUT, calls).await;
    }

    /// Returns the peer to which this member transfers a group's leadership when it stops or leaves the
    /// group. Peers that are stopping are passed over, unless the group cannot commit without them anyway.
    pub fn successor(&self, group: &Replica) -> Option<NodeId> {
        let is_replicating = |peer| self.node.peers.detector().is_replicating(peer, group.id);
        let stays = |peer| is_replicating(peer) && !self.is_peer_stopping(peer);
        let fit = || group.view.successor_among(|peer| self.can_lead(peer, group.id));
        match group.view.has_write_quorum(stays) {
            true => fit().or_else(|| group.view.successor_among(stays)),
            false => group.view.successor(),
        }
    }

    /// Returns true if a peer is still connected, but has announced that it is stopping.
    pub fn is_peer_stopping(&self, peer: NodeId) -> bool {
        let Some(arrived) = self.stop_notices.lock().get(&peer).copied() else { return false };
        arrived.elapsed() < NOTICE_LIFETIME
            && self.node.peers.connected_since(peer).is_some_and(|since| since <= arrived)
    }
}
