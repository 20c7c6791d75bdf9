//! The site: durable state, the driver's volatile state, and the dispatch of events.

use core::marker::PhantomData;

use quorate_protocol::Violation;
use quorate_protocol::codec::{Encode, Malformed, Reader, Writer};

use crate::contract::{Config, Effect, Effects, Event, InDoubt, send};
use crate::driver::{Driver, Reads};
use crate::ids::{SiteId, Timestamp, TxnId};
use crate::message::{Body, Message};
use crate::proposals::Proposal;
use crate::record::{Decision, Record, Subject};
use crate::rules::{Paper, Rules};
use crate::state::{Change, State};
use crate::work::Resource;

/// A replica of a site.
#[derive(Clone, Debug)]
pub struct Site<S, R = Paper> {
    pub(crate) config: Config,
    pub(crate) state: State<S>,
    pub(crate) driving: bool,
    pub(crate) driver: Driver,
    pub(crate) reads: Reads,
    pub(crate) ticks: u64,
    pub(crate) now: Timestamp,
    rules: PhantomData<R>,
}

impl<S: Resource, R: Rules> Site<S, R> {
    /// A new site. It does not drive.
    pub fn new(config: Config, resource: S) -> Self {
        Site::with(config, State::new(resource))
    }

    /// Restore a site from an image of its durable state. It does not drive.
    ///
    /// # Errors
    /// The bytes are not such an image.
    pub fn decode(config: Config, input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Site::with(config, State::decode::<R>(input)?))
    }

    /// Write an image of the durable state: the same at all replicas that have applied the same records.
    pub fn encode(&self, out: &mut Writer) {
        self.state.encode(out);
    }

    pub(crate) fn with(config: Config, state: State<S>) -> Self {
        Site {
            config,
            state,
            driving: false,
            driver: Driver::default(),
            reads: Reads::default(),
            ticks: 0,
            now: Timestamp::default(),
            rules: PhantomData,
        }
    }

    pub fn step(&mut self, event: Event, effects: &mut Effects) {
        match event {
            Event::Tick { now } => self.tick(now, effects),
            Event::Receive { from, message } if self.driving => self.receive(from, message, effects),
            Event::Receive { .. } => {}
            Event::Drive(drive) => self.set_driving(drive, effects),
            Event::Begin { txn, age, protocol, works } => self.begin(txn, age, protocol, works, effects),
            Event::Read { read, at, payload } => self.read(read, at, payload, effects),
            Event::Applied(record) => self.on_applied(record, effects),
            Event::Lost(record) => self.driver.proposals.lost(&record, &self.config, self.ticks),
            Event::Floor(epoch) if self.driving && epoch > self.state.floor => {
                self.propose(Record::Floor { epoch }, effects);
            }
            Event::Floor(_) => {}
        }
        if core::mem::take(&mut self.driver.locks_changed) {
            self.retry_waiting(effects);
        }
    }

    fn tick(&mut self, now: Timestamp, effects: &mut Effects) {
        self.ticks += 1;
        self.now = now;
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

    /// Start driving from the durable state, or stop.
    fn set_driving(&mut self, drive: bool, effects: &mut Effects) {
        let before = core::mem::take(&mut self.driver);
        for (txn, coordinating) in before.coordinating {
            if coordinating.client && !coordinating.told {
                effects.push(Effect::Outcome { txn, outcome: crate::Outcome::Unknown });
            }
        }
        self.driving = drive;
        if drive {
            self.resume_notifying();
            self.resume_ready();
            self.resume_doubts();
        }
    }

    fn on_applied(&mut self, record: Record, effects: &mut Effects) {
        let subject = record.subject();
        let refused = matches!(record, Record::Refuse { .. });
        let own = self.driver.proposals.get(subject).is_none_or(|proposed| *proposed == record);
        let change = self.state.apply::<R>(record);
        let open = matches!(change, Change::Decided(txn, _) if !self.state.verdicts.contains_key(&txn));
        // Another driver's record that decided nothing: our own is still needed.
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
    }

    /// Answer the sites that enquired about a transaction.
    fn answer_askers(&self, proposal: &Proposal, effects: &mut Effects) {
        let Some(txn) = proposal.record.txn() else { return };
        let known = match proposal.record {
            Record::Decide { .. } => self.state.verdicts.get(&txn).map(|verdict| verdict.decision),
            _ => self.state.finished.get(&txn).map(|finished| finished.decision),
        };
        for (to, decision) in proposal.askers.iter().zip(core::iter::repeat(known)) {
            if let Some(decision) = decision {
                send(effects, *to, txn, Body::Decision(decision));
            }
        }
    }

    /// Propose a record, unless one with the same subject is already proposed.
    pub(crate) fn propose(&mut self, record: Record, effects: &mut Effects) {
        self.driver.proposals.add(record, &self.config, effects);
    }

    /// Returns true if a record with this subject is proposed.
    pub(crate) fn is_proposing(&self, subject: Subject) -> bool {
        self.driver.proposals.get(subject).is_some()
    }

    /// Propose a record, and send the decision to `asker` afterwards.
    pub(crate) fn propose_for(&mut self, asker: SiteId, record: Record, effects: &mut Effects) {
        let subject = record.subject();
        if !self.is_full() {
            self.propose(record, effects);
        }
        self.driver.proposals.ask(subject, asker);
    }

    /// Returns true if too many records are waiting. Requests from other sites are then dropped; they will be repeated.
    pub(crate) fn is_full(&self) -> bool {
        self.driver.proposals.len() >= 4 * self.config.max_waiting + self.config.max_coordinating
    }

    pub fn drives(&self) -> bool {
        self.driving
    }

    pub fn own(&self) -> SiteId {
        self.config.own
    }

    pub fn resource(&self) -> &S {
        &self.state.resource
    }

    /// The closed timestamp: no further transaction commits at or before it.
    pub fn closed(&self) -> Timestamp {
        self.state.closed
    }

    /// Transactions of earlier epochs are refused.
    pub fn floor(&self) -> u64 {
        self.state.floor
    }

    /// This site's decisions as coordinator, as long as they are remembered.
    pub fn verdicts(&self) -> impl Iterator<Item = (TxnId, Decision)> {
        self.state.verdicts.iter().map(|(txn, verdict)| (*txn, verdict.decision))
    }

    /// This site's decisions as participant, including its No votes, as long as they are remembered.
    pub fn fates(&self) -> impl Iterator<Item = (TxnId, Decision)> {
        self.state.finished.iter().map(|(txn, finished)| (*txn, finished.decision))
    }

    pub fn verdict(&self, txn: TxnId) -> Option<Decision> {
        self.state.verdicts.get(&txn).map(|verdict| verdict.decision)
    }

    pub fn fate(&self, txn: TxnId) -> Option<Decision> {
        self.state.finished.get(&txn).map(|finished| finished.decision)
    }

    /// Transactions in doubt: prepared here, with an unknown decision. For administrators.
    pub fn in_doubt(&self) -> impl Iterator<Item = InDoubt> {
        self.state.prepared.iter().map(|(txn, prepared)| InDoubt {
            txn: *txn,
            protocol: prepared.protocol,
            participants: prepared.participants.clone(),
            ts: prepared.ts,
            accepted: prepared.accepted.map(|(_, decision)| decision),
            asked: self.driver.doubts.get(txn).map_or(0, |doubt| doubt.asked),
        })
    }

    /// The number of committed transactions that not all participants have acknowledged, and of those that are ready
    /// and not decided.
    pub fn unfinished(&self) -> usize {
        self.state.open.len() + self.state.ready.len()
    }

    /// The number of transactions waiting for locks, on the driver.
    pub fn waiting(&self) -> usize {
        self.driver.waiting.len()
    }

    /// Check all invariants; for tests and the simulator.
    ///
    /// # Errors
    /// A broken invariant: a bug, fatal for the replica.
    pub fn check(&self) -> Result<(), Violation> {
        self.state.check()?;
        self.check_waiting()
    }
}

impl<S: Resource, R: Rules> Encode for Site<S, R> {
    fn encode(&self, out: &mut Writer) {
        self.state.encode(out);
    }
}
