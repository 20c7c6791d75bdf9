//! The limits that the clients of a shard share.

use std::ops::Range;

use quorate_streams::group::{GroupAnswer, GroupCall, Identity, Offset};
use quorate_streams::limits::{EARLY_PRODUCER_EXPIRY_MS, Limit};
use quorate_streams::record::{Record, build_transactional};
use quorate_streams::transaction::{Producer, Ticket};
use quorate_streams::{Answer, Append, Command, Error, Outcome, PartitionId, Query};

use crate::cluster::{Runner, SWEEP_MS};
use crate::common::{Batch, DAY_MS, START_MS, Shard, partition};
use crate::leader::{Leader, commit};

fn first_batch(partition: PartitionId, producer: i64) -> Append {
    let batch = Batch { producer, epoch: 0, sequence: 0, ..Batch::plain(0) }.sent();
    Append { partition, batch, first_new_producer: 0, ticket: None }
}

fn append(shard: &mut Shard, append: Append) -> Result<i64, Error> {
    let Outcome::Appended(results) = shard.apply(START_MS, Command::Append(vec![append])) else { panic!() };
    assert!(*shard.restored().state == *shard.state);
    results[0].map(|it| it.base_offset)
}

#[test]
fn a_retry_is_recognized_among_many_producers_only_from_level_7_on() {
    let mut runner = Runner::new(0, None);
    let streams = runner.cluster.member(1);
    for (level, expected) in [(6, 1_001), (7, 0)] {
        runner.cluster.world().level = level;
        let (shard, id) = runner.create(&format!("t{level}"), 1, &[]).partition(0).unwrap();
        let appends = (0..=1_000).chain([0]).map(|producer| (shard, first_batch(id, producer)));
        assert_eq!(runner.run(streams.append(appends.collect()))[1_001].unwrap().base_offset, expected);
    }
    runner.cluster.world().check_restores();
}

#[test]
fn a_topic_with_too_many_producers_costs_other_topics_nothing() {
    let shard = &mut Shard::new();
    shard.apply(0, Command::SetLimits(vec![(Limit::Producers, 80)]));
    let write =
        |shard: &mut Shard, topic, producer| append(shard, first_batch(partition(topic, 0), producer));
    (0..70).for_each(|producer| assert_eq!(write(shard, 1, producer), Ok(producer)));
    assert_eq!(write(shard, 1, 70), Err(Error::TooManyProducers));
    assert_eq!(write(shard, 1, -1), Ok(70));
    assert_eq!(write(shard, 2, 70), Ok(0));
    // Each partition has room for some producers even in a full shard.
    assert_eq!((0..20).filter(|producer| write(shard, 3, *producer).is_ok()).count(), 16);
    shard.apply(START_MS, Command::Sweep { now_ms: START_MS + EARLY_PRODUCER_EXPIRY_MS });
    assert_eq!(write(shard, 1, 0), Ok(0));
    shard.apply(START_MS, Command::Sweep { now_ms: START_MS + EARLY_PRODUCER_EXPIRY_MS + 1 });
    assert_eq!(write(shard, 1, 70), Ok(71));
    assert_eq!(write(shard, 2, 70), Ok(0));
}

#[test]
fn a_crowded_topic_recognizes_a_retry_after_two_hours_only_from_level_8_on() {
    for (level, expected) in [(7, 70), (8, 0)] {
        let mut runner = Runner::new(0, None);
        runner.cluster.world().level = level;
        let streams = runner.cluster.member(1);
        let (shard, id) = runner.create("t", 1, &[]).partition(0).unwrap();
        runner.run(streams.set_limits(vec![(Limit::Producers, 80)])).unwrap();
        runner.run(streams.append((0..70).map(|producer| (shard, first_batch(id, producer))).collect()));
        runner.cluster.world().ahead_ms.values_mut().for_each(|ms| *ms += 2 * EARLY_PRODUCER_EXPIRY_MS);
        runner.pass(10 * SWEEP_MS);
        let retried = runner.run(streams.append(vec![(shard, first_batch(id, 0))]));
        assert_eq!(retried[0].unwrap().base_offset, expected);
        runner.cluster.world().check_restores();
    }
}

