//! One step of a site's driver, the replica that acts for the site. The step dispatches an event to the
//! site's roles, such as coordinator and participant.

use core::marker::PhantomData;

use crate::contract::{Config, Effect, Effects, Event};
use crate::ids::{SiteId, Timestamp};
use crate::message::{Body, Message};
use crate::proposals::Proposal;
use crate::record::{Record, Subject};
use crate::retirement::FINAL_FLOOR;
use crate::rules::Rules;
use crate::state::{Change, State};
use crate::volatile::{Reads, Volatile};
use crate::work::Resource;

/// The context for one step of a site's driver (the replica that acts for the site): its volatile state, and
/// read-only access to the durable state.
pub(crate) struct Step<'a, S, R> {
    pub(crate) config: Config,
    pub(crate) state: &'a State<S>,
    pub(crate) driving: bool,
    pub(crate) driver: &'a mut Volatile,
    pub(crate) reads: &'a mut Reads,
    pub(crate) ticks: u64,
    pub(crate) now: Timestamp,
    pub(crate) rules: PhantomData<R>,
}

impl<S: Resource, R: Rules> Step<'_, S, R> {
    pub(crate) fn dispatch(&mut self, event: Event, effects: &mut Effects) {
        match event {
            Event::Tick { .. } => self.tick(effects),
            Event::Receive { from, message } if self.driving => self.receive(from, message, effects),
            Event::Receive { .. } => {}
            Event::Drive(_) => self.restart(effects),
            Event::Begin { txn, age, protocol, works } => self.begin(txn, age, protocol, works, effects),
            Event::Read { read, at, payload } => self.read(read, at, payload, effects),
            Event::Applied(_) => panic!("a record changes the state: give it to `Driver::apply`"),
            Event::Lost(record) => self.driver.proposals.lost(&record, &self.config, self.ticks),
            Event::Floor(epoch) if self.driving && epoch > self.state.floor => {
                self.propose(Record::Floor { epoch }, effects);
            }
            Event::Floor(FINAL_FLOOR) if self.driving => self.ask_for_release(effects),
            Event::Floor(_) => {}
        }
        self.finish(effects);
    }

    fn finish(&mut self, effects: &mut Effects) {
        if core::mem::take(&mut self.driver.locks_changed) {
            self.retry_waiting(effects);
        }
    }

    fn tick(&mut self, effects: &mut Effects) {
        if self.driving {
            self.driver.proposals.again(self.ticks, effects);
            self.tick_coordinator(effects);
            self.resend_decisions(effects);
            self.tick_in_doubt(effects);
            self.tick_closing(effects);
        }
        self.expire_reads(effects);
    }

    fn receive(&mut self, from: SiteId, message: Message, effects: &mut Effects) {
        let txn = message.txn;
        match message.body {
            Body::Prepare { age, protocol, participants, work, ts } => {
                if from == txn.coordinator && participants.contains(&self.config.own) {
                    let record = Record::Prepare { txn, age, protocol, participants, work, ts };
                    self.on_prepare(txn, record, effects);
                }
            }
            Body::Vote(vote) => self.on_vote(from, txn, vote, effects),
            Body::Decision(decision) => self.on_decision(from, txn, decision, effects),
            Body::Ack { result } => self.on_ack(from, txn, result, effects),
            Body::Enquiry if txn.coordinator == self.config.own => self.on_enquiry(from, txn, effects),
            Body::Enquiry => self.on_peer_enquiry(from, txn, effects),
            Body::Wait => self.on_wait(from, txn),
            Body::PreCommit { ballot, decision } => {
                self.on_pre_commit(from, txn, ballot, decision, effects);
            }
            Body::PreAck { ballot } => self.on_pre_ack(from, txn, ballot, effects),
            Body::Query { ballot } => self.on_query(from, txn, ballot, effects),
            Body::State { ballot, accepted, recovered } => {
                self.on_state(from, txn, ballot, accepted, recovered, effects);
            }
        }
    }

    /// Discards the volatile state, and tells waiting clients that their outcome is unknown. If this replica
    /// is now the driver (the replica that acts for the site), it resumes the unfinished transactions that
    /// the durable state records.
    fn restart(&mut self, effects: &mut Effects) {
        let before = core::mem::take(self.driver);
        for (txn, coordinating) in before.coordinating {
            if coordinating.client && !coordinating.told {
                effects.push(Effect::Outcome { txn, outcome: crate::Outcome::Unknown });
            }
        }
        if self.driving {
            self.resume_notifying();
            self.resume_ready();
            self.resume_doubts();
        }
    }

    /// Acts on an applied record. `refused` is true if the record is a No vote. `own` is true unless this
    /// replica has a different proposal pending for the same subject (kind of record and transaction).
    pub(crate) fn on_applied(
        &mut self,
        subject: Subject,
        refused: bool,
        own: bool,
        change: Change,
        effects: &mut Effects,
    ) {
        let open = matches!(change, Change::Decided(txn, _) if !self.state.verdicts.contains_key(&txn));
        // The applied record may have come from another replica, and may have left the transaction undecided.
        // This replica's own proposal is then still needed, so keep it.
        let proposal = if open && !own { None } else { self.driver.proposals.remove(subject) };
        match change {
            Change::Resolved(txn, Some((decision, result))) => {
                effects.push(Effect::Resolved { txn, decision, result });
                self.on_resolution_applied(txn, refused, effects);
            }
            Change::Resolved(txn, None) => self.on_resolution_applied(txn, refused, effects),
            Change::Voted(txn) => self.on_vote_applied(txn, effects),
            Change::Clash(txn) => self.on_lock_conflict(txn, proposal.as_ref(), effects),
            Change::Joined(txn) => self.on_attempt_applied(txn, effects),
            Change::Decided(txn, made) => self.on_decision_applied(txn, made, effects),
            Change::Stale(txn) => self.on_stale_record(txn, effects),
            Change::Forgot(txn) => {
                self.driver.notifying.remove(&txn);
            }
            Change::Moved => {}
        }
        if let Some(proposal) = proposal {
            self.answer_askers(&proposal, effects);
        }
        self.driver.proposals.fill(&self.config, effects);
        self.serve_reads(effects);
        self.finish(effects);
    }

    /// Answers the sites that enquired about a transaction.
    fn answer_askers(&self, proposal: &Proposal, effects: &mut Effects) {
        let Some(txn) = proposal.record.txn() else { return };
        let known = match proposal.record {
            Record::Decide { .. } => self.state.verdicts.get(&txn).map(|verdict| verdict.decision),
            _ => self.state.finished.get(&txn).map(|finished| finished.decision),
        };
        for (to, decision) in proposal.askers.iter().zip(core::iter::repeat(known)) {
            if let Some(decision) = decision {
                self.share_decision(*to, txn, decision, effects);
            }
        }
    }

    /// Proposes a record, unless a record of the same kind for the same transaction is already proposed.
    pub(crate) fn propose(&mut self, record: Record, effects: &mut Effects) {
        self.driver.proposals.add(record, &self.config, effects);
    }

    /// Returns true if a record with this subject (kind of record and transaction) is proposed and not yet
    /// applied.
    pub(crate) fn is_proposing(&self, subject: Subject) -> bool {
        self.driver.proposals.get(subject).is_some()
    }

    /// Proposes a record, and sends the decision to `asker` once the record is applied. Proposes nothing if
    /// too many records are waiting; `asker` will then ask again.
    pub(crate) fn propose_for(&mut self, asker: SiteId, record: Record, effects: &mut Effects) {
        let subject = record.subject();
        if !self.is_full() {
            self.propose(record, effects);
        }
        self.driver.proposals.ask(subject, asker);
    }

    /// Returns true if too many log records are waiting to be applied. Requests from other sites are then
    /// dropped; their senders will repeat them.
    pub(crate) fn is_full(&self) -> bool {
        self.driver.proposals.len() >= 4 * self.config.max_waiting + self.config.max_coordinating
    }
}
