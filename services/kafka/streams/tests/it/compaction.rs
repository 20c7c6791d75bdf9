//! Compaction by key on the [test cluster](crate::cluster). The memory for a compaction holds only some of
//! the keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_streams::batch::{HEADER_BYTES, Header, assemble};
use quorate_streams::record::build;
use quorate_streams::{Append, Read};

use crate::cluster::{Cluster, MEMBERS, Plant, Runner, SWEEP_MS};
use crate::common::DAY_MS;
use crate::host::INCOMPRESSIBLE;
use crate::reader::{Place, Reader, Seen, record};
use crate::transactions::Writer;

const KEYS: u64 = 24;

/// Keys from this value up are written only in transactions.
const TRANSACTIONAL_KEYS: u8 = 20;

/// Records with this key serve only to push other records out of the tail.
const FILLER: u8 = 200;

type Entry = (u8, Option<u64>);

#[derive(Default)]
struct Model {
    /// The newest committed value of each key.
    values: BTreeMap<u8, u64>,
    is_stopped: bool,
}

impl Model {
    fn apply(&mut self, (key, value): Entry) {
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }

    fn of(seen: &[Seen]) -> BTreeMap<u8, u64> {
        let mut model = Model::default();
        seen.iter().filter(|it| it.key != FILLER).for_each(|it| model.apply((it.key, it.value)));
        model.values
    }
}

async fn append(cluster: &Cluster, (shard, partition): Place, entries: &[Entry], sequence: Option<i32>) {
    let values = Vec::from_iter(entries.iter().map(|(_, value)| value.map(u64::to_be_bytes)));
    let records = entries.iter().zip(&values).map(|((key, _), value)| record(key, value.as_ref()));
    let batch = build(&Vec::from_iter(records), sequence.map(|sequence| (1, 0, sequence)));
    let append = Append { partition, batch, first_new_producer: 0, ticket: None };
    while cluster.any_member().append(vec![(shard, append.clone())]).await[0].is_err() {}
}

fn draw(cluster: &Cluster, keys: std::ops::Range<u8>) -> Entry {
    let random = &mut cluster.world().random;
    let key = random.between(keys.start.into(), u64::from(keys.end) - 1) as u8;
    let value = random.next_u64();
    (key, random.percent(70).then_some(value))
}

async fn produce(cluster: Cluster, place: Place, model: Arc<Mutex<Model>>) {
    for sequence in (0..).step_by(3).take_while(|_| !model.lock().unwrap().is_stopped) {
        // Some keys are rarely written, so that their old records stay for long.
        let keys = if sequence % 20 == 0 { 0..TRANSACTIONAL_KEYS } else { 0..8 };
        let entries = [(); 3].map(|()| draw(&cluster, keys.clone()));
        append(&cluster, place, &entries, Some(sequence)).await;
        entries.into_iter().for_each(|entry| model.lock().unwrap().apply(entry));
        cluster.sleep(100).await;
    }
}

/// Runs transactions of one record each. After a failure, reads the partition to learn the outcome.
async fn transact(cluster: Cluster, place: Place, model: Arc<Mutex<Model>>) {
    let mut writer = Writer::new(&cluster, "id", true).await;
    while !model.lock().unwrap().is_stopped {
        let (key, value) = draw(&cluster, TRANSACTIONAL_KEYS..KEYS as u8);
        let is_commit = cluster.world().random.percent(60);
        if writer.send(place, key, value).await.is_err() {
            writer = Writer::new(&cluster, "id", true).await;
            continue;
        }
        loop {
            match writer.end(is_commit).await {
                Ok(()) if is_commit => model.lock().unwrap().apply((key, value)),
                Ok(()) => {}
                Err(quorate_streams::Error::TransactionFenced) => {
                    writer = Writer::new(&cluster, "id", true).await
                }
                Err(_) => continue,
            }
            break;
        }
        cluster.sleep(150).await;
    }
}

fn flush(runner: &mut Runner, place: Place) {
    let cluster = runner.cluster.clone();
    for _ in 0..3 {
        runner.run(append(&cluster, place, &[(FILLER, Some(0)); 60], None));
        runner.pass(SWEEP_MS);
    }
}

