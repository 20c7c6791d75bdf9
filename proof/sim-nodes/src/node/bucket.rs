//! A replica of a bucket. It executes commands and answers queries for the object store on its node.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::bucket::{self, Applied, BucketKind};
use quorate_files::{Answer, Error, Outcome, Proposal, Query};
use quorate_group::machine::{Content, Input, Output};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::{Entry, ReadId};

use super::paging;
use super::process::Mail;
use super::service::{Cx, Outputs, Running, Service, Work, pass_on};
use crate::base::notice::Notice;

type Kind = BucketKind<MemoryStorage>;

pub struct BucketService {
    running: Running<Kind>,
    /// The requests whose commands this replica has proposed and not applied.
    proposed: BTreeSet<u64>,
    /// The queries that wait for their linearizable read to be confirmed, by request number.
    queries: BTreeMap<u64, Query>,
}

impl Default for BucketService {
    fn default() -> Self {
        let running = Running::new(Kind::default());
        BucketService { running, proposed: BTreeSet::new(), queries: BTreeMap::new() }
    }
}

impl Service for BucketService {
    fn store(&self) -> &State<MemoryStorage> {
        &self.running.state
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
            Work::Role { role, round, .. } => self.step(Input::Role { role, round }, cx),
            Work::ReadsConfirmed(ids, index) => self.step(Input::ReadsConfirmed { ids, index }, cx),
            Work::ReadFailed(id) => self.answer(id.0, |_, _| Err(Error::Unavailable), cx),
            Work::Dropped(proposals) => {
                for proposal in proposals.into_iter().flat_map(Reader::whole::<Proposal>) {
                    self.complete(proposal.request, Err(Error::Unavailable), cx);
                }
            }
            Work::Restore(storage) => {
                let outputs = self.running.restore(storage, cx);
                paging::observe(self.store(), cx);
                self.carry_out(outputs, cx);
            }
            Work::End => {
                while let Some(&request) = self.proposed.first() {
                    self.complete(request, Err(Error::OutcomeUnknown), cx);
                }
                while let Some(&request) = self.queries.keys().next() {
                    self.answer(request, |_, _| Err(Error::Unavailable), cx);
                }
            }
            Work::Tick => {
                self.running.state.compact_step(8);
                paging::page_if_due(&mut self.running.state, cx);
            }
            Work::Applied => paging::observe(self.store(), cx),
            Work::Event(_) => {}
        }
    }
}

impl BucketService {
    /// Proposes a command. The number of its request must be unique in the whole run.
    pub fn execute(&mut self, proposal: &Proposal, cx: &mut Cx<'_>) {
        self.proposed.insert(proposal.request);
        cx.post(Mail::Propose(vec![Writer::whole(proposal)]));
    }

    /// Begins a linearizable read.
    pub fn query(&mut self, request: u64, query: Query, cx: &mut Cx<'_>) {
        self.queries.insert(request, query);
        cx.post(Mail::Read(ReadId(request)));
    }

    fn step(&mut self, input: Input<()>, cx: &mut Cx<'_>) {
        let outputs = self.running.step(input, cx);
        self.carry_out(outputs, cx);
    }

    fn apply(&mut self, entry: Entry, cx: &mut Cx<'_>) {
        let Some(entry) = self.running.decode(entry, cx) else { return };
        let is_first = cx.env.checks.applied(cx.id(), entry.id.index.0);
        let proposal = match &entry.content {
            Content::Command(proposal) if is_first => Some(Box::new(proposal.clone())),
            _ => None,
        };
        let outputs = self.running.apply(entry, cx);
        if let Some(proposal) = proposal {
            let is_ok = outputs
                .iter()
                .any(|output| matches!(output, Output::Kind(applied) if applied[0].outcome.is_ok()));
            let state = Box::new(self.store().storage().clone());
            cx.env.notify(cx.process.place, || Notice::Committed { group: cx.group, proposal, is_ok, state });
        }
        self.carry_out(outputs, cx);
    }

    fn carry_out(&mut self, outputs: Outputs<Kind>, cx: &mut Cx<'_>) {
        for output in outputs {
            match output {
                Output::Kind(applied) => applied
                    .into_iter()
                    .for_each(|Applied { request, outcome, .. }| self.complete(request, outcome, cx)),
                Output::ReadsReady(ids) => {
                    ids.into_iter().for_each(|id| self.answer(id.0, bucket::query, cx))
                }
                output => pass_on(output, cx),
            }
        }
    }

    fn complete(&mut self, request: u64, outcome: Result<Outcome, Error>, cx: &mut Cx<'_>) {
        if self.proposed.remove(&request) {
            cx.env.notify(cx.process.place, || Notice::Executed { request, outcome });
        }
    }

    fn answer(
        &mut self,
        request: u64,
        read: fn(&State<MemoryStorage>, &Query) -> Result<Answer, Error>,
        cx: &mut Cx<'_>,
    ) {
        if let Some(query) = self.queries.remove(&request) {
            let answer = Box::new(read(self.store(), &query));
            cx.env.notify(cx.process.place, || Notice::Answered { request, answer });
        }
    }
}
