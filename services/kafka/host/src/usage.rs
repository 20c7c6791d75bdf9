//! Measures the largest topics and the consumer groups with the greatest lag, for the metrics.
//!
//! Only the leader of the catalog measures, in the background, so a scrape never waits for a shard. It asks
//! the leader of each shard, which answers from its state without confirming that it still leads. Any read
//! through [`Streams`] would wake an idle group, and keep it sending heartbeats.
//!
//! A topic or a consumer group is left out if one of its shards does not answer: a partial sum would mislead.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_kv::GroupKind;
use quorate_kv::levels::RECORD_COUNTS;
use quorate_node::Cluster;
use quorate_node::replica::apply::KindHost;
use quorate_node::rpc::Interface;
use quorate_protocol::layout;
use quorate_streams::group::GroupOffsets;
use quorate_streams::{Answer, Bounds, CATALOG, Catalog, Error, PartitionId, Query, SHARDS, Streams, Topic};
use tokio::time::{sleep, timeout};

use crate::shard::ShardReplica;

/// The metrics list at most this many topics, and this many consumer groups.
const REPORTED: usize = 20;

/// The pause after a measurement is `PAUSE_FACTOR` times the measurement's duration, clamped between
/// `MIN_PAUSE` and `MAX_PAUSE`.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(60);
const PAUSE_FACTOR: u32 = 50;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A page of consumer groups ends as soon as it exceeds this size.
const PAGE_BYTES: usize = 1 << 20;

