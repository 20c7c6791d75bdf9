//! The topics of a run, and what producers and consumers have in common.
//!
//! A client sends each request to a random member, where it runs as a task of that member. The client may
//! time out and try again elsewhere, while the first request is still on its way.

use std::sync::Arc;

use quorate_checker::topics::{self, Commit, Operation, Record, Retention, Step};
use quorate_kv::Deletion;
use quorate_streams::batch::HEADER_BYTES;
use quorate_streams::settings::{Edit, Settings};
use quorate_streams::{Bounds, Error, NewTopic, PartitionId, SHARDS, Streams, Topic};

use super::batches::RECORD_BYTES;
use super::consumer::Consumer;
use super::producer::Producer;
use super::transactions;
use crate::draw::one_of;
use crate::world::{Sim, World, note};

/// The time after the end of the faults by which all clients must have finished.
const DEADLINE_MS: u64 = 120_000;

/// The longest pause before a client repeats a request.
pub const RETRY_MS: u64 = 200;

/// The minimum number of records that the topic `sized` retains. Its `retention.bytes` has room for this many
/// batches of one record each.
const KEPT_RECORDS: u64 = 6;

/// The maximum number of records in a batch.
const MAX_RECORDS: u64 = 3;

const KEYS: u64 = 5;

pub const GROUPS: [&str; 2] = ["readers", "auditors"];

/// Describes a topic that every run creates.
struct Plan {
    name: &'static str,
    partitions: u32,
    setting: Option<(&'static str, u64)>,
    retention: Retention,
}

/// The topics of every run. `kept` has the default retention of a week, which is longer than any run, so only
/// a wrong clock could expire its records. The retention of `timed` is shorter than the skew of healthy
/// clocks, so its records may expire at any time.
const TOPICS: [Plan; 5] = [
    Plan { name: "kept", partitions: 2, setting: None, retention: Retention::All },
    Plan {
        name: "sized",
        partitions: 1,
        setting: Some(("retention.bytes", KEPT_RECORDS * (HEADER_BYTES + RECORD_BYTES) as u64)),
        retention: Retention::Newest(KEPT_RECORDS),
    },
    Plan {
        name: "timed",
        partitions: 1,
        setting: Some(("retention.ms", 2_000)),
        retention: Retention::Newest(0),
    },
    Plan {
        name: "compacted",
        partitions: 1,
        setting: Some(("delete.retention.ms", 100)),
        retention: Retention::Compacted { has_tombstones: false },
    },
    Plan {
        name: "tombstones",
        partitions: 1,
        setting: None,
        retention: Retention::Compacted { has_tombstones: true },
    },
];

#[derive(Clone, Copy, Debug)]
pub struct Partition {
    /// The number that identifies the partition in the checker's history.
    pub number: u64,
    pub shard: u8,
    pub id: PartitionId,
    pub first_new_producer: i64,
    pub is_compacted: bool,
}

#[derive(Clone)]
pub struct Client {
    pub sim: Sim,
    pub number: u64,
    pub partitions: Arc<[Partition]>,
    /// If true, the client waits up to `DEADLINE_MS` for each answer, so in effect it never times out.
    pub is_patient: bool,
    deadline_ms: u64,
}

/// Creates the topics, and runs the clients until the faults have ended and every batch is acknowledged.
/// Returns a client for [`read_everything`], or `None` if the topics could not be created.
/// `members` runs the members of a consumer group.
pub async fn run<F: Future<Output = Option<()>> + Send + 'static>(
    sim: Sim,
    members: fn(Client) -> F,
) -> Option<Client> {
    let deadline_ms = sim.settings.faults_ms + DEADLINE_MS;
    let mut admin =
        Client { sim: sim.clone(), number: 0, partitions: Arc::new([]), is_patient: false, deadline_ms };
    if sim.settings.store.has_growth {
        admin.insist("the addition of a shard", || admin.request(add_shard)).await?;
    }
    let topics = admin.insist("the creation of topics", || admin.request(create_topics)).await?;
    let mut partitions = Vec::new();
    for (topic, plan) in topics.iter().zip(TOPICS) {
        for (shard, id) in (0..topic.partitions).filter_map(|index| topic.partition(index)) {
            if shard >= SHARDS {
                sim.world().count("added shards used");
            }
            let number = partitions.len() as u64;
            let is_compacted = topic.settings.is_compacted();
            partitions.push(Partition {
                number,
                shard,
                id,
                first_new_producer: topic.first_new_producer,
                is_compacted,
            });
            sim.world().topics.history.partitions.entry(number).or_default().retention = plan.retention;
        }
    }
    admin.partitions = partitions.into();
    let clients = (0..sim.settings.clients as u64).map(|number| Client { number, ..admin.clone() });
    let start = |client: Client| {
        let producer = sim.runtime.run(None, Producer::run(client.clone()));
        (producer, sim.runtime.run(None, Consumer::new(client).run()))
    };
    let transactional = sim.runtime.run(None, transactions::run(admin.clone()));
    let members = sim.runtime.run(None, members(admin.clone()));
    let operator =
        sim.settings.store.has_trash.then(|| sim.runtime.run(None, trash_and_restore(admin.clone())));
    for (producer, consumer) in Vec::from_iter(clients.map(start)) {
        producer.await;
        consumer.await;
    }
    transactional.await;
    members.await;
    if let Some(operator) = operator {
        operator.await;
    }
    Some(admin)
}

