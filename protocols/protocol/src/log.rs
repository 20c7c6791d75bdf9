//! The part of the log that a core holds in memory: all entries after the last purged entry, the memberships
//! in those entries, and a record of which entries the disk has lost.
//!
//! Lost entries are restored by ordinary replication, which also resends all entries after them. Fetching
//! only the lost entries would save bytes, but would need extra message types, and a log with holes.
//!
//! # Invariants
//!
//! 1. Entries are dense: the entry at position i has index `base.index + 1 + i`, where `base` is the last
//!    purged entry.
//! 2. The rounds of the entries' ballots never decrease along the log.

use alloc::vec;
use alloc::vec::Vec;

use crate::contract::{Config, Violation};
use crate::entry::{Entry, EntryKind, Recovered, WriteOp};
use crate::ids::{Ballot, Index, LogId};
use crate::membership::{Membership, Memberships};
use crate::run::Run;

/// A run of consecutive entries. They follow the *base*, which is the last entry that was purged or covered
/// by a snapshot.
#[derive(Clone, Debug, Default, Hash)]
pub struct Log {
    base: LogId,
    run: Run,
    members: Memberships,
    /// The last entry that the log held before the disk lost entries. The field is zero if nothing is lost,
    /// and is reset to zero once the log is restored up to that entry.
    ///
    /// Only recovery sets this field. Appends must not advance it: after a truncation, the field would then
    /// point beyond the end of the log, and the truncated entries would look lost.
    lost: LogId,
    violation: Option<Violation>,
}

impl Log {
    /// Rebuilds the log from the state `found` on disk. Also returns the writes that reset the log on disk,
    /// if the state machine is ahead of it.
    pub fn recover(config: &Config, found: Recovered) -> (Self, Vec<WriteOp>) {
        let applied = found.applied;
        assert!(applied.index >= found.base.index, "the state machine is behind the start of the log");
        let mut log = Log { base: found.base, ..Log::default() };
        found.entries.into_iter().for_each(|entry| log.push(entry));
        let mut recovery = Vec::new();
        if !log.contains(applied) {
            // The state machine is ahead of the log: its checkpoint became durable first, or it came from a
            // snapshot. Everything that it has applied is committed, so the log restarts after `applied`.
            log.reset(applied, Membership::default());
            recovery.push(WriteOp::Reset { id: applied });
        }
        if found.held.recency() > log.last().recency() {
            log.lost = found.held;
        }
        log.members = Memberships::new(config.membership(found.membership));
        let later: Vec<Entry> = log.range(applied.index.next(), log.last().index).cloned().collect();
        later.iter().for_each(|entry| _ = log.members.put(entry));
        (log, recovery)
    }

    /// Returns the id of the entry just before the first one in the log.
    pub fn base(&self) -> LogId {
        self.base
    }

    /// Returns the id of the last entry, or that of the last purged entry if the log is empty.
    pub fn last(&self) -> LogId {
        self.run.entries().back().map_or(self.base, |entry| entry.id)
    }

    /// Returns true if the disk has lost entries of this log, and they have not been restored yet.
    pub fn has_lost_entries(&self) -> bool {
        self.lost.recency() > self.last().recency()
    }

    /// Returns the id of the last entry that this log is known to have held, even if the disk has lost that
    /// entry.
    pub fn last_known_id(&self) -> LogId {
        if self.has_lost_entries() { self.lost } else { self.last() }
    }

    /// Returns the membership in force. It comes from the last membership entry in the log, whether or not
    /// that entry is committed.
    pub fn membership(&self) -> &Membership {
        self.members.current()
    }

    pub fn members(&self) -> &Memberships {
        &self.members
    }

    /// Returns a violation if an entry that changes the membership could not be decoded.
    pub fn violation(&self) -> Option<Violation> {
        self.violation
    }

    /// Returns the ballot of the entry at `index`, if the log contains that entry or `index` is the log's
    /// base (the last purged entry).
    pub fn ballot(&self, index: Index) -> Option<Ballot> {
        if index == self.base.index {
            return Some(self.base.ballot);
        }
        self.get(index).map(|entry| entry.id.ballot)
    }

