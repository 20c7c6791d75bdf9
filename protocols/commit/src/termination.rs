//! Three-phase commit: how participants terminate a transaction without the coordinator. A participant is
//! *uncertain* if it has voted Yes but has not pre-committed.
//!
//! | [`Termination`] | an uncertain participant | a pre-committed one | assumption |
//! |---|---|---|---|
//! | `Classical` | aborts | commits | no message is lost, and silence means failure |
//! | `Skeen` | queries all; decides by the states reported in time | the same | silence means failure |
//! | `Quorum` | queries all; continues only with a majority | the same | a majority can communicate |
//!
//! The first two are correct only under their assumptions, and exist to show how they fail without them.
//!
//! `Quorum` is Keidar and Dolev's E3PC. In an *attempt*, one participant tries to reach a decision under a
//! ballot of its own. Attempts are safe for the same reasons as in Paxos:
//!
//! * Once a participant has joined an attempt, it joins no earlier one.
//! * If the answers show that earlier attempts have accepted decisions, an attempt adopts the latest of them.
//! * Any two majorities have a member in common.
//!
//! The coordinator's own attempt is the earliest, and always proposes to commit. If a participant is queried
//! before it has voted, it votes No, so that no commit is possible.
//!
//! In Skeen's protocol, each participant reports whether it has been down since it voted. If it has, its
//! state counts only if all participants have answered (Bernstein, Hadzilacos and Goodman, §7.5, recovery and
//! total failure).

use alloc::collections::{BTreeMap, BTreeSet};

use crate::contract::{Effects, backoff, send};
use crate::ids::{Ballot, SiteId, TxnId};
use crate::message::Body;
use crate::record::{Decision, Protocol, Record, Termination};
use crate::rules::Rules;
use crate::step::Step;
use crate::volatile::{Attempt, Told};
use crate::work::Resource;

