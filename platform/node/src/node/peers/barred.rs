//! Keeps outdated members (`quorate_directory`, module `outdated`) out of every group but the first.
//!
//! Their messages to other groups are dropped, they are sent none, and they can open no tunnel.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quorate_detector::Action;
use quorate_protocol::NodeId;

use super::registry::Peers;
use crate::node::groups::{FIRST_GROUP, GroupId};

#[derive(Debug, Default)]
pub(super) struct Barred {
    /// Spares each message the lock while no peer is barred.
    has_any: AtomicBool,
    peers: RwLock<BTreeSet<NodeId>>,
}

impl Barred {
    pub fn has(&self, peer: NodeId) -> bool {
        self.has_any.load(Ordering::SeqCst) && self.peers.read().contains(&peer)
    }

    pub fn is_barred_from(&self, peer: NodeId, group: GroupId) -> bool {
        group != FIRST_GROUP && self.has(peer)
    }
}

impl Peers {
    /// Bars exactly these peers from now on.
    pub(crate) fn set_barred(&self, peers: &BTreeSet<NodeId>) {
        let mut barred = self.barred.peers.write();
        let before = std::mem::replace(&mut *barred, peers.clone());
        self.barred.has_any.store(!peers.is_empty(), Ordering::SeqCst);
        drop(barred);
        for &peer in peers.difference(&before) {
            tracing::warn!(
                "member {} has missed a change, and is left out until it has caught up",
                self.name_of(peer)
            );
            // A member drops its tunnels when it loses its connection.
            self.carry_out(Action::Reconnect(peer));
        }
        for &peer in before.difference(peers) {
            self.carry_out(Action::ResetLink { peer, group: None });
        }
    }
}
