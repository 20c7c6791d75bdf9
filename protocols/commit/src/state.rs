//! The durable state of a site, and how records change it.
//!
//! Every replica of a site applies the same records in the same order and so holds the same state, byte for
//! byte. Safety depends on this state alone: messages only report it.
//!
//! Each vote and each decision is written only once: a later record for it changes nothing.
//!
//! # Invariants ([`State::check`])
//!
//! 1. A transaction holds its locks if and only if it is prepared. No two prepared transactions conflict.
//! 2. No transaction is both prepared and finished, or both *ready* (its coordinator has recorded the intent
//!    to commit) and decided.
//! 3. The timestamps of the prepared transactions are distinct. All are later than the *closed timestamp*. No
//!    further transaction may commit at or before the closed timestamp.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::Violation;

use crate::ids::{Age, Ballot, SiteId, Timestamp, TxnId};
use crate::locks::Locks;
use crate::record::{Decision, Protocol, Reason, Record};
use crate::rules::Rules;
use crate::work::{Resource, Span, Work};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    pub age: Age,
    pub protocol: Protocol,
    pub participants: Vec<SiteId>,
    pub work: Work,
    pub ts: Timestamp,
    pub holds: bool,
    pub answer: Bytes,
    pub promised: Ballot,
    /// Three-phase commit: the ballot and the decision of the participant's latest pre-commit or pre-abort.
    pub accepted: Option<(Ballot, Decision)>,
}

/// A transaction that is finished at a participant: the participant has voted No, or knows the decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolution {
    pub decision: Decision,
    /// The reason for an abort.
    pub reason: Reason,
    /// The result that the site's store (its `Resource`) returned for the commit; empty after an abort.
    pub result: Bytes,
    /// True if this site learned of a three-phase commit from a site other than the coordinator. This
    /// `Resolution` is then kept until the coordinator confirms that it knows of the commit, even if the
    /// transaction's epoch is old enough to be forgotten.
    pub held: bool,
}

/// A transaction with a [`Record::Ready`] and no decision yet, at its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ready {
    pub protocol: Protocol,
    /// The decision that the coordinator intends to make. It is not final yet.
    pub decision: Decision,
    pub participants: Vec<SiteId>,
    pub answers: Vec<(SiteId, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorDecision {
    pub decision: Decision,
    /// The reason for an abort.
    pub reason: Reason,
    /// The participants that must be told the decision.
    pub participants: Vec<SiteId>,
    pub answers: Vec<(SiteId, Bytes)>,
}

/// What applying a log record changed in the site's durable state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A `Prepare` record has cast a vote, or a `Prepare` or `Refuse` record came too late to have any
    /// effect.
    Voted(TxnId),
    /// Nothing changed, because the record conflicts with a lock.
    Clash(TxnId),
    /// The participant knows the decision, or has just voted No. If this record brought the decision, the
    /// decision and the result from the site's store are included.
    Resolved(TxnId, Option<(Decision, Bytes)>),
    /// A `Promise` or `Accept` record was applied. These belong to the termination protocol of three-phase
    /// commit.
    Joined(TxnId),
    /// The coordinator has decided, or has applied a `Ready` record. If a `Local` record has just committed
    /// its single-site transaction, the decision and the result from the site's store are included.
    Decided(TxnId, Option<(Decision, Bytes)>),
    /// Nothing changed, because the transaction's epoch is below the floor, the oldest epoch that this site
    /// accepts.
    Stale(TxnId),
    /// A `Forget` record was applied: no site needs to be notified of the transaction any more.
    Forgot(TxnId),
    /// A `Close` or `Floor` record was applied. So the closed timestamp (at or before which nothing more
    /// commits) or the floor (the oldest epoch accepted) may have advanced.
    Moved,
}

