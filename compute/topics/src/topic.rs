//! Sends requests to the leaders of a topic's partitions, and repeats them while leaders change.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use quorate_kafka::Code;
use quorate_kafka::messages::{fetch, list_offsets, metadata};
use quorate_kafka_client::{Brokers, Failure};
use tokio::runtime::{Builder, Runtime};

use crate::committed::Committed;
use crate::settings;

/// How long a request is repeated after failures that may pass.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// The same while no broker has answered yet: their addresses are most likely wrong.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(250);

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// The timestamps that stand for a partition's start and end.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// The connections to the brokers of one topic. Errors do not name the topic.
pub struct Topic<'a> {
    leaders: Leaders,
    runtime: Runtime,
    is_cancelled: &'a dyn Fn() -> bool,
}

struct Leaders {
    brokers: Brokers,
    name: String,
    /// The topic's id. It is 0 until it is known, and before Kafka 2.8.
    id: u128,
    /// The broker that leads each partition. It is empty if they must be looked up.
    by_partition: BTreeMap<i32, i32>,
}

impl<'a> Topic<'a> {
    /// Prepares to read a topic, without connecting. Unless `id` is 0, another topic of the same name is
    /// refused. Requests are no longer repeated once `is_cancelled` returns true.
    pub fn new(name: &str, id: u128, is_cancelled: &'a dyn Fn() -> bool) -> Result<Self, String> {
        let (servers, security) = settings::read(settings::variable)?;
        let brokers =
            Brokers::new("quorate-compute", servers, security).map_err(|failure| failure.message)?;
        let runtime =
            Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
        let leaders = Leaders { brokers, name: name.to_owned(), id, by_partition: BTreeMap::new() };
        Ok(Topic { leaders, runtime, is_cancelled })
    }

    /// Returns the topic's id, which is known after the first request.
    pub fn id(&self) -> u128 {
        self.leaders.id
    }

    /// Returns the offsets of each partition, up to its first open transaction.
    pub fn offsets(&mut self) -> Result<BTreeMap<i32, Range<i64>>, String> {
        self.retry(async |leaders| {
            let all = |timestamp| BTreeMap::from_iter(leaders.by_partition.keys().map(|it| (*it, timestamp)));
            let starts = leaders.list_offsets(&all(EARLIEST)).await?;
            let ends = leaders.list_offsets(&all(LATEST)).await?;
            if starts.values().chain(ends.values()).any(|offset| *offset < 0) {
                return Err(Failure::transient("a partition does not know its offsets"));
            }
            Ok(starts
                .into_iter()
                .zip(ends.into_values())
                .map(|((at, start), end)| (at, start..end))
                .collect())
        })
    }

    /// Returns, for each of these partitions, the offset of the first record with that time or a later one.
    /// It is negative if there is no such record. Times are milliseconds since the Unix epoch.
    pub fn offsets_at(&mut self, times: &BTreeMap<i32, i64>) -> Result<BTreeMap<i32, i64>, String> {
        self.retry(async |leaders| leaders.list_offsets(times).await)
    }

    /// Fetches about `max_bytes` from the start of `offsets`, which must not be empty. The result covers at
    /// least one offset.
    pub fn fetch(
        &mut self,
        partition: i32,
        offsets: Range<i64>,
        max_bytes: i32,
    ) -> Result<Committed, String> {
        self.retry(async |leaders| leaders.fetch(partition, offsets.clone(), max_bytes).await)
    }

    fn retry<T>(&mut self, request: impl AsyncFn(&Leaders) -> Result<T, Failure>) -> Result<T, String> {
        let begun = Instant::now();
        loop {
            let attempt = async {
                self.leaders.look_up().await?;
                request(&self.leaders).await
            };
            let Failure { is_permanent, message } = match self.runtime.block_on(attempt) {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            self.leaders.by_partition.clear();
            // An id shows that the brokers have answered before, if only to another process.
            let has_answered = self.leaders.id != 0 || !self.leaders.brokers.addresses.is_empty();
            if is_permanent || (self.is_cancelled)() || begun.elapsed() > RETRY_TIMEOUT {
                return Err(message);
            }
            if !has_answered && begun.elapsed() > FIRST_ANSWER_TIMEOUT {
                return Err(format!("{message}. KAFKA_BOOTSTRAP_SERVERS names the brokers"));
            }
            std::thread::sleep(PAUSE);
        }
    }
}

impl Leaders {
    async fn look_up(&mut self) -> Result<(), Failure> {
        if !self.by_partition.is_empty() {
            return Ok(());
        }
        let topics = Some(vec![metadata::RequestTopic { topic_id: 0, name: Some(self.name.clone()) }]);
        let request = metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() };
        let answer = self.brokers.metadata(&request).await?;
        let topic = answer.topics.first().ok_or_else(incomplete)?;
        if topic.error == Code::UNKNOWN_TOPIC_OR_PARTITION {
            return Err(Failure::permanent("there is no such topic"));
        }
        check(topic.error)?;
        if self.id != 0 && self.id != topic.topic_id {
            return Err(Failure::permanent("it has been deleted and created again"));
        }
        self.id = topic.topic_id;
        self.by_partition = topic.partitions.iter().map(|it| (it.index, it.leader_id)).collect();
        if self.by_partition.is_empty() { Err(incomplete()) } else { Ok(()) }
    }

