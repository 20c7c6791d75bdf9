//! Tells a group's [`CatchingUp`] how far the receivers of snapshots are, and how much room the member has.

use std::sync::atomic::Ordering;

use quorate_budget::{Account, Charge};
use quorate_detector::Space;
use quorate_group::catch_up::{CatchingUp, LogMark, Stage};
use quorate_protocol::{Index, NodeId};

use super::Replica;

/// For the receiver of a snapshot, one group's log may grow by this part of the memory limit.
const CATCH_UP_MEMORY_DIVISOR: u64 = 32;

/// The part of the log that is kept for the receivers of snapshots.
pub(super) struct HeldLog {
    followers: CatchingUp,
    /// What the log has grown by for them. All groups share the account.
    growth: Charge,
}

impl HeldLog {
    pub(super) fn new(extra_log: &Account) -> Self {
        HeldLog { followers: CatchingUp::default(), growth: extra_log.charge(0) }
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

    pub(super) fn end_sending(&self, follower: NodeId, has_arrived: bool) {
        self.held_log.lock().followers.end_sending(follower, has_arrived, self.log_mark());
    }

    /// Returns the index up to which the log may be compacted, while the receiver of a snapshot needs the
    /// rest.
    pub(super) fn catch_up_floor(&self) -> Option<Index> {
        let peers = &self.node.peers;
        let saved = self.checkpointed.lock().applied;
        let stage_of = |follower| {
            // Under Zab, a candidate sends snapshots before it knows the followers' progress.
            let is_behind =
                self.view.matched(follower).map_or(self.leadership.leader().is_none(), |it| it.0 < saved);
            if peers.is_sending_image(self.id, follower) {
                Stage::Receiving
            } else if is_behind && peers.detector().is_replicating(follower, self.id) {
                Stage::Behind
            } else {
                Stage::Over
            }
        };
        let has_space = self.node.disk_watch.sample().space == Space::Ample;
        let share = self.node.config.memory_limit().0 / CATCH_UP_MEMORY_DIVISOR;
        let HeldLog { followers, growth } = &mut *self.held_log.lock();
        let max_bytes = if self.is_index_paged.load(Ordering::Relaxed) {
            // Sending so large a state again would keep at least as much log.
            share
        } else if has_space {
            share.min((growth.bytes() + growth.account().room()) as u64)
        } else {
            // The services reserve disk space only for the log that they always retain.
            0
        };
        let now = self.log_mark();
        let floor = followers.floor(now, max_bytes, stage_of);
        growth.resize(followers.growth(now) as usize);
        floor
    }

    pub(super) fn holds_log(&self) -> bool {
        self.catch_up_floor().is_some()
    }

    /// Returns true if another replica is down.
    pub(super) fn is_any_replica_away(&self) -> bool {
        let peers = &self.node.peers;
        let is_away = |peer| peer != NodeId(self.member()) && !peers.detector().is_replicating(peer, self.id);
        self.view.replicas().into_iter().any(is_away)
    }
}
