//! Property **AC4**: if there are no failures and all participants voted yes, the decision is commit.
//!
//! Source: Bernstein, Hadzilacos and Goodman 1987, §7.3, AC4. A failure is anything that excuses an abort: a
//! process that went down, or a message that was lost or arrived after the timeout. After a failure, every
//! transaction that was open at that time is allowed to abort.

use super::{Decision, Poll, Polls, Txn, Vote};
use crate::Violation;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;

const PROPERTY: &str = "AC4";

/// The checker of AC4 (commit if all vote yes and nothing fails). It tracks the votes, and the transactions
/// that have not been affected by any failure.
#[derive(Clone, Debug, Default)]
pub struct NonTriviality {
    polls: Polls,
    /// The transactions in `polls` that were never open during a failure. Only these are required to commit
    /// if all participants vote yes.
    unexcused: BTreeSet<Txn>,
    aborted: BTreeMap<Txn, u64>,
    broken: bool,
}

impl NonTriviality {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the participants of a transaction.
    pub fn begun(&mut self, txn: Txn, participants: impl IntoIterator<Item = u64>) {
        self.poll(txn).participants.extend(participants);
        if self.broken {
            self.unexcused.remove(&txn);
        }
    }

    fn poll(&mut self, txn: Txn) -> &mut Poll {
        self.polls.entry(txn).or_insert_with(|| {
            self.unexcused.insert(txn);
            Poll::default()
        })
    }

    /// Records a failure that lasts until [`Self::healed`].
    pub fn failed(&mut self) {
        self.broken = true;
        self.unexcused.clear();
    }

    /// Records that all failures are repaired. Transactions that were open during a failure may still abort.
    pub fn healed(&mut self) {
        self.broken = false;
    }

    /// Records the vote of `site`.
    pub fn voted(&mut self, site: u64, txn: Txn, vote: Vote) -> Result<(), Violation> {
        if vote == Vote::Yes {
            self.poll(txn).yes.insert(site);
        }
        self.judge(txn)
    }

    /// Records the decision of `site`.
    pub fn decided(&mut self, site: u64, txn: Txn, decision: Decision) -> Result<(), Violation> {
        if decision == Decision::Abort {
            self.aborted.entry(txn).or_insert(site);
        }
        self.judge(txn)
    }

    fn judge(&self, txn: Txn) -> Result<(), Violation> {
        let Some(site) = self.aborted.get(&txn) else { return Ok(()) };
        let unanimous = self.polls.get(&txn).is_some_and(Poll::unanimous);
        if !unanimous || !self.unexcused.contains(&txn) {
            return Ok(());
        }
        let detail =
            format!("transaction {txn}: all voted yes and nothing failed, and site {site} decided abort");
        Err(Violation::new(PROPERTY, detail))
    }

    /// Forgets a transaction on which no site will vote or decide any more.
    pub fn forget(&mut self, txn: Txn) {
        self.polls.remove(&txn);
        self.unexcused.remove(&txn);
        self.aborted.remove(&txn);
    }
}
