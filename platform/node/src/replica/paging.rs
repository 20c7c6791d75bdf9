//! Decides when a group's index moves from memory into its state file, and how long such a group keeps
//! compacted records and old log entries for a replica that is behind.

use std::collections::BTreeMap;

use quorate_kv::levels;
use quorate_protocol::NodeId;

use super::Replica;

/// An index of this size moves into the file. That is about a million keys.
const MAX_MEMORY_INDEX_BYTES: u64 = 128 << 20;

/// An index of this size moves into the file if the member's memory for indexes is nearly used up. A
/// smaller one would save less than the cache of the open file takes.
const MIN_PAGED_INDEX_BYTES: u64 = 2 << 20;

/// The longest time for which compacted records are kept for a replica that is away.
const MAX_DELAY_MS: u64 = 3_600_000;

/// The time that a replica has after its return to be offered a snapshot.
const GRACE_MS: u64 = 60_000;

/// The longest time for which the log is kept for a follower that has received a snapshot.
const MAX_CATCH_UP_MS: u64 = 1_800_000;

/// The log may meanwhile grow by this part of the memory limit.
const CATCH_UP_MEMORY_DIVISOR: u64 = 32;

/// A time, and the bytes of the log that had been applied by then.
#[derive(Clone, Copy, Debug)]
struct LogMark {
    now_ms: u64,
    bytes: u64,
}

/// The followers that were sent a snapshot, and have not caught up with the log since.
///
/// A large state takes long to send and to install. If the log were truncated meanwhile, the follower would
/// need a further snapshot, which takes as long again.
#[derive(Debug, Default)]
pub(super) struct CatchingUp(BTreeMap<NodeId, LogMark>);

impl CatchingUp {
    /// Returns true if the log must be kept. The limits count from the end of the sending.
    fn holds_log(
        &mut self,
        now: LogMark,
        is_sending: bool,
        max_bytes: u64,
        is_behind: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.0.retain(|follower, since| {
            if is_sending {
                *since = now;
            }
            is_behind(*follower)
                && now.now_ms < since.now_ms + MAX_CATCH_UP_MS
                && now.bytes < since.bytes + max_bytes
        });
        !self.0.is_empty()
    }
}

/// Keeps compacted records while a replica is away. As long as they exist, the replica can catch up with the
/// records that it has missed. Afterwards it needs the whole state.
#[derive(Debug, Default)]
pub(super) struct CompactionDelay {
    /// The times at which a replica was first and last found to be away.
    absence_ms: Option<(u64, u64)>,
}

impl CompactionDelay {
    /// Returns true if the removal of records must wait.
    pub(super) fn applies(&mut self, is_any_away: bool, now_ms: u64) -> bool {
        self.absence_ms = match self.absence_ms {
            Some((first, _)) if is_any_away => Some((first, now_ms)),
            None if is_any_away => Some((now_ms, now_ms)),
            absence => absence.filter(|(_, last)| now_ms < last + GRACE_MS),
        };
        self.absence_ms.is_some_and(|(first, _)| now_ms < first + MAX_DELAY_MS)
    }
}

impl Replica {
    pub(super) fn is_index_too_large(&self) -> bool {
        let limit = if self.index.is_nearly_full() { MIN_PAGED_INDEX_BYTES } else { MAX_MEMORY_INDEX_BYTES };
        self.index.bytes() >= limit && self.node.level.get() >= levels::PAGED_INDEXES
    }

    fn log_mark(&self) -> LogMark {
        LogMark { now_ms: self.node.now_ms(), bytes: self.unsaved_log.applied_bytes() }
    }

    pub(super) fn begin_catch_up(&self, follower: NodeId) {
        self.catching_up.lock().0.insert(follower, self.log_mark());
    }

    /// Call this if a snapshot has not arrived. Otherwise repeated attempts would keep the log for ever.
    pub(super) fn abandon_catch_up(&self, follower: NodeId) {
        self.catching_up.lock().0.remove(&follower);
    }

    /// Returns true while a snapshot is being sent, and while its receiver needs the entries after it.
    pub(super) fn holds_log(&self) -> bool {
        let peers = &self.node.peers;
        let is_sending = peers.is_sending_image(self.id);
        let saved = self.checkpointed.lock().applied;
        let is_behind = |follower| {
            self.view.matched(follower).is_some_and(|matched| matched.0 < saved)
                && peers.detector().is_replicating(follower, self.id)
        };
        let max_bytes = self.node.config.memory_limit().0 / CATCH_UP_MEMORY_DIVISOR;
        self.catching_up.lock().holds_log(self.log_mark(), is_sending, max_bytes, is_behind) || is_sending
    }

    /// Returns true if another replica is down, or is catching up and may need a further snapshot.
    pub(super) fn is_any_replica_away(&self) -> bool {
        let peers = &self.node.peers;
        let is_away = |peer| peer != NodeId(self.member()) && !peers.detector().is_replicating(peer, self.id);
        self.holds_log() || self.view.replicas().into_iter().any(is_away)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_kept_until_the_follower_has_caught_up_or_a_limit_is_reached() {
        let holds = |steps: &[(u64, u64, bool, bool)]| {
            let mut followers = CatchingUp([(NodeId(1), LogMark { now_ms: 0, bytes: 0 })].into());
            Vec::from_iter(steps.iter().map(|&(now_ms, bytes, is_sending, is_behind)| {
                followers.holds_log(LogMark { now_ms, bytes }, is_sending, 100, |_| is_behind)
            }))
        };
        assert_eq!(
            holds(&[(1, 1, false, true), (2, 2, false, false), (3, 3, false, true)]),
            [true, false, false]
        );
        assert_eq!(
            holds(&[(1, 500, true, true), (2, 599, false, true), (3, 600, false, true)]),
            [true, true, false]
        );
        assert_eq!(holds(&[(MAX_CATCH_UP_MS, 1, false, true)]), [false]);
    }

    #[test]
    fn a_compaction_waits_until_shortly_after_a_return_but_at_most_an_hour() {
        let mut delay = CompactionDelay::default();
        let mut applies = |is_any_away, seconds: u64| delay.applies(is_any_away, seconds * 1000);
        assert_eq!([applies(false, 0), applies(true, 10), applies(true, 900)], [false, true, true]);
        assert_eq!([applies(false, 959), applies(false, 960)], [true, false]);
        assert_eq!([applies(true, 1000), applies(true, 4599), applies(true, 4600)], [true, true, false]);
        assert_eq!([applies(false, 4610), applies(true, 4620)], [false, false], "flapping renews nothing");
        assert_eq!([applies(false, 4700), applies(true, 4710)], [false, true]);
    }
}
