//! Scripted tests of the trash and of quotas of partitions, through the members of a cluster.

use std::sync::Arc;

use quorate_kv::application::{Application, Quota};
use quorate_kv::{Deletion, DirectoryChange, GroupKind};
use quorate_protocol::codec::{Reader, Writer};
use quorate_streams::group::Offset;
use quorate_streams::*;

use crate::cluster::{MEMBERS, Runner, SWEEP_MS};
use crate::common::{Batch, DAY_MS, START_MS, Shard, mark_of, partition};

pub const DELETION: Deletion = Deletion { deleted_ms: 5, expires_ms: 6, application: 0 };

pub fn fence(topic: TopicId, version: u64, is_fenced: bool) -> Command {
    Command::Fence(vec![Fence { topic, version, is_fenced, has_successor: false }])
}

pub fn new_topic(name: &str, partitions: u32) -> NewTopic {
    NewTopic { name: name.into(), partitions, settings: Default::default() }
}

struct Test {
    runner: Runner,
    streams: Streams,
}

impl Test {
    fn new() -> Self {
        let mut runner = Runner::new(1, None);
        runner.cluster.world().level = 7;
        let streams = runner.cluster.member(2);
        let change = DirectoryChange::Trash(quorate_kv::TrashChange::Retention(DAY_MS));
        runner.run(streams.volumes().host().change_directory(change)).unwrap();
        Test { runner, streams }
    }

    fn catalog(&mut self) -> Arc<Catalog> {
        self.runner.cluster.world().check_restores();
        self.runner.run(self.streams.catalog()).unwrap()
    }

    fn create(&mut self, name: &str, partitions: u32) -> Result<(), Error> {
        self.runner.run(self.streams.create_topics(vec![new_topic(name, partitions)])).remove(0)
    }

    /// Deletes a topic as a client does, and returns the time of the deletion.
    fn delete(&mut self, topic: &Topic) -> u64 {
        assert_eq!(self.runner.run(self.streams.delete_topics(&[topic.id])), [Ok(())]);
        let (_, deletion) = self.catalog().trashed().find(|(it, _)| it.id == topic.id).unwrap();
        assert_eq!(deletion.expires_ms, deletion.deleted_ms + DAY_MS);
        deletion.deleted_ms
    }

    fn restore(&mut self, topic: &Topic, deleted_ms: u64, replaced: Option<Deletion>) -> Result<(), Error> {
        self.runner.run(self.streams.restore_topic(topic.id, deleted_ms, replaced))
    }

    fn append(&mut self, topic: &Topic, batch: Batch) -> Result<i64, Error> {
        let (shard, partition) = topic.partition(0).unwrap();
        let first_new_producer = topic.first_new_producer;
        let append = Append { partition, batch: batch.sent(), first_new_producer, ticket: None };
        Ok(self.runner.run(self.streams.append(vec![(shard, append)])).remove(0)?.base_offset)
    }

    fn first_mark(&mut self, topic: &Topic) -> Result<u64, Error> {
        let (shard, partition) = topic.partition(0).unwrap();
        let read = Read { partition, offset: 0, max_bytes: 1, is_committed: false };
        Ok(mark_of(&self.runner.run(self.streams.fetch(vec![(shard, read)], 1)).remove(0)?.batches[0]))
    }

    fn bounds(&mut self, topic: &Topic) -> Result<Bounds, Error> {
        self.runner.run(self.streams.bounds(vec![topic.partition(0).unwrap()])).remove(0)
    }

    /// Commits a command whose proposer does nothing further.
    fn commit(&self, group: &str, command: Command) {
        let mut world = self.runner.cluster.world();
        let id = world.directory.get(&GroupKind::Shard.name(group)).unwrap().id;
        world.commit(id, START_MS, command);
    }
}