    fn leader(&self, partition: i32) -> Result<i32, Failure> {
        self.by_partition.get(&partition).copied().ok_or_else(incomplete)
    }

    async fn list_offsets(&self, times: &BTreeMap<i32, i64>) -> Result<BTreeMap<i32, i64>, Failure> {
        let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
        for (&index, &timestamp) in times {
            let partition = list_offsets::RequestPartition { index, timestamp, ..Default::default() };
            by_leader.entry(self.leader(index)?).or_default().push(partition);
        }
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader {
            let topics = vec![list_offsets::RequestTopic { name: self.name.clone(), partitions }];
            let request = list_offsets::Request {
                replica_id: -1,
                isolation_level: READ_COMMITTED,
                topics,
                timeout_ms: 0,
            };
            let answer = self.brokers.call(leader, 7, &request).await?;
            for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                check(partition.error)?;
                offsets.insert(partition.index, partition.offset);
            }
        }
        if offsets.keys().eq(times.keys()) { Ok(offsets) } else { Err(incomplete()) }
    }

    async fn fetch(&self, index: i32, offsets: Range<i64>, max_bytes: i32) -> Result<Committed, Failure> {
        let place = format!("partition {index}, offset {}", offsets.start);
        let fetch = async |isolation_level| {
            let fetched = self.fetch_with(isolation_level, index, offsets.clone(), max_bytes).await;
            fetched.map_err(|failure| failure.about(&place))
        };
        let committed = fetch(READ_COMMITTED).await?;
        if !committed.offsets.is_empty() {
            return Ok(committed);
        }
        // The offsets may end with a gap, behind which a transaction is open. Only its batch shows that.
        match fetch(READ_UNCOMMITTED).await? {
            all if all.first_offset() == offsets.end => Ok(all),
            _ => Err(Failure::transient("the broker sends no batch in format 2").about(&place)),
        }
    }

    async fn fetch_with(
        &self,
        isolation_level: i8,
        index: i32,
        offsets: Range<i64>,
        max_bytes: i32,
    ) -> Result<Committed, Failure> {
        let fetch_offset = offsets.start;
        let partition = fetch::RequestPartition {
            index,
            fetch_offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let topic =
            fetch::RequestTopic { name: self.name.clone(), topic_id: self.id, partitions: vec![partition] };
        let request = fetch::Request {
            max_wait_ms: 500,
            min_bytes: 1,
            isolation_level,
            topics: vec![topic],
            ..Default::default()
        };
        // Version 13 names the topic by its id, so it cannot read another topic of the same name.
        let answer =
            self.brokers.call(self.leader(index)?, if self.id == 0 { 12 } else { 13 }, &request).await?;
        check(answer.error)?;
        let partition =
            answer.topics.first().and_then(|topic| topic.partitions.first()).ok_or_else(incomplete)?;
        check(partition.error)?;
        let aborted =
            partition.aborted_transactions.iter().flatten().map(|it| (it.first_offset, it.producer_id));
        let data = partition.records.0.first().cloned().unwrap_or_default();
        Ok(Committed::new(data, aborted.collect(), offsets))
    }
}

fn incomplete() -> Failure {
    Failure::transient("the broker's answer is incomplete")
}

fn check(code: Code) -> Result<(), Failure> {
    Err(match code {
        Code::NONE => return Ok(()),
        Code::TOPIC_AUTHORIZATION_FAILED => Failure::permanent("the user has no right to read it"),
        Code::INVALID_TOPIC_EXCEPTION => Failure::permanent("no topic can have this name"),
        Code::OFFSET_OUT_OF_RANGE => Failure::permanent(
            "the record was deleted while the query ran. A condition on time or offset can leave out the oldest records",
        ),
        Code::LEADER_NOT_AVAILABLE | Code::NOT_LEADER_OR_FOLLOWER => {
            Failure::transient("a partition has no leader")
        }
        _ => Failure::transient(format!("the broker answers with Kafka's error {}", code.0)),
    })
}
