//! The state machine of a replica: the product's virtual host, which here also keeps the members table.

use bytes::Bytes;
use quorate_feed::FeedId;
use quorate_group::machine::{self, Content, Input};
use quorate_group::{Now, Replicated};
use quorate_kv::{MemoryStorage, Principal};
use quorate_protocol::NodeId;
use quorate_queues::{Entry, Output, Report, VirtualHost, VirtualHostKind};
use quorate_sim_base::base::env::Env;
use quorate_sim_base::plant::{Plant, is_planted};
use quorate_sim_nodes::node::first_group::{Command, FirstGroup, marked};
use quorate_sim_nodes::node::process::Mail;
use quorate_sim_nodes::node::service::{Cx, Outputs, Running, Service, Work, pass_on};

use crate::bugs;
use crate::frames::name;
use crate::member::{FEED_ELECTION_TIMEOUTS, Member};

/// What the wall clock reads when a run begins. The server follows the clocks of a majority. Here a member
/// has the true time, but like the server none for a while after its start.
pub const START_US: u64 = 1_800_000_000_000_000;
const TICKS_WITHOUT_TIME: u64 = 30;

/// The virtual host compacts its store seldom, which would make the many checkpoints of a run slow.
const COMPACT_EVERY: u64 = 16;

/// How often the state in memory is compared with what a restart would make of the store.
const COMPARE_EVERY: u64 = 50;

pub type State = VirtualHost<MemoryStorage>;
type Kind = FirstGroup<VirtualHostKind<MemoryStorage>>;

pub struct VirtualHostService {
    running: Running<Kind>,
    has_started: bool,
    pub member: Member,
}

fn running(member: NodeId, feed_timeout_ticks: u32) -> Running<Kind> {
    Running::new(FirstGroup(VirtualHostKind::new(name("/"), member, feed_timeout_ticks)))
}

pub fn now(cx: &Cx<'_>) -> Now {
    let wall_us = if cx.process.ticks < TICKS_WITHOUT_TIME { 0 } else { START_US + cx.env.now };
    Now { wall_us, ..cx.process.now() }
}

impl VirtualHostService {
    /// The service learns its member when its first checkpoint is restored.
    pub fn boxed() -> Box<dyn Service> {
        Box::new(VirtualHostService {
            running: running(NodeId(0), 0),
            has_started: false,
            member: Member::default(),
        })
    }

    pub fn state(&self) -> &State {
        &self.running.state
    }

    pub fn applied(&self) -> u64 {
        self.store().meta().applied_index
    }

    pub fn accept(&mut self, id: u64, cx: &mut Cx<'_>) {
        self.member.accept(id, &self.running.state, cx);
    }

    /// Takes what a client has sent. With `hangs_up`, it closes its socket after that.
    pub fn receive(&mut self, id: u64, bytes: &[u8], hangs_up: bool, cx: &mut Cx<'_>) {
        self.member.receive(id, bytes);
        self.serve(cx);
        if hangs_up {
            self.member.close(id);
        }
    }

    pub fn on_report(&mut self, feed: FeedId, cx: &mut Cx<'_>) {
        self.step(Input::Kind(Report(feed)), cx);
    }

    pub fn compare_with_restored(&self, env: &mut Env) {
        let restored = State::restore(quorate_kv::State::restore(self.store().storage().clone()));
        if !restored.is_ok_and(|restored| restored == *self.state()) {
            env.checks.fail(
                "RestoredEqual",
                format!("a restart at index {} would change the state", self.applied()),
            );
        }
    }

    fn serve(&mut self, cx: &mut Cx<'_>) {
        propose(self.member.serve(&self.running.state, cx), cx);
    }

    fn step(&mut self, input: Input<Report>, cx: &mut Cx<'_>) {
        let mut outputs = Vec::new();
        self.running.machine.step(&self.running.state, input, now(cx), &mut outputs);
        self.carry_out(outputs, cx);
    }

    fn apply(&mut self, entry: quorate_protocol::Entry, cx: &mut Cx<'_>) {
        let Some(mut entry) = self.running.decode(entry, cx) else { return };
        let index = entry.id.index.0;
        let is_first = cx.env.checks.applied(cx.id(), index);
        if index.is_multiple_of(COMPACT_EVERY) {
            let store = self.running.state.store_mut();
            store.execute_by(
                &Principal::Node,
                index,
                &quorate_kv::Command::Compact { revision: store.revision() },
            );
        }
        if let Content::Command(Command::Own(own)) = &mut entry.content {
            if is_first && matches!(own, Entry::Resume { .. }) {
                cx.env.stats.count_named("entries that resume commands with the time", 1);
            }
            bugs::alter_entry(own, self.state().feeds());
        }
        let mut outputs = Vec::new();
        self.running.machine.apply(&mut self.running.state, [entry], now(cx), &mut outputs);
        if is_first && index.is_multiple_of(COMPARE_EVERY) {
            self.compare_with_restored(cx.env);
        }
        if is_first && self.state().usage().backlog_bytes != 0 {
            cx.env.stats.count_named("entries that leave deferred commands", 1);
        }
        self.carry_out(outputs, cx);
    }

    fn restore(&mut self, storage: MemoryStorage, cx: &mut Cx<'_>) {
        if !std::mem::replace(&mut self.has_started, true) {
            self.running = running(cx.process.id(), FEED_ELECTION_TIMEOUTS * cx.env.swarm.election_ticks);
        }
        if !is_planted(Plant::SnapshotKeepsConnections) {
            self.member.abandon("feeds given up for a snapshot", cx);
        }
        let outputs = self.running.restore(storage, cx);
        bugs::forget_holders(&mut self.running.machine.kind.0, &mut self.running.state, now(cx));
        self.carry_out(outputs, cx);
    }

    fn carry_out(&mut self, outputs: Outputs<Kind>, cx: &mut Cx<'_>) {
        for output in outputs {
            match output {
                machine::Output::Kind(outputs) => self.member.on_outputs(outputs, cx),
                output => pass_on::<Output>(output, cx),
            }
        }
    }
}

fn propose(entries: Vec<Bytes>, cx: &mut Cx<'_>) {
    if !entries.is_empty() {
        cx.post(Mail::Propose(entries.into_iter().map(marked).collect()));
    }
}

impl Service for VirtualHostService {
    fn store(&self) -> &quorate_kv::State<MemoryStorage> {
        self.state().store()
    }

    fn saved(&mut self) -> &quorate_kv::State<MemoryStorage> {
        self.running.saved()
    }

    fn is_active(&self) -> bool {
        self.running.machine.is_active(self.state())
    }

    fn work(&mut self, work: Work, cx: &mut Cx<'_>) {
        match work {
            Work::Apply(entry) => return self.apply(entry, cx),
            Work::Role { role, round, leader } => {
                self.member.on_leader(leader.map(|leader| (round, leader)));
                self.step(Input::Role { role, round }, cx);
            }
            Work::Dropped(proposals) => return self.step(Input::Dropped(proposals), cx),
            Work::Restore(storage) => return self.restore(storage, cx),
            Work::Tick => {
                self.running.state.store_mut().compact_step(256);
                self.step(Input::Tick, cx);
                propose(Vec::from_iter(self.member.tick(&self.running.state, cx)), cx);
            }
            Work::Applied => {}
            Work::ReadsConfirmed(..) | Work::ReadFailed(_) | Work::Event(_) | Work::End => return,
        }
        self.serve(cx);
    }
}
