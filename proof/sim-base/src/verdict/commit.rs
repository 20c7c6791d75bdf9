//! Checks the properties of atomic commit as records are applied. Also measures how long sites are in doubt
//! (have voted Yes but do not know the decision).
//!
//! A vote or a decision counts as soon as any replica of its site has applied the record, because by then the
//! record is durable in the log of the site. These checks see the same record several times: every replica
//! reports it, and does so again after a restart.
//!
//! The termination property (AC5 in Bernstein, Hadzilacos and Goodman) requires a decision once all failures
//! are repaired. Here they count as repaired once the faults have ended and each site has a driver: a leader
//! that runs the commit protocol. So the time that a group takes to elect a leader does not count against
//! atomic commit. That time is limited only by the simulator's deadline for recovering from all faults.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_checker::Violation;
use quorate_checker::atomic_commit::agreement::Agreement;
use quorate_checker::atomic_commit::non_triviality::NonTriviality;
use quorate_checker::atomic_commit::one_revision::OneRevision;
use quorate_checker::atomic_commit::stability::Stability;
use quorate_checker::atomic_commit::termination::Termination;
use quorate_checker::atomic_commit::told_is_durable::ToldIsDurable;
use quorate_checker::atomic_commit::validity::Validity;
use quorate_checker::atomic_commit::{Decision, Txn, Vote};
use quorate_checker::isolation::{self, Level, Op, Status, Transaction, bank};

use super::doubts::{DoubtCause, Doubts};

/// Since when, and why, a site has been in doubt: it has voted Yes, but does not know the decision.
#[derive(Clone, Copy, Debug)]
struct InDoubt {
    since: u64,
    cause: DoubtCause,
}

/// The checks of atomic commit in one run. See the [module](self).
#[derive(Debug)]
pub struct CommitChecks {
    agreement: Agreement,
    stability: Stability,
    validity: Validity,
    non_triviality: NonTriviality,
    faultless: bool,
    termination: Termination,
    revisions: OneRevision,
    durable: ToldIsDurable,
    in_doubt: BTreeMap<(Txn, usize), InDoubt>,
    resolved: BTreeSet<(Txn, usize)>,
    /// The first decision about each transaction.
    decisions: BTreeMap<Txn, Decision>,
    faults_ended_at: Option<u64>,
    /// For each site, the nodes that currently act as its driver: they run the commit protocol for it.
    drivers: Vec<BTreeSet<usize>>,
    pub doubts: Doubts,
    pub history: Vec<Transaction>,
    /// One element for each transaction that read all accounts: its index in the history, and the balances
    /// that it saw.
    pub balances: Vec<(u64, Vec<i64>)>,
}

/// Converts a transaction id to the checker's type.
pub fn txn_of(txn: quorate_commit::TxnId) -> Txn {
    Txn { epoch: txn.epoch, coordinator: txn.coordinator.0, number: txn.number }
}

/// Converts a decision for the checker.
pub fn decision_of(decision: quorate_commit::Decision) -> Decision {
    match decision {
        quorate_commit::Decision::Commit { .. } => Decision::Commit,
        quorate_commit::Decision::Abort => Decision::Abort,
    }
}

impl CommitChecks {
    /// Creates the checks. After everything is repaired, no site may be in doubt for longer than `bound_us`.
    /// AC4 (no abort without a cause) is checked only in `faultless` runs.
    pub fn new(sites: usize, bound_us: u64, faultless: bool) -> Self {
        let mut checks = CommitChecks {
            agreement: Agreement::new(),
            stability: Stability::new(),
            validity: Validity::new(),
            non_triviality: NonTriviality::new(),
            faultless,
            termination: Termination::new(bound_us),
            revisions: OneRevision::new(),
            durable: ToldIsDurable::new(),
            in_doubt: BTreeMap::new(),
            resolved: BTreeSet::new(),
            decisions: BTreeMap::new(),
            faults_ended_at: None,
            drivers: vec![BTreeSet::new(); sites],
            doubts: Doubts::default(),
            history: Vec::new(),
            balances: Vec::new(),
        };
        // Until the faults have ended, a site may stay in doubt for any length of time.
        checks.termination.failed();
        if !faultless {
            checks.non_triviality.failed();
        }
        checks
    }

    /// Records that a user of the lab's web page has injected a fault into a run that had none. This turns
    /// off AC4 (no abort without a cause), which holds only without failures.
    pub fn run_has_faults(&mut self) {
        self.faultless = false;
        self.non_triviality.failed();
    }

    pub fn faults_ended(&mut self, now: u64) {
        self.faults_ended_at = Some(now);
        self.update_repaired(now);
    }

    pub fn driver_started(&mut self, now: u64, site: usize, node: usize) {
        self.drivers[site].insert(node);
        self.update_repaired(now);
    }

    pub fn driver_stopped(&mut self, site: usize, node: usize) {
        self.drivers[site].remove(&node);
        if self.drivers[site].is_empty() {
            self.termination.failed();
        }
    }

    /// Records that the process of a site's driver (its leader) has ended. The crash counts as the reason why
    /// this site is in doubt about its open transactions. It also counts as the reason why other sites are in
    /// doubt about the transactions that this site coordinates.
    pub fn driver_crashed(&mut self, site: usize, node: usize) {
        self.driver_stopped(site, node);
        for ((txn, at), in_doubt) in &mut self.in_doubt {
            let cause = if *at == site {
                DoubtCause::OwnCrash
            } else if txn.coordinator != site as u64 {
                continue;
            } else if self.decisions.contains_key(txn) {
                DoubtCause::CrashAfterDecision
            } else {
                DoubtCause::CrashBeforeDecision
            };
            in_doubt.cause = in_doubt.cause.max(cause);
        }
    }

