//! Transactions (`docs/etcd/reference.md`, Txn).
//!
//! A transaction runs in three steps, so that no change has to be undone:
//! 1. *decide*: evaluate the conditions on the state before the transaction. This includes the conditions of
//!    nested transactions, even if other operations precede them. The results determine which branches run.
//! 2. *check*: check the operations of these branches only, on the state before the transaction: first the
//!    puts, then the revisions that range reads ask for. A put's lease must exist. If a put keeps the key's
//!    old value (`ignore_value`), the key must exist.
//! 3. *run*: execute the operations in order; each sees the changes before it.
//!
//! One check goes beyond etcd's. It concerns a transaction that deletes a key, and then puts that key with
//! `ignore_value`. Validation normally refuses such a put as a duplicate key, but misses it if the deleted
//! range is unbounded (its end is `\0`). In that case etcd panics. Here the put is refused like any put of a
//! missing key with `ignore_value`.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::slice;

use super::State;
use super::write::Change;
use crate::Error;
use crate::command::{Compare, CompareResult, CompareTarget, Op, Put, Range, Txn};
use crate::meter::{Meter, unmetered};
use crate::outcome::{OpOutcome, OpResult, RangeOutcome, TxnOutcome};
use crate::record::Revision;
use crate::span::Span;
use crate::storage::Storage;
use crate::versions::{Head, LATEST};

/// The branch taken by each nested transaction that runs, in execution order.
type Path = Vec<bool>;

fn branch(txn: &Txn, taken: bool) -> &[Op] {
    if taken { &txn.success } else { &txn.failure }
}

/// Returns true if a transaction does not have to go through the log: both branches contain only reads.
pub fn txn_is_read_only(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| matches!(op, Op::Range(_)))
}

impl<S: Storage> State<S> {
    /// Executes a transaction for which [`txn_is_read_only`] is true, without writing a log entry.
    ///
    /// # Errors
    /// Fails if a range read in the chosen branch fails. Returns [`Error::KeyNotFound`] if that branch has
    /// any other kind of operation.
    pub fn txn_read(&self, txn: &Txn) -> Result<TxnOutcome, Error> {
        unmetered(|meter| self.txn_read_within(txn, meter).transpose())
    }

    /// Like [`State::txn_read`], but returns `None` if `meter` refuses the memory.
    ///
    /// # Errors
    /// Fails if [`State::txn_read`] fails.
    pub fn txn_read_within(&self, txn: &Txn, meter: &mut dyn Meter) -> Result<Option<TxnOutcome>, Error> {
        let succeeded = self.holds(txn);
        let mut ranges = Vec::new();
        for op in branch(txn, succeeded) {
            let Op::Range(range) = op else { return Err(Error::KeyNotFound) };
            self.check_range(range)?;
            ranges.push(range);
        }
        let untouched = Change::after(self.meta.revision);
        let answer = |range: &Range| {
            let outcome = OpResult::Range(self.txn_range(range, &untouched, meter)?);
            Some(OpOutcome { revision: self.meta.revision, outcome })
        };
        let responses: Option<_> = ranges.into_iter().map(answer).collect();
        Ok(responses.map(|responses| TxnOutcome { succeeded, responses }))
    }

    pub(super) fn txn(&mut self, txn: &Txn, change: &mut Change) -> Result<TxnOutcome, Error> {
        let succeeded = self.holds(txn);
        let ops = branch(txn, succeeded);
        let mut path = Path::new();
        self.decide(ops, &mut path);
        if path.is_empty() {
            self.check_ops(ops)?;
        } else {
            let mut flat = Vec::new();
            flatten(ops, &mut path.iter(), &mut flat);
            self.check_ops(&flat)?;
        }
        Ok(self.execute(txn, succeeded, &mut path.iter(), change))
    }

    fn decide(&self, ops: &[Op], path: &mut Path) {
        for op in ops {
            if let Op::Txn(nested) = op {
                let succeeded = self.holds(nested);
                path.push(succeeded);
                self.decide(branch(nested, succeeded), path);
            }
        }
    }

    /// Checks the operations that will run. None of them is a transaction.
    fn check_ops(&self, ops: &[impl Borrow<Op>]) -> Result<(), Error> {
        self.check_puts(ops)?;
        for op in ops {
            if let Op::Range(range) = op.borrow() {
                self.check_range(range)?;
            }
        }
        for (at, op) in ops.iter().enumerate() {
            if let Op::Put(put) = op.borrow() {
                check_undeleted(put, &ops[..at])?;
            }
        }
        Ok(())
    }

