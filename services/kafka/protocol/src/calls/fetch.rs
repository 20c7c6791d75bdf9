//! `Fetch`. Fetch sessions are not supported. A client that asks for a session gets none, and then lists all
//! its partitions in every request.

use std::io;
use std::time::Duration;

use quorate_budget::Lease;
use quorate_streams::batch::Header;
use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::{Fetched, Read};
use tokio::time::Instant;

use super::lookup::{Key, code_of, map_errors, on_accepted};
use super::{Call, Reply, decode};
use crate::code::Code;
use crate::messages::fetch::{
    Request, RequestPartition, Response, ResponseAbortedTransaction, ResponsePartition, ResponseTopic,
};
use crate::rights::Right;
use crate::wire::{Reader, Records};

/// The maximum size of the batches in one response, unless it has a single batch.
const MAX_BYTES: u32 = 8 << 20;

/// The longest that a fetch waits for records, whatever it asks for.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The longest that a fetch waits before it checks the caller's rights and the shards again.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a fetch pauses after it has found less data than its minimum. Without the pause, the fetch would
/// read the same records again after each append.
const GATHER_PAUSE: Duration = Duration::from_millis(20);

pub(super) const READ_COMMITTED: i8 = 1;

/// The result of reading all partitions of a request once.
struct Attempt {
    reads: Vec<Result<(u8, Read), Code>>,
    results: Vec<Result<Fetched, Code>>,
    lease: Option<Lease>,
}

impl Call<'_> {
    pub(super) async fn fetch(mut self, reader: Reader) -> io::Result<Reply> {
        let request: Request = decode(reader)?;
        if request.session_epoch > 0 {
            let response = Response { error: Code::FETCH_SESSION_ID_NOT_FOUND, ..Response::default() };
            return Ok(self.reply::<Request>(&response));
        }
        let streams = &self.service.streams;
        let deadline =
            Instant::now() + MAX_WAIT.min(Duration::from_millis(request.max_wait_ms.max(0) as u64));
        loop {
            let attempt = self.read(&request).await;
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || attempt.is_enough(&request) {
                let response = respond(&request, attempt.results);
                return Ok(Reply { lease: attempt.lease, ..self.reply::<Request>(&response) });
            }
            let pause = if attempt.bytes() > 0 { GATHER_PAUSE.min(left) } else { Duration::ZERO };
            let ends = attempt.reads.iter().flatten().zip(attempt.results.iter().flatten());
            let ends =
                ends.map(|((shard, read), it)| (*shard, (read.partition, it.bounds.end_offset))).collect();
            drop(attempt);
            let wait = async {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                streams
                    .wait_for_records(ends, (left - pause).min(CHECK_INTERVAL).as_millis() as u64 + 1)
                    .await;
            };
            let is_open = self.connection.while_open(wait).await.is_some();
            self.rights = self.connection.rights();
            if !is_open || self.rights.needs_new_login() {
                return Ok(Reply::last());
            }
        }
    }

    async fn read(&self, request: &Request) -> Attempt {
        let topics =
            || request.topics.iter().map(|topic| (Key::of(&topic.name, topic.topic_id), &topic.partitions));
        let named = topics().flat_map(|(key, partitions)| partitions.iter().map(move |it| (key, it.index)));
        let known = self.topics_with(named.collect()).await;
        let is_committed = request.isolation_level == READ_COMMITTED;
        let mut reads = Vec::new();
        for (key, partitions) in topics() {
            let topic = known.topic(key, Right::Consume);
            reads.extend(partitions.iter().map(|asked| {
                let (shard, partition) = known.partition(topic, asked.index)?;
                let max_bytes = asked.partition_max_bytes.max(0) as u32;
                Ok((shard, Read { partition, offset: asked.fetch_offset, max_bytes, is_committed }))
            }));
        }
        let max_bytes = MAX_BYTES.min(request.max_bytes.max(0) as u32);
        let mut lease = None;
        let taken = &mut lease;
        let read = move |reads: Vec<(u8, Read)>| async move {
            let budget = &self.service.memory.blocks;
            *taken = budget.acquire(&self.peer.client, MAX_BATCH_BYTES).await.ok();
            match taken {
                Some(_) => map_errors(self.service.streams.fetch(reads, max_bytes).await, Code::of_read),
                None => reads.into_iter().map(|_| Err(Code::KAFKA_STORAGE_ERROR)).collect(),
            }
        };
        let results = on_accepted(reads.clone(), read).await;
        let mut attempt = Attempt { reads, results, lease };
        let bytes = attempt.bytes();
        attempt.lease.iter_mut().for_each(|lease| lease.shrink_to(bytes));
        attempt
    }
}

impl Attempt {
    fn bytes(&self) -> usize {
        self.results.iter().flatten().map(Fetched::bytes).sum()
    }

    /// Returns true if waiting is pointless: there is an error, enough data, or more data than fits.
    fn is_enough(&self, request: &Request) -> bool {
        let is_committed = request.isolation_level == READ_COMMITTED;
        let is_cut_short = |fetched: &Fetched| {
            let last = fetched.batches.last().and_then(|batch| Header::parse(batch));
            last.is_some_and(|last| last.end_offset() < fetched.bounds.readable_offset(is_committed))
        };
        self.results.is_empty()
            || self.bytes() >= request.min_bytes.max(0) as usize
            || self.results.iter().any(|result| result.as_ref().map_or(true, is_cut_short))
    }
}

fn respond(request: &Request, results: Vec<Result<Fetched, Code>>) -> Response {
    let mut results = results.into_iter();
    let answer = |(asked, result): (&RequestPartition, Result<Fetched, Code>)| {
        let bounds = result.as_ref().ok().map(|fetched| fetched.bounds);
        let aborted = result
            .iter()
            .flat_map(|fetched| &fetched.aborted)
            .map(|it| ResponseAbortedTransaction { producer_id: it.producer, first_offset: it.first_offset });
        ResponsePartition {
            index: asked.index,
            error: code_of(&result),
            high_watermark: bounds.map_or(-1, |bounds| bounds.end_offset),
            last_stable_offset: bounds.map_or(-1, |bounds| bounds.stable_offset),
            log_start_offset: bounds.map_or(-1, |bounds| bounds.start_offset),
            aborted_transactions: (request.isolation_level == READ_COMMITTED)
                .then(|| by_first_offset(aborted.collect())),
            preferred_read_replica: -1,
            records: Records(result.map(|fetched| fetched.batches).unwrap_or_default()),
        }
    };
    let topics = request.topics.iter().map(|topic| ResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().zip(&mut results).map(answer).collect(),
    });
    Response { topics: topics.collect(), ..Response::default() }
}

/// Sorts aborted transactions by their first offset, because some clients process them in the listed order.
fn by_first_offset(mut aborted: Vec<ResponseAbortedTransaction>) -> Vec<ResponseAbortedTransaction> {
    aborted.sort_unstable_by_key(|it| it.first_offset);
    aborted
}
