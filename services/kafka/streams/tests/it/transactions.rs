//! Transactions on the [test cluster](crate::cluster).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use quorate_streams::batch::{self, Header};
use quorate_streams::group::Offset;
use quorate_streams::record::build_transactional;
use quorate_streams::transaction::{Enlistment, Producer, Ticket};
use quorate_streams::{
    Append, Command, Error, Exported, Import, NewTopic, Outcome, SHARDS, Streams, Topic, shard_of_group,
};

use crate::cluster::{Cluster, Plant, Runner, SWEEP_MS};
use crate::reader::{Place, Reader, record};

const TIMEOUT_MS: u32 = 3_000;

/// A producer with a transactional id.
#[derive(Clone)]
pub struct Writer {
    cluster: Cluster,
    id: &'static str,
    producer: Producer,
    /// True if the producer gets a new epoch at the end of each transaction (KIP-890).
    renews_epoch: bool,
    sequences: BTreeMap<Place, i32>,
}

impl Writer {
    pub async fn new(cluster: &Cluster, id: &'static str, renews_epoch: bool) -> Writer {
        loop {
            if let Ok(producer) = cluster.any_member().init_transactions(id, TIMEOUT_MS, None).await {
                return Writer {
                    cluster: cluster.clone(),
                    id,
                    producer,
                    renews_epoch,
                    sequences: BTreeMap::new(),
                };
            }
            cluster.sleep(100).await;
        }
    }

    fn member(&self) -> Streams {
        self.cluster.any_member()
    }

    async fn ticket(&self, (shard, partition): Place, may_add: bool) -> Result<Ticket, Error> {
        let Writer { id, producer, .. } = *self;
        let enlistment =
            Enlistment { id: id.into(), producer, shards: [shard].into(), partitions: [partition].into() };
        self.member().enlist(enlistment, may_add).await
    }

    async fn append(
        &mut self,
        place: Place,
        ticket: Ticket,
        key: u8,
        value: Option<u64>,
    ) -> Result<(), Error> {
        let sequence =
            (self.producer.id, self.producer.epoch, self.sequences.get(&place).copied().unwrap_or(0));
        let batch = build_transactional(&[record(&key, value.map(u64::to_be_bytes).as_ref())], sequence);
        let append = Append { partition: place.1, batch, first_new_producer: 0, ticket: Some(ticket) };
        self.member().append(vec![(place.0, append)]).await.remove(0)?;
        self.sequences.insert(place, sequence.2 + 1);
        Ok(())
    }

    pub async fn send(&mut self, place: Place, key: u8, value: Option<u64>) -> Result<(), Error> {
        let ticket = self.ticket(place, true).await?;
        self.append(place, ticket, key, value).await
    }

    pub async fn end(&mut self, is_commit: bool) -> Result<(), Error> {
        let next =
            self.member().end_transaction(self.id, self.producer, is_commit, self.renews_epoch, None).await?;
        if std::mem::replace(&mut self.producer, next) != next {
            self.sequences.clear();
        }
        Ok(())
    }
}

fn is_transient(error: Error) -> bool {
    matches!(error, Error::Unavailable | Error::OutcomeUnknown)
}

/// What the producers have been told. Each transaction writes its number once to each partition.
#[derive(Default)]
struct History {
    count: u64,
    /// The transactions for which a commit was requested.
    committing: BTreeSet<u64>,
    committed: BTreeSet<u64>,
    is_stopped: bool,
}

/// Runs a transaction. Returns false if the producer has to start anew.
async fn transact(writer: &mut Writer, places: &[Place], history: &Mutex<History>) -> bool {
    history.lock().unwrap().count += 1;
    let number = history.lock().unwrap().count;
    for place in places {
        while let Err(error) = writer.send(*place, 0, Some(number)).await {
            if !is_transient(error) {
                return false;
            }
        }
    }
    let choice = writer.cluster.world().random.below(20);
    match choice {
        0 => return false,
        1 => writer.cluster.sleep(2 * u64::from(TIMEOUT_MS)).await,
        _ => {}
    }
    let is_commit = choice % 4 != 2;
    history.lock().unwrap().committing.extend(is_commit.then_some(number));
    while let Err(error) = writer.end(is_commit).await {
        if !is_transient(error) {
            return false;
        }
    }
    history.lock().unwrap().committed.extend(is_commit.then_some(number));
    true
}

async fn produce(cluster: Cluster, id: &'static str, places: Vec<Place>, history: Arc<Mutex<History>>) {
    let is_stopped = || history.lock().unwrap().is_stopped;
    while !is_stopped() {
        let mut writer = Writer::new(&cluster, id, id != "old").await;
        while !is_stopped() && transact(&mut writer, &places, &history).await {
            cluster.sleep(100).await;
        }
        cluster.sleep(2_000).await;
    }
}

fn places(topic: &Topic) -> Vec<Place> {
    (0..).map_while(|index| topic.partition(index)).collect()
}

fn values(reader: &Reader) -> Vec<u64> {
    reader.seen.iter().map(|seen| seen.value.unwrap()).collect()
}