fn read(runner: &mut Runner, place: Place) -> Reader {
    let cluster = runner.cluster.clone();
    runner.run(Reader::read_all(&cluster, place))
}

fn run(seed: u64, plant: Option<Plant>) {
    let mut runner = Runner::new(seed, plant);
    let cluster = runner.cluster.clone();
    let settings =
        [("cleanup.policy", "compact"), ("delete.retention.ms", "3000"), ("min.cleanable.dirty.ratio", "0")];
    let place = runner.create("t", 1, &settings).partition(0).unwrap();
    let model = Arc::new(Mutex::new(Model::default()));
    cluster.spawn(produce(cluster.clone(), place, model.clone()));
    cluster.spawn(transact(cluster.clone(), place, model.clone()));
    runner.suffer(5);
    model.lock().unwrap().is_stopped = true;
    runner.pass(3 * SWEEP_MS);
    let expected = model.lock().unwrap().values.clone();
    assert!(Model::of(&read(&mut runner, place).seen) == expected, "a key has the wrong value");
    flush(&mut runner, place);
    runner.pass(10 * SWEEP_MS);
    let Reader { seen, markers, offset } = read(&mut runner, place);
    assert!(Model::of(&seen) == expected, "a key has the wrong value");
    assert!(offset > 1_000 && seen.is_sorted_by(|a, b| a.offset < b.offset));
    assert_eq!(seen.iter().filter(|it| it.key != FILLER).count(), expected.len());
    assert_eq!(markers, expected.range(TRANSACTIONAL_KEYS..).count());
    let blocks = cluster.world().disks.values().map(BTreeMap::len).max();
    assert!(blocks <= Some(12), "replaced segments are not removed: {blocks:?}");
    cluster.world().check_restores();
}

#[test]
fn the_newest_committed_record_of_each_key_stays_and_all_else_goes() {
    (0..4).for_each(|seed| run(seed, None));
}

#[test]
#[should_panic(expected = "a key has the wrong value")]
fn a_tombstone_that_goes_before_its_records_is_found() {
    run(0, Some(Plant::DropsTombstonesFirst));
}

#[test]
fn tombstones_and_young_records_stay_for_their_time_by_a_majority_of_the_clocks() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let settings = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "3600000")];
    let place = runner.create("t", 1, &settings).partition(0).unwrap();
    runner.run(append(&cluster, place, &[(1, Some(1)), (1, None), (2, Some(2)), (2, Some(3))], None));
    flush(&mut runner, place);
    let mut offsets_with = |ahead_ms: [u64; 4]| {
        cluster.world().ahead_ms = MEMBERS.into_iter().zip(ahead_ms).collect();
        runner.pass(10 * SWEEP_MS);
        Vec::from_iter(read(&mut runner, place).seen.iter().filter(|it| it.key != FILLER).map(|it| it.offset))
    };
    assert_eq!(offsets_with([365 * DAY_MS, 365 * DAY_MS, 0, 0]), [0, 1, 2, 3]);
    // The tombstone's retention begins with its first compaction, however old it is by then.
    assert_eq!(offsets_with([2 * DAY_MS; 4]), [1, 3]);
    assert_eq!(offsets_with([2 * DAY_MS + DAY_MS / 2; 4]), [1, 3]);
    assert_eq!(offsets_with([4 * DAY_MS; 4]), [3]);
}

#[test]
fn a_topic_that_is_not_compacted_keeps_all_records() {
    let mut runner = Runner::new(0, None);
    runner.create("other", 1, &[("cleanup.policy", "compact")]);
    let place = runner.create("t", 1, &[]).partition(0).unwrap();
    flush(&mut runner, place);
    assert_eq!(read(&mut runner, place).seen.len(), 180);
}