/// The encoded size of a committed offset with its partition.
const OFFSET_BYTES: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub topics: Vec<TopicUsage>,
    /// The name of each reported consumer group, and the number of records by which it lags.
    pub lags: Vec<(String, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicUsage {
    pub name: String,
    pub bytes: u64,
    pub records: u64,
}

/// The name of a consumer group, and the offset that it has committed in each partition.
type Committed = (String, Vec<(PartitionId, i64)>);

/// For a partition and an offset, the partition's bounds and the number of records from that offset on.
type Counts = BTreeMap<(PartitionId, i64), (Bounds, u64)>;

#[derive(Clone)]
pub enum Question {
    Counts(Vec<(PartitionId, i64)>),
    Bounds(Vec<PartitionId>),
    /// Asks for a page of the consumer groups whose names follow `after`. The last page is empty.
    Groups {
        after: Option<String>,
    },
}

pub enum Reply {
    Counts(Vec<Result<(Bounds, u64), Error>>),
    Bounds(Vec<Result<Bounds, Error>>),
    Groups(Vec<Committed>),
}

layout!(enum Question "usage: unknown question" {
    1 => Bounds(partitions),
    2 => Groups { after },
    3 => Counts(positions),
});
layout!(enum Reply "usage: unknown reply" {
    1 => Bounds(results),
    2 => Groups(groups),
    3 => Counts(results),
});

pub struct UsageCalls;

impl Interface for UsageCalls {
    const PREFIX: &'static [u8] = b"\0topic-usage";

    /// The id of a shard's group, and the question.
    type Request = (u32, Question);
    type Response = Reply;
    type Error = Error;
}

/// Answers a question from this member's replica of a shard.
///
/// # Errors
/// Fails if this member does not lead the shard. Another replica may be far behind.
pub async fn serve(cluster: &Cluster, (id, question): (u32, Question)) -> Result<Reply, Error> {
    let shard = led(cluster, id).ok_or(Error::NotHere)?;
    let answer = move || match question {
        Question::Bounds(partitions) => {
            let state = shard.state().read();
            Reply::Bounds(partitions.into_iter().map(|id| state.bounds(id)).collect())
        }
        Question::Counts(positions) => {
            let count = |(id, offset): (PartitionId, i64)| -> Result<(Bounds, u64), Error> {
                let state = shard.state().read();
                Ok((state.bounds(id)?, state.records_from(id, offset)?))
            };
            Reply::Counts(positions.into_iter().map(count).collect())
        }
        Question::Groups { after } => Reply::Groups(page(&shard, after.as_ref())),
    };
    tokio::task::spawn_blocking(answer).await.map_err(|_| Error::Unavailable)
}

fn led(cluster: &Cluster, id: u32) -> Option<Arc<ShardReplica>> {
    cluster.host::<ShardReplica>(id).filter(|shard| shard.replica().leadership.is_leader())
}

/// Returns a page of consumer groups with their offsets. Locks the state for one group at a time, so that
/// appends are not held up.
fn page(shard: &ShardReplica, after: Option<&String>) -> Vec<Committed> {
    let names = shard.state().read().group_names();
    let mut page = Vec::new();
    let mut bytes = 0;
    for name in names.into_iter().filter(|name| Some(name) > after) {
        let query = Query::Offsets { group: name.clone(), partitions: None };
        let Answer::Offsets(GroupOffsets { committed: offsets, .. }) = shard.query_local(&query) else {
            continue;
        };
        bytes += name.len() + OFFSET_BYTES * offsets.len();
        page.push((name, offsets.into_iter().map(|(id, committed)| (id, committed.offset)).collect()));
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    page
}

/// Keeps `usage` up to date while this member leads the catalog, and empty otherwise.
pub async fn run(cluster: Arc<Cluster>, streams: Streams, usage: Arc<Mutex<Usage>>) {
    let mut pause = MIN_PAUSE;
    loop {
        sleep(pause).await;
        let began = Instant::now();
        let id = cluster.directory().get(&GroupKind::Shard.name(CATALOG)).map(|entry| entry.id);
        let measured = match id.and_then(|id| led(&cluster, id)).and_then(|_| streams.known_catalog()) {
            Some(catalog) if catalog.topics().next().is_some() => {
                Survey { cluster: &cluster, streams: &streams }.measure(&catalog).await
            }
            _ => Usage::default(),
        };
        *usage.lock() = measured;
        pause = (began.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
    }
}

struct Survey<'s> {
    cluster: &'s Cluster,
    streams: &'s Streams,
}

impl Survey<'_> {
    async fn measure(&self, catalog: &Catalog) -> Usage {
        let starts = Vec::from_iter(catalog.topics().flat_map(|it| partitions(it)).map(|(_, id)| (id, 0)));
        let mut silent = Vec::new();
        let counts = self.count(catalog, starts, &mut silent).await;
        let mut topics = Vec::from_iter(catalog.topics().filter_map(|topic| topic_usage(topic, &counts)));
        keep_greatest(&mut topics, |topic| topic.bytes);
        let mut lags = Vec::new();
        for number in 0..SHARDS {
            let mut after = None;
            while let Some(Reply::Groups(groups)) = self.ask(number, Question::Groups { after }).await {
                let Some((last, _)) = groups.last() else { break };
                after = Some(last.clone());
                let positions = Vec::from_iter(groups.iter().flat_map(|(_, offsets)| offsets).copied());
                let counts = self.count(catalog, positions, &mut silent).await;
                let measure = |(name, mut offsets): Committed| {
                    offsets.retain(|(id, _)| catalog.by_id(id.topic).is_some());
                    let lag = offsets
                        .iter()
                        .try_fold(0, |sum: u64, at| Some(sum.saturating_add(counts.get(at)?.1)));
                    Some((name, lag?))
                };
                lags.extend(groups.into_iter().filter_map(measure));
                keep_greatest(&mut lags, |(_, lag)| *lag);
            }
        }
        Usage { topics, lags }
    }

    /// Counts the records from each position on. A shard that does not answer is added to `silent`, and is
    /// not asked again.
    async fn count(
        &self,
        catalog: &Catalog,
        positions: Vec<(PartitionId, i64)>,
        silent: &mut Vec<u8>,
    ) -> Counts {
        let mut by_shard: BTreeMap<u8, Vec<(PartitionId, i64)>> = BTreeMap::new();
        for (id, offset) in positions {
            if let Some((number, _)) = catalog.by_id(id.topic).and_then(|topic| topic.partition(id.index))
                && !silent.contains(&number)
            {
                by_shard.entry(number).or_default().push((id, offset));
            }
        }
        let mut counts = Counts::new();
        for (number, from) in by_shard {
            let question = match self.streams.volumes().host().level() >= RECORD_COUNTS {
                true => Question::Counts(from.clone()),
                false => Question::Bounds(from.iter().map(|(id, _)| *id).collect()),
            };
            match self.ask(number, question).await {
                Some(Reply::Counts(all)) => {
                    counts.extend(from.into_iter().zip(all).filter_map(|(at, it)| Some((at, it.ok()?))))
                }
                Some(Reply::Bounds(all)) => {
                    let known = from.into_iter().zip(all).filter_map(|(at, it)| Some((at, it.ok()?)));
                    counts.extend(known.map(|(at, bounds)| (at, (bounds, bounds.offsets_from(at.1)))));
                }
                _ => silent.push(number),
            }
        }
        counts
    }

    /// Asks the replicas of a shard in turn, until the leader answers.
    async fn ask(&self, number: u8, question: Question) -> Option<Reply> {
        let cluster = self.cluster;
        let entry = cluster.directory().get(&GroupKind::Shard.name(&number.to_string()))?.clone();
        let request = (entry.id, question);
        if led(cluster, entry.id).is_some() {
            return serve(cluster, request).await.ok();
        }
        let mut others = entry.contacts(|_| false);
        others.retain(|member| *member != cluster.member() && self.streams.is_alive(*member));
        for member in others {
            let call = cluster.rpc.call::<UsageCalls>(member, &request);
            if let Ok(Ok(Ok(reply))) = timeout(CALL_TIMEOUT, call).await {
                return Some(reply);
            }
        }
        None
    }
}

fn partitions(topic: &Topic) -> impl Iterator<Item = (u8, PartitionId)> {
    (0..topic.partitions).filter_map(|index| topic.partition(index))
}

fn topic_usage(topic: &Topic, counts: &Counts) -> Option<TopicUsage> {
    let mut usage = TopicUsage { name: topic.name.clone(), bytes: 0, records: 0 };
    for (_, id) in partitions(topic) {
        let (Bounds { bytes, .. }, records) = *counts.get(&(id, 0))?;
        usage.bytes += bytes;
        usage.records = usage.records.saturating_add(records);
    }
    Some(usage)
}

/// Keeps the `REPORTED` greatest items. The sort is stable, so among equal items the same ones are reported
/// each time.
fn keep_greatest<T>(items: &mut Vec<T>, size: impl Fn(&T) -> u64) {
    items.sort_by_key(|item| Reverse(size(item)));
    items.truncate(REPORTED);
}
