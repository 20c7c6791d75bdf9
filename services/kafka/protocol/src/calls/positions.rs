//! The calls about the offsets of partitions: `ListOffsets`, `OffsetForLeaderEpoch` and `DeleteRecords`. All
//! are linearizable. The leader epoch is always 0. Clients need it only to detect truncation, and the offsets
//! that a recovery truncates are never reused.

use bytes::Bytes;
use quorate_streams::batch::Header;
use quorate_streams::{Bounds, Error, PartitionId, Seek};

use super::Call;
use super::fetch::READ_COMMITTED;
use super::lookup::{Key, code_of, map_errors, on_accepted};
use super::topics::refuse_duplicates;
use crate::code::Code;
use crate::messages::{delete_records, list_offsets, offset_for_leader_epoch};
use crate::records;
use crate::rights::Right;

/// The special timestamps of `ListOffsets`, which stand for positions instead of times. Still lower values
/// ask about tiered storage, which is not supported.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;

/// Returns the first version of `ListOffsets` that accepts this value of `timestamp`.
fn first_version_with(timestamp: i64) -> i16 {
    match timestamp {
        EARLIEST.. => 0,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        -5 => 9,
        -6 => 11,
        _ => i16::MAX,
    }
}

/// An offset, and the timestamp of its record.
type Position = (i64, i64);

const NOT_FOUND: Position = (-1, -1);

