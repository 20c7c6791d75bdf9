//! Keyspaces at rest: without requests for a while, a group costs next to nothing. The rules are in `quorate-group`.
//!
//! Whatever makes the core write, apply or send wakes a group, and so does a request. A leader that dies would not be missed:
//! therefore every group wakes when a connection to a peer begins or ends. Pings notice a peer that hangs. With
//! `--read-lease-drift-percent` no group rests.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_group::{may_follow, may_rest};
use quorate_protocol::{Index, NodeId, Status};
use quorate_wire::PeerRequest;

use super::Group;

/// Time without requests after which a leader lets its group rest.
const IDLE: Duration = Duration::from_secs(2);

/// When a group may rest.
pub struct Quiescence {
    is_allowed: bool,
    /// Something was requested, written or applied.
    active_at: Instant,
    /// When the group came to rest last.
    rested_at: Instant,
}

impl Quiescence {
    pub fn new(group: &Group) -> Self {
        let is_allowed = group.cluster().is_some() && group.node.config.read_lease_drift_percent.is_none();
        Quiescence { is_allowed, active_at: Instant::now(), rested_at: Instant::now() }
    }

    /// There is something to do.
    pub fn wake(&mut self, group: &Group) {
        if !self.is_allowed {
            return;
        }
        self.active_at = Instant::now();
        group.is_quiescent.store(false, Ordering::SeqCst);
    }

    /// A message has come. Right after the group has come to rest, it is an answer to the last heartbeat.
    pub fn received(&mut self, group: &Group) {
        let election = Duration::from_millis(group.node.config.election_timeout_ms);
        if group.is_quiescent.load(Ordering::Relaxed) && self.rested_at.elapsed() > election / 2 {
            self.wake(group);
        }
    }

    /// Let the group rest, if this node leads it and all is quiet. `is_busy`: a write, a read or a change of the members is under
    /// way.
    pub fn begin(&mut self, group: &Group, status: &Status, is_busy: bool) {
        if !self.is_allowed || is_busy || self.active_at.elapsed() < IDLE {
            return;
        }
        let peers = &group.node.peers;
        let Some(followers) = may_rest(status, |node| peers.is_connected(node)) else { return };
        let (leader, round, last) = (status.id.0, group.leadership.round(), status.commit.0);
        followers
            .iter()
            .for_each(|node| peers.notify(group.id, *node, &PeerRequest::Rest { leader, round, last }));
        self.rested_at = Instant::now();
        group.is_quiescent.store(true, Ordering::SeqCst);
    }

    /// The leader lets the group rest. This follower does, too, if it has the same.
    pub fn follow(&mut self, group: &Group, status: &Status, is_busy: bool, leader: NodeId, last: u64) {
        let rests = self.is_allowed && !is_busy && may_follow(status, leader, Index(last));
        self.rested_at = Instant::now();
        group.is_quiescent.store(rests, Ordering::SeqCst);
    }
}
