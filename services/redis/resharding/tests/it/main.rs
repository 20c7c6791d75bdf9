//! What a resharder makes of a survey. The simulator tests whole migrations (`proof/sim-caches`).

use quorate_commands::shard_steps::{Piece, ShardReply, ShardStatus, ShardStep};
use quorate_kv::{MigrationStep, ShardMap};
use quorate_resharding::{Action, Resharder};
use quorate_table::{Ownership, SlotSet};

const LOW: std::ops::RangeInclusive<u16> = 0..=8_191;
const HIGH: std::ops::RangeInclusive<u16> = 8_192..=16_383;

fn map() -> ShardMap {
    ShardMap::new(vec![1, 2], 1_000, false)
}

fn status(version: u64, served: SlotSet) -> ShardStatus {
    let ownership = Ownership { version, served, frozen: SlotSet::default() };
    ShardStatus { ownership, bytes: 100, room_bytes: 50, used_bytes: 600, ..ShardStatus::default() }
}

/// Returns the action that follows a survey.
fn round(resharder: &mut Resharder, map: &ShardMap, statuses: &[ShardStatus]) -> Action {
    let mut action = resharder.advance(map, Ok(ShardReply::Done));
    while let Action::Ask(shard, ShardStep::Survey(_)) = action {
        let status = statuses.get(shard as usize - 1).cloned();
        action = resharder.advance(map, status.map(ShardReply::Status).ok_or_else(|| "silence".into()));
    }
    action
}

fn stall(map: &ShardMap, statuses: &[ShardStatus]) -> String {
    let mut resharder = Resharder::default();
    (0..3).for_each(|_| assert!(matches!(round(&mut resharder, map, statuses), Action::Wait(_))));
    resharder.stall().into()
}

#[test]
fn a_lack_of_memory_stalls_with_a_reason() {
    let statuses = |version| [LOW, HIGH].map(|slots| status(version, SlotSet::of(slots)));
    let mut map = map();
    map.wanted = 1;
    assert!(stall(&map, &statuses(2)).starts_with("shard 1: it has room for 50 bytes"));
    assert!(map.step(&MigrationStep::Begin(map.next_migration(1).unwrap())));
    assert!(map.step(&MigrationStep::End { generation: 1 }));
    map.wanted = 2;
    assert!(stall(&map, &statuses(4)).starts_with("shard 1: it holds 600 bytes"));

    let mut evicting = statuses(4).map(|status| ShardStatus { can_evict: true, ..status });
    let finish = Action::Change(MigrationStep::Finish { generation: 1 });
    assert_eq!(round(&mut Resharder::default(), &map, &evicting), finish);
    evicting[1].used_bytes = 0;
    assert!(stall(&map, &evicting).starts_with("shard 1: it holds 600 bytes"));
}

#[test]
fn an_empty_shard_gets_its_slots_only_if_no_other_has_their_keys() {
    let after = |first| round(&mut Resharder::default(), &map(), &[first, ShardStatus::default()]);
    let assignment = ShardStep::Assign { version: 2, slots: SlotSet::of(HIGH) };
    assert_eq!(after(status(2, SlotSet::of(LOW))), Action::Ask(2, assignment));
    let Action::Change(repair) = after(status(0, SlotSet::all())) else { panic!("no repair") };
    let mut repaired = map();
    assert!(repaired.step(&repair) && repaired.slot_count(2) == 0);
    assert_eq!(stall(&map(), &[status(0, SlotSet::all())]), "shard 2: silence");
}

/// Removes the last of `count` shards, which take every step. Returns the number of surveys and assignments.
fn shrink(count: u32, mut before_survey: impl FnMut(&ShardMap, &mut [Ownership])) -> u32 {
    let mut map = ShardMap::new(Vec::from_iter(0..count), 1_000, false);
    let mut shards = vec![Ownership::default(); count as usize];
    map.wanted -= 1;
    let mut resharder = Resharder::default();
    let mut reply = ShardReply::Done;
    let mut requests = 0;
    while map.shards.len() == count as usize {
        match resharder.advance(&map, Ok(std::mem::replace(&mut reply, ShardReply::Done))) {
            Action::Ask(shard, ShardStep::Survey(_)) => {
                requests += 1;
                before_survey(&map, &mut shards);
                let ownership = shards[shard as usize].clone();
                reply = ShardReply::Status(ShardStatus { ownership, ..ShardStatus::default() });
            }
            Action::Ask(shard, ShardStep::Assign { version, slots }) => {
                requests += 1;
                shards[shard as usize] = status(version, slots).ownership;
            }
            Action::Ask(shard, ShardStep::BeginImport { version, slots }) => {
                let target = &mut shards[shard as usize];
                assert_eq!(target.version + 1, version, "a fence would not hold");
                *target = status(version, target.served.union(&slots)).ownership;
            }
            Action::Ask(_, ShardStep::Pull { .. }) => {
                reply = ShardReply::Piece(Piece { is_last: true, ..Piece::default() });
            }
            Action::Change(step) => assert!(map.step(&step)),
            Action::Ask(..) | Action::Wait(_) => assert!(!resharder.is_failing()),
        }
    }
    requests
}

#[test]
fn the_requests_of_a_resharding_are_linear_in_the_shards() {
    for count in [32, 64] {
        let requests = shrink(count, |_, _| {});
        assert!(requests < 30 * count, "{requests} requests for {count} shards");
    }
}

#[test]
fn a_source_that_was_set_back_causes_a_full_survey() {
    let mut surveys = 0;
    shrink(32, |map, shards| {
        if map.generation == 1 {
            surveys += 1;
            shards[31] = Ownership::default();
        }
    });
    assert_eq!(surveys, 2 + 32);
}
