//! The state machine of a replica: the product's journal, which here also keeps the members table.

use quorate_cache::{Cache, Clock, Content, Entry, Input, Journal, JournalState, Limits, Output};
use quorate_group::{Replicated, machine};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::ReadId;
use quorate_sim_nodes::node::first_group::{FirstGroup, marked};
use quorate_sim_nodes::node::process::Mail;
use quorate_sim_nodes::node::service::{Cx, Outputs, Running, Service, Work, pass_on};

use crate::rules::Planted;

type Kind = FirstGroup<Journal<MemoryStorage, Planted>>;

/// What a journal has to tell the world.
pub enum Notice {
    Input(Input),
    Leader(Option<u64>),
    /// A rewrite has ended at this offset, and a table that was loaded from the journal then had this digest.
    Rewritten {
        end: u64,
        digest: u64,
    },
}

pub struct JournalService {
    running: Running<Kind>,
    pub notices: Vec<Notice>,
}

impl JournalService {
    pub fn boxed() -> Box<dyn Service> {
        Box::new(JournalService { running: Running::new(FirstGroup::default()), notices: Vec::new() })
    }

    pub fn state(&self) -> &JournalState<MemoryStorage> {
        &self.running.state
    }

    /// Loads a new table from the journal, and returns its digest.
    pub fn loaded_digest(&self) -> u64 {
        let mut cache = Cache::<Planted>::new(Limits::default(), Box::new(()), [0; 4]);
        let clock = Clock { monotonic_ms: 0, unix: None };
        let mut outputs = Vec::new();
        cache.step(Input::Restored, clock, &mut outputs);
        while let Some(output) = outputs.pop() {
            if let Output::Read(offset) = output {
                cache.step(self.read(offset), clock, &mut outputs);
            }
        }
        assert!(cache.is_loaded(), "the journal cannot be loaded");
        cache.engine().table().digest()
    }

    /// Carries out an output of the replica's cache.
    pub fn serve(&mut self, output: Output, cx: &mut Cx<'_>) {
        match output {
            Output::Propose(entries) => cx.post(Mail::Propose(entries.into_iter().map(marked).collect())),
            Output::ProposeAsLeader { round, entry } => {
                cx.post(Mail::LeaderCommands { round, commands: vec![marked(entry)] });
            }
            Output::Confirm(id) => cx.post(Mail::Read(ReadId(id))),
            Output::Read(offset) => self.notices.push(Notice::Input(self.read(offset))),
            Output::Damaged(why) => {
                cx.env.checks.fail("TablesEqual", format!("node {}: {why}", cx.process.id()))
            }
            _ => {}
        }
    }

    fn read(&self, offset: u64) -> Input {
        Input::Chunk(offset, self.state().read(offset).expect("the journal has all its records"))
    }

    fn confirm(&mut self, id: ReadId, is_confirmed: bool) {
        self.notices.push(Notice::Input(Input::Confirmed { id: id.0, is_confirmed }));
    }

    fn apply(&mut self, entry: quorate_protocol::Entry, cx: &mut Cx<'_>) -> Outputs<Kind> {
        let Some(entry) = self.running.decode(entry, cx) else { return Vec::new() };
        let is_first = cx.env.checks.applied(cx.id(), entry.id.index.0);
        let start = self.state().bounds().start;
        let outputs = self.running.apply(entry, cx);
        let bounds = self.state().bounds();
        if is_first && bounds.start != start {
            self.notices.push(Notice::Rewritten { end: bounds.end, digest: self.loaded_digest() });
        }
        outputs
    }
}

/// Returns true if the replicas' tables are compared after this entry.
pub fn is_milestone(entry: &Entry) -> bool {
    matches!(entry, Entry::Begin { .. } | Entry::Numbered { content: Content::EndRewrite, .. })
}

impl Service for JournalService {
    fn store(&self) -> &State<MemoryStorage> {
        self.state().store()
    }

    fn saved(&mut self) -> &State<MemoryStorage> {
        self.running.saved()
    }

    fn is_active(&self) -> bool {
        self.running.machine.is_active(self.state())
    }

    fn work(&mut self, work: Work, cx: &mut Cx<'_>) {
        let outputs = match work {
            Work::Apply(entry) => self.apply(entry, cx),
            Work::Role { role, round, leader } => {
                self.notices.push(Notice::Leader(leader.map(|leader| leader.0)));
                self.running.step(machine::Input::Role { role, round }, cx)
            }
            Work::ReadsConfirmed(ids, index) => {
                self.running.step(machine::Input::ReadsConfirmed { ids, index }, cx)
            }
            Work::ReadFailed(id) => return self.confirm(id, false),
            Work::Dropped(proposals) => self.running.step(machine::Input::Dropped(proposals), cx),
            Work::Restore(storage) => {
                self.notices.push(Notice::Input(Input::Restored));
                self.running.restore(storage, cx)
            }
            Work::Tick => {
                self.running.state.store_mut().compact_step(8);
                return;
            }
            Work::Applied | Work::Event(_) | Work::End => return,
        };
        for output in outputs {
            match output {
                machine::Output::Kind(events) => {
                    self.notices.extend(events.into_iter().map(Input::Journal).map(Notice::Input));
                }
                machine::Output::ReadsReady(ids) => ids.into_iter().for_each(|id| self.confirm(id, true)),
                output => pass_on(output, cx),
            }
        }
    }
}
