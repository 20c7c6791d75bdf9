//! Applies random commands to a shard and to its [model](crate::model), and compares them after each one.

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::Replicated;
use quorate_kv::{self as kv, DeleteRange, KeyRange, Principal};
use quorate_protocol::Random;
use quorate_streams::group::{GroupOffsets, Offset};
use quorate_streams::limits::MAX_PRODUCERS;
use quorate_streams::settings::{Edit, Settings};
use quorate_streams::*;
use quorate_volumes::{Blob, BlobId, ChangesSince, Position};

use crate::common::{Batch, DAY_MS, START_MS, Shard, partition};
use crate::model::{Content, Model, Piece, next_sequence};

/// The names of consumer groups. One is a prefix of another, to check that their offsets are stored apart.
const GROUPS: [&str; 3] = ["g", "g1", "h"];
const VOLUMES: [u32; 3] = [2, 3, 5];

/// Producers with a smaller id may begin with any sequence number.
const FIRST_NEW_PRODUCER: i64 = 2;

/// A bug that can be planted in the test's host.
#[derive(Clone, Copy, PartialEq)]
enum Plant {
    RestoresWithoutProducers,
    ListsFencedBlobs,
    ChangesRecords,
    ListsOtherBlobs,
}

struct Run {
    random: Random,
    plant: Option<Plant>,
    shard: Shard,
    model: Model,
    now_ms: u64,
    /// The number of producers that have sent only one batch.
    passing_producers: i64,
    most_segments: usize,
    most_producers: usize,
    errors: BTreeSet<String>,
    /// The blobs as a member knows them that follows the changes.
    followed: (Option<Position>, BTreeMap<BlobId, u32>),
}

impl Run {
    fn below(&mut self, limit: i64) -> i64 {
        self.random.below(limit as u64) as i64
    }

    /// Draws a partition. Half of all draws give the same partition, whose topic is never deleted.
    fn partition(&mut self) -> PartitionId {
        match self.random.percent(50) {
            true => partition(0, 0),
            false => partition(self.random.below(7), self.random.below(2) as u32),
        }
    }

    fn expect(&mut self, command: Command, expected: Outcome) {
        assert_eq!(self.shard.apply(self.now_ms, command), expected, "the outcome differs");
    }

