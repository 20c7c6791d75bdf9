//! Appends, fetches and trims records. Each method takes items for many shards, each item with the number of
//! its shard, and returns one result for each item, in the same order.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::ops::Range;
use core::task::Poll;

use bytes::Bytes;
use quorate_volumes::tasks::race;

use super::admission::max_command_bytes;
use super::routing::Shard;
use super::{Streams, join_all};
use crate::batch;
use crate::command::{Append, Appended, Command, Outcome};
use crate::error::Error;
use crate::limits::MAX_APPEND_BYTES;
use crate::query::{Answer, Bounds, Data, Found, Query, Read, Seek};
use crate::topic::{MAX_SHARDS, PartitionId};
use crate::transaction::Aborted;

/// The interval at which a waiting fetch polls a shard that has no replica on this member.
const POLL_MS: u64 = 50;

/// How long, and at which interval, [`Streams::decided_bounds`] asks whether a transaction is decided.
const DECISION_TIMEOUT_MS: u64 = 2_000;
const DECISION_POLL_MS: u64 = 5;

/// After this many rounds of one fetch, the least number of partitions in a round doubles each time.
const EXACT_ROUNDS: u32 = 16;

/// Consecutive whole batches of a partition. The first may begin before the offset that was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    pub bounds: Bounds,
    /// Each item is one batch.
    pub batches: Vec<Bytes>,
    /// For a [committed](Read::is_committed) read, the aborted transactions that overlap the batches.
    pub aborted: Vec<Aborted>,
}

impl Fetched {
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// The items for one shard, and the position of each among the items of the whole request.
type Share<T> = (Vec<usize>, Vec<T>);

/// Groups `items` by their shard number. The shards are in the order in which they first appear.
fn divide<T>(items: Vec<(u8, T)>) -> Vec<(u8, Share<T>)> {
    let mut shares: BTreeMap<u8, Share<T>> = BTreeMap::new();
    for (position, (number, item)) in items.into_iter().enumerate() {
        let (positions, items) = shares.entry(number).or_default();
        positions.push(position);
        items.push(item);
    }
    let mut shares = Vec::from_iter(shares);
    shares.sort_by_key(|(_, (positions, _))| positions[0]);
    shares
}

/// Moves the results of a shard's items to their positions in `all`. If the shard has failed as a whole, all
/// its items get that error.
fn scatter<R>(
    positions: &[usize],
    results: Result<Vec<Result<R, Error>>, Error>,
    all: &mut [Result<R, Error>],
) {
    match results {
        Ok(results) => positions.iter().zip(results).for_each(|(at, result)| all[*at] = result),
        Err(error) => positions.iter().for_each(|at| all[*at] = Err(error)),
    }
}

fn unanswered<R>(count: usize) -> Vec<Result<R, Error>> {
    (0..count).map(|_| Err(Error::Unavailable)).collect()
}

impl Streams {
    /// Groups `items` by their shard number, and runs `act` concurrently for each shard and its items.
    async fn on_shards<T, R, F>(
        &self,
        items: Vec<(u8, T)>,
        act: impl Fn(Shard, Vec<T>) -> F,
    ) -> Vec<Result<R, Error>>
    where
        F: Future<Output = Result<Vec<Result<R, Error>>, Error>>,
    {
        let mut all = unanswered(items.len());
        let run = |(number, (positions, items)): (u8, Share<T>)| {
            let results = self.shard(number).map(|shard| act(shard, items));
            async move { (positions, async { results?.await }.await) }
        };
        for (positions, results) in join_all(divide(items), run).await {
            scatter(&positions, results, &mut all);
        }
        all
    }

    /// Appends batches. Those for one shard are appended in their order.
    pub async fn append(&self, appends: Vec<(u8, Append)>) -> Vec<Result<Appended, Error>> {
        self.on_shards(appends, |shard, appends| async move { shard.append(appends).await }).await
    }

    /// Reads the `Bounds` of each partition linearizably. Each partition is given with its shard number.
    pub async fn bounds(&self, partitions: Vec<(u8, PartitionId)>) -> Vec<Result<Bounds, Error>> {
        self.on_shards(partitions, |shard, ids| async move {
            ask!(shard, Query::Bounds(ids), Answer::Bounds(results) => results)
        })
        .await
    }