/// The durable state of a site, with the data store `S` on which transactions act. A
/// [`Driver`](crate::Driver) applies records to it.
#[derive(Clone, Debug)]
pub struct State<S> {
    pub(crate) resource: S,
    pub(crate) prepared: BTreeMap<TxnId, Prepared>,
    pub(crate) finished: BTreeMap<TxnId, Resolution>,
    pub(crate) ready: BTreeMap<TxnId, Ready>,
    pub(crate) verdicts: BTreeMap<TxnId, CoordinatorDecision>,
    /// Committed transactions that this site coordinates, and that not all participants have acknowledged.
    pub(crate) open: BTreeSet<TxnId>,
    /// The locks that the transactions in `prepared` hold. They can be rebuilt from `prepared`.
    pub(crate) locks: Locks,
    pub(crate) closed: Timestamp,
    pub(crate) high: Timestamp,
    pub(crate) floor: u64,
}

/// Returns the part of the work that must be locked. That is all of it, unless a test turns off the rule
/// `locks_ranges`.
pub(crate) fn locked<R: Rules>(work: &Work) -> Cow<'_, Work> {
    if R::locks_ranges() {
        return Cow::Borrowed(work);
    }
    let mut work = work.clone();
    work.reads.retain(|span| matches!(span, Span::Key(_)));
    Cow::Owned(work)
}

impl<S: Resource> State<S> {
    pub fn new(resource: S) -> Self {
        State {
            resource,
            prepared: BTreeMap::new(),
            finished: BTreeMap::new(),
            ready: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            open: BTreeSet::new(),
            locks: Locks::new(),
            closed: Timestamp::default(),
            high: Timestamp::default(),
            floor: 0,
        }
    }

    /// Returns true if the transaction is refused because its epoch is below the floor, the oldest epoch that
    /// this site accepts.
    pub(crate) fn is_stale<R: Rules>(&self, txn: TxnId) -> bool {
        R::refuses_below_floor() && txn.epoch < self.floor
    }

    /// Returns true if this site has no record of the transaction as a participant.
    pub(crate) fn is_unvoted(&self, txn: TxnId) -> bool {
        !self.prepared.contains_key(&txn) && !self.finished.contains_key(&txn)
    }

    pub(crate) fn apply<R: Rules>(&mut self, record: Record) -> Change {
        match record {
            Record::Prepare { txn, age, protocol, participants, work, ts } => {
                self.prepare::<R>(txn, age, protocol, participants, work, ts)
            }
            Record::Refuse { txn, reason } => {
                if self.is_unvoted(txn) && !self.is_stale::<R>(txn) {
                    let (decision, result) = (Decision::Abort, Bytes::new());
                    self.finished.insert(txn, Resolution { decision, reason, result, held: false });
                    return Change::Resolved(txn, Some((Decision::Abort, Bytes::new())));
                }
                Change::Voted(txn)
            }
            Record::Promise { txn, ballot } => self.promise::<R>(txn, ballot),
            Record::Accept { txn, ballot, decision } => self.accept::<R>(txn, ballot, decision),
            Record::Resolve { txn, decision, known } => {
                Change::Resolved(txn, self.resolve::<R>(txn, decision, known))
            }
            Record::Ready { txn, protocol, decision, participants, answers } => {
                if self.verdicts.contains_key(&txn) || self.ready.contains_key(&txn) {
                    return Change::Decided(txn, None);
                }
                if self.is_stale::<R>(txn) {
                    return Change::Stale(txn);
                }
                self.ready.insert(txn, Ready { protocol, decision, participants, answers });
                Change::Decided(txn, None)
            }
            Record::Decide { txn, decision, reason, learnt, participants, answers } => {
                self.decide::<R>(txn, learnt, CoordinatorDecision { decision, reason, participants, answers })
            }
            Record::Forget { txn } => {
                self.open.remove(&txn);
                if let Some(finished) = self.finished.get_mut(&txn) {
                    finished.held = false;
                }
                if txn.epoch < self.floor {
                    self.finished.remove(&txn);
                    self.verdicts.remove(&txn);
                }
                Change::Forgot(txn)
            }
            Record::Local { txn, work, ts, .. } => self.local::<R>(txn, work, ts),
            Record::Close { ts } => {
                let below = self.prepared.values().map(|prepared| prepared.ts.prev()).min().unwrap_or(ts);
                self.closed = self.closed.max(ts.min(below));
                Change::Moved
            }
            Record::Floor { epoch } => {
                self.floor = self.floor.max(epoch);
                self.sweep();
                Change::Moved
            }
        }
    }

