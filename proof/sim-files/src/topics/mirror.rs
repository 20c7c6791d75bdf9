//! A copy of a replica's state, for the host's synchronous methods. The replica itself is part of a simulated
//! node, which tasks cannot borrow.

use quorate_group::Replicated;
use quorate_kv::{MemoryStorage, State};
use quorate_streams::ShardState;

use crate::executor::End;

#[derive(Default)]
pub struct Mirror {
    storage: MemoryStorage,
    /// The shard's state, restored from `storage` on first use; `None` until then.
    state: Option<ShardState<MemoryStorage>>,
    pub leader: Option<u64>,
    /// When the last linearizable read of this replica began.
    pub current_ms: Option<u64>,
    /// The fetches that are waiting for the state to change.
    pub fetches: Vec<End<()>>,
}

pub fn restore(storage: MemoryStorage) -> ShardState<MemoryStorage> {
    ShardState::restore(State::restore(storage)).expect("a shard can be restored after every command")
}

impl Mirror {
    /// Replaces the copy with the replica's new state, and wakes the waiting fetches.
    pub fn replace(&mut self, storage: MemoryStorage) {
        self.storage = storage;
        self.state = None;
        self.fetches.clear();
    }

    pub fn state(&mut self) -> &ShardState<MemoryStorage> {
        self.state.get_or_insert_with(|| restore(std::mem::take(&mut self.storage)))
    }
}