#[test]
fn a_batch_that_would_grow_is_rewritten_only_for_a_tombstone() {
    const ZSTD: i16 = 4;
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let settings =
        [("cleanup.policy", "compact"), ("delete.retention.ms", "0"), ("min.cleanable.dirty.ratio", "0")];
    let place = runner.create("t", 1, &settings).partition(0).unwrap();
    let plain = build(&[record(&1, Some(&[0; 8])), record(&2, Some(&[0; 8]))], None);
    let batch =
        assemble(&Header { attributes: ZSTD, ..Header::parse(&plain).unwrap() }, &plain[HEADER_BYTES..]);
    let first = Append { partition: place.1, batch, first_new_producer: 0, ticket: None };
    runner.run(cluster.member(1).append(vec![(place.0, first)])).remove(0).unwrap();
    for (value, expected) in [(Some(1), &[1, 2, 1][..]), (None, &[2])] {
        runner.run(append(&cluster, place, &[(1, value)], None));
        flush(&mut runner, place);
        let keys = read(&mut runner, place).seen.into_iter().map(|it| it.key);
        assert_eq!(Vec::from_iter(keys.filter(|key| *key != FILLER)), expected);
    }
}

#[test]
fn a_compaction_continues_while_the_start_of_its_partition_rises() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    cluster.world().clean_ms = 200;
    let place = runner.create("t", 1, &[("cleanup.policy", "compact,delete")]).partition(0).unwrap();
    for value in 0..60 {
        let mut entries = [(FILLER, Some(0)); 60];
        entries[0] = (1, Some(value));
        runner.run(append(&cluster, place, &entries, None));
    }
    // Each second removes a segment, and each pass takes about ten seconds.
    for segments in 1..45 {
        runner.pass(1_000);
        runner.run(cluster.member(1).trim(vec![(place.0, (place.1, 60 * segments))])).remove(0).unwrap();
    }
    let read = Read { partition: place.1, offset: 60 * 44, max_bytes: 1 << 20, is_committed: false };
    let fetched = runner.run(cluster.member(1).fetch(vec![(place.0, read)], 1 << 20)).remove(0).unwrap();
    let left = fetched.batches.iter().map(|batch| Header::parse(batch).unwrap()).filter(|it| it.records > 0);
    assert_eq!(Vec::from_iter(left.map(|it| (it.base_offset, it.records))), [(60 * 59, 2)]);
}

#[test]
fn a_small_tail_is_compacted_once_it_is_old() {
    // Only the maximum lag overrides the dirty ratio, which the second tombstone does not reach.
    for (name, last) in [("max.compaction.lag.ms", &[2, 3][..]), ("segment.ms", &[1, 2, 3])] {
        let mut runner = Runner::new(0, None);
        let cluster = runner.cluster.clone();
        let place =
            runner.create("t", 1, &[("cleanup.policy", "compact"), (name, "3600000")]).partition(0).unwrap();
        let offsets_at = |runner: &mut Runner, minutes: u64| {
            cluster.world().ahead_ms = MEMBERS.map(|id| (id, minutes * 60_000)).into();
            runner.pass(10 * SWEEP_MS);
            Vec::from_iter(read(runner, place).seen.iter().map(|it| it.offset))
        };
        runner.run(append(&cluster, place, &[(1, Some(1)), (2, Some(2)), (1, None)], None));
        assert_eq!(offsets_at(&mut runner, 20), [0, 1, 2]);
        assert_eq!(offsets_at(&mut runner, 60), [1, 2]);
        runner.run(append(&cluster, place, &[(2, None)], None));
        assert_eq!(offsets_at(&mut runner, 120), last);
    }
}

#[test]
fn a_batch_that_would_outgrow_its_segment_does_not_stop_a_compaction_with_a_maximum_lag() {
    const ZSTD: i16 = 4;
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let settings = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1000")];
    let place = runner.create("t", 1, &settings).partition(0).unwrap();
    let plain = build(&[record(&1, Some(&[0; 8])), record(&2, Some(&INCOMPRESSIBLE))], None);
    let batch =
        assemble(&Header { attributes: ZSTD, ..Header::parse(&plain).unwrap() }, &plain[HEADER_BYTES..]);
    let first = Append { partition: place.1, batch, first_new_producer: 0, ticket: None };
    runner.run(cluster.member(1).append(vec![(place.0, first)])).remove(0).unwrap();
    runner.run(append(&cluster, place, &[(1, Some(1)), (3, Some(1)), (3, Some(2))], None));
    flush(&mut runner, place);
    let keys = read(&mut runner, place).seen.into_iter().map(|it| it.key);
    assert_eq!(Vec::from_iter(keys.filter(|key| *key != FILLER)), [1, 2, 1, 3]);
}
