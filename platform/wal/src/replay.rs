//! Rebuilds a group's log from its frames, some of which may be lost.
//!
//! The entries are ordered by index, and some indexes may be missing. A gap arises where a frame was lost, or
//! where old segments were removed because a later purge made their entries unnecessary. Gaps are accepted
//! while reading, and evaluated by [`Replay::finish`]. For an *appended log* ([`Form::Appended`]), as Raft
//! and Zab write it, `finish` returns the entries up to the first gap, and reports the rest as missing. For a
//! *put log* ([`Form::Put`]), which Paxos writes slot by slot, `finish` returns all entries that were read.
//! It also reports the slots to which a lost frame may have written newer entries.

use std::collections::BTreeMap;
use std::fmt;

use quorate_protocol::{Ballot, Entry, Index, LogId, Recovered, WriteOp};

use crate::GroupId;
use crate::group_log::{Change, Form, GroupLog, join};

/// A range of entries that were in a group's log, but can no longer be read.
///
/// The replica must not act as if it had never had them. [`Recovered::held`] tells the replica how far its
/// log had reached, and the replica fetches the entries from its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    pub group: GroupId,
    pub first: Index,
    /// The index of the last entry that the log had. Even the readable entries between `first` and `last` are
    /// fetched again, because they are unusable without the lost ones.
    pub last: Index,
    /// True for a log written slot by slot. In such a log, any of the slots from `first` to `last` may have
    /// lost an entry. Entries that were read are kept, and may be older than the lost ones.
    pub stale: bool,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Missing { group, first, last, stale } = self;
        match stale {
            false => {
                write!(
                    f,
                    "entries {first} to {last} of group {group} cannot be read and must come from its peers"
                )
            }
            true => write!(
                f,
                "of entries {first} to {last} of group {group} some cannot be read, or only as they were before, and \
                 must come from its peers"
            ),
        }
    }
}

/// A gap in the sequence of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The number of the segment where the run of lost frames begins; 0 if it begins before the oldest
    /// segment.
    pub segment: u64,
    /// The sequence number of the first missing frame.
    pub from: u64,
    /// The sequence number of the first frame after the lost frames.
    pub to: u64,
    /// True if `GroupLog::lowest_truncated`, as stored in the first frame after the gap, accounts for the
    /// truncations in all lost frames. That field describes only one segment, so the whole gap must lie in
    /// that segment.
    pub covered: bool,
}

/// Describes the entries of a [`Form::Put`] log that may have been in lost frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PossibleLoss {
    /// The greatest ballot and index of the entries that may have been in lost frames; zero if there are
    /// none.
    held: LogId,
    /// The lowest index of the entries that may have been in lost frames.
    first: Index,
}

impl PossibleLoss {
    fn add(&mut self, held: LogId, first: Index) {
        self.first = if self.held == LogId::default() { first } else { self.first.min(first) };
        self.held = join(self.held, held);
    }
}

#[derive(Debug, Default)]
pub struct Replay {
    /// The state of the group's log after all operations replayed so far.
    pub log: GroupLog,
    entries: BTreeMap<Index, Entry>,
    possible_loss: PossibleLoss,
    /// The part of `possible_loss` that no earlier recovery has recorded, according to the summaries in the
    /// frames read so far. Only this part is reported as missing.
    new: PossibleLoss,
    /// True if `log.held`, the greatest entry that the log has had, may be too great. A truncation should
    /// have lowered it, but the ballots of the entries involved were not read.
    held_is_uncertain: bool,
}

impl Replay {
    /// Applies an operation of frame `sequence`.
    pub fn apply(&mut self, op: WriteOp, sequence: u64) {
        let Some(change) = Change::of(&op) else { return };
        let change = change.with(self.log.last, |index| self.ballot_at(index));
        match op {
            WriteOp::Meta { .. } => {}
            WriteOp::Append(entries) => {
                if let Some(first) = entries.first() {
                    self.drop_from(first.id.index);
                }
                self.put(entries);
            }
            WriteOp::Put(entries) => self.put(entries),
            WriteOp::Truncate(last) => {
                self.held_is_uncertain |= matches!(change, Change::Truncate { ballots: None, .. });
                self.drop_from(Index(last.0.saturating_add(1)));
            }
            WriteOp::Reset { .. } => {
                self.entries.clear();
                (self.possible_loss, self.new) = Default::default();
            }
            WriteOp::Purge { id } => self.drop_upto(id.index),
        }
        self.log.apply(change, sequence);
    }

