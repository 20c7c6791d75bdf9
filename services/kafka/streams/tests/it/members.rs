//! Producers and consumers on the [test cluster](crate::cluster), while members fail and answers are lost.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Placement};
use quorate_streams::batch::Header;
use quorate_streams::settings::Settings;
use quorate_streams::{Append, Error, NewTopic, PartitionId, Read, Topic};

use crate::cluster::{Cluster, MEMBERS, Plant, Runner, SWEEP_MS};
use crate::common::{Batch, DAY_MS, mark_of};

/// The number of times that a member goes down in one run.
const OUTAGES: u64 = 5;

/// A *mark* is a number that identifies a batch. The idempotent producer's marks begin at this value, and the
/// plain producer's at 0.
const IDEMPOTENT: u64 = 1 << 32;

/// A partition with the number of its shard.
type Place = (u8, PartitionId);

/// What the clients of one partition have been told.
#[derive(Default)]
struct History {
    /// The offset of each acknowledged batch, and the number that identifies the batch (`Batch::mark`).
    acknowledged: Vec<(i64, u64)>,
    consumed: Vec<Bytes>,
    is_stopped: bool,
}

type Shared = Arc<Mutex<History>>;

fn create(runner: &mut Runner) -> Result<Arc<Topic>, Error> {
    let streams = runner.cluster.member(2);
    runner.run(async {
        let topic = NewTopic { name: "t".into(), partitions: 3, settings: Settings::default() };
        streams.create_topics(vec![topic]).await.remove(0)?;
        Ok(streams.catalog().await?.topic("t").unwrap().clone())
    })
}

fn append((shard, partition): Place, batch: Batch) -> (u8, Append) {
    (
        shard,
        Append {
            partition,
            batch: Batch { padding: 150, ..batch }.sent(),
            first_new_producer: 0,
            ticket: None,
        },
    )
}

/// Sends two batches at a time, each pair through an arbitrary member. Only the idempotent producer resends a
/// pair after a failure.
async fn produce(cluster: Cluster, place: Place, history: Shared, first_mark: u64) {
    let mut sequence = 0;
    while !history.lock().unwrap().is_stopped {
        let batches =
            [sequence, sequence + 1].map(|sequence| match Batch::plain(first_mark + sequence as u64) {
                batch if first_mark == IDEMPOTENT => Batch { producer: 1, epoch: 0, sequence, ..batch },
                batch => batch,
            });
        let results = cluster.any_member().append(batches.map(|batch| append(place, batch)).into()).await;
        let acknowledged =
            results.iter().zip(batches).filter_map(|(it, batch)| Some((it.ok()?.base_offset, batch.mark)));
        history.lock().unwrap().acknowledged.extend(acknowledged);
        if first_mark != IDEMPOTENT || results.iter().all(Result::is_ok) {
            sequence += 2;
        }
        cluster.sleep(100).await;
    }
}

/// Fetches the batches after `consumed` through any member. Each batch has one record.
async fn fetch(cluster: &Cluster, (shard, partition): Place, consumed: usize) -> Result<Vec<Bytes>, Error> {
    let read = Read { partition, offset: consumed as i64, max_bytes: 3_000, is_committed: false };
    let fetched = cluster.any_member().fetch(vec![(shard, read)], 10_000).await.remove(0);
    assert!(fetched != Err(Error::OffsetOutOfRange), "an offset that exists is out of range");
    let batches = fetched?.batches;
    let offsets = batches.iter().map(|batch| Header::parse(batch).unwrap().base_offset);
    assert!(offsets.eq((read.offset..).take(batches.len())), "a fetch skips or repeats offsets");
    Ok(batches)
}

async fn consume(cluster: Cluster, place: Place, history: Shared) {
    while !history.lock().unwrap().is_stopped {
        let consumed = history.lock().unwrap().consumed.len();
        let batches = fetch(&cluster, place, consumed).await.unwrap_or_default();
        history.lock().unwrap().consumed.extend(batches);
        cluster.sleep(40).await;
    }
}

