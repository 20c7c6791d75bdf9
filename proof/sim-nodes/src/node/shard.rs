//! A replica of a shard or of the catalog. It serves the requests that the member's service for topics sends.

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::Replicated;
use quorate_group::machine::{Content, Input, Output};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::{Entry, ReadId};
use quorate_streams::group::GroupRequest;
use quorate_streams::{self as streams, Command, Error, Proposal, Query, Response, ShardKind};

use super::process::Mail;
use super::service::{Cx, Outputs, Running, Service, Work, pass_on};
use crate::base::notice::{Notice, ShardNotice};
use crate::plant;

type Kind = ShardKind<MemoryStorage>;

/// A request to a member's own replica of a shard or of the catalog.
pub enum ShardRequest {
    Query { query: Query, is_linearizable: bool },
    Execute { command: Command, time_ms: u64 },
    Coordinate(GroupRequest),
}

pub struct ShardService {
    running: Running<Kind>,
    /// The numbers of the requests that wait for their command to be applied, or for an answer from the
    /// coordinator of consumer groups.
    undecided: BTreeSet<u64>,
    /// The queries that wait for their linearizable read to be confirmed, by request number.
    queries: BTreeMap<u64, Query>,
}

impl ShardService {
    pub fn new(cx: &Cx<'_>) -> Self {
        let running = Running::new(Kind::new(cx.group));
        ShardService { running, undecided: BTreeSet::new(), queries: BTreeMap::new() }
    }
}

fn notify(cx: &mut Cx<'_>, notice: ShardNotice) {
    cx.env.notify(cx.process.place, || Notice::Shard { group: cx.group, notice: Box::new(notice) });
}

impl Service for ShardService {
    fn store(&self) -> &State<MemoryStorage> {
        self.running.state.store()
    }

    fn saved(&mut self) -> &State<MemoryStorage> {
        self.running.saved()
    }

    fn is_active(&self) -> bool {
        self.running.machine.is_active(&self.running.state)
    }

    fn work(&mut self, work: Work, cx: &mut Cx<'_>) {
        match work {
            Work::Apply(entry) => self.apply(entry, cx),
            Work::Applied => notify(cx, ShardNotice::State(self.store().storage().clone())),
            Work::Role { role, round, leader } => {
                notify(cx, ShardNotice::Leader(leader.map(|leader| leader.0)));
                self.step(Input::Role { role, round }, cx);
            }
            Work::ReadsConfirmed(ids, index) => self.step(Input::ReadsConfirmed { ids, index }, cx),
            Work::ReadFailed(id) => self.end_read(id.0, false, cx),
            Work::Dropped(proposals) => {
                let decoded = proposals.iter().cloned().flat_map(Reader::whole::<Proposal>);
                // Skip the commands of the consumer groups' coordinator (origin 0): they belong to no
                // request.
                for proposal in decoded.filter(|proposal| proposal.origin != 0) {
                    self.decide(proposal.request, Err(Error::Unavailable), cx);
                }
                self.step(Input::Dropped(proposals), cx);
            }
            Work::Restore(storage) => {
                notify(cx, ShardNotice::State(storage.clone()));
                let outputs = self.running.restore(storage, cx);
                plant::forget_sequences(cx.env.plant, &mut self.running.state);
                self.carry_out(outputs, cx);
            }
            Work::End => {
                while let Some(&request) = self.undecided.first() {
                    self.decide(request, Err(Error::OutcomeUnknown), cx);
                }
                while let Some(&request) = self.queries.keys().next() {
                    self.end_read(request, false, cx);
                }
                notify(cx, ShardNotice::Stopped);
            }
            Work::Tick => {
                self.running.state.store_mut().compact_step(8);
                if self.is_active() {
                    self.step(Input::Tick, cx);
                }
            }
            Work::Event(_) => {}
        }
    }
}

impl ShardService {
    pub fn query_local(&self, query: &Query) -> streams::Answer {
        self.running.state.query(query)
    }

    /// Begins to serve a request. Its number must be unique in the whole run.
    pub fn serve(&mut self, number: u64, request: ShardRequest, cx: &mut Cx<'_>) {
        match request {
            ShardRequest::Query { query, is_linearizable } => {
                self.queries.insert(number, query);
                match is_linearizable {
                    true => cx.post(Mail::Read(ReadId(number))),
                    false => self.end_read(number, true, cx),
                }
            }
            ShardRequest::Execute { command, time_ms } => {
                self.undecided.insert(number);
                let proposal = Proposal { origin: cx.process.id().0, request: number, time_ms, command };
                cx.post(Mail::Propose(vec![Writer::whole(&proposal)]));
            }
            ShardRequest::Coordinate(request) => {
                self.undecided.insert(number);
                self.step(Input::Kind(streams::Input::Group { token: number, request }), cx);
            }
        }
    }

    fn step(&mut self, input: Input<streams::Input>, cx: &mut Cx<'_>) {
        let outputs = self.running.step(input, cx);
        self.carry_out(outputs, cx);
    }

    fn apply(&mut self, entry: Entry, cx: &mut Cx<'_>) {
        let Some(entry) = self.running.decode(entry, cx) else { return };
        let is_first = cx.env.checks.applied(cx.id(), entry.id.index.0);
        let command = match &entry.content {
            Content::Command(streams::Entry::Proposal(proposal)) if is_first => {
                Some(proposal.command.clone())
            }
            _ => None,
        };
        let outputs = self.running.apply(entry, cx);
        if let Some(command) = command {
            notify(cx, ShardNotice::Committed { command, state: self.store().storage().clone() });
        }
        self.carry_out(outputs, cx);
    }

    fn carry_out(&mut self, outputs: Outputs<Kind>, cx: &mut Cx<'_>) {
        for output in outputs {
            match output {
                Output::Kind(outputs) => outputs.into_iter().for_each(|output| self.answer(output, cx)),
                Output::ReadsReady(ids) => ids.into_iter().for_each(|id| self.end_read(id.0, true, cx)),
                output => pass_on(output, cx),
            }
        }
    }

    fn answer(&mut self, output: streams::Output, cx: &mut Cx<'_>) {
        match output {
            streams::Output::Applied { request, outcome, .. } => {
                self.decide(request, Ok(Response::Outcome(outcome)), cx)
            }
            streams::Output::Group { token, answer } => self.decide(token, answer.map(Response::Group), cx),
            // Nothing to do: every change of the state already wakes the waiting fetches.
            streams::Output::Appended(_) => {}
            streams::Output::Txn(_) => unreachable!("no simulated transaction has a part in a shard"),
        }
    }

    fn decide(&mut self, request: u64, response: Result<Response, Error>, cx: &mut Cx<'_>) {
        if self.undecided.remove(&request) {
            notify(cx, ShardNotice::Served { request, response });
        }
    }

    fn end_read(&mut self, request: u64, is_ready: bool, cx: &mut Cx<'_>) {
        if let Some(query) = self.queries.remove(&request) {
            let answer = is_ready.then(|| Response::Answer(self.running.state.query(&query)));
            notify(cx, ShardNotice::Served { request, response: answer.ok_or(Error::Unavailable) });
        }
    }
}