    /// Forgets the entries read so far, because the next operation replaces the whole log. A gap among those
    /// entries no longer counts as a loss of data.
    pub fn rewrite(&mut self) {
        self.entries.clear();
        (self.possible_loss, self.new) = Default::default();
    }

    /// Adopts `told`, the group's state according to the summary at the start of the next frame. Returns
    /// false if there is no gap and `told` contradicts the frames read so far. A shorter log is not a
    /// contradiction, because an earlier recovery may have dropped entries.
    pub fn apply_summary(&mut self, told: GroupLog, gap: Option<Gap>) -> bool {
        match gap {
            None if !told.may_follow(&self.log, self.held_is_uncertain) => return false,
            None => {}
            Some(gap) => self.cross_gap(&told, gap),
        }
        if told.has_recorded(self.new.held) {
            self.new = PossibleLoss::default();
        }
        self.drop_upto(told.base.index);
        self.drop_from(Index(told.last.0.saturating_add(1)));
        self.log = told;
        self.held_is_uncertain = false;
        true
    }

    /// Accounts for the lost frames of `gap`. A `Form::Appended` log drops the entries that those frames may
    /// have replaced. A `Form::Put` log records the slots that those frames may have overwritten.
    fn cross_gap(&mut self, told: &GroupLog, gap: Gap) {
        if told.last_reset >= gap.from {
            self.entries.clear();
            (self.possible_loss, self.new) = Default::default();
        }
        match told.form {
            Form::Put => {
                if let Some(held) = told.possible_loss(gap.from) {
                    let first = if gap.covered { told.lowest_truncated } else { Index(0) };
                    self.possible_loss.add(held, first);
                    self.new.add(held, first);
                }
            }
            Form::Appended | Form::Unwritten => {
                self.drop_from(told.surviving_before(gap.from, gap.covered, gap.to))
            }
        }
    }

    /// Returns the greatest index to which a lost frame may have written an entry.
    pub fn last_possible_loss(&self) -> Index {
        self.possible_loss.held.index
    }

    fn put(&mut self, entries: Vec<Entry>) {
        self.entries.extend(entries.into_iter().map(|entry| (entry.id.index, entry)));
    }

    fn ballot_at(&self, index: Index) -> Option<Ballot> {
        let base = self.log.base;
        if index <= base.index { Some(base.ballot) } else { Some(self.entries.get(&index)?.id.ballot) }
    }

    fn drop_from(&mut self, index: Index) {
        while self.entries.last_entry().is_some_and(|last| *last.key() >= index) {
            self.entries.pop_last();
        }
    }

    fn drop_upto(&mut self, index: Index) {
        while self.entries.first_entry().is_some_and(|first| *first.key() <= index) {
            self.entries.pop_first();
        }
    }

    /// Returns the last index of the consecutive entries that follow `log.base`, the last purged entry.
    fn dense_end(&self) -> Index {
        let base = self.log.base.index.0;
        let dense = self.entries.keys().zip(1..).take_while(|(index, at)| index.0 == base + at);
        Index(base + dense.count() as u64)
    }

    /// Returns the recovered log, and what is missing from it. Entries up to `applied`, the position of the
    /// state machine, are not needed. `gap` is the sequence number of the first frame of the last gap (run of
    /// lost frames). `sequence` is the number of the next frame to be written.
    pub fn finish(
        mut self,
        group: GroupId,
        applied: LogId,
        gap: u64,
        sequence: u64,
    ) -> (GroupLog, Recovered, Option<Missing>) {
        self.drop_upto(self.log.base.index);
        let missing = match self.log.form {
            Form::Put => self.finish_put(group, applied, sequence),
            Form::Appended | Form::Unwritten => self.finish_appended(group, applied, gap, sequence),
        };
        let GroupLog { promised, joined, base, .. } = self.log;
        let recovered = Recovered {
            promised,
            joined,
            base,
            entries: self.entries.into_values().collect(),
            held: self.log.reported_held(),
            ..Recovered::default()
        };
        (self.log, recovered, missing)
    }