    /// Forgets the finished transactions whose epoch is below the floor (the oldest epoch that this site
    /// accepts), unless another site still has to learn of their commit.
    fn sweep(&mut self) {
        let first = TxnId { epoch: self.floor, ..TxnId::default() };
        let finished = self.finished.split_off(&first);
        let old = core::mem::replace(&mut self.finished, finished);
        self.finished.extend(old.into_iter().filter(|(_, finished)| finished.held));
        let verdicts = self.verdicts.split_off(&first);
        let old = core::mem::replace(&mut self.verdicts, verdicts);
        self.verdicts.extend(old.into_iter().filter(|(txn, _)| self.open.contains(txn)));
    }

    fn prepare<R: Rules>(
        &mut self,
        txn: TxnId,
        age: Age,
        protocol: Protocol,
        participants: Vec<SiteId>,
        work: Work,
        ts: Timestamp,
    ) -> Change {
        if !self.is_unvoted(txn) {
            return Change::Voted(txn);
        }
        if self.is_stale::<R>(txn) {
            return Change::Stale(txn);
        }
        if self.resource.is_read_only() {
            self.apply::<R>(Record::Refuse { txn, reason: Reason::ReadOnly });
            return Change::Voted(txn);
        }
        if !self.locks.conflicts(txn, &locked::<R>(&work)).is_empty() {
            return Change::Clash(txn);
        }
        let evaluation = self.resource.evaluate(&work.payload);
        let ts = self.moment::<R>(ts);
        if R::holds_until_decided() {
            self.locks.hold((age, txn), &locked::<R>(&work));
        }
        let (holds, answer) = (evaluation.holds, evaluation.answer);
        let (promised, accepted) = (Ballot::default(), None);
        let prepared = Prepared { age, protocol, participants, work, ts, holds, answer, promised, accepted };
        self.prepared.insert(txn, prepared);
        Change::Voted(txn)
    }

    /// Assigns a prepare or commit timestamp of at least `ts`. The result is later than all of this site's
    /// previous prepare and commit timestamps. It is also later than the closed timestamp, up to which reads
    /// are served.
    fn moment<R: Rules>(&mut self, ts: Timestamp) -> Timestamp {
        let ts =
            if R::prepares_above_closed() { ts.max(self.closed.next()).max(self.high.next()) } else { ts };
        self.high = self.high.max(ts);
        ts
    }

    fn promise<R: Rules>(&mut self, txn: TxnId, ballot: Ballot) -> Change {
        if let Some(prepared) = self.prepared.get_mut(&txn)
            && (!R::joins_later_attempts_only() || ballot > prepared.promised)
        {
            prepared.promised = ballot;
        }
        Change::Joined(txn)
    }

    fn accept<R: Rules>(&mut self, txn: TxnId, ballot: Ballot, decision: Decision) -> Change {
        if let Some(prepared) = self.prepared.get_mut(&txn)
            && (!R::joins_later_attempts_only() || ballot >= prepared.promised)
        {
            prepared.promised = ballot;
            prepared.accepted = Some((ballot, decision));
        }
        Change::Joined(txn)
    }

    /// Records the decision at a participant. Returns the decision and the result from the site's store.
    /// Returns `None` if the record has no effect, for example because the decision was already known.
    fn resolve<R: Rules>(
        &mut self,
        txn: TxnId,
        decision: Decision,
        known: bool,
    ) -> Option<(Decision, Bytes)> {
        if let Some(finished) = self.finished.get_mut(&txn) {
            if !R::decision_is_final() {
                finished.decision = decision;
            }
            return None;
        }
        let prepared = self.prepared.remove(&txn);
        let three = prepared.as_ref().is_some_and(|prepared| prepared.protocol.has_three());
        let held = three && !known && decision != Decision::Abort;
        let result = match (decision, prepared) {
            (Decision::Commit { ts, first }, Some(prepared)) => {
                self.high = self.high.max(ts);
                self.resource.commit(txn, ts, &prepared.work.payload, first)
            }
            (Decision::Commit { .. }, None) => return None,
            (Decision::Abort, None) if self.is_stale::<R>(txn) => return None,
            (Decision::Abort, _) => Bytes::new(),
        };
        self.locks.release(txn);
        if held || txn.epoch >= self.floor {
            let reason = Reason::Decided;
            self.finished.insert(txn, Resolution { decision, reason, result: result.clone(), held });
        }
        Some((decision, result))
    }

