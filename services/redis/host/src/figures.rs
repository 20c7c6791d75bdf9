//! A copy of a replica's numbers, which can be read while its cache is busy.

use quorate_cache::Cache;
use quorate_commands::shard_steps::Revision;
use quorate_commands::{Counters, Durability};

/// A cache's load is measured by its number of commands in the current and the previous period.
const PERIOD_MS: u64 = 60_000;

#[derive(Clone, Copy, Default)]
pub struct Figures {
    pub is_loaded: bool,
    pub is_serving: bool,
    pub is_durable: bool,
    pub is_importing: bool,
    pub can_evict: bool,
    pub used_bytes: u64,
    pub overhead_bytes: u64,
    pub limit_bytes: u64,
    pub keys: u64,
    pub clients: u64,
    pub counters: Counters,
    pub shared_revision: Option<Revision>,
    period: u64,
    /// The number of commands at the beginning of the last two periods, the older first.
    earlier_commands: [u64; 2],
}

impl Figures {
    pub fn update(&mut self, cache: &Cache, now_ms: u64) {
        if self.period != now_ms / PERIOD_MS {
            self.period = now_ms / PERIOD_MS;
            self.earlier_commands = [self.earlier_commands[1], self.counters.commands];
        }
        let engine = cache.engine();
        self.is_loaded = cache.is_loaded();
        self.is_serving = cache.is_serving();
        self.is_durable = engine.settings().durability != Durability::None;
        self.is_importing = engine.is_importing();
        self.can_evict = engine.can_evict();
        self.used_bytes = engine.table().memory() as u64;
        self.limit_bytes =
            cache.limits.shard_role.memory_limit(cache.limits.memory_bytes, engine.settings().max_memory);
        self.overhead_bytes = cache.overhead() as u64;
        self.keys = engine.key_count() as u64;
        self.clients = engine.client_count() as u64;
        self.counters = engine.counters();
        self.shared_revision = engine.shared_revision();
    }

    pub fn recent_commands(&self) -> u64 {
        self.counters.commands.saturating_sub(self.earlier_commands[0])
    }

    /// Returns true if a leader that cannot evict uses over 95 % of its memory. The margin keeps the result
    /// steady while clients delete a little and fill the cache again.
    pub fn is_full(&self) -> bool {
        self.is_serving && !self.can_evict && self.used_bytes > self.limit_bytes / 100 * 95
    }
}