    fn note<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        self.errors.extend(result.as_ref().err().map(|error| format!("{error:?}")));
        result
    }

    /// Returns the next batch of a producer, or a duplicate, or one with a gap or another epoch.
    fn batch(&mut self, id: PartitionId) -> Batch {
        let mut batch = Batch {
            producer: self.below(6) - 1,
            epoch: 0,
            sequence: [0, 0, i32::MAX - 3][self.below(3) as usize],
            records: 1 + self.below(4) as i32,
            timestamp: self.now_ms as i64 + self.below(2 * DAY_MS as i64) - DAY_MS as i64,
            mark: self.random.next_u64(),
            padding: self.below(100) as usize,
        };
        let history = self.model.log(id).ok().and_then(|log| log.producers.get(&batch.producer).cloned());
        let Some(history) = history else { return batch };
        let (last, ..) = history[history.len() - 1];
        batch.epoch = last.epoch;
        batch.sequence = next_sequence(&last);
        match self.below(30) {
            0..5 => history[history.len() - 1 - self.below(history.len().min(7) as i64) as usize].0,
            5 => Batch { sequence: batch.sequence ^ 1, ..batch },
            6 => Batch { epoch: batch.epoch - 1, ..batch },
            7 => Batch { epoch: batch.epoch + 1, sequence: self.below(2) as i32, ..batch },
            _ => batch,
        }
    }

    fn append(&mut self, count: i64, is_crowd: bool) {
        let mut appends = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..count {
            let id = if is_crowd { partition(0, 0) } else { self.partition() };
            let mut batch = self.batch(id);
            if is_crowd {
                self.passing_producers += 1;
                batch = Batch { producer: 10 + self.passing_producers, sequence: 0, ..batch };
            }
            let result =
                self.model.log(id).and_then(|log| log.append(batch, FIRST_NEW_PRODUCER, self.now_ms));
            expected.push(self.note(result));
            batch.mark ^= u64::from(self.plant == Some(Plant::ChangesRecords));
            appends.push(Append {
                partition: id,
                batch: batch.sent(),
                first_new_producer: FIRST_NEW_PRODUCER,
                ticket: None,
            });
        }
        self.expect(Command::Append(appends), Outcome::Appended(expected));
    }

    /// Offloads prefixes of tails. Some offloads are stale, and some blobs are fenced.
    fn offload(&mut self) {
        let mut offloads = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..3 {
            let partition = self.partition();
            let tail = self.model.log(partition).map_or(Vec::new(), |log| log.tail().to_vec());
            let count = if tail.len() > 50 { tail.len() - 10 } else { 1 + self.below(2) as usize };
            let taken = &tail[..count.min(tail.len())];
            let volume = VOLUMES[self.below(3) as usize];
            let id = BlobId { volume, epoch: self.model.epoch, nonce: self.random.next_u64() };
            let mut offload = Offload {
                partition,
                base_offset: taken.first().map_or(0, |piece| piece.base_offset),
                end_offset: taken.last().map_or(0, |piece| piece.end_offset),
                blob: Blob { id, size: taken.iter().map(|piece| piece.bytes).sum(), block_bytes: 100 },
            };
            match self.below(25) {
                0 => offload.base_offset -= 1,
                1 => offload.end_offset += 1,
                2 => offload.blob.size += 1,
                3..6 => offload.blob.id.epoch = id.epoch.saturating_sub(1 + self.below(2) as u32),
                _ => {}
            }
            let epoch = self.model.epoch;
            let result = self.model.log(partition).and_then(|log| log.offload(&offload, epoch));
            expected.push(self.note(result).err());
            match self.plant {
                Some(Plant::ListsFencedBlobs) if offload.blob.id.is_fenced(epoch) => offload.blob.id = id,
                Some(Plant::ListsOtherBlobs) => offload.blob.id.nonce ^= 1,
                _ => {}
            }
            offloads.push(offload);
        }
        self.expect(Command::Offload(offloads), Outcome::Each(expected));
    }

    fn trim(&mut self, offsets: Vec<(PartitionId, i64)>) {
        let expected = offsets.iter().map(|&(id, offset)| self.model.log(id)?.trim(offset)).collect();
        self.expect(Command::Trim(offsets), Outcome::Trimmed(expected));
    }

    /// Returns an offset of the partition, or one just outside.
    fn offset_near(&mut self, id: PartitionId) -> i64 {
        let bounds = self.model.log(id).map(|log| log.bounds()).unwrap_or_default();
        bounds.start_offset - 2 + self.below(bounds.end_offset - bounds.start_offset + 5)
    }

    fn apply_retention(&mut self, topic: TopicId) {
        let since_ms = self.now_ms - self.random.below(20 * DAY_MS);
        let rule = Retention { topic, since_ms, max_bytes: self.random.below(40_000) };
        let logs = self.model.logs.iter().filter(|(id, _)| id.topic == topic);
        let expected: Vec<_> = logs.filter_map(|(id, log)| Some((*id, log.expired(&rule)?))).collect();
        assert_eq!(self.shard.state.query(&Query::Expired(vec![rule])), Answer::Expired(expected.clone()));
        self.trim(expected);
    }

    fn change_group(&mut self) {
        let group = GROUPS[self.below(3) as usize];
        if self.random.percent(5) {
            self.model.groups.remove(group);
            return self.expect(Command::DeleteGroup(group.into()), Outcome::Done);
        }
        let id = self.partition();
        let offset = Offset { offset: self.below(100), leader_epoch: 0, metadata: group.into() };
        let offset = self.random.percent(80).then_some(offset);
        self.model.set_offset(group, id, offset.clone());
        self.expect(Command::SetOffsets { group: group.into(), offsets: vec![(id, offset)] }, Outcome::Done);
    }

    /// Makes a random change to the catalog. The reference model has no catalog, so this tests only that the
    /// catalog reloads correctly, and that names and ids agree.
    fn change_catalog(&mut self) {
        let Answer::Catalog(catalog) = self.shard.state.query(&Query::Catalog) else { unreachable!() };
        let name = format!("t{}", self.below(3));
        let deleted = catalog.deleted().next().unwrap_or_default().1;
        let topic = catalog.topic(&name).map_or(deleted, |topic| topic.id);
        let partitions = [1, 5, 9_000][self.below(3) as usize];
        let edits = vec![("retention.ms".into(), Edit::Set(self.below(9).to_string()))];
        let change = match self.below(8) {
            0 => CatalogChange::Grow { topic, partitions },
            1 => CatalogChange::Configure { topic, edits, is_replacing: self.random.percent(50) },
            2 => CatalogChange::Delete(topic),
            3 => CatalogChange::Forget(topic),
            4 => CatalogChange::Announce {
                member: self.random.below(3),
                addresses: vec![Address { host: name, port: partitions }],
            },
            5 => return drop(self.shard.apply(0, Command::NewProducer)),
            _ => {
                let topic = NewTopic { name, partitions, settings: Settings::default() };
                CatalogChange::Create { topic, salt: self.random.next_u64() }
            }
        };
        self.shard.apply(0, Command::Catalog(vec![change]));
        let Answer::Catalog(catalog) = self.shard.state.query(&Query::Catalog) else { unreachable!() };
        assert!(catalog.topics().all(|topic| catalog.by_uuid(topic.uuid()) == catalog.topic(&topic.name)));
        assert!(catalog.topics().map(|topic| topic.partitions).sum::<u32>() <= limits::MAX_PARTITIONS);
    }

    /// Performs one random operation. While `is_growing`, time passes slowly and nothing is trimmed, so
    /// segments and producers accumulate.
    fn step(&mut self, is_growing: bool) {
        self.now_ms += self.random.below(if is_growing { 1000 } else { DAY_MS / 2 });
        let id = self.partition();
        match self.below(100) {
            0..2 if is_growing => self.append(250, true),
            0..35 => self.append(4, false),
            35..70 => self.offload(),
            70..78 => self.change_group(),
            78..86 => self.change_catalog(),
            86..91 => {
                self.model.sweep(self.now_ms);
                self.expect(Command::Sweep { now_ms: self.now_ms }, Outcome::Done);
            }
            _ if is_growing => {}
            91..95 => {
                let offset = self.offset_near(id);
                self.trim(vec![(id, offset)]);
            }
            95..98 => self.apply_retention(id.topic),
            _ => {
                let topic = TopicId(self.random.between(1, 6));
                self.model.close(topic);
                self.expect(Command::CloseTopics(vec![(topic, topic); 2]), Outcome::Done);
            }
        }
    }

    /// Checks that the state restored from the store equals the current one. Sometimes the test continues
    /// with the restored state, so that a difference which `==` overlooks shows in later steps.
    fn check_restore(&mut self) {
        let mut restored = self.shard.restored();
        if self.plant == Some(Plant::RestoresWithoutProducers) {
            let heads = DeleteRange { range: KeyRange { key: "p".into(), end: "q".into() }, prev_kv: false };
            let index = restored.applied + 1;
            restored.state.store_mut().execute_by(&Principal::Node, index, &kv::Command::DeleteRange(heads));
            restored.finish_entry();
            restored = restored.restored();
        }
        assert!(*restored.state == *self.shard.state, "the restored state differs");
        if self.random.percent(10) {
            self.shard = restored;
        }
    }

    /// Returns the batches or segments that a query about one partition finds, and checks the bounds that
    /// come with them.
    fn found(&mut self, id: PartitionId, query: Query) -> Result<Vec<Content>, Error> {
        let Answer::Data(mut found) = self.shard.state.query(&query) else { unreachable!() };
        let Found { bounds, data, .. } = found.remove(0)?;
        assert_eq!(Ok(bounds), self.model.log(id).map(|log| log.bounds()));
        Ok(match data {
            Data::Batches(batches) => batches.into_iter().map(Content::Batch).collect(),
            Data::Segments(segments) => segments.into_iter().map(Content::Segment).collect(),
        })
    }

    fn check_read(&mut self, id: PartitionId) {
        let read = Read {
            partition: id,
            offset: self.offset_near(id),
            max_bytes: self.below(600) as u32,
            is_committed: false,
        };
        let max_bytes = self.below(900) as u32;
        let has_minimum = self.random.percent(50);
        let expected = self.model.log(id).and_then(|log| {
            if read.offset < log.start_offset || read.offset > log.end_offset {
                return Err(Error::OffsetOutOfRange);
            }
            let limit = u64::from(max_bytes.min(read.max_bytes));
            let is_segment = |piece: &Piece| matches!(piece.content, Content::Segment(_));
            let rest = &log.pieces[log.pieces.partition_point(|piece| piece.end_offset <= read.offset)..];
            let fits = |at: &usize| {
                let is_forced = *at == 0 && (has_minimum || is_segment(&rest[0]) && limit > 0);
                let bytes: u64 = rest[..=*at].iter().map(|piece| piece.bytes).sum();
                is_forced || bytes <= limit && is_segment(&rest[*at]) == is_segment(&rest[0])
            };
            Ok((0..rest.len()).take_while(fits).map(|at| rest[at].content.clone()).collect())
        });
        let found = self.found(id, Query::Read { reads: vec![read], max_bytes, has_minimum });
        assert_eq!(found, expected, "the read differs");
    }

    fn check_seek(&mut self, id: PartitionId) {
        let timestamp = self.now_ms as i64 + DAY_MS as i64 - self.below(3 * DAY_MS as i64);
        let timestamp = self.random.percent(70).then_some(timestamp);
        let seek = Seek { partition: id, offset: self.offset_near(id), timestamp };
        let expected = self.model.log(id).map(|log| {
            let mut rest = log.pieces.iter().filter(|piece| piece.end_offset > seek.offset);
            let wanted = timestamp.or(rest.clone().map(|piece| piece.timestamp).max());
            Vec::from_iter(rest.find(|piece| Some(piece.timestamp) >= wanted).map(|it| it.content.clone()))
        });
        assert_eq!(self.found(id, Query::Seek(seek)), expected, "the read differs in a seek");
    }

    fn check_blobs(&mut self) {
        let segments = self.model.logs.values().flat_map(|log| log.segments());
        let mut all: Vec<_> = segments.map(|it| (it.blob.id, it.blob.size.div_ceil(100) as u32)).collect();
        all.sort_unstable();
        let after = all.get(self.below(2 * all.len() as i64 + 1) as usize).map(|(id, _)| *id);
        let volumes: Vec<u32> = VOLUMES.into_iter().filter(|_| self.random.percent(70)).collect();
        let page = all.iter().copied().filter(|(id, _)| volumes.contains(&id.volume) && Some(*id) > after);
        let page = Answer::Blobs(page.collect());
        assert_eq!(self.shard.state.query(&Query::Blobs { volumes, after }), page, "the blobs differ");
        let asked = all.iter().map(|(id, _)| *id).chain([BlobId::default()]).collect();
        let unlisted = Answer::Unlisted { blobs: vec![BlobId::default()], epoch: self.model.epoch };
        assert_eq!(self.shard.state.query(&Query::Unlisted(asked)), unlisted, "the blobs differ");

        let (position, blobs) = &mut self.followed;
        let asked = Query::BlobChanges(ChangesSince { position: *position, volumes: VOLUMES.into() });
        let Answer::BlobChanges(page) = self.shard.state.query(&asked) else { panic!("another answer") };
        *position = Some(page.next);
        match page.changes {
            Some(changes) => blobs.extend(changes.iter().map(|change| (change.blob, change.blocks))),
            None => *blobs = all.iter().copied().collect(),
        }
        blobs.retain(|_, blocks| *blocks > 0);
        assert_eq!(Vec::from_iter(blobs.clone()), all, "the changes of the blobs differ");
    }

    fn check(&mut self) {
        self.check_restore();
        self.check_blobs();
        let id = self.partition();
        self.check_read(id);
        self.check_seek(id);
        for name in GROUPS {
            let offsets = self.model.groups.get(name).map(|group| group.offsets.clone()).unwrap_or_default();
            let found = self.shard.state.query(&Query::Offsets { group: name.into(), partitions: None });
            assert_eq!(
                found,
                Answer::Offsets(GroupOffsets {
                    committed: offsets.into_iter().collect(),
                    ..GroupOffsets::default()
                })
            );
        }
        let busiest = self.model.log(partition(0, 0)).unwrap();
        self.most_segments = self.most_segments.max(busiest.segments().count());
        self.most_producers = self.most_producers.max(busiest.producers.len());
    }
}

