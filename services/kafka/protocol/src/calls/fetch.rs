//! `Fetch`. A client that asks for a [session](crate::fetch_session) counts on the broker to rotate its
//! partitions. So its next fetch begins with the first partition that the last one had no room for, whether
//! or not it has got a session.

use std::io;
use std::time::Duration;

use quorate_budget::Lease;
use quorate_streams::batch::Header;
use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::{Fetched, PartitionId, Read};
use tokio::time::Instant;

use super::lookup::{Key, code_of, map_errors, on_accepted};
use super::{Call, Reply, decode};
use crate::budgets::SMALL_RESPONSE_BYTES;
use crate::code::Code;
use crate::fetch_session::FINAL_EPOCH;
use crate::messages::fetch::{
    Request, RequestPartition, Response, ResponseAbortedTransaction, ResponsePartition, ResponseTopic,
};
use crate::rights::Right;
use crate::wire::{Reader, Records};

/// The most that a topic (without its name), a partition or an aborted transaction adds to a response.
const ITEM_BYTES: usize = 48;

/// The size of a segment, unless it has a single larger batch.
const SEGMENT_BYTES: usize = 1 << 20;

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
    /// The position in `reads` at which reading began.
    first: usize,
    /// The limit on the size of the batches.
    max_bytes: usize,
    _lease: Option<Lease>,
}