    /// Finishes a [`Form::Appended`] log: keeps only the entries that follow the log's base (its last purged
    /// entry) without a hole. If all holes are at or before `applied`, the base is first moved to `applied`.
    fn finish_appended(
        &mut self,
        group: GroupId,
        applied: LogId,
        gap: u64,
        sequence: u64,
    ) -> Option<Missing> {
        if self.dense_end() < self.log.last && self.covers(applied) {
            self.apply(WriteOp::Purge { id: applied }, sequence);
        }
        let (end, last) = (self.dense_end(), self.log.last);
        if end == last {
            return None;
        }
        self.drop_from(end.next());
        self.log.record_recovery(end, gap, sequence);
        Some(Missing { group, first: end.next(), last, stale: false })
    }

    /// Finishes a `Form::Put` log: keeps the entries despite holes, and records which slots may have lost an
    /// entry.
    fn finish_put(&mut self, group: GroupId, applied: LogId, sequence: u64) -> Option<Missing> {
        // If a lost frame may have overwritten slots, the entries that were read may be outdated. The replica
        // never compares an applied entry with the chosen value again, so an outdated one would stay in the
        // log. Therefore drop the entries up to `applied`, which the state machine no longer needs.
        if self.last_possible_loss() > self.log.base.index && applied.index > self.log.base.index {
            self.apply(WriteOp::Purge { id: applied }, sequence);
        }
        let (base, PossibleLoss { held, first }) = (self.log.base.index, self.new);
        if held.index <= base {
            return None;
        }
        self.log.held_before_damage = join(self.log.held_before_damage, held);
        Some(Missing { group, first: first.max(base.next()), last: held.index, stale: true })
    }

    /// Returns true if all missing entries are at or before `applied`, and the entry at `applied.index`, if
    /// it was read, has the id `applied`.
    fn covers(&self, applied: LogId) -> bool {
        let last = self.log.last.0;
        let backwards = self.entries.keys().rev().zip(0..);
        let tail = backwards.take_while(|(index, back)| index.0 + back == last).count();
        let at = self.entries.get(&applied.index);
        applied.index.0 >= last - tail as u64 && at.is_none_or(|entry| entry.id == applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_protocol::{Ballot, EntryKind, NodeId};

    fn id(round: u64, index: u64) -> LogId {
        LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) }
    }

    fn append(round: u64, indexes: std::ops::RangeInclusive<u64>) -> WriteOp {
        let entry = |i| Entry { id: id(round, i), kind: EntryKind::Command, data: Bytes::new() };
        WriteOp::Append(indexes.map(entry).collect())
    }

    fn replay(ops: impl IntoIterator<Item = WriteOp>) -> Replay {
        let mut replay = Replay::default();
        (1..).zip(ops).for_each(|(sequence, op)| replay.apply(op, sequence));
        replay
    }

    fn names(recovered: &Recovered) -> Vec<(u64, u64)> {
        recovered.entries.iter().map(|entry| (entry.id.ballot.round, entry.id.index.0)).collect()
    }

    fn finish(replay: Replay) -> (GroupLog, Recovered, Option<Missing>) {
        replay.finish(7, LogId::default(), 80, 90)
    }

    #[test]
    fn a_log_is_replaced_reset_and_purged() {
        let purge = WriteOp::Purge { id: id(1, 2) };
        let (log, recovered, _) = finish(replay([append(1, 1..=5), append(2, 4..=4), purge]));
        assert_eq!(names(&recovered), [(1, 3), (2, 4)]);
        assert_eq!((log.base, log.last, log.held), (id(1, 2), Index(4), id(2, 4)));

        let mut replay = Replay { log, ..Replay::default() };
        replay.apply(WriteOp::Reset { id: id(3, 9) }, 1);
        replay.apply(append(3, 10..=10), 2);
        let (log, recovered, missing) = finish(replay);
        assert_eq!((names(&recovered), recovered.base, log.last), (vec![(3, 10)], id(3, 9), Index(10)));
        assert_eq!((recovered.held, missing), (id(3, 10), None));
    }