/// From seed 2 on, the shard reaches level 7 on the way.
fn run(seed: u64, plant: Option<Plant>) -> Run {
    let mut run = Run {
        random: Random::new(seed),
        plant,
        shard: Shard::new(),
        model: Model::default(),
        now_ms: START_MS,
        passing_producers: 0,
        most_segments: 0,
        most_producers: 0,
        errors: BTreeSet::new(),
        followed: Default::default(),
    };
    for step in 0..700 {
        if seed >= 2 && step == 300 {
            run.expect(Command::SetLimits(Vec::new()), Outcome::Done);
            run.model.log(partition(0, 0)).unwrap().is_upgraded = true;
        }
        run.step(step < 400);
        run.check();
    }
    run
}

#[test]
fn a_shard_agrees_with_its_model_and_with_its_restored_state() {
    let runs: Vec<Run> = (0..4).map(|seed| run(seed, None)).collect();
    assert!(runs.iter().any(|run| run.most_producers > MAX_PRODUCERS));
    assert!(runs.iter().any(|run| run.most_segments > 2 * 64), "no partition has filled two pages");
    assert!(runs.iter().any(|run| run.most_producers == MAX_PRODUCERS && run.passing_producers > 1_000));
    for mut run in runs {
        assert_eq!(
            Vec::from_iter(&run.errors),
            ["NoSuchTopic", "OutOfOrderSequence", "ProducerFenced", "StaleOffload"]
        );
        // Deleted topics leave nothing behind but their ids.
        run.shard.apply(0, Command::CloseTopics((0..7).map(|id| (TopicId(0), TopicId(id))).collect()));
        for prefix in [b"i", b"o", b"p", b"q", b"r"] {
            let store = run.shard.state.store();
            store.scan_keys(prefix, prefix, store.revision(), &mut |key| panic!("{key:?} is left"));
        }
        assert!(matches!(run.shard.state.query(&Query::Summary), Answer::Summary { tail_bytes: 0, .. }));
    }
}

#[test]
#[should_panic(expected = "the restored state differs")]
fn a_restore_that_forgets_producers_is_found() {
    run(0, Some(Plant::RestoresWithoutProducers));
}

#[test]
#[should_panic(expected = "the outcome differs")]
fn a_fenced_blob_that_is_listed_is_found() {
    run(0, Some(Plant::ListsFencedBlobs));
}

#[test]
#[should_panic(expected = "the read differs")]
fn a_changed_record_is_found() {
    run(0, Some(Plant::ChangesRecords));
}

#[test]
#[should_panic(expected = "the blobs differ")]
fn a_wrong_blob_is_found() {
    run(0, Some(Plant::ListsOtherBlobs));
}
