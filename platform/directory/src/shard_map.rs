//! The map from the hash slots of a sharded cache to its shards, and the plan of a resharding.
//!
//! The map only routes requests. Each shard's own replicated state decides which slots it serves, so a stale
//! map costs a redirection, and never a wrong answer.
//!
//! A resharding moves one range at a time, from a shard that has more than its share of the slots to one that
//! has less. So no slot moves twice, unless the wanted number of shards changes meanwhile.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

/// The number of hash slots, as in Redis Cluster.
pub const SLOT_COUNT: u16 = 16_384;

pub const MAX_CACHE_SHARDS: u32 = 256;

/// Consecutive hash slots, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotRange {
    pub first: u16,
    pub last: u16,
}

impl SlotRange {
    pub fn slots(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }

    pub fn contains(self, slot: u16) -> bool {
        self.slots().contains(&slot)
    }

    pub fn count(self) -> u32 {
        (u32::from(self.last) + 1).saturating_sub(self.first.into())
    }

    /// Returns the part with this index, if all slots are divided into `count` even parts.
    fn part(index: usize, count: usize) -> SlotRange {
        let start = |index: usize| (index * usize::from(SLOT_COUNT) / count) as u16;
        SlotRange { first: start(index), last: start(index + 1) - 1 }
    }
}

impl fmt::Display for SlotRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first == self.last {
            true => write!(f, "{}", self.first),
            false => write!(f, "{}-{}", self.first, self.last),
        }
    }
}