    #[test]
    fn entries_of_removed_segments_are_missing_unless_purged() {
        let start = GroupLog { base: id(1, 10), last: Index(50), held: id(1, 50), ..GroupLog::default() };
        let mut replay = Replay { log: start, ..Replay::default() };
        replay.apply(append(1, 51..=53), 1);
        replay.apply(WriteOp::Purge { id: id(1, 50) }, 1);
        let (_, recovered, missing) = finish(replay);
        assert_eq!((names(&recovered), missing), (vec![(1, 51), (1, 52), (1, 53)], None));

        let mut replay = Replay { log: start, ..Replay::default() };
        replay.apply(append(1, 51..=53), 1);
        let (log, recovered, missing) = finish(replay);
        assert_eq!((names(&recovered), recovered.held), (vec![], id(1, 53)));
        assert_eq!(missing, Some(Missing { group: 7, first: Index(11), last: Index(53), stale: false }));
        assert_eq!((log.last, log.last_truncation, log.lowest_truncated), (Index(10), 90, Index(11)));
    }

    /// Returns a replay with entries 1 to 3 and 7 to 9; those between were lost.
    fn gapped() -> Replay {
        let mut replay = replay([append(1, 1..=3)]);
        let told = GroupLog { last: Index(6), held: id(1, 6), ..replay.log };
        assert!(replay.apply_summary(told, Some(Gap { segment: 1, from: 2, to: 3, covered: true })));
        replay.apply(append(1, 7..=9), 3);
        replay
    }

    #[test]
    fn a_gap_ends_the_log_unless_the_state_machine_is_past_it() {
        for applied in [0, 2, 5] {
            let (log, recovered, missing) = gapped().finish(7, id(1, applied), 80, 90);
            assert_eq!(names(&recovered), [(1, 1), (1, 2), (1, 3)], "{applied}");
            assert_eq!((recovered.held, log.last), (id(1, 9), Index(3)));
            assert_eq!(
                missing.unwrap().to_string(),
                "entries 4 to 9 of group 7 cannot be read and must come from its peers"
            );
        }
        for applied in 6..12 {
            let (log, recovered, missing) = gapped().finish(7, id(1, applied), 80, 90);
            let rest: Vec<_> = (applied + 1..=9).map(|index| (1, index)).collect();
            assert_eq!((names(&recovered), recovered.base, missing), (rest, id(1, applied), None));
            assert_eq!(log.last, Index(applied.max(9)));
        }
        let (_, recovered, _) = gapped().finish(7, id(2, 8), 80, 90);
        assert_eq!(recovered.entries.len(), 3, "the log has another entry 8");
    }

    #[test]
    fn a_gap_drops_entries_that_it_may_have_replaced() {
        let told = |last_truncation, cut, last| GroupLog {
            last_truncation,
            lowest_truncated: Index(cut),
            last: Index(last),
            held: id(2, last),
            ..GroupLog::default()
        };
        for (told, covered, left) in [
            (told(1, 2, 9), true, 5),
            (told(2, 4, 9), true, 3),
            (told(2, 4, 9), false, 0),
            (told(1, u64::MAX, 2), true, 2),
        ] {
            let mut replay = replay([append(1, 1..=5)]);
            assert!(replay.apply_summary(told, Some(Gap { segment: 1, from: 2, to: 3, covered })));
            assert_eq!(finish(replay).1.entries.len(), left);
        }
    }

    #[test]
    fn without_a_gap_a_summary_may_only_have_fewer_entries() {
        let read = replay([append(2, 1..=5)]).log;
        for (told, fits) in [
            (read, true),
            (GroupLog { last: Index(3), last_truncation: 2, lowest_truncated: Index(4), ..read }, true),
            (GroupLog { base: id(2, 4), ..read }, true),
            (GroupLog { base: id(2, 7), last: Index(7), ..read }, true),
            (GroupLog { last: Index(6), ..read }, false),
            (GroupLog { promised: Ballot { round: 1, node: NodeId(1) }, ..read }, false),
            (GroupLog { held: id(2, 4), ..read }, false),
        ] {
            assert_eq!(replay([append(2, 1..=5)]).apply_summary(told, None), fits, "{told:?}");
        }
    }
}
