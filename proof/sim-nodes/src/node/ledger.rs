//! A replica of a site in the simulations of atomic commit. It serves clients, and reports votes and
//! decisions to the simulator's checkers.
//!
//! A message to another site goes to all replicas of that site. Only the site's leader, called its *driver*,
//! acts on the message.

pub mod data;
pub mod kind;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checker::atomic_commit::Vote;
use quorate_commit::{
    Decision, Driver, Effect, Event, Message, Outcome, ReadId, Reason, Record, SiteId, TxnId,
};
use quorate_group::commits::{Commits, decode_record};
use quorate_group::machine::{Content, Input, Output};
use quorate_group::{Context, Replicated};
use quorate_keyspace::Proposal;
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::Entry;

use super::config::site_config;
use super::ids::SITES;
use super::process::frame;
use super::service::{Cx, Outputs, Running, Service, Work, pass_on};
use crate::base::env::Env;
use crate::base::event::{Begin, NodeEvent, Reply, Request, Waiter};
use crate::base::network::PacketState;
use crate::plant::{CommitRules, Plant};
use crate::story::trace::log;
use crate::verdict::commit::{decision_of, txn_of};
use data::Data;
use kind::Ledger;

pub struct LedgerService {
    pub site: usize,
    running: Running<Ledger>,
    /// Whether this replica is the site's driver (the leader that runs the commit protocol), as last reported
    /// to the checks.
    is_driver: bool,
    transactions: BTreeMap<TxnId, Vec<Waiter>>,
    reads: BTreeMap<ReadId, Waiter>,
}

impl Service for LedgerService {
    fn store(&self) -> &State<MemoryStorage> {
        self.running.state.store()
    }

    fn saved(&mut self) -> &State<MemoryStorage> {
        self.running.saved()
    }

    fn is_active(&self) -> bool {
        let site = &self.running.state.site;
        site.has_locks() || self.is_driver && site.unfinished() + self.driver().waiting() > 0
    }

    fn work(&mut self, work: Work, cx: &mut Cx<'_>) {
        match work {
            Work::Tick => {
                self.step(Input::Tick, cx);
                if cx.process.ticks.is_multiple_of(cx.env.swarm.election_ticks.into()) {
                    self.step(Input::Kind(Event::Floor(cx.env.oldest_epoch())), cx);
                }
            }
            Work::Apply(entry) => self.apply(entry, cx),
            Work::Role { role, round, .. } => self.step(Input::Role { role, round }, cx),
            Work::Dropped(proposals) => self.step(Input::Dropped(proposals), cx),
            Work::Restore(storage) => {
                let outputs = self.running.restore(storage, cx);
                self.carry_out(outputs, cx);
            }
            Work::Event(NodeEvent::Request { client, number, request }) => {
                self.request(Waiter { client, number }, request, cx)
            }
            Work::End => {
                if self.is_driver {
                    cx.env.commit_checks.driver_crashed(self.site, cx.process.place);
                }
                self.transactions
                    .values()
                    .flatten()
                    .chain(self.reads.values())
                    .for_each(|waiter| cx.env.disconnect(*waiter));
            }
            Work::Applied | Work::ReadsConfirmed(..) | Work::ReadFailed(_) | Work::Event(_) => {}
        }
    }
}

impl LedgerService {
    pub fn new(cx: &Cx<'_>) -> Self {
        let site = cx.env.group_of(cx.process.place);
        let running = Running::new(Ledger(Commits::new(site_config(site, cx.env))));
        LedgerService {
            site,
            running,
            is_driver: false,
            transactions: BTreeMap::new(),
            reads: BTreeMap::new(),
        }
    }

    pub fn driver(&self) -> &Driver<CommitRules> {
        self.running.machine.kind.0.driver()
    }

    pub fn data(&self) -> &Data {
        self.running.state.site.resource()
    }

    pub fn in_doubt(&self) -> Vec<TxnId> {
        self.driver().in_doubt(&self.running.state.site).map(|doubt| doubt.txn).collect()
    }