fn read(runner: &mut Runner, place: Place) -> Vec<u64> {
    let cluster = runner.cluster.clone();
    values(&runner.run(Reader::read_all(&cluster, place)))
}

fn run(seed: u64, plant: Option<Plant>) {
    let mut runner = Runner::new(seed, plant);
    let cluster = runner.cluster.clone();
    let places = places(&runner.create("t", 3, &[]));
    let history = Arc::new(Mutex::new(History::default()));
    // Two of the producers have the same transactional id, and fence each other.
    for id in ["old", "new", "shared", "shared"] {
        cluster.spawn(produce(cluster.clone(), id, places.clone(), history.clone()));
    }
    let followed = Arc::new(Mutex::new(Vec::new()));
    let follow = |cluster: Cluster, place, followed: Arc<Mutex<Vec<u64>>>| async move {
        let mut reader = Reader::default();
        loop {
            reader.poll(&cluster, place).await;
            *followed.lock().unwrap() = values(&reader);
            cluster.sleep(100).await;
        }
    };
    cluster.spawn(follow(cluster.clone(), places[0], followed.clone()));
    runner.suffer(5);
    history.lock().unwrap().is_stopped = true;
    runner.pass(10 * SWEEP_MS);
    let all = Vec::from_iter(places.iter().map(|place| read(&mut runner, *place)));
    let sets = Vec::from_iter(all.iter().map(|values| BTreeSet::from_iter(values.iter().copied())));
    let History { committing, committed, count, .. } = &*history.lock().unwrap();
    assert!(sets.iter().all(|set| set.is_subset(committing)), "an aborted record is read");
    assert!(sets.iter().all(|set| *set == sets[0]), "a transaction is not atomic");
    assert!(committed.is_subset(&sets[0]), "a committed transaction is lost");
    assert!(all.iter().all(|values| values.len() == sets[0].len()), "a record is stored twice");
    assert_eq!(*followed.lock().unwrap(), all[0]);
    assert!(committed.len() > 20 && *count > committed.len() as u64 + 20, "{count} are too few");
    cluster.world().check_restores();
}

#[test]
fn transactions_are_atomic_while_members_and_producers_fail() {
    (0..4).for_each(|seed| run(seed, None));
}

#[test]
#[should_panic(expected = "a transaction is not atomic")]
fn a_partial_commit_is_found() {
    run(0, Some(Plant::CommitsInOneShardOnly));
}

#[test]
#[should_panic(expected = "an aborted record is read")]
fn an_aborted_read_is_found() {
    run(0, Some(Plant::CommitsWhatIsAborted));
}

/// Returns a cluster without faults, a partition, and a producer.
fn calm(renews_epoch: bool) -> (Runner, Place, Writer) {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let place = runner.create("t", 1, &[]).partition(0).unwrap();
    let writer = runner.run(Writer::new(&cluster, "id", renews_epoch));
    (runner, place, writer)
}

#[test]
fn a_batch_that_comes_after_its_marker_is_refused() {
    for renews_epoch in [false, true] {
        let (mut runner, place, mut writer) = calm(renews_epoch);
        assert_eq!(runner.run(writer.ticket(place, false)), Err(Error::NotInTransaction));
        let ticket = runner.run(writer.ticket(place, true)).unwrap();
        let mut delayed = writer.clone();
        runner.run(writer.end(false)).unwrap();
        assert_eq!(
            runner.run(delayed.append(place, ticket.clone(), 0, Some(1))),
            Err(Error::TransactionFenced)
        );
        runner.run(writer.send(place, 0, Some(2))).unwrap();
        assert_eq!(runner.run(delayed.append(place, ticket, 0, Some(1))), Err(Error::TransactionFenced));
        if renews_epoch {
            assert_eq!(runner.run(delayed.end(false)), Err(Error::TransactionFenced));
        }
        let mut repeating = writer.clone();
        runner.run(writer.end(true)).unwrap();
        assert!(runner.run(repeating.end(false)).is_err());
        runner.run(repeating.end(true)).unwrap();
        assert_eq!(repeating.producer, writer.producer);
        assert_eq!(read(&mut runner, place), [2]);
    }
}

#[test]
fn a_transaction_that_times_out_is_aborted_and_its_producer_can_go_on() {
    let (mut runner, place, mut writer) = calm(true);
    runner.run(writer.send(place, 0, Some(1))).unwrap();
    runner.pass(u64::from(TIMEOUT_MS) - 500);
    assert_eq!(runner.run(writer.member().bounds(vec![place]))[0].unwrap().stable_offset, 0);
    runner.pass(2_000);
    assert_eq!(read(&mut runner, place), []);
    assert_eq!(runner.run(writer.send(place, 0, Some(2))), Err(Error::TransactionFenced));
    assert_eq!(runner.run(writer.end(true)), Err(Error::TransactionFenced));
    runner.run(writer.end(false)).unwrap();
    runner.run(writer.send(place, 0, Some(3))).unwrap();
    runner.run(writer.end(true)).unwrap();
    assert_eq!(read(&mut runner, place), [3]);
}