    /// Returns the round of the entry at `index`; 0 if it is not known.
    pub fn round(&self, index: Index) -> u64 {
        self.ballot(index).map_or(0, |ballot| ballot.round)
    }

    pub fn contains(&self, id: LogId) -> bool {
        self.ballot(id.index) == Some(id.ballot)
    }

    /// Returns the entry at `index`, if the log contains it.
    pub fn get(&self, index: Index) -> Option<&Entry> {
        let at = index.0.checked_sub(self.base.index.0 + 1)?;
        self.run.entries().get(usize::try_from(at).ok()?)
    }

    /// Returns those entries in `from..=upto` that the log contains.
    pub fn range(&self, from: Index, upto: Index) -> impl Iterator<Item = &Entry> {
        let end = upto.0.saturating_sub(self.base.index.0) as usize;
        let end = end.min(self.run.entries().len());
        self.run.entries().range(self.position(from).min(end)..end)
    }

    fn position(&self, index: Index) -> usize {
        index.0.saturating_sub(self.base.index.0 + 1) as usize
    }

    /// Returns how many entries, starting at `from`, fit in one message of `max_bytes`, and whether they fill
    /// the message. The first entry always fits, whatever its size.
    pub fn batch(&self, from: Index, max_bytes: usize) -> (usize, bool) {
        self.run.batch(self.position(from), max_bytes)
    }

    /// Adds an entry at the end. If the entry carries a membership, that membership is in force from now on.
    pub fn push(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.id.index, last.index.next(), "entries are appended densely");
        assert!(entry.id.ballot.round >= last.ballot.round, "rounds never decrease along the log");
        if entry.kind == EntryKind::Config && !self.members.put(&entry) && entry.membership().is_none() {
            let what = "an entry that changes the membership cannot be read, which another release has written: start this \
                        member with the release that the others run, or with a newer one; its data are intact";
            self.violation.get_or_insert(Violation(what));
        }
        self.run.push(entry);
        self.forget_restored();
    }

    fn forget_restored(&mut self) {
        if !self.has_lost_entries() {
            self.lost = LogId::default();
        }
    }

    /// Drops the entries from `index` on.
    pub fn truncate_from(&mut self, index: Index) {
        assert!(index > self.base.index, "what the base covers is never truncated");
        self.run.truncate(self.position(index));
        self.members.truncate_from(index);
    }

    /// Drops the entries up to and including `index`, which becomes the base. Returns the write that drops
    /// them on disk too, or `None` if the log holds no entry at `index`.
    pub fn compact(&mut self, index: Index) -> Option<Vec<WriteOp>> {
        let id = self.get(index)?.id;
        self.run.purge((index - self.base.index) as usize);
        self.base = id;
        self.members.purge(index);
        Some(vec![WriteOp::Purge { id }])
    }

    /// Drops all entries, and restarts the log after `base`, with `membership` in force.
    pub fn reset(&mut self, base: LogId, membership: Membership) {
        (self.base, self.run, self.members) = (base, Run::default(), Memberships::new(membership));
        self.forget_restored();
    }

    /// Searches backwards from `index`, and returns the first entry found with a round of at most `round`.
    /// Returns the base (the last purged entry) if there is none. When two logs conflict, the result is the
    /// next entry to compare.
    pub fn last_at_or_below(&self, index: Index, round: u64) -> LogId {
        let mut at = index.min(self.last().index).max(self.base.index);
        while let Some(ballot) = self.ballot(at) {
            if ballot.round <= round || at == self.base.index {
                return LogId { ballot, index: at };
            }
            at = at.prev();
        }
        self.base
    }

    pub fn is_sound(&self) -> bool {
        let mut last = self.base;
        self.run.entries().iter().all(|entry| {
            let sound = entry.id.index == last.index.next() && entry.id.ballot.round >= last.ballot.round;
            last = entry.id;
            sound
        })
    }
}