#[test]
fn a_trashed_topic_keeps_its_records_until_it_is_purged() {
    let mut test = Test::new();
    let topic = test.runner.create("t", 1, &[("retention.ms", "1000")]);
    test.append(&topic, Batch { padding: 2_000, ..Batch::plain(7) }).unwrap();
    let first_ms = test.delete(&topic);
    test.runner.pass(4 * SWEEP_MS);
    assert_eq!(test.catalog().by_uuid(topic.uuid()), None);
    assert_eq!(test.append(&topic, Batch::plain(8)), Err(Error::NoSuchTopic));
    assert_eq!(test.first_mark(&topic), Err(Error::NoSuchTopic));
    assert!(test.bounds(&topic).unwrap().bytes > 2_000);
    assert_eq!(test.restore(&topic, first_ms + 1, None), Err(Error::NoSuchTopic));
    test.restore(&topic, first_ms, None).unwrap();
    assert_eq!(test.first_mark(&topic), Ok(7));
    assert_eq!(test.catalog().topic("t"), Some(&topic));
    let second_ms = test.delete(&topic);
    let successor = test.runner.create("t", 1, &[]);
    assert_eq!(test.runner.run(test.streams.purge_topic(topic.id, first_ms)), Err(Error::NoSuchTopic));
    test.runner.run(test.streams.purge_topic(topic.id, second_ms)).unwrap();
    assert_eq!(test.bounds(&topic), Err(Error::NoSuchTopic));
    assert_eq!(test.catalog().topic("t"), Some(&successor));
}

#[test]
fn a_producer_skips_ahead_once_and_only_after_a_successor() {
    let mut test = Test::new();
    let old = test.runner.create("t", 1, &[]);
    let producer = test.runner.run(test.streams.new_producer()).unwrap();
    let batch = |sequence| Batch { producer, epoch: 0, sequence, ..Batch::plain(0) };
    test.append(&old, batch(0)).unwrap();
    let deleted_ms = test.delete(&old);
    test.restore(&old, deleted_ms, None).unwrap();
    assert_eq!(test.append(&old, batch(2)), Err(Error::OutOfOrderSequence));
    let deleted_ms = test.delete(&old);
    let new = test.runner.create("t", 1, &[]);
    let later = test.runner.run(test.streams.new_producer()).unwrap();
    assert_eq!(test.append(&new, batch(1)), Ok(0));
    assert_eq!(test.restore(&old, deleted_ms, None), Err(Error::TopicExists));
    test.restore(&old, deleted_ms, Some(DELETION)).unwrap();
    let old = test.catalog().topic("t").unwrap().clone();
    assert_eq!(test.append(&new, batch(2)), Err(Error::NoSuchTopic));
    let results = [0, 2, 4].map(|sequence| test.append(&old, batch(sequence)));
    assert_eq!(results, [Ok(0), Ok(1), Err(Error::OutOfOrderSequence)]);
    assert_eq!(test.append(&old, Batch { producer: later, ..batch(9) }), Ok(2));
}

#[test]
fn interrupted_moves_are_finished_and_delayed_calls_have_no_effect() {
    let mut test = Test::new();
    let old = test.runner.create("t", 1, &[]);
    let topic = old.id;
    let seen = test.catalog();
    test.commit(CATALOG, Command::Trash(vec![TrashChange::Delete { topic, version: 0, deletion: DELETION }]));
    assert_eq!(test.create("t", 1), Err(Error::TopicIsBeingDeleted));
    test.runner.run(test.streams.trash_topics(&seen, &[], DELETION)).unwrap();
    test.create("t", 1).unwrap();
    let restore = TrashChange::Restore { topic, deleted_ms: DELETION.deleted_ms, replaced: Some(DELETION) };
    test.commit(CATALOG, Command::Trash(vec![restore]));
    assert_eq!(test.create("t", 1), Err(Error::TopicExists));
    test.runner.pass(2 * SWEEP_MS);
    assert_eq!(test.catalog().topic("t").unwrap().id, topic);
    assert_eq!(test.restore(&old, DELETION.deleted_ms, None), Ok(()));
    assert_eq!(
        test.runner.run(test.streams.trash_topics(&seen, &[topic], DELETION)),
        Err(Error::TopicExists)
    );
    assert_eq!(test.append(&old, Batch::plain(0)), Ok(0));
}

#[test]
fn sweeps_lift_a_fence_whose_move_the_catalog_has_lost() {
    let mut test = Test::new();
    let topic = test.runner.create("t", 1, &[]);
    test.commit("0", fence(topic.id, 9, true));
    assert_eq!(test.append(&topic, Batch::plain(0)), Err(Error::NoSuchTopic));
    test.runner.pass(6 * SWEEP_MS);
    assert_eq!(test.append(&topic, Batch::plain(0)), Ok(0));
}

