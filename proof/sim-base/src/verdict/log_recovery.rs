//! Property **LogRecovery**: a node that restarts recovers everything that was durable, or its log reports
//! that it has lost entries to damage.
//!
//! * The recovered promise (the ballot that the node has promised) is the last one known to be durable, or a
//!   later one. It may be later because a write can reach the disk before its completion is reported. The
//!   same holds for what Zab calls currentEpoch.
//! * A dense log ends at or after the last durable entry, compared by (round, index). Otherwise the log must
//!   report that it has lost the entries up to the last durable entry.
//! * A sparse log (Paxos) still has every durable slot, under the same ballot or a later one, unless the slot
//!   was purged or the log reports it as lost.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::{Ballot, Index, LogId, NodeId, Recovered, Seq, WriteOp};

/// The data that the log of a node must contain after a restart.
#[derive(Clone, Debug, Default)]
pub struct DurableLog {
    promised: Ballot,
    joined: Ballot,
    /// The furthest entry that the log has held. This is its last entry, or a later one that was lost to
    /// damage.
    held: LogId,
    /// The slots of a sparse log (Paxos), with the ballots of their values.
    slots: BTreeMap<Index, Ballot>,
}

/// How one write to the log will change the `DurableLog` once it is synced.
#[derive(Clone, Debug, Default)]
struct Change {
    meta: Option<(Ballot, Ballot)>,
    held: Option<LogId>,
    puts: Vec<(Index, Ballot)>,
    purged: Index,
    reset: bool,
}

/// Writes that are not durable yet.
#[derive(Debug, Default)]
pub struct PendingWrites {
    changes: VecDeque<(Seq, Change)>,
}

impl PendingWrites {
    /// Records that a write was appended to the log.
    pub fn written(&mut self, seq: Seq, ops: &[WriteOp]) {
        let mut change = Change::default();
        for op in ops {
            match op {
                WriteOp::Meta { promised, joined } => change.meta = Some((*promised, *joined)),
                WriteOp::Put(entries) => {
                    change.puts.extend(entries.iter().map(|entry| (entry.id.index, entry.id.ballot)));
                }
                WriteOp::Purge { id } => change.purged = change.purged.max(id.index),
                WriteOp::Reset { .. } => change.reset = true,
                WriteOp::Append(_) | WriteOp::Truncate(_) => {}
            }
        }
        self.changes.push_back((seq, change));
    }

    /// Records where a dense log ends after a step of the consensus core. This position is stored with each
    /// write of that step.
    pub fn log_ends_at(&mut self, held: LogId) {
        let new = self.changes.iter_mut().rev().take_while(|(_, change)| change.held.is_none());
        new.for_each(|(_, change)| change.held = Some(held));
    }

    /// Records that all writes up to `upto` are durable, and applies their changes to `durable`.
    pub fn durable(&mut self, upto: Seq, durable: &mut DurableLog) {
        while let Some((_, change)) = self.changes.pop_front_if(|(seq, _)| *seq <= upto) {
            (durable.promised, durable.joined) = change.meta.unwrap_or((durable.promised, durable.joined));
            durable.held = change.held.unwrap_or(durable.held);
            if change.reset {
                durable.slots.clear();
            }
            durable.slots.extend(change.puts);
            durable.slots = durable.slots.split_off(&change.purged.next());
        }
    }

    /// Records that the process has ended. Its pending writes may or may not have reached the disk, and one
    /// of them may have truncated a dense log. So after the restart, the log is only required to reach the
    /// earliest end that it could have.
    pub fn crashed(&self, durable: &mut DurableLog) {
        let pending = self.changes.iter().filter_map(|(_, change)| change.held);
        durable.held = pending.fold(durable.held, |a, b| if log_order(a) < log_order(b) { a } else { b });
    }
}

/// Returns the sort key that says which of two dense logs is more up to date, given a log's last `id`.
pub fn log_order(id: LogId) -> (u64, Index) {
    (id.ballot.round, id.index)
}

pub fn last_entry(found: &Recovered) -> LogId {
    found.entries.last().map_or(found.base, |entry| entry.id)
}

impl DurableLog {
    /// Returns the id of the last entry that the log has held, even if damage has destroyed it since.
    pub fn ends_at(&self) -> LogId {
        self.held
    }

    /// Describes durable state that is missing from `found`, or returns `None` if nothing is.
    pub fn missing_from(&self, found: &Recovered, sparse: bool) -> Option<String> {
        let ends =
            if log_order(found.held) > log_order(last_entry(found)) { found.held } else { last_entry(found) };
        // If the last entry or the last applied entry is of a later round than the stored promise, the node
        // has entered that round. This counts as a promise of the round, with no vote cast in it.
        let round = ends.ballot.round.max(found.applied.ballot.round);
        let promised = found.promised.max(Ballot { round, node: NodeId(0) });
        if promised < self.promised || found.joined < self.joined {
            return Some(format!(
                "recovers promise {promised}, epoch {}, and had promise {}, epoch {} durable",
                found.joined, self.promised, self.joined
            ));
        }
        if sparse {
            return self.slot_missing_from(found);
        }
        let missing = log_order(ends) < log_order(self.held);
        missing.then(|| format!("recovers entries up to {ends}, and had entry {} durable", self.held))
    }

