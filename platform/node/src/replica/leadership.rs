//! A member's knowledge of its group's leader, readable from every thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_protocol::{NodeId, Role};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct Leadership {
    /// The leader's id; 0 for none.
    leader: AtomicU64,
    round: AtomicU64,
    is_leader: AtomicBool,
    /// The time at which the last leader was lost, in milliseconds of the member's clock. One is added to the
    /// stored value, so that 0 can mean never.
    lost_ms: AtomicU64,
    pub changed: Notify,
}

impl Leadership {
    pub fn set(&self, role: Role, round: u64, leader: Option<NodeId>, now_ms: u64) {
        let before = self.leader.swap(leader.map_or(0, |node| node.0), Ordering::SeqCst);
        if before != 0 && leader.map(|node| node.0) != Some(before) {
            self.lost_ms.store(now_ms + 1, Ordering::SeqCst);
        }
        self.round.fetch_max(round, Ordering::SeqCst);
        self.is_leader.store(role == Role::Leader, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    /// Returns the leader, if known.
    pub fn leader(&self) -> Option<u64> {
        Some(self.leader.load(Ordering::SeqCst)).filter(|&leader| leader != 0)
    }

    /// Returns the current round (Raft's term), which never decreases.
    pub fn round(&self) -> u64 {
        self.round.load(Ordering::SeqCst)
    }

    pub fn is_leader(&self) -> bool {
        self.is_leader.load(Ordering::SeqCst)
    }

    /// Returns true if a leader was lost within the last `window_ms`.
    pub fn lost_within(&self, window_ms: u64, now_ms: u64) -> bool {
        match self.lost_ms.load(Ordering::SeqCst) {
            0 => false,
            lost => now_ms.saturating_sub(lost - 1) <= window_ms,
        }
    }
}
