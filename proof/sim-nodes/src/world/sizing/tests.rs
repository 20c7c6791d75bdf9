//! Tests the balance of counts, bytes and loads. The module `long` tries more seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_group::cluster::decision::{Decision, Reason};
use quorate_group::cluster::placement::{self, Fitness};
use quorate_group::cluster::report::DiskSpace;
use quorate_kv::GroupKind::{Cache, Keyspace, Shard, Volume};
use quorate_kv::{BalancingChange, CacheSpec, DirectoryChange, Placement, ShardingChange};

use super::fleet::{Fleet, GIB};

const DISK: u64 = 1_000 * GIB;
const SMALL: Range<u64> = 1 << 20..2 << 20;
const LARGE: Range<u64> = 10 * GIB..14 * GIB;
const BUSY: u64 = 200_000;
const ROUNDS_PER_MINUTE: usize = 12;

impl Fleet {
    /// Seeds also differ in the ids of their groups. Odd ones have three zones.
    fn drawn(seed: u64, sizes: &[u64]) -> Fleet {
        let mut fleet = Fleet::new(seed, sizes);
        for id in fleet.create(Volume, seed as usize, SMALL) {
            fleet.change(DirectoryChange::Remove { id });
        }
        fleet.set_zones(seed);
        fleet
    }

    fn set_zones(&mut self, seed: u64) {
        for member in (1..=self.members.len() as u64).filter(|_| seed % 2 == 1) {
            self.change(DirectoryChange::Zone { member, zone: format!("z{}", member % 3) });
        }
    }

    fn run(&mut self, minutes: usize) -> Vec<Decision> {
        (0..minutes * ROUNDS_PER_MINUTE).flat_map(|_| self.round()).collect()
    }

    fn used_percent(&mut self) -> Vec<f64> {
        let percent = |it: DiskSpace| 100.0 * it.used_bytes as f64 / (it.used_bytes + it.free_bytes) as f64;
        self.reports().values().map(|report| percent(report.files_disk)).collect()
    }

    /// Each shard takes 1 GiB.
    fn create_cache(&mut self, shards: u32, is_volatile: bool) -> Option<Vec<u32>> {
        let mut spec = CacheSpec::default();
        spec.settings.quota_bytes = u64::from(shards) * GIB;
        spec.options.shards = shards;
        spec.cache.is_volatile = is_volatile;
        let directory = self.directory();
        let members = &self.state.meta().members;
        let count = spec.group_count();
        let placed = placement::choose_for_cache_shards(
            members,
            &directory,
            &spec.of_one_shard(),
            None,
            count,
            &|_| Fitness::Fit,
        )?;
        let name = format!("c{}", directory.last_id());
        self.change(DirectoryChange::Sharding(ShardingChange::Create {
            name,
            spec,
            write_quorum: 0,
            placed,
        }));
        Some((directory.last_id() + 1..).take(count).collect())
    }

    /// Returns a cluster in which member 1 leads three busy keyspaces, and their ids.
    fn with_busy_leader() -> (Fleet, Vec<u32>) {
        let mut fleet = Fleet::new(0, &[DISK; 3]);
        let mut ids = fleet.create(Keyspace, 9, SMALL);
        let leaders = fleet.leaders();
        ids.retain(|id| leaders[id].0 == 1);
        fleet.loads.extend(ids.iter().map(|id| (*id, BUSY)));
        (fleet, ids)
    }
}

fn gap(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max) - values.iter().copied().fold(100.0, f64::min)
}

fn unequal_disks_and_growth(seed: u64) {
    let mut fleet = Fleet::drawn(seed, &[1, 1, 1, 2, 2, 2].map(|size| size * DISK));
    let mean = fleet.random.between(8, 26) * GIB;
    fleet.create(Volume, 64, mean / 2..mean * 3 / 2);
    fleet.create(Keyspace, 20, SMALL);
    assert!(gap(&fleet.used_percent()) > 10.0);
    assert!(fleet.settle().iter().all(|it| it.kind == Volume), "seed {seed}");
    assert!(gap(&fleet.used_percent()) <= 10.0, "seed {seed}: {:?}", fleet.used_percent());
    let newcomer = fleet.join((1 + seed / 2 % 2) * DISK);
    fleet.set_zones(seed);
    let moved: u64 = fleet.settle().iter().map(|it| it.bytes).sum();
    let share = fleet.reports()[&newcomer].files_disk.used_bytes;
    assert!(moved > 0 && 10 * moved <= 12 * share, "seed {seed}: {moved} for {share}");
    let step = if seed % 2 == 1 { 3 } else { 1 };
    let peers = Vec::from_iter(fleet.used_percent().into_iter().step_by(step));
    assert!(gap(&peers) <= 10.0, "seed {seed}: {peers:?}");
}

