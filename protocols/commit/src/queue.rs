//! Waiting for locks: wait-die.
//!
//! Rosenkrantz, Stearns and Lewis (1978): a transaction waits if a younger transaction has the lock that it
//! needs, and *dies* (is aborted) if an older transaction has it. So no transaction ever waits for an older
//! one, at any site, and there are no deadlocks, although no site knows which transactions wait at other
//! sites. A transaction that dies is retried with its original age, and eventually is the oldest.
//!
//! A transaction T is blocked by a conflicting transaction U in three cases: U is prepared; U has a record
//! that is proposed but not yet applied; or U is older than T and is waiting too. Without the third case, a
//! stream of young transactions that share a lock could starve an old one that needs the lock exclusively.
//!
//! Invariant: no waiting transaction is blocked by an older one.

use quorate_protocol::Violation;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::contract::{Config, Effects};
use crate::ids::{Seniority, TxnId};
use crate::proposals::Proposal;
use crate::record::{Decision, Reason, Record};
use crate::rules::Rules;
use crate::state::{State, locked};
use crate::step::Step;
use crate::volatile::Volatile;
use crate::work::{Resource, Work};

/// If the record needs locks, returns its transaction's priority in lock conflicts, and the work whose keys
/// must be locked.
fn needs(record: &Record) -> Option<(Seniority, &Work)> {
    match record {
        Record::Prepare { txn, age, work, .. } | Record::Local { txn, age, work, .. } => {
            Some(((*age, *txn), work))
        }
        _ => None,
    }
}

impl<S: Resource, R: Rules> Step<'_, S, R> {
    /// Proposes this log record if the locks that its transaction needs are free. Otherwise its transaction
    /// waits or is aborted (wait-die).
    pub(crate) fn acquire(&mut self, record: Record, effects: &mut Effects) {
        let Some((seniority, work)) = needs(&record) else { return };
        let known = self.driver.intents.holds(seniority.1) || self.driver.wanted.holds(seniority.1);
        if known || self.is_full() {
            return;
        }
        let blockers = self.driver.blockers::<S, R>(self.state, seniority, work);
        if blockers.is_empty() {
            self.driver.intents.hold(seniority, &locked::<R>(work));
            self.driver.locks_changed = true;
            self.propose(record, effects);
        } else if dies::<R>(&blockers, seniority) {
            self.die(record, Reason::Conflict, effects);
        } else if self.driver.waiting.len() >= self.config.max_waiting {
            self.die(record, Reason::Overloaded, effects);
        } else {
            self.driver.wanted.hold(seniority, &locked::<R>(work));
            self.driver.waiting.insert(seniority, record);
            self.driver.locks_changed = true;
        }
    }

    fn die(&mut self, record: Record, reason: Reason, effects: &mut Effects) {
        let Some(txn) = record.txn() else { return };
        let refusal = match record {
            Record::Local { .. } => Record::Decide {
                txn,
                decision: Decision::Abort,
                reason,
                learnt: false,
                participants: Vec::new(),
                answers: Vec::new(),
            },
            _ => Record::Refuse { txn, reason },
        };
        self.propose(refusal, effects);
    }

    /// Checks the waiting transactions, the oldest first, after locks have changed. If a transaction's locks
    /// are free, its record is proposed. If it is blocked by an older transaction, it is aborted.
    pub(crate) fn retry_waiting(&mut self, effects: &mut Effects) {
        let waiting: Vec<Seniority> = self.driver.waiting.keys().copied().collect();
        for seniority in waiting {
            let Some(record) = self.driver.waiting.get(&seniority) else { continue };
            let Some((_, work)) = needs(record) else { continue };
            let blockers = self.driver.blockers::<S, R>(self.state, seniority, work);
            if (blockers.is_empty() || dies::<R>(&blockers, seniority))
                && let Some(record) = self.driver.waiting.remove(&seniority)
            {
                self.driver.wanted.release(seniority.1);
                self.acquire(record, effects);
            }
        }
        self.driver.locks_changed = false;
    }

    /// Tries again to acquire the locks for a record that conflicted with a lock when it was applied. This
    /// replica could not foresee the conflict, because the lock was taken by a record that the site's
    /// previous leader had proposed.
    pub(crate) fn on_lock_conflict(
        &mut self,
        txn: TxnId,
        proposal: Option<&Proposal>,
        effects: &mut Effects,
    ) {
        self.leave_queue(txn);
        if let Some(proposal) = proposal
            && self.driving
        {
            self.acquire(proposal.record.clone(), effects);
        }
    }

    /// Removes a transaction from the lock queue, and releases the locks reserved for its proposed record.
    pub(crate) fn leave_queue(&mut self, txn: TxnId) {
        self.driver.locks_changed = true;
        self.driver.intents.release(txn);
        self.leave_queue_of_waiting(txn);
    }

    /// Removes a transaction from the lock queue if it waits there. If its record is already proposed, the
    /// locks stay reserved, because the record will still be applied.
    pub(crate) fn leave_queue_of_waiting(&mut self, txn: TxnId) {
        if self.driver.wanted.release(txn) {
            self.driver.locks_changed = true;
            self.driver.waiting.retain(|seniority, _| seniority.1 != txn);
        }
    }
}

impl Volatile {
    /// Returns the transactions that block `work`. A blocker has a lock that conflicts with `work`. In
    /// addition, it is prepared, or has a proposed record, or is older and waiting.
    fn blockers<S, R: Rules>(
        &self,
        state: &State<S>,
        seniority: Seniority,
        work: &Work,
    ) -> BTreeSet<Seniority> {
        let (txn, work) = (seniority.1, locked::<R>(work));
        let mut blockers = state.locks.conflicts(txn, &work);
        blockers.extend(self.intents.conflicts(txn, &work));
        let wanted = self.wanted.conflicts(txn, &work);
        blockers.extend(wanted.into_iter().filter(|other| *other < seniority));
        blockers
    }

    pub(crate) fn check_waiting<S, R: Rules>(
        &self,
        state: &State<S>,
        config: &Config,
    ) -> Result<(), Violation> {
        for (seniority, record) in &self.waiting {
            let older = |work| {
                R::younger_dies() && dies::<R>(&self.blockers::<S, R>(state, *seniority, work), *seniority)
            };
            if needs(record).is_none_or(|(_, work)| older(work)) {
                return Err(Violation("no waiting transaction is blocked by an older one"));
            }
        }
        if !self.wanted.holders().eq(self.wanting()) {
            return Err(Violation("exactly the waiting transactions want locks"));
        }
        if self.waiting.len() > config.max_waiting {
            return Err(Violation("the queue of waiting transactions is bounded"));
        }
        Ok(())
    }

    fn wanting(&self) -> impl Iterator<Item = TxnId> {
        self.waiting.keys().map(|seniority| seniority.1).collect::<BTreeSet<_>>().into_iter()
    }
}

/// Returns true if a transaction with this priority must be aborted under wait-die, because one of its
/// `blockers` is older.
fn dies<R: Rules>(blockers: &BTreeSet<Seniority>, seniority: Seniority) -> bool {
    R::younger_dies() && blockers.first().is_some_and(|oldest| *oldest < seniority)
}
