//! Sends requests to the leaders of a topic's partitions, and repeats them while leaders change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use quorate_kafka::messages::{describe_configs, fetch, list_offsets, list_transactions, metadata};
use quorate_kafka::{Code, FOLLOWED_SETTING, is_quorate};
use quorate_kafka_client::{Brokers, Failure};
use quorate_streams::batch;
use serde::{Deserialize, Serialize};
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

const TOPIC_RESOURCE: i8 = 2;

/// The timestamps that stand for a partition's start and end.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// The sample has the oldest, the middle and the newest records of some partitions.
const SAMPLE_PARTITIONS: usize = 8;
const SAMPLE_RECORDS: i64 = 200;
const SAMPLE_BYTES: i32 = 256 << 10;

/// The records that a query reads of each partition.
pub type Cut = BTreeMap<i32, Part>;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Part {
    pub offsets: Range<i64>,
    /// Before this offset the broker names the transactions to leave out, and from there on `hidden` does.
    pub(crate) stable_offset: i64,
    /// The producer and the offsets of each such transaction.
    pub(crate) hidden: Vec<(i64, Range<i64>)>,
}

/// The connections to the brokers of one topic. Errors do not name the topic.
pub struct Topic<'a> {
    leaders: Leaders,
    cut: Cut,
    runtime: Rc<Runtime>,
    is_cancelled: &'a dyn Fn() -> bool,
}

