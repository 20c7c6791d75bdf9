//! The cluster's settings: their checks, their way to topics and shards, and what expires by them.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::GroupKind;
use quorate_streams::group::{GroupRecord, Member, Offset};
use quorate_streams::settings::Edit;
use quorate_streams::settings::cluster::{self, ClusterSettings};
use quorate_streams::*;

use crate::cluster::{MEMBERS, Runner, SWEEP_MS};
use crate::common::{Batch, DAY_MS, START_MS, Shard, partition};
use crate::trash::{DELETION, fence, new_topic};

fn edits(pairs: &str) -> Vec<(String, Edit)> {
    let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.into(), Edit::Set(value.into()))).collect()
}

/// Returns a cluster's first change of settings.
fn first(pairs: &str) -> Command {
    Command::SetSettings {
        expected: 0,
        settings: ClusterSettings::default().edited(&edits(pairs), false).unwrap(),
    }
}

fn commit(topic: TopicId) -> Command {
    Command::SetOffsets { group: "g".into(), offsets: vec![(partition(topic.0, 0), Some(Offset::default()))] }
}

fn committed(shard: &Shard) -> usize {
    let query = Query::Offsets { group: "g".into(), partitions: None };
    let Answer::Offsets(offsets) = shard.state.query(&query) else { panic!("another answer") };
    offsets.committed.len()
}

fn subscribe(topic: u8) -> Command {
    let protocols = vec![("range".into(), Bytes::from(vec![0, 0, 0, 0, 0, 1, 0, 1, topic]))];
    let members = vec![Member { protocols, ..Member::default() }];
    let record = GroupRecord { protocol_type: "consumer".into(), members, ..GroupRecord::default() };
    Command::StoreGroup { name: "g".into(), record }
}

/// Returns a shard whose group reads the topic `a`, and also has an offset in `b`.
pub fn with_unsubscribed_topic() -> (Shard, Arc<Catalog>) {
    let mut shard = Shard::new();
    shard.apply(0, first("offsets.retention.minutes=1 log.retention.hours=1"));
    let create = |name| CatalogChange::Create { topic: new_topic(name, 1), salt: 1 };
    shard.apply(1, Command::Catalog(["a", "b"].map(create).into()));
    let Answer::Catalog(catalog) = shard.state.query(&Query::Catalog) else { panic!("another answer") };
    catalog.topics().for_each(|topic| _ = shard.apply(0, commit(topic.id)));
    shard.apply(0, subscribe(b'a'));
    (shard, catalog)
}

fn skip_days(runner: &mut Runner, days: u64) {
    runner.cluster.world().ahead_ms = MEMBERS.map(|id| (id, days * DAY_MS)).into();
    runner.pass(5 * SWEEP_MS);
    runner.cluster.world().check_restores();
}

#[test]
fn a_setting_that_would_not_hold_is_refused_by_its_name() {
    let edited = |pair: &str| ClusterSettings::default().edited(&edits(pair), false);
    for it in cluster::all().filter(|it| !it.default.is_empty()) {
        assert_eq!(edited(&format!("{}={}", it.name, it.default)).err(), None);
    }
    let refused = "num.io.threads=8 message.max.bytes=9000000 unclean.leader.election.enable=TRUE \
                   num.partitions=0 group.max.size=2001 group.max.session.timeout.ms=5 log.retention.hours=0";
    for pair in refused.split(' ') {
        assert!(edited(pair).unwrap_err().contains(&edits(pair)[0].0), "{pair}");
    }
}

