//! Tests of added shards.

use quorate_kv::{Directory, DirectoryChange, GroupKind, Member, Members};
use quorate_streams::limits::Limit;
use quorate_streams::*;

use crate::cluster::{Runner, SWEEP_MS};
use crate::common::{Batch, Shard};
use crate::encodings::check_at;
use crate::transactions::Writer;
use crate::trash::new_topic;

fn shards_of(topic: &Topic) -> Vec<u8> {
    (0..).map_while(|index| topic.partition(index)).map(|(shard, _)| shard).collect()
}

fn id_of(runner: &Runner, shard: &str) -> Option<u32> {
    runner.cluster.world().directory.get(&GroupKind::Shard.name(shard)).map(|entry| entry.id)
}

/// Returns a cluster of level 7 with the initial shards and the topic `old`, and its first member.
fn start() -> (Runner, Streams) {
    let mut runner = Runner::new(1, None);
    runner.create("old", 11, &[]);
    let streams = runner.cluster.member(1);
    runner.run(streams.add_shards(14)).unwrap();
    assert_eq!(id_of(&runner, "12"), None, "level 6 cannot read more");
    runner.cluster.world().level = 7;
    (runner, streams)
}

fn append(runner: &mut Runner, topic: &Topic) -> Result<Appended, Error> {
    let (shard, partition) = topic.partition(0).unwrap();
    let batch = Batch { padding: 2_000, ..Batch::plain(7) }.sent();
    let append = Append { partition, batch, first_new_producer: 0, ticket: None };
    let streams = runner.cluster.member(2);
    runner.run(streams.append(vec![(shard, append)])).remove(0)
}

#[test]
fn each_running_member_gets_a_shard_up_to_a_limit() {
    let members = Members::founding((1..=200).map(|id| Member { id, ..Member::default() }));
    let wanted = [3, 13, 100, 200].map(|up| wanted_shards(&members, &Directory::default(), |id| id <= up));
    assert_eq!(wanted, [12, 13, 100, MAX_SHARDS]);
}

#[test]
fn the_first_topic_of_a_large_cluster_uses_added_shards() {
    let mut runner = Runner::new(1, None);
    runner.cluster.world().level = 7;
    let streams = runner.cluster.member(1);
    // An earlier request has created the catalog, but has added no shards.
    runner.run(streams.create_shards()).unwrap();
    // A thirteenth shard in the directory has the effect of a thirteenth member.
    runner.run(streams.volumes().create_groups(GroupKind::Shard, vec!["12".into()])).unwrap();
    assert_eq!(runner.create("first", 1, &[]).shards, 13);
}

#[test]
fn only_new_topics_use_added_shards() {
    let (mut runner, streams) = start();
    runner.run(streams.set_limits(vec![(Limit::Producers, 5)])).unwrap();
    for count in [13, 14, 13] {
        runner.run(streams.add_shards(count)).unwrap();
    }
    let added = id_of(&runner, "13").unwrap();
    assert_eq!(runner.cluster.world().log(added).shard.state.limit(Limit::Producers), 5);
    assert_eq!(shards_of(&runner.create("new", 3, &[])), [12, 13, 0]);
    assert_eq!(runner.run(streams.placements()).len(), 14);

    let topic = runner.run(streams.catalog()).unwrap().topic("old").unwrap().id;
    let grow = CatalogChange::Grow { topic, partitions: 13 };
    assert_eq!(runner.run(streams.change_catalog(vec![grow])), [Ok(())]);
    assert_eq!(shards_of(runner.run(streams.catalog()).unwrap().by_id(topic).unwrap())[10..], [10, 11, 0]);
    runner.cluster.world().check_restores();
}

#[test]
fn an_added_shard_offloads_and_takes_part_in_transactions() {
    let (mut runner, streams) = start();
    runner.pass(SWEEP_MS);
    runner.run(streams.add_shards(13)).unwrap();
    let topic = runner.create("new", 1, &[]);
    append(&mut runner, &topic).unwrap();
    runner.pass(SWEEP_MS);
    let cluster = runner.cluster.clone();
    assert!(cluster.world().disks.values().any(|blocks| !blocks.is_empty()));

    let before = runner.run(streams.topic_bounds(&topic)).unwrap()[0].end_offset;
    let mut writer = runner.run(Writer::new(&cluster, "id", true));
    runner.run(writer.send(topic.partition(0).unwrap(), 0, Some(1))).unwrap();
    runner.run(writer.end(true)).unwrap();
    let after = runner.run(streams.topic_bounds(&topic)).unwrap()[0].end_offset;
    assert_eq!(after - before, 2, "a record and a marker");
}

#[test]
fn a_deletion_at_a_member_with_a_stale_directory_reaches_the_added_shards() {
    let (mut runner, streams) = start();
    let trash = DirectoryChange::Trash(quorate_kv::TrashChange::Retention(1 << 30));
    runner.run(streams.volumes().host().change_directory(trash)).unwrap();
    let stale = runner.cluster.world().directory.clone();
    runner.run(streams.add_shards(13)).unwrap();
    let topic = runner.create("new", 1, &[]);
    assert_eq!(runner.run(streams.change_catalog(vec![CatalogChange::Delete(topic.id)])), [Ok(())]);
    // This call tries to finish both deletions.
    let old = runner.run(streams.catalog()).unwrap().topic("old").unwrap().id;
    runner.cluster.world().stale_directories.insert(1, stale);
    assert_eq!(runner.run(streams.delete_topics(&[old])), [Ok(())]);
    runner.cluster.world().stale_directories.clear();
    runner.pass(SWEEP_MS);
    assert_eq!(append(&mut runner, &topic), Err(Error::NoSuchTopic));
}

#[test]
fn the_leader_of_the_catalog_finishes_an_interrupted_addition_or_reset() {
    let (mut runner, streams) = start();
    runner.run(streams.volumes().create_groups(GroupKind::Shard, vec!["12".into()])).unwrap();
    runner.pass(SWEEP_MS);
    assert_eq!(runner.run(streams.catalog()).unwrap().shards(), 13);
    let id = id_of(&runner, "12").unwrap();
    runner.run(streams.volumes().host().change_directory(DirectoryChange::Remove { id })).unwrap();
    runner.pass(SWEEP_MS);
    assert!(id_of(&runner, "12") > Some(id));
}

#[test]
fn added_shards_keep_their_encodings() {
    let mut shard = Shard::new();
    let command = Command::Catalog(vec![CatalogChange::UseShards(20)]);
    shard.apply(1, command.clone());
    shard.apply(2, Command::Catalog(vec![CatalogChange::Create { topic: new_topic("t", 3), salt: 4 }]));
    check_at(7, "growth-commands", [command]);
    check_at(7, "growth-answers", [shard.state.query(&Query::Catalog)]);
}