    fn slot_missing_from(&self, found: &Recovered) -> Option<String> {
        let entries: BTreeMap<Index, Ballot> =
            found.entries.iter().map(|entry| (entry.id.index, entry.id.ballot)).collect();
        let there = |index: &Index, ballot: Ballot| entries.get(index).is_some_and(|held| *held >= ballot);
        let known = |index: Index, ballot| index <= found.held.index && ballot <= found.held.ballot;
        let lost = self.slots.iter().find(|&(index, &ballot)| {
            *index > found.base.index && !there(index, ballot) && !known(*index, ballot)
        });
        let (index, ballot) = lost?;
        let has = entries.get(index).map_or_else(|| "nothing".into(), |ballot| format!("ballot {ballot}"));
        Some(format!("recovers {has} in slot {index}, and had ballot {ballot} durable"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_protocol::{Entry, EntryKind};

    fn id(index: u64, round: u64) -> LogId {
        LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) }
    }

    fn entry(index: u64, round: u64) -> Entry {
        Entry { id: id(index, round), kind: EntryKind::Noop, data: Bytes::new() }
    }

    fn found(base: u64, held: LogId, entries: &[(u64, u64)]) -> Recovered {
        let entries = entries.iter().map(|(index, round)| entry(*index, *round)).collect();
        Recovered { base: id(base, 1), held, entries, promised: id(0, 9).ballot, ..Recovered::default() }
    }

    #[test]
    fn durable_slots_are_recovered() {
        let (mut pending, mut durable) = (PendingWrites::default(), DurableLog::default());
        pending.written(Seq(1), &[WriteOp::Put(vec![entry(2, 3), entry(4, 3)])]);
        pending.written(Seq(2), &[WriteOp::Put(vec![entry(2, 5)]), WriteOp::Purge { id: id(1, 1) }]);
        pending.written(Seq(3), &[WriteOp::Put(vec![entry(9, 9)])]);
        pending.durable(Seq(2), &mut durable);
        pending.crashed(&mut durable);
        let missing =
            |base, held, entries: &[(u64, u64)]| durable.missing_from(&found(base, held, entries), true);
        let none = LogId::default();
        assert_eq!(missing(1, none, &[(2, 5), (4, 3)]), None);
        assert_eq!(missing(1, none, &[(2, 6), (4, 3), (9, 9)]), None, "written, but not reported as durable");
        assert_eq!(missing(2, none, &[(4, 3)]), None, "purged");
        assert_eq!(missing(1, id(4, 5), &[]), None, "reported as lost");
        let error = missing(1, none, &[(2, 3), (4, 3)]).expect("an older value");
        assert!(error.contains("ballot 3@1 in slot 2, and had ballot 5@1"), "{error}");
        assert!(missing(1, none, &[(2, 5)]).is_some_and(|error| error.contains("nothing in slot 4")));
        assert!(missing(1, id(4, 4), &[(4, 3)]).is_some(), "reported damage is less than what was lost");
    }

    #[test]
    fn the_promise_the_epoch_and_the_end_of_a_dense_log_are_recovered() {
        let (mut pending, mut durable) = (PendingWrites::default(), DurableLog::default());
        let meta = WriteOp::Meta { promised: id(0, 9).ballot, joined: id(0, 8).ballot };
        pending.written(Seq(1), &[meta, WriteOp::Append(vec![entry(1, 4), entry(2, 4)])]);
        pending.log_ends_at(id(2, 4));
        pending.durable(Seq(1), &mut durable);
        let whole = Recovered { joined: id(0, 8).ballot, ..found(0, LogId::default(), &[(1, 4), (2, 4)]) };
        assert_eq!(durable.missing_from(&whole, false), None);
        let older = Recovered { promised: id(0, 8).ballot, ..whole.clone() };
        assert!(
            durable
                .missing_from(&older, false)
                .is_some_and(|error| error.contains("promise 8@1, epoch 8@1, and"))
        );
        let older = Recovered { joined: Ballot::default(), ..whole.clone() };
        assert!(durable.missing_from(&older, false).is_some());
        let mut shorter = whole;
        shorter.entries.pop();
        assert!(durable.missing_from(&shorter, false).is_some_and(|error| error.contains("had entry 2:4@1")));
        // A shorter log is acceptable if a pending write truncated it.
        pending.written(Seq(2), &[WriteOp::Truncate(Index(1))]);
        pending.log_ends_at(id(1, 4));
        pending.crashed(&mut durable);
        assert_eq!(durable.missing_from(&shorter, false), None);
    }

    #[test]
    fn pending_writes_are_not_durable() {
        let (mut pending, mut empty) = (PendingWrites::default(), DurableLog::default());
        pending.written(Seq(1), &[WriteOp::Meta { promised: id(0, 9).ballot, joined: Ballot::default() }]);
        pending.log_ends_at(LogId::default());
        pending.written(Seq(2), &[WriteOp::Append(vec![entry(1, 9)])]);
        pending.log_ends_at(id(1, 9));
        pending.durable(Seq(1), &mut empty);
        assert_eq!(empty.held, LogId::default());
    }
}