fn six_busy_keyspaces(seed: u64) {
    let mut fleet = Fleet::drawn(seed, &vec![DISK; if seed % 4 < 2 { 6 } else { 9 }]);
    let mut ids = fleet.create(Keyspace, 60, SMALL);
    let leaders = fleet.leaders();
    ids.sort_by_cached_key(|id| if seed.is_multiple_of(3) { leaders[id].0 } else { fleet.random.next_u64() });
    fleet.loads.extend(ids[..6].iter().map(|id| (*id, BUSY)));
    fleet.run(25);
    assert_eq!(fleet.leader_range(&ids[..6])[1], 1, "seed {seed}");
    fleet.run(20);
    assert_eq!(fleet.leader_range(&ids[..6])[1], 1, "seed {seed}");
    assert!(fleet.run(15).len() <= 2, "seed {seed}");
}

fn nine_members(seed: u64) {
    let founders = if seed % 4 < 2 { 9 } else { 3 };
    let mut fleet = Fleet::drawn(seed, &vec![DISK; founders]);
    let cache = fleet.create_cache(9, false).expect("room");
    let shards = fleet.create(Shard, 12, SMALL);
    let keyspaces = Vec::from_iter((0..30).flat_map(|_| fleet.create(Keyspace, 1, SMALL)));
    assert_eq!(fleet.settle(), [], "seed {seed}");
    (founders..9).for_each(|_| _ = fleet.join(DISK));
    fleet.set_zones(seed);
    fleet.settle();
    let replicas = [Cache, Shard, Keyspace].map(|kind| fleet.replica_range(kind));
    assert_eq!(replicas, [[3, 3], [4, 4], [10, 10]], "seed {seed}");
    assert_eq!([cache, shards].map(|ids| fleet.leader_range(&ids)), [[1, 1], [1, 2]], "seed {seed}");
    assert!(fleet.leader_range(&keyspaces)[1] <= 5, "seed {seed}");
    fleet.loads.extend(keyspaces.iter().map(|id| (*id, BUSY)));
    fleet.settle();
    assert_eq!(fleet.leader_range(&keyspaces)[1], 4, "seed {seed}");
}

/// Draws disks, other programs' files, zones, sizes and loads.
fn any_cluster_comes_to_rest(seed: u64) {
    let mut fleet = Fleet::drawn(seed, &[4 * DISK; 3]);
    fleet.create(Volume, 64, 0..40 * GIB);
    let mut ids = fleet.create(Keyspace, 20, 0..GIB << (seed % 7));
    ids.extend(fleet.create(Shard, 12, SMALL));
    ids.extend(fleet.create_cache(5, false).expect("room"));
    fleet.change(DirectoryChange::Pin(Placement { id: ids[0], replicas: vec![1, 2, 3] }));
    for id in ids.iter().step_by(1 + seed as usize % 5) {
        fleet.loads.insert(*id, 2_000 << fleet.random.below(9));
    }
    for _ in 0..fleet.random.between(1, 10) {
        let [used_bytes, free_bytes] = [0, 100].map(|least| fleet.random.between(least, 2_000) * GIB);
        let id = fleet.join(0);
        fleet.disks.insert(id, DiskSpace { used_bytes, free_bytes });
        fleet.members.insert(id, if fleet.random.percent(25) { 4 } else { id });
    }
    fleet.set_zones(seed);
    let before = fleet.used_percent();
    let mut for_load = BTreeMap::new();
    for minute in 0..60 {
        for decision in fleet.run(1).iter().filter(|it| it.reason == Reason::Load) {
            assert!(for_load.insert(decision.placement.id, minute).is_none_or(|at| at + 10 <= minute));
        }
        let used = fleet.used_percent();
        assert!(used.iter().zip(&before).all(|(now, was)| *now <= was.max(85.0)), "seed {seed}: {used:?}");
    }
    // Noise may still take a member over a threshold, but no placement recurs.
    let late = fleet.run(60);
    let states =
        BTreeSet::from_iter(late.iter().map(|it| (it.placement.id, &it.placement.replicas, it.leadership)));
    assert!(states.len() == late.len() && late.len() <= 10, "seed {seed}: {late:?}");
    for (_, entry) in fleet.directory().iter() {
        let zones = BTreeSet::from_iter(entry.replicas.iter().map(|member| member % 3));
        assert!(seed.is_multiple_of(2) || zones.len() == 3, "seed {seed}: {entry:?}");
        assert!(entry.id != ids[0] || entry.replicas == [1, 2, 3]);
    }
}

#[test]
fn unequal_disks_fill_evenly_and_growth_moves_little() {
    (0..4).for_each(unequal_disks_and_growth);
}

#[test]
fn six_busy_keyspaces_among_sixty_get_six_leaders() {
    six_busy_keyspaces(0);
}