/// The move of a range of slots between two shards, which are named by their group ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotMigration {
    pub generation: u64,
    pub slots: SlotRange,
    pub source: u32,
    pub target: u32,
    /// True once the map names the target.
    pub is_routed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrationStep {
    /// Records a result of [`ShardMap::next_migration`].
    Begin(SlotMigration),
    /// Routes the slots to the target, which owns them by now.
    Route { generation: u64 },
    /// Ends the migration. Before [`Route`](Self::Route), this aborts it.
    End { generation: u64 },
    /// Ends a resharding and removes the surplus shards. Every shard must have confirmed that it has exactly
    /// the slots of the map at this generation.
    Finish { generation: u64 },
    /// Makes the map follow the shards, which may be newer or older than the directory after a recovery.
    /// `ranges` must be ascending and complete.
    Repair { generation: u64, next_generation: u64, ranges: Vec<(SlotRange, u32)> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardMap {
    /// The group ids. The first is also the id of the cache.
    pub shards: Vec<u32>,
    /// The number of shards that are to have slots. The others are removed when the resharding ends.
    pub wanted: u32,
    /// True if members forward requests to the right shard instead of redirecting the client.
    pub is_proxy: bool,
    /// The memory of the whole cache, without counting replicas.
    pub memory_bytes: u64,
    /// The generation of the last migration that has begun.
    pub generation: u64,
    pub migration: Option<SlotMigration>,
    /// Ascending and without gaps. Adjacent ranges have different shards.
    pub(crate) owners: Vec<(SlotRange, u32)>,
    pub(crate) is_resharding: bool,
}

impl ShardMap {
    /// Divides the slots evenly among 1 to [`MAX_CACHE_SHARDS`] shards.
    pub fn new(shards: Vec<u32>, memory_bytes: u64, is_proxy: bool) -> ShardMap {
        let parts = shards.iter().enumerate().map(|(index, id)| (SlotRange::part(index, shards.len()), *id));
        let owners = Vec::from_iter(parts);
        let wanted = shards.len() as u32;
        ShardMap {
            shards,
            wanted,
            is_proxy,
            memory_bytes,
            generation: 0,
            migration: None,
            owners,
            is_resharding: false,
        }
    }

    /// Returns the group id of a slot's shard; 0 for a slot that does not exist.
    pub fn shard_of(&self, slot: u16) -> u32 {
        self.owners.get(self.position(slot)).map_or(0, |(_, shard)| *shard)
    }

    /// Returns all ranges in ascending order, each with its shard.
    pub fn ranges(&self) -> impl Iterator<Item = (SlotRange, u32)> {
        self.owners.iter().copied()
    }

    pub fn slots_of(&self, shard: u32) -> impl Iterator<Item = SlotRange> {
        self.ranges().filter_map(move |(range, owner)| (owner == shard).then_some(range))
    }

    pub fn slot_count(&self, shard: u32) -> u32 {
        self.slots_of(shard).map(SlotRange::count).sum()
    }

    /// Returns the memory of each shard, once no resharding is in progress.
    pub fn share_bytes(&self) -> u64 {
        self.memory_bytes / u64::from(self.wanted.max(1))
    }

    /// Returns true until [`MigrationStep::Finish`].
    pub fn is_resharding(&self) -> bool {
        self.is_resharding || self.migration.is_some() || self.slots_to_move() > 0
    }

    pub fn slots_to_move(&self) -> u32 {
        self.surpluses().map(|(_, surplus)| surplus.max(0).unsigned_abs()).sum()
    }

    /// Plans the next migration. Returns `None` while one is in progress, or if none is needed.
    pub fn next_migration(&self, max_slots: u16) -> Option<SlotMigration> {
        if self.migration.is_some() {
            return None;
        }
        let (source, surplus) = self.surpluses().find(|(_, surplus)| *surplus > 0)?;
        let (target, deficit) = self.surpluses().find(|(_, surplus)| *surplus < 0)?;
        let range = self.slots_of(source).last()?;
        let count = surplus.min(-deficit).unsigned_abs().min(range.count()).min(max_slots.max(1).into());
        let slots = SlotRange { first: range.last + 1 - count as u16, last: range.last };
        Some(SlotMigration { generation: self.generation + 1, slots, source, target, is_routed: false })
    }

    /// Applies a step. Returns false, and changes nothing, if the step is stale.
    pub fn step(&mut self, step: &MigrationStep) -> bool {
        match (step.clone(), self.migration) {
            (MigrationStep::Begin(new), None)
                if self.next_migration(new.slots.count() as u16) == Some(new) =>
            {
                self.is_resharding = true;
                self.generation = new.generation;
                self.migration = Some(new);
            }
            (MigrationStep::Route { generation }, Some(running)) if generation == running.generation => {
                self.route(running.slots, running.target);
                self.migration = Some(SlotMigration { is_routed: true, ..running });
            }
            (MigrationStep::End { generation }, Some(running)) if generation == running.generation => {
                self.migration = None;
            }
            (MigrationStep::Finish { generation }, None)
                if generation == self.generation && self.slots_to_move() == 0 =>
            {
                self.shards.truncate(self.wanted as usize);
                self.is_resharding = false;
            }
            (MigrationStep::Repair { generation, next_generation, ranges }, None)
                if generation == self.generation && next_generation > generation =>
            {
                let repaired = ShardMap {
                    generation: next_generation,
                    owners: ranges,
                    is_resharding: true,
                    ..self.clone()
                };
                if !repaired.is_valid() {
                    return false;
                }
                *self = repaired;
                self.merge_ranges();
            }
            _ => return false,
        }
        true
    }

    /// Gives the slots of a lost shard, and its role in a migration, to an empty one.
    pub(crate) fn replace(&mut self, lost: u32, new: u32) {
        let owners = self.owners.iter_mut().map(|(_, shard)| shard);
        let migrating = self.migration.iter_mut().flat_map(|it| [&mut it.source, &mut it.target]);
        for id in self.shards.iter_mut().chain(owners).chain(migrating).filter(|id| **id == lost) {
            *id = new;
        }
    }

    /// Returns true if a decoded map satisfies the invariants on which the other methods rely.
    pub(crate) fn is_valid(&self) -> bool {
        let shards = BTreeSet::from_iter(self.shards.iter().copied());
        let is_range = |range: SlotRange| range.first <= range.last && range.last < SLOT_COUNT;
        let end = self.ranges().try_fold(0, |next, (range, shard)| {
            (range.first == next && is_range(range) && shards.contains(&shard)).then(|| range.last + 1)
        });
        end == Some(SLOT_COUNT)
            && shards.len() == self.shards.len()
            && shards.len() <= MAX_CACHE_SHARDS as usize
            && (1..=shards.len()).contains(&(self.wanted as usize))
            && self.migration.is_none_or(|it| {
                is_range(it.slots)
                    && self.position(it.slots.first) == self.position(it.slots.last)
                    && shards.contains(&it.source)
                    && shards.contains(&it.target)
            })
    }

    fn position(&self, slot: u16) -> usize {
        self.owners.partition_point(|(range, _)| range.last < slot)
    }

    /// Returns each shard with the number of slots that it has beyond its share, which may be negative.
    fn surpluses(&self) -> impl Iterator<Item = (u32, i32)> {
        let wanted = self.wanted as usize;
        self.shards.iter().enumerate().map(move |(index, shard)| {
            let share = if index < wanted { SlotRange::part(index, wanted).count() } else { 0 };
            (*shard, self.slot_count(*shard) as i32 - share as i32)
        })
    }

    /// `slots` must lie within one range.
    fn route(&mut self, slots: SlotRange, target: u32) {
        let at = self.position(slots.first);
        let (range, owner) = self.owners[at];
        let before =
            (range.first < slots.first).then(|| (SlotRange { last: slots.first - 1, ..range }, owner));
        let after = (slots.last < range.last).then(|| (SlotRange { first: slots.last + 1, ..range }, owner));
        self.owners.splice(at..=at, [before, Some((slots, target)), after].into_iter().flatten());
        self.merge_ranges();
    }

    fn merge_ranges(&mut self) {
        self.owners.dedup_by(|(next, next_owner), (range, owner)| {
            if next_owner == owner {
                range.last = next.last;
            }
            next_owner == owner
        });
    }
}
