//! Runs a site of atomic commit on the host of its replica: its records go through the log, its messages over the links.
//!
//! One replica of a site, the *driver*, sends messages and talks to clients: the leader, once it has applied an entry
//! of its own term. A message to another site goes to all its replicas, and those that are not the driver ignore it. A
//! message of a site to itself never leaves the host.

use bytes::Bytes;
use quorate_checker::atomic_commit::Vote;
use quorate_commit::{
    Decision, Effect, Event, Message, Outcome, ReadId, Reason, Record, Refusal, SiteId, Timestamp,
};
use quorate_group::Input;
use quorate_protocol::codec::Reader;
use quorate_protocol::{Consensus, Role};
use quorate_wire::encode_message;

use super::host::Host;
use super::site::{SITES, SiteReplica, decode_record, encode_record};
use crate::base::env::Env;
use crate::base::event::{Begin, Reply, Waiter};
use crate::base::network::PacketState;
use crate::plant::Plant;
use crate::story::trace::log;
use crate::verdict::commit::{decision_of, txn_of};

/// The site as a value that is stepped.
impl<C: Consensus> Host<C> {
    fn step_site(&mut self, event: Event, env: &mut Env) {
        let mut next = Some(event);
        while let Some(event) = next {
            let Some(site) = &mut self.site else { return };
            let applied = match &event {
                Event::Applied(record) => {
                    Some((record.clone(), record.txn().is_some_and(|txn| site.knows(txn))))
                }
                _ => None,
            };
            let mut effects = Vec::new();
            site.core.step(event, &mut effects);
            if !env.plant.is_some_and(Plant::violates_core_invariant)
                && let Err(violation) = site.core.check()
            {
                env.checks.fail("CoreInvariant", format!("site {}: {}", site.group, violation.0));
            }
            if let Some((record, was_known)) = applied {
                self.check_record(&record, was_known, env);
            }
            for effect in effects {
                self.carry_out_for_site(effect, env);
            }
            next = self.site.as_mut().and_then(|site| {
                let message = site.loopback.pop_front()?;
                Some(Event::Receive { from: site.core.own(), message })
            });
        }
    }

    fn carry_out_for_site(&mut self, effect: Effect, env: &mut Env) {
        let Some(site) = &mut self.site else { return };
        match effect {
            Effect::Propose(record) => self.inputs.push_back(Input::Propose(vec![encode_record(&record)])),
            Effect::Send { to, message } if to == site.core.own() => site.loopback.push_back(message),
            Effect::Send { to, message } => self.send_to_site(to, &message, env),
            Effect::Outcome { txn, outcome } => {
                if let Outcome::Committed { .. } = outcome {
                    let durable = site.core.verdict(txn).or(site.core.fate(txn)).map(decision_of);
                    if durable != Some(quorate_checker::atomic_commit::Decision::Commit) {
                        let detail =
                            format!("transaction {txn}: a client is told of a commit that is not durable");
                        env.checks.fail("ToldIsDurable", detail);
                    }
                }
                for waiter in site.transactions.remove(&txn).unwrap_or_default() {
                    env.reply(waiter, Reply::Outcome(outcome.clone()));
                }
            }
            Effect::Resolved { txn, decision, result } => {
                let (group, place) = (site.group, self.place);
                log!(env, "site {group}, node {}: {txn} is resolved, {decision:?}", place + 1);
                let verdict = env.commit_checks.resolved(env.now, group, txn_of(txn), decision_of(decision));
                env.checks.check(verdict);
                if let (Decision::Commit { .. }, Ok(revision)) = (decision, result[..].try_into()) {
                    let revision = u64::from_le_bytes(revision);
                    let verdict = env.commit_checks.executed(group, txn_of(txn), revision);
                    env.checks.check(verdict);
                }
            }
            Effect::Settled { .. } => {}
            Effect::ReadDone { read, answer } => {
                let group = site.group;
                if let Some(waiter) = site.reads.remove(&read) {
                    env.reply(waiter, Reply::Snapshot { site: group, result: answer });
                }
            }
            Effect::ReadRefused { read, .. } => {
                if let Some(waiter) = site.reads.remove(&read) {
                    env.refuse(waiter);
                }
            }
        }
    }

    fn send_to_site(&mut self, to: SiteId, message: &Message, env: &mut Env) {
        let frame = match encode_message(SITES, message) {
            Ok(segments) => Bytes::from(segments.concat()),
            Err(error) => return env.checks.fail("Wire", format!("node {}: {error}", self.id())),
        };
        let group = to.0 as usize;
        let replicas: Vec<usize> =
            (0..env.node_count).filter(|place| env.group_of(*place) == group).collect();
        for place in replicas {
            env.transmit(self.place, place, frame.clone(), PacketState::Intact);
        }
    }

    /// Tells the checks what a record has changed.
    fn check_record(&mut self, record: &Record, was_known: bool, env: &mut Env) {
        let (Some(site), Some(txn)) = (&self.site, record.txn()) else { return };
        let (group, name) = (site.group, txn_of(txn));
        let is_prepared = || site.core.in_doubt().any(|doubt| doubt.txn == txn);
        match record {
            Record::Prepare { .. } if is_prepared() => {
                let verdict = env.commit_checks.voted(env.now, group, name, Vote::Yes);
                env.checks.check(verdict);
            }
            // After a vote or a decision, a refusal is not a vote.
            Record::Refuse { .. } if !was_known && site.core.fate(txn) == Some(Decision::Abort) => {
                let verdict = env.commit_checks.voted(env.now, group, name, Vote::No);
                env.checks.check(verdict);
            }
            Record::Local { .. } if site.core.fate(txn).is_some() => {
                let verdict = env.commit_checks.voted_and_decided(group, name);
                env.checks.check(verdict);
            }
            Record::Decide { reason: Reason::Timeout, decision: Decision::Abort, .. } => {
                env.commit_checks.vote_timed_out();
            }
            _ => {}
        }
        for decision in [site.core.verdict(txn), site.core.fate(txn)].into_iter().flatten() {
            let verdict = env.commit_checks.decided(group, name, decision_of(decision));
            env.checks.check(verdict);
        }
    }
}

