//! The driver: the part of a site that sends messages and proposes records. Unlike the site's state, it is
//! not replicated.
//!
//! Only applying a record changes the durable [`State`]; handling a tick, a message or a request only reads
//! it. A host that shares the state with concurrent readers therefore keeps the driver and the state apart,
//! and takes the write lock only for [`Driver::apply`]. Other hosts use a [`Site`](crate::Site), which holds
//! both.

use core::marker::PhantomData;

use quorate_protocol::Violation;

use crate::contract::{Config, Effects, Event, InDoubt};
use crate::ids::Timestamp;
use crate::record::Record;
use crate::rules::{Paper, Rules};
use crate::state::State;
use crate::step::Step;
use crate::volatile::{Reads, Volatile};
use crate::work::Resource;

#[derive(Clone, Debug)]
pub struct Driver<R = Paper> {
    config: Config,
    driving: bool,
    volatile: Volatile,
    reads: Reads,
    ticks: u64,
    now: Timestamp,
    rules: PhantomData<R>,
}

impl<R: Rules> Driver<R> {
    /// Creates a driver. It sends no messages and proposes no records until it receives [`Event::Drive`].
    pub fn new(config: Config) -> Self {
        let (volatile, reads, now) = Default::default();
        Driver { config, driving: false, volatile, reads, ticks: 0, now, rules: PhantomData }
    }

    /// Handles an event without changing the durable `state`.
    ///
    /// # Panics
    /// Panics if the event is [`Event::Applied`]. Use [`Driver::apply`] for that event.
    pub fn step<S: Resource>(&mut self, state: &State<S>, event: Event, effects: &mut Effects) {
        match event {
            Event::Tick { now } => (self.ticks, self.now) = (self.ticks + 1, now),
            Event::Drive(drive) => self.driving = drive,
            _ => {}
        }
        self.with(state).dispatch(event, effects);
    }

    /// Applies the next record of the log.
    pub fn apply<S: Resource>(&mut self, state: &mut State<S>, record: Record, effects: &mut Effects) {
        let subject = record.subject();
        let refused = matches!(record, Record::Refuse { .. });
        let own = self.volatile.proposals.get(subject).is_none_or(|proposed| *proposed == record);
        let change = state.apply::<R>(record);
        self.with(state).on_applied(subject, refused, own, change, effects);
    }

    fn with<'a, S>(&'a mut self, state: &'a State<S>) -> Step<'a, S, R> {
        let Driver { config, driving, ticks, now, rules, .. } = *self;
        Step { config, state, driving, driver: &mut self.volatile, reads: &mut self.reads, ticks, now, rules }
    }

    /// Updates the clock reading between ticks. Timeouts do not advance.
    pub fn set_clock(&mut self, now: Timestamp) {
        self.now = now;
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    pub fn drives(&self) -> bool {
        self.driving
    }

    /// Returns the number of transactions waiting for locks.
    pub fn waiting(&self) -> usize {
        self.volatile.waiting.len()
    }

    /// Returns true if the driver needs ticks, because a transaction or a proposed record is unfinished
    /// at this site.
    pub fn is_active<S: Resource>(&self, state: &State<S>) -> bool {
        state.has_locks() || state.unfinished() + self.waiting() > 0 || self.volatile.is_active()
    }

    /// Returns the transactions in doubt: those prepared here whose decision is unknown.
    pub fn in_doubt<S>(&self, state: &State<S>) -> impl Iterator<Item = InDoubt> {
        state.prepared.iter().map(|(txn, prepared)| InDoubt {
            txn: *txn,
            protocol: prepared.protocol,
            participants: prepared.participants.clone(),
            ts: prepared.ts,
            accepted: prepared.accepted.map(|(_, decision)| decision),
            asked: self.volatile.doubts.get(txn).map_or(0, |doubt| doubt.asked),
        })
    }

    /// Checks all invariants; for tests and the simulator.
    ///
    /// # Errors
    /// Fails if an invariant does not hold. That is a bug, and the replica must stop.
    pub fn check<S: Resource>(&self, state: &State<S>) -> Result<(), Violation> {
        state.check()?;
        self.volatile.check_waiting::<S, R>(state, &self.config)
    }
}
