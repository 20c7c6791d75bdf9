//! Tests of sharded caches in the directory.

use alloc::vec;

use quorate_golden::encodings::{Form, check, variant};
use quorate_protocol::codec::{Reader, Writer};

use super::*;
use crate::{Deletion, DirectoryChange, TrashChange};

const CACHE: u32 = 2;

/// Applies a change atomically, as the first group does.
fn apply(directory: &mut Directory, change: DirectoryChange) -> Result<(), Error> {
    let mut changed = directory.clone();
    changed.change(&Reader::whole(Writer::whole(&change)).expect("a change"), &[1, 2, 3])?;
    assert_eq!(Reader::whole::<Sharding>(Writer::whole(changed.sharding())).as_ref(), Ok(changed.sharding()));
    *directory = changed;
    Ok(())
}

fn spec(shards: u32, quota_bytes: u64) -> CacheSpec {
    CacheSpec {
        settings: GroupSettings { port: 6379, quota_bytes, ..GroupSettings::default() },
        cache: CacheSettings::default(),
        options: CacheOptions { shards, is_proxy: false, memcached_port: 11211 },
    }
}

fn placed(shards: core::ops::Range<usize>) -> Vec<Vec<u64>> {
    shards.map(|index| vec![index as u64 % 3 + 1]).collect()
}

fn create(directory: &mut Directory, name: &str, spec: CacheSpec) -> Result<(), Error> {
    let placed = placed(0..spec.group_count());
    let change = ShardingChange::Create { name: name.into(), spec, write_quorum: 0, placed };
    apply(directory, DirectoryChange::Sharding(change))
}

fn set(directory: &mut Directory, spec: CacheSpec) -> Result<(), Error> {
    let placed = placed(directory.cache_groups(CACHE).len()..spec.group_count());
    let change = ShardingChange::Set { cache: CACHE, spec, write_quorum: 0, placed };
    apply(directory, DirectoryChange::Sharding(change))
}

fn with_cache(shards: u32) -> Directory {
    let mut directory = Directory::default();
    create(&mut directory, "a", spec(shards, 1200)).expect("a cache");
    directory
}

fn map(directory: &Directory) -> &ShardMap {
    directory.shard_map(CACHE).expect("a map")
}

/// Carries out one migration, and returns the number of its slots.
fn migrate(directory: &mut Directory) -> Option<u32> {
    let migration = map(directory).next_migration(1000)?;
    let generation = migration.generation;
    let steps = [
        MigrationStep::Begin(migration),
        MigrationStep::Route { generation },
        MigrationStep::End { generation },
    ];
    for expected in [Ok(()), Err(Error::NotFound)] {
        for step in steps.clone() {
            let change = DirectoryChange::Sharding(ShardingChange::Migrate { cache: CACHE, step });
            assert_eq!(apply(directory, change), expected);
        }
    }
    assert_eq!(map(directory).shard_of(migration.slots.first), migration.target);
    Some(migration.slots.count())
}

fn reshard(directory: &mut Directory) -> u32 {
    let moved = core::iter::from_fn(|| migrate(directory)).sum();
    let step = MigrationStep::Finish { generation: map(directory).generation };
    assert!(map(directory).is_resharding());
    assert_eq!(
        apply(directory, DirectoryChange::Sharding(ShardingChange::Migrate { cache: CACHE, step })),
        Ok(())
    );
    moved
}

fn shares(directory: &Directory) -> Vec<u64> {
    directory.cache_groups(CACHE).iter().map(|(_, entry)| entry.settings.quota_bytes).collect()
}

fn names(directory: &Directory) -> Vec<&str> {
    directory.of_kind(GroupKind::Cache).map(|(name, _)| name).collect()
}

#[test]
fn a_resharding_moves_the_fewest_slots_and_shrinks_shares_only_at_its_end() {
    let directory = &mut with_cache(2);
    assert_eq!(set(directory, spec(4, 1200)), Ok(()));
    assert_eq!(shares(directory), [600, 600, 300, 300]);
    assert_eq!(reshard(directory), 8192);
    assert_eq!(shares(directory), [300; 4]);
    assert_eq!(set(directory, spec(3, 1200)), Ok(()));
    assert_eq!(shares(directory), [400, 400, 400, 300]);
    assert_eq!(reshard(directory), 4096);
    assert_eq!(names(directory), ["a", "a.2", "a.3"]);
    assert_eq!(directory.caches().settings.len(), 3);
}

#[test]
fn a_resharding_can_be_redirected_at_any_time() {
    let directory = &mut with_cache(0);
    for shards in [7, 2, 12, 5, 1] {
        assert_eq!(set(directory, spec(shards, 1200)), Ok(()));
        for _ in 0..3 {
            migrate(directory);
        }
    }
    reshard(directory);
    assert_eq!(shares(directory), [1200]);
    assert_eq!(map(directory).ranges().count(), 1);
    assert_eq!(set(directory, spec(0, 1200)), Err(Error::NotFound));
}

#[test]
fn members_are_charged_for_their_shards() {
    let directory = &mut with_cache(3);
    for member in 1..=3 {
        assert_eq!(apply(directory, DirectoryChange::CacheMemory { member, bytes: 500 }), Ok(()));
    }
    assert_eq!(set(directory, spec(2, 1200)), Err(Error::NoCacheMemory));
    assert_eq!(set(directory, spec(4, 1200)), Err(Error::NoCacheMemory));
    assert_eq!(set(directory, spec(3, 1500)), Ok(()));
}