    fn decide<R: Rules>(&mut self, txn: TxnId, learnt: bool, verdict: CoordinatorDecision) -> Change {
        let decided = self.verdicts.contains_key(&txn) && R::decision_is_final();
        let abort = verdict.decision == Decision::Abort;
        if decided || (abort && !learnt && R::third_round_commits() && self.ready.contains_key(&txn)) {
            return Change::Decided(txn, None);
        }
        let ready = self.ready.remove(&txn).is_some();
        if (abort || !ready) && self.is_stale::<R>(txn) {
            return Change::Stale(txn);
        }
        if !abort {
            self.open.insert(txn);
        }
        self.verdicts.insert(txn, verdict);
        Change::Decided(txn, None)
    }

    fn local<R: Rules>(&mut self, txn: TxnId, work: Work, ts: Timestamp) -> Change {
        if self.verdicts.contains_key(&txn) {
            return Change::Decided(txn, None);
        }
        if self.is_stale::<R>(txn) {
            return Change::Stale(txn);
        }
        if self.resource.is_read_only() {
            let abort = CoordinatorDecision {
                decision: Decision::Abort,
                reason: Reason::ReadOnly,
                participants: Vec::new(),
                answers: Vec::new(),
            };
            return self.decide::<R>(txn, false, abort);
        }
        if !self.locks.conflicts(txn, &locked::<R>(&work)).is_empty() {
            return Change::Clash(txn);
        }
        let evaluation = self.resource.evaluate(&work.payload);
        let decision = Decision::Commit { ts: self.moment::<R>(ts), first: evaluation.holds };
        let Decision::Commit { ts, first } = decision else { return Change::Moved };
        let result = self.resource.commit(txn, ts, &work.payload, first);
        let reason = Reason::Decided;
        self.finished.insert(txn, Resolution { decision, reason, result: result.clone(), held: false });
        let answers = Vec::from([(txn.coordinator, evaluation.answer)]);
        self.verdicts
            .insert(txn, CoordinatorDecision { decision, reason, participants: Vec::new(), answers });
        Change::Decided(txn, Some((decision, result)))
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let all = |holds: bool, broken| if holds { Ok(()) } else { Err(Violation(broken)) };
        all(
            self.locks.holders().eq(self.prepared.keys().copied()),
            "exactly the prepared transactions hold locks",
        )?;
        for (txn, prepared) in &self.prepared {
            let conflicts = self.locks.conflicts(*txn, &prepared.work);
            all(conflicts.is_empty(), "no two prepared transactions conflict")?;
            all(!self.finished.contains_key(txn), "no transaction is both prepared and finished")?;
            all(self.closed < prepared.ts, "the closed timestamp is before all prepared ones")?;
            all(prepared.ts <= self.high, "no timestamp exceeds the greatest")?;
            all(
                prepared.accepted.is_none_or(|(ballot, _)| ballot <= prepared.promised),
                "no attempt is accepted that is later than those joined",
            )?;
        }
        let moments: BTreeSet<Timestamp> = self.prepared.values().map(|prepared| prepared.ts).collect();
        all(moments.len() == self.prepared.len(), "prepare timestamps are distinct")?;
        all(
            !self.ready.keys().any(|txn| self.verdicts.contains_key(txn)),
            "no transaction is both ready and decided",
        )?;
        let commits = |txn| self.verdicts.get(txn).is_some_and(|verdict| verdict.decision != Decision::Abort);
        all(self.open.iter().all(commits), "only commits must be acknowledged")?;
        let old = ..TxnId { epoch: self.floor, ..TxnId::default() };
        let forgotten = self.finished.range(old).all(|(_, finished)| finished.held);
        all(
            forgotten,
            "finished transactions below the floor are forgotten, unless the coordinator may not know them",
        )?;
        all(
            self.verdicts.range(old).all(|(txn, _)| self.open.contains(txn)),
            "nothing told is below the floor",
        )
    }
}
