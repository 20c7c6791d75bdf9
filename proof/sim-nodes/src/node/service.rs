//! The interface between a replica and its `Service`, which runs the state machine and serves the clients.
//! The interface is the same for all kinds.

use std::any::Any;

use bytes::Bytes;
use quorate_group::machine::{self, Decoded, Input, Output};
use quorate_group::{FIRST_GROUP, GroupId, Kind, Machine, Replicated};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::{Entry, Index, NodeId, ReadId, Role};

use super::process::{Mail, Process};
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};
use crate::verdict::checks::ReplicaId;

/// What a replica can access while it runs: its group's id, its node's process, and the simulated world.
pub struct Cx<'a> {
    pub group: GroupId,
    pub process: &'a mut Process,
    pub env: &'a mut Env,
}

impl Cx<'_> {
    pub fn id(&self) -> ReplicaId {
        self.env.checks.replica(self.process.place, self.group)
    }

    pub fn checkpoint(&mut self) -> &mut MemoryStorage {
        self.process.durable.checkpoints.entry(self.group).or_default()
    }

    /// Records an event of this node. An event of any group but the first is recorded as a free-text note.
    pub fn record(&mut self, event: impl FnOnce(u64) -> TraceEvent) {
        match self.group {
            FIRST_GROUP => record!(self.env, event(self.process.id().0)),
            group => log!(self.env, "group {group}: {:?}", event(self.process.id().0)),
        }
    }

    pub fn post(&mut self, mail: Mail) {
        self.process.mail.push_back((self.group, mail));
    }
}

/// An input from the orderer or the node to a service.
pub enum Work {
    Tick,
    Apply(Entry),
    /// Marks the end of a batch: all entries that were waiting have been applied.
    Applied,
    Role {
        role: Role,
        round: u64,
        leader: Option<NodeId>,
    },
    ReadsConfirmed(Vec<ReadId>, Index),
    ReadFailed(ReadId),
    Dropped(Vec<Bytes>),
    /// Replace the state with a checkpoint or a snapshot.
    Restore(MemoryStorage),
    /// An event of a client or a watcher.
    Event(NodeEvent),
    /// The replica stops, which closes all its connections.
    End,
}

pub trait Service: Any {
    fn store(&self) -> &State<MemoryStorage>;

    /// Writes the kind's in-memory state into the store, and returns the store, ready for a checkpoint or a
    /// snapshot.
    fn saved(&mut self) -> &State<MemoryStorage>;

    /// Returns true if the replica takes part in a transaction that has not finished.
    fn is_active(&self) -> bool;

    fn work(&mut self, work: Work, cx: &mut Cx<'_>);
}

/// Creates a service of a kind that another crate defines.
pub type NewService = fn() -> Box<dyn Service>;

pub type Outputs<K> = Vec<Output<<K as Kind>::Output>>;

/// A replica's `Machine`, with the state to which it applies entries.
pub struct Running<K: Kind> {
    pub machine: Machine<K>,
    pub state: K::State,
}

impl<K: Kind<State: Replicated<Storage = MemoryStorage>>> Running<K> {
    pub fn new(kind: K) -> Self {
        let state = K::State::restore(State::restore(MemoryStorage::new())).expect("it is empty");
        Running { machine: Machine::new(kind, &state), state }
    }

    pub fn saved(&mut self) -> &State<MemoryStorage> {
        self.state.save();
        self.state.store()
    }

    pub fn decode(&self, entry: Entry, cx: &mut Cx<'_>) -> Option<Decoded<K::Command>> {
        let decoded = machine::decode::<K>(entry, cx.env.releases.max_level(cx.process.place));
        decoded
            .map_err(|error| cx.env.checks.fail("KnownCommands", format!("node {} {error}", cx.process.id())))
            .ok()
    }

    pub fn apply(&mut self, entry: Decoded<K::Command>, cx: &Cx<'_>) -> Outputs<K> {
        let mut outputs = Vec::new();
        self.machine.apply(&mut self.state, [entry], cx.process.now(), &mut outputs);
        outputs
    }

    pub fn step(&mut self, input: Input<K::Input>, cx: &Cx<'_>) -> Outputs<K> {
        let mut outputs = Vec::new();
        self.machine.step(&self.state, input, cx.process.now(), &mut outputs);
        outputs
    }

    pub fn restore(&mut self, storage: MemoryStorage, cx: &mut Cx<'_>) -> Outputs<K> {
        match K::State::restore(State::restore(storage)) {
            Ok(state) => self.state = state,
            Err(malformed) => {
                cx.env.checks.fail("SiteImage", format!("node {}: {malformed}", cx.process.id()))
            }
        }
        self.step(Input::Restored, cx)
    }
}

/// Carries out a state machine's output that means the same for every kind of group.
pub fn pass_on<O>(output: Output<O>, cx: &mut Cx<'_>) {
    match output {
        Output::LeaderCommands { round, commands } => cx.post(Mail::LeaderCommands { round, commands }),
        Output::NeedsTarget => cx.post(Mail::NeedsTarget),
        Output::Directory | Output::Members { .. } => cx.post(Mail::ClusterChanged),
        Output::Level(level) => cx.process.raise_level(level, cx.env),
        Output::Kind(_) | Output::ReadsReady(_) | Output::NewLeader(_) => {}
    }
}