#[test]
fn shards_are_trashed_restored_and_removed_together() {
    let directory = &mut with_cache(2);
    let deletion = Deletion { deleted_ms: 1, expires_ms: 2, application: 0 };
    let delete = |id| DirectoryChange::Trash(TrashChange::Delete { id, deletion });
    assert_eq!(directory.live(GroupKind::Cache).count(), 1);
    assert_eq!(apply(directory, delete(3)), Err(Error::NotFound));
    assert_eq!(apply(directory, DirectoryChange::Remove { id: 3 }), Err(Error::NotFound));
    assert_eq!(apply(directory, delete(CACHE)), Ok(()));
    assert!(directory.is_trashed(3));
    assert_eq!(create(directory, "a", spec(3, 30)), Ok(()));
    let restore = TrashChange::Restore { id: CACHE, port: 6379, replaced: Some(deletion) };
    assert_eq!(apply(directory, DirectoryChange::Trash(restore)), Ok(()));
    assert_eq!(names(directory), ["a", "a.2", "a.2~5", "a.3~6", "a~4"]);
    assert_eq!(Vec::from_iter(directory.ports()), [("cache/a", 6379), ("cache/a", 11211)]);
    for id in [4, CACHE] {
        assert_eq!(apply(directory, DirectoryChange::Remove { id }), Ok(()));
    }
    assert!(directory.is_empty() && directory.sharding().is_empty() && directory.caches().is_empty());
}

#[test]
fn no_port_is_used_twice() {
    let directory = &mut with_cache(0);
    for (port, memcached_port) in [(11211, 0), (1, 11211), (1, 6379), (1, 1)] {
        let mut other = spec(0, 1);
        other.settings.port = port;
        other.options.memcached_port = memcached_port;
        assert_eq!(create(directory, "b", other), Err(Error::PortTaken));
    }
}

#[test]
fn only_a_shard_without_replicas_is_reset() {
    let directory = &mut with_cache(2);
    let slots = Vec::from_iter(map(directory).slots_of(3));
    let reset =
        DirectoryChange::Sharding(ShardingChange::ResetLost { shard: 3, write_quorum: 0, replicas: vec![3] });
    assert_eq!(apply(directory, reset.clone()), Err(Error::NotFound));
    directory.remove_member(2);
    assert_eq!(apply(directory, reset), Ok(()));
    assert_eq!(Vec::from_iter(map(directory).slots_of(4)), slots);
    assert_eq!(names(directory), ["a", "a.2"]);
}

#[test]
fn the_oldest_surviving_shard_succeeds_a_lost_first_one() {
    let directory = &mut with_cache(3);
    let reset = |shard| {
        DirectoryChange::Sharding(ShardingChange::ResetLost { shard, write_quorum: 0, replicas: vec![3] })
    };
    assert_eq!(apply(directory, reset(CACHE)), Err(Error::NotFound));
    directory.remove_member(1);
    directory.remove_member(2);
    assert_eq!(apply(directory, reset(CACHE)), Err(Error::NotFound));
    assert_eq!(apply(directory, reset(3)), Ok(()));
    assert_eq!(apply(directory, reset(CACHE)), Ok(()));

    let groups = directory.cache_groups(4);
    assert_eq!(Vec::from_iter(groups.iter().map(|it| (it.0, it.1.id))), [("a", 4), ("a.2", 5), ("a.3", 6)]);
    assert_eq!(directory.cache_spec(groups[0].1), spec(3, 1200));
    assert_eq!(Vec::from_iter(directory.ports()), [("cache/a", 6379), ("cache/a", 11211)]);
    assert_eq!([4, 5, 6].map(|shard| directory.cache_of(shard)), [4; 3]);
    let owners = directory.shard_map(4).expect("a map").ranges().map(|(_, shard)| shard);
    assert_eq!(Vec::from_iter(owners), [6, 5, 4]);
}

#[test]
fn a_map_with_a_gap_is_not_decoded() {
    let mut sharding = with_cache(3).sharding;
    sharding.maps.values_mut().for_each(|map| _ = map.owners.remove(1));
    assert!(Reader::whole::<Sharding>(Writer::whole(&sharding)).is_err());
}

#[test]
fn the_encodings_are_those_of_level_7() {
    let directory = &mut with_cache(2);
    let spec = spec(3, 1200);
    assert_eq!(set(directory, spec), Ok(()));
    let step = MigrationStep::Begin(map(directory).next_migration(9).expect("a migration"));
    let steps = [
        step.clone(),
        MigrationStep::Route { generation: 1 },
        MigrationStep::End { generation: 2 },
        MigrationStep::Finish { generation: 3 },
        MigrationStep::Repair {
            generation: 4,
            next_generation: 5,
            ranges: map(directory).ranges().collect(),
        },
    ];
    check("tests/encodings/migrations-level-7.txt", &Form::of(variant), steps);
    let changes = [
        ShardingChange::Migrate { cache: CACHE, step },
        ShardingChange::Create { name: "a".into(), spec, write_quorum: 1, placed: placed(0..3) },
        ShardingChange::Set { cache: CACHE, spec, write_quorum: 1, placed: placed(2..3) },
        ShardingChange::ResetLost { shard: 3, write_quorum: 1, replicas: vec![2] },
    ]
    .map(DirectoryChange::Sharding);
    assert_eq!(apply(directory, changes[0].clone()), Ok(()));
    check("tests/encodings/sharding-changes-level-7.txt", &Form::of(variant), changes);
    check("tests/encodings/sharding-level-7.txt", &Form::of(variant), [directory.sharding().clone()]);
}