impl Call<'_> {
    pub(super) async fn fetch(mut self, reader: Reader) -> io::Result<Reply> {
        let mut request: Request = decode(reader)?;
        if let Err(error) = self.begin_session(&mut request) {
            let response = Response { error, ..Response::default() };
            return Ok(self.reply::<Request>(&response));
        }
        let streams = &self.service.streams;
        let deadline =
            Instant::now() + MAX_WAIT.min(Duration::from_millis(request.max_wait_ms.max(0) as u64));
        loop {
            let attempt = self.read(&request, request.max_bytes.max(0) as usize).await;
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || attempt.is_enough(&request) {
                return Ok(self.deliver(&request, attempt).await);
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

    /// Sessions take only spare memory, and those of one user only a part of that.
    fn begin_session(&self, request: &mut Request) -> Result<(), Code> {
        let random = || self.service.streams.volumes().host().nonce();
        let reserve = |bytes: usize| {
            let user = self.rights.is_known().then(|| self.rights.user().unwrap_or_default())?;
            self.service.budgets.fetch_requests.tenant(user).acquire_spare(&self.peer.client, bytes)
        };
        self.connection.fetch_session.lock().begin(request, self.version(), random, reserve)
    }

    fn reply_in_session(&self, request: &Request, results: Vec<Result<Fetched, Code>>) -> Reply {
        let mut response = respond(request, results);
        self.connection.fetch_session.lock().finish(request, &mut response);
        self.reply::<Request>(&response)
    }

    /// Encodes the response once there is memory to hold it until the client has read it. The records are
    /// dropped during a wait, and read again, so that smaller fetches can pass.
    async fn deliver(&self, request: &Request, mut attempt: Attempt) -> Reply {
        let budgets = &self.service.budgets;
        let client = &self.peer.client;
        // A lease that was waited for, with the size that was asked for.
        let mut granted: Option<(Lease, usize)> = None;
        let lease = loop {
            let bytes = attempt.response_bytes(request);
            let max_bytes = attempt.bytes().min(attempt.max_bytes);
            if bytes <= SMALL_RESPONSE_BYTES {
                break None;
            }
            if let Some((mut lease, _)) = granted.take().filter(|(_, asked)| bytes <= *asked) {
                lease.shrink_to(bytes);
                break Some(lease);
            }
            // Other responses may have filled the budget during the read.
            let allowed = budgets.fetch_bytes();
            if max_bytes <= allowed
                && let Some(lease) = budgets.fetch_responses.acquire_now(client, bytes)
            {
                break Some(lease);
            }
            let count = attempt.results.len();
            drop(attempt);
            if max_bytes <= allowed {
                match self.connection.while_open(budgets.fetch_responses.acquire(client, bytes)).await {
                    Some(Ok(lease)) => granted = Some((lease, bytes)),
                    Some(Err(_)) => {
                        let refusals = vec![Err(Code::KAFKA_STORAGE_ERROR); count];
                        return self.reply_in_session(request, refusals);
                    }
                    None => return Reply::last(),
                }
            }
            attempt = self.read(request, max_bytes.min(allowed)).await;
        };
        *self.connection.unserved.lock() = attempt.first_unserved();
        Reply { lease, ..self.reply_in_session(request, attempt.results) }
    }

    async fn read(&self, request: &Request, max_bytes: usize) -> Attempt {
        let topics =
            || request.topics.iter().map(|topic| (Key::of(&topic.name, topic.topic_id), &topic.partitions));
        let named = topics().flat_map(|(key, partitions)| partitions.iter().map(move |it| (key, it.index)));
        let known = self.topics_with(named.collect()).await;
        let is_committed = request.isolation_level == READ_COMMITTED;
        let mut reads = Vec::new();
        let max_bytes = max_bytes.min(known.catalog.settings.number("fetch.max.bytes") as usize);
        let mut segment_bytes = SEGMENT_BYTES;
        for (key, partitions) in topics() {
            let topic = known.topic(key, Right::Consume);
            segment_bytes = segment_bytes.max(topic.map_or(0, |it| it.settings.max_batch_bytes()));
            reads.extend(partitions.iter().map(|asked| {
                let (shard, partition) = known.partition(topic, asked.index)?;
                let max_bytes = asked.partition_max_bytes.max(0) as u32;
                Ok((shard, Read { partition, offset: asked.fetch_offset, max_bytes, is_committed }))
            }));
        }
        let budgets = &self.service.budgets;
        let asked = reads.iter().flatten().map(|(_, read)| segment_bytes.max(read.max_bytes as usize));
        let max_bytes = max_bytes.min(budgets.fetch_bytes());
        // The last segment that is read may exceed the limit.
        let needed = asked.sum::<usize>().min(max_bytes + segment_bytes).min(MAX_BATCH_BYTES);
        let lease = budgets.reads.acquire(&self.peer.client, needed).await.ok();
        let has_memory = lease.is_some();
        let max_bytes = max_bytes.min(budgets.fetch_bytes());
        let read = move |reads: Vec<(u8, Read)>| async move {
            match has_memory {
                true => map_errors(self.service.streams.fetch(reads, max_bytes as u32).await, Code::of_read),
                false => reads.into_iter().map(|_| Err(Code::KAFKA_STORAGE_ERROR)).collect(),
            }
        };
        let unserved = self.connection.unserved.lock().filter(|_| request.session_epoch != FINAL_EPOCH);
        let first = reads
            .iter()
            .position(|it| it.is_ok_and(|(_, read)| Some(read.partition) == unserved))
            .unwrap_or(0);
        let mut results = on_accepted([&reads[first..], &reads[..first]].concat(), read).await;
        results.rotate_right(first);
        Attempt { reads, results, first, max_bytes, _lease: lease }
    }
}

impl Attempt {
    /// Returns an upper bound on the size of the response.
    fn response_bytes(&self, request: &Request) -> usize {
        let aborted: usize = self.results.iter().flatten().map(|fetched| fetched.aborted.len()).sum();
        let names: usize = request.topics.iter().map(|topic| topic.name.len()).sum();
        self.bytes() + names + ITEM_BYTES * (1 + request.topics.len() + self.results.len() + aborted)
    }

    /// Returns the first partition that has records, but got none because others came before it.
    fn first_unserved(&self) -> Option<PartitionId> {
        let order = (self.first..self.reads.len()).chain(0..self.first);
        let all = order.filter_map(|at| Some((self.reads[at].ok()?.1, self.results[at].as_ref().ok()?)));
        let (read, _) = all.skip_while(|(_, it)| it.batches.is_empty()).find(|(read, it)| {
            it.batches.is_empty() && read.offset < it.bounds.readable_offset(read.is_committed)
        })?;
        Some(read.partition)
    }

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
            || self.first_unserved().is_some()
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