    /// Like `bounds`, after the [transactions with keys](crate::outbox) that are now prepared for a partition
    /// are decided. Later ones are not waited for. A partition whose transaction stays in doubt gets
    /// [`Error::Unavailable`].
    pub async fn decided_bounds(&self, partitions: Vec<(u8, PartitionId)>) -> Vec<Result<Bounds, Error>> {
        if !self.dates_losses() {
            return self.bounds(partitions).await;
        }
        self.on_shards(partitions, |shard, ids: Vec<PartitionId>| async move {
            let deadline_ms = self.volumes.now_ms() + DECISION_TIMEOUT_MS;
            let mut awaited = ask!(shard, Query::Prepared, Answer::Prepared(appends) => appends)?;
            awaited.retain(|(id, _)| ids.contains(id));
            while !awaited.is_empty() && self.volumes.now_ms() < deadline_ms {
                self.sleep(DECISION_POLL_MS).await;
                let prepared = ask!(shard, Query::Prepared, Answer::Prepared(appends) => appends)?;
                awaited.retain(|append| prepared.contains(append));
            }
            let mut results = ask!(shard, Query::Bounds(ids.clone()), Answer::Bounds(results) => results)?;
            for (id, result) in ids.iter().zip(&mut results) {
                if awaited.iter().any(|(waiting, _)| waiting == id) {
                    *result = Err(Error::Unavailable);
                }
            }
            Ok(results)
        })
        .await
    }

    /// Deletes each partition's records before the given offset, and returns the new start offsets.
    pub async fn trim(&self, offsets: Vec<(u8, (PartitionId, i64))>) -> Vec<Result<i64, Error>> {
        self.on_shards(offsets, |shard, offsets| async move {
            match shard.execute(Command::Trim(offsets)).await? {
                Outcome::Trimmed(results) => Ok(results),
                _ => Err(Error::OutcomeUnknown),
            }
        })
        .await
    }

    /// Reads at most `max_bytes` of batches, but at least one batch if there is any. The read may be stale,
    /// and miss the newest batches. But [`Error::OffsetOutOfRange`] is confirmed by a linearizable read,
    /// because a false error would make a consumer skip records.
    ///
    /// The limit is spent in the order of `reads`, which clients rotate for fairness (KIP-74). A query for
    /// each partition would be slow. So this first finds the partitions that have records, and then reads
    /// them in rounds, each with as many as are expected to fit. If very many rounds are needed, the later
    /// ones go by shard.
    pub async fn fetch(&self, reads: Vec<(u8, Read)>, max_bytes: u32) -> Vec<Result<Fetched, Error>> {
        let mut limit = Limit { bytes: max_bytes as usize, has_minimum: true };
        let mut failures = [None; MAX_SHARDS as usize];
        if reads.len() == 1 {
            return self.fetch_round(reads, &mut limit, &mut failures).await;
        }
        let probe = |shard: Shard, reads| async move { shard.find_all(reads, &Limit::default()).await };
        let mut all = Vec::new();
        let mut pending = Vec::new();
        for (at, found) in self.on_shards(reads.clone(), probe).await.into_iter().enumerate() {
            let bytes = found.as_ref().ok().and_then(|found| self.expected_bytes(&reads[at].1, found));
            pending.extend(bytes.map(|bytes| (at, bytes)));
            all.push(found.map(|it| Fetched { bounds: it.bounds, batches: Vec::new(), aborted: Vec::new() }));
        }
        let mut pending = &pending[..];
        let mut rounds: u32 = 0;
        let mut trusts_estimates = true;
        while !pending.is_empty() && (limit.has_minimum || limit.bytes > 0) {
            let mut sum = 0;
            let fitting = pending.iter().take_while(|&&(at, bytes)| {
                sum += if trusts_estimates { bytes } else { bytes.max(reads[at].1.max_bytes.into()) };
                sum <= limit.bytes as u64
            });
            let count = fitting.count().max(1 << rounds.saturating_sub(EXACT_ROUNDS)).min(pending.len());
            let positions = Vec::from_iter(pending[..count].iter().map(|(at, _)| *at));
            let round = positions.iter().map(|at| reads[*at]).collect();
            let before = limit;
            let results = self.fetch_round(round, &mut limit, &mut failures).await;
            // If a partition has been overtaken, an estimate was too low. Repeat the round without them.
            let served = results.iter().flatten().map(|it| !it.batches.is_empty());
            if !served.rev().is_sorted() && core::mem::take(&mut trusts_estimates) {
                limit = before;
                continue;
            }
            scatter(&positions, Ok(results), &mut all);
            pending = &pending[count..];
            rounds += 1;
        }
        all
    }

    /// Estimates generously what a read takes of a fetch's limit. Returns `None` if it has no records.
    fn expected_bytes(&self, read: &Read, Found { bounds, data, .. }: &Found) -> Option<u64> {
        let records = bounds.readable_offset(read.is_committed) - read.offset;
        let record_bytes = bounds.bytes.div_ceil(bounds.end_offset.abs_diff(bounds.start_offset).max(1));
        (records > 0).then(|| match data {
            Data::Segments(_) => self.options.segment_bytes.max(read.max_bytes.into()),
            Data::Batches(_) => record_bytes.saturating_mul(2 * records as u64).min(read.max_bytes.into()),
        })
    }

