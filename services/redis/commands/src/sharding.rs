//! What the leader of a shard keeps besides its table. None of it is replicated, so a change of the leader
//! ends a migration that is not decided yet.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_table::SlotSet;

use crate::shard_steps::Revision;

/// What the directory says about a group of a sharded cache. The default stands for an unsharded cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardRole {
    /// The memory of all shards together.
    pub cache_bytes: u64,
    /// The shard is not the first one, so it has neither slots nor users until it is given some.
    pub is_further: bool,
}

impl ShardRole {
    /// Returns the limit of a group that has `given` bytes, under the whole cache's `maxmemory`.
    pub fn memory_limit(self, given: u64, max_memory: Option<u64>) -> u64 {
        let whole = self.cache_bytes.max(given);
        match max_memory {
            Some(chosen) if chosen < whole => {
                (u128::from(chosen) * u128::from(given) / u128::from(whole)) as u64
            }
            _ => given,
        }
    }
}

/// Slows the writes to slots that are being exported, so that the export catches up with them.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// How much clients may write for each piece.
    pub step_bytes: usize,
    /// Writes pause while the export's backlog exceeds this.
    pub allowed_bytes: usize,
    pub paused_ms: Option<u64>,
}

#[derive(Debug)]
pub(crate) enum Side {
    Source(Pace),
    /// The bytes are those of an incomplete batch.
    Target(Vec<u8>),
}

#[derive(Debug)]
pub(crate) struct Migration {
    pub side: Side,
    pub version: u64,
    pub slots: SlotSet,
    pub next_piece: u64,
    pub active_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Sharding {
    pub migration: Option<Migration>,
    /// Why this leader has ended the last migration early.
    pub abandoned: Option<&'static str>,
    /// Set while the table may have stray keys: the scan cursor at which their deletion continues.
    pub sweep_cursor: Option<u64>,
    pub upkeep_ms: u64,
    /// The current call waits for its commit under every durability, as when it reports the hidden database.
    pub awaits_commit: bool,
    pub stall: String,
    /// The number of updates of the shared state that were adopted in this epoch.
    pub updates: u64,
    /// The revision of the last complete update, and the last change of the hidden database as of then.
    pub adopted: Option<(Revision, u64)>,
}