/// What the host does for its site.
impl<C: Consensus> Host<C> {
    /// The driver is the leader that has applied everything that its predecessors committed.
    pub fn update_driver(&mut self, env: &mut Env) {
        let Some(site) = &mut self.site else { return };
        let is_current = self.state.meta().applied_ballot.0 == self.replica.status().promised.round;
        let is_driver = self.role == Role::Leader && is_current;
        if is_driver != site.is_driver {
            site.is_driver = is_driver;
            match is_driver {
                true => env.commit_checks.driver_started(env.now, site.group, self.place),
                false => env.commit_checks.driver_stopped(site.group, self.place),
            }
            let change = if is_driver { "becomes the driver" } else { "is no longer the driver" };
            log!(env, "site {}: node {} {change}", site.group, self.place + 1);
            self.step_site(Event::Drive(is_driver), env);
        }
    }

    pub fn tick_site(&mut self, env: &mut Env) {
        let Some(site) = &self.site else { return };
        let now = Timestamp(site.started_us + self.ticks * env.swarm.tick_us);
        self.step_site(Event::Tick { now }, env);
        if self.ticks.is_multiple_of(u64::from(env.swarm.election_ticks)) {
            self.step_site(Event::Floor(env.oldest_epoch()), env);
        }
        self.process_inputs(env);
    }

    /// Handles a message of another site.
    pub fn receive_for_site(&mut self, from: usize, body: Bytes, env: &mut Env) -> Result<(), String> {
        let message: Message = Reader::whole(body).map_err(|malformed| malformed.to_string())?;
        let from = SiteId(env.group_of(from) as u64);
        self.step_site(Event::Receive { from, message }, env);
        self.process_inputs(env);
        Ok(())
    }

    /// The log has refused an entry, which may be a record.
    pub fn record_refused(&mut self, entry: &Bytes, env: &mut Env) {
        if let Some(Ok(record)) = decode_record(entry) {
            self.step_site(Event::Lost(record), env);
        }
    }

    pub fn apply_record(&mut self, record: Record, env: &mut Env) {
        self.step_site(Event::Applied(record), env);
    }

    /// Begins a transaction, or registers another client that asks for its outcome.
    pub fn begin_transaction(&mut self, waiter: Waiter, begin: Begin, env: &mut Env) {
        let Some(site) = &mut self.site else { return };
        let Begin { txn, age, protocol, works } = begin;
        if !site.is_driver {
            return env.reply(waiter, Reply::Outcome(Outcome::Refused(Refusal::NotDriving)));
        }
        site.transactions.entry(txn).or_default().push(waiter);
        self.step_site(Event::Begin { txn, age, protocol, works }, env);
        self.process_inputs(env);
    }

    pub fn read_snapshot(&mut self, waiter: Waiter, at: Timestamp, payload: Bytes, env: &mut Env) {
        let Some(site) = &mut self.site else { return };
        site.last_read += 1;
        let read = ReadId(site.last_read);
        site.reads.insert(read, waiter);
        self.step_site(Event::Read { read, at, payload }, env);
        self.process_inputs(env);
    }
}

/// The state of the site in checkpoints and images.
impl<C: Consensus> Host<C> {
    pub fn encode_site(&self) -> Bytes {
        self.site.as_ref().map_or(Bytes::new(), |site| site.encode())
    }

    /// A digest of the state that all replicas of a group must have in common.
    pub fn digest(&self) -> u64 {
        let site = self.site.as_ref().map_or(0, |site| quorate_checker::digest(&site.encode()));
        self.state.digest() ^ site
    }

    /// Appends the state of the site to an image of the store: first its bytes, then their number.
    pub fn append_site(&self, mut store: Vec<u8>) -> Bytes {
        if self.site.is_some() {
            let site = self.encode_site();
            store.extend_from_slice(&site);
            store.extend_from_slice(&(site.len() as u64).to_le_bytes());
        }
        store.into()
    }

    /// Separates what [`Self::append_site`] has joined: the image of the store, and the state of the site.
    pub fn split_site(&self, chunks: Vec<Bytes>) -> (Vec<Bytes>, Bytes) {
        if self.site.is_none() {
            return (chunks, Bytes::new());
        }
        let whole = Bytes::from(chunks.concat());
        let site = whole.len().checked_sub(8).and_then(|end| {
            let length = u64::from_le_bytes(whole[end..].try_into().ok()?);
            Some(end.checked_sub(length as usize)?..end)
        });
        match site {
            Some(site) => (vec![whole.slice(..site.start)], whole.slice(site)),
            None => (vec![whole], Bytes::new()),
        }
    }

    /// Replaces the site by the one of an installed image.
    pub fn replace_site(&mut self, image: &Bytes, env: &mut Env) {
        if let Some(site) = self.site.take() {
            site.waiters().for_each(|waiter| env.disconnect(waiter));
            if site.is_driver {
                env.commit_checks.driver_stopped(site.group, self.place);
            }
            self.site = Some(Box::new(SiteReplica::new(site.group, image, env)));
        }
    }
}