struct Leaders {
    brokers: Brokers,
    name: String,
    /// The topic's id. It is 0 until it is known, and before Kafka 2.8.
    id: u128,
    is_quorate: bool,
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
        let leaders =
            Leaders { brokers, name: name.to_owned(), id, is_quorate: false, by_partition: BTreeMap::new() };
        Ok(Topic { leaders, cut: Cut::new(), runtime: Rc::new(runtime), is_cancelled })
    }

    /// Makes fetches return the records of a cut. Without one, they end at the first open transaction.
    pub fn with_cut(self, cut: Cut) -> Self {
        Topic { cut, ..self }
    }

    /// Lets [`ends`](Self::ends) ask this topic together with another one. It must precede the first request.
    pub(crate) fn share_runtime(&mut self, other: &Self) {
        self.runtime = other.runtime.clone();
    }

    /// Returns the topic's id, which is known after the first request.
    pub fn id(&self) -> u128 {
        self.leaders.id
    }

    /// Returns the offsets of each partition, up to its first open transaction.
    pub(crate) fn offsets(&mut self) -> Result<BTreeMap<i32, Range<i64>>, String> {
        self.retry(async |leaders| {
            let starts = leaders.bounds(EARLIEST, READ_COMMITTED).await?;
            let ends = leaders.bounds(LATEST, READ_COMMITTED).await?;
            let range = |((at, start), end): ((i32, i64), i64)| (at, start..end.max(start));
            Ok(starts.into_iter().zip(ends.into_values()).map(range).collect())
        })
    }

    /// Fails if the topic's partitions can have a part of a transaction without any sign of it. A topic that
    /// has passed never fails again.
    pub(crate) fn check_whole_transactions(&mut self) -> Result<(), String> {
        self.retry(async |leaders| leaders.check_whole_transactions().await)
    }

    /// Waits for the transactions with keys that are prepared for the topic's partitions.
    pub(crate) fn await_decisions(&mut self) -> Result<(), String> {
        self.retry(async |leaders| leaders.bounds(LATEST, READ_COMMITTED).await.map(drop))
    }

    /// Returns the high watermarks of topics that share a runtime. All their brokers are asked at once.
    pub(crate) fn ends(topics: Vec<&mut Self>) -> Vec<Result<BTreeMap<i32, i64>, String>> {
        let Some(first) = topics.first() else { return vec![] };
        let requests = topics.iter().map(|topic| topic.leaders.bounds(LATEST, READ_UNCOMMITTED));
        let answers = first.runtime.block_on(join_all(requests));
        let repeat =
            |topic: &mut Self| topic.retry(async |leaders| leaders.bounds(LATEST, READ_UNCOMMITTED).await);
        topics.into_iter().zip(answers).map(|(topic, answer)| answer.or_else(|_| repeat(topic))).collect()
    }

    /// Asks the brokers anew for the number of partitions.
    pub(crate) fn count_partitions(&mut self) -> Result<usize, String> {
        self.leaders.by_partition.clear();
        self.retry(async |leaders| Ok(leaders.by_partition.len()))
    }

    /// Returns producers whose transaction is open and not decided. Those that the user may not describe are
    /// missing, and so are those of a coordinator that fails.
    pub(crate) fn ongoing(&self) -> BTreeSet<i64> {
        let brokers = &self.leaders.brokers;
        let request =
            list_transactions::Request { state_filters: vec!["Ongoing".into()], ..Default::default() };
        let requests = brokers.addresses.keys().map(|broker| brokers.call(*broker, 0, &request));
        let answers = self.runtime.block_on(join_all(requests)).into_iter().flatten();
        answers.flat_map(|answer| answer.transaction_states).map(|it| it.producer_id).collect()
    }

    /// Returns, for each of these partitions, the offset of the first record with that time or a later one.
    /// It is negative if there is no such record. Times are milliseconds since the Unix epoch.
    pub fn offsets_at(&mut self, times: &BTreeMap<i32, i64>) -> Result<BTreeMap<i32, i64>, String> {
        self.retry(async |leaders| leaders.list_offsets(times, READ_UNCOMMITTED).await)
    }

    /// Fetches about `max_bytes` from the start of `offsets`, which must not be empty. The result covers at
    /// least one offset.
    pub fn fetch(
        &mut self,
        partition: i32,
        offsets: Range<i64>,
        max_bytes: i32,
    ) -> Result<Committed, String> {
        let part = self.cut.get(&partition);
        if let Some(part) = part.filter(|part| offsets.start >= part.stable_offset) {
            let hidden = part.hidden.iter().filter(|(_, hidden)| hidden.end > offsets.start);
            let hidden = hidden.map(|(producer, hidden)| (hidden.start, *producer)).collect();
            return Ok(Committed::new(self.batches(partition, offsets.start, max_bytes)?, hidden, offsets));
        }
        let offsets = offsets.start..part.map_or(offsets.end, |part| part.stable_offset.min(offsets.end));
        self.retry(async |leaders| leaders.fetch(partition, offsets.clone(), max_bytes).await)
    }

    /// Fetches at least one batch from an offset on, also of open and aborted transactions.
    pub(crate) fn batches(&mut self, partition: i32, offset: i64, max_bytes: i32) -> Result<Bytes, String> {
        self.retry(async |leaders| {
            let fetched = leaders.fetch_with(READ_UNCOMMITTED, partition, offset, max_bytes).await;
            let (data, _) = fetched.map_err(at(partition, offset))?;
            let has_batch = batch::split(data.clone()).any(|(header, _)| header.end_offset() > offset);
            if has_batch { Ok(data) } else { Err(at(partition, offset)(no_batch())) }
        })
    }

    /// Calls `visit` with a sample of the records, and with further ones until it returns true. `failed`
    /// converts the errors of requests.
    pub fn sample<E>(
        &mut self,
        mut visit: impl FnMut(i32, &Committed) -> Result<bool, E>,
        failed: impl Fn(String) -> E,
    ) -> Result<(), E> {
        let mut offsets = self.offsets().map_err(&failed)?;
        offsets.retain(|_, range| !range.is_empty());
        let mut is_enough = false;
        for (&partition, range) in offsets.iter().step_by(offsets.len().div_ceil(SAMPLE_PARTITIONS).max(1)) {
            let mut from = range.start;
            for spot in [range.start, range.start.midpoint(range.end), range.end - SAMPLE_RECORDS] {
                let wanted = from.max(spot)..range.end.min(from.max(spot) + SAMPLE_RECORDS);
                if !wanted.is_empty() {
                    let records = self.fetch(partition, wanted, SAMPLE_BYTES).map_err(&failed)?;
                    is_enough = visit(partition, &records)?;
                    from = records.offsets.end;
                }
            }
        }
        // All sampled records may have been aborted, or tombstones.
        for (partition, mut range) in offsets {
            while !is_enough && !range.is_empty() {
                let records = self.fetch(partition, range.clone(), SAMPLE_BYTES).map_err(&failed)?;
                is_enough = visit(partition, &records)?;
                range.start = records.offsets.end;
            }
        }
        Ok(())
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
        self.is_quorate = answer.cluster_id.as_deref().is_some_and(is_quorate);
        self.by_partition = topic.partitions.iter().map(|it| (it.index, it.leader_id)).collect();
        if self.by_partition.is_empty() { Err(incomplete()) } else { Ok(()) }
    }

    fn leader(&self, partition: i32) -> Result<i32, Failure> {
        self.by_partition.get(&partition).copied().ok_or_else(incomplete)
    }

    async fn check_whole_transactions(&self) -> Result<(), Failure> {
        if !self.is_quorate {
            return Ok(());
        }
        let resource = describe_configs::RequestResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: self.name.clone(),
            configuration_keys: Some(vec![FOLLOWED_SETTING.into()]),
        };
        let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
        let answer = self.brokers.call(self.leader(0)?, 4, &request).await?;
        let result = answer.results.first().ok_or_else(incomplete)?;
        check(result.error)?;
        match result.configs.first().and_then(|config| config.value.as_deref()) {
            Some("false") => Ok(()),
            Some(_) => Err(Failure::permanent(
                "`quorate topic follow` copies its partitions one by one, so a query could see a part of a \
                 transaction. Query the source until the topic is switched",
            )),
            None => Err(Failure::permanent(
                "the cluster is below level 8, so a query could see a part of a transaction. Finish its upgrade",
            )),
        }
    }

    async fn bounds(&self, timestamp: i64, isolation_level: i8) -> Result<BTreeMap<i32, i64>, Failure> {
        let all = BTreeMap::from_iter(self.by_partition.keys().map(|index| (*index, timestamp)));
        let offsets = self.list_offsets(&all, isolation_level).await?;
        if offsets.values().any(|offset| *offset < 0) {
            return Err(Failure::transient("a partition does not know its offsets"));
        }
        Ok(offsets)
    }

    async fn list_offsets(
        &self,
        times: &BTreeMap<i32, i64>,
        isolation_level: i8,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
        for (&index, &timestamp) in times {
            let partition = list_offsets::RequestPartition { index, timestamp, ..Default::default() };
            by_leader.entry(self.leader(index)?).or_default().push(partition);
        }
        let requests = by_leader.into_iter().map(|(leader, partitions)| async move {
            let topics = vec![list_offsets::RequestTopic { name: self.name.clone(), partitions }];
            let request = list_offsets::Request { replica_id: -1, isolation_level, topics, timeout_ms: 0 };
            self.brokers.call(leader, 7, &request).await
        });
        let mut offsets = BTreeMap::new();
        for answer in join_all(requests).await {
            for partition in answer?.topics.iter().flat_map(|topic| &topic.partitions) {
                check(partition.error)?;
                offsets.insert(partition.index, partition.offset);
            }
        }
        if offsets.keys().eq(times.keys()) { Ok(offsets) } else { Err(incomplete()) }
    }

    async fn fetch(&self, index: i32, offsets: Range<i64>, max_bytes: i32) -> Result<Committed, Failure> {
        let place = at(index, offsets.start);
        let fetch = async |isolation_level| {
            let fetched = self.fetch_with(isolation_level, index, offsets.start, max_bytes).await;
            fetched.map(|(data, aborted)| Committed::new(data, aborted, offsets.clone())).map_err(&place)
        };
        let committed = fetch(READ_COMMITTED).await?;
        if !committed.offsets.is_empty() {
            return Ok(committed);
        }
        // The offsets may end with a gap, behind which a transaction is open. Only its batch shows that.
        match fetch(READ_UNCOMMITTED).await? {
            all if all.first_offset() == offsets.end => Ok(all),
            _ => Err(place(no_batch())),
        }
    }

    /// Returns the batches, and the first offset and the producer of each aborted transaction among them.
    async fn fetch_with(
        &self,
        isolation_level: i8,
        index: i32,
        fetch_offset: i64,
        max_bytes: i32,
    ) -> Result<(Bytes, Vec<(i64, i64)>), Failure> {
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
        Ok((data, aborted.collect()))
    }
}

fn at(partition: i32, offset: i64) -> impl Fn(Failure) -> Failure {
    move |failure| failure.about(format!("partition {partition}, offset {offset}"))
}

fn no_batch() -> Failure {
    Failure::transient("the broker sends no batch in format 2")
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
