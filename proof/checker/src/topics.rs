//! Checks the guarantees of topics against what producers and consumers have seen.
//!
//! The records of a partition are totally ordered by their offsets, so no search is needed. All answers
//! together give one log, and each answer is then compared with that log and with the answers before it.
//!
//! | property | what it demands |
//! |---|---|
//! | RecordSent | a consumer gets only records that a producer has sent to that partition |
//! | OffsetStable | the record at an offset never changes |
//! | StoredOnce | a record has one offset, however often it was sent |
//! | ProducerOrder | a producer's records are stored in sequence order, and the next batch in that order is not refused |
//! | NothingLost | a fetch skips no record; a partition's end never moves back; its start moves only past records that a trim or the retention has released; every acknowledged record that remains is fetched |
//! | RangeTrue | an offset is reported as out of range only if it was out of range at some moment of the request |
//! | CommitKept | a consumer group reads back its latest committed offset, including an offset that a transaction has committed |
//! | NoAbortedRead | a committed read finds no record or offset of a transaction whose commit has not been requested, or was refused |
//! | TransactionKept | a committed fetch skips no record of a transaction whose commit is acknowledged |
//! | AllOrNothing | once a committed read has found a record or offset of a transaction, no committed fetch skips a record of that transaction |
//! | MarkerFinal | no batch of a transaction is appended after the transaction has ended |
//! | NewestKept | compaction removes only aborted records, old tombstones, and records that a later committed record supersedes |
//! | DeletedStays | a fetch that skips a tombstone also skips the earlier records with the same key |
//!
//! A *committed fetch* has the isolation level `read_committed`. A *committed read* is such a fetch, or a
//! read of a consumer group's offset. A fetch may be stale: it need not return the newest records. All other
//! answers must be linearizable.
//!
//! The history must end with a [`Step::Bounds`] of each partition and with committed fetches of all its
//! records.

mod fetches;
mod transactions;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use crate::Violation;
use transactions::Verdicts;
pub use transactions::{Ending, Transaction};

/// A record. No two records of a partition have the same producer and sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub producer: u64,
    /// The number of records that the producer has written to this partition before this one.
    pub sequence: u64,
    pub key: u64,
    pub is_tombstone: bool,
    /// The id of the record's [`Transaction`], if it was written in one.
    pub transaction: Option<u64>,
}

/// The answer to one attempt to append a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Produced {
    /// The batch is acknowledged. The value is the offset of its first record.
    At(u64),
    /// The batch was refused, because it does not continue the producer's sequence numbers.
    OutOfSequence,
    /// Any other error, or no answer.
    Unknown,
}

/// A commit of an offset. `id` distinguishes it from all other commits, including those of the same offset. A
/// commit within a [`Transaction`] has the transaction's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Commit {
    pub id: u64,
    pub offset: u64,
}

/// A fetch with its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The offsets that the fetch covers: from the requested offset up to the consumer's next position.
    pub offsets: Range<u64>,
    /// The records that the application gets, with their offsets. They may begin before `offsets`.
    pub records: Vec<(u64, Record)>,
    /// True if the isolation level is `read_committed`.
    pub is_committed: bool,
}

/// A request with its answer. The history omits a request if it certainly had no effect and its answer
/// reveals nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Produce {
        records: Vec<Record>,
        outcome: Produced,
    },
    Fetch(Fetch),
    /// A fetch from `offset` that was answered with `OFFSET_OUT_OF_RANGE`.
    OutOfRange {
        offset: u64,
    },
    /// A read of the partition's start offset and end offset.
    Bounds(Range<u64>),
    /// A request to remove the records before `offset`, whatever its outcome.
    Trim {
        offset: u64,
    },
    /// A consumer group commits an offset. Unless `is_acknowledged`, the commit may take effect at any later
    /// time, or never. Within a transaction, only the transaction's outcome counts.
    Commit {
        group: u64,
        commit: Commit,
        is_acknowledged: bool,
    },
    ReadCommit {
        group: u64,
        found: Option<Commit>,
    },
}

/// A [`Step`] with the times of its request and its answer. All clients read these times from one clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub invoked: u64,
    pub answered: u64,
    pub step: Step,
}

/// Which records a partition must keep, unless a client trims it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    #[default]
    All,
    /// At least this many of the newest records.
    Newest(u64),
    /// The newest committed record of each key. A tombstone must be kept only if `has_tombstones` is true.
    Compacted { has_tombstones: bool },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub retention: Retention,
    pub operations: Vec<Operation>,
}