    /// Queries the shards one after the other, because they share the limit, and then loads their segments
    /// concurrently. A shard that fails is noted in `failures`, so later rounds do not wait for it again.
    async fn fetch_round(
        &self,
        reads: Vec<(u8, Read)>,
        limit: &mut Limit,
        failures: &mut [Option<Error>],
    ) -> Vec<Result<Fetched, Error>> {
        let mut all = unanswered(reads.len());
        let mut unloaded = Vec::new();
        for (number, (positions, reads)) in divide(reads) {
            let Some(failure) = failures.get_mut(usize::from(number)) else { continue };
            let shard = failure.map_or_else(|| self.shard(number), Err);
            match async { shard?.begin_fetch(reads, limit).await }.await {
                // Only loading shows whether this shard has the first batch, which may exceed the limit.
                Ok(mut fetch) if limit.has_minimum => {
                    scatter(&positions, Ok(fetch.load().await), &mut all);
                    limit.has_minimum = fetch.limit.has_minimum;
                }
                Ok(fetch) => unloaded.push((positions, fetch)),
                Err(error) => scatter(&positions, Err(*failure.insert(error)), &mut all),
            }
        }
        let load =
            |(positions, mut fetch): (Vec<usize>, ShardFetch)| async move { (positions, fetch.load().await) };
        for (positions, results) in join_all(unloaded, load).await {
            scatter(&positions, Ok(results), &mut all);
        }
        all
    }

    /// Waits at most `ms` until a partition's end offset differs from its value in `ends`. May return early.
    pub async fn wait_for_records(&self, ends: Vec<(u8, (PartitionId, i64))>, mut ms: u64) {
        let mut appends = Vec::new();
        for (number, (_, ends)) in divide(ends) {
            match self.shard(number).ok().and_then(|shard| self.host.appended(shard.id, ends)) {
                Some(appended) => appends.push(appended),
                None => ms = ms.min(POLL_MS),
            }
        }
        let any =
            poll_fn(|context| match appends.iter_mut().any(|it| it.as_mut().poll(context).is_ready()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            });
        race(any, self.sleep(ms)).await;
    }

    /// Returns the batches that [`Seek`] describes, linearizably: one batch of the tail, the rest of one
    /// segment, or none.
    ///
    /// # Errors
    /// Fails if the shard does not answer, or if the segment cannot be read.
    pub async fn seek(&self, number: u8, seek: Seek) -> Result<Fetched, Error> {
        let shard = self.shard(number)?;
        let mut found = ask!(shard, Query::Seek(seek), Answer::Data(results) => results)?;
        let Found { bounds, data, aborted } = found.pop().ok_or(Error::Internal)??;
        let batches = shard.load(data, seek.offset.max(bounds.start_offset)..bounds.end_offset).await?;
        Ok(Fetched { bounds, batches, aborted })
    }
}

impl Shard {
    async fn append(&self, appends: Vec<Append>) -> Result<Vec<Result<Appended, Error>>, Error> {
        if self.entry().is_some_and(|entry| !self.streams.volumes.has_space_in(&entry)) {
            return Err(Error::Full);
        }
        let max_bytes = self.allowance().map_or(u64::MAX, max_command_bytes).min(MAX_APPEND_BYTES as u64);
        let count = appends.len();
        let mut appends = appends.into_iter().peekable();
        let mut results = Vec::new();
        while let Some(first) = appends.next() {
            let mut bytes = first.batch.len();
            let mut chunk = Vec::from([first]);
            while let Some(next) = appends.next_if(|next| bytes + next.batch.len() <= max_bytes as usize) {
                bytes += next.batch.len();
                chunk.push(next);
            }
            match self.execute(Command::Append(chunk)).await {
                Ok(Outcome::Appended(appended)) => results.extend(appended),
                failed => {
                    // The remaining batches are not tried, because they would overtake the failed ones.
                    results.resize(count, Err(failed.err().unwrap_or(Error::OutcomeUnknown)));
                    break;
                }
            }
        }
        Ok(results)
    }

    /// Serves reads that may be stale, without loading their segments.
    async fn find_all(&self, reads: Vec<Read>, limit: &Limit) -> Result<Vec<Result<Found, Error>>, Error> {
        // Fail at once without a majority: waiting for this shard would hold up the others.
        if !self.has_majority() {
            return Err(Error::Unavailable);
        }
        let query = Query::Read { reads, max_bytes: limit.bytes as u32, has_minimum: limit.has_minimum };
        // A stale replica may lack the newest records, or still have the fence of a restored topic.
        let is_doubtful =
            |it: &Result<Found, Error>| matches!(it, Err(Error::OffsetOutOfRange | Error::NoSuchTopic));
        match self.query(query.clone(), false).await? {
            Answer::Data(found) if !found.iter().any(is_doubtful) => Ok(found),
            _ => ask!(self, query, Answer::Data(found) => found),
        }
    }