impl Call<'_> {
    /// Looks up each pair of topic and partition index in `named`. Returns each partition's shard number, id
    /// and `Bounds`. If `is_decided`, prepared transactions with keys are waited for.
    pub(super) async fn bounds(
        &self,
        named: Vec<(Key<'_>, i32)>,
        is_decided: bool,
    ) -> Vec<Result<(u8, PartitionId, Bounds), Code>> {
        let known = self.topics_with(named.clone()).await;
        let find = |(key, index)| known.partition(known.topic(key, Right::Describe), index);
        let read = |partitions: Vec<(u8, PartitionId)>| async {
            let bounds = match is_decided {
                true => self.service.streams.decided_bounds(partitions.clone()).await,
                false => self.service.streams.bounds(partitions.clone()).await,
            };
            let bounds = map_errors(bounds, Code::of_read);
            partitions.into_iter().zip(bounds).map(|((shard, id), bounds)| Ok((shard, id, bounds?))).collect()
        };
        on_accepted(named.into_iter().map(find).collect(), read).await
    }

    pub(super) async fn list_offsets(&self, request: list_offsets::Request) -> list_offsets::Response {
        use list_offsets::{Response, ResponsePartition, ResponseTopic};
        let named = request
            .topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|at| (Key::Name(&it.name), at.index)));
        let named: Vec<(Key<'_>, i32)> = named.collect();
        let once = refuse_duplicates(named.clone().into_iter());
        let is_committed = request.isolation_level == READ_COMMITTED;
        let asks_end = request.topics.iter().flat_map(|it| &it.partitions).any(|it| it.timestamp == LATEST);
        let mut found = self.bounds(named, is_committed && asks_end).await.into_iter();
        let mut response = Response::default();
        for topic in &request.topics {
            let mut partitions = Vec::new();
            for (asked, found) in topic.partitions.iter().zip(&mut found) {
                let position = match (found, asked.timestamp) {
                    _ if once((Key::Name(&topic.name), asked.index)).is_err() => Err(Code::INVALID_REQUEST),
                    (_, time) if self.version() < first_version_with(time) => Err(Code::UNSUPPORTED_VERSION),
                    (Err(code), _) => Err(code),
                    (Ok((.., bounds)), LATEST) => Ok((bounds.readable_offset(is_committed), -1)),
                    (Ok((.., bounds)), EARLIEST | EARLIEST_LOCAL) => Ok((bounds.start_offset, -1)),
                    (Ok(_), ..EARLIEST_LOCAL) => Ok(NOT_FOUND),
                    (Ok((shard, partition, bounds)), time) => {
                        let seek =
                            Seek { partition, offset: 0, timestamp: (time != MAX_TIMESTAMP).then_some(time) };
                        let found = self.connection.while_open(self.search(shard, seek)).await;
                        let found = found.unwrap_or(Err(Error::Unavailable)).map_err(Code::of_read);
                        found.map(
                            |it| if is_committed && it.0 >= bounds.stable_offset { NOT_FOUND } else { it },
                        )
                    }
                };
                let (offset, timestamp) = position.unwrap_or(NOT_FOUND);
                let leader_epoch = if offset < 0 { -1 } else { 0 };
                let error = code_of(&position);
                partitions.push(ResponsePartition {
                    index: asked.index,
                    error,
                    timestamp,
                    offset,
                    leader_epoch,
                });
            }
            response.topics.push(ResponseTopic { name: topic.name.clone(), partitions });
        }
        response
    }

    /// Finds the first record whose timestamp is at least `seek.timestamp`. If that is `None`, finds the
    /// record with the greatest timestamp.
    async fn search(&self, shard: u8, mut seek: Seek) -> Result<Position, Error> {
        loop {
            let fetched = self.service.streams.seek(shard, seek).await?;
            let Some(last) = fetched.batches.last().and_then(|batch| Header::parse(batch)) else {
                return Ok(NOT_FOUND);
            };
            let search = move || first_match(&fetched.batches, fetched.bounds.start_offset, seek.timestamp);
            match self.decompressing(&self.service.budgets.bulk, records::MAX_OPENED_BYTES, search).await? {
                Some(position) => return Ok(position),
                // Any match in these batches is before the start offset, so continue after them.
                None => seek.offset = last.end_offset(),
            }
        }
    }

    pub(super) async fn offset_for_leader_epoch(
        &self,
        request: offset_for_leader_epoch::Request,
    ) -> offset_for_leader_epoch::Response {
        use offset_for_leader_epoch::{RequestPartition, Response, ResponsePartition, ResponseTopic};
        let named = request
            .topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|at| (Key::Name(&it.name), at.index)));
        let mut found = self.bounds(named.collect(), false).await.into_iter();
        let answer = |(asked, found): (&RequestPartition, Result<(u8, PartitionId, Bounds), Code>)| {
            let (leader_epoch, end_offset) = match found {
                Ok((.., bounds)) if asked.leader_epoch >= 0 => (0, bounds.end_offset),
                _ => (-1, -1),
            };
            ResponsePartition { error: code_of(&found), index: asked.index, leader_epoch, end_offset }
        };
        let topics = request.topics.iter().map(|topic| ResponseTopic {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().zip(&mut found).map(answer).collect(),
        });
        Response { topics: topics.collect(), ..Response::default() }
    }

    pub(super) async fn delete_records(&self, request: delete_records::Request) -> delete_records::Response {
        use delete_records::{RequestPartition, Response, ResponsePartition, ResponseTopic};
        let known = self.recent_topics().await;
        let mut trims = Vec::new();
        for topic in &request.topics {
            let found = known.topic(Key::Name(&topic.name), Right::Manage);
            trims.extend(topic.partitions.iter().map(|asked| {
                let (shard, partition) = known.partition(found, asked.index)?;
                match found?.settings.can_delete() {
                    // The settings that allow the deletion may be stale, so the client must retry.
                    true if !known.is_confirmed => Err(Code::NOT_LEADER_OR_FOLLOWER),
                    true => Ok((shard, (partition, asked.offset))),
                    false => Err(Code::POLICY_VIOLATION),
                }
            }));
        }
        let trim = |trims| async { map_errors(self.service.streams.trim(trims).await, Code::of) };
        let mut results = on_accepted(trims, trim).await.into_iter();
        let answer = |(asked, result): (&RequestPartition, Result<i64, Code>)| ResponsePartition {
            index: asked.index,
            low_watermark: result.unwrap_or(-1),
            error: code_of(&result),
        };
        let topics = request.topics.iter().map(|topic| ResponseTopic {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().zip(&mut results).map(answer).collect(),
        });
        let topics = Vec::from_iter(topics);
        for topic in &topics {
            // Kafka Streams trims its repartition topics every half minute, so those leave no event.
            let codes =
                topic.partitions.iter().map(|it| it.error).filter(|_| !topic.name.ends_with("-repartition"));
            let best = codes.min_by_key(|code| (*code != Code::NONE, *code != Code::REQUEST_TIMED_OUT));
            best.inspect(|code| self.record("topic trim", &topic.name, *code));
        }
        Response { topics, ..Response::default() }
    }
}

/// Returns the first record at or after `start_offset` whose timestamp is at least `timestamp`. `None` stands
/// for the greatest timestamp of the batches. A batch that cannot be decoded counts as a match at its first
/// offset, so that a consumer never skips it.
fn first_match(batches: &[Bytes], start_offset: i64, timestamp: Option<i64>) -> Option<Position> {
    let headers = || batches.iter().filter_map(|batch| Some((Header::parse(batch)?, batch)));
    let timestamp = timestamp.or_else(|| headers().map(|(header, _)| header.max_timestamp).max())?;
    headers().filter(|(header, _)| header.max_timestamp >= timestamp).find_map(|(header, batch)| {
        let mut found = None;
        let read = records::for_each(batch, |record| {
            if found.is_none() && record.offset >= start_offset && record.timestamp >= timestamp {
                found = Some((record.offset, record.timestamp));
            }
        });
        if read.is_ok() { found } else { Some((header.base_offset.max(start_offset), header.max_timestamp)) }
    })
}