    fn execute(
        &mut self,
        txn: &Txn,
        succeeded: bool,
        path: &mut slice::Iter<'_, bool>,
        change: &mut Change,
    ) -> TxnOutcome {
        let mut responses = Vec::with_capacity(branch(txn, succeeded).len());
        for op in branch(txn, succeeded) {
            let outcome = match op {
                Op::Range(range) => OpResult::Range(unmetered(|meter| self.txn_range(range, change, meter))),
                Op::Put(put) => OpResult::Put(self.put(put, change)),
                Op::DeleteRange(delete) => {
                    let (deleted, prev_kvs) = self.delete_range(delete, change);
                    OpResult::DeleteRange { deleted, prev_kvs }
                }
                Op::Txn(nested) => OpResult::Txn(self.execute(nested, next(path), path, change)),
                // Never reached: `check_puts` refuses a branch with an empty operation.
                Op::Empty => continue,
            };
            responses.push(OpOutcome { revision: change.seen(), outcome });
        }
        TxnOutcome { succeeded, responses }
    }

    fn txn_range(&self, range: &Range, change: &Change, meter: &mut dyn Meter) -> Option<RangeOutcome> {
        let newest =
            range.revision <= 0 || (range.revision == self.meta.revision && change.events.is_empty());
        self.read(range, if newest { LATEST } else { range.revision }, meter)
    }

    /// Checks the revision of a read in a transaction. Outside a transaction, any negative revision means the
    /// newest. Inside one, a negative revision is compared with the compact revision, which is initially -1.
    /// So -1 reads the newest revision until the first compaction, and anything below -1 always fails as
    /// compacted.
    fn check_range(&self, range: &Range) -> Result<(), Error> {
        match range.revision {
            0 => Ok(()),
            revision if revision > self.meta.revision => Err(Error::FutureRevision),
            revision if revision < self.meta.compact_revision => Err(Error::Compacted),
            _ => Ok(()),
        }
    }

    fn check_puts(&self, ops: &[impl Borrow<Op>]) -> Result<(), Error> {
        for op in ops {
            match op.borrow() {
                Op::Put(put) => {
                    self.check_ignore(put)?;
                    self.check_lease(put)?;
                }
                Op::Empty => return Err(Error::KeyNotFound),
                _ => {}
            }
        }
        Ok(())
    }

    fn holds(&self, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| self.compare(compare))
    }

    fn compare(&self, compare: &Compare) -> bool {
        let span = Span::from(&compare.range);
        let mut all = true;
        let mut any = false;
        self.each_live(span, |_, head| {
            any = true;
            all = self.satisfies(compare, Some(head));
            all
        });
        if any { all } else { self.satisfies(compare, None) }
    }

    /// Returns true if a key satisfies `compare`. `head` is its newest record, or `None` if it is missing.
    fn satisfies(&self, compare: &Compare, head: Option<Head>) -> bool {
        let absent = Head { revision: Revision::default(), create: 0, version: 0, lease: 0 };
        let fields = head.unwrap_or(absent);
        let order = match &compare.target {
            CompareTarget::Version(operand) => fields.version.cmp(operand),
            CompareTarget::Create(operand) => fields.create.cmp(operand),
            CompareTarget::Mod(operand) => fields.revision.main.cmp(operand),
            CompareTarget::Lease(operand) => fields.lease.cmp(operand),
            CompareTarget::Unknown => Ordering::Equal,
            // A missing key has no value, so every comparison of its value is false, even `NotEqual`.
            CompareTarget::Value(_) if head.is_none() => return false,
            CompareTarget::Value(operand) => self.record(fields.revision).value.cmp(operand),
        };
        match compare.result {
            CompareResult::Equal => order.is_eq(),
            CompareResult::Greater => order.is_gt(),
            CompareResult::Less => order.is_lt(),
            CompareResult::NotEqual => order.is_ne(),
            CompareResult::Unknown => true,
        }
    }
}

fn next(path: &mut slice::Iter<'_, bool>) -> bool {
    *path.next().expect("a branch was decided for every transaction that runs")
}

/// Collects the operations that run, in order, without the transactions that contain them.
fn flatten<'a>(ops: &'a [Op], path: &mut slice::Iter<'_, bool>, flat: &mut Vec<&'a Op>) {
    for op in ops {
        match op {
            Op::Txn(nested) => flatten(branch(nested, next(path)), path, flat),
            op => flat.push(op),
        }
    }
}

/// If `put` keeps its key's current value or lease, checks that the key still exists after the operations in
/// `before`.
fn check_undeleted(put: &Put, before: &[impl Borrow<Op>]) -> Result<(), Error> {
    if !put.ignore_value && !put.ignore_lease {
        return Ok(());
    }
    let last = before.iter().rev().find_map(|op| match op.borrow() {
        Op::Put(other) if other.key == put.key => Some(true),
        Op::DeleteRange(delete) if Span::from(&delete.range).contains(&put.key) => Some(false),
        _ => None,
    });
    if last == Some(false) { Err(Error::KeyNotFound) } else { Ok(()) }
}