/// Reads a whole partition, and compares it with what its clients have been told.
async fn check(cluster: &Cluster, place: Place, history: &History) {
    let bounds = cluster.any_member().bounds(vec![place]).await.remove(0).unwrap();
    let mut batches = Vec::new();
    while (batches.len() as i64) < bounds.end_offset {
        batches.extend(fetch(cluster, place, batches.len()).await.unwrap());
    }
    let marks: Vec<u64> = batches.iter().map(|batch| mark_of(batch)).collect();
    let all = BTreeSet::from_iter(&marks);
    assert!(all.len() == marks.len(), "a batch is appended twice");
    assert!(history.acknowledged.iter().all(|(_, mark)| all.contains(mark)), "an acknowledged batch is lost");
    // A batch whose outcome is unknown may land at any later time, unless its producer is idempotent.
    let acknowledged: BTreeSet<u64> = history.acknowledged.iter().map(|(_, mark)| *mark).collect();
    let plain = marks.iter().filter(|mark| **mark < IDEMPOTENT && acknowledged.contains(mark));
    let idempotent = Vec::from_iter(marks.iter().copied().filter(|mark| *mark >= IDEMPOTENT));
    let is_complete = (IDEMPOTENT..).zip(&idempotent).all(|(expected, mark)| expected == *mark);
    assert!(plain.is_sorted() && is_complete, "batches are out of order");
    assert!(history.acknowledged.iter().all(|(offset, mark)| marks[*offset as usize] == *mark));
    assert!(batches.starts_with(&history.consumed), "a consumer has seen other records");
    assert!(!idempotent.is_empty() && !history.consumed.is_empty(), "the clients make no progress");
}

/// Runs producers and consumers while members fail, and then checks every partition against what they were
/// told. Returns the number of blocks that were swept.
fn run(seed: u64, plant: Option<Plant>) -> usize {
    let mut runner = Runner::new(seed, plant);
    let cluster = runner.cluster.clone();
    let topic = create(&mut runner).unwrap();
    let clients = [0, 1, 2].map(|index| (topic.partition(index).unwrap(), Shared::default()));
    for (place, history) in &clients {
        cluster.spawn(produce(cluster.clone(), *place, history.clone(), 0));
        cluster.spawn(produce(cluster.clone(), *place, history.clone(), IDEMPOTENT));
        cluster.spawn(consume(cluster.clone(), *place, history.clone()));
    }
    runner.suffer(OUTAGES);
    clients.iter().for_each(|(_, history)| history.lock().unwrap().is_stopped = true);
    runner.pass(6 * SWEEP_MS);
    // All records must stay readable after one member has lost its disk.
    cluster.world().disks.insert(1 + seed % 4, Default::default());
    for (place, history) in clients {
        runner.run(check(&cluster, place, &history.lock().unwrap()));
    }
    cluster.world().removed_blocks
}

fn run_all(plant: Option<Plant>) -> usize {
    (0..4).map(|seed| run(seed, plant)).sum()
}

#[test]
fn records_survive_failing_members_and_lost_answers() {
    assert!(run_all(None) > 0, "the faults leave no garbage");
}

#[test]
#[should_panic(expected = "an acknowledged batch is lost")]
fn a_lost_batch_is_found() {
    run_all(Some(Plant::AcknowledgesWithoutCommit));
}

#[test]
#[should_panic(expected = "a batch is appended twice")]
fn a_repeated_batch_is_found() {
    run_all(Some(Plant::TakesLostAnswersForRefusals));
}

#[test]
#[should_panic(expected = "batches are out of order")]
fn reordered_batches_are_found() {
    run_all(Some(Plant::ReordersAppends));
}

#[test]
#[should_panic(expected = "an offset that exists is out of range")]
fn an_error_from_a_stale_replica_is_found() {
    run_all(Some(Plant::ReadsFromStaleReplicas));
}

#[test]
#[should_panic(expected = "a listed blob is swept")]
fn a_sweep_of_a_listed_blob_is_found() {
    run_all(Some(Plant::CallsAllBlobsUnlisted));
}

/// Appends 30 batches to each partition of a new topic, and waits until segments are written.
fn fill(runner: &mut Runner) -> (Arc<Topic>, Vec<Place>) {
    let topic = create(runner).unwrap();
    let places = Vec::from_iter((0..3).map(|index| topic.partition(index).unwrap()));
    let appends = places.iter().flat_map(|place| (0..30).map(|mark| append(*place, Batch::plain(mark))));
    let streams = runner.cluster.member(2);
    assert!(runner.run(streams.append(appends.collect())).iter().all(Result::is_ok));
    runner.pass(2 * SWEEP_MS);
    assert!(has_blocks(runner));
    (topic, places)
}

fn has_blocks(runner: &Runner) -> bool {
    runner.cluster.world().disks.values().any(|disk| !disk.is_empty())
}

