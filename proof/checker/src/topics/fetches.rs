//! Checks that a fetch skips only records that it is allowed to skip.
//!
//! One fetch reads one state of its partition, but a later fetch may read an earlier state. So the order in
//! which compaction removes records is checked within each fetch only.

use alloc::collections::BTreeSet;
use alloc::format;

use super::transactions::{Verdict, Verdicts};
use super::{Fetch, Log, Record, Retention};
use crate::Violation;

impl Fetch {
    pub(super) fn check(
        &self,
        log: &Log,
        retention: Retention,
        verdicts: &Verdicts<'_>,
    ) -> Result<(), Violation> {
        if self.offsets.end < self.offsets.start || !self.records.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(Violation::new("OffsetStable", "the offsets of a fetch do not ascend"));
        }
        let returned: BTreeSet<u64> = self.records.iter().map(|(offset, _)| *offset).collect();
        for (&offset, record) in log.range(self.offsets.clone()).filter(|(at, _)| !returned.contains(at)) {
            let broken = match (retention, verdicts.of_record(record)) {
                (Retention::Compacted { .. }, Verdict::Aborted | Verdict::Unknown) => None,
                (Retention::Compacted { has_tombstones }, _) => {
                    self.broken_by_compaction(log, (offset, record), has_tombstones, verdicts)
                }
                _ if !self.is_committed || record.transaction.is_none() => Some("NothingLost"),
                (_, Verdict::Acknowledged) => Some("TransactionKept"),
                (_, Verdict::Seen) => Some("AllOrNothing"),
                (_, Verdict::Aborted | Verdict::Unknown) => None,
            };
            if let Some(property) = broken {
                return Err(Violation::new(property, format!("a fetch skips {record:?}, at {offset}")));
            }
        }
        Ok(())
    }

    /// Checks that compaction was allowed to remove a committed record. Returns the violated property, if
    /// any.
    fn broken_by_compaction(
        &self,
        log: &Log,
        (offset, removed): (u64, &Record),
        has_tombstones: bool,
        verdicts: &Verdicts<'_>,
    ) -> Option<&'static str> {
        let may_count =
            |other: &Record| other.key == removed.key && verdicts.of_record(other) != Verdict::Aborted;
        if removed.is_tombstone && self.records.iter().any(|(at, other)| *at < offset && may_count(other)) {
            return Some("DeletedStays");
        }
        let is_superseded = log.range(offset..).skip(1).any(|(_, other)| may_count(other));
        let may_expire = removed.is_tombstone && !has_tombstones;
        (!is_superseded && !may_expire).then_some("NewestKept")
    }
}