/// Moves topics to the trash and restores them until the faults have ended. The history does not record this,
/// so the checker demands the same of these topics as of any other.
async fn trash_and_restore(client: Client) -> Option<()> {
    let sim = &client.sim;
    while client.is_faulty() {
        sim.idle(sim.settings.faults_ms / 10).await;
        let topic = client.any_partition().id.topic;
        let deleted_ms = client.stamp();
        let deletion = Deletion { deleted_ms, expires_ms: u64::MAX, application: 0 };
        let read = || client.request(|streams| async move { streams.catalog().await });
        let seen = client.insist("a read of the catalog", read).await?;
        let trash = || {
            let seen = seen.clone();
            client
                .request(move |streams| async move { streams.trash_topics(&seen, &[topic], deletion).await })
        };
        client.insist("the deletion of a topic", trash).await?;
        sim.idle(sim.settings.faults_ms / 5).await;
        let restore = || {
            client.request(move |streams| async move { streams.restore_topic(topic, deleted_ms, None).await })
        };
        client.insist("the restore of a topic", restore).await?;
        sim.world().count("topics restored");
    }
    Some(())
}

/// Reads all records and committed offsets, and checks the history.
pub async fn read_everything(admin: Client) {
    let sim = admin.sim.clone();
    let admin = Client { deadline_ms: sim.runtime.now() + DEADLINE_MS, ..admin };
    transactions::wait_for_ends(&admin).await;
    Consumer::new(admin).read_everything().await;
    let mut world = sim.world();
    if let Err(violation) = topics::check(&world.topics.history) {
        world.fail(violation.property, violation.detail);
    }
}

async fn add_shard(streams: Streams) -> Result<(), Error> {
    streams.create_shards().await?;
    streams.add_shards(SHARDS + 1).await
}

async fn create_topics(streams: Streams) -> Result<Vec<Arc<Topic>>, Error> {
    let new = |Plan { name, partitions, setting, retention }| {
        let mut settings = Settings::default();
        setting.inspect(|(name, value)| settings.edit(name, &Edit::Set(value.to_string())));
        if let Retention::Compacted { .. } = retention {
            settings.edit("cleanup.policy", &Edit::Set("compact".into()));
            settings.edit("min.cleanable.dirty.ratio", &Edit::Set("0.2".into()));
        }
        NewTopic { name: name.into(), partitions, settings }
    };
    for result in streams.create_topics(TOPICS.map(new).into()).await {
        result.or_else(|error| if error == Error::TopicExists { Ok(()) } else { Err(error) })?;
    }
    let catalog = streams.catalog().await?;
    TOPICS.iter().map(|plan| catalog.topic(plan.name).cloned().ok_or(Error::NoSuchTopic)).collect()
}

/// Extracts the single result of a batch request that had only one item.
pub fn only<T>(mut results: Vec<Result<T, Error>>) -> Result<T, Error> {
    results.pop().unwrap_or(Err(Error::Internal))
}

impl Client {
    pub fn below(&self, bound: u64) -> u64 {
        self.sim.world().random.below(bound)
    }

    pub fn stamp(&self) -> u64 {
        self.sim.with(World::stamp)
    }

    pub fn is_faulty(&self) -> bool {
        self.sim.world().is_faulty
    }

    pub fn any_partition(&self) -> Partition {
        self.partitions[self.below(self.partitions.len() as u64) as usize]
    }

    /// Draws the records of a batch, and advances `sequence` past them.
    pub fn draw_records(&self, sequence: &mut u64, transaction: Option<u64>) -> Vec<Record> {
        let first = *sequence;
        *sequence += 1 + self.below(MAX_RECORDS);
        let record = |sequence| Record {
            producer: self.number,
            sequence,
            key: self.below(KEYS),
            is_tombstone: self.below(3) == 0,
            transaction,
        };
        (first..*sequence).map(record).collect()
    }