impl<S: Resource, R: Rules> Step<'_, S, R> {
    /// Runs the termination protocol, which seeks a decision without the coordinator, for a transaction that
    /// has been in doubt for too long.
    pub(crate) fn terminate(
        &mut self,
        txn: TxnId,
        termination: Termination,
        peers: &[SiteId],
        effects: &mut Effects,
    ) {
        let Some(doubt) = self.driver.doubts.get(&txn) else { return };
        let accepted = self.state.prepared.get(&txn).and_then(|prepared| prepared.accepted);
        match termination {
            Termination::Classical if doubt.steady => {
                let decision = accepted.map_or(Decision::Abort, |(_, decision)| decision);
                self.propose(Record::Resolve { txn, decision, known: false }, effects);
            }
            Termination::Classical => self.ask(txn, peers, effects),
            Termination::Skeen if doubt.attempt.as_ref().is_some_and(|attempt| attempt.goal.is_none()) => {
                self.decide_by_answers(txn, peers, effects);
            }
            Termination::Skeen if doubt.attempt.is_some() => self.conclude(txn, peers, effects),
            _ => self.attempt(txn, peers, effects),
        }
    }

    /// Starts an attempt to decide the transaction, under a ballot greater than any that this site has seen.
    fn attempt(&mut self, txn: TxnId, peers: &[SiteId], effects: &mut Effects) {
        let Some(prepared) = self.state.prepared.get(&txn) else { return };
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        let before = doubt.attempt.as_ref().map_or(prepared.promised, |attempt| attempt.ballot);
        let ballot = before.max(prepared.promised).next(self.config.own);
        doubt.asked += 1;
        // Sites with greater ids wait longer, so that they do not all keep trying at the same time.
        let rank = peers.iter().filter(|site| **site < self.config.own).count() as u64;
        let spread = rank * self.config.retry_ticks / 2;
        doubt.at = self.ticks + backoff(self.config.retry_ticks, doubt.asked) + spread;
        let mut told = BTreeMap::new();
        if prepared.protocol == Protocol::ThreePhase(Termination::Skeen) {
            told.insert(self.config.own, (prepared.accepted, !doubt.steady));
        }
        doubt.attempt = Some(Attempt { ballot, told, goal: None, acks: BTreeSet::new() });
        peers.iter().for_each(|to| send(effects, *to, txn, Body::Query { ballot }));
        // Also ask the coordinator: it may know the decision, or abort a transaction that it does not know.
        send(effects, txn.coordinator, txn, Body::Enquiry);
    }

    /// Handles `Query`. With this message, another site asks this site to join its attempt to decide the
    /// transaction.
    pub(crate) fn on_query(&mut self, from: SiteId, txn: TxnId, ballot: Ballot, effects: &mut Effects) {
        if let Some(finished) = self.state.finished.get(&txn) {
            return self.share_decision(from, txn, finished.decision, effects);
        }
        let Some(prepared) = self.state.prepared.get(&txn) else {
            if !self.state.is_stale::<R>(txn) {
                self.fence(from, txn, effects);
            } else if ballot.round == 0 && from == txn.coordinator {
                // The transaction's epoch is older than any that this site accepts, so the site either never
                // voted or has forgotten the transaction. The coordinator is still asking for votes, so it
                // has not decided, and this site cannot have committed. Any forgotten decision was thus an
                // abort. So Abort is the answer in both cases.
                send(effects, from, txn, Body::Decision(Decision::Abort));
            }
            return;
        };
        if prepared.protocol == Protocol::Parallel && from == txn.coordinator {
            return self.send_vote(txn, effects);
        }
        if ballot.site != from || ballot.round == 0 {
            return;
        }
        // If another site has begun a later attempt, postpone this site's attempt, so that the other site can
        // finish.
        let wait = self.ticks + 2 * self.config.retry_ticks;
        if from != self.config.own
            && ballot > prepared.promised
            && let Some(doubt) = self.driver.doubts.get_mut(&txn)
        {
            doubt.at = doubt.at.max(wait);
        }
        match prepared.protocol {
            Protocol::ThreePhase(Termination::Quorum) => {
                if prepared.promised == ballot {
                    self.tell_state(txn, ballot, effects);
                } else if ballot > prepared.promised || !R::joins_later_attempts_only() {
                    self.propose(Record::Promise { txn, ballot }, effects);
                }
            }
            Protocol::ThreePhase(_) => self.tell_state(txn, ballot, effects),
            Protocol::TwoPhase | Protocol::Parallel => {}
        }
    }

    fn tell_state(&self, txn: TxnId, ballot: Ballot, effects: &mut Effects) {
        let Some(prepared) = self.state.prepared.get(&txn) else { return };
        let recovered = self.driver.doubts.get(&txn).is_none_or(|doubt| !doubt.steady);
        let accepted = prepared.accepted;
        send(effects, ballot.site, txn, Body::State { ballot, accepted, recovered });
    }

    /// Answers the site that leads an attempt to decide the transaction. Called once this site's `Promise` or
    /// `Accept` record is applied.
    pub(crate) fn on_attempt_applied(&mut self, txn: TxnId, effects: &mut Effects) {
        let Some(prepared) = self.state.prepared.get(&txn) else { return };
        if !self.driving {
            return;
        }
        let ballot = prepared.promised;
        if prepared.accepted.is_some_and(|(accepted, _)| accepted == ballot) {
            let to = if ballot.round == 0 { txn.coordinator } else { ballot.site };
            send(effects, to, txn, Body::PreAck { ballot });
        } else if ballot.round > 0 {
            self.tell_state(txn, ballot, effects);
        }
    }

    /// Handles a request to pre-commit or pre-abort. It comes from the site that leads an attempt to decide
    /// the transaction.
    pub(crate) fn on_pre_commit(
        &mut self,
        from: SiteId,
        txn: TxnId,
        ballot: Ballot,
        decision: Decision,
        effects: &mut Effects,
    ) {
        if let Some(finished) = self.state.finished.get(&txn) {
            return self.share_decision(from, txn, finished.decision, effects);
        }
        let Some(prepared) = self.state.prepared.get(&txn) else {
            // A pre-commit implies that this site voted Yes, so it must have forgotten the transaction since.
            // A commit is never forgotten before the coordinator knows of it, and a coordinator that still
            // sends pre-commits does not know the decision. So the forgotten decision was an abort.
            if self.state.is_stale::<R>(txn) && from == txn.coordinator {
                send(effects, from, txn, Body::Decision(Decision::Abort));
            }
            return;
        };
        let leads = if ballot.round == 0 { from == txn.coordinator } else { from == ballot.site };
        if !leads || !prepared.protocol.has_three() {
            return;
        }
        if prepared.accepted == Some((ballot, decision)) {
            send(effects, from, txn, Body::PreAck { ballot });
        } else if ballot >= prepared.promised || !R::joins_later_attempts_only() {
            // Postpone this site's own attempt only if the request is new. A sender that repeats its request
            // may not be receiving the answers, and must not delay this site's attempt for ever.
            let wait = self.ticks + self.termination_delay(prepared.protocol, &prepared.participants);
            if let Some(doubt) = self.driver.doubts.get_mut(&txn)
                && from != self.config.own
            {
                doubt.at = doubt.at.max(wait);
            }
            self.propose(Record::Accept { txn, ballot, decision }, effects);
        }
    }

    /// Handles a participant's report of its state, at the site that leads an attempt to decide the
    /// transaction.
    pub(crate) fn on_state(
        &mut self,
        from: SiteId,
        txn: TxnId,
        ballot: Ballot,
        accepted: Option<(Ballot, Decision)>,
        recovered: bool,
        effects: &mut Effects,
    ) {
        let Some(prepared) = self.state.prepared.get(&txn) else { return };
        let (peers, protocol) = (prepared.participants.clone(), prepared.protocol);
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        let Some(attempt) = doubt.attempt.as_mut().filter(|attempt| attempt.ballot == ballot) else { return };
        if attempt.goal.is_some() || !peers.contains(&from) {
            return;
        }
        attempt.told.insert(from, (accepted, recovered));
        let (have, all) = (attempt.told.len(), peers.len());
        match protocol {
            Protocol::ThreePhase(Termination::Quorum) if have > all / 2 => {
                let latest = attempt.told.values().filter_map(|(accepted, _)| *accepted);
                let latest = latest.max_by_key(|(ballot, _)| *ballot).map(|(_, decision)| decision);
                let goal = latest.filter(|_| R::takes_up_latest_attempt()).unwrap_or(Decision::Abort);
                attempt.goal = Some(goal);
                let body = Body::PreCommit { ballot, decision: goal };
                peers.iter().for_each(|to| send(effects, *to, txn, body.clone()));
            }
            Protocol::ThreePhase(Termination::Skeen) if have == all => {
                self.decide_by_answers(txn, &peers, effects);
            }
            _ => {}
        }
    }

    /// Applies Skeen's rule to the reported states: if any participant has pre-committed, sends `PreCommit`
    /// to all and commits afterwards; if all are uncertain, aborts.
    fn decide_by_answers(&mut self, txn: TxnId, peers: &[SiteId], effects: &mut Effects) {
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        let steady = doubt.steady;
        let Some(attempt) = doubt.attempt.as_mut() else { return };
        let all = attempt.told.len() == peers.len();
        if !steady && !all {
            return self.attempt(txn, peers, effects);
        }
        let counts = |(_, recovered): &&Told| all || !recovered;
        let committing = attempt.told.values().filter(counts).find_map(|(accepted, _)| *accepted);
        let goal = committing.map_or(Decision::Abort, |(_, decision)| decision);
        attempt.goal = Some(goal);
        let ballot = attempt.ballot;
        doubt.at = self.ticks + self.config.retry_ticks;
        if goal == Decision::Abort {
            return self.conclude(txn, peers, effects);
        }
        let body = Body::PreCommit { ballot, decision: goal };
        peers.iter().for_each(|to| send(effects, *to, txn, body.clone()));
    }

    /// Ends this site's attempt to decide the transaction: sends its `goal` as the decision to all
    /// participants and the coordinator.
    fn conclude(&mut self, txn: TxnId, peers: &[SiteId], effects: &mut Effects) {
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        let Some(goal) = doubt.attempt.as_ref().and_then(|attempt| attempt.goal) else { return };
        doubt.at = self.ticks + self.config.doubt_ticks;
        let coordinator = Some(txn.coordinator).filter(|site| !peers.contains(site));
        for to in peers.iter().copied().chain(coordinator) {
            self.share_decision(to, txn, goal, effects);
        }
    }

    /// Sends a decision that this site knows as a participant. If this site is also the coordinator, it
    /// withholds a commit from other sites until its `Decide` record is applied. A receiver takes the
    /// coordinator's message as proof of that record, and may then forget the transaction.
    pub(crate) fn share_decision(&self, to: SiteId, txn: TxnId, decision: Decision, effects: &mut Effects) {
        if decision == Decision::Abort || to == self.config.own || !self.state.ready.contains_key(&txn) {
            send(effects, to, txn, Body::Decision(decision));
        }
    }

    pub(crate) fn on_pre_ack(&mut self, from: SiteId, txn: TxnId, ballot: Ballot, effects: &mut Effects) {
        if ballot.round == 0 {
            if txn.coordinator == self.config.own {
                self.on_coordinator_pre_ack(from, txn, effects);
            }
            return;
        }
        let Some(prepared) = self.state.prepared.get(&txn) else { return };
        let (peers, protocol) = (prepared.participants.clone(), prepared.protocol);
        let Some(doubt) = self.driver.doubts.get_mut(&txn) else { return };
        let Some(attempt) = doubt.attempt.as_mut().filter(|attempt| attempt.ballot == ballot) else { return };
        if attempt.goal.is_none() || !peers.contains(&from) {
            return;
        }
        attempt.acks.insert(from);
        let (have, all) = (attempt.acks.len(), peers.len());
        let quorum = protocol == Protocol::ThreePhase(Termination::Quorum);
        if have == all || (quorum && have > all / 2) {
            self.conclude(txn, &peers, effects);
        }
    }
}
