//! A kind of group: its commands, and what they do.
//!
//! Every kind keeps its data in the multi-version store. So all have the same checkpoints, images and hashes, and nothing below the
//! [`Machine`](crate::Machine) knows kinds. `docs/changing.md` says how to add one.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::{State, Storage};
use quorate_protocol::codec::Malformed;

/// The state of a kind: the same at all replicas that have applied the same entries. The plain store is one.
pub trait Replicated: Sized {
    type Storage: Storage;

    /// # Errors
    /// What [`save`](Self::save) has put into the store cannot be read.
    fn restore(store: State<Self::Storage>) -> Result<Self, Malformed>;

    fn store(&self) -> &State<Self::Storage>;

    fn store_mut(&mut self) -> &mut State<Self::Storage>;

    /// Put into the store whatever else a checkpoint must have. Called before each.
    fn save(&mut self) {}
}

impl<S: Storage> Replicated for State<S> {
    type Storage = S;

    fn restore(store: State<S>) -> Result<Self, Malformed> {
        Ok(store)
    }

    fn store(&self) -> &State<S> {
        self
    }

    fn store_mut(&mut self) -> &mut State<S> {
        self
    }
}

/// Readings of the host's clocks. Timeouts count ticks; these are for durations and times that clients see.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Since any fixed moment. It never goes back.
    pub monotonic_ms: u64,
    /// About the same on all nodes. It may jump.
    pub wall_us: u64,
}

/// The circumstances of a step of a kind, and its results.
#[derive(Debug)]
pub struct Context<O> {
    pub now: Now,
    /// The replica believes that it leads.
    pub is_leader: bool,
    /// Moreover, it has applied an entry of its own round.
    pub is_established: bool,
    /// Commands of the leader itself. They are dropped if it does not lead any more.
    pub proposals: Vec<Bytes>,
    /// For the host.
    pub outputs: Vec<O>,
}

/// The volatile part of a kind, which is lost with the process. Only [`Kind::apply`] can change the state.
pub trait Kind {
    type State: Replicated;
    type Command;
    /// From the host: requests and messages that do not go through the log.
    type Input;
    type Output;

    /// `max_level`: the highest [level](quorate_protocol::level) that this member can do.
    ///
    /// # Errors
    /// This release does not know the command.
    fn decode(entry: Bytes, max_level: u32) -> Result<Self::Command, Malformed>;

    /// Carry out the command of an entry, with [`State::execute_by`]. The change must depend on state and command alone.
    fn apply(
        &mut self,
        state: &mut Self::State,
        index: u64,
        command: Self::Command,
        context: &mut Context<Self::Output>,
    );

    fn step(&mut self, _state: &Self::State, _input: Self::Input, _context: &mut Context<Self::Output>) {}

    /// The role has changed, or the leader has become established. Everything committed before is applied.
    fn on_role(&mut self, _state: &Self::State, _context: &mut Context<Self::Output>) {}

    /// The log has refused a proposal.
    fn on_dropped(&mut self, _state: &Self::State, _proposal: Bytes) {}

    fn tick(&mut self, _state: &Self::State, _context: &mut Context<Self::Output>) {}

    /// Returns true while it needs ticks.
    fn is_active(&self, _state: &Self::State) -> bool {
        false
    }
}
