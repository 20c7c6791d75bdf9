//! Lets a group take part in atomic commit, as a *site* (a coordinator or a participant). The protocols are
//! in `quorate-commit`; this module connects them to the group's log.
//!
//! The group's leader drives the protocol once it has applied an entry of its own round (Raft's term). The
//! protocol's records are proposed as the leader's own commands, which are never forwarded to another leader.
//! Messages to the group's own site are delivered locally. All other effects are returned to the
//! [`Kind`](crate::Kind).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::{
    Config, Driver, Effect, Effects, Event, Paper, Record, Resource, Rules, State, Timestamp,
};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use crate::kind::Context;

/// The first byte of a log entry that holds a record of the atomic commit protocol. No other command of a
/// kind may begin with it.
const RECORD_TAG: u8 = 3;

pub fn encode_record(record: &Record) -> Bytes {
    Writer::whole(&(RECORD_TAG, Writer::whole(record)))
}

/// Decodes the record of the atomic commit protocol in a log entry. Returns `None` if the entry holds another
/// command.
pub fn decode_record(entry: &Bytes) -> Option<Result<Record, Malformed>> {
    (entry.first() == Some(&RECORD_TAG)).then(|| Reader::whole(Reader::whole(entry.slice(1..))?))
}

#[derive(Debug)]
pub struct Commits<R = Paper> {
    driver: Driver<R>,
    /// Records of the commit protocol that end a transaction. No client waits for them, so they are proposed
    /// with the next record, or at the next tick.
    end_records: Vec<Bytes>,
}

impl<R: Rules> Commits<R> {
    pub fn new(config: Config) -> Self {
        Commits { driver: Driver::new(config), end_records: Vec::new() }
    }

    pub fn driver(&self) -> &Driver<R> {
        &self.driver
    }

    pub fn apply<S: Resource, O>(
        &mut self,
        state: &mut State<S>,
        record: Record,
        context: &mut Context<O>,
    ) -> Effects {
        let mut effects = Vec::new();
        self.driver.apply(state, record, &mut effects);
        self.carry_out(state, effects, context)
    }

    /// Passes a message or a request to the driver of the commit protocol, and carries out its effects.
    pub fn step<S: Resource, O>(
        &mut self,
        state: &State<S>,
        event: Event,
        context: &mut Context<O>,
    ) -> Effects {
        let mut effects = Vec::new();
        self.driver.set_clock(Timestamp(context.now.wall_us));
        self.driver.step(state, event, &mut effects);
        self.carry_out(state, effects, context)
    }

    pub fn tick<S: Resource, O>(&mut self, state: &State<S>, context: &mut Context<O>) -> Effects {
        let effects = self.step(state, Event::Tick { now: Timestamp(context.now.wall_us) }, context);
        context.proposals.append(&mut self.end_records);
        effects
    }

    pub fn on_role<S: Resource, O>(&mut self, state: &State<S>, context: &mut Context<O>) -> Effects {
        if context.is_established == self.driver.drives() {
            return Vec::new();
        }
        self.end_records.clear();
        self.step(state, Event::Drive(context.is_established), context)
    }

    /// Tells the commit protocol's driver that the orderer has dropped a record. The driver proposes the
    /// record again a few ticks later.
    pub fn on_dropped<S: Resource>(&mut self, state: &State<S>, proposal: &Bytes) {
        if let Some(Ok(record)) = decode_record(proposal) {
            self.driver.step(state, Event::Lost(record), &mut Vec::new());
        }
    }

    fn carry_out<S: Resource, O>(
        &mut self,
        state: &State<S>,
        effects: Effects,
        context: &mut Context<O>,
    ) -> Effects {
        let Config { own, max_proposed, .. } = *self.driver.config();
        let (mut effects, mut others) = (VecDeque::from(effects), Vec::new());
        while let Some(effect) = effects.pop_front() {
            match effect {
                Effect::Propose(record @ Record::Forget { .. }) => {
                    self.end_records.push(encode_record(&record))
                }
                Effect::Propose(record) => context.proposals.push(encode_record(&record)),
                Effect::Send { to, message } if to == own => {
                    let mut more = Vec::new();
                    self.driver.step(state, Event::Receive { from: own, message }, &mut more);
                    effects.extend(more);
                }
                other => others.push(other),
            }
        }
        // The commit protocol's driver limits how many of its records may be proposed at a time, and the
        // buffered `end_records` count towards that limit. So propose them once they take up a quarter of it.
        if !context.proposals.is_empty() || self.end_records.len() >= max_proposed / 4 {
            context.proposals.append(&mut self.end_records);
        }
        others
    }
}