    fn update_repaired(&mut self, now: u64) {
        if self.faults_ended_at.is_some() && self.drivers.iter().all(|nodes| !nodes.is_empty()) {
            self.termination.healed(now);
        }
    }

    /// Records that a client begins a transaction at these sites.
    pub fn begun(&mut self, txn: Txn, sites: impl Iterator<Item = u64> + Clone) {
        self.validity.begun(txn, sites.clone());
        self.non_triviality.begun(txn, sites);
    }

    pub fn voted(&mut self, now: u64, site: usize, txn: Txn, vote: Vote) -> Result<(), Violation> {
        let first = !self.resolved.contains(&(txn, site)) && !self.in_doubt.contains_key(&(txn, site));
        if vote == Vote::Yes && first {
            self.in_doubt.insert((txn, site), InDoubt { since: now, cause: DoubtCause::NoCrash });
            self.termination.involved(now, site as u64, txn);
        }
        self.validity.voted(site as u64, txn, vote)?;
        self.non_triviality.voted(site as u64, txn, vote)
    }

    /// Records that a site has voted Yes and decided in the same log record, so it was never in doubt.
    pub fn voted_and_decided(&mut self, site: usize, txn: Txn) -> Result<(), Violation> {
        self.validity.voted(site as u64, txn, Vote::Yes)?;
        self.non_triviality.voted(site as u64, txn, Vote::Yes)
    }

    /// Records that a participant knows the decision.
    pub fn resolved(&mut self, now: u64, site: usize, txn: Txn, decision: Decision) -> Result<(), Violation> {
        self.termination.decided(site as u64, txn);
        self.resolved.insert((txn, site));
        if let Some(InDoubt { since, cause }) = self.in_doubt.remove(&(txn, site)) {
            self.doubts.ended(cause, now - since);
            if let Some(ended_at) = self.faults_ended_at.filter(|at| since < *at) {
                self.doubts.healed_us = self.doubts.healed_us.max(now - ended_at);
            }
        }
        self.decided(site, txn, decision)
    }

    /// Checks a decision that a site has recorded, as coordinator or as participant.
    pub fn decided(&mut self, site: usize, txn: Txn, decision: Decision) -> Result<(), Violation> {
        self.decisions.entry(txn).or_insert(decision);
        let site = site as u64;
        self.stability.decided(site, txn, decision)?;
        self.agreement.decided(site, txn, decision)?;
        self.validity.decided(site, txn, decision)?;
        self.non_triviality.decided(site, txn, decision)?;
        self.durable.durable(txn, decision)
    }

    /// Records that a site has executed a transaction at this revision.
    pub fn executed(&mut self, site: usize, txn: Txn, revision: u64) -> Result<(), Violation> {
        self.revisions.applied(site as u64, txn, revision)
    }

    /// Records that a coordinator has aborted a transaction because votes did not arrive in time, for example
    /// because of locks. This counts as a failure, so AC4 (no abort without a cause) excuses the abort.
    pub fn vote_timed_out(&mut self) {
        self.non_triviality.failed();
        if self.faultless {
            self.non_triviality.healed();
        }
    }

    /// Records that a client has received the outcome.
    pub fn replied(&mut self, client: usize, txn: Txn, decision: Decision) -> Result<(), Violation> {
        self.durable.told(client as u64, txn, decision)
    }

    /// Checks that no site has been in doubt for too long.
    pub fn check_termination(&self, now: u64) -> Result<(), Violation> {
        self.termination.check(now)
    }

    /// Returns the number of sites in doubt, summed over all transactions.
    pub fn in_doubt(&self) -> u64 {
        self.termination.open() as u64
    }

    /// Returns the numbers of committed and of aborted transactions.
    pub fn counts(&self) -> (u64, u64) {
        let committed = self.decisions.values().filter(|decision| **decision == Decision::Commit).count();
        (committed as u64, (self.decisions.len() - committed) as u64)
    }

    /// Checks the history at the end of a run. `state` has all lists and registers of the sites, `accounts`
    /// the balances.
    pub fn check_history(
        &mut self,
        now: u64,
        state: Vec<(Bytes, Vec<i64>)>,
        accounts: Vec<i64>,
        total: i64,
    ) -> Result<(), Violation> {
        let (id, count) = (self.history.len() as u64, accounts.len());
        self.history.push(Transaction {
            id,
            process: u64::MAX,
            invoked: now + 1,
            completed: now + 2,
            status: Status::Committed,
            ops: state.into_iter().map(|(key, values)| recorded_read(key, &values)).collect(),
        });
        self.balances.push((id, accounts));
        isolation::check(&self.history, Level::Strict)?;
        isolation::fractured::check(&self.history)?;
        bank::check(&self.balances, count, total, Some(0))
    }
}

/// Returns true for the keys of lists. Other keys are registers or accounts; accounts are not part of the
/// history.
pub fn is_list(key: &Bytes) -> bool {
    key.starts_with(b"l")
}

/// Builds a read of a list or a register for the history, from the values of all its versions.
pub fn recorded_read(key: Bytes, versions: &[i64]) -> Op {
    let value = |value: &i64| *value as u64;
    if is_list(&key) {
        return Op::List { key, values: versions.iter().map(value).collect() };
    }
    Op::Read {
        key,
        value: versions.last().map(value),
        version: versions.last().map(|_| versions.len() as u64),
    }
}
