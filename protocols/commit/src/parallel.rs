//! Parallel commit: a form of two-phase commit that answers the client sooner, by the time it takes to
//! replicate one record.
//!
//! Two-phase commit makes two things durable one after the other: the votes, then the decision. Parallel
//! commit instead writes a *staging record* ([`Record::Ready`]), which lists the participants, *while* the
//! votes are collected. Once that record and every participant's Yes vote are durable, the transaction is
//! committed. None of these records can be overwritten, so every observer comes to the same result. The
//! coordinator's *driver*, the replica that acts for it, tells the client at once, and records the decision
//! afterwards. CockroachDB calls this parallel commits. Gray and Lamport's Paxos Commit (2006) saves the same
//! delay, with a consensus instance for each vote.
//!
//! The price is that the coordinator can no longer abort on its own. After a timeout, or when a new driver
//! takes over, the coordinator queries all participants for their votes. A participant that has not voted yet
//! then records a No; only a No aborts the transaction. If a vote is missing and its participant is down, the
//! coordinator must wait, because that participant may have voted Yes.

use crate::contract::{Effects, send};
use crate::ids::{Ballot, Timestamp, TxnId};
use crate::message::Body;
use crate::record::{Decision, Protocol, Record, Subject};
use crate::rules::Rules;
use crate::step::Step;
use crate::volatile::Stage;
use crate::work::Resource;

impl<S: Resource, R: Rules> Step<'_, S, R> {
    /// Proposes the staging record (`Record::Ready`), which lists the participants. Its `decision` is a
    /// placeholder: the real decision follows from the votes.
    pub(crate) fn stage(&mut self, txn: TxnId, effects: &mut Effects) {
        let Some(asked) = self.driver.coordinating.get(&txn) else { return };
        let (protocol, decision) = (asked.protocol, Decision::Commit { ts: Timestamp(0), first: true });
        let participants = asked.works.keys().copied().collect();
        let answers = Default::default();
        self.propose(Record::Ready { txn, protocol, decision, participants, answers }, effects);
    }

    /// Continues a parallel commit once its staging record (`Record::Ready`) is durable. All votes may have
    /// arrived already.
    pub(crate) fn on_staged(&mut self, txn: TxnId, effects: &mut Effects) {
        let decides = self.is_proposing(Subject::decision(txn));
        let Some(asked) = self.driver.coordinating.get_mut(&txn) else { return };
        if asked.protocol != Protocol::Parallel || decides {
            return;
        }
        if asked.stage == Stage::Deciding {
            // The coordinator proposed to abort, but the staging record (`Record::Ready`) was applied first,
            // so the abort had no effect. The votes decide.
            asked.stage = Stage::Asking;
        }
        if asked.votes.len() == asked.works.len() {
            self.all_voted(txn, effects);
        }
    }

    /// Queries the participants whose votes are missing. A participant that has not voted yet then votes No.
    pub(crate) fn ask_for_votes(&mut self, txn: TxnId, effects: &mut Effects) {
        let Some(asked) = self.driver.coordinating.get_mut(&txn) else { return };
        asked.stage = Stage::Asking;
        let ballot = Ballot::default();
        for to in asked.works.keys().filter(|site| !asked.votes.contains_key(site)) {
            send(effects, *to, txn, Body::Query { ballot });
        }
    }
}
