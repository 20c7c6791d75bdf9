//! Locks on keys and ranges, and their conflicts.
//!
//! Shared locks for reads, exclusive ones for writes (Gray 1978 §5.7). Locks on single keys are looked up in
//! a map; locks on ranges are few and searched linearly. The table only reports conflicts; the module `queue`
//! decides which transaction waits and which is aborted.
//!
//! Invariant: no two holders conflict, unless a test breaks one of the `Rules`.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use crate::ids::{Seniority, TxnId};
use crate::work::{Span, Work};

/// The transactions that hold a lock on one key or range, each with `true` if its lock is exclusive.
type Holders = BTreeMap<TxnId, bool>;

/// The locks of all transactions.
#[derive(Clone, Debug, Default)]
pub struct Locks {
    keys: BTreeMap<Bytes, Holders>,
    ranges: BTreeMap<Span, Holders>,
    held: BTreeMap<TxnId, (Seniority, Vec<Span>)>,
}

impl Locks {
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes the locks that `work` needs. The caller must have checked for conflicts.
    pub fn hold(&mut self, seniority: Seniority, work: &Work) {
        let txn = seniority.1;
        self.release(txn);
        let mut spans = Vec::with_capacity(work.operations());
        for (span, alone) in claims(work) {
            let holders = match span {
                Span::Key(key) => self.keys.entry(key.clone()).or_default(),
                range => self.ranges.entry(range.clone()).or_default(),
            };
            *holders.entry(txn).or_default() |= alone;
            spans.push(span.clone());
        }
        self.held.insert(txn, (seniority, spans));
    }

    /// Releases all locks of a transaction. Returns true if the transaction was registered by
    /// [`hold`](Self::hold).
    pub fn release(&mut self, txn: TxnId) -> bool {
        let Some((_, spans)) = self.held.remove(&txn) else { return false };
        for span in spans {
            match &span {
                Span::Key(key) => forget(&mut self.keys, key, txn),
                range => forget(&mut self.ranges, range, txn),
            }
        }
        true
    }

    /// Returns the transactions, other than `txn`, that hold locks which conflict with `work`.
    pub fn conflicts(&self, txn: TxnId, work: &Work) -> BTreeSet<Seniority> {
        let mut found = BTreeSet::new();
        for (span, alone) in claims(work) {
            let mut meet = |holders: &Holders| {
                let against = holders.iter().filter(|(other, held)| **other != txn && (alone || **held));
                found.extend(against.filter_map(|(other, _)| self.held.get(other)).map(|(who, _)| *who));
            };
            match span {
                Span::Key(key) => self.keys.get(key).into_iter().for_each(&mut meet),
                Span::Range(start, end) => {
                    let upto = end.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
                    if end.as_ref().is_none_or(|end| start < end) {
                        self.keys
                            .range::<Bytes, _>((Bound::Included(start), upto))
                            .for_each(|(_, h)| meet(h));
                    }
                }
            }
            self.ranges
                .iter()
                .filter(|(range, _)| range.overlaps(span))
                .for_each(|(_, holders)| meet(holders));
        }
        found
    }

    /// Returns the transactions registered by [`hold`](Self::hold), even if their work needed no locks.
    pub fn holders(&self) -> impl Iterator<Item = TxnId> {
        self.held.keys().copied()
    }

    /// Returns true if the transaction was registered by [`hold`](Self::hold), and not released since.
    pub fn holds(&self, txn: TxnId) -> bool {
        self.held.contains_key(&txn)
    }
}

/// Returns each key or range that `work` must lock, and whether the lock is exclusive.
fn claims(work: &Work) -> impl Iterator<Item = (&Span, bool)> {
    work.reads.iter().map(|span| (span, false)).chain(work.writes.iter().map(|span| (span, true)))
}

fn forget<K: Ord>(map: &mut BTreeMap<K, Holders>, key: &K, txn: TxnId) {
    if let Some(holders) = map.get_mut(key) {
        holders.remove(&txn);
        if holders.is_empty() {
            map.remove(key);
        }
    }
}