#[test]
fn nine_members_have_even_replicas_and_leaders() {
    (0..4).for_each(nine_members);
}

#[test]
fn noise_passes_nothing_between_two_equally_busy_members() {
    let mut fleet = Fleet::new(0, &[DISK; 4]);
    for (id, load) in fleet.create(Keyspace, 3, SMALL).into_iter().zip([BUSY, BUSY, BUSY / 100]) {
        fleet.change(DirectoryChange::SetReplicas { id, replicas: 2 });
        fleet.change(DirectoryChange::Pin(Placement { id, replicas: vec![1, 2] }));
        fleet.loads.insert(id, load);
    }
    fleet.run(15);
    assert_eq!(fleet.run(180), []);
}

#[test]
fn other_files_and_a_shared_disk_move_nothing() {
    let mut fleet = Fleet::new(0, &[DISK; 5]);
    fleet.disks.insert(1, DiskSpace { used_bytes: 3 * DISK, free_bytes: DISK });
    fleet.create(Volume, 65, 10 * GIB..10 * GIB + 1);
    assert_eq!(fleet.settle(), []);

    let mut fleet = Fleet::new(0, &[5 * DISK; 5]);
    fleet.members.values_mut().for_each(|disk| *disk = 1);
    fleet.create(Volume, 10, 0..150 * GIB);
    assert_eq!(fleet.settle(), []);
}

#[test]
fn members_on_one_disk_do_not_count_its_room_twice() {
    let mut fleet = Fleet::new(0, &[2 * DISK; 3]);
    [Volume, Keyspace].into_iter().for_each(|kind| _ = fleet.create(kind, 64, LARGE));
    (0..2).for_each(|_| _ = fleet.join(0));
    fleet.members.insert(5, 4);
    fleet.disks.insert(4, DiskSpace { used_bytes: 4 * DISK, free_bytes: DISK });
    fleet.settle();
    assert!((84.0..=85.0).contains(&fleet.used_percent()[4]), "{:?}", fleet.used_percent());
}

#[test]
fn the_rate_and_the_switch_hold_up_balancing_but_not_repair() {
    let mut fleet = Fleet::new(0, &[DISK; 4]);
    fleet.create(Volume, 64, GIB..GIB + 1);
    fleet.change(DirectoryChange::Balancing(BalancingChange::Rate(GIB / 60)));
    fleet.change(DirectoryChange::Balancing(BalancingChange::Switch { is_off: true }));
    fleet.join(DISK);
    assert_eq!(fleet.settle(), []);
    fleet.change(DirectoryChange::Balancing(BalancingChange::Switch { is_off: false }));
    assert!((9..=11).contains(&fleet.run(10).len()));
    for (member, is_off) in [(2, false), (3, true)] {
        fleet.change(DirectoryChange::Balancing(BalancingChange::Switch { is_off }));
        fleet.down.insert(member);
        assert!(fleet.run(7).iter().filter(|it| it.reason == Reason::Repair).count() > 40);
        assert!(fleet.directory().iter().all(|(_, it)| !it.replicas.contains(&member)));
    }
}

#[test]
fn repair_prefers_emptier_disks_to_members_with_fewer_replicas() {
    let mut fleet = Fleet::new(0, &[1, 1, 1, 3, 3, 3, 3, 3].map(|size| size * DISK));
    fleet.create(Volume, 100, 18 * GIB..20 * GIB);
    fleet.settle();
    fleet.change(DirectoryChange::Balancing(BalancingChange::Switch { is_off: true }));
    fleet.down.insert(8);
    fleet.run(8);
    assert!(gap(&fleet.used_percent()[..7]) <= 10.0, "{:?}", fleet.used_percent());
}

#[test]
fn a_burst_moves_nothing() {
    let (mut fleet, _) = Fleet::with_busy_leader();
    assert_eq!(fleet.run(1), []);
    fleet.loads.clear();
    assert_eq!(fleet.settle(), []);
}

#[test]
fn a_replica_that_has_moved_for_its_load_stays_through_a_pause_of_that_load() {
    let mut fleet = Fleet::new(0, &[DISK; 2]);
    let ids = fleet.create(Keyspace, 4, SMALL);
    for (id, member) in ids.iter().copied().zip([1, 1, 2, 2]) {
        fleet.change(DirectoryChange::SetReplicas { id, replicas: 1 });
        fleet.change(DirectoryChange::Pin(Placement { id, replicas: vec![member] }));
    }
    fleet.run(1);
    let first = fleet.directory().iter().map(|(_, it)| it.last_move()).filter(|it| it.id == ids[0]).collect();
    fleet.change(DirectoryChange::Unpin(first));
    fleet.loads.extend([(ids[0], BUSY), (ids[1], BUSY)]);
    assert!((0..30).any(|_| fleet.run(1).iter().any(|it| it.reason == Reason::Load)));
    fleet.loads.clear();
    assert_eq!(fleet.run(8), []);
    assert!(fleet.run(30).iter().map(|it| it.reason).eq([Reason::Count]));
}

