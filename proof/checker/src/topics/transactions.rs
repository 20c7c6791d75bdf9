//! Decides from a whole history which transactions have committed.
//!
//! A producer that gets no answer to its commit does not know the outcome. Its transaction counts as
//! committed as soon as a committed read finds any part of it, and all other parts must then be found, too.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use super::{History, Log, Operation, Partition, Record, Step};
use crate::Violation;

/// A transaction, as its producer knows it. The producer requests the commit only after all its batches and
/// offsets are acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    pub ending: Ending,
    /// A time by which all participating shards had the transaction's commit or abort marker.
    pub ended: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ending {
    /// The commit was never requested, or was requested once and refused.
    #[default]
    Abort,
    /// The producer has requested the commit. `invoked` is the time of its first request.
    Commit { invoked: u64, is_acknowledged: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Aborted,
    Unknown,
    /// The commit is not acknowledged, but a `read_committed` fetch or a read of a consumer group's offset
    /// has found a part of the transaction.
    Seen,
    /// The commit is acknowledged. A record outside of any transaction also gets this verdict.
    Acknowledged,
}

pub(super) struct Verdicts<'a> {
    transactions: &'a BTreeMap<u64, Transaction>,
    seen: BTreeSet<u64>,
}

impl<'a> Verdicts<'a> {
    /// Finds the transactions that were seen by `read_committed` fetches or by reads of a consumer group's
    /// offset. Fails if NoAbortedRead is violated.
    pub(super) fn of(history: &'a History) -> Result<Self, Violation> {
        let transactions = &history.transactions;
        let mut seen = BTreeSet::new();
        for read in history.partitions.values().flat_map(|partition| &partition.operations) {
            let found: Vec<u64> = match &read.step {
                Step::Fetch(fetch) if fetch.is_committed => {
                    fetch.records.iter().filter_map(|(_, record)| record.transaction).collect()
                }
                Step::ReadCommit { found: Some(it), .. } if transactions.contains_key(&it.id) => {
                    [it.id].into()
                }
                _ => continue,
            };
            for id in found {
                let ending = transactions.get(&id).map_or(Ending::Abort, |it| it.ending);
                if !matches!(ending, Ending::Commit { invoked, .. } if invoked <= read.answered) {
                    let detail =
                        format!("transaction {id}, which ends with {ending:?}, is found by {read:?}");
                    return Err(Violation::new("NoAbortedRead", detail));
                }
                seen.insert(id);
            }
        }
        Ok(Verdicts { transactions, seen })
    }

    pub(super) fn of_record(&self, record: &Record) -> Verdict {
        record.transaction.map_or(Verdict::Acknowledged, |id| self.of_transaction(id))
    }

    fn of_transaction(&self, id: u64) -> Verdict {
        match self.transactions.get(&id).map_or(Ending::Abort, |it| it.ending) {
            Ending::Abort => Verdict::Aborted,
            Ending::Commit { is_acknowledged: true, .. } => Verdict::Acknowledged,
            Ending::Commit { .. } if self.seen.contains(&id) => Verdict::Seen,
            Ending::Commit { .. } => Verdict::Unknown,
        }
    }

    /// Returns a copy of a partition's history, with the offset commits of transactions turned into plain
    /// commits. Each then lasts from its transaction's commit request to that transaction's end. The commits
    /// of aborted transactions are left out. As in Kafka, a plain commit overrides the pending offset of an
    /// open transaction. So a commit that may have been overridden counts as unacknowledged.
    pub(super) fn resolve_commits(&self, partition: &Partition) -> Partition {
        let resolve = |operation: &Operation| {
            let Step::Commit { group, commit, .. } = operation.step else { return Some(operation.clone()) };
            let Some(transaction) = self.transactions.get(&commit.id) else { return Some(operation.clone()) };
            let Ending::Commit { invoked, .. } = transaction.ending else { return None };
            let answered = transaction.ended.unwrap_or(u64::MAX);
            let may_override = |other: &Operation| match other.step {
                Step::Commit { group: of, commit, is_acknowledged } => {
                    of == group
                        && !self.transactions.contains_key(&commit.id)
                        && other.invoked <= answered
                        && (!is_acknowledged || other.answered >= operation.invoked)
                }
                _ => false,
            };
            let is_acknowledged = self.of_transaction(commit.id) != Verdict::Unknown
                && !partition.operations.iter().any(may_override);
            Some(Operation { invoked, answered, step: Step::Commit { group, commit, is_acknowledged } })
        };
        Partition {
            retention: partition.retention,
            operations: partition.operations.iter().filter_map(resolve).collect(),
        }
    }

    /// Checks MarkerFinal against a read that began at `invoked` and returned the end offset `end`. If a
    /// transaction ended before that read, all its records must lie below `end`.
    pub(super) fn check_end(&self, log: &Log, invoked: u64, end: u64) -> Result<(), Violation> {
        let ended = |record: &Record| self.transactions.get(&record.transaction?)?.ended;
        match log.range(end..).find(|(_, record)| ended(record).is_some_and(|ended| ended < invoked)) {
            Some((offset, record)) => {
                Err(Violation::new("MarkerFinal", format!("{record:?}, at {offset}, follows its marker")))
            }
            None => Ok(()),
        }
    }
}
