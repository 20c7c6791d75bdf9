//! The accepted entries: at most one per slot, with the ballot it was last accepted under.
//!
//! Slots may be filled in any order, but they are almost always filled in the order of their indexes. So the
//! entries from the base (the last compacted entry) up to the first hole are stored contiguously in a
//! [`Run`], as in [`quorate_protocol::Log`]. Entries after the first hole wait in the map `beyond`, and move
//! to the run when the hole is filled.
//!
//! # Invariants
//!
//! 1. The entry at position i of the run has index `base.index + 1 + i`.
//! 2. Every entry in `beyond` comes after at least one hole, and at most [`WINDOW`] slots after the end of
//!    the run.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{Ballot, Entry, Index, LogId, Run};

/// An acceptor stores entries up to this many slots past the first hole in its log. It drops entries further
/// ahead, and the leader sends them again later.
pub(crate) const WINDOW: u64 = 1 << 20;

/// The accepted entries after the *base*, which is the last entry that was compacted or covered by a
/// snapshot.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Slots {
    base: LogId,
    run: Run,
    beyond: BTreeMap<Index, Entry>,
}

impl Slots {
    /// Creates the slots after `base` from `entries`. Entries at or before `base`, or more than `WINDOW`
    /// slots past the first hole, are left out.
    pub fn new(base: LogId, entries: Vec<Entry>) -> Self {
        let mut slots = Slots { base, ..Slots::default() };
        entries.into_iter().for_each(|entry| _ = slots.put(entry));
        slots
    }

    /// Returns the id of the last entry that was compacted or covered by a snapshot.
    pub fn base(&self) -> LogId {
        self.base
    }

    /// Returns the index of the last slot before the first hole.
    pub fn dense(&self) -> Index {
        self.base.index + self.run.entries().len() as u64
    }

    /// Returns the id of the last stored entry. If there is none, returns the id of the last compacted entry.
    pub fn last(&self) -> LogId {
        let beyond = self.beyond.last_key_value().map(|(_, entry)| entry);
        beyond.or(self.run.entries().back()).map_or(self.base, |entry| entry.id)
    }

    pub fn get(&self, index: Index) -> Option<&Entry> {
        let at = index.0.checked_sub(self.base.index.0 + 1)?;
        match usize::try_from(at).ok().filter(|at| *at < self.run.entries().len()) {
            Some(at) => self.run.entries().get(at),
            None => self.beyond.get(&index),
        }
    }

    /// Returns the ballot under which a slot was last accepted.
    pub fn ballot(&self, index: Index) -> Option<Ballot> {
        self.get(index).map(|entry| entry.id.ballot)
    }

    /// Returns true if the slot at `index` can be filled. The slot must come after the last compacted entry,
    /// and at most [`WINDOW`] slots after the end of the log's contiguous prefix.
    pub fn within(&self, index: Index) -> bool {
        index > self.base.index && index.0 - self.base.index.0 <= self.run.entries().len() as u64 + WINDOW
    }

    /// Stores the entry in its slot, replacing any entry there. Returns false, and stores nothing, if the
    /// slot has been compacted or is more than `WINDOW` slots past the first hole.
    pub fn put(&mut self, entry: Entry) -> bool {
        let index = entry.id.index;
        if !self.within(index) {
            return false;
        }
        let at = (index.0 - self.base.index.0 - 1) as usize;
        if at < self.run.entries().len() {
            self.run.replace(at, entry);
        } else if at == self.run.entries().len() {
            self.run.push(entry);
            while let Some(next) = self.beyond.remove(&self.dense().next()) {
                self.run.push(next);
            }
        } else {
            self.beyond.insert(index, entry);
        }
        true
    }