#[test]
fn a_chosen_leader_has_a_substitute_and_is_forgotten_once_its_group_is_idle() {
    let (mut fleet, ids) = Fleet::with_busy_leader();
    assert!(fleet.settle().iter().map(|it| it.reason).eq([Reason::Load; 2]));
    assert_eq!(fleet.leader_range(&ids), [1, 1]);
    fleet.down.insert(2);
    assert_eq!(fleet.run(4), []);
    assert_eq!(fleet.leader_range(&ids), [0, 2]);
    fleet.down.clear();
    fleet.loads.clear();
    fleet.run(55);
    assert_eq!(fleet.leader_range(&ids), [1, 1]);
    fleet.run(10);
    assert!(fleet.directory().balancing().leaders.is_empty());
}

#[test]
fn a_new_member_gets_the_caches_that_fit_and_that_a_move_cannot_empty() {
    let mut fleet = Fleet::new(0, &[DISK; 3]);
    (1..=3).for_each(|member| fleet.change(DirectoryChange::CacheMemory { member, bytes: 12 * GIB }));
    let [volatile, durable] =
        [true, false].map(|is_volatile| fleet.create_cache(6, is_volatile).expect("room"));
    fleet.loads.extend(volatile.iter().map(|id| (*id, BUSY)));
    let member = fleet.join(DISK);
    fleet.change(DirectoryChange::CacheMemory { member, bytes: 3 * GIB });
    let moves = fleet.settle();
    assert!(moves.len() == 3 && moves.iter().all(|it| durable.contains(&it.placement.id)), "{moves:?}");
}

#[test]
fn a_cache_can_take_all_memory_of_unequal_members() {
    let mut fleet = Fleet::new(0, &[DISK; 7]);
    for (member, size) in (1..).zip([1, 1, 1, 1, 3, 4, 4]) {
        fleet.change(DirectoryChange::CacheMemory { member, bytes: size * GIB });
    }
    assert_eq!([6, 5].map(|shards| fleet.create_cache(shards, false).is_some()), [false, true]);
}

mod long {
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    use super::*;
    use crate::world::sizing::traffic;

    /// Tries all seeds, so that a failure shows how rare it is.
    fn for_many_seeds(property: fn(u64)) {
        let failed =
            Vec::from_iter((40..80).filter(|&seed| std::panic::catch_unwind(|| property(seed)).is_err()));
        assert!(failed.is_empty(), "seeds {failed:?}");
    }

    #[test]
    fn unequal_disks_fill_evenly_and_growth_moves_little() {
        for_many_seeds(unequal_disks_and_growth);
    }

    #[test]
    fn six_busy_keyspaces_among_sixty_get_six_leaders() {
        for_many_seeds(six_busy_keyspaces);
    }

    #[test]
    fn nine_members_have_even_replicas_and_leaders() {
        for_many_seeds(nine_members);
    }

    #[test]
    fn mixed_clusters_come_to_rest() {
        for_many_seeds(any_cluster_comes_to_rest);
    }

    #[test]
    fn only_a_put_to_the_default_keyspace_costs_more_with_more_members() {
        let [three, five] = [3, 5].map(|members| traffic(members).expect("it serves"));
        assert!(five.default_put.bytes > 1.8 * three.default_put.bytes, "{three:?} {five:?}");
        assert!(five.keyspace_put.bytes < 1.1 * three.keyspace_put.bytes, "{three:?} {five:?}");
    }

    /// Returns the processor time that this thread has used, which other load on the machine does not change.
    fn processor_time() -> Duration {
        Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a duration")
    }

    #[test]
    fn a_full_directory_on_a_hundred_members_is_planned_quickly() {
        let mut fleet = Fleet::drawn(1, &Vec::from_iter((0..100).map(|at| DISK << (at % 2))));
        fleet.create(Volume, 1_000, LARGE);
        let ids = fleet.create(Keyspace, 9_000, 0..GIB);
        fleet.loads.extend(ids.iter().step_by(30).map(|id| (*id, BUSY)));
        let mut times = Vec::from_iter((0..60).map(|_| {
            let before = processor_time();
            fleet.round();
            processor_time() - before
        }));
        times.sort_unstable();
        println!("a round with all reports takes {:?}, and at most {:?}", times[30], times[59]);
        assert!(times[59] < Duration::from_secs(5), "the balancer runs every five seconds");
        assert!(gap(&fleet.used_percent()) <= 10.0, "{:?}", fleet.used_percent());
    }
}