#[test]
fn a_transaction_that_its_coordinator_does_not_know_is_aborted() {
    let (mut runner, place, mut writer) = calm(true);
    let ticket = Ticket { id: "forgotten".into(), producer: writer.producer, number: 1 };
    runner.run(writer.append(place, ticket, 0, Some(1))).unwrap();
    runner.pass(3 * SWEEP_MS);
    assert_eq!(read(&mut runner, place), []);
}

#[test]
fn offsets_take_effect_with_the_commit() {
    let (mut runner, place, mut writer) = calm(true);
    let streams = writer.member();
    let group = runner.cluster.world().directory.get(&format!("shard/{}", shard_of_group("g"))).unwrap().id;
    for (offset, is_commit, expected) in [(5, true, 5), (6, false, 5)] {
        let ticket = runner.run(writer.ticket((shard_of_group("g"), place.1), true)).unwrap();
        let offsets = vec![(place.1, Offset { offset, ..Offset::default() })];
        let hold = Command::HoldOffsets { ticket, group: "g".into(), offsets };
        assert_eq!(runner.cluster.world().commit(group, 0, hold.clone()), Outcome::Each(vec![None]));
        let before = runner.run(streams.offsets("g", None)).unwrap();
        assert!(
            before.pending == [place.1].into() && before.committed.iter().all(|(_, it)| it.offset != offset)
        );
        assert!(runner.run(streams.offsets("other", None)).unwrap().pending.is_empty());
        runner.run(writer.end(is_commit)).unwrap();
        let late = runner.cluster.world().commit(group, 0, hold);
        assert_eq!(late, Outcome::Each(vec![Some(Error::TransactionFenced)]));
        let after = runner.run(streams.offsets("g", None)).unwrap();
        assert!(after.pending.is_empty() && after.committed[0].1.offset == expected);
    }
}

#[test]
fn a_lost_abort_marker_lets_no_aborted_record_into_a_restored_topic() {
    let (mut runner, place, mut writer) = calm(true);
    let streams = writer.member();
    let copy = NewTopic { name: "copy".into(), partitions: 1, settings: Default::default() };
    let copy = runner.run(streams.begin_restore(copy, "origin".into())).unwrap().unwrap();
    let target = copy.partition(0).unwrap();
    runner.run(async {
        for (value, is_commit) in [(1, false), (2, true)] {
            writer.send(place, 0, Some(value)).await.unwrap();
            writer.end(is_commit).await.unwrap();
        }
        let all = streams.export(place.0, place.1, 0).await.unwrap().import;
        for (header, batch) in batch::split(all.batches) {
            let Header { base_offset: first_offset, .. } = header;
            let batches = if first_offset == 1 { Default::default() } else { batch };
            let import = Import {
                partition: target.1,
                first_offset,
                end_offset: first_offset + 1,
                is_start: false,
                batches,
            };
            streams.import(target.0, import).await.unwrap();
        }
        streams.finish_restore(&copy).await.unwrap();
    });
    assert_eq!(read(&mut runner, target), [2]);
}

#[test]
fn a_restored_topic_has_the_transactions_that_were_committed_when_it_was_saved() {
    let (mut runner, place, mut writer) = calm(true);
    let streams = writer.member();
    let cluster = runner.cluster.clone();
    let mut open = runner.run(Writer::new(&cluster, "open", true));
    let copy = NewTopic { name: "copy".into(), partitions: 1, settings: Default::default() };
    // The filler topic makes the copy land in the same shard as the original. The open transaction will end
    // in that shard during the restore.
    runner.create("filler", u32::from(SHARDS) - 1, &[]);
    let copy = runner.run(streams.begin_restore(copy, "origin".into())).unwrap().unwrap();
    let target = copy.partition(0).unwrap();
    assert_eq!(target.0, place.0);
    runner.run(async {
        for value in 0..20 {
            writer.send(place, 0, Some(value)).await.unwrap();
            open.send(place, 0, Some(100)).await.unwrap();
            writer.end(value % 2 == 0).await.unwrap();
        }
        let mut offset = 0;
        while offset < 60 {
            let Exported { mut import, segment, .. } =
                streams.export(place.0, place.1, offset).await.unwrap();
            if let Some(blob) = segment {
                import.batches = streams.export_segment(place.0, blob).await.unwrap();
            }
            (offset, import.partition) = (import.end_offset, target.1);
            streams.import(target.0, import).await.unwrap();
        }
        open.end(true).await.unwrap();
        streams.finish_restore(&copy).await.unwrap();
        // Repeating `finish_restore` leaves the transactions of this cluster alone.
        writer.send(target, 0, Some(20)).await.unwrap();
        _ = streams.finish_restore(&copy).await;
        writer.end(true).await.unwrap();
    });
    assert_eq!(read(&mut runner, target), Vec::from_iter((0..=20).step_by(2)));
    cluster.world().check_restores();
}