    /// Returns the entries held in `from..=upto`, ascending.
    pub fn range(&self, from: Index, upto: Index) -> impl Iterator<Item = &Entry> {
        let start =
            from.0.saturating_sub(self.base.index.0 + 1).min(self.run.entries().len() as u64) as usize;
        let end = upto.0.saturating_sub(self.base.index.0).min(self.run.entries().len() as u64) as usize;
        let beyond = (from <= upto).then(|| self.beyond.range(from..=upto));
        self.run
            .entries()
            .range(start..end.max(start))
            .chain(beyond.into_iter().flatten().map(|(_, entry)| entry))
    }

    /// Returns how many consecutive entries, starting at `from`, fit in one message of `max_bytes`, and
    /// whether they fill the message. The first entry always fits, whatever its size.
    pub fn batch(&self, from: Index, max_bytes: usize) -> (usize, bool) {
        self.run.batch(from.0.saturating_sub(self.base.index.0 + 1) as usize, max_bytes)
    }

    /// Drops all entries up to and including `id`, and keeps later slots. `id` becomes the base (the last
    /// compacted entry), even if that entry was never stored here.
    pub fn purge(&mut self, id: LogId) {
        let gone = id.index.0.saturating_sub(self.base.index.0).min(self.run.entries().len() as u64) as usize;
        self.run.purge(gone);
        self.base = id;
        self.beyond = self.beyond.split_off(&id.index.next());
        while let Some(next) = self.beyond.remove(&self.dense().next()) {
            self.run.push(next);
        }
    }

    pub fn is_sound(&self) -> bool {
        let dense =
            self.run.entries().iter().zip(1..).all(|(entry, at)| entry.id.index == self.base.index + at);
        let after = self.dense().next();
        dense && self.beyond.keys().all(|index| *index > after)
    }
}

/// Returns true if the entries are equal apart from their ballots.
pub(crate) fn same_value(a: &Entry, b: &Entry) -> bool {
    a.kind == b.kind && a.data == b.data
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::{EntryKind, NodeId, Random};

    fn entry(index: u64, round: u64, len: usize) -> Entry {
        let id = LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) };
        Entry { id, kind: EntryKind::Command, data: alloc::vec![7; len].into() }
    }

    /// Applies random puts and purges to the slots and to a plain map, and compares the two.
    #[test]
    fn slots_are_a_map_after_a_base() {
        let mut random = Random::new(5);
        for _ in 0..300 {
            let (mut slots, mut naive) = (Slots::default(), BTreeMap::new());
            for round in 0..random.below(60) {
                if random.percent(10) {
                    let at = Index(slots.base().index.0 + random.below(4));
                    let id = LogId { index: at, ..LogId::default() };
                    slots.purge(id);
                    naive.retain(|index, _| *index > at);
                } else {
                    let index = slots.base().index.0 + random.below(9);
                    let new = entry(index, round, random.below(50) as usize);
                    assert_eq!(slots.put(new.clone()), index > slots.base().index.0);
                    if index > slots.base().index.0 {
                        naive.insert(Index(index), new);
                    }
                }
                assert!(slots.is_sound());
            }
            let base = slots.base().index;
            let last = naive.keys().last().copied().unwrap_or(base);
            assert_eq!(slots.last().index, last);
            for index in 0..base.0 + 12 {
                assert_eq!(slots.get(Index(index)), naive.get(&Index(index)));
            }
            let (from, upto) = (base + random.below(4), base + random.below(12));
            let within = |(index, _): &(&Index, &Entry)| (from..=upto).contains(*index);
            let expected: Vec<&Entry> = naive.iter().filter(within).map(|(_, entry)| entry).collect();
            assert_eq!(slots.range(from, upto).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn what_is_too_far_off_is_not_taken() {
        let mut slots = Slots::default();
        assert!(!slots.put(entry(WINDOW + 1, 1, 1)) && slots.put(entry(WINDOW, 1, 1)));
        assert!(!slots.put(entry(u64::MAX, 1, 1)) && !slots.put(entry(0, 1, 1)));
        assert_eq!((slots.dense(), slots.last().index), (Index(0), Index(WINDOW)));
        assert!(slots.put(entry(1, 1, 1)) && slots.put(entry(WINDOW + 1, 1, 1)));
    }
}