#[test]
fn an_unfinished_restore_from_a_backup_bypasses_the_trash() {
    let mut test = Test::new();
    let topic = test.runner.run(test.streams.begin_restore(new_topic("t", 1), "o".into())).unwrap().unwrap();
    assert_eq!(test.runner.run(test.streams.delete_topics(&[topic.id])), [Ok(())]);
    assert_eq!(test.catalog().trashed().count(), 0);
    assert_eq!(test.create("t", 1), Ok(()));
}

#[test]
fn committed_offsets_neither_change_nor_expire_in_the_trash() {
    let mut shard = Shard::new();
    let set = |offset| Command::SetOffsets { group: "g".into(), offsets: vec![(partition(1, 0), offset)] };
    let survives = |shard: &mut Shard, day| {
        shard.apply(START_MS, Command::Sweep { now_ms: START_MS + day * DAY_MS });
        !shard.state.group_names().is_empty()
    };
    shard.apply(0, set(Some(Offset::default())));
    shard.apply(0, fence(TopicId(1), 1, true));
    assert_eq!(shard.apply(0, set(None)), Outcome::Each(vec![Some(Error::NoSuchTopic)]));
    assert_eq!([0, 30].map(|day| survives(&mut shard, day)), [true, true]);
    shard.apply(0, fence(TopicId(1), 2, false));
    assert_eq!([31, 37, 39].map(|day| survives(&mut shard, day)), [true, true, false]);
}

#[test]
fn the_quota_counts_the_trash_except_for_deleted_applications() {
    const EXCEEDED: Result<(), Error> = Err(Error::PartitionQuotaExceeded);
    let mut test = Test::new();
    let quota = Quota { partitions: 4, ..Quota::default() };
    let shop = Application { id: 1, name: "shop".into(), quota, ..Application::default() };
    test.runner.cluster.world().applications = Arc::new(Reader::whole(Writer::whole(&vec![shop])).unwrap());
    let topics = ["shop", "shopping", "shop.a", "shop"].map(|name| new_topic(name, 3));
    let results = test.runner.run(test.streams.create_topics(topics.into()));
    assert_eq!(results, [Ok(()), Ok(()), EXCEEDED, Err(Error::TopicExists)]);
    let topic = test.catalog().topic("shop").unwrap().clone();
    let changes = [5, 4].map(|partitions| CatalogChange::Grow { topic: topic.id, partitions });
    assert_eq!(test.runner.run(test.streams.change_catalog(changes.into())), [EXCEEDED, Ok(())]);
    let deleted_ms = test.delete(&topic);
    assert_eq!(test.create("shop", 1), EXCEEDED);
    test.restore(&topic, deleted_ms, None).unwrap();
    let seen = test.catalog();
    let deletion = Deletion { application: 2, ..DELETION };
    test.runner.run(test.streams.trash_topics(&seen, &[topic.id], deletion)).unwrap();
    assert_eq!(test.create("shop", 4), Ok(()));
}

#[test]
fn a_member_with_a_stale_directory_deletes_no_topic_for_good() {
    let mut test = Test::new();
    let topic = test.runner.create("t", 1, &[]);
    let cluster = test.runner.cluster.clone();
    let mut stale = cluster.world().directory.clone();
    let trash_off = DirectoryChange::Trash(quorate_kv::TrashChange::Retention(0));
    Arc::make_mut(&mut stale).change(&trash_off, &MEMBERS).unwrap();
    cluster.world().stale_directories.insert(2, stale);
    assert_eq!(test.runner.run(test.streams.delete_topics(&[topic.id])), [Err(Error::Unavailable)]);
    assert_eq!(test.catalog().topic("t"), Some(&topic));
    // A move to the trash can be undone, so it needs no confirmation.
    let current = cluster.world().directory.clone();
    cluster.world().stale_directories.insert(2, current);
    test.delete(&topic);
}

#[test]
fn offsets_in_the_trash_can_only_be_rewound_to_zero() {
    let mut test = Test::new();
    let topic = test.runner.create("t", 1, &[]);
    let at = |offset| vec![(topic.partition(0).unwrap().1, Offset { offset, ..Offset::default() })];
    test.runner.run(test.streams.overwrite_offsets("g", at(5))).unwrap();
    test.delete(&topic);
    let results = [1, 0].map(|offset| test.runner.run(test.streams.overwrite_offsets("g", at(offset))));
    assert_eq!(results, [Err(Error::NoSuchTopic), Ok(())]);
    assert_eq!(test.runner.run(test.streams.offsets("g", None)).unwrap().committed, at(0));
}
