//! Keeps outdated members (`quorate_directory`, module `outdated`) out of every group but the first.
//!
//! Their messages to other groups are dropped, they are sent none, and they can open no tunnel.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quorate_protocol::NodeId;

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

    /// Returns the peers that were barred before.
    pub fn replace(&self, peers: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut barred = self.peers.write();
        self.has_any.store(!peers.is_empty(), Ordering::SeqCst);
        std::mem::replace(&mut *barred, peers.clone())
    }
}