/// The histories of all partitions and transactions. The caller chooses the numbers that identify them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub partitions: BTreeMap<u64, Partition>,
    pub transactions: BTreeMap<u64, Transaction>,
}

/// A partition's records by offset, as far as the answers reveal them.
type Log = BTreeMap<u64, Record>;

/// Checks all properties of the [module](self).
///
/// # Errors
/// Fails if one of them is violated.
pub fn check(history: &History) -> Result<(), Violation> {
    let verdicts = Verdicts::of(history)?;
    history.partitions.iter().try_for_each(|(number, partition)| {
        let locate =
            |it: Violation| Violation::new(it.property, format!("partition {number}: {}", it.detail));
        verdicts.resolve_commits(partition).check(&verdicts).map_err(locate)
    })
}

impl Operation {
    /// Returns the records that the answer acknowledges or delivers, each with its offset.
    fn placed(&self) -> Vec<(u64, Record)> {
        match &self.step {
            Step::Produce { records, outcome: Produced::At(first) } => {
                (*first..u64::MAX).zip(records.iter().copied()).collect()
            }
            Step::Fetch(fetch) => fetch.records.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns a lower bound of the partition's end offset at the time of the answer.
    fn end(&self) -> u64 {
        match &self.step {
            Step::Bounds(bounds) => bounds.end,
            Step::Fetch(fetch) if !fetch.offsets.is_empty() => fetch.offsets.end,
            _ => self.placed().last().map_or(0, |(offset, _)| offset.saturating_add(1)),
        }
    }

    fn bounds(&self) -> Option<&Range<u64>> {
        if let Step::Bounds(bounds) = &self.step { Some(bounds) } else { None }
    }
}

impl Partition {
    fn check(&self, verdicts: &Verdicts<'_>) -> Result<(), Violation> {
        let log = self.log()?;
        check_order(&log)?;
        for operation in &self.operations {
            let result = match &operation.step {
                Step::Produce { records, outcome: Produced::OutOfSequence } => {
                    self.check_refusal(operation, records)
                }
                Step::Fetch(fetch) => fetch.check(&log, self.retention, verdicts),
                Step::OutOfRange { offset } => self.check_out_of_range(operation, *offset),
                Step::Bounds(bounds) => self
                    .check_bounds(operation, bounds)
                    .and_then(|()| verdicts.check_end(&log, operation.invoked, bounds.end)),
                Step::ReadCommit { group, found } => self.check_commit(operation, *group, *found),
                Step::Produce { .. } | Step::Trim { .. } | Step::Commit { .. } => Ok(()),
            };
            result.map_err(|it| Violation::new(it.property, format!("{}: {operation:?}", it.detail)))?;
        }
        self.check_all_fetched(&log)
    }

    /// Returns the operations that had ended when `operation` began.
    fn before(&self, operation: &Operation) -> impl Iterator<Item = &Operation> {
        self.operations.iter().filter(move |other| other.answered < operation.invoked)
    }

    /// Returns the operations that can have had an effect before `operation` ended.
    fn not_after(&self, operation: &Operation) -> impl Iterator<Item = &Operation> {
        self.operations.iter().filter(move |other| other.invoked <= operation.answered)
    }

    fn end_before(&self, operation: &Operation) -> u64 {
        self.before(operation).map(Operation::end).max().unwrap_or(0)
    }

    fn log(&self) -> Result<Log, Violation> {
        let mut sent: BTreeSet<Record> = BTreeSet::new();
        for operation in &self.operations {
            if let Step::Produce { records, .. } = &operation.step {
                sent.extend(records);
            }
        }
        let mut log = Log::new();
        let mut offsets = BTreeMap::new();
        for (offset, record) in self.operations.iter().flat_map(Operation::placed) {
            if !sent.contains(&record) {
                return Err(Violation::new("RecordSent", format!("nobody has sent {record:?}, at {offset}")));
            }
            if let Some(other) = log.insert(offset, record).filter(|other| *other != record) {
                return Err(Violation::new("OffsetStable", format!("{offset} has {other:?} and {record:?}")));
            }
            if let Some(other) = offsets.insert(record, offset).filter(|other| *other != offset) {
                return Err(Violation::new(
                    "StoredOnce",
                    format!("{record:?} is at {other} and at {offset}"),
                ));
            }
        }
        Ok(log)
    }

    fn check_refusal(&self, operation: &Operation, records: &[Record]) -> Result<(), Violation> {
        let Some(first) = records.first() else { return Ok(()) };
        let is_previous = |(_, record): (u64, Record)| {
            record.producer == first.producer && Some(record.sequence) == first.sequence.checked_sub(1)
        };
        if first.sequence == 0 || self.before(operation).flat_map(Operation::placed).any(is_previous) {
            return Err(Violation::new("ProducerOrder", "a batch is refused, although it is the next"));
        }
        Ok(())
    }

    fn check_out_of_range(&self, operation: &Operation, offset: u64) -> Result<(), Violation> {
        // The partition's start never moves back, so any later start is an upper bound for the start during
        // the request.
        let later = self.operations.iter().filter(|other| other.invoked > operation.answered);
        let start = later.filter_map(Operation::bounds).map(|bounds| bounds.start).min();
        let end = self.end_before(operation);
        match start.filter(|start| (*start..=end).contains(&offset)) {
            Some(start) => Err(Violation::new("RangeTrue", format!("the partition had {start} to {end}"))),
            None => Ok(()),
        }
    }

    fn check_bounds(&self, operation: &Operation, bounds: &Range<u64>) -> Result<(), Violation> {
        let end = self.end_before(operation);
        if bounds.end < end {
            return Err(Violation::new("NothingLost", format!("the end had already reached {end}")));
        }
        let expired = match self.retention {
            Retention::All | Retention::Compacted { .. } => 0,
            Retention::Newest(count) => bounds.end.saturating_sub(count),
        };
        let trimmed = self.not_after(operation).filter_map(|other| match other.step {
            Step::Trim { offset } => Some(offset),
            _ => None,
        });
        let released = trimmed.fold(expired, u64::max);
        if bounds.start > released {
            return Err(Violation::new("NothingLost", format!("only the records before {released} may go")));
        }
        Ok(())
    }

    fn check_all_fetched(&self, log: &Log) -> Result<(), Violation> {
        let start = self.operations.iter().filter_map(Operation::bounds).map(|bounds| bounds.start).max();
        let is_fetched = |offset: &u64, record: &Record| {
            self.operations.iter().any(|operation| match &operation.step {
                Step::Fetch(fetch) => {
                    fetch.offsets.contains(offset) && (fetch.is_committed || record.transaction.is_none())
                }
                _ => false,
            })
        };
        match log.range(start.unwrap_or(0)..).find(|(offset, record)| !is_fetched(offset, record)) {
            Some((offset, record)) => {
                Err(Violation::new("NothingLost", format!("no fetch returns {record:?}, at {offset}")))
            }
            None => Ok(()),
        }
    }

    fn check_commit(&self, read: &Operation, group: u64, found: Option<Commit>) -> Result<(), Violation> {
        let fail = |detail| Err(Violation::new("CommitKept", detail));
        // The consumer group's offset commits that `read` may have seen, each with the time of its
        // invocation.
        let invoked: BTreeMap<Commit, u64> = (self.not_after(read))
            .filter_map(|other| match other.step {
                Step::Commit { group: of, commit, .. } if of == group => Some((commit, other.invoked)),
                _ => None,
            })
            .collect();
        if found.is_some_and(|found| !invoked.contains_key(&found)) {
            return fail("the group has not made this commit".into());
        }
        // The commits that took effect before the read, each with an upper bound on when it did so.
        let effective = |other: &Operation| match other.step {
            Step::Commit { group: of, commit, is_acknowledged: true }
            | Step::ReadCommit { group: of, found: Some(commit) } => {
                (of == group).then_some((commit, other.answered))
            }
            _ => None,
        };
        let effective: Vec<(Commit, u64)> = self.before(read).filter_map(effective).collect();
        let found_by = effective.iter().filter(|(commit, _)| Some(*commit) == found).map(|(_, by)| *by).min();
        let is_newer = |commit: &Commit| match found_by.zip(invoked.get(commit)) {
            Some((found_by, invoked)) => found_by < *invoked,
            None => found.is_none(),
        };
        match effective.iter().find(|(commit, _)| is_newer(commit)) {
            Some((commit, _)) => fail(format!("the later {commit:?} had taken effect")),
            None => Ok(()),
        }
    }
}

fn check_order(log: &Log) -> Result<(), Violation> {
    let mut latest = BTreeMap::new();
    for (offset, record) in log {
        let previous = latest.insert(record.producer, record);
        if let Some(previous) = previous.filter(|previous| previous.sequence >= record.sequence) {
            return Err(Violation::new(
                "ProducerOrder",
                format!("{record:?}, at {offset}, follows {previous:?}"),
            ));
        }
    }
    Ok(())
}