#[test]
fn topics_follow_the_default_retention_unless_they_are_in_the_trash() {
    let mut runner = Runner::new(1, None);
    let streams = runner.cluster.member(2);
    let set =
        |runner: &mut Runner, pairs| runner.run(streams.edit_settings(&edits(pairs), false, false)).unwrap();
    assert!(set(&mut runner, "log.retention.hours=720").unwrap_err().contains("quorate upgrade"));
    runner.cluster.world().level = 7;
    let own = runner.create("own", 1, &[("retention.ms", "-1")]);
    let topics = [runner.create("plain", 1, &[]), runner.create("trashed", 1, &[]), own];
    let places = topics.each_ref().map(|it| it.partition(0).unwrap());
    for (shard, partition) in places {
        let append = Append { partition, batch: Batch::plain(1).sent(), first_new_producer: 0, ticket: None };
        runner.run(streams.append(vec![(shard, append)])).remove(0).unwrap();
    }
    let starts = |runner: &mut Runner| {
        skip_days(runner, 10);
        Vec::from_iter(runner.run(streams.bounds(places.into())).iter().map(|it| it.unwrap().start_offset))
    };
    assert!(set(&mut runner, "min.insync.replicas=3").unwrap_err().contains("at most 2"));
    set(&mut runner, "log.retention.hours=720").unwrap();
    assert_eq!(starts(&mut runner), [0, 0, 0]);
    let seen = runner.run(streams.catalog()).unwrap();
    runner.run(streams.trash_topics(&seen, &[topics[1].id], DELETION)).unwrap();
    set(&mut runner, "log.retention.minutes=1").unwrap();
    runner.cluster.world().check_restores();
    runner.run(streams.restore_topic(topics[1].id, DELETION.deleted_ms, None)).unwrap();
    assert_eq!(starts(&mut runner), [1, 0, 0]);
}

#[test]
fn a_shard_that_has_missed_a_change_expires_nothing_by_its_stale_copy() {
    let mut runner = Runner::new(1, None);
    let cluster = runner.cluster.clone();
    cluster.world().level = 7;
    let topic = runner.create("t", 1, &[]);
    let directory = cluster.world().directory.clone();
    let id = |name| directory.get(&GroupKind::Shard.name(name)).unwrap().id;
    cluster.world().commit(id("3"), 0, commit(topic.id));
    skip_days(&mut runner, 0);
    cluster.world().commit(id(CATALOG), 0, first("offsets.retention.minutes=43200"));
    for (days, expected) in [(10, 1), (20, 1), (31, 0)] {
        skip_days(&mut runner, days);
        // A delayed copy of other settings has no effect.
        cluster.world().commit(id("3"), 0, first("offsets.retention.minutes=1"));
        cluster.world().commit(id("3"), 0, Command::Sweep { now_ms: START_MS + days * DAY_MS });
        assert_eq!(committed(&cluster.world().log(id("3")).shard), expected);
    }
}

/// Returns a cluster of level 7 with three shards, in which the expiry of a group has begun. The first group
/// is empty, the second has a member that does not read its topic, and the third has no offsets.
fn with_unused_offsets() -> (Runner, [u32; 3]) {
    let mut runner = Runner::new(1, None);
    let cluster = runner.cluster.clone();
    cluster.world().level = 7;
    let topic = runner.create("t", 1, &[]);
    let directory = cluster.world().directory.clone();
    let shards = ["0", "1", "2"].map(|name| directory.get(&GroupKind::Shard.name(name)).unwrap().id);
    cluster.world().commit(shards[0], 0, commit(topic.id));
    cluster.world().commit(shards[1], 0, commit(topic.id));
    cluster.world().commit(shards[1], 0, subscribe(b'x'));
    skip_days(&mut runner, 0);
    cluster.world().commit(shards[2], 0, Command::SetOffsets { group: "g".into(), offsets: Vec::new() });
    (runner, shards)
}

/// Returns the number of groups and of offsets in each shard.
fn left_after(runner: &mut Runner, shards: [u32; 3], days: u64) -> [(usize, usize); 3] {
    skip_days(runner, days);
    let count = |shard: &Shard| (shard.state.group_names().len(), committed(shard));
    shards.map(|id| count(&runner.cluster.world().log(id).shard))
}

const KEPT: [(usize, usize); 3] = [(1, 1), (1, 1), (0, 0)];
const EXPIRED: [(usize, usize); 3] = [(0, 0), (1, 0), (0, 0)];

#[test]
fn offsets_never_expire_unless_their_retention_is_set() {
    let (mut runner, shards) = with_unused_offsets();
    runner.cluster.world().level = 8;
    for days in [8, 10_000] {
        assert_eq!(left_after(&mut runner, shards, days), KEPT);
    }
    let streams = runner.cluster.member(2);
    runner
        .run(streams.edit_settings(&edits("offsets.retention.minutes=10080"), false, false))
        .unwrap()
        .unwrap();
    assert_eq!(left_after(&mut runner, shards, 10_000), EXPIRED);
}

#[test]
fn offsets_expire_after_seven_days_below_level_8() {
    let (mut runner, shards) = with_unused_offsets();
    assert_eq!(left_after(&mut runner, shards, 6), KEPT);
    assert_eq!(left_after(&mut runner, shards, 8), EXPIRED);
}

