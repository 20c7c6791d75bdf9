//! Decides how long a replica keeps its log and its compacted records for another replica that is behind.
//!
//! A snapshot takes time to send and to install, and the group goes on writing. If the log were truncated
//! meanwhile, the follower would need a further snapshot, which takes as long again. Under steady writes it
//! would never catch up.

use alloc::collections::BTreeMap;

use quorate_protocol::{Index, NodeId};

use crate::orderer::ENTRY_BYTES;

/// The longest time for which the log is kept for a follower that has received a snapshot.
const MAX_CATCH_UP_MS: u64 = 1_800_000;

/// The longest time for which compacted records are kept for a replica that is away.
const MAX_DELAY_MS: u64 = 3_600_000;

/// The time that a replica has after its return to be offered a snapshot.
const GRACE_MS: u64 = 60_000;

/// A time, and a counter of the memory of the entries that had been applied by then.
#[derive(Clone, Copy, Debug)]
pub struct LogMark {
    now_ms: u64,
    bytes: u64,
}

impl LogMark {
    /// `data_bytes` counts the data of the applied entries, from any fixed start.
    pub fn new(now_ms: u64, applied: Index, data_bytes: u64) -> Self {
        LogMark { now_ms, bytes: data_bytes + applied.0 * ENTRY_BYTES as u64 }
    }
}

/// How far a follower has come with its snapshot.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    Receiving,
    Behind,
    /// It has caught up, or does not replicate any more.
    Over,
}

#[derive(Debug)]
struct Follower {
    /// The last entry that its snapshot covers.
    covered: Index,
    /// The end of the sending, from which the limits count.
    since: LogMark,
}

/// The followers that were sent a snapshot, and have not caught up with the log since. Only the entries after
/// a follower's latest snapshot are kept, so repeated attempts do not add up.
#[derive(Debug, Default)]
pub struct CatchingUp(BTreeMap<NodeId, Follower>);

impl CatchingUp {
    /// Keeps the entries after `covered`, up to which a snapshot is about to be sent.
    pub fn begin(&mut self, follower: NodeId, covered: Index, now: LogMark) {
        self.0.insert(follower, Follower { covered, since: now });
    }

    pub fn end_sending(&mut self, follower: NodeId, has_arrived: bool, now: LogMark) {
        if has_arrived {
            self.0.entry(follower).and_modify(|it| it.since = now);
        } else {
            self.0.remove(&follower);
        }
    }

    /// Gives up the followers that are past a limit, and returns the index after which the others need the
    /// log.
    pub fn floor(
        &mut self,
        now: LogMark,
        max_bytes: u64,
        stage_of: impl Fn(NodeId) -> Stage,
    ) -> Option<Index> {
        self.0.retain(|node, Follower { since, .. }| match stage_of(*node) {
            Stage::Receiving => {
                *since = now;
                true
            }
            Stage::Behind => {
                now.now_ms < since.now_ms + MAX_CATCH_UP_MS && now.bytes < since.bytes + max_bytes
            }
            Stage::Over => false,
        });
        self.0.values().map(|it| it.covered).min()
    }

    /// Returns what the kept log has grown by since the snapshots were sent.
    pub fn growth(&self, now: LogMark) -> u64 {
        self.0.values().map(|it| now.bytes.saturating_sub(it.since.bytes)).max().unwrap_or(0)
    }
}

/// Keeps compacted records while a replica is away. As long as they exist, the replica can catch up with the
/// records that it has missed. Afterwards it needs the whole state.
#[derive(Debug, Default)]
pub struct CompactionDelay {
    /// The times at which a replica was first and last found to be away.
    absence_ms: Option<(u64, u64)>,
}

impl CompactionDelay {
    /// Returns true if the removal of records must wait.
    pub fn applies(&mut self, is_any_away: bool, now_ms: u64) -> bool {
        self.absence_ms = match self.absence_ms {
            Some((first, _)) if is_any_away => Some((first, now_ms)),
            None if is_any_away => Some((now_ms, now_ms)),
            absence => absence.filter(|(_, last)| now_ms < last + GRACE_MS),
        };
        self.absence_ms.is_some_and(|(first, _)| now_ms < first + MAX_DELAY_MS)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::Stage::{Behind, Over, Receiving};
    use super::*;

    fn at(now_ms: u64, bytes: u64) -> LogMark {
        LogMark::new(now_ms, Index(0), bytes)
    }

    /// Follower `n` was sent a snapshot up to the index `10 * n`.
    fn with_followers(count: u64) -> CatchingUp {
        let mut group = CatchingUp::default();
        (1..=count).for_each(|n| group.begin(NodeId(n), Index(10 * n), at(0, 0)));
        group
    }

    #[test]
    fn the_log_is_kept_until_the_follower_has_caught_up_or_a_limit_is_reached() {
        let holds = |steps: &[(LogMark, Stage)]| {
            let mut group = with_followers(1);
            Vec::from_iter(steps.iter().map(|&(now, stage)| group.floor(now, 100, |_| stage).is_some()))
        };
        assert_eq!(holds(&[(at(1, 1), Behind), (at(2, 2), Over), (at(3, 3), Behind)]), [true, false, false]);
        let steps = [(at(1, 500), Receiving), (at(2, 599), Behind), (at(3, 600), Behind)];
        assert_eq!(holds(&steps), [true, true, false]);
        assert_eq!(holds(&[(at(MAX_CATCH_UP_MS, 1), Behind)]), [false]);
        assert_eq!(holds(&[(LogMark::new(1, Index(1), 0), Behind)]), [false], "an empty entry takes memory");
    }

    #[test]
    fn a_snapshot_for_one_follower_does_not_extend_the_limits_of_another() {
        let mut group = with_followers(2);
        let stage_of = |node| if node == NodeId(1) { Behind } else { Receiving };
        let floors = [99, 100].map(|bytes| group.floor(at(1, bytes), 100, stage_of));
        assert_eq!(floors, [Some(Index(10)), Some(Index(20))]);
    }

    #[test]
    fn the_limit_in_bytes_counts_from_the_end_of_the_sending() {
        let mut group = with_followers(1);
        assert!(group.floor(at(1, 10), 0, |_| Receiving).is_some());
        group.end_sending(NodeId(1), true, at(2, 500));
        assert!(group.floor(at(3, 520), 100, |_| Behind).is_some());
        assert_eq!(group.growth(at(3, 520)), 20);
    }

    #[test]
    fn repeated_attempts_do_not_add_up() {
        let mut group = with_followers(1);
        group.begin(NodeId(1), Index(50), at(1, 10));
        assert_eq!(group.floor(at(1, 10), 100, |_| Receiving), Some(Index(50)));
        group.end_sending(NodeId(1), false, at(2, 20));
        assert_eq!((group.floor(at(2, 20), 100, |_| Behind), group.growth(at(2, 20))), (None, 0));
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