    /// Finds what the reads return, and takes its size from `limit`. The segments' full sizes count, so that
    /// the limit also bounds what is read from the disks.
    async fn begin_fetch(self, reads: Vec<Read>, limit: &mut Limit) -> Result<ShardFetch, Error> {
        let found = self.find_all(reads.clone(), limit).await?;
        let found_bytes = found.iter().flatten().map(|found| found.data.bytes()).sum();
        let fetch = ShardFetch { shard: self, reads, found, found_bytes, limit: *limit };
        limit.bytes = limit.bytes.saturating_sub(found_bytes);
        Ok(fetch)
    }

    /// Serves one read linearizably, without loading its segments.
    pub(super) async fn find(&self, read: Read) -> Result<Found, Error> {
        let query = Query::Read { reads: [read].into(), max_bytes: read.max_bytes, has_minimum: false };
        ask!(self, query, Answer::Data(mut found) => found.pop())?.ok_or(Error::Internal)?
    }

    /// Returns the batches in `data` that overlap these offsets.
    async fn load(&self, data: Data, offsets: Range<i64>) -> Result<Vec<Bytes>, Error> {
        let segments = match data {
            Data::Batches(batches) => return Ok(batches),
            Data::Segments(segments) => segments,
        };
        let mut batches = Vec::new();
        for segment in segments {
            match self.streams.read_segment(self.id, segment.blob).await {
                Ok(data) => {
                    let from =
                        batch::split(data).skip_while(|(header, _)| header.end_offset() <= offsets.start);
                    let wanted = from.take_while(|(header, _)| header.base_offset < offsets.end);
                    batches.extend(wanted.map(|(_, batch)| batch));
                }
                // Return the records before an unreadable segment. A fetch that begins in it fails.
                Err(error) if batches.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(batches)
    }
}

/// One shard's part of a fetch, whose segments have yet to be loaded.
struct ShardFetch {
    shard: Shard,
    reads: Vec<Read>,
    found: Vec<Result<Found, Error>>,
    found_bytes: usize,
    /// What the shards before this one have left of the fetch's limit.
    limit: Limit,
}

impl ShardFetch {
    async fn load(&mut self) -> Vec<Result<Fetched, Error>> {
        let shard = &self.shard;
        let load = |(read, found): (Read, Result<Found, Error>)| async move {
            let Found { bounds, data, aborted } = found?;
            let batches = shard.load(data, read.offset..bounds.readable_offset(read.is_committed)).await?;
            Ok(Fetched { bounds, batches, aborted })
        };
        let found: Vec<_> = self.reads.iter().copied().zip(self.found.drain(..)).collect();
        let mut results: Vec<Result<Fetched, Error>> = join_all(found, load).await;
        for (result, read) in results.iter_mut().zip(&self.reads) {
            result.iter_mut().for_each(|fetched| self.limit.truncate(fetched, read.max_bytes as usize));
        }
        // A batch keeps its whole segment in memory until the consumer has read it, so copy small parts.
        if results.iter().flatten().map(Fetched::bytes).sum::<usize>() < self.found_bytes / 4 * 3 {
            let batches = results.iter_mut().flatten().flat_map(|fetched| &mut fetched.batches);
            batches.for_each(|batch| *batch = Bytes::copy_from_slice(batch));
        }
        results
    }
}

/// How many more bytes of batches a fetch may return.
#[derive(Clone, Copy, Default)]
struct Limit {
    bytes: usize,
    /// True until the first batch is taken. That batch is returned even if it exceeds the size limits.
    has_minimum: bool,
}

impl Limit {
    /// Drops the batches of a partition that exceed this limit or the partition's own, `max_bytes`.
    fn truncate(&mut self, fetched: &mut Fetched, mut max_bytes: usize) {
        let fits = |batch: &&Bytes| {
            let fits = core::mem::take(&mut self.has_minimum) || batch.len() <= self.bytes.min(max_bytes);
            if fits {
                self.bytes = self.bytes.saturating_sub(batch.len());
                max_bytes = max_bytes.saturating_sub(batch.len());
            }
            fits
        };
        let count = fetched.batches.iter().take_while(fits).count();
        fetched.batches.truncate(count);
        let last = fetched.batches.last().and_then(|batch| batch::Header::parse(batch));
        fetched.aborted.retain(|it| last.is_some_and(|last| it.first_offset < last.end_offset()));
    }
}