#[test]
fn a_member_that_has_yet_to_reach_level_8_expires_no_offsets() {
    let (mut runner, shards) = with_unused_offsets();
    runner.cluster.world().applied_level = 8;
    assert_eq!(left_after(&mut runner, shards, 8)[..2], KEPT[..2]);
    runner.cluster.world().level = 8;
    assert_eq!(left_after(&mut runner, shards, 9), KEPT);
}

#[test]
fn a_group_is_not_deleted_with_an_offset_that_was_committed_after_the_check() {
    let mut shard = Shard::new();
    let topics = [TopicId(1), TopicId(2)];
    let delete = |count: usize| Command::DeleteGroupWithin {
        name: "g".into(),
        topics: topics[..count].iter().copied().collect(),
    };
    topics.into_iter().for_each(|topic| _ = shard.apply(0, commit(topic)));
    assert_eq!(shard.apply(0, delete(1)), Outcome::Each(vec![Some(Error::GroupNotEmpty)]));
    assert_eq!(committed(&shard), 2);
    assert_eq!(shard.apply(0, delete(2)), Outcome::Done);
    assert_eq!(committed(&shard), 0);
}

#[test]
fn offsets_of_an_unsubscribed_topic_expire_unless_it_is_used_or_trashed_meanwhile() {
    let b = TopicId(1025);
    let cases = [
        (vec![], 1),
        (vec![commit(b)], 2),
        (vec![subscribe(b'b')], 2),
        (vec![fence(b, 1, true)], 2),
        (vec![fence(b, 1, true), fence(b, 2, false)], 2),
    ];
    for (mut meanwhile, expected) in cases {
        let (mut shard, catalog) = with_unsubscribed_topic();
        for now_ms in [START_MS, START_MS + 60_000, START_MS + 60_001] {
            assert_eq!(committed(&shard), 2);
            let query = Query::Unsubscribed { catalog: catalog.clone(), now_ms };
            let Answer::Unsubscribed(unsubscribed) = shard.state.query(&query) else {
                panic!("another answer")
            };
            if now_ms > START_MS + 60_000 {
                meanwhile.drain(..).for_each(|command| _ = shard.apply(0, command));
            }
            shard.apply(now_ms, Command::ExpireOffsets { now_ms, unsubscribed });
            shard = shard.restored();
        }
        assert_eq!(committed(&shard), expected);
    }
}

#[test]
fn a_new_subscription_restarts_the_expiry_of_offsets() {
    let (mut shard, catalog) = with_unsubscribed_topic();
    for (after_ms, topic, expected) in [(0, b'a', 2), (1, b'b', 2), (70_000, b'a', 2), (130_001, b'a', 1)] {
        let now_ms = START_MS + after_ms;
        shard.apply(now_ms, subscribe(topic));
        let query = Query::Unsubscribed { catalog: catalog.clone(), now_ms };
        let Answer::Unsubscribed(unsubscribed) = shard.state.query(&query) else { panic!("another answer") };
        shard.apply(now_ms, Command::ExpireOffsets { now_ms, unsubscribed });
        assert_eq!(committed(&shard), expected);
    }
}

#[test]
fn producers_and_transactional_ids_expire_as_set() {
    let mut shard = Shard::new();
    shard.apply(0, first("producer.id.expiration.ms=10 transactional.id.expiration.ms=20"));
    let partition = partition(1, 0);
    let batch = Batch { producer: 1, epoch: 0, sequence: 0, ..Batch::plain(1) }.sent();
    shard.apply(
        START_MS,
        Command::Append(vec![Append { partition, batch, first_new_producer: 0, ticket: None }]),
    );
    let step = transaction::Step::Init { timeout_ms: 1, current: None, spare_id: Some(2) };
    shard.apply(START_MS, Command::Transact { id: "id".into(), step });
    for (after_ms, expected) in [(10, [false, false]), (11, [true, false]), (21, [true, true])] {
        shard.apply(START_MS, Command::Sweep { now_ms: START_MS + after_ms });
        let are_gone = [
            shard.state.query(&Query::Producers(partition)) == Answer::Producers(Ok(vec![])),
            shard.state.query(&Query::Transaction("id".into())) == Answer::Transaction(None),
        ];
        assert_eq!(are_gone, expected);
    }
}
