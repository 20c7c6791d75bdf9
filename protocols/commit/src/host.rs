//! Queries on a site's state, for hosts that also use the site's data (its `Resource`) outside transactions.
//! An example is a store that has commands of its own.
//!
//! Such a host checks the locks before it reads or changes anything. If a prepared transaction has locked
//! some data, the host must not touch that data until the transaction is decided.

use crate::ids::{Timestamp, TxnId};
use crate::record::Decision;
use crate::state::State;
use crate::work::{Resource, Work};

impl<S: Resource> State<S> {
    pub fn resource(&self) -> &S {
        &self.resource
    }

    /// Returns the site's data store (its `Resource`) for modification. The caller must not change data that
    /// is locked.
    pub fn resource_mut(&mut self) -> &mut S {
        &mut self.resource
    }

    /// Returns true if any transaction is prepared.
    pub fn has_locks(&self) -> bool {
        !self.prepared.is_empty()
    }

    /// Returns the transactions that are prepared and not decided, each with its work.
    pub fn prepared_work(&self) -> impl Iterator<Item = (TxnId, &Work)> {
        self.prepared.iter().map(|(txn, prepared)| (*txn, &prepared.work))
    }

    /// Returns true if a prepared transaction holds a lock that conflicts with the reads or writes of `work`.
    pub fn conflicts(&self, work: &Work) -> bool {
        self.has_locks() && !self.locks.conflicts(TxnId::default(), work).is_empty()
    }

    /// Returns the oldest prepared transaction whose locks conflict with this work, if any.
    pub fn holder(&self, work: &Work) -> Option<TxnId> {
        self.locks.conflicts(TxnId::default(), work).first().map(|(_, txn)| *txn)
    }

    /// Returns true if this transaction holds its locks.
    pub fn has_locks_of(&self, txn: TxnId) -> bool {
        self.locks.holds(txn)
    }

    /// Returns true if the site has no transaction state, so that the host can discard it without loss.
    pub fn is_blank(&self) -> bool {
        let State { prepared, finished, ready, verdicts, floor, high, .. } = self;
        prepared.is_empty()
            && finished.is_empty()
            && ready.is_empty()
            && verdicts.is_empty()
            && *floor == 0
            && *high == Timestamp::default()
    }

    /// Returns the number of unfinished transactions that this site coordinates. Each is either committed but
    /// not yet acknowledged by all participants, or has a `Ready` record but no decision.
    pub fn unfinished(&self) -> usize {
        self.open.len() + self.ready.len()
    }

    /// Returns the decision that this site made as the coordinator of `txn`, unless the site has forgotten
    /// the transaction.
    pub fn verdict(&self, txn: TxnId) -> Option<Decision> {
        self.verdicts.get(&txn).map(|verdict| verdict.decision)
    }

    /// Returns the decision that this site knows as a participant, unless it has forgotten the transaction.
    /// If the site has voted "No", that counts as an abort.
    pub fn fate(&self, txn: TxnId) -> Option<Decision> {
        self.finished.get(&txn).map(|finished| finished.decision)
    }
}