    pub fn receive(&mut self, from: usize, message: Message, cx: &mut Cx<'_>) {
        self.step(Input::Kind(Event::Receive { from: SiteId(cx.env.group_of(from) as u64), message }), cx);
    }

    fn request(&mut self, waiter: Waiter, request: Request, cx: &mut Cx<'_>) {
        let event = match request {
            Request::Begin(begin) => {
                let Begin { txn, age, protocol, works } = *begin;
                self.transactions.entry(txn).or_default().push(waiter);
                Event::Begin { txn, age, protocol, works }
            }
            Request::SnapshotRead { at, payload } => {
                let read = ReadId(cx.process.next_number());
                self.reads.insert(read, waiter);
                Event::Read { read, at, payload }
            }
            _ => return cx.env.refuse(waiter),
        };
        self.step(Input::Kind(event), cx);
    }

    fn step(&mut self, input: Input<Event>, cx: &mut Cx<'_>) {
        let outputs = self.running.step(input, cx);
        self.carry_out(outputs, cx);
    }

    fn apply(&mut self, entry: Entry, cx: &mut Cx<'_>) {
        let Some(entry) = self.running.decode(entry, cx) else { return };
        cx.env.checks.applied(cx.id(), entry.id.index.0);
        let knows = |txn| self.running.state.site.fate(txn).is_some() || self.in_doubt().contains(&txn);
        let record = match &entry.content {
            Content::Command(Proposal::Record(record)) => {
                Some((record.clone(), record.txn().is_some_and(knows)))
            }
            _ => None,
        };
        let outputs = self.running.apply(entry, cx);
        if let Some((record, was_known)) = record {
            self.check_record(&record, was_known, cx.env);
        }
        self.carry_out(outputs, cx);
    }

    fn carry_out(&mut self, outputs: Outputs<Ledger>, cx: &mut Cx<'_>) {
        self.check_driver(cx.process.place, cx.env);
        for output in outputs {
            match output {
                Output::Kind(effects) => {
                    effects.into_iter().for_each(|effect| self.on_effect(effect, cx.process.place, cx.env))
                }
                Output::LeaderCommands { round, commands } if cx.env.plant == Some(Plant::YesForgotten) => {
                    commands.into_iter().for_each(|command| self.propose_unless_yes(round, command, cx));
                }
                output => pass_on(output, cx),
            }
        }
    }

    /// Implements [`Plant::YesForgotten`]: applies a prepare record (the vote Yes) at once, without writing
    /// it to the log. Any other command is proposed as usual.
    fn propose_unless_yes(&mut self, round: u64, command: Bytes, cx: &mut Cx<'_>) {
        let Some(Ok(record @ Record::Prepare { .. })) = decode_record(&command) else {
            return pass_on::<Effect>(Output::LeaderCommands { round, commands: vec![command] }, cx);
        };
        let (now, (proposals, outputs)) = (cx.process.now(), Default::default());
        let mut context = Context { now, is_leader: true, is_established: true, proposals, outputs };
        self.running.machine.kind.apply_record(&mut self.running.state, record, &mut context);
        self.carry_out(
            vec![
                Output::Kind(context.outputs),
                Output::LeaderCommands { round, commands: context.proposals },
            ],
            cx,
        );
    }