fn run_with_wrong_clocks(plant: Option<Plant>) {
    let mut runner = Runner::new(0, plant);
    let cluster = runner.cluster.clone();
    let (_, places) = fill(&mut runner);
    let mut starts_with = |ahead_ms: [u64; 4]| {
        cluster.world().ahead_ms = MEMBERS.into_iter().zip(ahead_ms).collect();
        runner.pass(10 * SWEEP_MS);
        let bounds = runner.run(cluster.member(1).bounds(places.clone()));
        Vec::from_iter(bounds.into_iter().map(|bounds| bounds.unwrap().start_offset))
    };
    const YEAR_MS: u64 = 365 * DAY_MS;
    // Members 1 and 2 lead all shards, but their two fast clocks are not a majority of four.
    for ahead_ms in [[YEAR_MS, 0, 0, 0], [YEAR_MS, YEAR_MS, 0, 0], [6 * DAY_MS; 4]] {
        assert!(starts_with(ahead_ms) == [0; 3], "records are deleted before their time");
    }
    assert_eq!(starts_with([8 * DAY_MS; 4]), [30; 3]);
    assert!(!has_blocks(&runner));
}

#[test]
fn records_expire_only_when_a_majority_of_the_clocks_says_so() {
    run_with_wrong_clocks(None);
}

#[test]
#[should_panic(expected = "records are deleted before their time")]
fn trust_in_a_single_clock_is_found() {
    run_with_wrong_clocks(Some(Plant::ReadsItsOwnClockForAll));
}

#[test]
fn a_deletion_whose_answers_are_lost_is_finished_in_the_background() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let (old, places) = fill(&mut runner);
    let streams = cluster.member(2);
    cluster.world().loss_percent = 50;
    while runner.run(streams.catalog()).unwrap().topic("t").is_some() {
        runner.run(streams.delete_topics(&[old.id]));
    }
    cluster.world().loss_percent = 0;
    assert_eq!(create(&mut runner), Err(Error::TopicIsBeingDeleted));
    runner.pass(10 * SWEEP_MS);
    assert_ne!(create(&mut runner).unwrap().id, old.id);
    let late = places.iter().map(|place| append(*place, Batch::plain(0))).collect();
    assert_eq!(runner.run(streams.append(late)), [Err(Error::NoSuchTopic); 3]);
    assert!(!has_blocks(&runner));
}

#[test]
fn a_shard_that_is_moving_keeps_its_leader_without_one_of_its_staying_replicas() {
    let mut runner = Runner::new(1, None);
    let cluster = runner.cluster.clone();
    let (number, _) = create(&mut runner).unwrap().partition(0).unwrap();
    let mut directory = Directory::clone(&cluster.world().directory);
    let name = GroupKind::Shard.name(&number.to_string());
    for replicas in [vec![1, 2, 3], vec![1, 2, 4]] {
        let entry = directory.get(&name).unwrap().clone();
        directory.change(&DirectoryChange::SettleMoves(vec![entry.last_move()]), &MEMBERS).unwrap();
        let moved = Placement { id: entry.id, replicas };
        directory.change(&DirectoryChange::Place(vec![moved]), &MEMBERS).unwrap();
    }
    cluster.world().directory = Arc::new(directory);
    cluster.world().down.insert(1);
    let (_, leader) = runner.run(cluster.member(2).placements()).swap_remove(number.into());
    assert!(leader.is_some());
}

#[test]
fn a_member_that_reaches_no_replica_refuses_appends_and_reads_at_once() {
    let mut runner = Runner::new(1, None);
    let cluster = runner.cluster.clone();
    let place = create(&mut runner).unwrap().partition(0).unwrap();
    let outsider = 1;
    let mut directory = Directory::clone(&cluster.world().directory);
    let name = GroupKind::Shard.name(&place.0.to_string());
    let moved = Placement { id: directory.get(&name).unwrap().id, replicas: vec![2, 3, 4] };
    directory.change(&DirectoryChange::Place(vec![moved]), &MEMBERS).unwrap();
    let settled = DirectoryChange::SettleMoves(vec![directory.get(&name).unwrap().last_move()]);
    directory.change(&settled, &MEMBERS).unwrap();
    cluster.world().directory = Arc::new(directory);
    cluster.world().down.insert(outsider);
    let begun_ms = cluster.elapsed_ms();
    let results = runner.run(cluster.member(outsider).append(vec![append(place, Batch::plain(0))]));
    assert_eq!(results[0].err(), Some(Error::Unavailable));
    assert_eq!(runner.run(cluster.member(outsider).bounds(vec![place]))[0].err(), Some(Error::Unavailable));
    assert!(cluster.elapsed_ms() - begun_ms < 100, "the client is kept from trying another member");
}
