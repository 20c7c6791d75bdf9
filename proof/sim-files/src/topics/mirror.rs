//! A copy of a replica's state, for the methods of the host that answer at once. Tasks cannot borrow the
//! nodes, where the replica itself is.

use quorate_group::Replicated;
use quorate_kv::{MemoryStorage, State};
use quorate_streams::ShardState;

use crate::executor::End;

#[derive(Default)]
pub struct Mirror {
    storage: MemoryStorage,
    /// The state in `storage`, once a query has needed it.
    state: Option<ShardState<MemoryStorage>>,
    pub leader: Option<u64>,
    /// When the last linearizable read of this replica began.
    pub current_ms: Option<u64>,
    /// The fetches that wait for the next state.
    pub fetches: Vec<End<()>>,
}

pub fn restore(storage: MemoryStorage) -> ShardState<MemoryStorage> {
    ShardState::restore(State::restore(storage)).expect("a shard can be restored after every command")
}

impl Mirror {
    /// Takes the replica's next state, and wakes the fetches.
    pub fn replace(&mut self, storage: MemoryStorage) {
        self.storage = storage;
        self.state = None;
        self.fetches.clear();
    }

    pub fn state(&mut self) -> &ShardState<MemoryStorage> {
        self.state.get_or_insert_with(|| restore(std::mem::take(&mut self.storage)))
    }
}
