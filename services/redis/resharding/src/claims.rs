//! Compares the directory's map with what the shards say about their slots.
//!
//! They agree unless a recovery has emptied a group, or set it back. Then the map follows the data: a slot
//! goes to the shard whose claim is the newest, and stays where it is if no shard claims it.

use alloc::vec::Vec;

use quorate_commands::shard_steps::ShardStatus;
use quorate_kv::{MigrationStep, ShardMap, SlotRange};
use quorate_table::{Ownership, SLOT_COUNT, SlotSet};

// Neither the directory nor the table depends on the other, so each defines the number.
const _: () = assert!(SLOT_COUNT == quorate_kv::SLOT_COUNT);

/// Returns the version of a map while the migration of this generation is undecided. The next version is
/// that of the map afterwards. A shard that was never assigned its slots has the version 0.
pub(crate) fn migrating_version(generation: u64) -> u64 {
    2 * generation + 1
}

/// Returns the ownership that a shard must have under a map without a migration.
pub(crate) fn assignment(map: &ShardMap, shard: u32) -> Ownership {
    let served = map.slots_of(shard).fold(SlotSet::default(), |all, it| all.union(&SlotSet::of(it.slots())));
    Ownership { version: migrating_version(map.generation) + 1, served, frozen: SlotSet::default() }
}

/// Returns the change that the map needs before it can be assigned to the shards, which have all reported.
pub(crate) fn repair(map: &ShardMap, statuses: &[(u32, ShardStatus)]) -> Option<MigrationStep> {
    let claims = || statuses.iter().map(|(shard, status)| (*shard, &status.ownership));
    let mut bounds = Vec::from_iter(map.ranges().map(|(range, _)| range.first).chain([SLOT_COUNT]));
    for (_, claim) in claims() {
        bounds.extend(claim.served.ranges().chain(claim.frozen.ranges()).flat_map(|it| [it.start, it.end]));
    }
    bounds.sort_unstable();
    bounds.dedup();
    let owner = |slot| {
        let routed = map.shard_of(slot);
        claims()
            .filter(|(_, claim)| claim.served.contains(slot) || claim.frozen.contains(slot))
            .max_by_key(|(shard, claim)| (claim.version, claim.served.contains(slot), *shard == routed))
            .map_or(routed, |(shard, _)| shard)
    };
    let ranges = Vec::from_iter(
        bounds.windows(2).map(|it| (SlotRange { first: it[0], last: it[1] - 1 }, owner(it[0]))),
    );
    let would_refuse = |(shard, claim): (u32, &Ownership)| {
        claim.version > migrating_version(map.generation) && *claim != assignment(map, shard)
    };
    let is_needed =
        claims().any(would_refuse) || ranges.iter().any(|(range, shard)| map.shard_of(range.first) != *shard);
    let newest = claims().map(|(_, claim)| claim.version / 2).fold(map.generation, u64::max);
    is_needed.then_some(MigrationStep::Repair {
        generation: map.generation,
        next_generation: newest + 1,
        ranges,
    })
}
