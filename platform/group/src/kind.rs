//! A kind of group: its commands, and what they do.
//!
//! Every kind keeps its data in the multi-version key-value store of `platform/kv`. So checkpoints, snapshots
//! and hashes work in the same way for all kinds. `docs/develop/changing.md` says how to add a kind.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::{State, Storage};
use quorate_protocol::codec::Malformed;

/// The replicated state of a kind, identical on all replicas that have applied the same entries. [`State`]
/// implements this trait, for kinds that need nothing but the multi-version store.
pub trait Replicated: Sized {
    type Storage: Storage;

    /// Rebuilds the state from the store that a checkpoint or snapshot contained.
    ///
    /// # Errors
    /// Fails if the data that [`save`](Self::save) wrote to the store cannot be decoded.
    fn restore(store: State<Self::Storage>) -> Result<Self, Malformed>;

    fn store(&self) -> &State<Self::Storage>;

    fn store_mut(&mut self) -> &mut State<Self::Storage>;

    /// Writes to the store any other state that a checkpoint must contain. Called before each checkpoint.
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

/// Readings of the host's clocks. They are for the durations and times that clients see. Timeouts are
/// measured in ticks instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Milliseconds since an arbitrary fixed moment. The value never decreases.
    pub monotonic_ms: u64,
    /// Wall-clock time in microseconds. It may jump. For a replica, a member lowers it to the time that a
    /// majority has reached, and to 0 until it has learned that time.
    pub wall_us: u64,
}

/// The argument of a `Kind`'s methods that gives them the time and the replica's role, and collects the
/// proposals and outputs that they produce.
#[derive(Debug)]
pub struct Context<O> {
    pub now: Now,
    /// The replica believes that it leads.
    pub is_leader: bool,
    /// The replica leads and has applied an entry of its own round (Raft's term).
    pub is_established: bool,
    /// Commands that the leader itself proposes. They are dropped if this replica no longer leads.
    pub proposals: Vec<Bytes>,
    /// Outputs for the host.
    pub outputs: Vec<O>,
}

/// The behaviour of a kind of group. The fields of the implementing type are not replicated or saved, so they
/// are lost when the process ends. The replicated data is in [`Kind::State`], which only [`Kind::apply`] and
/// [`Kind::on_rebuild`] can change.
pub trait Kind {
    type State: Replicated;
    type Command;
    /// Requests and messages from the host that do not go through the log.
    type Input;
    type Output;

    /// Decodes the command in an entry. `max_level` is the highest [level](quorate_protocol::level) that this
    /// member supports.
    ///
    /// # Errors
    /// Fails if this release does not know the command.
    fn decode(entry: Bytes, max_level: u32) -> Result<Self::Command, Malformed>;

    /// Executes the command of an entry. Implementations change the store through [`State::execute_by`]. The
    /// change must depend only on the state and the command.
    fn apply(
        &mut self,
        state: &mut Self::State,
        index: u64,
        command: Self::Command,
        context: &mut Context<Self::Output>,
    );

    /// Called when the group is rebuilt from this replica, and may have lost entries. All other replicas copy
    /// the result, so the change may depend on the time.
    fn on_rebuild(&mut self, _state: &mut Self::State, _context: &mut Context<Self::Output>) {}

    fn step(&mut self, _state: &Self::State, _input: Self::Input, _context: &mut Context<Self::Output>) {}

    /// Called when the role has changed, or when this leader has applied the first entry of its own round. By
    /// then, all entries that were committed earlier have been applied.
    fn on_role(&mut self, _state: &Self::State, _context: &mut Context<Self::Output>) {}

    /// Called when the orderer has dropped a proposal instead of adding it to the log.
    fn on_dropped(&mut self, _state: &Self::State, _proposal: Bytes) {}

    fn tick(&mut self, _state: &Self::State, _context: &mut Context<Self::Output>) {}

    /// Returns true while the kind needs ticks.
    fn is_active(&self, _state: &Self::State) -> bool {
        false
    }
}