    pub async fn bounds(&self, partition: Partition) -> Result<Bounds, Error> {
        let Partition { shard, id, .. } = partition;
        let invoked = self.stamp();
        let bounds =
            self.request(|streams| async move { only(streams.bounds(vec![(shard, id)]).await) }).await?;
        self.record(partition, invoked, Step::Bounds(bounds.start_offset as u64..bounds.end_offset as u64));
        Ok(bounds)
    }

    /// Reads the committed offset of a consumer group. Also returns whether a transaction has a pending
    /// offset for the partition.
    pub async fn committed(&self, partition: Partition, group: u64) -> Result<(Option<Commit>, bool), Error> {
        let name = GROUPS[group as usize];
        let wanted = Some(vec![partition.id]);
        let invoked = self.stamp();
        let offsets = self.request(|streams| async move { streams.offsets(name, wanted).await }).await?;
        let found = offsets.committed.first().map(|(_, stored)| Commit {
            id: stored.metadata.parse().expect("the metadata is the id of a commit"),
            offset: stored.offset as u64,
        });
        self.record(partition, invoked, Step::ReadCommit { group, found });
        Ok((found, offsets.pending.contains(&partition.id)))
    }

    pub fn record(&self, partition: Partition, invoked: u64, step: Step) {
        let mut world = self.sim.world();
        let answered = world.stamp();
        note!(
            world,
            "client {}, partition {}: [{invoked}..{answered}] {step:?}",
            self.number,
            partition.number
        );
        let history = world.topics.history.partitions.entry(partition.number).or_default();
        history.operations.push(Operation { invoked, answered, step });
    }

    /// Runs a request at a random member. Its outcome is unknown if the member crashes, or if the client
    /// times out first.
    pub async fn request<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        act: impl FnOnce(Streams) -> F,
    ) -> Result<T, Error> {
        let runtime = &self.sim.runtime;
        let chosen = self.sim.with(|world| {
            let member = world.pick(&world.up())?;
            Some((member, world.streams(member)?, one_of(&mut world.random, &[100, 500, 500, 3_000])))
        });
        let (member, streams, patience_ms) = chosen.ok_or(Error::Unavailable)?;
        let patience_ms = if self.is_patient { DEADLINE_MS } else { patience_ms };
        let answer = runtime.within(patience_ms, runtime.run(Some(member), act(streams))).await;
        let result = answer.flatten().unwrap_or(Err(Error::OutcomeUnknown));
        let mut world = self.sim.world();
        world.count("topic requests");
        match result {
            Ok(_) | Err(Error::OffsetOutOfRange | Error::OutOfOrderSequence) => {}
            Err(Error::TransactionFenced | Error::NotInTransaction | Error::TransactionIsEnding) => {}
            Err(Error::UnknownMember | Error::IllegalGeneration | Error::RebalanceInProgress) => {}
            Err(Error::FencedMemberEpoch | Error::StaleMemberEpoch) => {}
            Err(Error::NoSuchTopic) if self.sim.settings.store.has_trash => {
                world.count("requests for trashed topics")
            }
            Err(
                error @ (Error::Unavailable
                | Error::OutcomeUnknown
                | Error::Overloaded
                | Error::Full
                | Error::Unreadable
                | Error::IndexDamaged),
            ) => {
                note!(world, "a request of client {} at member {member} fails: {error:?}", self.number);
                world.count("topic requests failed");
            }
            Err(error) => world.fail("Available", format!("member {member} answers a client with {error:?}")),
        }
        result
    }

    /// Waits before the next attempt. Returns `None` if the deadline has passed, which violates Liveness.
    pub async fn back_off(&self, what: &str, error: Error) -> Option<()> {
        if self.sim.runtime.now() >= self.deadline_ms {
            self.sim.world().fail("Liveness", format!("{what} still fails with {error:?}"));
            return None;
        }
        self.sim.idle(RETRY_MS).await;
        Some(())
    }

    /// Repeats an attempt until it succeeds. Returns `None` if the deadline passes first.
    pub async fn insist<T, F: Future<Output = Result<T, Error>>>(
        &self,
        what: &str,
        attempt: impl Fn() -> F,
    ) -> Option<T> {
        loop {
            match attempt().await {
                Ok(value) => return Some(value),
                Err(error) => self.back_off(what, error).await?,
            }
        }
    }
}