    fn on_effect(&mut self, effect: Effect, place: usize, env: &mut Env) {
        let (site, group) = (&self.running.state.site, self.site);
        match effect {
            Effect::Send { to, message } => {
                let frame = frame(SITES, &message);
                let replicas: Vec<usize> =
                    (0..env.node_count).filter(|node| env.group_of(*node) as u64 == to.0).collect();
                replicas
                    .into_iter()
                    .for_each(|to| env.transmit(place, to, frame.clone(), PacketState::Intact));
            }
            Effect::Outcome { txn, outcome } => {
                if let Outcome::Committed { .. } = outcome {
                    let durable = site.verdict(txn).or(site.fate(txn)).map(decision_of);
                    if durable != Some(quorate_checker::atomic_commit::Decision::Commit) {
                        let detail =
                            format!("transaction {txn}: a client is told of a commit that is not durable");
                        env.checks.fail("ToldIsDurable", detail);
                    }
                }
                for waiter in self.transactions.remove(&txn).unwrap_or_default() {
                    env.reply(waiter, Reply::Outcome(outcome.clone()));
                }
            }
            Effect::Resolved { txn, decision, result } => {
                log!(env, "site {group}, node {}: {txn} is resolved, {decision:?}", place + 1);
                let verdict = env.commit_checks.resolved(env.now, group, txn_of(txn), decision_of(decision));
                env.checks.check(verdict);
                if let (Decision::Commit { .. }, Ok(revision)) = (decision, result[..].try_into()) {
                    let revision = u64::from_le_bytes(revision);
                    let verdict = env.commit_checks.executed(group, txn_of(txn), revision);
                    env.checks.check(verdict);
                }
            }
            Effect::Propose(_) | Effect::Settled { .. } => {}
            Effect::ReadDone { read, answer } => {
                if let Some(waiter) = self.reads.remove(&read) {
                    env.reply(waiter, Reply::Snapshot { site: group, result: answer });
                }
            }
            Effect::ReadRefused { read, .. } => {
                if let Some(waiter) = self.reads.remove(&read) {
                    env.refuse(waiter);
                }
            }
        }
    }

    /// Checks the invariants of the site's state and of its [`Driver`]. If this replica has become or ceased
    /// to be the site's driver (its leader), also reports that to `env.checks`.
    fn check_driver(&mut self, place: usize, env: &mut Env) {
        if !env.plant.is_some_and(Plant::violates_core_invariant)
            && let Err(violation) = self.driver().check(&self.running.state.site)
        {
            env.checks.fail("CoreInvariant", format!("site {}: {}", self.site, violation.0));
        }
        if self.is_driver != self.driver().drives() {
            self.is_driver = !self.is_driver;
            match self.is_driver {
                true => env.commit_checks.driver_started(env.now, self.site, place),
                false => env.commit_checks.driver_stopped(self.site, place),
            }
            let change = if self.is_driver { "becomes the driver" } else { "is no longer the driver" };
            log!(env, "site {}: node {} {change}", self.site, place + 1);
        }
    }

    /// Reports to `env.checks` the vote and the decisions that result from applying `record`. `was_known` is
    /// true if the site had voted on or decided the transaction before.
    fn check_record(&self, record: &Record, was_known: bool, env: &mut Env) {
        let Some(txn) = record.txn() else { return };
        let (site, group, name) = (&self.running.state.site, self.site, txn_of(txn));
        let is_prepared = || self.in_doubt().contains(&txn);
        match record {
            Record::Prepare { .. } if is_prepared() => {
                let verdict = env.commit_checks.voted(env.now, group, name, Vote::Yes);
                env.checks.check(verdict);
            }
            // A `Refuse` record counts as a No vote only if the site had neither voted nor decided before.
            Record::Refuse { .. } if !was_known && site.fate(txn) == Some(Decision::Abort) => {
                let verdict = env.commit_checks.voted(env.now, group, name, Vote::No);
                env.checks.check(verdict);
            }
            Record::Local { .. } if site.fate(txn).is_some() => {
                let verdict = env.commit_checks.voted_and_decided(group, name);
                env.checks.check(verdict);
            }
            Record::Decide { reason: Reason::Timeout, decision: Decision::Abort, .. } => {
                env.commit_checks.vote_timed_out();
            }
            _ => {}
        }
        for decision in [site.verdict(txn), site.fate(txn)].into_iter().flatten() {
            let verdict = env.commit_checks.decided(group, name, decision_of(decision));
            env.checks.check(verdict);
        }
    }
}
