//! Decides how long a replica keeps its log and its compacted records for another replica that is behind.
//!
//! A snapshot takes time to send and to install, and the group goes on writing. If the log were truncated
//! meanwhile, the follower would need a further snapshot, which takes as long again. Under steady writes it
//! would never catch up. The log is in memory, though, so a follower with too large a backlog is given up.

use alloc::collections::{BTreeMap, VecDeque};

use quorate_protocol::{Index, NodeId};

use crate::orderer::ENTRY_BYTES;

/// The longest time for which the log is kept for a follower that has received a snapshot.
const MAX_CATCH_UP_MS: u64 = 1_800_000;

/// The precision with which a follower's backlog is known.
const MARK_STEP_BYTES: u64 = 64 << 10;

/// The longest time for which compacted records are kept for a replica that is away.
const MAX_DELAY_MS: u64 = 3_600_000;

/// The time that a replica has after its return to be offered a snapshot.
const GRACE_MS: u64 = 60_000;

/// A time, the last entry applied by then, and a counter of the memory of the entries up to that one.
#[derive(Clone, Copy, Debug)]
pub struct LogMark {
    now_ms: u64,
    applied: Index,
    bytes: u64,
}

impl LogMark {
    /// `data_bytes` counts the data of the applied entries, from any fixed start.
    pub fn new(now_ms: u64, applied: Index, data_bytes: u64) -> Self {
        LogMark { now_ms, applied, bytes: data_bytes + applied.0 * ENTRY_BYTES as u64 }
    }
}

/// How far a follower has come with its snapshot.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    Receiving,
    Behind {
        matched: Index,
    },
    /// It has caught up, or does not replicate any more.
    Over,
}

#[derive(Debug)]
struct Follower {
    /// The follower has the entries up to this one, or gets them with its snapshot.
    covered: Index,
    /// When its snapshot was last seen in transit.
    sent_ms: u64,
}

/// The followers that were sent a snapshot, and have not caught up with the log since. Only the entries that
/// a follower still lacks are kept: its backlog.
#[derive(Debug, Default)]
pub struct CatchingUp {
    followers: BTreeMap<NodeId, Follower>,
    /// Earlier marks, oldest first, by which an index is converted to bytes.
    marks: VecDeque<LogMark>,
}

impl CatchingUp {
    /// Keeps the entries after `covered`, up to which a snapshot is about to be sent.
    pub fn begin(&mut self, follower: NodeId, covered: Index, now: LogMark) {
        self.followers.insert(follower, Follower { covered, sent_ms: now.now_ms });
        self.mark(now);
    }

    /// Call this if a snapshot has not arrived.
    pub fn abandon(&mut self, follower: NodeId) {
        self.followers.remove(&follower);
    }

    /// Gives up the followers that are past a limit, and returns the index after which the others need the
    /// log.
    pub fn floor(
        &mut self,
        now: LogMark,
        max_bytes: u64,
        stage_of: impl Fn(NodeId) -> Stage,
    ) -> Option<Index> {
        self.followers.retain(|node, follower| {
            match stage_of(*node) {
                Stage::Receiving => follower.sent_ms = now.now_ms,
                Stage::Behind { matched } => follower.covered = follower.covered.max(matched),
                Stage::Over => return false,
            }
            now.now_ms < follower.sent_ms + MAX_CATCH_UP_MS
                && now.bytes < self.marks[last_mark_up_to(&self.marks, follower.covered)].bytes + max_bytes
        });
        let Some(floor) = self.followers.values().map(|it| it.covered).min() else {
            self.marks = VecDeque::new();
            return None;
        };
        self.marks.drain(..last_mark_up_to(&self.marks, floor));
        self.mark(now);
        Some(floor)
    }

    /// Returns the size of the largest backlog, as of the last call of [`floor`](Self::floor).
    pub fn backlog_bytes(&self) -> u64 {
        self.marks.front().zip(self.marks.back()).map_or(0, |(first, last)| last.bytes - first.bytes)
    }

    fn mark(&mut self, now: LogMark) {
        if self.marks.back().is_none_or(|last| now.bytes >= last.bytes + MARK_STEP_BYTES) {
            self.marks.push_back(now);
        }
    }
}

/// Returns the position of the last mark that is not after `index`, or else that of the first mark.
fn last_mark_up_to(marks: &VecDeque<LogMark>, index: Index) -> usize {
    marks.partition_point(|mark| mark.applied <= index).saturating_sub(1)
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

    /// The memory of each entry in these tests.
    const ENTRY: u64 = 1 << 20;
    const LIMIT: u64 = 100 * ENTRY;

    fn at(applied: u64) -> LogMark {
        LogMark::new(applied, Index(applied), applied * (ENTRY - ENTRY_BYTES as u64))
    }

    fn behind(matched: u64) -> Stage {
        Behind { matched: Index(matched) }
    }

    /// Sends a follower a snapshot up to the index 10. Returns the floor and the backlog in entries after
    /// each step, which gives the applied index and the follower's stage.
    fn follow(steps: &[(u64, Stage)]) -> Vec<(Option<u64>, u64)> {
        let mut group = CatchingUp::default();
        group.begin(NodeId(1), Index(10), at(10));
        let step = |&(applied, stage): &(u64, Stage)| {
            (group.floor(at(applied), LIMIT, |_| stage).map(|it| it.0), group.backlog_bytes() / ENTRY)
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn the_log_is_kept_until_the_follower_has_caught_up() {
        let steps = [(20, Receiving), (30, behind(2)), (40, Over), (50, behind(35))];
        assert_eq!(follow(&steps), [(Some(10), 10), (Some(10), 20), (None, 0), (None, 0)]);
    }

    #[test]
    fn a_backlog_is_limited_during_and_after_the_sending() {
        for stage in [Receiving, behind(10)] {
            assert_eq!(follow(&[(109, stage), (110, stage)]), [(Some(10), 99), (None, 0)]);
        }
    }

    #[test]
    fn what_the_follower_has_replayed_no_longer_counts() {
        let steps = [(90, Receiving), (180, behind(95)), (270, behind(180)), (280, behind(185))];
        assert_eq!(follow(&steps), [(Some(10), 80), (Some(95), 90), (Some(180), 90), (None, 0)]);
    }

    #[test]
    fn the_time_counts_from_the_end_of_each_followers_own_snapshot() {
        let mut group = CatchingUp::default();
        [1, 2].into_iter().for_each(|node| group.begin(NodeId(node), Index(node), at(5)));
        let stage_of = |node| if node == NodeId(1) { behind(0) } else { Receiving };
        let floors =
            [4, 5].map(|ms| group.floor(LogMark { now_ms: MAX_CATCH_UP_MS + ms, ..at(6) }, LIMIT, stage_of));
        assert_eq!(floors, [Some(Index(1)), Some(Index(2))]);
    }

    #[test]
    fn repeated_attempts_do_not_add_up() {
        let mut group = CatchingUp::default();
        for covered in [10, 100, 190] {
            group.begin(NodeId(1), Index(covered), at(covered));
            assert_eq!(group.floor(at(covered + 80), LIMIT, |_| Receiving), Some(Index(covered)));
            assert_eq!(group.backlog_bytes(), 80 * ENTRY);
        }
        group.abandon(NodeId(1));
        assert_eq!((group.floor(at(280), LIMIT, |_| behind(0)), group.backlog_bytes()), (None, 0));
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
