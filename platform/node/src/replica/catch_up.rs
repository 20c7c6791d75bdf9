//! Tells a group's [`CatchingUp`] how far the receivers of snapshots are, and how much room the member has.

use std::sync::atomic::Ordering;

use quorate_budget::{Account, Charge};
use quorate_group::catch_up::{CatchingUp, LogMark, Stage};
use quorate_protocol::{Index, NodeId};

use super::Replica;

/// The part of the log that is kept for the receivers of snapshots.
pub(super) struct HeldLog {
    followers: CatchingUp,
    backlog: Charge,
}

impl HeldLog {
    /// All groups share the account.
    pub(super) fn new(account: &Account) -> Self {
        HeldLog { followers: CatchingUp::default(), backlog: account.charge(0) }
    }
}

impl Replica {
    fn log_mark(&self) -> LogMark {
        let applied = Index(self.applied.load(Ordering::Relaxed));
        LogMark::new(self.node.now_ms(), applied, self.unsaved_log.applied_bytes())
    }

    pub(super) fn begin_catch_up(&self, follower: NodeId, covered: Index) {
        self.held_log.lock().followers.begin(follower, covered, self.log_mark());
    }

    pub(super) fn abandon_catch_up(&self, follower: NodeId) {
        self.held_log.lock().followers.abandon(follower);
    }

    /// Returns the index up to which the log may be compacted, while the receiver of a snapshot needs the
    /// rest.
    pub(super) fn catch_up_floor(&self) -> Option<Index> {
        let peers = &self.node.peers;
        let applied = self.applied.load(Ordering::Relaxed);
        let stage_of = |follower| {
            let matched = self.view.matched(follower);
            // Under Zab, a candidate sends snapshots before it knows the followers' progress.
            let is_behind = matched.map_or(self.leadership.leader().is_none(), |it| it.0 < applied);
            if peers.is_sending_image(self.id, follower) {
                Stage::Receiving
            } else if is_behind && peers.detector().is_replicating(follower, self.id) {
                Stage::Behind { matched: matched.unwrap_or_default() }
            } else {
                Stage::Over
            }
        };
        let is_disk_full = peers.detector().is_disk_full();
        let HeldLog { followers, backlog } = &mut *self.held_log.lock();
        let max_bytes = if is_disk_full { 0 } else { backlog.bytes() + backlog.account().room() };
        let floor = followers.floor(self.log_mark(), max_bytes as u64, stage_of);
        backlog.resize(followers.backlog_bytes() as usize);
        floor
    }

    pub(super) fn holds_log(&self) -> bool {
        self.catch_up_floor().is_some()
    }

    /// Returns true if the log no longer continues a snapshot up to `covered`, which is then of no use. With
    /// a paged index it still is, because the next snapshot can be incremental.
    pub(super) fn is_snapshot_outdated(&self, covered: Index) -> bool {
        self.view.base() > covered && !self.is_index_paged.load(Ordering::Relaxed)
    }

    /// Returns true if another replica is down.
    pub(super) fn is_any_replica_away(&self) -> bool {
        let peers = &self.node.peers;
        let is_away = |peer| peer != NodeId(self.member()) && !peers.detector().is_replicating(peer, self.id);
        self.view.replicas().into_iter().any(is_away)
    }
}