#[test]
fn a_producer_is_kept_during_its_transaction() {
    let shard = &mut Shard::new();
    shard.apply(0, Command::SetLimits(Vec::new()));
    let ticket = Some(Ticket { id: "id".into(), producer: Producer { id: 1, epoch: 0 }, number: 1 });
    let batch = build_transactional(&[Record::default()], (1, 0, 0));
    for _ in 0..2 {
        let again =
            Append { batch: batch.clone(), ticket: ticket.clone(), ..first_batch(partition(1, 0), 1) };
        assert_eq!(append(shard, again), Ok(0));
        shard.apply(START_MS, Command::Sweep { now_ms: START_MS + 2 * DAY_MS });
    }
}

#[test]
fn abandoned_groups_leave_room_for_small_groups_and_for_those_in_use() {
    // Each offset counts 98 bytes, so there is room for 3,200.
    let leader = &mut Leader::new();
    leader.shard.apply(0, Command::SetLimits(vec![(Limit::OffsetBytes, 98 * 3_200)]));
    let abandon = |leader: &mut Leader, indexes: Range<u32>| {
        let offsets = indexes.map(|index| (partition(1, index), Some(Offset::default()))).collect();
        leader.shard.apply(0, Command::SetOffsets { group: "a".into(), offsets });
    };
    let send = |leader: &mut Leader, indexes: Range<u8>| {
        leader.call(commit(&Identity::default(), -1, &Vec::from_iter(indexes)))
    };
    abandon(leader, 0..2_700);
    assert_eq!(send(leader, 0..200), Err(Error::TooManyGroups));
    assert_eq!(send(leader, 0..150), Ok(GroupAnswer::Done));
    abandon(leader, 2_700..2_851);
    assert_eq!(send(leader, 0..200), Ok(GroupAnswer::Done));
    abandon(leader, 2_851..2_900);
    assert_eq!(send(leader, 199..201), Ok(GroupAnswer::Each(vec![None, Some(Error::TooManyGroups)])));
    let offsets = vec![(partition(1, 0), Offset { metadata: "m".repeat(4_000), ..Offset::default() })];
    let growing = GroupCall::Commit { identity: Identity::default(), generation: -1, offsets };
    assert_eq!(leader.call(growing), Err(Error::TooManyGroups));
    leader.shard.apply(0, Command::DeleteGroup("a".into()));
    assert_eq!(send(leader, 199..201), Ok(GroupAnswer::Done));
}

#[test]
fn large_transactions_leave_room_for_the_offsets_of_small_ones() {
    let shard = &mut Shard::new();
    shard.apply(0, Command::SetLimits(vec![(Limit::PendingOffsetBytes, 41 * 800)]));
    let mut hold = |id, count| {
        let ticket = Ticket { id: "id".into(), producer: Producer { id, epoch: 0 }, number: 1 };
        let offsets = (0..count).map(|index| (partition(1, index), Offset::default())).collect();
        shard.apply(0, Command::HoldOffsets { ticket, group: "g".into(), offsets })
            == Outcome::Each(vec![None])
    };
    assert_eq!((0..8).filter(|id| hold(*id, 100)).count(), 7);
    assert!(hold(8, 3));
}

#[test]
fn a_shard_that_has_missed_a_change_of_limits_gets_it_with_a_sweep() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    runner.create("t", 1, &[]);
    let change = vec![(Limit::Groups, 5)];
    assert_eq!(runner.run(cluster.member(1).set_limits(change.clone())), Err(Error::NotAllUpgraded));
    let directory = cluster.world().directory.clone();
    let id = |name| directory.get(&quorate_kv::GroupKind::Shard.name(name)).unwrap().id;
    runner.pass(2 * SWEEP_MS);
    assert_eq!(cluster.world().log(id("3")).shard.state.query(&Query::Limits), Answer::Limits(None));
    cluster.world().level = 7;
    cluster.world().commit(id(quorate_streams::CATALOG), 0, Command::SetLimits(change));
    runner.pass(2 * SWEEP_MS);
    assert_eq!(cluster.world().log(id("3")).shard.state.limit(Limit::Groups), 5);
}
