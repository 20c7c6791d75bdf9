//! Property **NoLongFork**: if keys are written once each, all readers agree on the order of these writes.
//!
//! Source: Sovran, Power, Aguilera and Li, "Transactional storage for geo-replicated systems" (SOSP 2011),
//! §3, long fork; the workload is from Kingsbury's Jepsen tests. For each reader, take the set of keys in
//! which it found a value. Among readers of the same keys, these sets must be nested, each a subset of the
//! next. So it is enough to sort the sets by size and compare neighbours.

use super::history::{Op, Status, Transaction};
use crate::Violation;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use bytes::Bytes;

const PROPERTY: &str = "NoLongFork";

/// Checks that all readers agree on the order of the writes. It considers only committed transactions that
/// read at least two registers and do nothing else.
pub fn check(history: &[Transaction]) -> Result<(), Violation> {
    let mut groups: BTreeMap<Vec<&Bytes>, Vec<(BTreeSet<&Bytes>, &Transaction)>> = BTreeMap::new();
    for txn in history.iter().filter(|txn| txn.status == Status::Committed) {
        let (mut keys, mut seen) = (BTreeSet::new(), BTreeSet::new());
        for op in &txn.ops {
            let Op::Read { key, value, .. } = op else { continue };
            keys.insert(key);
            seen.extend(value.map(|_| key));
        }
        if keys.len() > 1 && txn.ops.iter().all(|op| matches!(op, Op::Read { .. })) {
            groups.entry(keys.into_iter().collect()).or_default().push((seen, txn));
        }
    }
    for mut readers in groups.into_values() {
        readers.sort_by_key(|(seen, _)| seen.len());
        for pair in readers.windows(2) {
            let ((less, one), (more, other)) = (&pair[0], &pair[1]);
            if !less.is_subset(more) {
                let what = format!("each saw what the other did not\n  {one}\n  {other}");
                return Err(Violation::new(PROPERTY, what));
            }
        }
    }
    Ok(())
}
