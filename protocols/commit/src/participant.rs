//! The participant: locks, votes, and transactions in doubt.
//!
//! A participant goes from `Idle` to `VotedNo` or `Prepared`, and from `Prepared` to `Committed` or
//! `Aborted`. Each vote, even a No, is stored as a durable record, so a vote once sent never changes. If a
//! participant has voted Yes and no decision arrives, it asks the coordinator, and later also the other
//! participants. A participant that is asked before it has voted records a No, and then answers that the
//! transaction is aborted.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::contract::{Effects, backoff, send};
use crate::ids::{SiteId, TxnId};
use crate::message::{Body, Vote};
use crate::record::{Decision, Protocol, Reason, Record};
use crate::rules::Rules;
use crate::step::Step;
use crate::volatile::Doubt;
use crate::work::Resource;

impl<S: Resource, R: Rules> Step<'_, S, R> {
    /// Handles the coordinator's request for a vote.
    pub(crate) fn on_prepare(&mut self, txn: TxnId, record: Record, effects: &mut Effects) {
        if self.state.is_stale::<R>(txn) && self.state.is_unvoted(txn) {
            send(effects, txn.coordinator, txn, Body::Vote(Vote::No(Reason::Stale)));
        } else if !self.state.is_unvoted(txn) {
            self.send_vote(txn, effects);
        } else {
            self.acquire(record, effects);
        }
    }

    /// Sends this site's vote, or the decision if it is known.
    pub(crate) fn send_vote(&self, txn: TxnId, effects: &mut Effects) {
        let body = if let Some(prepared) = self.state.prepared.get(&txn) {
            let (ts, holds, answer) = (prepared.ts, prepared.holds, prepared.answer.clone());
            Body::Vote(Vote::Yes { ts, holds, answer })
        } else if let Some(finished) = self.state.finished.get(&txn) {
            match finished.decision {
                Decision::Abort => Body::Vote(Vote::No(finished.reason)),
                commit => Body::Decision(commit),
            }
        } else {
            return;
        };
        send(effects, txn.coordinator, txn, body);
    }

    /// Once the record of this site's vote is applied, sends the vote. After a Yes, also starts the timer for
    /// the decision.
    pub(crate) fn on_vote_applied(&mut self, txn: TxnId, effects: &mut Effects) {
        if !self.driving {
            return;
        }
        self.leave_queue(txn);
        if let Some(prepared) = self.state.prepared.get(&txn) {
            let at = self.ticks + self.termination_delay(prepared.protocol, &prepared.participants);
            let doubt = Doubt { at, asked: 0, steady: true, attempt: None };
            self.driver.doubts.entry(txn).or_insert(doubt);
        }
        self.send_vote(txn, effects);
    }

    /// Acts on an applied record that ends the transaction at this participant: the decision or, if `refused`
    /// is true, this site's No vote.
    pub(crate) fn on_resolution_applied(&mut self, txn: TxnId, refused: bool, effects: &mut Effects) {
        if !self.driving {
            return;
        }
        self.leave_queue(txn);
        if self.state.prepared.contains_key(&txn) {
            return;
        }
        self.driver.doubts.remove(&txn);
        let Some(finished) = self.state.finished.get(&txn) else {
            // The transaction was resolved just now and forgotten at once, because its epoch is older than
            // any that this site still accepts. The coordinator may still wait for an acknowledgement.
            if self.state.is_stale::<R>(txn) && !refused {
                send(effects, txn.coordinator, txn, Body::Ack { result: Bytes::new() });
            }
            return;
        };
        if refused {
            self.send_vote(txn, effects);
        } else if finished.held {
            send(effects, txn.coordinator, txn, Body::Decision(finished.decision));
        } else if finished.decision != Decision::Abort {
            send(effects, txn.coordinator, txn, Body::Ack { result: finished.result.clone() });
        }
    }

    /// Takes over the transactions in doubt when this replica becomes the driver, which acts for the site.
    pub(crate) fn resume_doubts(&mut self) {
        for (txn, prepared) in &self.state.prepared {
            let at = self.ticks + self.termination_delay(prepared.protocol, &prepared.participants);
            self.driver.doubts.insert(*txn, Doubt { at, asked: 0, steady: false, attempt: None });
        }
    }

    /// Returns how many ticks a prepared participant waits for the decision. After that it asks for the
    /// decision or, in three-phase commit, tries to terminate the transaction.
    ///
    /// In three-phase commit, an early termination could abort a transaction that is still making progress.
    /// To avoid that, a participant waits longer than the coordinator's timeout. Participants with greater
    /// ids wait longer still, so that they do not all start at once.
    pub(crate) fn termination_delay(&self, protocol: Protocol, participants: &[SiteId]) -> u64 {
        let before = participants.iter().filter(|site| **site < self.config.own).count() as u64;
        match protocol {
            Protocol::TwoPhase | Protocol::Parallel => self.config.doubt_ticks,
            Protocol::ThreePhase(_) => {
                self.config.vote_ticks + self.config.doubt_ticks + before * self.config.retry_ticks
            }
        }
    }

    /// Handles `Wait`, the coordinator's reply that it is still deciding. The coordinator is alive, so this
    /// site does not ask the other participants yet. The reply is ignored in three-phase commit.
    pub(crate) fn on_wait(&mut self, from: SiteId, txn: TxnId) {
        let two = self.state.prepared.get(&txn).is_some_and(|prepared| !prepared.protocol.has_three());
        if let Some(doubt) = self.driver.doubts.get_mut(&txn)
            && from == txn.coordinator
            && two
        {
            (doubt.asked, doubt.at) = (0, self.ticks + self.config.doubt_ticks);
        }
    }

    /// Acts on transactions that have been in doubt for too long.
    pub(crate) fn tick_in_doubt(&mut self, effects: &mut Effects) {
        let ticks = self.ticks;
        let due: Vec<TxnId> =
            self.driver.doubts.iter().filter(|(_, doubt)| doubt.at <= ticks).map(|(txn, _)| *txn).collect();
        for txn in due {
            let Some(prepared) = self.state.prepared.get(&txn) else { continue };
            let (protocol, peers) = (prepared.protocol, prepared.participants.clone());
            match protocol {
                Protocol::TwoPhase | Protocol::Parallel if !R::asks_when_in_doubt() => {
                    self.propose(Record::Resolve { txn, decision: Decision::Abort, known: false }, effects);
                }
                Protocol::TwoPhase | Protocol::Parallel => self.ask(txn, &peers, effects),
                Protocol::ThreePhase(termination) => self.terminate(txn, termination, &peers, effects),
            }
        }
    }

    /// Asks the coordinator for the decision. From the second enquiry on, also asks the other participants.
    pub(crate) fn ask(&mut self, txn: TxnId, peers: &[SiteId], effects: &mut Effects) {
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        doubt.asked += 1;
        doubt.at = self.ticks + backoff(self.config.retry_ticks, doubt.asked);
        send(effects, txn.coordinator, txn, Body::Enquiry);
        let others = |site: &&SiteId| **site != self.config.own && **site != txn.coordinator;
        if doubt.asked > 1 {
            peers.iter().filter(others).for_each(|peer| send(effects, *peer, txn, Body::Enquiry));
        }
    }

    /// Sends an `Enquiry` to the coordinator of each `held` commit. This site keeps such a commit only
    /// because the coordinator may not know of it yet. Once the coordinator answers with a decision, the site
    /// can forget the commit.
    pub(crate) fn ask_for_release(&self, effects: &mut Effects) {
        for (txn, _) in self.state.finished.iter().filter(|(_, finished)| finished.held) {
            send(effects, txn.coordinator, *txn, Body::Enquiry);
        }
    }

    pub(crate) fn on_peer_enquiry(&mut self, from: SiteId, txn: TxnId, effects: &mut Effects) {
        if let Some(finished) = self.state.finished.get(&txn) {
            send(effects, from, txn, Body::Decision(finished.decision));
        } else if self.state.is_unvoted(txn) && !self.state.is_stale::<R>(txn) {
            self.fence(from, txn, effects);
        }
    }

    /// Proposes a record of a No vote, so that this site can never vote Yes, and answers `from` once that
    /// record is applied.
    pub(crate) fn fence(&mut self, from: SiteId, txn: TxnId, effects: &mut Effects) {
        self.leave_queue_of_waiting(txn);
        self.propose_for(from, Record::Refuse { txn, reason: Reason::Fenced }, effects);
    }

    /// Handles a decision that another site has sent.
    pub(crate) fn on_decision(
        &mut self,
        from: SiteId,
        txn: TxnId,
        decision: Decision,
        effects: &mut Effects,
    ) {
        if txn.coordinator == self.config.own {
            self.learn_decision(from, txn, decision, effects);
        }
        if self.state.prepared.contains_key(&txn) {
            // If this site is also the coordinator, its recorded decision overrides the message. The message
            // may be wrong: a participant that has forgotten a commit answers a late request with Abort. And
            // while this site's `Ready` record is undecided, `known` must be false even for a message from
            // itself, because the coordinator has not recorded the decision yet.
            let decision = self.state.verdict(txn).unwrap_or(decision);
            let known = from == txn.coordinator && !self.state.ready.contains_key(&txn);
            self.propose(Record::Resolve { txn, decision, known }, effects);
        } else if from == txn.coordinator {
            self.on_repeated_decision(txn, decision, effects);
        }
    }

    /// Handles a decision from the coordinator about a transaction that is not in doubt here.
    fn on_repeated_decision(&mut self, txn: TxnId, decision: Decision, effects: &mut Effects) {
        let known = self.state.finished.get(&txn);
        match (decision, known) {
            (Decision::Commit { .. }, Some(finished)) if finished.decision != Decision::Abort => {
                let (result, held) = (finished.result.clone(), finished.held);
                send(effects, txn.coordinator, txn, Body::Ack { result });
                if held && txn.coordinator != self.config.own {
                    self.propose(Record::Forget { txn }, effects);
                }
            }
            // The coordinator has already finished and forgotten the commit, so it answers Abort by
            // presumption. This site no longer has to keep the commit for the coordinator.
            (Decision::Abort, Some(finished)) if finished.held => {
                self.propose(Record::Forget { txn }, effects)
            }
            (Decision::Commit { .. }, None) if self.state.is_stale::<R>(txn) => {
                send(effects, txn.coordinator, txn, Body::Ack { result: Bytes::new() });
            }
            (Decision::Abort, None) if !self.state.is_stale::<R>(txn) && !self.is_full() => {
                self.leave_queue_of_waiting(txn);
                self.propose(Record::Resolve { txn, decision, known: true }, effects);
            }
            _ if !R::decision_is_final() => {
                self.propose(Record::Resolve { txn, decision, known: true }, effects)
            }
            _ => {}
        }
    }
}
